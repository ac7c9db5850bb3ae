import java.time.Duration;
import java.util.List;
import java.util.Map;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

public class Deploy {
  public static void main(String[] args) throws InterruptedException {
    String version = args[0];
    LockRequest request =
        LockRequest.of("deploy/production")
            .withWait(Duration.ofMinutes(30))
            .withLease(Duration.ofMinutes(1))
            .withMetadata(Map.of("version", version));
    try (var evermind = Evermind.create();
        var lock = evermind.lock(request)) {
      for (String step : List.of("migrate", "restart")) {
        lock.ensureHeld(); // Throws if the lock is lost.
        System.out.println(step + " " + version);
        Thread.sleep(200); // The step.
      }
    }
  }
}
