package sh.evermind.boot;

import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcutAdvisor;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import sh.evermind.Outcome;

/**
 * Tells {@link TaskOutcomes} how the transaction of a method with {@code @SchedulerLock} and
 * {@code @Transactional} ends. No exception shows that after {@code setRollbackOnly}, or if the
 * transaction encloses the lock. The advisor runs within the transaction, because it has the lowest
 * precedence and is registered last.
 */
final class TaskTransactionAdvisor extends StaticMethodMatcherPointcutAdvisor {
  private static final long serialVersionUID = 1;

  private final AnnotationTransactionAttributeSource transactions =
      new AnnotationTransactionAttributeSource(false);

  TaskTransactionAdvisor() {
    super((MethodInterceptor) TaskTransactionAdvisor::run);
  }

  @Override
  public boolean matches(Method method, Class<?> target) {
    Method implementation = AopUtils.getMostSpecificMethod(method, target);
    return MergedAnnotations.from(implementation, SearchStrategy.TYPE_HIERARCHY)
            .isPresent("net.javacrumbs.shedlock.spring.annotation.SchedulerLock")
        && transactions.getTransactionAttribute(method, target) != null;
  }

  private static Object run(MethodInvocation task) throws Throwable {
    if (hasOwnTransaction()) {
      var completion = new Completion(new CompletableFuture<>());
      TransactionSynchronizationManager.registerSynchronization(completion);
      TaskOutcomes.setTransaction(task, completion.outcome());
    }
    return task.proceed();
  }

  /** A caller's transaction may run the task twice, so the lock must not wait for its end. */
  private static boolean hasOwnTransaction() {
    try {
      return TransactionSynchronizationManager.isSynchronizationActive()
          && TransactionAspectSupport.currentTransactionStatus().isNewTransaction();
    } catch (NoTransactionException e) {
      return false;
    }
  }

  private record Completion(CompletableFuture<Outcome> outcome)
      implements TransactionSynchronization {
    @Override
    public void afterCompletion(int status) {
      outcome.complete(
          status == STATUS_COMMITTED
              ? Outcome.SUCCESS
              : new Outcome(false, "the transaction was not committed"));
    }
  }
}
