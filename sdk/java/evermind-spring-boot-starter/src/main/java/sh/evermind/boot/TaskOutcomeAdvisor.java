package sh.evermind.boot;

import java.lang.reflect.Method;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcutAdvisor;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import sh.evermind.Outcome;
import sh.evermind.shedlock.EvermindLockProvider;

/**
 * Records the outcome of each method with {@code @SchedulerLock}. It runs within the lock, because
 * it has the lowest precedence and is registered after ShedLock's advisor.
 */
final class TaskOutcomeAdvisor extends StaticMethodMatcherPointcutAdvisor {
  private static final long serialVersionUID = 1;

  TaskOutcomeAdvisor() {
    super((MethodInterceptor) TaskOutcomeAdvisor::run);
  }

  @Override
  public boolean matches(Method method, Class<?> target) {
    Method implementation = AopUtils.getMostSpecificMethod(method, target);
    return MergedAnnotations.from(implementation, SearchStrategy.TYPE_HIERARCHY)
        .isPresent("net.javacrumbs.shedlock.spring.annotation.SchedulerLock");
  }

  private static Object run(MethodInvocation task) throws Throwable {
    try {
      Object result = task.proceed();
      EvermindLockProvider.recordOutcome(Outcome.SUCCESS);
      return result;
    } catch (Throwable e) {
      EvermindLockProvider.recordOutcome(Outcome.failure(e));
      throw e;
    }
  }
}
