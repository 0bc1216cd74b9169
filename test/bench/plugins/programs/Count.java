import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** Counts like count-store.ts, after a repartition. Arguments: the broker, a state folder, and "rocksdb" or "memory". */
public class Count {
  public static void main(String[] args) {
    var settings = new Properties();
    settings.put("application.id", "count");
    settings.put("bootstrap.servers", args[0]);
    settings.put("state.dir", args[1]);
    settings.put("processing.guarantee", "exactly_once_v2");
    settings.put("default.key.serde", Serdes.StringSerde.class);
    settings.put("default.value.serde", Serdes.StringSerde.class);
    var store = args[2].equals("memory") ? Stores.inMemoryKeyValueStore("count") : Stores.persistentKeyValueStore("count");
    var builder = new StreamsBuilder();
    // A negative count marks a key whose latest message has asked for it.
    builder.<String, String>stream("events")
        .repartition()
        .groupByKey()
        .aggregate(
            () -> 0L,
            (key, value, count) -> (Math.abs(count) + 1) * (value.isEmpty() ? -1 : 1),
            Materialized.<String, Long>as(store).withValueSerde(Serdes.Long()))
        .toStream()
        .filter((key, count) -> count < 0)
        .mapValues(count -> String.valueOf(-count))
        .to("counts");
    new KafkaStreams(builder.build(), settings).start();
  }
}
