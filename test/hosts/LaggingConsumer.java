import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A group consumer that prints "value offset" once a record is lagMs old. Arguments: topic, lagMs, NAME=VALUE... */
public class LaggingConsumer {
  public static void main(String[] args) throws InterruptedException {
    // Log4j's default configuration writes to System.out.
    var reports = System.out;
    System.setOut(System.err);
    long lagMs = Long.parseLong(args[1]);
    var config = new Properties();
    for (int index = 2; index < args.length; index++) {
      String[] setting = args[index].split("=", 2);
      config.put(setting[0], setting[1]);
    }
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(args[0]));
      while (true) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          Thread.sleep(Math.max(0, record.timestamp() + lagMs - System.currentTimeMillis()));
          reports.println(record.value() + " " + record.offset());
        }
      }
    }
  }
}
