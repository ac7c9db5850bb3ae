import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockLostException;

public class Publish {
  private static final String WRITE =
      "UPDATE reports SET body = ?, fence = ? WHERE name = 'daily' AND fence <= ?";

  public static void main(String[] args) throws Exception {
    LockRequest request = LockRequest.of("reports/daily").withLease(Duration.ofSeconds(3));
    try (Evermind evermind = Evermind.create();
        Connection db = connect();
        PreparedStatement write = db.prepareStatement(WRITE)) {
      HeldLock lock = evermind.lock(request);
      try {
        System.out.println("locked with token " + lock.fencingToken());
        write.setString(1, new String(System.in.readAllBytes(), StandardCharsets.UTF_8).strip());
        write.setLong(2, lock.fencingToken());
        write.setLong(3, lock.fencingToken());
        System.out.println(write.executeUpdate() == 1 ? "written" : "rejected");
      } finally {
        try {
          lock.release();
        } catch (LockLostException ignored) {
          // The database has decided, so a lost lock is no longer an error.
        }
      }
    }
  }

  private static Connection connect() throws SQLException {
    var env = System.getenv();
    String address = env.get("PGHOST") + ":" + env.get("PGPORT") + "/" + env.get("PGDATABASE");
    return DriverManager.getConnection(
        "jdbc:postgresql://" + address, env.get("PGUSER"), env.get("PGPASSWORD"));
  }
}
