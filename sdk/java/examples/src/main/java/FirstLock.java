import sh.evermind.Evermind;

public class FirstLock {
  public static void main(String[] args) throws InterruptedException {
    // [start lock]
    try (var evermind = Evermind.create();
        var lock = evermind.lock("report")) {
      System.out.println("fencing token " + lock.fencingToken());
    }
    // [end lock]
  }
}
