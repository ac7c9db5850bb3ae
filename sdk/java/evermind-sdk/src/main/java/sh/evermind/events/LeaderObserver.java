package sh.evermind.events;

import java.util.Optional;

/**
 * The leaders of one election, in order. It sends requests only within {@link #next}, so it need
 * not be closed. Not thread-safe.
 */
public interface LeaderObserver {
  /**
   * Returns the state at the start, and on later calls waits for a change, through outages of any
   * length. The view can be out of date, so a resource must still check fencing tokens.
   *
   * @return the new leader, or empty while there is none
   * @throws sh.evermind.errors.EvermindException if a retry cannot fix the failure
   */
  Optional<Leader> next() throws InterruptedException;
}
