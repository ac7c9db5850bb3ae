package sh.evermind.boot;

import org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import sh.evermind.LockClient;

/** The health indicator for Spring Boot 3. Version 4 has these types in other packages. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(HealthIndicator.class)
class Boot3HealthConfiguration {
  @Bean
  @ConditionalOnEnabledHealthIndicator("evermind")
  @ConditionalOnMissingBean(name = "evermindHealthIndicator")
  HealthIndicator evermindHealthIndicator(LockClient client, EvermindProperties properties) {
    var check = new HealthCheck(client, properties.health().key());
    return () -> check.failure().map(Health.down()::withDetails).orElseGet(Health::up).build();
  }
}
