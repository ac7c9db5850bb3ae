package sh.evermind;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonWriter;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Writer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.atomic.LongAccumulator;
import java.util.concurrent.atomic.LongAdder;
import java.util.stream.IntStream;
import sh.evermind.errors.EvermindException;

/** The worker of the overload test: tests/interop/overload/README.md defines the protocol. */
public final class Overload {
  private final Evermind evermind = Evermind.create();
  private final CountDownLatch go = new CountDownLatch(1);
  private final LongAdder succeeded = new LongAdder();
  private final Map<String, Integer> failed = new ConcurrentHashMap<>();
  private final LongAccumulator longestAcquireNanos = new LongAccumulator(Math::max, 0);
  private final LongAccumulator longestReleaseNanos = new LongAccumulator(Math::max, 0);
  private volatile boolean isStopped;

  private Overload() {}

  /** Holds {@code LOCKS} locks while {@code CALLERS} threads acquire others. */
  public static void main(String[] arguments) throws Exception {
    new Overload()
        .run(Integer.parseInt(System.getenv("LOCKS")), Integer.parseInt(System.getenv("CALLERS")));
  }

  private void run(int lockCount, int callerCount) throws Exception {
    List<HeldLock> locks = hold(lockCount);
    List<Thread> callers =
        IntStream.range(0, callerCount).mapToObj(n -> new Thread(() -> call(n))).toList();
    callers.forEach(Thread::start);
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    System.out.println("ready");
    in.readLine();
    go.countDown();
    in.readLine();
    isStopped = true;
    for (Thread caller : callers) {
      caller.join();
    }
    JsonObject report = new JsonObject();
    report.put("succeeded", succeeded.sum());
    report.put("failed", failed);
    report.put("longestAcquireMs", longestAcquireNanos.get() / 1e6);
    report.put("longestReleaseMs", longestReleaseNanos.get() / 1e6);
    report.put("lost", locks.stream().filter(lock -> !lock.isHeld()).count());
    report.put("callerThreads", callerCount);
    System.out.println(JsonWriter.string(report));
    in.transferTo(Writer.nullWriter());
    locks.forEach(HeldLock::releaseAsync);
    evermind.close();
  }

  private List<HeldLock> hold(int count) throws InterruptedException {
    Semaphore room = new Semaphore(64);
    List<CompletableFuture<HeldLock>> locks = new ArrayList<>();
    for (int n = 0; n < count; n++) {
      room.acquire();
      LockRequest request = LockRequest.of("held-" + n).withLease(Duration.ofSeconds(10));
      locks.add(evermind.lockAsync(request).whenComplete((lock, error) -> room.release()));
    }
    return locks.stream().map(CompletableFuture::join).toList();
  }

  private void call(int caller) {
    try {
      go.await();
      for (int turn = 0; !isStopped; turn++) {
        cycle(LockRequest.of("call-" + caller + "-" + turn).withWait(Duration.ZERO));
        Thread.sleep(1_000);
      }
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }

  private void cycle(LockRequest request) throws InterruptedException {
    long start = System.nanoTime();
    AtomicReference<Long> granted = new AtomicReference<>();
    try {
      evermind.withLock(request, lock -> granted.getAndSet(System.nanoTime()));
      succeeded.increment();
    } catch (EvermindException e) {
      failed.merge(e.getClass().getSimpleName(), 1, Integer::sum);
    }
    long end = System.nanoTime();
    granted.compareAndSet(null, end);
    longestAcquireNanos.accumulate(granted.get() - start);
    longestReleaseNanos.accumulate(end - granted.get());
  }
}
