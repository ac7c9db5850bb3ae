package sh.evermind.junit;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import sh.evermind.Evermind;

/**
 * Gives tests a real Evermind node. It needs JUnit Jupiter 5.13 or later.
 *
 * <p>An {@link Evermind} parameter gets a new client, which is closed after the test (or after the
 * class, in {@code @BeforeAll}). A {@link DevCluster} parameter gets the node. The node starts on
 * first use and serves all tests of the run, so tests should use different keys.
 *
 * <p>Close each lock in its test. Otherwise the client waits 30 s for it, and logs a warning.
 */
public final class EvermindExtension implements ParameterResolver {
  private static final Namespace NAMESPACE = Namespace.create(EvermindExtension.class);

  /** Creates the extension. Register it with {@code @ExtendWith(EvermindExtension.class)}. */
  public EvermindExtension() {}

  @Override
  public ExtensionContextScope getTestInstantiationExtensionContextScope(ExtensionContext root) {
    // Otherwise the client of a constructor would stay open until the end of the class.
    return ExtensionContextScope.TEST_METHOD;
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    return type == Evermind.class || type == DevCluster.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    DevCluster cluster = cluster(context.getRoot().getStore(NAMESPACE));
    if (parameter.getParameter().getType() == DevCluster.class) {
      return cluster;
    }
    Evermind client = cluster.builder().build();
    // JUnit closes the values of a store with its context.
    context.getStore(NAMESPACE).put(client, client);
    return client;
  }

  // JUnit 5 and 6 have different names for computeIfAbsent.
  private static synchronized DevCluster cluster(ExtensionContext.Store store) {
    if (store.get(DevCluster.class) == null) {
      store.put(DevCluster.class, DevCluster.start());
    }
    return store.get(DevCluster.class, DevCluster.class);
  }
}
