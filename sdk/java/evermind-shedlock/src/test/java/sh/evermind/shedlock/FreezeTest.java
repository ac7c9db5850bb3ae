package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.logging.Logger;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import sh.evermind.errors.LockNotAcquiredException;
import sh.evermind.events.Freeze;
import sh.evermind.junit.DevCluster;

class FreezeTest extends ProviderFixture {
  @BeforeEach
  void freeze(DevCluster cluster) throws Exception {
    URI uri = URI.create(cluster.endpoints().get(0) + "/admin/freezes/default");
    var request = (HttpURLConnection) uri.toURL().openConnection();
    request.setRequestProperty("Authorization", "Bearer " + cluster.adminToken());
    request.setRequestProperty("Content-Type", "application/json");
    request.setDoOutput(true);
    String body = "{\"id\":\"%s\",\"key\":\"%s\",\"reason\":\"the sale\"}".formatted(name, name);
    request.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
    assertEquals(200, request.getResponseCode());
    request.disconnect();
  }

  @Test
  void aFreezeIsNotMistakenForAnotherInstance() {
    var error = assertThrows(LockException.class, () -> provider.lock(config(HOUR, ZERO)));
    assertTrue(error.getMessage().contains("the sale"), error.getMessage());
    Freeze freeze = ((LockNotAcquiredException) error.getCause()).freeze().orElseThrow();
    assertEquals(name, freeze.id());
    assertEquals(Optional.of(name), freeze.key());
    assertEquals(Optional.empty(), freeze.expiresIn());
  }

  @Test
  void tryLockLogsTheFreeze() throws Exception {
    var logged = new CountDownLatch(1);
    Logger logger = Logger.getLogger("sh.evermind");
    logger.setFilter(entry -> {
      if (entry.getMessage().contains("the sale")) {
        logged.countDown();
      }
      return true;
    });
    try {
      assertTrue(client.tryLock(name).isEmpty());
      logged.await();
    } finally {
      logger.setFilter(null);
    }
  }
}
