// Kafka's Java client with its default settings. It sends each line of its input, and prints what happens.

import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Echo {
  /** The arguments are the server, the topic, the authority's file, the user and the password. */
  public static void main(String[] args) throws Exception {
    Map<String, Object> settings = new HashMap<>(Map.of(
        "bootstrap.servers", args[0], "security.protocol", "SASL_SSL", "sasl.mechanism", "PLAIN",
        "ssl.truststore.type", "PEM", "ssl.truststore.location", args[2],
        "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"" + args[3] + "\" password=\"" + args[4] + "\";"));
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    settings.put("group.id", args[1]);
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(args[1]));
    new Thread(() -> {
      try {
        while (true) for (var record : consumer.poll(Duration.ofSeconds(1))) System.out.println("received " + record.value());
      } catch (RuntimeException error) {
        System.out.println("error " + error);
      }
    }).start();
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      try {
        producer.send(new ProducerRecord<>(args[1], line)).get();
        System.out.println("sent " + line);
      } catch (Exception error) {
        System.out.println("failed " + error);
      }
    }
    System.exit(0);
  }
}
