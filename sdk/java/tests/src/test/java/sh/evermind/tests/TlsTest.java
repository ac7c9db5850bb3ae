package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeout;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.errors.EvermindException;
import sh.evermind.junit.DevCluster;

class TlsTest {
  @Test
  void clientTrustsOnlyTheGivenCa() throws Exception {
    try (DevCluster cluster = DevCluster.start("--tls")) {
      try (Evermind evermind = cluster.builder().build()) {
        assertTrue(evermind.withLock("tls", HeldLock::isHeld));
      }
      // With EVERMIND_CA_FILE.
      assertTrue(ReadmeTest.run("FirstLock", cluster).startsWith("fencing token "));

      Evermind.Builder systemCas = cluster.builder().sslContext(SSLContext.getDefault());
      try (Evermind evermind = systemCas.build()) {
        var failure = assertThrows(EvermindException.class, () -> evermind.get("tls"));
        assertEquals("untrusted_certificate", failure.code());
      }
    }
  }

  @Test
  void endpointWithoutTlsFailsAtOnce() throws Exception {
    try (DevCluster cluster = DevCluster.start("--nodes", "1")) {
      String url = cluster.endpoints().get(0).replace("http:", "https:");
      try (Evermind evermind = cluster.builder().endpoints(List.of(url)).build()) {
        // Retries would take at least 28 s.
        var failure =
            assertTimeout(
                Duration.ofSeconds(25),
                () -> assertThrows(EvermindException.class, () -> evermind.get("tls")));
        assertTrue(failure.getMessage().contains("use http://"), failure.getMessage());
      }
    }
  }
}
