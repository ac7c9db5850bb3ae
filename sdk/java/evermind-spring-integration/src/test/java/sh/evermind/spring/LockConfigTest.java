package sh.evermind.spring;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.leader.event.OnGrantedEvent;
import sh.evermind.Evermind;
import sh.evermind.junit.DevCluster;

/** The configuration of the manual, in a real application context. */
class LockConfigTest extends RegistryFixture {
  @Test
  void theApplicationLeadsUntilItsContextCloses(DevCluster cluster) throws Exception {
    var granted = new CountDownLatch(1);
    try (var context = new AnnotationConfigApplicationContext()) {
      // Takes the place of the bean that reads the environment.
      context.registerBean("evermind", Evermind.class, () -> cluster.builder().build());
      context.register(LockConfig.class);
      context.addApplicationListener(event -> {
        if (event instanceof OnGrantedEvent) {
          granted.countDown();
        }
      });
      context.refresh();
      granted.await();
      assertTrue(client.get("scheduler").isPresent());
    }
    await(() -> client.get("scheduler").isEmpty());
  }

  @Test
  void theManualShowsThisConfiguration() throws Exception {
    String source = Files.readString(Path.of("src/test/java/sh/evermind/spring/LockConfig.java"));
    String manual = Files.readString(Path.of("..", "README.md"));
    assertTrue(manual.contains(source.substring(source.indexOf("@Configuration"))));
  }
}
