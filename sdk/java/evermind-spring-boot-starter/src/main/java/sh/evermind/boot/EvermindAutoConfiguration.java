package sh.evermind.boot;

import java.util.List;
import java.util.concurrent.Executor;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.aop.Advisor;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Role;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import sh.evermind.Evermind;
import sh.evermind.LockClient;
import sh.evermind.events.Telemetry;
import sh.evermind.shedlock.EvermindLockProvider;
import sh.evermind.spring.EvermindLockRegistry;

/**
 * Creates a client from {@link EvermindProperties}. Adds a health indicator, a ShedLock provider
 * and a Spring Integration registry if their libraries are on the class path. The application's own
 * beans take precedence.
 */
@AutoConfiguration(
    // Advisors of the same precedence run in the order of their registration.
    afterName = {
      "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
      "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration"
    })
@EnableConfigurationProperties(EvermindProperties.class)
@Import({Boot3HealthConfiguration.class, Boot4HealthConfiguration.class})
public final class EvermindAutoConfiguration {
  EvermindAutoConfiguration() {}

  @Bean
  @ConditionalOnMissingBean(LockClient.class)
  Evermind evermind(EvermindProperties properties, ObjectProvider<Telemetry> telemetry) {
    Evermind.Builder builder = properties.toBuilder();
    telemetry.ifAvailable(builder::telemetry);
    return builder.build();
  }

  /**
   * Closes clients after schedulers and executors. These interrupt their tasks only when they are
   * destroyed, and a task then needs the client to release its lock.
   */
  @Bean
  SmartInitializingSingleton evermindShutdownOrder(ConfigurableListableBeanFactory beans) {
    return () -> {
      for (String client : beans.getBeanNamesForType(LockClient.class, false, false)) {
        for (Class<?> type : List.of(TaskScheduler.class, Executor.class)) {
          for (String runner : beans.getBeanNamesForType(type, false, false)) {
            beans.registerDependentBean(client, runner);
          }
        }
      }
    };
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass({LockProvider.class, EvermindLockProvider.class})
  static class ShedLockConfiguration {
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static TaskOutcomes evermindTaskOutcomes() {
      return new TaskOutcomes();
    }

    @Bean
    @ConditionalOnMissingBean(LockProvider.class)
    EvermindLockProvider evermindLockProvider(LockClient client, EvermindProperties properties) {
      return properties.shedlock().renew()
          ? EvermindLockProvider.renewing(client)
          : new EvermindLockProvider(client);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass({
    LockProvider.class,
    EvermindLockProvider.class,
    TransactionAspectSupport.class
  })
  static class TransactionConfiguration {
    // In ShedLock's other mode the beans have no proxies, and adding some could break injection.
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    @ConditionalOnBean(type = TaskOutcomes.SHEDLOCK_ADVISOR)
    static Advisor evermindTaskTransactionAdvisor() {
      return new TaskTransactionAdvisor();
    }
  }

  // DistributedLock is new in Spring Integration 7.
  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass({DistributedLock.class, EvermindLockRegistry.class})
  static class IntegrationConfiguration {
    @Bean
    @ConditionalOnMissingBean(LockRegistry.class)
    EvermindLockRegistry evermindLockRegistry(LockClient client) {
      return new EvermindLockRegistry(client);
    }
  }
}
