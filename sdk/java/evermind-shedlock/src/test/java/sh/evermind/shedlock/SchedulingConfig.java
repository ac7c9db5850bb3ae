package sh.evermind.shedlock;

import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.scheduling.annotation.EnableScheduling;
import sh.evermind.Evermind;

@Configuration
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
class SchedulingConfig {
  @Bean
  Evermind evermind() {
    return Evermind.create();
  }

  @Bean
  LockProvider lockProvider(Evermind evermind) {
    return new EvermindLockProvider(evermind);
  }
}
