package sh.evermind.tests;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockLostException;

/** A program whose heap is full for longer than the lease of one of its two locks. */
final class FullHeap {
  private static Object[] ballast;
  private static boolean wasInterrupted;

  private FullHeap() {}

  public static void main(String[] arguments) throws Exception {
    try (Evermind evermind = Evermind.create();
        HeldLock other =
            evermind.lock(LockRequest.of("heap-long").withLease(Duration.ofSeconds(24)))) {
      CountDownLatch lost = new CountDownLatch(1);
      try {
        evermind.withLock(
            LockRequest.of("heap").withLease(Duration.ofSeconds(3)),
            lock -> {
              lock.onLost(loss -> lost.countDown());
              fillUntilInterrupted();
              return null;
            });
      } catch (LockLostException e) {
        System.out.println("interrupted while full: " + wasInterrupted);
      }
      lost.await();
      Duration previous;
      do {
        other.ensureHeld();
        previous = other.remaining();
        Thread.sleep(100);
      } while (other.remaining().compareTo(previous) <= 0);
      evermind.lock("heap").close();
      System.out.println("the other lock is renewed");
    }
  }

  private static void fillUntilInterrupted() {
    Thread thread = Thread.currentThread();
    long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(12);
    for (int size = 1 << 16; !thread.isInterrupted() && System.nanoTime() - end < 0; ) {
      try {
        Object[] next = new Object[size];
        next[0] = ballast;
        ballast = next;
      } catch (OutOfMemoryError e) {
        size = 1 + size / 8;
      }
    }
    wasInterrupted = thread.isInterrupted();
    ballast = null;
  }
}
