import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * The clients of procedures.py. Arguments: TOPIC {short|default}, which selects the timers of the remoting clients.
 * Runs a command for each line of its input, and prints a line for each message that was acknowledged or received.
 */
public final class Clients {
    private static final int SHORT_TIMER_MS = 2000;
    private static final int SEND_PAUSE_MS = 250;
    private static final Map<String, AutoCloseable> CONSUMERS = new HashMap<>();
    private static final AtomicInteger SENDS = new AtomicInteger();
    private static String topic;
    private static boolean hasShortTimers;
    private static String nameServer;
    private static String endpoints;
    private static DefaultMQProducer producer;
    private static boolean isFlowing;

    public static void main(String[] args) {
        topic = args[0];
        hasShortTimers = args[1].equals("short");
        if (hasShortTimers) {
            System.setProperty("rocketmq.client.rebalance.waitInterval", Integer.toString(2 * SHORT_TIMER_MS));
        }
        new Thread(Clients::keepSending).start();

        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try {
            for (String line; (line = input.readLine()) != null; ) {
                execute(line.split(" "));
                System.out.println("done");
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void execute(String[] words) throws Exception {
        switch (words[0]) {
            case "connect" -> connect(words[1], words[2]);
            case "flow" -> setFlowing(words[1].equals("on"));
            case "send" -> sendUntilAcknowledged(words[1], Integer.parseInt(words[2]), Integer.parseInt(words[3]));
            case "start" -> CONSUMERS.put(words[1], consumer(words[1], words[2], words[3]));
            case "stop" -> CONSUMERS.remove(words[1]).close();
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    /** Selects the cluster for the producer, and for consumers that start later. */
    private static synchronized void connect(String newNameServer, String newEndpoints) throws Exception {
        nameServer = newNameServer;
        endpoints = newEndpoints;
        if (producer != null) {
            producer.shutdown();
        }
        producer = new DefaultMQProducer("producer");
        configure(producer, "producer");
        producer.start();
    }

    private static void configure(ClientConfig client, String name) {
        client.setNamesrvAddr(nameServer);
        client.setInstanceName(name);
        // The first request of a new JVM includes the time to load its classes.
        client.setMqClientApiTimeout(30_000);
        if (hasShortTimers) {
            client.setPollNameServerInterval(SHORT_TIMER_MS);
            client.setHeartbeatBrokerInterval(2 * SHORT_TIMER_MS);
            client.setPersistConsumerOffsetInterval(SHORT_TIMER_MS / 2);
        }
    }

    private static synchronized void setFlowing(boolean flows) {
        isFlowing = flows;
    }

    private static void keepSending() {
        while (true) {
            sendIfFlowing();
            pause();
        }
    }

    private static synchronized void sendIfFlowing() {
        if (isFlowing) {
            send("steady", 0);
        }
    }

    private static void sendUntilAcknowledged(String label, int queueId, int count) {
        for (int sent = 0; sent < count; sent++) {
            while (!send(label, queueId)) {
                pause();
            }
        }
    }

    /** Sends one message to the queue with this id. If several brokers have such a queue, they take turns. */
    private static boolean send(String label, int queueId) {
        try {
            var message = new Message(topic, label.getBytes(StandardCharsets.UTF_8));
            SendResult result = producer.send(message, (queues, own, argument) -> select(queues, queueId), null);
            if (result.getSendStatus() == SendStatus.SEND_OK) {
                System.out.println("sent " + label + " " + result.getMsgId());
                return true;
            }
            System.out.println("failed " + result.getSendStatus());
        } catch (Exception error) {
            System.out.println("failed " + error.toString().replace('\n', ' '));
        }
        return false;
    }

    private static MessageQueue select(List<MessageQueue> queues, int queueId) {
        List<MessageQueue> matching = queues.stream().filter(queue -> queue.getQueueId() == queueId).toList();
        return matching.get(SENDS.getAndIncrement() % matching.size());
    }

    private static AutoCloseable consumer(String group, String kind, String subscribed) throws Exception {
        return switch (kind) {
            case "grpc" -> grpcConsumer(group, subscribed);
            case "lite-pull" -> litePullConsumer(group, subscribed);
            default -> pushConsumer(group, kind, subscribed);
        };
    }

    private static AutoCloseable grpcConsumer(String group, String subscribed) throws Exception {
        return ClientServiceProvider.loadService().newPushConsumerBuilder()
            .setClientConfiguration(ClientConfiguration.newBuilder().setEndpoints(endpoints).enableSsl(false).build())
            .setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(subscribed, FilterExpression.SUB_ALL))
            .setConsumptionThreadCount(1)
            .setMessageListener(message -> {
                System.out.println("got " + group + " " + message.getMessageId());
                return ConsumeResult.SUCCESS;
            })
            .build();
    }

    private static AutoCloseable litePullConsumer(String group, String subscribed) throws Exception {
        var consumer = new DefaultLitePullConsumer(group);
        configure(consumer, group);
        if (hasShortTimers) {
            consumer.setAutoCommitIntervalMillis(SHORT_TIMER_MS / 2);
        }
        consumer.subscribe(subscribed, "*");
        consumer.start();

        var isStopped = new AtomicBoolean();
        var polling = new Thread(() -> {
            while (!isStopped.get()) {
                receive(group, consumer.poll(500));
            }
        });
        polling.start();
        return () -> {
            isStopped.set(true);
            polling.join();
            consumer.shutdown();
        };
    }

    private static AutoCloseable pushConsumer(String group, String kind, String subscribed) throws Exception {
        var consumer = new DefaultMQPushConsumer(group);
        configure(consumer, group);
        consumer.setConsumeThreadMin(1);
        consumer.setConsumeThreadMax(1);
        consumer.setAwaitTerminationMillisWhenShutdown(5000);
        if (kind.equals("broadcast")) {
            setBroadcasting(consumer);
        }
        if (kind.equals("from-first")) {
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        }
        consumer.subscribe(subscribed, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            receive(group, messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        return consumer::shutdown;
    }

    /** The clients 4 and 5 have MessageModel in different packages. */
    private static void setBroadcasting(DefaultMQPushConsumer consumer) throws Exception {
        Method setter = Arrays.stream(consumer.getClass().getMethods())
            .filter(method -> method.getName().equals("setMessageModel"))
            .findFirst()
            .orElseThrow();
        setter.invoke(consumer, setter.getParameterTypes()[0].getField("BROADCASTING").get(null));
    }

    private static void receive(String group, List<MessageExt> messages) {
        messages.forEach(message -> System.out.println("got " + group + " " + message.getMsgId()));
    }

    private static void pause() {
        LockSupport.parkNanos(SEND_PAUSE_MS * 1_000_000L);
    }
}
