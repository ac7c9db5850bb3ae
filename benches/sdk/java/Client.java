import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.redisson.Redisson;
import org.redisson.config.Config;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

/** The Java client of one system. ../languages.mjs describes the arguments, input and output. */
final class Client {
  private static final Duration LEASE = Duration.ofSeconds(10);
  private static final ExecutorService THREADS = Executors.newCachedThreadPool();

  /** Runs an empty routine under the lock of a key. */
  private interface Cycle {
    void run(String key) throws InterruptedException;
  }

  private static Cycle evermind() {
    var evermind = Evermind.create();
    return key -> evermind.lock(LockRequest.of(key).withLease(LEASE)).close();
  }

  private static Cycle redisson(String address) {
    // The watchdog renews a lock that has no explicit lease. The default pool has 64 connections.
    var config = new Config().setLockWatchdogTimeout(LEASE.toMillis());
    config.useSingleServer().setAddress("redis://" + address);
    var redisson = Redisson.create(config);
    return key -> {
      var lock = redisson.getLock(key);
      lock.lock();
      lock.unlock();
    };
  }

  private static long cpuNanos() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }

  private static long repeat(Cycle cycle, String key, long deadline) throws InterruptedException {
    long cycles = 0;
    for (; System.nanoTime() - deadline < 0; cycles++) {
      cycle.run(key);
    }
    return cycles;
  }

  private static void measure(Cycle cycle, int callers, long ms) throws Exception {
    long cpu = cpuNanos();
    long start = System.nanoTime();
    var tasks = new ArrayList<Callable<Long>>();
    for (int nth = 0; nth < callers; nth++) {
      String key = "bench/" + nth;
      tasks.add(() -> repeat(cycle, key, start + ms * 1_000_000));
    }
    long cycles = 0;
    for (var task : THREADS.invokeAll(tasks)) {
      cycles += task.get();
    }
    double seconds = (System.nanoTime() - start) / 1e9;
    System.out.println(cycles + " " + seconds + " " + (cpuNanos() - cpu) / 1e9);
  }

  public static void main(String[] args) {
    try (var input = new BufferedReader(new InputStreamReader(System.in))) {
      Cycle cycle = args[0].equals("evermind") ? evermind() : redisson(args[1]);
      for (String line; (line = input.readLine()) != null; ) {
        String[] words = line.split(" ");
        measure(cycle, Integer.parseInt(words[0]), Long.parseLong(words[1]));
      }
      // Idle threads would keep the process alive.
      System.exit(0);
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
  }
}
