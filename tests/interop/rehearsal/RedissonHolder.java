import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.config.Config;
import org.redisson.config.Credentials;
import org.redisson.config.CredentialsResolver;
import org.redisson.config.ReadMode;

/** Holds an RLock with the settings of the manual. Arguments: key, trust store, addresses. */
public class RedissonHolder {
  /** Authenticates each connection again every minute, with the API key in a file. */
  record KeyFile(Path path) implements CredentialsResolver {
    @Override
    public CompletionStage<Credentials> resolve(InetSocketAddress address) {
      try {
        var key = Files.readString(path).strip();
        return CompletableFuture.completedFuture(new Credentials("default", key));
      } catch (IOException error) {
        return CompletableFuture.failedFuture(error);
      }
    }

    @Override
    public CompletionStage<Void> nextRenewal() {
      return new CompletableFuture<Void>().completeOnTimeout(null, 1, TimeUnit.MINUTES);
    }
  }

  public static void main(String[] args) throws Exception {
    // Only the log tells when Redisson found a new master, and why a renewal failed.
    System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "info");
    System.setProperty("org.slf4j.simpleLogger.showDateTime", "true");
    var config = new Config();
    config.setCredentialsResolver(new KeyFile(Path.of(System.getenv("EVERMIND_API_KEY_FILE"))));
    config.setSslTruststore(Path.of(args[1]).toUri().toURL());
    config.setSslTruststorePassword("changeit");
    var addresses = args[2].split(",");
    if (addresses.length == 1) {
      config
          .useSingleServer()
          .setAddress(addresses[0])
          .setConnectionMinimumIdleSize(1)
          .setTimeout(3_500);
    } else {
      config
          .useSentinelServers()
          .addSentinelAddress(addresses)
          .setMasterName("evermind")
          .setReadMode(ReadMode.MASTER)
          .setMasterConnectionMinimumIdleSize(1)
          .setTimeout(3_500);
    }
    Redisson.create(config).getLock(args[0]).lock();
    System.out.println("granted");
    Thread.currentThread().join();
  }
}
