package sh.evermind.internal.runtime;

import java.nio.ByteBuffer;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.UUID;

/**
 * Random values from the operating system. {@code UUID.randomUUID} and {@code nextBytes} use a
 * buffer, which the clones of a memory snapshot share. {@code generateSeed} has no buffer.
 */
public final class Entropy {
  private static final SecureRandom SOURCE = source();

  private Entropy() {}

  /** Returns 128 bits as hexadecimal digits. */
  public static String hex() {
    return HexFormat.of().formatHex(SOURCE.generateSeed(16));
  }

  /** Returns a UUID of version 4 (RFC 9562, section 5.4). */
  public static String uuid() {
    byte[] bytes = SOURCE.generateSeed(16);
    bytes[6] = (byte) (bytes[6] & 0x0f | 0x40);
    bytes[8] = (byte) (bytes[8] & 0x3f | 0x80);
    ByteBuffer halves = ByteBuffer.wrap(bytes);
    return new UUID(halves.getLong(), halves.getLong()).toString();
  }

  private static SecureRandom source() {
    try {
      // The default reads its seeds from /dev/random, which blocks on older kernels.
      return SecureRandom.getInstance("NativePRNGNonBlocking");
    } catch (NoSuchAlgorithmException e) {
      return new SecureRandom();
    }
  }
}
