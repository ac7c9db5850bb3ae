import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.executor.RedisTemplateLockExecutor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import io.lettuce.core.ReadFrom;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** Drives ShedLock, Spring Integration or lock4j, over Jedis or Lettuce: see ../../README.md. */
public class Main {
  interface Holder {
    Object run(String action, String key, Duration lease) throws InterruptedException;
  }

  static class ShedLock implements Holder {
    private final LockProvider provider;
    private Optional<SimpleLock> lock;

    ShedLock(RedisConnectionFactory factory, boolean isSafe) {
      provider = new RedisLockProvider.Builder(factory).safeUpdate(isSafe).build();
    }

    @Override
    public Object run(String action, String key, Duration lease) {
      if (action.equals("release")) {
        lock.orElseThrow().unlock();
        return "done";
      }
      lock =
          action.equals("acquire")
              ? provider.lock(new LockConfiguration(Instant.now(), key, lease, Duration.ZERO))
              : lock.orElseThrow().extend(lease, Duration.ZERO);
      return lock.isPresent();
    }
  }

  record SpringIntegration(RedisLockRegistry registry) implements Holder {
    @Override
    public Object run(String action, String key, Duration lease) throws InterruptedException {
      if (action.equals("acquire")) {
        return registry.obtain(key).tryLock(Duration.ZERO, lease);
      }
      try {
        if (action.equals("extend")) {
          registry.renewLock(key, lease);
        } else {
          registry.obtain(key).unlock();
        }
        return true;
      } catch (IllegalStateException | ConcurrentModificationException lost) {
        return false;
      }
    }
  }

  static class Lock4j implements Holder {
    private final Lock4jProperties properties = new Lock4jProperties();
    private final LockTemplate template = new LockTemplate();
    private LockInfo lock;

    Lock4j(RedisConnectionFactory factory) throws Exception {
      var executor = new RedisTemplateLockExecutor(new StringRedisTemplate(factory), properties);
      template.setProperties(properties);
      template.setExecutors(List.of(executor));
      template.afterPropertiesSet();
    }

    @Override
    public Object run(String action, String key, Duration lease) {
      if (action.equals("release")) {
        return template.releaseLock(lock);
      }
      // With an expiry of -1, lock4j uses this lease, and renews it.
      properties.setExpire(lease.toMillis());
      lock = template.lock(key, action.equals("keep") ? -1 : lease.toMillis(), 0);
      return lock != null;
    }
  }

  static RedisConnectionFactory connect(String driver) {
    var url = URI.create(System.getenv("REDIS_URL"));
    var password = url.getUserInfo().split(":")[1];
    var server = new RedisStandaloneConfiguration(url.getHost(), url.getPort());
    server.setPassword(password);
    var addresses = System.getenv("REDIS_SENTINELS");
    RedisSentinelConfiguration sentinels = null;
    if (addresses != null) {
      sentinels = new RedisSentinelConfiguration("evermind", Set.of(addresses.split(",")));
      sentinels.setPassword(password);
      sentinels.setSentinelPassword(password);
    }
    if (driver.equals("jedis")) {
      var factory =
          sentinels == null
              ? new JedisConnectionFactory(server)
              : new JedisConnectionFactory(sentinels);
      factory.afterPropertiesSet();
      return factory;
    }
    // Only with readFrom does Lettuce listen for a new master while its connection is open.
    var client =
        LettuceClientConfiguration.builder()
            .readFrom(ReadFrom.UPSTREAM)
            .commandTimeout(Duration.ofSeconds(5))
            .build();
    var factory =
        sentinels == null
            ? new LettuceConnectionFactory(server)
            : new LettuceConnectionFactory(sentinels, client);
    factory.afterPropertiesSet();
    return factory;
  }

  public static void main(String[] args) throws Exception {
    var factory = connect(args[1]);
    var holders = new Holder[2];
    for (int number = 0; number < holders.length; number++) {
      holders[number] =
          switch (args[0]) {
            case "spring-integration" ->
                new SpringIntegration(new RedisLockRegistry(factory, "locks"));
            case "lock4j" -> new Lock4j(factory);
            default -> new ShedLock(factory, args[0].equals("shedlock-safe"));
          };
    }
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      var words = line.split(" ");
      var lease = Duration.ofMillis(Long.parseLong(words[3]));
      try {
        System.out.println(holders[Integer.parseInt(words[1])].run(words[0], words[2], lease));
      } catch (RuntimeException error) {
        error.printStackTrace();
        System.out.println("error " + error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }
}
