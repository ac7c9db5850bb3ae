package sh.evermind.internal.http;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Objects;
import java.util.function.Function;
import sh.evermind.internal.runtime.Moment;

/** A setting that may come from a file, which is then read again when it changes. Thread-safe. */
public final class Reloadable<T> {
  private static final Duration CHECK_EVERY = Duration.ofSeconds(1);
  private static final int BYTES_MAX = 4 << 20;

  private final Path file;
  private final Function<byte[], T> parser;
  private byte[] content;
  private volatile T value;
  private volatile Moment checkAt = Moment.NEVER;

  private Reloadable(Path file, Function<byte[], T> parser) {
    this.file = file;
    this.parser = parser;
  }

  /** Returns a constant, which may be null. */
  public static <T> Reloadable<T> of(T value) {
    Reloadable<T> constant = new Reloadable<>(null, null);
    constant.value = value;
    return constant;
  }

  /** Reads a file. Like the parser, it throws {@link IllegalArgumentException} if that fails. */
  public static <T> Reloadable<T> read(String name, Path file, Function<byte[], T> parser) {
    Reloadable<T> setting = new Reloadable<>(Objects.requireNonNull(file, "file"), parser);
    try {
      setting.load();
      return setting;
    } catch (IOException | IllegalArgumentException e) {
      throw new IllegalArgumentException("failed to read the " + name + " " + file + ": " + e, e);
    }
  }

  T get() {
    return checkAt.isPast() ? reload() : value;
  }

  /** Checks the file now. Returns the same object as before unless the file has changed. */
  T reload() {
    try {
      if (file != null) {
        load();
      }
    } catch (IOException | IllegalArgumentException e) {
      // The file is being replaced, so the previous value stays in use.
    }
    return value;
  }

  private synchronized void load() throws IOException {
    checkAt = Moment.after(CHECK_EVERY);
    try (InputStream in = Files.newInputStream(file)) {
      byte[] bytes = in.readNBytes(BYTES_MAX);
      if (!Arrays.equals(bytes, content)) {
        value = parser.apply(bytes);
        content = bytes;
      }
    }
  }
}
