import java.io.*;
import java.util.*;
import org.apache.commons.cli.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.tools.command.SubCommand;

/** The remoting scenarios, plus those that need 5.x: timers, POP and mqadmin. */
public class Remoting5 extends Remoting {
  public static void main(String[] args) throws Exception {
    addAll();
    Checks.add("timer", Remoting5::timer);
    Checks.add("pop", Remoting5::pop);
    Checks.add("mqadmin", Remoting5::administer);
    Checks.finish();
  }

  /** Runs one of mqadmin's commands in this JVM, and returns its output. */
  static synchronized String mqadmin(String className, String args) throws Exception {
    var command = (SubCommand) Class.forName("org.apache.rocketmq.tools.command." + className + "Command")
        .getConstructor().newInstance();
    Options options = command.buildCommandlineOptions(new Options());
    var output = new ByteArrayOutputStream();
    System.setOut(new PrintStream(output, true));
    command.execute(new DefaultParser().parse(options, args.split(" ")), options, LOGIN);
    return output.toString().replaceAll("\\s+", " ");
  }

  static void timer(String name) throws Exception {
    Message recalled = message(name, "recalled");
    recalled.setDelayTimeSec(3_600);
    var sent = producer.send(recalled);
    Checks.equal(sent.getMsgId(), producer.recallMessage(name, sent.getRecallHandle()));
    Checks.fails("CODE: 22", () -> producer.recallMessage(name, sent.getRecallHandle()));
    Message timed = message(name, "timed");
    timed.setDeliverTimeMs(System.currentTimeMillis() + 2_000);
    producer.send(timed);
    Checks.equal("timed", body(Checks.next(consume(name, name))));
    Checks.equal(true, System.currentTimeMillis() >= timed.getDeliverTimeMs());
  }

  static void pop(String name) throws Exception {
    producer.send(message(name, "good"));
    String id = producer.send(message(name, "poison")).getMsgId();
    mqadmin("consumer.UpdateSubGroupSub", "-c DefaultCluster -r 1 -g " + name);
    mqadmin("consumer.SetConsumeModeSub", "-c DefaultCluster -m POP -t " + name + " -g " + name);
    var received = consume(name, name, message -> body(message).equals("good"),
        consumer -> consumer.setClientRebalance(false));
    Checks.equal(List.of("good", "poison"), sortedBodies(received, 2));
    MessageExt again = Checks.next(received);
    Checks.equal(List.of(id, 1), List.of(again.getMsgId(), again.getReconsumeTimes()));
    Checks.contains(again.getProperty("POP_CK"), "callboard");
    checkDeadLetter(name, id);
  }

  static void administer(String name) throws Exception {
    String topic = "-t " + name + " ", group = "-g " + name + " ", cluster = "-c DefaultCluster ";
    Checks.contains(mqadmin("topic.UpdateTopicSub", topic + cluster + "-r 1 -w 1 -a +message.type=NORMAL"), "success");
    Checks.contains(mqadmin("consumer.UpdateSubGroupSub", group + cluster + "-r 5"), "success");
    var sent = producer.send(new Message(name, "tag", "A-17", "body".getBytes()));
    var received = consume(name, name);
    Checks.next(received);
    Checks.contains(mqadmin("cluster.ClusterListSub", ""), "DefaultCluster callboard 0");
    Checks.contains(mqadmin("topic.TopicListSub", ""), name);
    Checks.contains(mqadmin("topic.TopicRouteSub", topic), "\"readQueueNums\":1");
    Checks.contains(mqadmin("topic.TopicStatusSub", topic), "callboard 0 0 1");
    Checks.contains(mqadmin("consumer.GetConsumerConfigSub", group), "retryMaxTimes = 5");
    Checks.contains(mqadmin("connection.ConsumerConnectionSub", group), "CLUSTERING");
    Checks.contains(mqadmin("broker.GetBrokerConfig", cluster), "maxMessageSize");
    Checks.contains(mqadmin("broker.BrokerStatusSub", cluster), "putTps");
    Checks.contains(mqadmin("connection.ProducerConnectionSub", topic + "-g producers"), "JAVA");
    Checks.contains(mqadmin("message.QueryMsgByKeySub", topic + "-k A-17"), sent.getMsgId());
    Checks.contains(mqadmin("message.QueryMsgByIdSub", topic + "-i " + sent.getOffsetMsgId()), "A-17");
    Checks.contains(mqadmin("message.QueryMsgByUniqueKeySub", topic + cluster + "-i " + sent.getMsgId()), "A-17");
    Checks.contains(mqadmin("message.QueryMsgByOffsetSub", topic + "-b callboard -i 0 -o 0"), "A-17");
    Checks.contains(mqadmin("offset.ResetOffsetByTime", topic + group + "-s 1"), "callboard 0 0");
    Checks.contains(mqadmin("consumer.ConsumerProgressSub", group), name + " callboard 0 1");
    Checks.equal(sent.getMsgId(), Checks.next(received).getMsgId());
    Checks.contains(mqadmin("consumer.DeleteSubscriptionGroup", group + cluster + "-r true"), "success");
    Checks.contains(mqadmin("topic.DeleteTopicSub", topic + cluster), "success");
    Checks.fails("CODE: 17", () -> mqadmin("topic.TopicRouteSub", topic));
  }
}
