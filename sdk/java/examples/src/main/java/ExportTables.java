import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

public class ExportTables {
  static Void exportTable(Evermind evermind, String table) throws InterruptedException {
    return evermind.withLock(
        LockRequest.of("exports").semaphore(3).withUnlimitedWait(),
        permit -> {
          System.out.println("start " + table);
          Thread.sleep(200); // The work. It is interrupted if the permit is lost.
          System.out.println("end " + table);
          return null;
        });
  }

  public static void main(String[] args) throws Exception {
    var pool = Executors.newCachedThreadPool();
    try (var evermind = Evermind.create()) {
      List<Future<Void>> exports = new ArrayList<>();
      for (String table : List.of("orders", "users", "invoices")) {
        exports.add(pool.submit(() -> exportTable(evermind, table)));
      }
      for (Future<Void> export : exports) {
        export.get();
      }
    } finally {
      pool.shutdown();
    }
  }
}
