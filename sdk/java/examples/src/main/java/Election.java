import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.events.Leader;
import sh.evermind.events.LeaderObserver;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.WatchRequest;

/** Wins an election, and follows it as an observer and as a watcher. */
public class Election {
  public static void main(String[] args) throws InterruptedException {
    try (Evermind evermind = Evermind.create()) {
      LockWatcher watcher = evermind.watch(WatchRequest.prefix("services/"));
      try (HeldLock term = evermind.campaign(LockRequest.of("services/db").withOwner("10.0.0.7"))) {
        LeaderObserver observer = evermind.observeLeader("services/db");
        System.out.println("leader: " + observer.next().flatMap(Leader::value).orElse("none"));
        term.ensureHeld();
      }
      System.out.println(watcher.next().type()); // granted
      System.out.println(watcher.next().type()); // released
    }
  }
}
