package fencing;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Scanner;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;

/** Runs the example for tests/interop/counter, whose README has the protocol. */
final class Worker {
  private static final Scanner COMMANDS = new Scanner(System.in);

  private Worker() {}

  public static void main(String[] args) throws InterruptedException, SQLException {
    try (Evermind evermind = Evermind.create();
        Connection db = connect()) {
      while (COMMANDS.hasNextLine()) {
        COMMANDS.nextLine();
        try {
          Counter.update(evermind, db, "counter", Duration.ofSeconds(1), Worker::addOne);
          System.out.println("written");
        } catch (Counter.RejectedException e) {
          System.out.println("rejected");
        } catch (EvermindException e) {
          System.out.println("failed " + e.code());
        }
      }
    }
  }

  private static long addOne(long value) {
    System.out.println("value " + value);
    COMMANDS.nextLine();
    return value + 1;
  }

  private static Connection connect() throws SQLException {
    var env = System.getenv();
    String address = env.get("PGHOST") + ":" + env.get("PGPORT") + "/" + env.get("PGDATABASE");
    return DriverManager.getConnection(
        "jdbc:postgresql://" + address, env.get("PGUSER"), env.get("PGPASSWORD"));
  }
}
