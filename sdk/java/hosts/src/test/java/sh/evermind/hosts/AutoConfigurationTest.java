package sh.evermind.hosts;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.context.LifecycleAutoConfiguration;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import sh.evermind.Evermind;
import sh.evermind.LockClient;
import sh.evermind.boot.EvermindAutoConfiguration;
import sh.evermind.boot.EvermindProperties;
import sh.evermind.events.Telemetry;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;
import sh.evermind.shedlock.EvermindLockProvider;

@ExtendWith(EvermindExtension.class)
@Timeout(120)
class AutoConfigurationTest {
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(EvermindAutoConfiguration.class));

  @Test
  void propertiesAndTelemetryReachTheClient(
      DevCluster cluster, Evermind observer, @TempDir Path directory) throws Exception {
    var acquired = new CompletableFuture<String>();
    var telemetry =
        new Telemetry() {
          @Override
          public Acquire acquireStarted(String key) {
            return (waited, outcome) -> acquired.complete(key);
          }
        };
    runner
        .withBean(Telemetry.class, () -> telemetry)
        .withPropertyValues(
            "evermind.base-url[0]=" + cluster.endpoints().get(0),
            "evermind.api-key=",
            "evermind.api-key-file="
                + Files.writeString(directory.resolve("key"), cluster.apiKey()),
            "evermind.prefix=billing/",
            "evermind.owner=pod-1",
            "evermind.timeout=30s",
            "evermind.shedlock.renew=true")
        .run(context -> {
          var job = new LockConfiguration(Instant.now(), "job", Duration.ofHours(1), Duration.ZERO);
          SimpleLock lock = context.getBean(LockProvider.class).lock(job).orElseThrow();
          EvermindLockProvider.heldLock().ensureHeld();
          assertThat(observer.get("billing/job").orElseThrow().owner()).contains("pod-1");
          assertThat(acquired.get()).isEqualTo("job");
          lock.unlock();
        });
  }

  // Spring destroys beans in the reverse order of their creation, and this scheduler is older.
  @Test
  void theClientOutlastsTheSchedulerOfTheApplication(DevCluster cluster, Evermind observer)
      throws Exception {
    var job = new LockConfiguration(Instant.now(), "export", Duration.ofHours(1), Duration.ZERO);
    var started = new CompletableFuture<Void>();
    Runnable task =
        () -> {
          started.complete(null);
          while (!Thread.currentThread().isInterrupted()) {
            LockSupport.park();
          }
        };
    runner
        .withBean(ThreadPoolTaskScheduler.class)
        .withConfiguration(AutoConfigurations.of(LifecycleAutoConfiguration.class))
        .withPropertyValues(
            "spring.lifecycle.timeout-per-shutdown-phase=10ms",
            "evermind.base-url=" + cluster.endpoints().get(0),
            "evermind.api-key=" + cluster.apiKey())
        .run(context -> {
          var executor = new DefaultLockingTaskExecutor(context.getBean(LockProvider.class));
          context.getBean(Executor.class).execute(() -> executor.executeWithLock(task, job));
          started.get();
        });
    assertThat(observer.get("export")).isEmpty();
  }

  @Test
  void beansOfTheApplicationTakePrecedence(Evermind own) {
    runner
        .withBean("own", LockClient.class, () -> own)
        .withBean(LockProvider.class, () -> job -> Optional.empty())
        .withPropertyValues("management.health.evermind.enabled=false")
        .run(context ->
            assertThat(context)
                .hasSingleBean(LockClient.class)
                .hasSingleBean(LockProvider.class)
                .doesNotHaveBean("evermindHealthIndicator"));
  }

  @Test
  void theOtherLibrariesAreOptional() {
    var loader =
        new FilteredClassLoader(
            "net.javacrumbs",
            "org.springframework.integration",
            "org.springframework.boot.actuate",
            "org.springframework.boot.health");
    runner
        .withClassLoader(loader)
        .withPropertyValues("evermind.api-key=secret")
        .run(context -> {
          assertThat(context)
              .hasSingleBean(Evermind.class)
              .doesNotHaveBean("evermindLockProvider")
              .doesNotHaveBean("evermindLockRegistry")
              .doesNotHaveBean("evermindHealthIndicator");
          assertThat(context.getBean(EvermindProperties.class).toString()).doesNotContain("secret");
        });
  }

  @Test
  void anInvalidPropertyFailsTheStart() {
    runner
        .withPropertyValues("evermind.api-key=secret", "evermind.timeout=-1s")
        .run(context ->
            assertThat(context).getFailure().rootCause().hasMessageContaining("timeout"));
  }
}
