package sh.evermind.internal.http;

import com.grack.nanojson.JsonArray;
import com.grack.nanojson.JsonObject;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.function.Consumer;

/**
 * Sends concurrent attempts of one kind to one endpoint together, with {@code POST /v1/batch}.
 *
 * <ul>
 *   <li>Each attempt still has its own reply, so retries and failover work for each operation.
 *   <li>A batch has one kind of operation, because it is answered with its slowest operation.
 *   <li>A lone attempt is sent unchanged, and at once.
 *   <li>No call fails because it was batched: without a result it is repeated as a single request.
 * </ul>
 */
final class Lane {
  /** The operations that a batch can contain, by the path of their single request. */
  static final Map<String, String> OPERATIONS =
      Map.of(
          Call.ACQUIRE, "acquire",
          Call.EXTEND, "extend",
          Call.RELEASE, "release",
          Call.KEEP_ALIVE, "keepAlive");

  /** The server's limits for one batch. */
  private static final int OPERATIONS_MAX = 256;

  private static final int BYTES_MAX = 65_536;

  /**
   * While this many requests are in flight, attempts wait and share the next request. Threads do
   * not call in step, so without this limit most batches would be tiny.
   */
  private static final int IN_FLIGHT_MAX = 2;

  /** A request counts as in flight for this long, so that a stalled one holds nothing back. */
  private static final double COUNTS_FOR_MS = 10;

  /** A batch never waits for a lock, so it has failed after this time. */
  private static final double STALLED_AFTER_MS = 2_000;

  /** The time for which an endpoint gets only single requests after a batch has failed. */
  private static final double SINGLES_FOR_MS = 10_000;

  /**
   * Beyond this many single requests, renewals and releases share requests again. Otherwise a node
   * that hangs would cost a thread and a connection for each held lock.
   */
  private static final int SINGLES_MAX = 128;

  private final Loop loop;
  private final Sender sender;

  /** The time until which each endpoint gets only single requests. All lanes share it. */
  private final Map<String, Double> pausedUntil;

  private final List<Attempt> singles = new ArrayList<>();
  private List<Attempt> queue = new ArrayList<>();
  private int inFlight;
  private boolean isFlushQueued;

  Lane(Loop loop, Sender sender, Map<String, Double> pausedUntil) {
    this.loop = loop;
    this.sender = sender;
    this.pausedUntil = pausedUntil;
  }

  void add(Attempt attempt) {
    boolean isPaused = Moment.millis() < pausedUntil.getOrDefault(attempt.request.endpoint(), 0.0);
    if ((attempt.isAlone || isPaused) && admitSingle(attempt)) {
      sendSingle(attempt);
    } else {
      queue.add(attempt);
      queueFlush();
    }
  }

  private boolean admitSingle(Attempt attempt) {
    // An acquire cannot wait in a batch, and the client limits the number that wait.
    if (attempt.request.path().equals(Call.ACQUIRE)) {
      return true;
    }
    singles.removeIf(single -> !single.isOpen());
    return singles.size() < SINGLES_MAX && singles.add(attempt);
  }

  private void queueFlush() {
    if (!isFlushQueued && inFlight < IN_FLIGHT_MAX && !queue.isEmpty()) {
      // The calls that are already in the loop's queue come first, and join the batch.
      isFlushQueued = loop.execute(this::flush);
    }
  }

  private void flush() {
    List<Attempt> attempts = queue;
    queue = new ArrayList<>();
    isFlushQueued = false;
    attempts.removeIf(attempt -> !attempt.isOpen());
    int first = 0;
    int bytes = 0;
    for (int i = 0; i < attempts.size(); i++) {
      int size = sizeBound(attempts.get(i).request);
      if (i - first == OPERATIONS_MAX || bytes + size > BYTES_MAX) {
        send(attempts.subList(first, i));
        first = i;
        bytes = 0;
      }
      bytes += size;
    }
    send(attempts.subList(first, attempts.size()));
  }

  private void send(List<Attempt> attempts) {
    if (attempts.size() == 1) {
      Attempt lone = attempts.get(0);
      lone.cancel = sendCounted(lone.request, lone::complete);
    } else if (!attempts.isEmpty()) {
      new Batch(attempts).start();
    }
  }

  private void sendSingle(Attempt attempt) {
    attempt.cancel = sender.send(attempt.request, attempt::complete);
  }

  private Runnable sendCounted(Request request, Consumer<Reply> done) {
    inFlight++;
    Loop.Timer counted = loop.after(COUNTS_FOR_MS, this::uncount);
    return sender.send(
        request,
        reply -> {
          done.accept(reply);
          if (counted.cancel()) {
            uncount();
          }
        });
  }

  private void uncount() {
    inFlight--;
    queueFlush();
  }

  /** Returns an upper bound of the bytes of a request in a batch. */
  private static int sizeBound(Request request) {
    int bytes = 100 + (request.operation() == null ? 0 : request.operation().length());
    for (int i = 0; i < request.body().length(); i++) {
      bytes += request.body().charAt(i) < 0x80 ? 1 : 3;
    }
    return bytes;
  }

  /** Returns the JSON of an operation. The values of its headers need no escaping. */
  private static String encode(Request request) {
    String number =
        request.client() == null
            ? ""
            : ",\"client\":\""
                + request.client()
                + "\",\"operation\":\""
                + request.operation()
                + '"';
    String op = OPERATIONS.get(request.path());
    return "{\"op\":\"" + op + "\",\"body\":" + request.body() + number + "}";
  }

  /** Returns a reply for each operation, or null unless the response has exactly that many. */
  private List<Reply> split(Reply reply, int count) {
    if (reply.failure() != null || !(reply.json() instanceof JsonArray results)) {
      return null;
    }
    List<Reply> replies = new ArrayList<>(count);
    for (Object item : results) {
      if (!(item instanceof JsonObject result && result.get("status") instanceof Number status)) {
        return null;
      }
      double retryAfterMs = 1e3 * result.getDouble("retryAfter");
      replies.add(Reply.of(status.intValue(), result.get("body"), retryAfterMs, sender.secrets));
    }
    return replies.size() == count ? replies : null;
  }

  /** One request with several operations. */
  private final class Batch {
    private final List<Attempt> attempts;
    private final String endpoint;
    private int wanted;
    private boolean isFinished;
    private Loop.Timer stall;
    private Runnable cancel;

    Batch(List<Attempt> attempts) {
      this.attempts = attempts;
      endpoint = attempts.get(0).request.endpoint();
      wanted = attempts.size();
    }

    void start() {
      StringJoiner body = new StringJoiner(",", "[", "]");
      for (Attempt attempt : attempts) {
        body.add(encode(attempt.request));
        attempt.cancel = this::leave;
      }
      Request request = new Request(endpoint, "/v1/batch", body.toString(), null, null);
      cancel = sendCounted(request, this::accept);
      stall = loop.after(STALLED_AFTER_MS, this::giveUp);
    }

    /** A cancelled operation stays in the batch. The last cancellation closes the connection. */
    private void leave() {
      if (--wanted == 0) {
        cancel.run();
      }
    }

    /** Also runs if hedged requests have replaced all operations, and pauses batching then. */
    private void giveUp() {
      cancel.run();
      finish(Reply.failed(Failure.UNANSWERED));
    }

    private void accept(Reply reply) {
      // The failure of a cancelled request is no fault of the endpoint.
      if (!isFinished && (wanted > 0 || reply.failure() == null)) {
        finish(reply);
      }
    }

    private void finish(Reply reply) {
      isFinished = true;
      stall.cancel();
      List<Reply> results = split(reply, attempts.size());
      if (results == null) {
        pausedUntil.put(endpoint, Moment.millis() + SINGLES_FOR_MS);
      }
      for (int i = 0; i < attempts.size(); i++) {
        Attempt attempt = attempts.get(i);
        Failure failure = (results == null ? reply : results.get(i)).failure();
        int status = failure == null ? 200 : failure.status();
        if (!attempt.isOpen()) {
          if (results != null && failure == null) {
            attempt.call.onLateSuccess.run();
          }
        } else if (results == null ? status / 100 == 4 : status == 429) {
          // Nothing was applied, and the refusal may concern only batches.
          sendSingle(attempt);
        } else if (results != null) {
          attempt.complete(results.get(i));
        } else {
          Failure broken = Failure.of("unreachable", "a batch failed at " + endpoint);
          attempt.complete(Reply.failed(status == 0 && failure.isBroken() ? failure : broken));
        }
      }
    }
  }
}
