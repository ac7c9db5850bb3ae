package sh.evermind.boot;

import java.lang.System.Logger.Level;
import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.AbstractPointcutAdvisor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.core.ReactiveAdapterRegistry;
import sh.evermind.Outcome;
import sh.evermind.shedlock.EvermindLockProvider;

/**
 * Records the outcome of each method with {@code @SchedulerLock}, as ShedLock itself sees it.
 *
 * <p>ShedLock's advisor and the advisor of transactions both have the lowest precedence, so no
 * order puts a third advisor between them. This class therefore wraps ShedLock's advisor. The
 * priority makes Spring apply it before the first proxy is created.
 */
final class TaskOutcomes implements BeanPostProcessor, PriorityOrdered {
  static final String SHEDLOCK_ADVISOR =
      "net.javacrumbs.shedlock.spring.aop.MethodProxyScheduledLockAdvisor";

  /** The attribute of an invocation for the {@code CompletionStage<Outcome>} of its transaction. */
  private static final String TRANSACTION = TaskOutcomes.class.getName();

  private static final System.Logger LOG = System.getLogger(EvermindLockProvider.class.getName());

  /** The thread's latest task, if it threw an exception. */
  private static final ThreadLocal<Failure> LATEST_FAILURE = new ThreadLocal<>();

  private record Failure(Method method, Throwable error) {}

  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean.getClass().getName().equals(SHEDLOCK_ADVISOR)
        && bean instanceof AbstractPointcutAdvisor shedLock
        && shedLock.getAdvice() instanceof MethodInterceptor locking)) {
      return bean;
    }
    MethodInterceptor recording = call -> run(locking, (ProxyMethodInvocation) call);
    var advisor = new DefaultPointcutAdvisor(shedLock.getPointcut(), recording);
    advisor.setOrder(shedLock.getOrder());
    return advisor;
  }

  /**
   * Runs a task through ShedLock. If a retry encloses the lock, ShedLock skips the second attempt
   * within {@code lockAtLeastFor}. The retry takes that for a success, and drops the exception.
   */
  private static Object run(MethodInterceptor locking, ProxyMethodInvocation call)
      throws Throwable {
    Failure failure = LATEST_FAILURE.get();
    LATEST_FAILURE.remove();
    var task = new Task(call);
    Object result = locking.invoke(task);
    if (!task.hasRun && failure != null && failure.method().equals(call.getMethod())) {
      LOG.log(
          Level.WARNING,
          ("%s has failed, and its next call was skipped because the lock is held\n"
                  + "hint: to retry within lockAtLeastFor, put @Retryable on a method that it calls")
              .formatted(call.getMethod()),
          failure.error());
    }
    return result;
  }

  /** Makes a task's outcome depend on its transaction. A retry replaces the earlier transaction. */
  static void setTransaction(MethodInvocation call, CompletionStage<Outcome> outcome) {
    ((ProxyMethodInvocation) call).setUserAttribute(TRANSACTION, new Transaction(outcome));
  }

  private record Transaction(CompletionStage<Outcome> outcome) {}

  /** The invocation that ShedLock continues if it gets the lock. */
  private static final class Task implements MethodInvocation {
    private final ProxyMethodInvocation call;
    private boolean hasRun;

    Task(ProxyMethodInvocation call) {
      this.call = call;
    }

    @Override
    public Object proceed() throws Throwable {
      hasRun = true;
      try {
        Object result = call.proceed();
        EvermindLockProvider.finishWith(outcomeOf(result));
        return result;
      } catch (Throwable e) {
        EvermindLockProvider.recordOutcome(Outcome.failure(e));
        LATEST_FAILURE.set(new Failure(getMethod(), e));
        throw e;
      } finally {
        // The transaction is still open if its advisor precedes ShedLock's.
        if (call.getUserAttribute(TRANSACTION) instanceof Transaction transaction) {
          EvermindLockProvider.finishWith(transaction.outcome());
        }
      }
    }

    private CompletionStage<Outcome> outcomeOf(Object result) {
      if (result instanceof CompletionStage<?> work) {
        return work.thenApply(_ -> Outcome.SUCCESS);
      }
      if (result != null
          && ReactiveAdapterRegistry.getSharedInstance().getAdapter(result.getClass()) != null) {
        throw new IllegalStateException(
            ("%s returns a publisher, whose work would run without the lock\n"
                    + "hint: wait for the work in the method, for example with block()")
                .formatted(getMethod()));
      }
      return CompletableFuture.completedFuture(Outcome.SUCCESS);
    }

    @Override
    public Method getMethod() {
      return call.getMethod();
    }

    @Override
    public Object[] getArguments() {
      return call.getArguments();
    }

    @Override
    public Object getThis() {
      return call.getThis();
    }

    @Override
    public AccessibleObject getStaticPart() {
      return call.getStaticPart();
    }
  }
}
