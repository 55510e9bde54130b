import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;

/**
 * The applications of growing.py. Arguments: NAMESRV GRPC_ENDPOINT. Runs a command for each line of its input,
 * and prints a line for each message that it has sent or received. The body of a message is its number.
 */
public final class Growing {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final int KEYS = 8;
    private static final String SQL = "parity = 'even'";
    private static final Map<String, AutoCloseable> CONSUMERS = new ConcurrentHashMap<>();
    /** The milliseconds that a member needs for a message. */
    private static final Map<String, Integer> PACES = new ConcurrentHashMap<>();
    private static final Set<String> PAUSED_TOPICS = ConcurrentHashMap.newKeySet();
    private static String nameServer;
    private static ClientConfiguration configuration;

    private interface Sender {
        /** Returns the id of the message. */
        String send(int number) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        nameServer = args[0];
        configuration = ClientConfiguration.newBuilder().setEndpoints(args[1]).build();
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
            case "send" -> keepSending(words[1], words[2].startsWith("grpc") ? grpcSender(words[1], words[2]) : sender(words[1], words[2]));
            case "pause" -> PAUSED_TOPICS.add(words[1]);
            case "resume" -> PAUSED_TOPICS.remove(words[1]);
            case "start" -> CONSUMERS.put(words[1], consumer(words[1], words[2], words[3], Set.of(words[4].split(","))));
            case "stop" -> CONSUMERS.remove(words[1]).close();
            case "pace" -> PACES.put(words[1], Integer.parseInt(words[2]));
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    private static void keepSending(String topic, Sender sender) {
        new Thread(() -> {
            for (int number = 0; ; number++) {
                sleep(50);
                if (PAUSED_TOPICS.contains(topic)) {
                    continue;
                }
                try {
                    System.out.println("sent " + topic + " " + sender.send(number) + " " + number);
                } catch (Exception error) {
                    System.out.println("failed " + topic + " " + error.toString().replace('\n', ' '));
                }
            }
        }).start();
    }

    private static Sender sender(String topic, String kind) throws Exception {
        var producer = new TransactionMQProducer("of-" + topic);
        producer.setNamesrvAddr(nameServer);
        producer.setInstanceName("of-" + topic);
        // The producers find a new broker before the consumers do.
        producer.setPollNameServerInterval(1000);
        producer.setTransactionListener(new Transactions());
        producer.start();
        return number -> {
            var message = new Message(topic, body(number));
            message.putUserProperty("parity", parity(number));
            var result = switch (kind) {
                case "ordered" -> producer.send(message, (queues, own, key) -> queues.get(number % KEYS % queues.size()), null);
                case "transaction" -> producer.sendMessageInTransaction(message, number);
                default -> producer.send(message);
            };
            return result.getMsgId();
        };
    }

    /** Rolls odd numbers back. Leaves every other even number to the check of the broker. */
    private static final class Transactions implements TransactionListener {
        @Override
        public LocalTransactionState executeLocalTransaction(Message message, Object number) {
            return (Integer) number % 4 == 0 ? LocalTransactionState.UNKNOW : decide(message);
        }

        @Override
        public LocalTransactionState checkLocalTransaction(MessageExt message) {
            return decide(message);
        }

        private LocalTransactionState decide(Message message) {
            boolean isEven = "even".equals(message.getUserProperty("parity"));
            return isEven ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
        }
    }

    private static Sender grpcSender(String topic, String kind) throws Exception {
        var producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic)
            .setTransactionChecker(message ->
                "even".equals(message.getProperties().get("parity")) ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK)
            .build();
        return number -> {
            var message = PROVIDER.newMessageBuilder().setTopic(topic).setBody(body(number)).addProperty("parity", parity(number));
            if (kind.equals("grpc-ordered")) {
                message.setMessageGroup("key" + number % KEYS);
            } else if (kind.equals("grpc-lite")) {
                message.setLiteTopic("key" + number % KEYS);
            }
            if (!kind.equals("grpc-transaction")) {
                return producer.send(message.build()).getMessageId().toString();
            }
            var transaction = producer.beginTransaction();
            String id = producer.send(message.build(), transaction).getMessageId().toString();
            if (number % 2 == 1) {
                transaction.rollback();
            } else if (number % 4 != 0) {
                transaction.commit();
            }
            return id;
        };
    }

    private static AutoCloseable consumer(String member, String group, String topic, Set<String> traits) throws Exception {
        if (traits.contains("lite")) {
            var consumer = PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
                .bindTopic(topic).setMessageListener(message -> receive(member, message)).build();
            for (int key = 0; key < KEYS; key++) {
                consumer.subscribeLite("key" + key);
            }
            return consumer;
        }
        if (traits.contains("grpc")) {
            var filter = traits.contains("sql") ? new FilterExpression(SQL, FilterExpressionType.SQL92) : FilterExpression.SUB_ALL;
            return PROVIDER.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
                .setSubscriptionExpressions(Map.of(topic, filter)).setMessageListener(message -> receive(member, message)).build();
        }
        return traits.contains("poll") ? pollingConsumer(member, group, topic) : pushConsumer(member, group, topic, traits);
    }

    private static AutoCloseable pushConsumer(String member, String group, String topic, Set<String> traits) throws Exception {
        var consumer = new DefaultMQPushConsumer(group);
        consumer.setNamesrvAddr(nameServer);
        consumer.setInstanceName(member);
        consumer.setConsumeThreadMin(1);
        consumer.setConsumeThreadMax(1);
        consumer.setPullThresholdForQueue(20);
        consumer.setPullBatchSize(8);
        consumer.setAwaitTerminationMillisWhenShutdown(5000);
        consumer.setClientRebalance(!traits.contains("pop"));
        consumer.setMessageModel(traits.contains("broadcast") ? MessageModel.BROADCASTING : MessageModel.CLUSTERING);
        if (traits.contains("first")) {
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        }
        consumer.subscribe(topic, traits.contains("sql") ? MessageSelector.bySql(SQL) : MessageSelector.byTag("*"));
        if (traits.contains("ordered")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                receive(member, messages);
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                receive(member, messages);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        consumer.start();
        return consumer::shutdown;
    }

    private static AutoCloseable pollingConsumer(String member, String group, String topic) throws Exception {
        var consumer = new DefaultLitePullConsumer(group);
        consumer.setNamesrvAddr(nameServer);
        consumer.setInstanceName(member);
        consumer.subscribe(topic, "*");
        consumer.start();
        var isStopped = new AtomicBoolean();
        new Thread(() -> {
            while (!isStopped.get()) {
                receive(member, consumer.poll(200));
            }
            consumer.shutdown();
        }).start();
        return () -> isStopped.set(true);
    }

    private static void receive(String member, List<MessageExt> messages) {
        messages.forEach(message -> receive(member, message.getMsgId(), message.getTopic()));
    }

    private static ConsumeResult receive(String member, MessageView message) {
        receive(member, message.getMessageId().toString(), message.getTopic());
        return ConsumeResult.SUCCESS;
    }

    private static void receive(String member, String id, String topic) {
        sleep(PACES.getOrDefault(member, 0));
        System.out.println("got " + member + " " + id + " " + topic);
    }

    private static void sleep(int milliseconds) {
        LockSupport.parkNanos(milliseconds * 1_000_000L);
    }

    private static String parity(int number) {
        return number % 2 == 0 ? "even" : "odd";
    }

    private static byte[] body(int number) {
        return Integer.toString(number).getBytes(StandardCharsets.UTF_8);
    }
}
