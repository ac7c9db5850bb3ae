package sh.evermind.spring;

import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import sh.evermind.Evermind;

@Configuration
class LockConfig {
  @Bean
  Evermind evermind() {
    return Evermind.create();
  }

  @Bean
  EvermindLockRegistry lockRegistry(Evermind evermind) {
    return new EvermindLockRegistry(evermind);
  }

  // Only for leader election: publishes OnGrantedEvent and OnRevokedEvent.
  @Bean
  LockRegistryLeaderInitiator leaderInitiator(EvermindLockRegistry locks) {
    return new LockRegistryLeaderInitiator(locks, new DefaultCandidate(null, "scheduler"));
  }
}
