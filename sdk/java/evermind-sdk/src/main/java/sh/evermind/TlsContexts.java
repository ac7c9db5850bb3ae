package sh.evermind;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.TextFiles;

/** Creates the TLS context for a CA file and a client certificate. */
final class TlsContexts {
  private static final String KEY_STORE = "javax.net.ssl.keyStore";

  private TlsContexts() {}

  /** Returns a context. For an argument that is null, it has the setting of the JVM. */
  static SSLContext create(TrustManager[] trust, KeyManager[] keys) {
    try {
      if (trust == null && keys == null) {
        return SSLContext.getDefault();
      }
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(keys == null ? defaultKeyManagers() : keys, trust, null);
      return context;
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("the JVM failed to create a TLS context", e);
    }
  }

  /** Returns trust managers that accept only these certificates. */
  static TrustManager[] trusting(String pem) {
    try (InputStream in = new ByteArrayInputStream(pem.getBytes(StandardCharsets.UTF_8))) {
      KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
      store.load(null, null);
      for (Certificate ca : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
        store.setCertificateEntry("ca-" + store.size(), ca);
      }
      Arguments.require(store.size() > 0, "it has no certificate");
      var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trust.init(store);
      return trust.getTrustManagers();
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException(e.getMessage(), e);
    }
  }

  /** Reads the properties of the JVM's default context, which does not expose its key managers. */
  private static KeyManager[] defaultKeyManagers() {
    String file = System.getProperty(KEY_STORE, "");
    if (file.isEmpty()) {
      return null;
    }
    String type = System.getProperty(KEY_STORE + "Type", KeyStore.getDefaultType());
    String provider = System.getProperty(KEY_STORE + "Provider", "");
    String secret = System.getProperty(KEY_STORE + "Password", "");
    char[] password = secret.isEmpty() ? null : secret.toCharArray();
    // A hardware token has no file, and its keys have no password of their own.
    try (InputStream in =
        file.equals("NONE") ? null : Files.newInputStream(TextFiles.path(KEY_STORE, file))) {
      KeyStore store =
          provider.isEmpty() ? KeyStore.getInstance(type) : KeyStore.getInstance(type, provider);
      store.load(in, password);
      var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      keys.init(store, type.equals("PKCS11") ? null : password);
      return keys.getKeyManagers();
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException("cannot use " + KEY_STORE + ": " + TextFiles.describe(e));
    }
  }
}
