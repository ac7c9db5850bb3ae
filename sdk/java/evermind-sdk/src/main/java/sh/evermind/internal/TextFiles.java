package sh.evermind.internal;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.Objects;

/** Reads the files that settings name. No error has the path, which may be a misplaced secret. */
public final class TextFiles {
  private static final int BYTES_MAX = 4 << 20;

  private TextFiles() {}

  /** Converts the value of a setting, or throws {@link IllegalArgumentException}. */
  public static Path path(String setting, String value) {
    try {
      return Path.of(value);
    } catch (InvalidPathException e) {
      throw new IllegalArgumentException("cannot use " + setting + ": " + e.getReason());
    }
  }

  /**
   * Returns the text of a file in UTF-8, without byte order marks and indentation, or throws {@link
   * IllegalArgumentException}.
   */
  public static String read(Path file) {
    try (InputStream in = Files.newInputStream(file)) {
      byte[] content = in.readNBytes(BYTES_MAX + 1);
      Arguments.require(content.length <= BYTES_MAX, "it is larger than 4 MiB");
      String text = StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(content)).toString();
      // A bundle that was joined from several files has a mark for each.
      return text.replaceAll("(?m)^[\\x{FEFF} \\t]+", "");
    } catch (CharacterCodingException e) {
      throw new IllegalArgumentException(
          "it is not UTF-8 text; hint: save it as UTF-8, not as UTF-16");
    } catch (IOException e) {
      throw new IllegalArgumentException(describe(e));
    }
  }

  /** Describes the failure to read a file. */
  public static String describe(Exception error) {
    return error instanceof FileSystemException named
        ? Objects.requireNonNullElse(named.getReason(), named.getClass().getSimpleName())
        : error.toString();
  }
}
