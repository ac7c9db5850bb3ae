package sh.evermind.internal.runtime;

import static sh.evermind.internal.runtime.Durations.max;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Future;

/**
 * Objects that share one timer. Members that are due together run in one section of the monitor, so
 * their operations share a batch. A member that leaves before it is due wakes no thread.
 */
public final class TimerGroup<T extends TimerGroup.Member> {
  /** The shortest pause between two passes, because each pass visits all members. */
  private static final Duration PAUSE_MIN = Duration.ofMillis(5);

  /** An object with work that depends on the time. */
  public interface Member {
    /** Does the work that is due, if any, and returns the time of the next work. */
    Moment tick(Moment now);
  }

  private final Set<T> members = new LinkedHashSet<>();
  private final Monitor monitor;
  private Moment due = Moment.NEVER;
  private Future<?> timer;

  public TimerGroup(Monitor monitor) {
    this.monitor = monitor;
  }

  public void add(T member, Moment first) {
    members.add(member);
    wakeBy(first);
  }

  public boolean remove(T member) {
    return members.remove(member);
  }

  public boolean contains(T member) {
    return members.contains(member);
  }

  public int size() {
    return members.size();
  }

  public List<T> snapshot() {
    return new ArrayList<>(members);
  }

  /** Makes sure that a pass starts by this time. */
  public void wakeBy(Moment time) {
    if (due.isAfter(time)) {
      if (timer != null) {
        timer.cancel(false);
      }
      timer = monitor.schedule(max(time.remaining(), PAUSE_MIN), this::pass);
      due = time;
    }
  }

  /** Sets the timer again, because a fault may have dropped it. */
  public void restart() {
    due = Moment.NEVER;
    wakeBy(Moment.now());
  }

  private void pass() {
    due = Moment.NEVER;
    Moment now = Moment.now();
    Moment next = Moment.NEVER;
    for (T member : snapshot()) {
      if (members.contains(member)) {
        next = Moment.earlier(next, member.tick(now));
      }
    }
    wakeBy(next);
  }
}
