package sh.evermind;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.SignatureException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.Reloadable;

/** Reads a client certificate and its private key from PEM files (RFC 7468). */
final class ClientCertificate {
  private static final Pattern CERTIFICATE = pemBlock("CERTIFICATE");
  private static final Pattern PRIVATE_KEY = pemBlock("(?<type>RSA |EC )?PRIVATE KEY");

  private static final int DER_SEQUENCE = 0x30;
  private static final int DER_OCTET_STRING = 0x04;
  private static final byte[] DER_ZERO = {0x02, 0x01, 0x00};

  private record EncodedKey(byte[] der, boolean isPkcs8) {}

  private ClientCertificate() {}

  /** Returns key managers that are replaced whenever the files have a new pair that matches. */
  static Reloadable<KeyManager[]> read(Path certFile, Path keyFile) {
    Reloadable<List<Certificate>> chain =
        Reloadable.read(
            "certFile or EVERMIND_CERT_FILE", certFile, (pem, previous) -> parseChain(pem));
    Reloadable<EncodedKey> key =
        Reloadable.read("keyFile or EVERMIND_KEY_FILE", keyFile, (pem, previous) -> parseKey(pem));
    return Reloadable.combine(chain, key, ClientCertificate::keyManagers);
  }

  private static List<Certificate> parseChain(String pem) {
    List<Certificate> chain = new ArrayList<>();
    Matcher block = CERTIFICATE.matcher(pem);
    try {
      var factory = CertificateFactory.getInstance("X.509");
      while (block.find()) {
        chain.add(factory.generateCertificate(new ByteArrayInputStream(decode(block))));
      }
    } catch (CertificateException e) {
      throw new IllegalArgumentException(e.getMessage(), e);
    }
    Arguments.require(!chain.isEmpty(), "it has no PEM certificate");
    return chain;
  }

  private static EncodedKey parseKey(String pem) {
    Matcher block = PRIVATE_KEY.matcher(pem);
    Arguments.require(block.find(), "it has no unencrypted PEM private key");
    return new EncodedKey(decode(block), block.group("type") == null);
  }

  private static KeyManager[] keyManagers(List<Certificate> chain, EncodedKey encoded) {
    PublicKey publicKey = chain.get(0).getPublicKey();
    var spec =
        new PKCS8EncodedKeySpec(encoded.isPkcs8 ? encoded.der : toPkcs8(encoded.der, publicKey));
    try {
      PrivateKey key = KeyFactory.getInstance(publicKey.getAlgorithm()).generatePrivate(spec);
      requirePair(key, publicKey);
      char[] password = {};
      KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
      store.load(null, null);
      store.setKeyEntry("client", key, password, chain.toArray(Certificate[]::new));
      var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      factory.init(store, password);
      return factory.getKeyManagers();
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException(
          "the key file cannot be used with the certificate file: " + e.getMessage(), e);
    }
  }

  /** The JDK cannot derive a public key, so only a signature shows that two keys are a pair. */
  private static void requirePair(PrivateKey key, PublicKey publicKey)
      throws GeneralSecurityException {
    String algorithm =
        switch (key.getAlgorithm()) {
          case "RSA", "RSASSA-PSS" -> "SHA256withRSA";
          case "EC" -> "SHA256withECDSA";
          default -> key.getAlgorithm();
        };
    Signature signer = Signature.getInstance(algorithm);
    signer.initSign(key);
    signer.update((byte) 0);
    Signature verifier = Signature.getInstance(algorithm);
    verifier.initVerify(publicKey);
    verifier.update((byte) 0);
    if (!verifier.verify(signer.sign())) {
      throw new SignatureException("the key belongs to another certificate");
    }
  }

  /**
   * The JDK reads only PKCS #8, which wraps a PKCS #1 or SEC 1 key with its algorithm (RFC 5208,
   * section 5). The algorithm is the first element of the public key (RFC 5280, section 4.1).
   */
  private static byte[] toPkcs8(byte[] key, PublicKey publicKey) {
    byte[] info = publicKey.getEncoded();
    // If the first byte of a length has its high bit set, it counts the bytes that follow.
    int start = 2 + (info[1] < 0 ? info[1] & 0x7f : 0);
    byte[] algorithm = Arrays.copyOfRange(info, start, start + 2 + info[start + 1]);
    return der(DER_SEQUENCE, DER_ZERO, algorithm, der(DER_OCTET_STRING, key));
  }

  /** Encodes an element of less than 64 KiB. */
  private static byte[] der(int tag, byte[]... parts) {
    int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
    var out = new ByteArrayOutputStream();
    out.write(tag);
    if (length > 0xff) {
      out.write(0x82);
      out.write(length >> 8);
    } else if (length > 0x7f) {
      out.write(0x81);
    }
    out.write(length);
    Arrays.stream(parts).forEach(out::writeBytes);
    return out.toByteArray();
  }

  private static Pattern pemBlock(String label) {
    return Pattern.compile("-----BEGIN " + label + "-----(?<base64>[^-]+)-----END ");
  }

  private static byte[] decode(Matcher block) {
    return Base64.getMimeDecoder().decode(block.group("base64"));
  }
}
