import com.rabbitmq.client.*;
import java.util.concurrent.*;

/** Checks RabbitMQ's Java client against the broker on the given local port. */
public class AmqpCheck {
  static void expect(Object expected, Object actual) {
    if (!expected.equals(actual)) throw new AssertionError("expected " + expected + ", got " + actual);
  }

  public static void main(String[] args) throws Exception {
    var factory = new ConnectionFactory();
    factory.setHost("127.0.0.1");
    factory.setPort(Integer.parseInt(args[0]));
    try (var connection = factory.newConnection()) {
      var channel = connection.createChannel();
      channel.confirmSelect();
      channel.basicQos(10);
      for (var type : BuiltinExchangeType.values()) {
        var queue = channel.queueDeclare().getQueue();
        channel.exchangeDeclare(type.name(), type);
        channel.queueBind(queue, type.name(), "key");
        for (int i = 0; i < 100; i++)
          channel.basicPublish(type.name(), "key", MessageProperties.PERSISTENT_TEXT_PLAIN, new byte[i]);
        channel.waitForConfirmsOrDie(60_000);
        var received = new LinkedBlockingQueue<Delivery>();
        channel.basicConsume(queue, (tag, delivery) -> received.add(delivery), tag -> {});
        for (int i = 0; i < 100; i++) {
          var delivery = received.take();
          expect(i, delivery.getBody().length);
          channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
        }
      }

      var server = connection.createChannel();
      var requests = server.queueDeclare().getQueue();
      server.txSelect();
      server.basicPublish("", requests, null, new byte[1]);
      server.txRollback();
      expect(0L, server.messageCount(requests));
      server.basicConsume(requests, (tag, request) -> {
        server.basicPublish("", request.getProperties().getReplyTo(), request.getProperties(), request.getBody());
        server.basicAck(request.getEnvelope().getDeliveryTag(), false);
        server.txCommit();
      }, tag -> {});
      var client = new RpcClient(new RpcClientParams().channel(channel).exchange("").routingKey(requests));
      expect("ping", client.stringCall("ping"));
    }
  }
}
