package sh.evermind;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import sh.evermind.events.Telemetry;

/** The telemetry hook that {@code connect} asks for. It fails after each report. */
record Hook(Command connect) implements Telemetry {
  @Override
  public Acquire acquireStarted(String key) {
    return new Acquire() {
      @Override
      public void ended(Duration waited, String outcome) {
        ended(key, waited, outcome);
      }

      @Override
      public void ended(String member, Duration waited, String outcome) {
        report(
            "acquire",
            Map.of(
                "key", member, "waited", waited.toMillis(), "granted", outcome.equals("granted")));
      }
    };
  }

  @Override
  public Optional<String> traceparent() {
    return Optional.ofNullable(connect.text("traceparent"));
  }

  @Override
  public void lost(Optional<String> key, String reason) {
    report("loss", key.map(name -> Map.of("key", name)).orElse(Map.of()));
  }

  @Override
  public void retried(String reason) {
    report("retry", Map.of());
  }

  @Override
  public void released(String key, boolean isConfirmed) {
    report("release", Map.of("key", key));
  }

  private void report(String event, Map<String, ?> fields) {
    if (connect.fields().getBoolean("telemetry")) {
      JsonObject report = new JsonObject(fields);
      report.put("event", event);
      connect.write("telemetry", report);
      throw new IllegalStateException("the hook fails");
    }
  }
}
