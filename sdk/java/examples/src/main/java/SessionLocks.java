import java.time.Duration;
import java.util.List;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

/** Holds two locks in one session. */
public class SessionLocks {
  public static void main(String[] args) throws InterruptedException {
    try (var evermind = Evermind.create();
        var session = evermind.openSession(Duration.ofSeconds(15));
        var first = session.lock(LockRequest.of("shards/1").withUnlimitedWait());
        var second = session.lock(LockRequest.of("shards/2").withUnlimitedWait())) {
      for (var lock : List.of(first, second)) {
        lock.ensureHeld(); // Stops the work if the lock or the session is lost.
        System.out.println("serving " + lock.key() + " with fencing token " + lock.fencingToken());
      }
    }
  }
}
