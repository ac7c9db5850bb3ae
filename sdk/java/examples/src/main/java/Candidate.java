import java.time.Duration;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;

public class Candidate {
  public static void main(String[] args) {
    String name = args[0];
    Thread main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(main)));

    LockRequest request =
        LockRequest.of("scheduler").withOwner(name).withLease(Duration.ofSeconds(3));
    try (Evermind evermind = Evermind.create();
        HeldLock term = evermind.campaign(request)) {
      try {
        System.out.println(name + " leads with token " + term.fencingToken());
        while (true) {
          term.ensureHeld(); // Throws LockLostException if leadership is lost.
          Thread.sleep(100); // One step of the leader's work.
        }
      } finally {
        System.out.println(name + " has stopped");
      }
    } catch (InterruptedException expected) {
      // The process is shutting down, and the lock has been released.
    }
  }

  /** Interrupts the work on SIGTERM, and keeps the JVM alive until the lock is released. */
  private static void stop(Thread main) {
    main.interrupt();
    try {
      main.join();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
