package sh.evermind.boot;

import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;
import sh.evermind.Evermind;

/**
 * The properties under {@code evermind}. An unset or empty property leaves the client's default.
 *
 * @param baseUrl URLs of the nodes. The default is the nodes of "evermind dev".
 * @param apiKey API key. It overrides the API key file.
 * @param apiKeyFile Path of a file with the API key or a JWT, which is read again when it changes.
 * @param caFile Path of the trusted CA certificates (PEM). The default is the JVM's trust store.
 * @param certFile Path of the client certificate (PEM), which is read again when it changes.
 * @param keyFile Path of the private key (PEM) of the client certificate.
 * @param prefix Text that is prepended to every key.
 * @param owner Label that other clients see, 1 to 128 bytes. The default is user@host:pid.
 * @param timeout Time limit of a call after its wait has run out. The default is 5 s.
 * @param reentryCheck Refuse a nested acquire that would wait for itself.
 * @param asyncRelease End a scoped call once the leader has accepted its release.
 * @param health Options of the health indicator.
 * @param shedlock Options of the ShedLock provider.
 */
@ConfigurationProperties("evermind")
public record EvermindProperties(
    @DefaultValue List<String> baseUrl,
    String apiKey,
    String apiKeyFile,
    String caFile,
    String certFile,
    String keyFile,
    String prefix,
    String owner,
    Duration timeout,
    @DefaultValue("true") boolean reentryCheck,
    @DefaultValue("true") boolean asyncRelease,
    @DefaultValue Health health,
    @DefaultValue ShedLock shedlock) {

  /**
   * The options of the health indicator.
   *
   * @param key Key that the health indicator reads, after the prefix. It need not be locked.
   */
  public record Health(@DefaultValue("health") String key) {}

  /**
   * The options of the ShedLock provider.
   *
   * @param renew Renew each lock until its task ends, also beyond lockAtMostFor.
   */
  public record ShedLock(boolean renew) {}

  /** Returns a builder with these properties, for an application that defines its own client. */
  public Evermind.Builder toBuilder() {
    Evermind.Builder builder =
        Evermind.builder().reentryCheck(reentryCheck).asyncRelease(asyncRelease);
    List<String> endpoints = baseUrl.stream().filter(StringUtils::hasText).toList();
    if (!endpoints.isEmpty()) {
      builder.endpoints(endpoints);
    }
    if (StringUtils.hasLength(apiKey)) {
      builder.apiKey(apiKey);
    } else {
      unlessEmpty(apiKeyFile)
          .map(file -> path("api-key-file", file))
          .ifPresent(builder::apiKeyFile);
    }
    unlessEmpty(caFile).map(file -> path("ca-file", file)).ifPresent(builder::caFile);
    Assert.isTrue(
        StringUtils.hasLength(certFile) == StringUtils.hasLength(keyFile),
        "only one of evermind.cert-file and evermind.key-file is set; hint: set both, or neither");
    if (StringUtils.hasLength(certFile)) {
      builder.clientCertificate(path("cert-file", certFile), path("key-file", keyFile));
    }
    unlessEmpty(prefix).ifPresent(builder::prefix);
    unlessEmpty(owner).ifPresent(builder::owner);
    Optional.ofNullable(timeout).ifPresent(builder::timeout);
    return builder;
  }

  /** Returns a description without the API key. */
  @Override
  public String toString() {
    return "EvermindProperties" + baseUrl;
  }

  private static Path path(String property, String value) {
    try {
      return Path.of(value);
    } catch (InvalidPathException e) {
      // Its message quotes the value, which may be a misplaced secret.
      throw new IllegalArgumentException("cannot use evermind." + property + ": " + e.getReason());
    }
  }

  private static Optional<String> unlessEmpty(String value) {
    return Optional.ofNullable(value).filter(StringUtils::hasLength);
  }
}
