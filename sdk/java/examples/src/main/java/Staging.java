import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;

public class Staging {
  public static void main(String[] args) throws InterruptedException {
    LockRequest pool = LockRequest.anyOf("staging/a", "staging/b", "staging/c");
    try (Evermind evermind = Evermind.create();
        HeldLock lock = evermind.lock(pool)) {
      System.out.println("deploying to " + lock.key());
    }
  }
}
