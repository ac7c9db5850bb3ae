package sh.evermind.internal.lease;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Moment;
import sh.evermind.internal.runtime.Monitor;
import sh.evermind.internal.runtime.TimerGroup;

/**
 * The releases that the leader has accepted, but not yet confirmed. That leader orders later
 * acquires after them. A new leader may not have them, so a refused acquire gets a second try.
 */
final class AcceptedReleases {
  private final Map<Release, List<String>> pending = new HashMap<>();
  private final Map<String, Set<Release>> byKey = new HashMap<>();
  private final TimerGroup<SecondTry> refused;

  AcceptedReleases(Monitor monitor) {
    refused = new TimerGroup<>(monitor);
  }

  void add(Release release, List<String> keys) {
    pending.put(release, keys);
    keys.forEach(key -> byKey.computeIfAbsent(key, any -> new HashSet<>()).add(release));
  }

  void remove(Release release) {
    for (String key : pending.getOrDefault(release, List.of())) {
      Set<Release> releases = byKey.get(key);
      if (releases != null && releases.remove(release) && releases.isEmpty()) {
        byKey.remove(key);
      }
    }
    if (pending.remove(release) != null && refused.size() > 0) {
      refused.wakeBy(Moment.now());
    }
  }

  /** Starts an acquire at once, and returns the task that cancels it. */
  Runnable acquire(Acquisition acquisition, Consumer<Reply> done) {
    List<Release> releases = new ArrayList<>();
    acquisition.keys.forEach(key -> releases.addAll(byKey.getOrDefault(key, Set.of())));
    SecondTry second = new SecondTry(acquisition, releases, done);
    second.cancelRequest = acquisition.attempt(acquisition.wait, second::onFirstReply);
    return () -> second.abort(Failure.CANCELLED);
  }

  /** Fails the acquires that wait for a confirmation, and resets their timer. */
  void failAcquires(Failure failure) {
    refused.snapshot().forEach(second -> second.abort(failure));
    refused.restart();
  }

  /** Repeats a refused acquire after the releases that were pending at its start. */
  private final class SecondTry implements TimerGroup.Member {
    private final Acquisition acquisition;
    private final List<Release> releases;
    private final Consumer<Reply> done;
    private Runnable cancelRequest;
    private Reply refusal;

    SecondTry(Acquisition acquisition, List<Release> releases, Consumer<Reply> done) {
      this.acquisition = acquisition;
      this.releases = releases;
      this.done = done;
    }

    void onFirstReply(Reply reply) {
      boolean isRefused = reply.failedWith("lock_held") || reply.failedWith("would_deadlock");
      if (isRefused && mayHaveOvertaken()) {
        refusal = reply;
        refused.add(this, Moment.now());
      } else {
        done.accept(reply);
      }
    }

    @Override
    public Moment tick(Moment now) {
      if (!acquisition.deadline().isAfter(now) || !mayHaveOvertaken()) {
        abort(refusal.failure());
      } else if (releases.stream().anyMatch(pending::containsKey)) {
        return acquisition.deadline();
      } else {
        refused.remove(this);
        cancelRequest = acquisition.attempt(acquisition.waitEnd.remaining(), done);
      }
      return Moment.NEVER;
    }

    void abort(Failure failure) {
      if (refused.remove(this)) {
        done.accept(Reply.failed(failure));
      } else {
        cancelRequest.run();
      }
    }

    private boolean mayHaveOvertaken() {
      return releases.stream().anyMatch(Release::mayBeOvertaken);
    }
  }
}
