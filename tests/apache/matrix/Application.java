import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * Producers and consumers that compile against the client of every release since 4.2.0.
 *
 * <p>Arguments: NAMESRV [ACCESS_KEY SECRET_KEY]. Each line of the input is a command, and gets a line "done ...".
 * Consumers print "received GROUP ID". application.py writes the commands.
 */
@SuppressWarnings("deprecation")
public class Application {
    static final int STRAIGHT_TO_DEAD_LETTERS = -1;

    static String nameServer;
    static RPCHook signer;
    static DefaultMQProducer producer;
    static DefaultMQPullConsumer rejecter;

    public static void main(String[] arguments) {
        try {
            start(arguments);
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                System.out.println("done " + execute(line.split(" ")));
            }
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    static void start(String[] arguments) throws Exception {
        nameServer = arguments[0];
        if (arguments.length > 1) {
            signer = signer(arguments[1], arguments[2]);
        }
        producer = configured(tracingProducer("shop"));
        producer.setSendMsgTimeout(20_000);
        producer.start();
        rejecter = configured(new DefaultMQPullConsumer("rejecter", signer));
        rejecter.start();
    }

    static String execute(String[] words) throws Exception {
        switch (words[0]) {
            case "send":
                MessageQueue queue = new MessageQueue(words[1], words[2], Integer.parseInt(words[3]));
                return send(queue, Integer.parseInt(words[4]), Integer.parseInt(words[5]));
            case "reject":
                reject(words[1], words[2], words[3], words[4]);
                return "";
            case "listen":
                listen(words[1], words[2]);
                return "";
            default:
                throw new IllegalArgumentException(words[0]);
        }
    }

    static String send(MessageQueue queue, int number, int delayLevel) throws Exception {
        String body = String.format("{\"id\":\"order-%d\",\"amount\":%d}", number, number);
        String tag = number % 2 == 0 ? "Even" : "Odd";
        Message message = new Message(queue.getTopic(), tag, "key-" + number, body.getBytes());
        message.putUserProperty("amount", String.valueOf(number));
        if (delayLevel > 0) {
            message.setDelayTimeLevel(delayLevel);
        }
        SendResult result = producer.send(message, queue);
        return result.getMsgId() + " " + result.getOffsetMsgId();
    }

    static void reject(String group, String topic, String broker, String offsetId) throws Exception {
        MessageExt message = new MessageExt();
        message.setTopic(topic);
        message.setMsgId(offsetId);
        message.setCommitLogOffset(MessageDecoder.decodeMessageId(offsetId).getOffset());
        // This request makes the consumer look up the address of the broker.
        rejecter.maxOffset(new MessageQueue(topic, broker, 0));
        rejecter.sendMessageBack(message, STRAIGHT_TO_DEAD_LETTERS, broker, group);
    }

    static void listen(String group, String topic) throws Exception {
        DefaultMQPushConsumer consumer = configured(new DefaultMQPushConsumer(group, signer, new AllocateMessageQueueAveragely()));
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> System.out.println("received " + group + " " + message.getProperty("UNIQ_KEY")));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    static <Client extends ClientConfig> Client configured(Client client) {
        client.setNamesrvAddr(nameServer);
        client.setClientIP("127.0.0.1");
        client.setInstanceName("application");
        client.setPersistConsumerOffsetInterval(1000);
        return client;
    }

    /** Clients before 4.4.0 have no traces, and get an ordinary producer. */
    static DefaultMQProducer tracingProducer(String group) throws Exception {
        try {
            return DefaultMQProducer.class.getConstructor(String.class, RPCHook.class, boolean.class, String.class)
                .newInstance(group, signer, true, null);
        } catch (NoSuchMethodException absent) {
            return new DefaultMQProducer(group, signer);
        }
    }

    /** Uses reflection because clients before 4.4.0 lack these classes. */
    static RPCHook signer(String accessKey, String secretKey) throws Exception {
        Class<?> credentials = Class.forName("org.apache.rocketmq.acl.common.SessionCredentials");
        Class<?> hook = Class.forName("org.apache.rocketmq.acl.common.AclClientRPCHook");
        Object account = credentials.getConstructor(String.class, String.class).newInstance(accessKey, secretKey);
        return (RPCHook) hook.getConstructor(credentials).newInstance(account);
    }
}
