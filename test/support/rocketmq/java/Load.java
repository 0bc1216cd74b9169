import java.util.*;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.*;

/** The Java clients of failover.ts, with their default options. Each has connections of its own. */
public class Load {
  static final String TOPIC = "load";

  static void print(String group, List<MessageExt> messages) {
    for (MessageExt message : messages) System.out.println("received " + group + " " + Remoting.body(message));
  }

  static void consume(String group) throws Exception {
    var consumer = new DefaultMQPushConsumer(group, Remoting.LOGIN, new AllocateMessageQueueAveragely());
    consumer.setInstanceName(group);
    consumer.setClientRebalance(!group.endsWith("pop"));
    consumer.subscribe(TOPIC, "*");
    if (group.endsWith("orderly"))
      consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
        print(group, messages);
        return ConsumeOrderlyStatus.SUCCESS;
      });
    else
      consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
        print(group, messages);
        return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
      });
    consumer.start();
  }

  public static void main(String[] args) throws Exception {
    for (String group : List.of("java-push", "java-orderly", "java-pop")) consume(group);
    var producer = new DefaultMQProducer("java-producer", Remoting.LOGIN);
    producer.start();
    for (int number = 0; ; number++) {
      try {
        producer.send(Remoting.message(TOPIC, "java-" + number));
        System.out.println("sent java-producer java-" + number);
      } catch (Exception error) {
        System.out.println("failed java-producer java-" + number);
      }
      Thread.sleep(20);
    }
  }
}
