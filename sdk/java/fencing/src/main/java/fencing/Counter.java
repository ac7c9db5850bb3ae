package fencing;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.LongUnaryOperator;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockLostException;

/**
 * A read-modify-write in PostgreSQL that stays correct if the holder is paused beyond its lease.
 *
 * <pre>
 * CREATE TABLE counters (
 *     name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);
 * </pre>
 *
 * <p>The fence is the highest token that the row has seen. Tokens outgrow {@code integer}.
 */
final class Counter {
  // The read raises the fence too. Otherwise an earlier holder could still write between this read
  // and this write, and its update would be lost. "<=" lets one holder run several statements.
  private static final String READ =
      "UPDATE counters SET fence = ? WHERE name = ? AND fence <= ? RETURNING value";
  private static final String WRITE =
      "UPDATE counters SET value = ?, fence = ? WHERE name = ? AND fence <= ?";

  /** A later holder has used the row, or the row does not exist. The value was not changed. */
  static final class RejectedException extends Exception {
    private static final long serialVersionUID = 1;
  }

  private Counter() {}

  /** Replaces the value of an existing counter with the result of {@code change}. */
  static void update(
      Evermind evermind, Connection db, String name, Duration lease, LongUnaryOperator change)
      throws InterruptedException, RejectedException, SQLException {
    if (!db.getAutoCommit()) {
      // In a transaction, a paused holder would keep the row locked, and block its successors.
      throw new IllegalArgumentException("the connection must be in auto-commit mode");
    }
    HeldLock lock = evermind.lock(LockRequest.of("counters/" + name).withLease(lease));
    try {
      long value = read(db, name, lock.fencingToken());
      write(db, name, lock.fencingToken(), change.applyAsLong(value));
    } finally {
      try {
        lock.release();
      } catch (LockLostException ignored) {
        // The database has decided. An exception after an accepted write, as try-with-resources
        // would throw it, would make the caller repeat the write.
      }
    }
  }

  private static long read(Connection db, String name, long token)
      throws RejectedException, SQLException {
    try (PreparedStatement statement = db.prepareStatement(READ)) {
      statement.setLong(1, token);
      statement.setString(2, name);
      statement.setLong(3, token);
      ResultSet row = statement.executeQuery();
      if (!row.next()) {
        throw new RejectedException();
      }
      return row.getLong("value");
    }
  }

  private static void write(Connection db, String name, long token, long value)
      throws RejectedException, SQLException {
    try (PreparedStatement statement = db.prepareStatement(WRITE)) {
      statement.setLong(1, value);
      statement.setLong(2, token);
      statement.setString(3, name);
      statement.setLong(4, token);
      if (statement.executeUpdate() == 0) {
        throw new RejectedException();
      }
    }
  }
}
