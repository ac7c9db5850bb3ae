import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.redisson.Redisson;
import org.redisson.config.Config;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

/** The Java client of one system. ../program.mjs describes the arguments, input and output. */
final class Client {
  private static final Duration LEASE = Duration.ofSeconds(10);
  private static final ExecutorService THREADS = Executors.newCachedThreadPool();

  /** Acquires the lock of a key. Closing the result releases it. */
  private interface Locker {
    AutoCloseable lock(String key) throws InterruptedException;
  }

  /** One line of the input. */
  private record Load(int callers, long durationMs, long workMs, String key, boolean isFresh) {
    static Load parse(String line) {
      String[] words = line.split(" ");
      return new Load(
          Integer.parseInt(words[0]),
          Long.parseLong(words[1]),
          Long.parseLong(words[2]),
          words[3],
          words[4].equals("fresh"));
    }
  }

  private static Locker evermind(boolean isSync) throws ReflectiveOperationException {
    var builder = Evermind.builder();
    if (isSync) {
      // The SDK of a baseline may not have the method.
      builder.getClass().getMethod("asyncRelease", boolean.class).invoke(builder, false);
    }
    var evermind = builder.build();
    return key -> evermind.lock(LockRequest.of(key).withLease(LEASE));
  }

  private static Locker redisson(String address) {
    // The watchdog renews a lock that has no explicit lease. The default pool has 64 connections.
    var config = new Config().setLockWatchdogTimeout(LEASE.toMillis());
    config.useSingleServer().setAddress("redis://" + address);
    var redisson = Redisson.create(config);
    return key -> {
      var lock = redisson.getLock(key);
      lock.lock();
      return lock::unlock;
    };
  }

  private static long cpuNanos() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }

  private static long nowMicros() {
    var now = Instant.now();
    return now.getEpochSecond() * 1_000_000 + now.getNano() / 1000;
  }

  private static List<long[]> repeat(Locker locker, Load load, String prefix, long deadline)
      throws Exception {
    var cycles = new ArrayList<long[]>();
    do {
      String key = prefix + (load.isFresh() ? cycles.size() : 0);
      long called = nowMicros();
      long granted;
      long worked;
      try (var lock = locker.lock(key)) {
        granted = nowMicros();
        if (load.workMs() > 0) {
          Thread.sleep(load.workMs());
        }
        worked = nowMicros();
      }
      cycles.add(new long[] {called, granted, worked, nowMicros()});
    } while (System.nanoTime() - deadline < 0);
    return cycles;
  }

  private static void measure(Locker locker, Load load) throws Exception {
    long cpu = cpuNanos();
    long deadline = System.nanoTime() + load.durationMs() * 1_000_000;
    var tasks = new ArrayList<Callable<List<long[]>>>();
    for (int caller = 0; caller < load.callers(); caller++) {
      String prefix = load.key() + "/" + caller + "/";
      tasks.add(() -> repeat(locker, load, prefix, deadline));
    }
    var cycles = new ArrayList<long[]>();
    for (var task : THREADS.invokeAll(tasks)) {
      cycles.addAll(task.get());
    }
    Object[] result = {(cpuNanos() - cpu) / 1000, cycles.toArray()};
    System.out.println(Arrays.deepToString(result));
  }

  public static void main(String[] args) {
    try (var input = new BufferedReader(new InputStreamReader(System.in))) {
      Locker locker =
          args[0].equals("redis") ? redisson(args[1]) : evermind(args[0].equals("evermind-sync"));
      for (String line; (line = input.readLine()) != null; ) {
        measure(locker, Load.parse(line));
      }
      // Idle threads would keep the process alive.
      System.exit(0);
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
  }
}
