package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.errors.AuthenticationException;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class SettingsTest {
  private static final String KEY = "evk_" + "a".repeat(58);

  @Test
  void apiKeyInPlaceOfItsFileIsNotShown() {
    var error =
        assertThrows(
            IllegalArgumentException.class, () -> Evermind.builder().apiKeyFile(Path.of(KEY)));
    assertFalse((error + " " + error.getCause()).contains(KEY));
  }

  @Test
  void truncatedKeyAndPipeKeepThePreviousKey(DevCluster cluster, @TempDir Path directory)
      throws Exception {
    Path file = Files.writeString(directory.resolve("key"), KEY);
    try (Evermind evermind = cluster.builder().apiKeyFile(file).build()) {
      // Each 401 makes the client read the file. The message for an incomplete key differs.
      String first = refusal(evermind);
      Files.writeString(file, KEY.substring(0, 30));
      assertEquals(first, refusal(evermind));
      Files.delete(file);
      assertEquals(0, new ProcessBuilder("mkfifo", file.toString()).start().waitFor());
      assertEquals(first, refusal(evermind));
    }
  }

  private static String refusal(Evermind evermind) {
    return assertThrows(AuthenticationException.class, () -> evermind.get("k")).getMessage();
  }
}
