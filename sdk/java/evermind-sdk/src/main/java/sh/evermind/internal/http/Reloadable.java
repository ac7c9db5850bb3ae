package sh.evermind.internal.http;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Objects;
import java.util.function.BiFunction;
import sh.evermind.internal.runtime.Moment;

/** A setting that may come from a file, which is then read again when it changes. Thread-safe. */
public final class Reloadable<T> {
  /** The least time between two checks of the source, so that most requests read no file. */
  private static final Duration CHECK_INTERVAL = Duration.ofSeconds(1);

  private static final int BYTES_MAX = 4 << 20;

  private final Path file;
  private final BiFunction<byte[], T, T> parser;
  private byte[] content;
  private volatile T value;
  private volatile Moment checkAt = Moment.NEVER;

  private Reloadable(Path file, BiFunction<byte[], T, T> parser) {
    this.file = file;
    this.parser = parser;
  }

  /** Returns a constant, which may be null. */
  public static <T> Reloadable<T> of(T value) {
    Reloadable<T> constant = new Reloadable<>(null, null);
    constant.value = value;
    return constant;
  }

  /**
   * Reads a file. The parser also gets the previous value, or null. Like the parser, it throws
   * {@link IllegalArgumentException} if that fails.
   */
  public static <T> Reloadable<T> read(String name, Path file, BiFunction<byte[], T, T> parser) {
    Reloadable<T> setting = new Reloadable<>(Objects.requireNonNull(file, "file"), parser);
    try {
      setting.load();
      setting.checkAt = Moment.after(CHECK_INTERVAL);
      return setting;
    } catch (IOException | IllegalArgumentException e) {
      // The path may be the API key itself, in the wrong variable.
      Secrets secrets = new Secrets(null, null);
      String message = secrets.redact("failed to read the " + name + " " + file + ": " + e);
      throw new IllegalArgumentException(message, secrets.areIn(e) ? null : e);
    }
  }

  public T get() {
    return checkAt.isPast() ? reload() : value;
  }

  /** Checks the file now. Returns the same object as before unless the file has changed. */
  T reload() {
    if (file == null) {
      return value;
    }
    checkAt = Moment.after(CHECK_INTERVAL);
    try {
      // Opening a pipe again would block.
      if (Files.isRegularFile(file)) {
        load();
      }
    } catch (IOException | IllegalArgumentException e) {
      // The file is being replaced, so the previous value stays in use.
    }
    return value;
  }

  private synchronized void load() throws IOException {
    try (InputStream in = Files.newInputStream(file)) {
      byte[] bytes = in.readNBytes(BYTES_MAX);
      if (!Arrays.equals(bytes, content)) {
        value = parser.apply(bytes, value);
        content = bytes;
      }
    }
  }
}
