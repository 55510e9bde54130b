package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Predicate;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

/**
 * Checks, by message ids, what the remoting client and the gRPC SDK see of each fault and of a fast-forward. Runs inside
 * `rmq run`; RMQ is the binary.
 */
public final class Faults {
    private static final ClientServiceProvider SDK = ClientServiceProvider.loadService();
    private static final AtomicInteger NAMES = new AtomicInteger();
    private static final Duration DELAY = Duration.ofSeconds(1);

    private enum Client {
        REMOTING {
            @Override
            Callable<String> producer(String topic) throws Exception {
                var producer = new DefaultMQProducer(topic);
                producer.setInstanceName(newName());
                producer.start();
                producer.fetchPublishMessageQueues(topic);
                return () -> {
                    var result = producer.send(new Message(topic, new byte[] {'x'}));
                    require(result.getSendStatus() == SendStatus.SEND_OK, result.getSendStatus().name());
                    return result.getMsgId();
                };
            }

            @Override
            AutoCloseable listen(String topic, Predicate<String> listener) throws Exception {
                var consumer = new DefaultMQPushConsumer(topic);
                consumer.setInstanceName(newName());
                consumer.setAwaitTerminationMillisWhenShutdown(5000);
                consumer.subscribe(topic, "*");
                consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                    listener.test(messages.getFirst().getMsgId())
                        ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
                consumer.start();
                return consumer::shutdown;
            }
        },
        GRPC {
            @Override
            Callable<String> producer(String topic) throws Exception {
                var producer = SDK.newProducerBuilder().setClientConfiguration(configuration()).setTopics(topic).build();
                var message = SDK.newMessageBuilder().setTopic(topic).setBody(new byte[] {'x'}).build();
                return () -> producer.send(message).getMessageId().toString();
            }

            @Override
            AutoCloseable listen(String topic, Predicate<String> listener) throws Exception {
                return SDK.newPushConsumerBuilder().setClientConfiguration(configuration()).setConsumerGroup(topic)
                    .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
                    .setMessageListener(message ->
                        listener.test(message.getMessageId().toString()) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE)
                    .build();
            }
        };

        /** Queries the route, and returns a function that sends a message and returns its id. */
        abstract Callable<String> producer(String topic) throws Exception;

        /** Starts a push consumer in the group with the name of the topic. The listener gets the ids. */
        abstract AutoCloseable listen(String topic, Predicate<String> listener) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        Check.exitIfMainThrows();
        // Loads the classes of both clients before a timeout counts.
        for (Client client : Client.values()) {
            client.producer(topic()).call();
        }
        try (ExecutorService threads = Executors.newFixedThreadPool(6)) {
            scenarios((name, body) -> threads.execute(() -> check(name, body)));
        }
        // A fast-forward concerns all topics, so these run alone.
        for (Client client : Client.values()) {
            check(client + " gets a retry at once after a fast-forward", () -> retry(client));
        }
        check("GRPC gets an invisible message again only when its time is skipped", Faults::invisible);
        System.exit(Check.failed == 0 ? 0 : 1);
    }

    private static void scenarios(BiConsumer<String, Check.Body> run) {
        for (Client client : Client.values()) {
            for (String fault : List.of("--lose-response", "--error SYSTEM_ERROR", "--delay 1s", "--close", "--duplicate")) {
                int times = fault.equals("--duplicate") ? 2 : 1;
                run.accept(client + " deliver " + fault + ": the listener gets the id " + times + "x", () -> deliver(client, fault, times));
            }
            boolean isGrpc = client == Client.GRPC;
            record Send(String fault, boolean succeeds, int stored) { }
            for (Send send : List.of(
                new Send("--error SYSTEM_BUSY --count 3", false, 0),
                new Send("--error SYSTEM_ERROR --count 2", true, 1),
                new Send("--error SLAVE_NOT_AVAILABLE --count 3", false, isGrpc ? 3 : 1),
                new Send("--delay 1s --count 1", true, 1),
                // The remoting client has one timeout for all attempts.
                new Send("--lose-response --count 1", isGrpc, isGrpc ? 2 : 1),
                new Send("--close --count 1", true, 1))) {
                run.accept(client + " send " + send.fault + ": it " + (send.succeeds ? "succeeds" : "fails") + ", the id is stored " + send.stored + "x",
                    () -> send(client, send.fault, send.succeeds, send.stored));
            }
            for (String fault : List.of("--error SYSTEM_ERROR", "--lose-response", "--close", "--delay 1s")) {
                run.accept(client + " route " + fault + ": the query " + (fault.startsWith("--delay") ? "is late" : "fails"), () -> route(client, fault));
            }
        }
        for (String fault : List.of("--error SYSTEM_ERROR", "--close", "--lose-response", "--delay 1s")) {
            boolean counts = fault.startsWith("--lose") || fault.startsWith("--delay");
            String result = counts ? ": the id is consumed" : ": the id comes again";
            run.accept("GRPC ack " + fault + result, () -> acknowledge(fault, counts));
            // A pull carries the offset too, so only a refusal keeps it from the broker.
            boolean commits = !fault.startsWith("--error");
            run.accept("REMOTING ack " + fault + (commits ? ": the id is consumed" : ": the id comes again"), () -> commit(fault, commits));
        }
    }

    private static void send(Client client, String fault, boolean succeeds, int times) throws Exception {
        String topic = topic();
        Callable<String> producer = client.producer(topic);
        add("send", topic, fault);
        long began = System.nanoTime();
        String id = succeeds ? producer.call() : null;
        require(succeeds || fails(producer::call), "the send fails");
        requireDelay(fault, began);
        List<String> stored = rmq("consume " + topic + " -f %m --exactly " + times + " --within 1s");
        equal(Collections.nCopies(times, id == null && times > 0 ? stored.getFirst() : id), stored, "stored ids");
        requireStruck(topic);
    }

    private static void deliver(Client client, String fault, int times) throws Exception {
        String topic = topic();
        Callable<String> producer = client.producer(topic);
        List<String> ids = new CopyOnWriteArrayList<>();
        client.listen(topic, ids::add);
        String first = producer.call();
        until("the consumer has started", () -> ids.remove(first));

        add("deliver", topic, fault + " --count 1");
        long began = System.nanoTime();
        String id = producer.call();
        until("the message arrives", () -> Collections.frequency(ids, id) >= times);
        requireDelay(fault, began);
        rmq("group lag " + topic + " --wait 80s --max-dead-letters 0");
        // The first message can come again if the connection was closed before its acknowledgement.
        equal(times, Collections.frequency(ids, id), "deliveries");
        requireStruck(topic);
    }

    private static void route(Client client, String fault) throws Exception {
        String topic = topic();
        add("route", topic, fault);
        long began = System.nanoTime();
        equal(!fault.startsWith("--delay"), fails(() -> client.producer(topic)), "failure");
        requireDelay(fault, began);
        requireStruck(topic);
        rmq("fault clear --topic " + topic);
        String id = client.producer(topic).call();
        equal(List.of(id), rmq("consume " + topic + " -f %m --count 1 --within 10s"), "stored ids");
    }

    private static void acknowledge(String fault, boolean counts) throws Exception {
        String topic = topic();
        SimpleConsumer consumer = simple(topic);
        String id = Client.GRPC.producer(topic).call();
        MessageView message = receive(consumer, Duration.ofSeconds(10));
        add("ack", topic, fault + " --count 1");
        long began = System.nanoTime();
        equal(!fault.startsWith("--delay"), fails(() -> consumer.ack(message)), "failure");
        requireDelay(fault, began);
        if (counts) {
            rmq("group lag " + topic + " --wait 5s");
        } else {
            equal(id, receive(consumer, Duration.ofSeconds(10)).getMessageId().toString(), "repeated id");
        }
        requireStruck(topic);
    }

    private static void commit(String fault, boolean commits) throws Exception {
        String topic = topic();
        Callable<String> producer = Client.REMOTING.producer(topic);
        List<String> ids = new CopyOnWriteArrayList<>();
        AutoCloseable consumer = Client.REMOTING.listen(topic, ids::add);
        producer.call();
        rmq("group lag " + topic + " --wait 60s");
        add("ack", topic, fault + (commits ? " --count 1" : ""));
        String id = producer.call();
        until("the message arrives", () -> ids.contains(id));
        if (commits) {
            rmq("group lag " + topic + " --wait 60s");
        }
        consumer.close();
        requireStruck(topic);
        rmq("fault clear --topic " + topic);
        equal(commits ? List.of() : List.of(id), rmq("consume " + topic + " -g " + topic + " -f %m --exit-at-end --no-commit"), "unconsumed ids");
    }

    private static void retry(Client client) throws Exception {
        String topic = topic();
        List<String> ids = new CopyOnWriteArrayList<>();
        client.listen(topic, id -> ids.add(id) && ids.size() > 6);
        String id = client.producer(topic).call();
        // Without fast-forwards, six retries take more than five minutes.
        until("the sixth retry arrives", () -> !rmq("fast-forward 10m").isEmpty() && ids.size() > 6);
        equal(Collections.nCopies(7, id), ids, "deliveries");
    }

    private static void invisible() throws Exception {
        String topic = topic();
        SimpleConsumer consumer = simple(topic);
        String id = Client.GRPC.producer(topic).call();
        receive(consumer, Duration.ofHours(1));
        rmq("fast-forward 50m");
        equal(List.of(), consumer.receive(1, Duration.ofHours(1)), "messages before their time");
        rmq("fast-forward 10m");
        equal(id, receive(consumer, Duration.ofHours(1)).getMessageId().toString(), "repeated id");
    }

    private static SimpleConsumer simple(String topic) throws Exception {
        return SDK.newSimpleConsumerBuilder().setClientConfiguration(configuration()).setConsumerGroup(topic)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setAwaitDuration(Duration.ofSeconds(5)).build();
    }

    private static MessageView receive(SimpleConsumer consumer, Duration invisible) throws Exception {
        List<MessageView> messages = new ArrayList<>();
        until("a message arrives", () -> messages.addAll(consumer.receive(1, invisible)));
        return messages.getFirst();
    }

    private static ClientConfiguration configuration() {
        return ClientConfiguration.newBuilder().setEndpoints(System.getenv("RMQ_GRPC_ENDPOINT")).enableSsl(false).build();
    }

    private static boolean fails(Check.Body body) {
        try {
            body.run();
            return false;
        } catch (Throwable expected) {
            return true;
        }
    }

    private static void requireDelay(String fault, long began) {
        require(!fault.startsWith("--delay") || System.nanoTime() - began >= DELAY.toNanos(), "the response is late");
    }

    private static void requireStruck(String topic) throws Exception {
        until("the fault has struck", () -> rmq("fault list -o csv --columns TOPIC,STRUCK").stream().anyMatch(row -> row.matches(topic + ",[1-9].*")));
    }

    private static void add(String requests, String topic, String fault) throws Exception {
        rmq("fault add " + requests + " --topic " + topic + " " + fault);
    }

    private static String newName() {
        return "faults" + NAMES.incrementAndGet();
    }

    /** Creates a topic, and a consumer group of the same name. */
    private static String topic() throws Exception {
        String name = newName();
        rmq("topic create " + name + " --queues 1");
        rmq("group create " + name);
        return name;
    }

    /** Runs a command, and returns the lines of its standard output. */
    private static List<String> rmq(String line) throws Exception {
        List<String> words = new ArrayList<>(List.of(System.getenv("RMQ")));
        words.addAll(List.of(line.split(" ")));
        Process process = new ProcessBuilder(words).start();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8);
        String errors = new String(process.getErrorStream().readAllBytes(), UTF_8);
        require(process.waitFor() == 0, "rmq " + line + ": " + errors);
        return output.lines().toList();
    }
}
