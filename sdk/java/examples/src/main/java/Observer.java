import sh.evermind.Evermind;
import sh.evermind.events.Leader;
import sh.evermind.events.LeaderObserver;

public class Observer {
  public static void main(String[] args) throws InterruptedException {
    try (Evermind evermind = Evermind.create()) {
      LeaderObserver leaders = evermind.observeLeader("scheduler");
      while (true) {
        System.out.println("leader: " + leaders.next().flatMap(Leader::value).orElse("none"));
      }
    }
  }
}
