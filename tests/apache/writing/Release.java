import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.broker.BrokerStartup;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * The name server, the broker and a consumer of one release, in one JVM. Compiled once, it runs with every release since 4.2.0.
 *
 * <p>Arguments: NAMESRV_ADDRESS BROKER_FILE [NAMESRV_FILE]. Each line of the input is a command. Its answer is a line
 * for each message, and then the line "done". release.py writes the commands. Texts and bodies are in Base64.
 */
@SuppressWarnings("deprecation")
public class Release {
    static final int PAGE = 32;

    static DefaultMQPullConsumer consumer;

    public static void main(String[] arguments) {
        PrintStream answers = System.out;
        // The servers print to standard output too.
        System.setOut(System.err);
        try {
            start(arguments);
            answers.println("done");
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                for (MessageExt message : execute(line.split(" "))) {
                    answers.println(describe(message));
                }
                answers.println("done");
            }
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    static void start(String[] arguments) throws Exception {
        if (arguments.length > 2) {
            // Some releases have no jar with this class.
            Class<?> nameServer = Class.forName("org.apache.rocketmq.namesrv.NamesrvStartup");
            nameServer.getMethod("main", String[].class).invoke(null, (Object) new String[] {"-c", arguments[2]});
        }
        BrokerStartup.main(new String[] {"-c", arguments[1]});

        consumer = new DefaultMQPullConsumer("reader");
        consumer.setNamesrvAddr(arguments[0]);
        consumer.setClientIP("127.0.0.1");
        consumer.start();
    }

    static List<MessageExt> execute(String[] words) throws Exception {
        switch (words[0]) {
            case "pull":
                return pull(new MessageQueue(words[1], "broker-a", Integer.parseInt(words[2])), decode(words[3]));
            case "query":
                return query(words[1], decode(words[2]));
            default:
                throw new IllegalArgumentException(words[0]);
        }
    }

    static List<MessageExt> pull(MessageQueue queue, String subscription) throws Exception {
        List<MessageExt> messages = new ArrayList<>();
        long offset = 0;
        while (true) {
            PullResult result = consumer.pull(queue, subscription, offset, PAGE);
            if (result.getPullStatus() == PullStatus.FOUND) {
                messages.addAll(result.getMsgFoundList());
            }
            offset = result.getNextBeginOffset();
            if (offset >= result.getMaxOffset()) {
                return messages;
            }
        }
    }

    static List<MessageExt> query(String topic, String key) throws Exception {
        try {
            return consumer.queryMessage(topic, key, PAGE, 0, Long.MAX_VALUE).getMessageList();
        } catch (MQClientException error) {
            if (!error.getMessage().contains("but no message")) {
                throw error;
            }
            return List.of();
        }
    }

    static String describe(MessageExt message) {
        List<Object> words = new ArrayList<>(List.of(message.getTopic(), message.getMsgId(), encode(message.getBody())));
        words.addAll(List.of(message.getQueueId(), message.getQueueOffset(), message.getFlag(), message.getReconsumeTimes()));
        words.addAll(List.of(message.getBornTimestamp(), message.getStoreTimestamp()));
        for (Map.Entry<String, String> property : message.getProperties().entrySet()) {
            words.add(encode(property.getKey().getBytes(StandardCharsets.UTF_8)));
            words.add(encode(property.getValue().getBytes(StandardCharsets.UTF_8)));
        }
        return String.join(" ", words.stream().map(String::valueOf).toList());
    }

    static String encode(byte[] bytes) {
        return Base64.getEncoder().encodeToString(bytes);
    }

    static String decode(String word) {
        return new String(Base64.getDecoder().decode(word), StandardCharsets.UTF_8);
    }
}
