package sh.evermind.internal.http;

import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketException;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/** The TLS handshake, with the verification of the host name. It blocks, outside the monitor. */
final class Tls {
  /** The type of a subject alternative name (RFC 5280, section 4.2.1.6). */
  private static final int DNS_NAME = 2;

  private Tls() {}

  /**
   * Returns a socket that leaves it to the next read to report a broken connection. A peer that
   * refuses the client sends an alert and closes, and the JDK reads no alert after a failed write.
   */
  static Socket newSocket(Proxy proxy) {
    return new Socket(proxy) {
      @Override
      public OutputStream getOutputStream() throws IOException {
        return new FilterOutputStream(super.getOutputStream()) {
          @Override
          public void write(byte[] bytes, int offset, int length) throws IOException {
            try {
              out.write(bytes, offset, length);
            } catch (SocketException e) {
              // The read that follows gets the alert, or else fails too.
            }
          }
        };
      }
    };
  }

  static Socket handshake(SSLContext context, Socket socket, Route route) throws IOException {
    String host = route.host();
    int port = route.address().getPort();
    var secure = (SSLSocket) context.getSocketFactory().createSocket(socket, host, port, true);
    if (host.contains("_")) {
      // The JDK still verifies the chain, but would match no certificate with this name.
      secure.startHandshake();
      requireName((X509Certificate) secure.getSession().getPeerCertificates()[0], host);
      return secure;
    }
    SSLParameters parameters = secure.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    if (!host.contains(".") && !host.startsWith("[")) {
      // The JDK sends only names with a dot, but a proxy may route by the name of a service.
      parameters.setServerNames(List.of(new SNIHostName(host)));
    }
    secure.setSSLParameters(parameters);
    secure.startHandshake();
    return secure;
  }

  /** Accepts only the exact name: no wildcard, and no common name. */
  private static void requireName(X509Certificate certificate, String host) throws SSLException {
    try {
      Collection<List<?>> names = certificate.getSubjectAlternativeNames();
      if (names == null || names.stream().noneMatch(name -> matches(name, host))) {
        throw new CertificateException("it does not list the exact DNS name " + host);
      }
    } catch (CertificateException e) {
      throw new SSLException(e);
    }
  }

  private static boolean matches(List<?> name, String host) {
    return name.get(0).equals(DNS_NAME) && host.equalsIgnoreCase((String) name.get(1));
  }
}
