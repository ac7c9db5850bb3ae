package sh.evermind.internal.runtime;

import java.io.DataInputStream;
import java.io.File;
import java.io.FileInputStream;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.UUID;

/**
 * Random values from the operating system. {@code UUID.randomUUID} and {@code nextBytes} use a
 * buffer, which the clones of a memory snapshot share. {@code generateSeed} has no buffer, but a
 * mutex, at which renewals would queue behind virtual threads.
 */
public final class Entropy {
  /** Null if the system has no such device. */
  private static final DataInputStream DEVICE = openDevice();

  private Entropy() {}

  /** Returns 128 bits as hexadecimal digits. */
  public static String hex() {
    return HexFormat.of().formatHex(read(16));
  }

  /** Returns a UUID of version 4 (RFC 9562, section 5.4). */
  public static String uuid() {
    byte[] bytes = read(16);
    bytes[6] = (byte) (bytes[6] & 0x0f | 0x40);
    bytes[8] = (byte) (bytes[8] & 0x3f | 0x80);
    ByteBuffer halves = ByteBuffer.wrap(bytes);
    return new UUID(halves.getLong(), halves.getLong()).toString();
  }

  private static byte[] read(int count) {
    if (DEVICE == null) {
      return SecureRandom.getSeed(count);
    }
    try {
      byte[] bytes = new byte[count];
      DEVICE.readFully(bytes);
      return bytes;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private static DataInputStream openDevice() {
    try {
      return File.separatorChar == '/'
          ? new DataInputStream(new FileInputStream("/dev/urandom"))
          : null;
    } catch (FileNotFoundException e) {
      return null;
    }
  }
}
