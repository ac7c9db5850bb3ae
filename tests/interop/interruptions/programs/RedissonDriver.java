import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.regex.Pattern;
import org.redisson.Redisson;
import org.redisson.config.Config;

/**
 * A driver for Redisson's RLock with its defaults. It has the commands connect and lock. An RLock
 * does not signal a loss.
 */
public class RedissonDriver {
  static String field(String line, String name) {
    var matcher = Pattern.compile('"' + name + "\": \"([^\"]*)").matcher(line);
    return matcher.find() ? matcher.group(1) : null;
  }

  public static void main(String[] args) throws Exception {
    var config = new Config();
    config.useSingleServer().setAddress(System.getenv("EVERMIND_BASE_URL"));
    var client = Redisson.create(config);
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      var result = "{\"id\":\"" + field(line, "id") + "\",\"type\":\"ok\"}";
      if (field(line, "op").equals("lock")) {
        client.getLock(field(line, "key")).lockAsync().thenRun(() -> System.out.println(result));
      } else {
        System.out.println(result);
      }
    }
    System.exit(0);
  }
}
