import java.util.List;
import java.util.Map;
import java.util.concurrent.*;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.rabbit.config.RetryInterceptorBuilder;
import org.springframework.amqp.rabbit.connection.*;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.amqp.rabbit.retry.*;

/** Checks Spring AMQP's retries and dead letters, with the sender and the listeners on two local ports. */
public class SpringAmqpCheck {
  static final long TIMEOUT_MS = 60_000;
  static CachingConnectionFactory listening;
  static RabbitTemplate template;
  static RabbitAdmin admin;

  static void expect(Object expected, Object actual) {
    if (!expected.equals(actual)) throw new AssertionError("expected " + expected + ", got " + actual);
  }

  static String text(Message message) {
    return new String(message.getBody());
  }

  static void listen(String queue, MessageRecoverer recoverer, MessageListener listener) {
    var container = new SimpleMessageListenerContainer(listening);
    container.setQueueNames(queue);
    container.setConcurrentConsumers(2);
    container.setMessageListener(listener);
    container.setErrorHandler(error -> {});
    if (recoverer != null)
      container.setAdviceChain(RetryInterceptorBuilder.stateless().maxAttempts(3).recoverer(recoverer).build());
    container.start();
  }

  static void send(String queue, String body) throws Exception {
    var correlation = new CorrelationData();
    template.convertAndSend("", queue, body, correlation);
    expect(true, correlation.getFuture().get(TIMEOUT_MS, TimeUnit.MILLISECONDS).isAck());
  }

  static QueueBuilder deadLettersTo(String target, String queue) {
    return QueueBuilder.durable(queue).deadLetterExchange("").deadLetterRoutingKey(target);
  }

  /** The interceptor tries three times in the client, and then rejects the message. */
  static void retryThenReject() throws Exception {
    var attempts = new ConcurrentHashMap<String, Integer>();
    admin.declareQueue(deadLettersTo("dead", "orders").build());
    listen("orders", new RejectAndDontRequeueRecoverer(), message -> {
      if (attempts.merge(text(message), 1, Integer::sum) < 2 || text(message).equals("bad"))
        throw new IllegalStateException();
    });
    for (var body : List.of("good", "bad")) send("orders", body);
    var dead = template.receive("dead", TIMEOUT_MS);
    var death = dead.getMessageProperties().getXDeathHeader().get(0);
    expect(List.of("bad", "rejected", 1L, 3), List.of(text(dead), death.get("reason"), death.get("count"), attempts.get("bad")));
  }

  /** The recoverer publishes the message again, with a stack trace that it cuts to the frame size. */
  static void retryThenRepublish() throws Exception {
    admin.declareQueue(new Queue("invoices"));
    listen("invoices", new RepublishMessageRecoverer(template, "", "dead"), message -> {
      throw new IllegalStateException("x".repeat(200_000));
    });
    send("invoices", "long");
    var headers = template.receive("dead", TIMEOUT_MS).getMessageProperties().getHeaders();
    int length = 0;
    for (var name : List.of("x-exception-stacktrace", "x-exception-message")) length += headers.get(name).toString().length();
    if (length < 100_000) throw new AssertionError("the exception has only " + length + " characters");
  }

  /** A rejected message waits in a second queue until it expires, and the listener counts its rounds. */
  static void retryThroughTheBroker() throws Exception {
    var done = new CompletableFuture<Object>();
    admin.declareQueue(deadLettersTo("mail.wait", "mail").build());
    admin.declareQueue(deadLettersTo("mail", "mail.wait").ttl(100).build());
    listen("mail", null, message -> {
      List<Map<String, ?>> deaths = message.getMessageProperties().getXDeathHeader();
      if (deaths == null || (Long) deaths.get(0).get("count") < 3) throw new AmqpRejectAndDontRequeueException("later");
      done.complete(deaths.size());
    });
    send("mail", "hello");
    expect(2, done.get(TIMEOUT_MS, TimeUnit.MILLISECONDS));
  }

  /** The container requeues after an exception, until the quorum queue gives up. */
  static void deliveryLimit() throws Exception {
    admin.declareQueue(deadLettersTo("dead", "payments").quorum().deliveryLimit(2)
        .overflow(QueueBuilder.Overflow.rejectPublish).withArgument("x-dead-letter-strategy", "at-least-once").build());
    listen("payments", null, message -> {
      throw new IllegalStateException();
    });
    send("payments", "poison");
    var dead = template.receive("dead", TIMEOUT_MS);
    expect("delivery_limit", dead.getMessageProperties().getXDeathHeader().get(0).get("reason"));
  }

  static void requestAndReply() {
    admin.declareQueue(new Queue("echo"));
    listen("echo", null, message -> template.send("", message.getMessageProperties().getReplyTo(), message));
    for (var body : List.of("a", "b", "c")) expect(body, template.convertSendAndReceive("echo", (Object) body));
  }

  public static void main(String[] args) {
    try {
      var sending = new CachingConnectionFactory("127.0.0.1", Integer.parseInt(args[0]));
      sending.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
      listening = new CachingConnectionFactory("127.0.0.1", Integer.parseInt(args[1]));
      template = new RabbitTemplate(sending);
      template.setReplyTimeout(TIMEOUT_MS);
      admin = new RabbitAdmin(sending);
      admin.declareQueue(new Queue("dead"));
      retryThenReject();
      retryThenRepublish();
      retryThroughTheBroker();
      deliveryLimit();
      requestAndReply();
      System.exit(0);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }
}
