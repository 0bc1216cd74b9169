import java.util.*;
import java.util.concurrent.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.Message;

/** Arguments: senders, seconds, runs, and name servers. Prints a line per run: the server's index, messages, seconds. */
public class Senders {
  public static void main(String[] args) {
    try {
      compare(Integer.parseInt(args[0]), Double.parseDouble(args[1]), Integer.parseInt(args[2]),
          Arrays.copyOfRange(args, 3, args.length));
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  static void compare(int senders, double seconds, int runs, String[] servers) throws Exception {
    byte[] body = new byte[1_024];
    new Random(1).nextBytes(body);
    List<DefaultMQProducer> producers = new ArrayList<>();
    for (String server : servers) {
      var producer = new DefaultMQProducer("bench");
      producer.setInstanceName(server);
      producer.setNamesrvAddr(server);
      producer.setSendMsgTimeout(30_000);
      producer.setMqClientApiTimeout(30_000);
      producer.start();
      producer.send(new Message("bench", body));
      producers.add(producer);
    }
    ExecutorService pool = Executors.newFixedThreadPool(senders);
    for (int run = 0; run < runs; run++) {
      for (var producer : producers) {
        long start = System.nanoTime(), total = 0;
        Callable<Long> sender = () -> {
          long sent = 0;
          while (System.nanoTime() - start < seconds * 1e9)
            if (producer.send(new Message("bench", body)).getSendStatus() == SendStatus.SEND_OK) sent++;
          return sent;
        };
        for (var sent : pool.invokeAll(Collections.nCopies(senders, sender))) total += sent.get();
        System.out.println(producers.indexOf(producer) + " " + total + " " + (System.nanoTime() - start) / 1e9);
      }
    }
  }
}
