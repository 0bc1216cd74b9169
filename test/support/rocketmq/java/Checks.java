import java.util.*;
import java.util.concurrent.*;

/** Runs named scenarios side by side, prints one line for each, and exits with 1 if any failed. */
final class Checks {
  interface Scenario {
    /** The name is unique to this run, and serves as topic and group. */
    void run(String name) throws Exception;
  }

  private static final Map<String, Future<?>> RESULTS = new LinkedHashMap<>();
  private static final ExecutorService POOL = Executors.newFixedThreadPool(Integer.getInteger("threads", 5));

  static void add(String title, Scenario scenario) {
    if (!title.matches(System.getProperty("scenarios"))) return;
    RESULTS.put(title, POOL.submit(() -> {
      scenario.run(System.getProperty("prefix") + "-" + title);
      return null;
    }));
  }

  static void finish() throws InterruptedException {
    int status = 0;
    for (var result : RESULTS.entrySet()) {
      try {
        result.getValue().get();
        System.err.println("  passed: " + result.getKey());
      } catch (ExecutionException error) {
        status = 1;
        System.err.println("  FAILED: " + result.getKey());
        error.getCause().printStackTrace();
      }
    }
    Runtime.getRuntime().halt(status);
  }

  static void equal(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) throw new AssertionError("expected " + expected + ", got " + actual);
  }

  static void contains(String text, String part) {
    if (!text.contains(part)) throw new AssertionError("expected " + part + " in " + text);
  }

  static void fails(String reason, Callable<?> action) {
    try {
      action.call();
    } catch (Exception error) {
      StringBuilder chain = new StringBuilder();
      for (Throwable cause = error; cause != null; cause = cause.getCause()) chain.append(cause);
      contains(chain.toString(), reason);
      return;
    }
    throw new AssertionError("expected an error with " + reason);
  }

  static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    return Objects.requireNonNull(queue.poll(50, TimeUnit.SECONDS), "no message arrived");
  }
}
