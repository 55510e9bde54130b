import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Producers and push consumers of both Java clients, for growing.sh. Arguments: NAMESRV GRPC_ENDPOINTS ACCESS_KEY SECRET_KEY.
 * Reads the commands "leave", "pause", "resume" and "finish" from standard input.
 */
public class Growing {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    static final long WEEK_MS = 7 * 86_400_000L;
    static final int KEYS = 8;
    static final Map<String, Set<Integer>> SENT = new ConcurrentHashMap<>();
    static final AtomicInteger FAILED = new AtomicInteger();
    static String nameServer;
    static AclClientRPCHook signer;
    static ClientConfiguration configuration;
    static volatile boolean isPaused;
    static volatile boolean isFinished;

    interface Sender {
        void send(int number) throws Exception;
    }

    /** A consumer group. Its name ends with 4 if it uses the remoting client, and with 5 for gRPC. */
    static class Group {
        final String name;
        final String topic;
        final Set<Integer> received = ConcurrentHashMap.newKeySet();
        final int[] newest = new int[KEYS];
        int repeats;
        int misplaced;
        AutoCloseable consumer;

        Group(String name, String topic) {
            this.name = name;
            this.topic = topic;
        }

        synchronized void receive(String from, String body) {
            int number = Integer.parseInt(body);
            boolean isOvertaken = topic.startsWith("ordered") && number < newest[number % KEYS];
            if (!received.add(number)) {
                repeats++;
            } else if (isOvertaken || !from.equals(topic)) {
                misplaced++;
            }
            newest[number % KEYS] = Math.max(number, newest[number % KEYS]);
        }

        void receive(List<MessageExt> messages) {
            messages.forEach(own -> receive(own.getTopic(), new String(own.getBody(), StandardCharsets.UTF_8)));
        }

        long lost() {
            return SENT.get(topic).stream().filter(number -> !received.contains(number)).count();
        }

        void start() throws Exception {
            consumer = name.endsWith("4") ? remoting() : grpc();
        }

        AutoCloseable remoting() throws Exception {
            var own = new DefaultMQPushConsumer(name, signer, new AllocateMessageQueueAveragely());
            own.setNamesrvAddr(nameServer);
            own.subscribe(topic, "*");
            if (topic.startsWith("ordered")) {
                own.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                    receive(messages);
                    return ConsumeOrderlyStatus.SUCCESS;
                });
            } else {
                own.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                    receive(messages);
                    return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
                });
            }
            own.start();
            return own::shutdown;
        }

        AutoCloseable grpc() throws Exception {
            return PROVIDER.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(name)
                .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
                .setMessageListener(message -> {
                    receive(message.getTopic(), StandardCharsets.UTF_8.decode(message.getBody()).toString());
                    return ConsumeResult.SUCCESS;
                }).build();
        }
    }

    public static void main(String[] args) {
        try {
            nameServer = args[0];
            signer = new AclClientRPCHook(new SessionCredentials(args[2], args[3]));
            configuration = ClientConfiguration.newBuilder().setEndpoints(args[1])
                .setCredentialProvider(new StaticSessionCredentialsProvider(args[2], args[3])).build();
            System.exit(run() ? 0 : 1);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static boolean run() throws Exception {
        List<Group> offline = List.of(new Group("offline4", "plain5"), new Group("offline5", "plain4"));
        List<Group> groups = new ArrayList<>(offline);
        for (String topic : List.of("plain4", "plain5", "ordered4", "ordered5", "soon5")) {
            groups.add(new Group(topic, topic));
        }
        for (Group group : groups) {
            group.start();
        }
        startProducers();
        System.out.println("started");
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String command; (command = commands.readLine()) != null && !command.equals("finish"); ) {
            isPaused = command.equals("pause");
            for (Group group : command.equals("leave") ? offline : List.<Group>of()) {
                group.consumer.close();
            }
        }
        isFinished = true;
        for (Group group : offline) {
            group.start();
        }
        for (int second = 0; second < 150 && groups.stream().anyMatch(group -> group.lost() > 0); second++) {
            Thread.sleep(1000);
        }
        for (Group group : groups) {
            System.out.printf("%s: sent %d lost %d reordered %d repeated %d%n",
                group.name, SENT.get(group.topic).size(), group.lost(), group.misplaced, group.repeats);
        }
        System.out.printf("failed sends: %d%ntimers: %d%n", FAILED.get(), SENT.get("week5").size());
        return FAILED.get() == 0 && groups.stream().allMatch(group -> group.lost() == 0 && group.misplaced == 0);
    }

    static void startProducers() throws Exception {
        var remoting = new DefaultMQProducer("growing", signer);
        remoting.setNamesrvAddr(nameServer);
        remoting.start();
        keepSending("plain4", 10, number -> remoting.send(new Message("plain4", body(number))));
        keepSending("ordered4", 20, number ->
            remoting.send(new Message("ordered4", body(number)), (queues, m, key) -> queues.get(number % KEYS % queues.size()), null));
        var grpc = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).build();
        for (String topic : List.of("plain5", "ordered5", "soon5", "week5")) {
            keepSending(topic, topic.equals("plain5") ? 10 : 50, number -> {
                var message = PROVIDER.newMessageBuilder().setTopic(topic).setBody(body(number));
                switch (topic) {
                    case "ordered5" -> message.setMessageGroup("key" + number % KEYS);
                    case "soon5" -> message.setDeliveryTimestamp(System.currentTimeMillis() + 50_000);
                    case "week5" -> message.setDeliveryTimestamp(System.currentTimeMillis() + WEEK_MS);
                    default -> { }
                }
                grpc.send(message.build());
            });
        }
    }

    static void keepSending(String topic, int pauseMs, Sender sender) {
        Set<Integer> sent = SENT.computeIfAbsent(topic, name -> ConcurrentHashMap.newKeySet());
        new Thread(() -> {
            for (int number = 0; !isFinished; number++) {
                try {
                    if (!isPaused || !topic.startsWith("ordered")) {
                        sender.send(number);
                        sent.add(number);
                    }
                    Thread.sleep(pauseMs);
                } catch (Exception error) {
                    FAILED.incrementAndGet();
                    System.err.println(topic + " " + error);
                }
            }
        }).start();
    }

    static byte[] body(int number) {
        return Integer.toString(number).getBytes(StandardCharsets.UTF_8);
    }
}
