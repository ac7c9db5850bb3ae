package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.inOtherThread;
import static sh.evermind.tests.Threads.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReadWriteLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.EvermindLock;
import sh.evermind.EvermindReadWriteLock;
import sh.evermind.LockRequest;
import sh.evermind.Session;
import sh.evermind.errors.LockLostException;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class EvermindLockTest {
  @Test
  void viewsOfOneKeyShareTheHoldCountOfAThread(Evermind evermind) throws Exception {
    EvermindLock first =
        evermind.reentrantLock(LockRequest.of("view").withLease(Duration.ofHours(1)));
    EvermindLock second = evermind.reentrantLock("view");
    first.lock();
    assertTrue(second.tryLock());
    assertEquals(2, first.getHoldCount());
    assertTrue(second.heldLock().orElseThrow().remaining().toMinutes() > 50);
    assertFalse(inOtherThread(() -> second.tryLock(-1, TimeUnit.SECONDS)));
    inOtherThread(() -> assertThrows(IllegalMonitorStateException.class, second::unlock));

    first.unlock();
    assertTrue(evermind.get("view").isPresent());
    second.unlock();
    assertEquals(Optional.empty(), evermind.get("view"));
    assertThrows(IllegalMonitorStateException.class, first::unlock);
  }

  @Test
  void interruptEndsOnlyAnInterruptibleWait(Evermind evermind) throws Exception {
    EvermindLock lock = evermind.reentrantLock("interrupt");
    lock.lock();
    var yielding =
        Threads.start(() -> assertThrows(InterruptedException.class, lock::lockInterruptibly));
    var insisting =
        Threads.start(() -> {
          lock.lock();
          lock.unlock();
          return Thread.interrupted();
        });
    until(() -> evermind.get("interrupt").orElseThrow().waiting() == 2);

    insisting.thread().interrupt();
    yielding.thread().interrupt();
    yielding.result().get();
    until(() -> evermind.get("interrupt").orElseThrow().waiting() == 1);
    lock.unlock();
    assertTrue(insisting.result().get(), "the interrupt status is preserved");
    assertEquals(Optional.empty(), evermind.get("interrupt"));
  }

  @Test
  void lostLockIsNotReentered(Evermind evermind) throws Exception {
    Session session = evermind.openSession(Duration.ofHours(1));
    EvermindLock lock = session.reentrantLock("lost-view");
    lock.lock();
    session.close();
    assertThrows(LockLostException.class, lock::tryLock);
    assertEquals(1, lock.getHoldCount());
    assertThrows(LockLostException.class, lock::unlock);
    assertEquals(0, lock.getHoldCount());
  }

  @Test
  void sharedLockIsNotUpgraded(Evermind evermind) {
    EvermindLock reader = evermind.reentrantLock(LockRequest.of("upgrade").shared());
    reader.lock();
    assertThrows(IllegalStateException.class, evermind.reentrantLock("upgrade")::lock);
    reader.unlock();
  }

  @Test
  void downgradeAdmitsReadersAndKeepsTheGrant(Evermind evermind, Evermind other) {
    EvermindReadWriteLock mine = evermind.readWriteLock("downgrade");
    ReadWriteLock theirs = other.readWriteLock("downgrade");
    mine.writeLock().lock();
    assertThrows(IllegalMonitorStateException.class, mine.readLock()::unlock);
    mine.readLock().lock();
    assertFalse(theirs.readLock().tryLock());

    mine.writeLock().unlock();
    assertTrue(theirs.readLock().tryLock());
    theirs.readLock().unlock();
    assertFalse(theirs.writeLock().tryLock());
    assertThrows(IllegalStateException.class, mine.writeLock()::lock);

    mine.readLock().unlock();
    assertTrue(theirs.writeLock().tryLock());
    theirs.writeLock().unlock();
  }

  @Test
  void downgradeOfAnEndedGrantIsALoss(Evermind evermind) throws Exception {
    EvermindReadWriteLock lock =
        evermind.readWriteLock(LockRequest.of("ended").withLease(Duration.ofHours(1)));
    lock.writeLock().lock();
    lock.readLock().lock();
    evermind.release("ended", lock.readLock().heldLock().orElseThrow().uuid());
    lock.writeLock().unlock();
    assertThrows(LockLostException.class, lock.readLock()::unlock);
    assertEquals(Optional.empty(), evermind.get("ended"));
  }

  @Test
  void overlappingKeysAreRefused(Evermind evermind) {
    EvermindLock one = evermind.reentrantLock("overlap");
    one.lock();
    EvermindLock both = evermind.reentrantLock(LockRequest.of("overlap", "overlap-2"));
    assertThrows(IllegalStateException.class, both::tryLock);
    one.unlock();
  }

  @Test
  void lockOfAnExitedThreadIsReleased(Evermind evermind) throws Exception {
    LockRequest request = LockRequest.of("orphan").withLease(Duration.ofHours(1));
    assertTrue(inOtherThread(() -> evermind.reentrantLock(request).tryLock()));
    until(() -> evermind.get("orphan").isEmpty());
  }

  @Test
  void threadsExcludeEachOther(Evermind evermind) throws Exception {
    EvermindLock lock =
        evermind.reentrantLock(LockRequest.of("count").withLease(Duration.ofHours(1)));
    List<Long> tokens = new ArrayList<>();
    List<Threads.Running<Void>> workers = new ArrayList<>();
    for (int worker = 0; worker < 8; worker++) {
      workers.add(
          Threads.start(() -> {
            for (int turn = 0; turn < 5; turn++) {
              lock.lock();
              tokens.add(lock.heldLock().orElseThrow().fencingToken());
              lock.unlock();
            }
            return null;
          }));
    }
    for (var worker : workers) {
      worker.result().get();
    }
    assertEquals(40, tokens.size());
    assertEquals(tokens.stream().sorted().distinct().toList(), tokens);
  }
}
