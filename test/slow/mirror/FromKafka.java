// The clients of from-kafka.ts. Arguments: Kafka's and Callboard's addresses. Each input line starts the next phase.
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

public class FromKafka {
  static final List<String> TOPICS = List.of("plain", "compressed", "compacted", "transactional");
  static final List<String> CONSUMED = List.of("plain", "compressed", "transactional");
  static volatile boolean running = true;

  static void check(boolean holds, String problem) {
    if (holds) return;
    System.out.println("FAILED " + problem);
    System.exit(1);
  }

  static KafkaProducer<String, String> producer(String servers, Map<String, Object> more) {
    var config = new HashMap<String, Object>(more);
    config.put("bootstrap.servers", servers);
    return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }

  static KafkaConsumer<String, String> consumer(String servers, Map<String, Object> more) {
    var config = new HashMap<String, Object>(more);
    config.putAll(Map.of("bootstrap.servers", servers, "enable.auto.commit", false));
    return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
  }

  static void produce(String servers, String topic, Map<String, Object> config) {
    var random = new Random(1);
    boolean transacts = config.containsKey("transactional.id");
    try (var producer = producer(servers, config)) {
      if (transacts) producer.initTransactions();
      for (int round = 0; running; round++) {
        if (transacts) producer.beginTransaction();
        for (int i = 0; i < 10; i++) {
          String value = random.nextInt(20) == 0 ? null : topic + round + "-" + i + "x".repeat(random.nextInt(300));
          var record = new ProducerRecord<>(topic, "k" + random.nextInt(200), value);
          record.headers().add("round", ("" + round).getBytes());
          producer.send(record);
        }
        producer.flush();
        Thread.sleep(40);
        if (transacts && random.nextInt(3) == 0) producer.abortTransaction();
        else if (transacts) producer.commitTransaction();
      }
    } catch (InterruptedException stopped) {
      throw new IllegalStateException(stopped);
    }
  }

  static String placeOf(ConsumerRecord<?, ?> record) {
    return record.topic() + "/" + record.partition() + "@" + record.offset();
  }

  /** Every record by its place, in offset order within each partition. */
  static Map<String, ConsumerRecord<String, String>> dump(String servers, String isolation) {
    var records = new LinkedHashMap<String, ConsumerRecord<String, String>>();
    try (var consumer = consumer(servers, Map.of("isolation.level", isolation))) {
      var all = TOPICS.stream().flatMap(topic -> consumer.partitionsFor(topic).stream())
          .map(info -> new TopicPartition(info.topic(), info.partition())).toList();
      consumer.assign(all);
      consumer.seekToBeginning(all);
      var ends = consumer.endOffsets(all);
      while (all.stream().anyMatch(one -> consumer.position(one) < ends.get(one)))
        for (var record : consumer.poll(Duration.ofMillis(200))) records.put(placeOf(record), record);
    }
    return records;
  }

  static String contentOf(ConsumerRecord<String, String> record) {
    return record.timestamp() + " " + record.key() + " " + record.value() + " " + record.headers();
  }

  static Map<String, String> tableOf(Collection<ConsumerRecord<String, String>> records) {
    var table = new HashMap<String, String>();
    for (var record : records)
      if (record.topic().equals("compacted")) table.compute(record.key(), (key, before) -> record.value());
    return table;
  }

  public static void main(String[] args) throws Exception {
    String kafka = args[0], callboard = args[1];
    var phases = new BufferedReader(new InputStreamReader(System.in));
    var compacted = Map.of("cleanup.policy", "compact", "segment.ms", "2000", "min.cleanable.dirty.ratio", "0.01");
    try (var admin = Admin.create(Map.of("bootstrap.servers", kafka))) {
      admin.createTopics(TOPICS.stream()
          .map(name -> new NewTopic(name, 3, (short) 1).configs(name.equals("compacted") ? compacted : Map.of())).toList()).all().get();
    }
    var pool = Executors.newCachedThreadPool();
    var tasks = new ArrayList<Future<?>>();
    for (var topic : List.of("plain", "compacted")) tasks.add(pool.submit(() -> produce(kafka, topic, Map.of())));
    for (var codec : List.of("gzip", "snappy", "lz4", "zstd"))
      tasks.add(pool.submit(() -> produce(kafka, "compressed", Map.of("compression.type", codec))));
    for (var id : List.of("one", "two"))
      tasks.add(pool.submit(() -> produce(kafka, "transactional", Map.of("transactional.id", id))));

    // The group is slower than the producers, so it has a backlog when it moves.
    var group = Map.<String, Object>of("group.id", "moving", "isolation.level", "read_committed", "max.poll.records", 50);
    var consumed = new HashSet<String>();
    tasks.add(pool.submit(() -> {
      var config = new HashMap<>(group);
      config.put("auto.offset.reset", "earliest");
      try (var consumer = consumer(kafka, config)) {
        consumer.subscribe(CONSUMED);
        for (; running; Thread.sleep(80)) {
          for (var record : consumer.poll(Duration.ofMillis(100))) consumed.add(placeOf(record));
          consumer.commitSync();
        }
      }
      return null;
    }));
    System.out.println("loading");
    phases.readLine();
    running = false;
    for (var task : tasks) task.get();
    System.out.println("stopped");
    phases.readLine();

    var theirs = dump(kafka, "read_committed");
    var ours = dump(callboard, "read_uncommitted");
    var places = new HashSet<>(theirs.keySet());
    places.addAll(ours.keySet());
    for (var place : places)
      if (theirs.containsKey(place) && ours.containsKey(place))
        check(contentOf(theirs.get(place)).equals(contentOf(ours.get(place))), place + " differs");
      else check(place.startsWith("compacted"), "only one side has " + place);
    check(tableOf(theirs.values()).equals(tableOf(ours.values())), "the compacted topics have different values");

    int before = consumed.size();
    long total = places.stream().filter(place -> !place.startsWith("compacted")).count();
    check(0 < before && before < total, "the group has consumed " + before + " of " + total);
    var config = new HashMap<>(group);
    config.putAll(Map.of("auto.offset.reset", "none", "max.poll.records", 5000));
    try (var consumer = consumer(callboard, config)) {
      consumer.subscribe(CONSUMED);
      for (long deadline = System.currentTimeMillis() + 60_000; consumed.size() < total; ) {
        check(System.currentTimeMillis() < deadline, "the group has missed " + (total - consumed.size()) + " records");
        for (var record : consumer.poll(Duration.ofMillis(200))) check(consumed.add(placeOf(record)), placeOf(record) + " is repeated");
      }
      consumer.commitSync();
    }
    try (var producer = producer(callboard, Map.of("transactional.id", "one"))) {
      producer.initTransactions();
      producer.beginTransaction();
      for (var topic : TOPICS) producer.send(new ProducerRecord<>(topic, "after", "the move"));
      producer.commitTransaction();
    }
    System.out.println("passed: " + theirs.size() + " records are equal; the group read " + before + " from Kafka and " + (total - before) + " from Callboard");
    System.exit(0);
  }
}
