package sh.evermind.hosts;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIOException;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import reactor.core.publisher.Mono;
import sh.evermind.Evermind;
import sh.evermind.boot.EvermindAutoConfiguration;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** The outcomes of ShedLock's tasks, among Spring's other advisors. */
@ExtendWith(EvermindExtension.class)
@Timeout(120)
class TaskOutcomeTest {
  @EnableSchedulerLock(defaultLockAtMostFor = "P7D")
  static class Locking {}

  @EnableSchedulerLock(defaultLockAtMostFor = "P7D", order = 0)
  static class LockingFirst {}

  @EnableTransactionManagement
  static class Transactions {}

  @EnableRetry
  @EnableAsync
  static class RetriesAndThreads {}

  /** Each method runs the work that the test passes. */
  static class Jobs {
    @SchedulerLock(name = "job")
    public <T> T plain(Callable<T> work) throws Exception {
      return work.call();
    }

    @SchedulerLock(name = "job")
    @Transactional
    public void transactional(Runnable work) {
      work.run();
    }

    @SchedulerLock(name = "job")
    @Transactional
    @Retryable
    public void retried(Runnable work) {
      work.run();
    }

    @SchedulerLock(name = "job", lockAtLeastFor = "1h")
    @Retryable
    public void retriedWithinTheMinimumHold(Runnable work) {
      work.run();
    }

    @SchedulerLock(name = "job")
    @Async
    public CompletableFuture<?> async(Callable<CompletableFuture<?>> work) throws Exception {
      return work.call();
    }
  }

  private final String prefix = UUID.randomUUID() + "/";
  private final DriverManagerDataSource database = new DriverManagerDataSource("jdbc:h2:mem:");
  private DevCluster cluster;
  private Evermind client;

  @BeforeEach
  void connect(DevCluster shared, Evermind evermind) {
    cluster = shared;
    client = evermind;
  }

  @Test
  void anExceptionIsAFailure() {
    application(Locking.class)
        .run(context -> {
          Jobs jobs = context.getBean(Jobs.class);
          assertThat(jobs.plain(() -> "result")).isEqualTo("result");
          assertThat(latestRun()).contains("\"success\"");
          assertThatIOException()
              .isThrownBy(() ->
                  jobs.plain(() -> {
                    throw new IOException("secret");
                  }));
          assertThat(latestRun()).contains("\"failure\"", "\"java.io.IOException\"");
        });
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void onlyACommitIsASuccess(boolean isLockOutside) {
    var application =
        isLockOutside
            ? application(Locking.class, Transactions.class)
            : application(Transactions.class, Locking.class);
    application.run(context -> {
      Jobs jobs = context.getBean(Jobs.class);
      assertThatIllegalStateException()
          .isThrownBy(() -> jobs.transactional(TaskOutcomeTest::failTheCommit));
      assertThat(latestRun()).contains("\"failure\"");

      var atCommit = new CompletableFuture<Boolean>();
      jobs.transactional(() ->
          beforeCommit(
              () -> atCommit.complete(client.getAsync(prefix + "job").join().isPresent())));
      assertThat(atCommit).as("the lock is held at the commit").isCompletedWithValue(true);
      assertThat(latestRun()).contains("\"success\"");

      jobs.transactional(
          () -> TransactionAspectSupport.currentTransactionStatus().setRollbackOnly());
      assertThat(latestRun()).contains("\"failure\"", "not committed");
    });
  }

  @Test
  void aTransactionThatCannotBeginIsAFailure() {
    database.setUrl("jdbc:missing:");
    application(Locking.class, Transactions.class)
        .run(context -> {
          assertThatThrownBy(() -> context.getBean(Jobs.class).transactional(() -> {}))
              .isInstanceOf(CannotCreateTransactionException.class);
          assertThat(latestRun()).contains("\"failure\"", "CannotCreateTransactionException");
        });
  }

  @ParameterizedTest
  @ValueSource(classes = {Locking.class, LockingFirst.class})
  void theLastRetryDecides(Class<?> locking) {
    application(locking, Transactions.class, RetriesAndThreads.class)
        .run(context -> {
          var attempts = new AtomicInteger();
          context
              .getBean(Jobs.class)
              .retried(() -> {
                if (attempts.incrementAndGet() == 1) {
                  failTheCommit();
                }
              });
          assertThat(attempts).hasValue(2);
          assertThat(latestRun()).contains("\"success\"");
        });
  }

  @Test
  @ExtendWith(OutputCaptureExtension.class)
  void aSkippedRetryIsLogged(CapturedOutput log) {
    application(Locking.class, RetriesAndThreads.class)
        .run(context -> {
          context
              .getBean(Jobs.class)
              .retriedWithinTheMinimumHold(() -> {
                throw new IllegalStateException("the first attempt");
              });
          assertThat(latestRun()).contains("\"failure\"");
          assertThat(log).contains("was skipped", "@Retryable", "the first attempt");
        });
  }

  @Test
  void aFutureKeepsTheLockAndDecidesTheOutcome() {
    application(Locking.class, RetriesAndThreads.class)
        .run(context -> {
          Jobs jobs = context.getBean(Jobs.class);
          var work = new CompletableFuture<String>();
          jobs.plain(() -> work);
          assertThat(client.get(prefix + "job")).isPresent();
          work.completeExceptionally(new IOException());
          assertThat(latestRun()).contains("\"failure\"", "\"java.io.IOException\"");

          jobs.async(() -> CompletableFuture.completedFuture("result")).join();
          assertThat(latestRun()).contains("\"success\"");
          assertThatThrownBy(jobs.async(() -> CompletableFuture.failedFuture(new Error()))::join);
          assertThat(latestRun()).contains("\"failure\"", "\"java.lang.Error\"");
        });
  }

  @Test
  void aPublisherIsRefused() {
    application(Locking.class)
        .run(context -> {
          assertThatIllegalStateException()
              .isThrownBy(
                  () -> context.getBean(Jobs.class).plain(() -> Mono.fromRunnable(() -> {})))
              .withMessageContaining("block()");
          assertThat(latestRun()).contains("\"failure\"");
        });
  }

  @Test
  void aRefusedApiKeyFailsTheCall() {
    new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(EvermindAutoConfiguration.class))
        .withBean(Evermind.class, () -> cluster.builder().apiKey("evk_deleted").build())
        .withUserConfiguration(Locking.class, Jobs.class)
        .run(context ->
            assertThatThrownBy(() -> context.getBean(Jobs.class).plain(() -> "result"))
                .isInstanceOf(LockException.class)
                .hasMessageContaining("API key"));
  }

  /** Advisors of the same precedence are nested in the order of their configurations. */
  private ApplicationContextRunner application(Class<?>... configurations) {
    return new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(EvermindAutoConfiguration.class))
        .withBean(Evermind.class, () -> cluster.builder().prefix(prefix).build())
        .withBean(
            DataSourceTransactionManager.class, () -> new DataSourceTransactionManager(database))
        .withUserConfiguration(configurations)
        .withUserConfiguration(Jobs.class);
  }

  private static void failTheCommit() {
    beforeCommit(() -> {
      throw new IllegalStateException("a conflict");
    });
  }

  private static void beforeCommit(Runnable action) {
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean isReadOnly) {
            action.run();
          }
        });
  }

  /** Returns the newest record of the lock. The release has been confirmed by now. */
  private String latestRun() throws IOException {
    String query = "/v1/history?limit=1&key=" + prefix + "job";
    var request = URI.create(cluster.endpoints().get(0) + query).toURL().openConnection();
    request.setRequestProperty("Authorization", "Bearer " + cluster.apiKey());
    try (var body = request.getInputStream()) {
      return new String(body.readAllBytes(), StandardCharsets.UTF_8);
    }
  }
}
