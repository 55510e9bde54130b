import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.ConsumeResultSuspend;
import org.apache.rocketmq.client.apis.consumer.LitePushConsumer;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.OffsetOption;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/** Lite topics with the Java SDK. Each scenario has a parent and a group of its name, which lite.py creates. */
public final class LiteSuite {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final long PATIENCE_SECONDS = 90;
    private static ClientConfiguration configuration;

    private final String parent;
    private final Producer producer;

    private LiteSuite(String parent) throws Exception {
        this.parent = parent;
        this.producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(parent).build();
    }

    public static void main(String[] args) throws Exception {
        configuration = ClientConfiguration.newBuilder().setEndpoints(args[0]).setRequestTimeout(Duration.ofSeconds(20)).build();
        List<Callable<String>> scenarios = List.of(
            () -> new LiteSuite("simple").simple(),
            () -> new LiteSuite("starts").starts(),
            () -> new LiteSuite("suspended").suspended(),
            () -> new LiteSuite("exclusive").exclusive(),
            () -> new LiteSuite("wildcard").wildcard(),
            () -> new LiteSuite("quota").quota());
        int failed = 0;
        for (Future<String> result : Executors.newCachedThreadPool().invokeAll(scenarios)) {
            try {
                System.out.println("ok Java: " + result.get());
            } catch (Exception e) {
                e.getCause().printStackTrace();
                failed++;
            }
        }
        Runtime.getRuntime().halt(failed);
    }

    private String simple() throws Exception {
        LiteSimpleConsumer consumer = simpleConsumer();
        send("slow", "1");
        consumer.subscribeLite("slow");
        consumer.subscribeLite("quick");
        MessageView open = receive(consumer);
        expect(label(open), "slow:1");
        send("slow", "2");
        send("quick", "1", "2");
        expect(take(consumer, 2), List.of("quick:1", "quick:2"));
        consumer.ack(open);
        expect(take(consumer, 1), List.of("slow:2"));
        return "an open message blocks only its own name";
    }

    private String starts() throws Exception {
        LiteSimpleConsumer consumer = simpleConsumer();
        send("a", "0", "1", "2");
        consumer.subscribeLite("a", OffsetOption.ofOffset(1));
        expect(take(consumer, 2), List.of("a:1", "a:2"));
        consumer.unsubscribeLite("a");
        consumer.subscribeLite("a", OffsetOption.MIN_OFFSET);
        expect(take(consumer, 3), List.of("a:0", "a:1", "a:2"));
        return "a subscription names its start";
    }

    private String suspended() throws Exception {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        Listening listening = new Listening(message ->
            isFirst.getAndSet(false) ? ConsumeResultSuspend.of(Duration.ofSeconds(3)) : ConsumeResult.SUCCESS);
        send("a", "1", "2");
        listening.consumer.subscribeLite("a");
        listening.expect("a:1");
        long suspendedAt = System.nanoTime();
        listening.expect("a:1", "a:2");
        expect(System.nanoTime() - suspendedAt > TimeUnit.SECONDS.toNanos(2), true);
        return "a suspended name pauses, and goes on in order";
    }

    private String exclusive() throws Exception {
        Listening earlier = new Listening(message -> ConsumeResult.SUCCESS);
        Listening later = new Listening(message -> ConsumeResult.SUCCESS);
        earlier.consumer.subscribeLite("a");
        later.consumer.subscribeLite("a");
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
        while (!earlier.consumer.getLiteTopicSet().isEmpty() && System.nanoTime() < end) {
            Thread.sleep(20);
        }
        expect(earlier.consumer.getLiteTopicSet().isEmpty(), true);
        send("a", "1", "2");
        later.expect("a:1", "a:2");
        return "the last subscriber of an exclusive group takes a name, and the earlier one is told";
    }

    private String wildcard() throws Exception {
        Listening listening = new Listening(message -> ConsumeResult.SUCCESS);
        send("a", "1");
        listening.expect("a:1");
        send("b", "1");
        listening.expect("b:1");
        return "a wildcard group gets all names";
    }

    private String quota() throws Exception {
        LiteSimpleConsumer consumer = simpleConsumer();
        consumer.subscribeLite("a");
        consumer.subscribeLite("b");
        try {
            consumer.subscribeLite("c");
        } catch (Exception e) {
            expect(e.getClass().getSimpleName(), "LiteSubscriptionQuotaExceededException");
            return "a subscription beyond the quota is refused";
        }
        throw new AssertionError("a third subscription was accepted");
    }

    private final class Listening {
        final BlockingQueue<String> arrived = new LinkedBlockingQueue<>();
        final LitePushConsumer consumer;

        Listening(Function<MessageView, ConsumeResult> answer) throws Exception {
            consumer = PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(parent).bindTopic(parent)
                .setMessageListener(message -> {
                    arrived.add(label(message));
                    return answer.apply(message);
                }).build();
        }

        void expect(String... labels) throws Exception {
            for (String label : labels) {
                LiteSuite.expect(arrived.poll(PATIENCE_SECONDS, TimeUnit.SECONDS), label);
            }
        }
    }

    private LiteSimpleConsumer simpleConsumer() throws Exception {
        return PROVIDER.newLiteSimpleConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(parent).bindTopic(parent)
            .setAwaitDuration(Duration.ofSeconds(5)).build();
    }

    private void send(String name, String... bodies) throws Exception {
        for (String body : bodies) {
            producer.send(PROVIDER.newMessageBuilder().setTopic(parent).setLiteTopic(name).setBody(body.getBytes(StandardCharsets.UTF_8)).build());
        }
    }

    private static MessageView receive(LiteSimpleConsumer consumer) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
        while (System.nanoTime() < end) {
            for (MessageView message : consumer.receive(1, Duration.ofMinutes(10))) {
                return message;
            }
        }
        throw new AssertionError("no message has come");
    }

    private static List<String> take(LiteSimpleConsumer consumer, int count) throws Exception {
        List<String> labels = new ArrayList<>();
        while (labels.size() < count) {
            MessageView message = receive(consumer);
            consumer.ack(message);
            labels.add(label(message));
        }
        return labels;
    }

    private static String label(MessageView message) {
        return message.getLiteTopic().orElse("") + ":" + StandardCharsets.UTF_8.decode(message.getBody());
    }

    private static void expect(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }
}
