import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.Stream;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/** Scenarios for the 5.x gRPC client, over TLS. The runner has created the topics, and made the group of `ordered` a FIFO group. */
public class Grpc {
  static final ClientServiceProvider CLIENTS = ClientServiceProvider.loadService();
  static final ClientConfiguration CONFIG = ClientConfiguration.newBuilder()
      .setEndpoints(System.getProperty("grpc")).setRequestTimeout(Duration.ofSeconds(30))
      .setCredentialProvider(new StaticSessionCredentialsProvider("app", System.getProperty("secret"))).build();
  static Producer producer;

  public static void main(String[] args) throws Exception {
    // Without these topics, the first sends would write to the client's telemetry stream from several threads, which corrupts it.
    String[] topics = Stream.of("normal", "ordered", "delayed", "renewal", "retry")
        .map(title -> System.getProperty("prefix") + "-" + title).toArray(String[]::new);
    producer = CLIENTS.newProducerBuilder().setClientConfiguration(CONFIG).setTopics(topics).build();
    Checks.add("normal", Grpc::normal);
    Checks.add("ordered", Grpc::ordered);
    Checks.add("delayed", Grpc::delayed);
    Checks.add("transactional", Grpc::transactional);
    Checks.add("renewal", Grpc::renewal);
    Checks.add("retry", Grpc::retry);
    Checks.finish();
  }

  static MessageBuilder message(String topic, String body) {
    return CLIENTS.newMessageBuilder().setTopic(topic).setBody(body.getBytes());
  }

  static String body(MessageView message) {
    return StandardCharsets.UTF_8.decode(message.getBody()).toString();
  }

  /** The handler fails for the body "poison", and takes longer than a lease for "slow". */
  static BlockingQueue<String> consume(String group, String topic) throws Exception {
    BlockingQueue<String> received = new LinkedBlockingQueue<>();
    CLIENTS.newPushConsumerBuilder().setClientConfiguration(CONFIG).setConsumerGroup(group)
        .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setMessageListener(message -> {
          if (body(message).equals("slow") && message.getDeliveryAttempt() == 1)
            new CompletableFuture<>().completeOnTimeout(null, 33, TimeUnit.SECONDS).join();
          received.add(body(message) + "/" + message.getDeliveryAttempt());
          return body(message).equals("poison") ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
        }).build();
    return received;
  }

  static void normal(String name) throws Exception {
    producer.send(message(name, "filtered").addProperty("n", "1").build());
    var sent = producer.send(message(name, "wanted").setTag("tag").setKeys("a", "b").addProperty("n", "2").build());
    var consumer = CLIENTS.newSimpleConsumerBuilder().setClientConfiguration(CONFIG).setConsumerGroup(name)
        .setSubscriptionExpressions(Map.of(name, new FilterExpression("n > 1", FilterExpressionType.SQL92)))
        .setAwaitDuration(Duration.ofSeconds(30)).build();
    MessageView got = consumer.receive(8, Duration.ofMinutes(1)).get(0);
    Checks.equal(List.of("wanted", sent.getMessageId(), "tag", List.of("a", "b"), Map.of("n", "2")),
        List.of(body(got), got.getMessageId(), got.getTag().get(), List.copyOf(got.getKeys()), got.getProperties()));
    consumer.changeInvisibleDuration(got, Duration.ofMinutes(2));
    consumer.ack(got);
  }

  static void ordered(String name) throws Exception {
    for (String body : List.of("a", "poison", "b", "c")) producer.send(message(name, body).setMessageGroup("key").build());
    var received = consume(name, name);
    for (String expected : List.of("a/1", "poison/1", "poison/2", "b/1", "c/1")) Checks.equal(expected, Checks.next(received));
    Checks.equal("poison/1", Checks.next(consume(name + "-dead", "%DLQ%" + name)));
  }

  static void delayed(String name) throws Exception {
    long due = System.currentTimeMillis() + 8_000;
    var recalled = producer.send(message(name, "recalled").setDeliveryTimestamp(due + 3_600_000).build());
    Checks.equal(recalled.getMessageId(), producer.recallMessage(name, recalled.getRecallHandle()).getMessageId());
    producer.send(message(name, "late").setDeliveryTimestamp(due).build());
    Checks.equal("late/1", Checks.next(consume(name, name)));
    Checks.equal(true, System.currentTimeMillis() >= due);
  }

  static void transactional(String name) throws Exception {
    var client = CLIENTS.newProducerBuilder().setClientConfiguration(CONFIG).setTopics(name)
        .setTransactionChecker(message ->
            body(message).equals("orphan") ? TransactionResolution.COMMIT : TransactionResolution.UNKNOWN).build();
    for (String body : List.of("rolled back", "committed", "orphan")) {
      Transaction transaction = client.beginTransaction();
      client.send(message(name, body).build(), transaction);
      if (body.equals("committed")) transaction.commit();
      if (body.equals("rolled back")) transaction.rollback();
    }
    var received = consume(name, name);
    Checks.equal(Set.of("committed/1", "orphan/1"), Set.of(Checks.next(received), Checks.next(received)));
  }

  static void renewal(String name) throws Exception {
    producer.send(message(name, "slow").build());
    Checks.equal("slow/1", Checks.next(consume(name, name)));
  }

  static void retry(String name) throws Exception {
    producer.send(message(name, "poison").build());
    var received = consume(name, name);
    for (int attempt = 1; attempt <= 17; attempt++) Checks.equal("poison/" + attempt, Checks.next(received));
    Checks.equal("poison/1", Checks.next(consume(name + "-dead", "%DLQ%" + name)));
  }
}
