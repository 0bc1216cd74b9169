import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Share consumers that print "worker value deliveryCount" for each record, and reject every hundredth value.
 * Arguments: brokers, number of consumers, pause in ms before acknowledging. Closing standard input stops them.
 */
public class Workers {
  static volatile boolean stopping;

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
    });
    for (int index = 0; index < Integer.parseInt(args[1]); index++) {
      String name = ProcessHandle.current().pid() + "-" + index;
      new Thread(() -> work(args[0], name, Long.parseLong(args[2]))).start();
    }
    System.in.readAllBytes();
    stopping = true;
  }

  static void work(String brokers, String name, long pauseMs) {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", brokers, "group.id", "work", "share.acknowledgement.mode", "explicit", "max.poll.records", 200);
    try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      while (!stopping) {
        var records = consumer.poll(Duration.ofMillis(500));
        if (records.isEmpty()) continue;
        var lines = new StringBuilder();
        for (var record : records) lines.append(name + " " + record.value() + " " + record.deliveryCount().orElseThrow() + "\n");
        System.out.print(lines);
        Thread.sleep(pauseMs);
        for (var record : records)
          consumer.acknowledge(record, Integer.parseInt(record.value()) % 100 == 0 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
      }
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }
}
