package sh.evermind;

import java.util.concurrent.locks.ReadWriteLock;
import sh.evermind.internal.Arguments;

/**
 * The shared and the exclusive form of one distributed lock, each reentrant by thread.
 *
 * <p>A thread that holds the write lock may take the read lock. If it then unlocks the write lock,
 * the grant is downgraded, and admits other readers. An upgrade throws {@link
 * IllegalStateException}, because two readers would wait for each other.
 */
public final class EvermindReadWriteLock implements ReadWriteLock {
  private final EvermindLock read;
  private final EvermindLock write;

  EvermindReadWriteLock(Locker locker, LockRequest request) {
    Arguments.require(
        !request.isShared() && !request.hasLockDelay(),
        "a read-write lock needs an exclusive request without a lock delay");
    read = new EvermindLock(locker, request.shared());
    write = new EvermindLock(locker, request);
  }

  @Override
  public EvermindLock readLock() {
    return read;
  }

  @Override
  public EvermindLock writeLock() {
    return write;
  }
}
