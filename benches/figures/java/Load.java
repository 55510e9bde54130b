import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;

/**
 * A load with a Java client. For each number of seconds on standard input, it runs once and prints the same lines as
 * the load generator in src/load: "begin", "end", and the result as JSON.
 */
abstract class Load {
    /** Threads that send in the loads with RocketMQ's clients. */
    static final int SENDERS = 16;
    static final byte[] BODY = new byte[1024];
    static final String TAG = "paid";
    private static final long PATIENCE_NS = 60_000_000_000L;

    /** Messages that the consumer has received since the start of the program. */
    final AtomicLong consumed = new AtomicLong();
    private final List<Long> times = new ArrayList<>();
    private long acknowledged;
    private int errors;
    private int rejected;
    private String firstError = "";

    /** Sends until {@code deadline}, a value of System.nanoTime, and waits for all answers. */
    abstract void send(int thread, long deadline) throws Exception;

    /** Returns the messages that have arrived since the start of the program. */
    long arrived() throws Exception {
        return consumed.get();
    }

    static String newKey() {
        return "order-" + System.nanoTime();
    }

    /** Records the answer to a send that began at {@code began}. */
    synchronized void record(long began, Exception error) {
        if (error == null) {
            times.add(System.nanoTime() - began);
            acknowledged++;
        } else if (error.toString().contains("start flow control") || String.valueOf(error.getCause()).contains("start flow control")) {
            rejected++;
        } else if (errors++ == 0) {
            firstError = error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ");
        }
    }

    /** Sends one message at a time until {@code deadline}. */
    void repeat(long deadline, Callable<?> send) {
        for (long began; (began = System.nanoTime()) < deadline; ) {
            try {
                send.call();
                record(began, null);
            } catch (Exception error) {
                record(began, error);
            }
        }
    }

    /** Runs the load that {@code constructor} returns, and ends the JVM with the threads of its clients. */
    static void serve(int threads, Callable<Load> constructor) {
        try {
            Load load = constructor.call();
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = input.readLine()) != null; ) {
                load.run(threads, Double.parseDouble(line));
            }
            Runtime.getRuntime().halt(0);
        } catch (Throwable error) {
            System.err.println(error + ", caused by " + error.getCause());
            Runtime.getRuntime().halt(1);
        }
    }

    private void run(int count, double seconds) throws Exception {
        System.out.println("begin");
        long began = System.nanoTime();
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            int number = i;
            threads.add(new Thread(() -> {
                try {
                    send(number, began + (long) (seconds * 1e9));
                } catch (Exception error) {
                    record(began, error);
                }
            }));
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        long sent = System.nanoTime();
        while (arrived() < acknowledged) {
            if (System.nanoTime() - sent > PATIENCE_NS) {
                throw new IllegalStateException(acknowledged + " messages were acknowledged, " + arrived() + " arrived");
            }
            Thread.sleep(2);
        }
        double elapsed = (System.nanoTime() - began) / 1e9;
        System.out.println("end");
        report(elapsed);
    }

    private synchronized void report(double seconds) {
        times.sort(null);
        System.out.printf(Locale.ROOT,
            "{\"messages\":%d,\"secs\":%f,\"p50_us\":%.1f,\"p99_us\":%.1f,\"p999_us\":%.1f,"
                + "\"rejected\":%d,\"errors\":%d,\"first_error\":\"%s\"}%n",
            times.size(), seconds, percentile(0.5), percentile(0.99), percentile(0.999), rejected, errors, firstError);
        times.clear();
        errors = 0;
        rejected = 0;
    }

    private double percentile(double share) {
        return times.isEmpty() ? 0 : times.get((int) ((times.size() - 1) * share)) / 1000.0;
    }
}
