package sh.evermind;

import java.util.Optional;
import sh.evermind.events.Leader;
import sh.evermind.events.LeaderObserver;
import sh.evermind.events.LockEvent;
import sh.evermind.events.LockWatcher;

/** Derives the leaders of an election from the events of its lock, which must have snapshots. */
final class Leaders implements LeaderObserver {
  private final LockWatcher events;
  private long newestToken;

  /** True if the last report was that there is no leader. */
  private boolean isVacant;

  /** True if a holder was seen since the latest snapshot began. */
  private boolean isListed;

  /** True from a gap to the next holder, whose token is lower if the cluster was restored. */
  private boolean isAfterGap;

  Leaders(LockWatcher events) {
    this.events = events;
  }

  @Override
  public Optional<Leader> next() throws InterruptedException {
    while (true) {
      LockEvent event = events.next();
      long token = event.fencingToken();
      boolean hasEnded = false;
      switch (event.type()) {
        case "held", "granted" -> {
          isListed |= !event.released();
          boolean isNew = isAfterGap ? token != newestToken || isVacant : token > newestToken;
          isAfterGap &= event.released();
          if (!event.released() && isNew) {
            newestToken = token;
            isVacant = false;
            return Optional.of(new Leader(token, event.owner(), event.metadata()));
          }
        }
        case "lagged" -> {
          isListed = false;
          isAfterGap = true;
        }
        case "progress" -> hasEnded = !isListed;
        case "released", "expired", "force_released" -> hasEnded = token == newestToken;
        default -> {}
      }
      if (hasEnded && !isVacant) {
        isVacant = true;
        return Optional.empty();
      }
    }
  }
}
