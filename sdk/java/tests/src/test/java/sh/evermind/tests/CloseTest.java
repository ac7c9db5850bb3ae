package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.inOtherThread;
import static sh.evermind.tests.Threads.until;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.Session;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Transport;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class CloseTest {
  private static final Duration HOUR = Duration.ofHours(1);

  @Test
  void noThreadOutlivesTheClient(DevCluster cluster) throws Exception {
    Set<Thread> before = Thread.getAllStackTraces().keySet();
    Evermind evermind = cluster.builder().build();
    evermind.lock(LockRequest.of("threads").withLease(HOUR));
    evermind.openSession(HOUR).lock("threads-session");
    var waiter = Threads.start(() -> evermind.lock(LockRequest.of("threads").withUnlimitedWait()));
    until(() -> evermind.get("threads").orElseThrow().waiting() == 1);
    assertTrue(namesSince(before).stream().anyMatch(name -> name.contains("SelectorManager")));

    evermind.close();
    waiter.thread().join();
    assertEquals(List.of(), namesSince(before));
    Throwable failure = assertThrows(ExecutionException.class, waiter.result()::get).getCause();
    assertEquals("client_closed", assertInstanceOf(EvermindException.class, failure).code());
    assertEquals(
        "client_closed", assertThrows(EvermindException.class, () -> evermind.get("k")).code());
  }

  @Test
  void lockOfAnotherThreadIsSignalledButNotReleased(DevCluster cluster, Evermind other)
      throws Exception {
    Evermind evermind = cluster.builder().build();
    evermind.lock(LockRequest.of("mine").withLease(HOUR));
    HeldLock theirs = inOtherThread(() -> evermind.lock(LockRequest.of("theirs").withLease(HOUR)));
    Session session = evermind.openSession(HOUR);
    inOtherThread(() -> session.lock("their-session"));

    evermind.close();
    until(() -> other.get("mine").isEmpty());
    assertTrue(other.get("theirs").isPresent());
    assertTrue(other.get("their-session").isPresent());
    assertFalse(theirs.isHeld());
    assertThrows(LockLostException.class, theirs::close);
  }

  @Test
  void callbackMayCloseItsClient(Evermind evermind) throws Exception {
    CountDownLatch closed = new CountDownLatch(1);
    Session session = evermind.openSession(HOUR);
    session.onEnd(
        loss -> {
          evermind.close();
          closed.countDown();
        });
    session.close();
    closed.await();
  }

  /** Only newer JVMs register the HTTP client with a cleaner, as in the nightly run. */
  @Test
  void closedClientIsGarbage() throws Exception {
    WeakReference<Loop> loop = stoppedLoop();
    until(
        () -> {
          System.gc();
          return loop.refersTo(null);
        });
  }

  private static WeakReference<Loop> stoppedLoop() {
    Transport transport = new Transport(List.of("http://127.0.0.1:1"), "key", null);
    transport.loop.execute(() -> transport.loop.after(HOUR.toMillis(), transport::isIdle));
    transport.stop();
    return new WeakReference<>(transport.loop);
  }

  private static List<String> namesSince(Set<Thread> before) {
    Set<Thread> threads = new HashSet<>(Thread.getAllStackTraces().keySet());
    threads.removeAll(before);
    return threads.stream().map(Thread::getName).toList();
  }
}
