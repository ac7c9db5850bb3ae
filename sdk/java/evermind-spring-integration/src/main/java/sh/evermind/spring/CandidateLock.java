package sh.evermind.spring;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.springframework.dao.CannotAcquireLockException;
import sh.evermind.LockClient;
import sh.evermind.LockRequest;
import sh.evermind.errors.EvermindException;

/** The lock of a {@code LockRegistryLeaderInitiator}, which only the initiator's thread uses. */
final class CandidateLock extends RegistryLock {
  private static final System.Logger LOG = System.getLogger(EvermindLockRegistry.class.getName());

  private static final String SELECTOR =
      "org.springframework.integration.support.leader.LockRegistryLeaderInitiator$LeaderSelector";

  /** The depth of the stack that is searched. It leaves room for proxies around the registry. */
  private static final int FRAMES_MAX = 32;

  /** The cluster's limit on one wait. */
  private static final Duration STANDBY_WAIT = Duration.ofMinutes(10);

  private volatile boolean isStandby;

  /** The code of the previous attempt's error, or null. */
  private volatile String loggedCode;

  CandidateLock(LockClient client, String key, LockRequest request) {
    super(client, key, request.withMetadata(Map.of("election", true)));
  }

  /**
   * Returns true if an initiator is obtaining its lock. The initiator passes only a key, so the
   * stack is the only evidence. Its callbacks may obtain other locks, but not in this constructor.
   */
  static boolean isForInitiator() {
    return StackWalker.getInstance()
        .walk(frames ->
            frames
                .limit(FRAMES_MAX)
                .anyMatch(frame ->
                    frame.getClassName().equals(SELECTOR)
                        && frame.getMethodName().equals("<init>")));
  }

  // A standby repeats this call after each heartbeat of 500 ms, and each wait is a record of the
  // history. So only its first wait is that short. The initiator stops a wait with an interrupt.
  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    long waitMs = Math.max(unit.toMillis(time), isStandby ? STANDBY_WAIT.toMillis() : 0);
    isStandby = false;
    try {
      isStandby = !super.tryLock(waitMs, TimeUnit.MILLISECONDS);
      loggedCode = null;
      return !isStandby;
    } catch (CannotAcquireLockException e) {
      // The initiator logs an error only at the debug level, and tries again after 50 ms.
      if (e.getCause() instanceof EvermindException cause && !cause.code().equals(loggedCode)) {
        loggedCode = cause.code();
        LOG.log(Level.WARNING, "a candidate {0}: {1}", e.getMessage(), cause.getMessage());
      }
      throw e;
    }
  }
}
