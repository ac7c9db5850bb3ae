package sh.evermind.hosts;

import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import sh.evermind.shedlock.EvermindLockProvider;

/** A web application with a long job, and no bean of its own for Evermind. */
@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
class Application {
  public static void main(String[] arguments) {
    var context = SpringApplication.run(Application.class, arguments);
    System.out.println("port=" + context.getEnvironment().getProperty("local.server.port"));
  }

  @Bean
  @ConditionalOnProperty("elect")
  @SuppressWarnings("rawtypes") // The registry is generic only from Spring Integration 7 on.
  LockRegistryLeaderInitiator leaderInitiator(LockRegistry locks) {
    return new LockRegistryLeaderInitiator(locks);
  }

  @Component
  static class Jobs {
    @Scheduled(fixedRate = 600_000)
    @SchedulerLock(name = "report")
    public void report() throws InterruptedException {
      System.out.println("token=" + EvermindLockProvider.fencingToken());
      try {
        Thread.sleep(600_000);
      } catch (InterruptedException e) {
        // A rollback, during which Spring begins to close the client.
        Thread.sleep(300);
      }
    }
  }
}
