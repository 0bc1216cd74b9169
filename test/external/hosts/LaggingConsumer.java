import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A group consumer that prints "value offset" once a record is lagMs old, and is replaced by a new one after lifetimeMs.
 * Arguments: topic, lagMs, lifetimeMs, NAME=VALUE...
 */
public class LaggingConsumer {
  public static void main(String[] args) throws InterruptedException {
    // Log4j's default configuration writes to System.out.
    var reports = System.out;
    System.setOut(System.err);
    long lagMs = Long.parseLong(args[1]);
    double lifetimeMs = Double.parseDouble(args[2]);
    var config = new Properties();
    for (int index = 3; index < args.length; index++) {
      String[] setting = args[index].split("=", 2);
      config.put(setting[0], setting[1]);
    }
    while (true) {
      try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of(args[0]));
        double end = System.currentTimeMillis() + lifetimeMs;
        while (System.currentTimeMillis() < end) {
          for (var record : consumer.poll(Duration.ofSeconds(1))) {
            Thread.sleep(Math.max(0, record.timestamp() + lagMs - System.currentTimeMillis()));
            reports.println(record.value() + " " + record.offset());
          }
        }
      } catch (IllegalStateException error) {
        // A race in the KIP-848 consumer: its background thread starts to validate a position that poll() is advancing.
        if (!"Cannot set a new position without a valid current position".equals(error.getMessage())) throw error;
        error.printStackTrace();
      }
    }
  }
}
