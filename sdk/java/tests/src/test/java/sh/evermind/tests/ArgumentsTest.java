package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

class ArgumentsTest {
  @Test
  void invalidArgumentsFailAtOnce() {
    LockRequest one = LockRequest.of("k");
    List<Executable> calls =
        List.of(
            () -> LockRequest.of(""),
            () -> LockRequest.of("€".repeat(171)),
            () -> LockRequest.of("half \ud83d"),
            () -> LockRequest.of(List.of()),
            () -> LockRequest.of(IntStream.range(0, 65).mapToObj(String::valueOf).toList()),
            () -> LockRequest.of("a", "b").shared(),
            () -> one.shared().semaphore(2),
            () -> one.semaphore(2, 3),
            () -> one.withLease(Duration.ZERO),
            () -> one.withLease(Duration.ofDays(367)),
            () -> one.withWait(Duration.ofNanos(-1)),
            () -> one.withMetadata(Map.of("k", new Object())),
            () -> one.withMetadata(Map.of("k", "x".repeat(1_024))),
            () -> Evermind.builder().endpoints(),
            () -> Evermind.builder().endpoints("localhost:7601"),
            () -> Evermind.builder().endpoints("http://stack_locks:port"),
            () -> Evermind.builder().endpoints("http://ann@stack_locks"),
            () -> Evermind.builder().caFile(Path.of("pom.xml")));
    for (int i = 0; i < calls.size(); i++) {
      assertThrows(IllegalArgumentException.class, calls.get(i), "call " + i);
    }
    one.withWait(Duration.ofSeconds(Long.MAX_VALUE)).withLease(Duration.ofNanos(1));
  }

  @Test
  void messagesHaveNoSecrets() {
    List<Executable> calls =
        List.of(
            () -> Evermind.builder().apiKey("secret\n"),
            () -> Evermind.builder().endpoints("https://ann:secret@host"),
            () -> Evermind.builder().endpoints("https://host?token=secret"),
            () -> LockRequest.of("k").withUuid("secret uuid"));
    for (Executable call : calls) {
      String message = assertThrows(IllegalArgumentException.class, call).getMessage();
      assertFalse(message.contains("secret"), message);
    }
  }
}
