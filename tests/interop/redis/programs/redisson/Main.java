import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntFunction;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;

/** Drives Redisson's RLock. ../../libraries_redisson.py uses the actions that only this program has. */
public class Main {
  // Only the lock protects the read and the write of this counter, so the workers must share one.
  private static volatile int counter;
  private static volatile boolean isWorking;

  /** A client with one thread, because an RLock belongs to a thread. */
  static class Holder {
    private final RedissonClient client = Redisson.create(config());
    private final ExecutorService executor = Executors.newSingleThreadExecutor();
    private final AtomicInteger increments = new AtomicInteger();
    private final List<Thread> workers = new ArrayList<>();
    private Future<Boolean> waiting;

    Object run(String action, String key, long leaseMs) throws Exception {
      var lock = client.getLock(key);
      return switch (action) {
        case "start-waiting" -> startWaiting(lock, leaseMs);
        case "finish-waiting" -> waiting.get();
        case "start-counting" -> startWorkers(3, number -> key);
        case "start-churning" -> startWorkers(32, number -> key + number);
        case "finish-workers" -> finishWorkers();
        case "increments" -> increments.get();
        case "counter" -> counter;
        default -> executor.submit(() -> runOnThread(action, lock, leaseMs)).get();
      };
    }

    private Object runOnThread(String action, RLock lock, long leaseMs) throws Exception {
      var key = lock.getName();
      return switch (action) {
        case "acquire" -> lock.tryLock(0, leaseMs, MILLISECONDS);
        case "keep" -> lock.tryLock();
        case "release" -> release(lock);
        case "force" -> lock.forceUnlock();
        case "is-locked" -> lock.isLocked();
        case "is-held" -> lock.isHeldByCurrentThread();
        case "hold-count" -> lock.getHoldCount();
        case "token" -> token(key);
        case "fair" -> client.getFairLock(key).tryLock();
        case "read" -> client.getReadWriteLock(key).readLock().tryLock();
        case "write" -> client.getReadWriteLock(key).writeLock().tryLock();
        default -> throw new IllegalArgumentException(action);
      };
    }

    private Object token(String key) {
      var script = "return redis.call('EVERMIND.TOKEN', KEYS[1], ARGV[1])";
      var thread = client.getId() + ":" + Thread.currentThread().getId();
      return client
          .getScript(StringCodec.INSTANCE)
          .eval(RScript.Mode.READ_WRITE, script, RScript.ReturnType.VALUE, List.of(key), thread);
    }

    /** Returns once the thread has subscribed, has tried again, and sleeps until a message. */
    private String startWaiting(RLock lock, long leaseMs) throws Exception {
      var thread = executor.submit(Thread::currentThread).get();
      waiting = executor.submit(() -> lock.tryLock(60_000, leaseMs, MILLISECONDS));
      while (Arrays.stream(thread.getStackTrace())
          .noneMatch(frame -> frame.getClassName().equals(Semaphore.class.getName()))) {
        if (waiting.isDone()) {
          return "did not wait: " + waiting.get();
        }
        Thread.sleep(5);
      }
      return "done";
    }

    private String startWorkers(int count, IntFunction<String> keyOf) {
      isWorking = true;
      for (int number = 0; number < count; number++) {
        var lock = client.getLock(keyOf.apply(number));
        var worker = new Thread(() -> count(lock));
        workers.add(worker);
        worker.start();
      }
      return "done";
    }

    private String finishWorkers() throws InterruptedException {
      isWorking = false;
      for (var worker : workers) {
        worker.join();
      }
      return "done";
    }

    private void count(RLock lock) {
      while (isWorking) {
        try {
          if (lock.tryLock(1_000, MILLISECONDS)) {
            int before = counter;
            Thread.sleep(2);
            counter = before + 1;
            increments.incrementAndGet();
            // After an error, the thread may hold the lock more often than it knows.
            do {
              lock.unlock();
            } while (lock.isHeldByCurrentThread());
          }
        } catch (RuntimeException | InterruptedException error) {
          System.err.println(describe(error));
        }
      }
    }
  }

  static boolean release(RLock lock) {
    try {
      lock.unlock();
      return true;
    } catch (IllegalMonitorStateException lost) {
      return false;
    }
  }

  static Config config() {
    var url = URI.create(System.getenv("REDIS_URL"));
    var password = url.getUserInfo().split(":")[1];
    var variables = System.getenv();
    var database = Integer.parseInt(variables.getOrDefault("REDIS_DATABASE", "0"));
    var config = new Config();
    config.setLockWatchdogTimeout(Long.parseLong(variables.getOrDefault("WATCHDOG_MS", "5000")));
    var sentinels = variables.get("REDIS_SENTINELS");
    if (sentinels == null) {
      config
          .useSingleServer()
          .setAddress("redis://" + url.getHost() + ":" + url.getPort())
          .setPassword(password)
          .setClientName("billing@web-3")
          .setDatabase(database)
          .setConnectionMinimumIdleSize(1)
          .setTimeout(3_500);
      return config;
    }
    var servers =
        config
            .useSentinelServers()
            .setMasterName("evermind")
            .setPassword(password)
            .setClientName("billing@web-3")
            .setDatabase(database)
            .setReadMode(ReadMode.MASTER)
            .setMasterConnectionMinimumIdleSize(1)
            .setTimeout(3_500);
    for (var address : sentinels.split(",")) {
      servers.addSentinelAddress("redis://" + address);
    }
    return config;
  }

  static String describe(Throwable error) {
    return "error " + error.toString().replace('\n', ' ');
  }

  public static void main(String[] args) throws Exception {
    var holders = List.of(new Holder(), new Holder());
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      var words = line.split(" ");
      var holder = holders.get(Integer.parseInt(words[1]));
      try {
        System.out.println(holder.run(words[0], words[2], Long.parseLong(words[3])));
      } catch (ExecutionException error) {
        System.out.println(describe(error.getCause()));
      }
    }
    System.exit(0);
  }
}
