package sh.evermind.internal.http;

import java.net.ConnectException;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/** Explains the exceptions of lookups, connections and handshakes. */
final class NetworkErrors {
  /** The JDK reports a proxy's response to {@code CONNECT} only in this text. */
  private static final Pattern TUNNEL_REFUSAL =
      Pattern.compile("Proxy returns \"HTTP/\\S+ ([3-5]\\d\\d)");

  /** The alerts with which a peer refuses a client's certificate, or the lack of one. */
  private static final Pattern CLIENT_REFUSAL =
      Pattern.compile(
          "Received fatal alert: (\\w*certificate|unknown_ca|handshake_failure|access_denied)");

  private NetworkErrors() {}

  /** Returns the failure to reach a node, which {@code target} names. */
  static Failure explain(String target, Exception error) {
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException) {
        String message =
            "the certificate of %s is not trusted: %s; hint: check the host name and EVERMIND_CA_FILE"
                .formatted(target, cause.getMessage());
        return new Failure("untrusted_certificate", message, 0, Duration.ZERO, error);
      }
    }
    String why = error.toString();
    Matcher refusal = TUNNEL_REFUSAL.matcher(why);
    if (refusal.find()) {
      return refusedTunnel(target, Integer.parseInt(refusal.group(1)));
    }
    if (error instanceof ConnectException) {
      why =
          "failed to connect; hint: check that the cluster is running, and check EVERMIND_BASE_URL";
    } else if (error instanceof UnknownHostException) {
      why = "the DNS lookup failed; hint: check EVERMIND_BASE_URL and the name server";
    } else {
      why = Objects.requireNonNullElse(tlsMismatch(error), why);
    }
    return new Failure(
        "unreachable", "no node answered: " + target + ": " + why, 0, Duration.ZERO, error);
  }

  /**
   * Explains a handshake that no retry repairs, or returns null. The JDK has no types for these
   * errors. Under TLS 1.3, the refusal of a client arrives in place of the response.
   */
  static String tlsMismatch(Throwable error) {
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      String text = cause instanceof SSLException ? cause.toString() : "";
      if (text.contains("nrecognized SSL message")) {
        return "the response is not TLS; hint: if the cluster does not use TLS, use http://";
      }
      if (CLIENT_REFUSAL.matcher(text).find()) {
        return cause.getMessage()
            + "; hint: check the client certificate in EVERMIND_CERT_FILE or javax.net.ssl.keyStore";
      }
    }
    return null;
  }

  private static Failure refusedTunnel(String target, int status) {
    String message = "failed to open a tunnel to " + target + ": HTTP " + status;
    var neverSent = new ConnectException(message);
    if (status == 407) {
      message +=
          "; hint: set a default java.net.Authenticator, and check jdk.http.auth.tunneling.disabledSchemes";
    }
    return new Failure("http_" + status, message, status, Duration.ZERO, neverSent);
  }
}
