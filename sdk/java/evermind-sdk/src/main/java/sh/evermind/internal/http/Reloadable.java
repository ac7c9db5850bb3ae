package sh.evermind.internal.http;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import sh.evermind.internal.TextFiles;
import sh.evermind.internal.runtime.Moment;

/** A setting that may come from a file, which is then read again when it changes. Thread-safe. */
public final class Reloadable<T> {
  /** The least time between two checks of the source, so that most requests read no file. */
  private static final Duration CHECK_INTERVAL = Duration.ofSeconds(1);

  /** Returns the value for the present input, or throws {@link IllegalArgumentException}. */
  private final UnaryOperator<T> update;

  private volatile T value;
  private volatile Moment checkAt = Moment.after(CHECK_INTERVAL);

  private Reloadable(T first, UnaryOperator<T> update) {
    this.update = update;
    value = first;
  }

  /** Returns a constant, which may be null. */
  public static <T> Reloadable<T> of(T value) {
    return new Reloadable<>(value, UnaryOperator.identity());
  }

  /**
   * Reads the text file of the setting {@code name}. The parser also gets the previous value, or
   * null. Like the parser, it throws {@link IllegalArgumentException} if that fails.
   */
  public static <T> Reloadable<T> read(String name, Path file, BiFunction<String, T, T> parser) {
    Objects.requireNonNull(file, "file");
    try {
      return derive(TextFiles.read(file), () -> readAgain(file), parser);
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("cannot use " + name + ": " + e.getMessage(), e);
    }
  }

  /**
   * Returns a setting that follows two others. If the function throws {@link
   * IllegalArgumentException} after a change, the previous value stays in use.
   */
  public static <A, B, T> Reloadable<T> combine(
      Reloadable<A> a, Reloadable<B> b, BiFunction<A, B, T> function) {
    record Pair<X, Y>(X first, Y second) {}
    Supplier<Pair<A, B>> source = () -> new Pair<>(a.reload(), b.reload());
    return derive(
        source.get(), source, (pair, previous) -> function.apply(pair.first, pair.second));
  }

  public T get() {
    return checkAt.isPast() ? reload() : value;
  }

  /** Checks the file now. Returns the same object as before unless the file has changed. */
  T reload() {
    checkAt = Moment.after(CHECK_INTERVAL);
    try {
      synchronized (this) {
        value = update.apply(value);
      }
    } catch (IllegalArgumentException e) {
      // The file is being replaced, so the previous value stays in use.
    }
    return value;
  }

  /** Parses each new input of a source, which returns null while it is unavailable. */
  private static <S, T> Reloadable<T> derive(
      S first, Supplier<S> source, BiFunction<S, T, T> parser) {
    var parsed = new AtomicReference<>(first);
    return new Reloadable<>(
        parser.apply(first, null),
        previous -> {
          S input = source.get();
          if (input == null || input.equals(parsed.get())) {
            return previous;
          }
          T next = parser.apply(input, previous);
          parsed.set(input);
          return next;
        });
  }

  private static String readAgain(Path file) {
    // Opening a pipe again would block.
    return Files.isRegularFile(file) ? TextFiles.read(file) : null;
  }
}
