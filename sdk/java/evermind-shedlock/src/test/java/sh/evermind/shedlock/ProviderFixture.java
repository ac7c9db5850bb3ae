package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.net.HttpURLConnection;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.UUID;
import java.util.concurrent.Callable;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.LockClient;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** A provider, and a lock name that no other test uses. */
@ExtendWith(EvermindExtension.class)
@Timeout(120)
abstract class ProviderFixture {
  static final Duration SHORT = Duration.ofMillis(200);
  static final Duration HOUR = Duration.ofHours(1);
  static final Duration ZERO = Duration.ZERO;

  final String name = UUID.randomUUID().toString();
  Evermind client;
  EvermindLockProvider provider;

  @BeforeEach
  void createProvider(Evermind evermind) {
    client = evermind;
    provider = new EvermindLockProvider(evermind);
  }

  LockConfiguration config(Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), name, atMost, atLeast);
  }

  boolean isFree() throws InterruptedException {
    return client.get(name).isEmpty();
  }

  /** Returns the remaining lease, as the cluster reports it. */
  Duration expiresIn() throws InterruptedException {
    return client.get(name).orElseThrow().expiresIn();
  }

  /** Allows a minute less for a slow machine, and 2 % more for the margin of an extension. */
  void assertExpiresInAbout(Duration expected) throws InterruptedException {
    long actual = expiresIn().toSeconds();
    long seconds = expected.toSeconds();
    assertTrue(seconds - 60 <= actual && actual <= seconds * 1.02, actual + " s, not " + expected);
  }

  /** Returns a client whose calls go to a handler. */
  static LockClient intercepted(InvocationHandler handler) {
    Class<?>[] type = {LockClient.class};
    return (LockClient) Proxy.newProxyInstance(LockClient.class.getClassLoader(), type, handler);
  }

  void forceRelease(DevCluster cluster) throws Exception {
    long token = client.get(name).orElseThrow().fencingToken();
    String path = "/admin/locks/default?immediate=true&key=" + name + "&fencingToken=" + token;
    var request =
        (HttpURLConnection) URI.create(cluster.endpoints().get(0) + path).toURL().openConnection();
    request.setRequestMethod("DELETE");
    request.setRequestProperty("Authorization", "Bearer " + cluster.adminToken());
    assertEquals(200, request.getResponseCode());
    request.disconnect();
  }

  /** Polls until the condition is true, or the timeout of the test interrupts it. */
  static void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(50);
    }
  }
}
