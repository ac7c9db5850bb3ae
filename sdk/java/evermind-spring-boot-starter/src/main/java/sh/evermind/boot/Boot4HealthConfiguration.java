package sh.evermind.boot;

import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import sh.evermind.LockClient;

/** The health indicator for Spring Boot 4. Version 3 has these types in other packages. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(HealthIndicator.class)
class Boot4HealthConfiguration {
  @Bean
  @ConditionalOnEnabledHealthIndicator("evermind")
  @ConditionalOnMissingBean(name = "evermindHealthIndicator")
  HealthIndicator evermindHealthIndicator(LockClient client, EvermindProperties properties) {
    var check = new HealthCheck(client, properties.health().key());
    return () -> check.failure().map(Health.down()::withDetails).orElseGet(Health::up).build();
  }
}
