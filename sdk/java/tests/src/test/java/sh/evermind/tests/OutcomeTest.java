package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import sh.evermind.Outcome;

class OutcomeTest {
  @Test
  void messageIsAlwaysValid() {
    assertEquals("", new Outcome(false, null).message());
    assertEquals("a b c d", new Outcome(false, "a\nb\u0085c\ud83dd").message());
    assertEquals("a" + "😀".repeat(63), new Outcome(false, "a" + "😀".repeat(64)).message());
    assertEquals("java.lang.Error", Outcome.failure(new Error("secret")).message());
  }
}
