package sh.evermind.hosts;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIOException;

import java.io.IOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import sh.evermind.Evermind;
import sh.evermind.LockClient;
import sh.evermind.boot.EvermindAutoConfiguration;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
@Timeout(120)
class TaskOutcomeTest {
  @EnableSchedulerLock(defaultLockAtMostFor = "P7D")
  static class Locking {}

  static class Jobs {
    @SchedulerLock(name = "succeeds")
    public void succeed() {}

    @SchedulerLock(name = "fails")
    public void fail() throws IOException {
      throw new IOException("secret");
    }
  }

  @Test
  void theHistoryHasTheOutcomeOfEachTask(DevCluster cluster, Evermind client) throws Exception {
    new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(EvermindAutoConfiguration.class))
        .withBean(LockClient.class, () -> client)
        .withUserConfiguration(Locking.class, Jobs.class)
        .run(context -> {
          context.getBean(Jobs.class).succeed();
          assertThatIOException().isThrownBy(context.getBean(Jobs.class)::fail);
        });
    assertThat(historyAfterRelease(cluster, "succeeds")).contains("\"success\"");
    assertThat(historyAfterRelease(cluster, "fails"))
        .contains("\"failure\"", "\"java.io.IOException\"");
  }

  private static String historyAfterRelease(DevCluster cluster, String key) throws Exception {
    URI url = URI.create(cluster.endpoints().get(0) + "/v1/history?key=" + key);
    while (true) {
      var request = url.toURL().openConnection();
      request.setRequestProperty("Authorization", "Bearer " + cluster.apiKey());
      try (var body = request.getInputStream()) {
        String history = new String(body.readAllBytes(), StandardCharsets.UTF_8);
        if (history.contains("\"released\"")) {
          return history;
        }
      }
      Thread.sleep(50);
    }
  }
}
