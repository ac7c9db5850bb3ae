package sh.evermind.spring;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.locks.DistributedLock;
import sh.evermind.LockClient;
import sh.evermind.LockRequest;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;

/** The client's re-entrant lock, with a lease for each acquire and with Spring's exceptions. */
sealed class RegistryLock implements DistributedLock permits CandidateLock {
  private final LockClient client;
  private final String key;
  private final LockRequest request;
  private final Lock lock;

  RegistryLock(LockClient client, String key, LockRequest request) {
    this.client = client;
    this.key = key;
    this.request = request;
    this.lock = client.reentrantLock(request);
  }

  @Override
  public void lock() {
    try {
      lock.lock();
    } catch (EvermindException e) {
      throw cannotAcquire(e);
    }
  }

  @Override
  public void lock(Duration ttl) {
    withTtl(ttl).lock();
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    try {
      lock.lockInterruptibly();
    } catch (EvermindException e) {
      throw cannotAcquire(e);
    }
  }

  @Override
  public boolean tryLock() {
    try {
      return lock.tryLock();
    } catch (EvermindException e) {
      throw cannotAcquire(e);
    }
  }

  // LockRegistryLeaderInitiator re-enters its lock with this method on each heartbeat. A lost lock
  // must throw: after false, the initiator would not unlock, and could never lead again.
  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    try {
      return lock.tryLock(time, unit);
    } catch (EvermindException e) {
      throw cannotAcquire(e);
    }
  }

  @Override
  public boolean tryLock(Duration waitTime, Duration ttl) throws InterruptedException {
    return withTtl(ttl).tryLock(TimeUnit.NANOSECONDS.convert(waitTime), TimeUnit.NANOSECONDS);
  }

  @Override
  public void unlock() {
    try {
      lock.unlock();
    } catch (LockLostException e) {
      throw new ConcurrentModificationException(
          "lock \"" + key + "\" was lost, so another holder may have changed the data it protects",
          e);
    }
  }

  @Override
  public Condition newCondition() {
    return lock.newCondition();
  }

  @Override
  public String toString() {
    return "RegistryLock[" + key + "]";
  }

  private Lock withTtl(Duration ttl) {
    return new RegistryLock(client, key, request.withLease(ttl));
  }

  private CannotAcquireLockException cannotAcquire(EvermindException cause) {
    return new CannotAcquireLockException("failed to acquire lock \"" + key + "\"", cause);
  }
}
