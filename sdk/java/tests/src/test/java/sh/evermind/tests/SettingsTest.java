package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.function.Consumer;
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
  void wrongFileIsExplainedWithoutItsPath(@TempDir Path directory) throws Exception {
    Path utf16 = Files.writeString(directory.resolve("key"), KEY, StandardCharsets.UTF_16);
    Map<String, Consumer<Path>> options =
        Map.of(
            "EVERMIND_API_KEY_FILE", Evermind.builder()::apiKeyFile,
            "EVERMIND_CA_FILE", Evermind.builder()::caFile,
            "EVERMIND_CERT_FILE", file -> Evermind.builder().clientCertificate(file, file));
    Map<Path, String> causes =
        Map.of(
            Path.of("chosen-by-an-operator"),
            "NoSuchFile",
            Path.of("/dev/zero"),
            "larger than 4 MiB",
            utf16,
            "UTF-16");
    options.forEach((variable, option) ->
        causes.forEach((file, cause) -> {
          var error = assertThrows(IllegalArgumentException.class, () -> option.accept(file));
          String text = error + " " + error.getCause();
          assertTrue(text.contains(variable) && text.contains(cause), text);
          assertFalse(text.contains(file.toString()), text);
        }));
  }

  @Test
  void secretInPlaceOfAnEndpointIsNotShown() {
    var error =
        assertThrows(IllegalArgumentException.class, () -> Evermind.builder().endpoints(KEY));
    assertFalse(error.getMessage().contains(KEY));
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
