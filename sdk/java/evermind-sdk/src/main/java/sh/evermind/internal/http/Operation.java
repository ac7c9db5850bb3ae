package sh.evermind.internal.http;

import java.util.ArrayDeque;
import java.util.Collection;
import java.util.Deque;

/** The number of a write, with which it takes effect at most once despite retries. */
final class Operation {
  private final Collection<ClientId> ids;
  private final Call call;

  /** The unsettled numbers, oldest first. Requests have the last. */
  private final Deque<Long> sequences = new ArrayDeque<>(2);

  private final int count;

  /** Takes a number from one of the ids, and adds an id if all are full. */
  Operation(Collection<ClientId> ids, Call call) {
    this.ids = ids;
    this.call = call;
    // The previous part of a long wait holds the queue position until the next has arrived.
    count = call.wait.compareTo(call.windowMax) > 0 ? 2 : 1;
    ClientId preferred = call.predecessor == null ? null : call.predecessor.clientId;
    call.clientId = preferred != null ? preferred : choose();
    renew();
  }

  String clientHeader() {
    return call.clientId.hex;
  }

  String header() {
    return call.clientId.header(sequences.getLast());
  }

  /** Continues with a new number, and settles the oldest. */
  void renew() {
    if (!sequences.isEmpty()) {
      call.clientId.settle(sequences.removeFirst());
    }
    while (sequences.size() < count) {
      sequences.add(call.clientId.begin());
    }
  }

  void answered() {
    call.clientId.markKnown();
  }

  /** Continues under another id, because the cluster has dropped this one or a clone uses it. */
  void restart() {
    // With `open`, the other operations of this id could be applied a second time.
    call.clientId.markKnown();
    if (ids.contains(call.clientId)) {
      // The other ids have probably been dropped too, and trying each would take a retry.
      ids.clear();
    }
    end();
    call.clientId = choose();
    renew();
  }

  /** Settles the operation. Later requests tell the cluster not to apply it any more. */
  void end() {
    sequences.forEach(call.clientId::settle);
    sequences.clear();
  }

  private ClientId choose() {
    for (var iterator = ids.iterator(); iterator.hasNext(); ) {
      ClientId id = iterator.next();
      if (id.isIdle()) {
        iterator.remove();
      } else if (id.hasRoomFor(count)) {
        return id;
      }
    }
    ClientId id = new ClientId();
    ids.add(id);
    return id;
  }
}
