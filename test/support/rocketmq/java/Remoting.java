import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import org.apache.rocketmq.acl.common.*;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.RPCHook;

/** Scenarios that compile against both the 4.x and the 5.x remoting client. */
public class Remoting {
  static final RPCHook LOGIN = new AclClientRPCHook(new SessionCredentials("app", System.getProperty("secret")));
  static DefaultMQProducer producer;

  interface Setup {
    void apply(DefaultMQPushConsumer consumer) throws Exception;
  }

  public static void main(String[] args) throws Exception {
    addAll();
    Checks.finish();
  }

  static void addAll() throws Exception {
    producer = start(new DefaultMQProducer("producers", LOGIN));
    // On a busy machine, a JVM's first connection outlasts mqadmin's fixed timeout and that of the lock on the routes.
    producer.send(message("warm-up", "first"));
    Checks.add("transactional", Remoting::transactional);
    Checks.add("ordered", Remoting::ordered);
    Checks.add("retry", Remoting::retry);
    Checks.add("trace", Remoting::trace);
    Checks.add("normal", Remoting::normal);
    Checks.add("delayed", Remoting::delayed);
    Checks.add("filters", Remoting::filters);
    Checks.add("broadcast", Remoting::broadcast);
    Checks.add("lite-pull", Remoting::litePull);
    Checks.add("request", Remoting::request);
    Checks.add("query", Remoting::query);
  }

  static void configure(ClientConfig client) {
    client.setInstanceName(UUID.randomUUID().toString());
    client.setPollNameServerInterval(1_000);
    client.setHeartbeatBrokerInterval(2_000);
    client.setMqClientApiTimeout(30_000);
  }

  static <T extends DefaultMQProducer> T start(T client) throws Exception {
    configure(client);
    client.setSendMsgTimeout(30_000);
    client.start();
    return client;
  }

  static Message message(String topic, String body) {
    return new Message(topic, body.getBytes());
  }

  static String body(Message message) {
    return new String(message.getBody());
  }

  static SendResult sendToFirstQueue(Message message) throws Exception {
    return producer.send(message, (queues, ignored, argument) -> queues.get(0), null);
  }

  static List<String> sortedBodies(BlockingQueue<MessageExt> received, int count) throws Exception {
    List<String> bodies = new ArrayList<>();
    while (bodies.size() < count) bodies.add(body(Checks.next(received)));
    Collections.sort(bodies);
    return bodies;
  }

  static BlockingQueue<MessageExt> consume(String group, String topic, Predicate<MessageExt> handler, Setup setup)
      throws Exception {
    BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();
    boolean traced = group.endsWith("trace");
    var consumer = new DefaultMQPushConsumer(group, LOGIN, new AllocateMessageQueueAveragely(), traced, null);
    configure(consumer);
    consumer.setConsumeThreadMin(1);
    consumer.subscribe(topic, "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      received.addAll(messages);
      return handler.test(messages.get(0))
          ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
    });
    setup.apply(consumer);
    consumer.start();
    return received;
  }

  static BlockingQueue<MessageExt> consume(String group, String topic) throws Exception {
    return consume(group, topic, message -> true, consumer -> {});
  }

  static void normal(String name) throws Exception {
    Message first = new Message(name, "tag", "k1 k2", 7, "sync".getBytes(), true);
    first.putUserProperty("colour", "red");
    SendResult sent = producer.send(first);
    var received = consume(name, name);
    MessageExt got = Checks.next(received);
    Checks.equal(List.of("sync", "tag", "k1 k2", 7, "red", sent.getMsgId()),
        List.of(body(got), got.getTags(), got.getKeys(), got.getFlag(), got.getProperty("colour"), got.getMsgId()));
    CompletableFuture<SendResult> async = new CompletableFuture<>();
    producer.send(message(name, "async"), new SendCallback() {
      public void onSuccess(SendResult result) { async.complete(result); }
      public void onException(Throwable error) { async.completeExceptionally(error); }
    });
    Checks.equal(SendStatus.SEND_OK, async.get().getSendStatus());
    producer.sendOneway(message(name, "one-way"));
    producer.send(List.of(message(name, "batch 1"), message(name, "batch 2")));
    Checks.equal(List.of("async", "batch 1", "batch 2", "one-way"), sortedBodies(received, 4));
    String compressed = "z".repeat(4 << 20);
    producer.send(message(name, compressed));
    Checks.equal(true, compressed.equals(body(Checks.next(received))));
  }

  static void ordered(String name) throws Exception {
    for (int i = 0; i < 40; i++)
      producer.send(message(name, "" + i), (queues, ignored, key) -> queues.get((int) key), i % 4);
    BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();
    consume(name, name, null, consumer ->
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
          if (body(messages.get(0)).equals("9") && messages.get(0).getReconsumeTimes() == 0)
            return ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
          received.addAll(messages);
          return ConsumeOrderlyStatus.SUCCESS;
        }));
    int[] seen = new int[4];
    for (int i = 0; i < 40; i++) {
      MessageExt got = Checks.next(received);
      Checks.equal("" + (4 * seen[got.getQueueId()]++ + got.getQueueId()), body(got));
    }
  }

  static void delayed(String name) throws Exception {
    Message late = message(name, "late");
    late.setDelayTimeLevel(2);
    long before = System.currentTimeMillis();
    producer.send(late);
    MessageExt got = Checks.next(consume(name, name));
    Checks.equal(List.of("late", 2), List.of(body(got), got.getDelayTimeLevel()));
    Checks.equal(true, System.currentTimeMillis() >= before + 3_000);
  }

  static void retry(String name) throws Exception {
    String id = producer.send(message(name, "poison")).getMsgId();
    var received = consume(name, name, message -> false, consumer -> consumer.setMaxReconsumeTimes(2));
    for (int attempt = 0; attempt <= 2; attempt++) {
      MessageExt got = Checks.next(received);
      Checks.equal(List.of(name, attempt), List.of(got.getTopic(), got.getReconsumeTimes()));
    }
    checkDeadLetter(name, id);
  }

  /** A consumer that starts before its topic exists finds it only at a rebalance, up to 20 s later. */
  static void awaitTopic(String topic) throws Exception {
    for (int second = 0; ; second++) {
      try {
        producer.fetchPublishMessageQueues(topic);
        return;
      } catch (org.apache.rocketmq.client.exception.MQClientException error) {
        if (second == 50) throw error;
        Thread.sleep(1_000);
      }
    }
  }

  static void checkDeadLetter(String name, String id) throws Exception {
    awaitTopic("%DLQ%" + name);
    MessageExt dead = Checks.next(consume(name + "-dead", "%DLQ%" + name));
    Checks.equal(List.of(id, name), List.of(dead.getMsgId(), dead.getProperty("DLQ_ORIGIN_TOPIC")));
  }

  static TransactionMQProducer transactionProducer(String group, LocalTransactionState onCheck) throws Exception {
    var client = new TransactionMQProducer(group, LOGIN);
    client.setTransactionListener(new TransactionListener() {
      public LocalTransactionState executeLocalTransaction(Message message, Object state) {
        return (LocalTransactionState) state;
      }
      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        return body(message).equals("committed") ? LocalTransactionState.UNKNOW : onCheck;
      }
    });
    return start(client);
  }

  static void transactional(String name) throws Exception {
    var first = transactionProducer(name, LocalTransactionState.UNKNOW);
    first.sendMessageInTransaction(message(name, "rolled back"), LocalTransactionState.ROLLBACK_MESSAGE);
    first.sendMessageInTransaction(message(name, "orphan"), LocalTransactionState.UNKNOW);
    first.shutdown();
    var second = transactionProducer(name, LocalTransactionState.COMMIT_MESSAGE);
    second.sendMessageInTransaction(message(name, "committed"), LocalTransactionState.COMMIT_MESSAGE);
    Checks.equal(List.of("committed", "orphan"), sortedBodies(consume(name, name), 2));
    long stored = 0;
    for (int queueId = 0; queueId < 4; queueId++) stored += producer.maxOffset(new MessageQueue(name, "callboard", queueId));
    Checks.equal(2L, stored);
  }

  static void filters(String name) throws Exception {
    for (int i = 0; i < 9; i++) {
      Message message = new Message(name, "tag" + i % 3, ("" + i).getBytes());
      message.putUserProperty("n", "" + i);
      sendToFirstQueue(message);
    }
    var byTag = consume(name, name, message -> true, consumer -> consumer.subscribe(name, "tag2 || other"));
    Checks.equal(List.of("2", "5", "8"), sortedBodies(byTag, 3));
    var bySql = consume(name + "-sql", name, message -> true,
        consumer -> consumer.subscribe(name, MessageSelector.bySql("n > 4 AND TAGS <> 'tag0'")));
    Checks.equal(List.of("5", "7", "8"), sortedBodies(bySql, 3));
    Checks.fails("position", () ->
        consume(name + "-bad", name, null, consumer -> consumer.subscribe(name, MessageSelector.bySql("n >"))));
  }

  static void broadcast(String name) throws Exception {
    producer.send(message(name, "all"));
    // The enum moved to another package in 5.x.
    Setup setup = consumer -> {
      consumer.setMessageModel(Enum.valueOf(consumer.getMessageModel().getDeclaringClass(), "BROADCASTING"));
      // A broadcast consumer keeps its own offsets, and does not ask the broker where to start.
      consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    };
    for (int i = 0; i < 2; i++) Checks.equal("all", body(Checks.next(consume(name, name, message -> true, setup))));
  }

  static void litePull(String name) throws Exception {
    sendToFirstQueue(message(name, "skipped"));
    MessageQueue queue = sendToFirstQueue(message(name, "wanted")).getMessageQueue();
    var consumer = new DefaultLitePullConsumer(name, LOGIN);
    configure(consumer);
    consumer.start();
    consumer.assign(List.of(queue));
    Checks.equal(0L, consumer.offsetForTimestamp(queue, 1L));
    consumer.seek(queue, 1);
    Checks.equal("wanted", body(consumer.poll(50_000).get(0)));
  }

  static void request(String name) throws Exception {
    producer.send(message(name, "creates the topic"));
    Checks.next(consume(name, name, message -> {
      if (MessageUtil.getReplyToClient(message) == null) return true;
      try {
        return producer.send(MessageUtil.createReplyMessage(message, ("re: " + body(message)).getBytes())) != null;
      } catch (Exception error) {
        throw new IllegalStateException(error);
      }
    }, consumer -> {}));
    var requester = start(new DefaultMQProducer(name, LOGIN));
    for (int i = 0; i < 3; i++) Checks.equal("re: " + i, body(requester.request(message(name, "" + i), 30_000)));
  }

  static void query(String name) throws Exception {
    producer.send(new Message(name, "tag", "A-16", "other".getBytes()));
    SendResult sent = producer.send(new Message(name, "tag", "A-17 B", "wanted".getBytes()));
    var found = start(new DefaultMQProducer(name, LOGIN)).queryMessage(name, "A-17", 32, 0, Long.MAX_VALUE).getMessageList();
    Checks.equal(List.of("wanted"), found.stream().map(Remoting::body).toList());
    Checks.equal("wanted", body(producer.viewMessage(name, sent.getOffsetMsgId())));
    var admin = producer.getDefaultMQProducerImpl();
    Checks.equal("wanted", body(admin.queryMessageByUniqKey(name, sent.getMsgId())));
  }

  static void trace(String name) throws Exception {
    String id = start(new DefaultMQProducer(name, LOGIN, true, null)).send(message(name, "traced")).getMsgId();
    Checks.next(consume(name, name));
    var traces = consume(name + "-reader", "RMQ_SYS_TRACE_TOPIC");
    for (var missing = new HashSet<>(Set.of("Pub", "SubBefore", "SubAfter")); !missing.isEmpty(); ) {
      String text = body(Checks.next(traces));
      if (text.contains(id)) missing.removeIf(text::contains);
    }
  }
}
