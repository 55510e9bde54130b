import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.store.OffsetStore;
import org.apache.rocketmq.client.consumer.store.ReadOffsetType;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** One turn with light queues: checks the messages and offsets of earlier turns, and adds its own. */
@SuppressWarnings("deprecation")
public class LightQueues {
    static final int PER_TURN = 40;
    static final String ALL = "%LMQ%Devices%+%";
    static final String EVEN = "%LMQ%Devices%even%";

    static void expect(Object expected, Object found, String what) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError(what + ": expected " + expected + ", found " + found);
        }
    }

    static MessageQueue queue(String topic) {
        return new MessageQueue(topic, "broker-a", 0);
    }

    static DefaultMQPullConsumer consumer(String names, String topic, String group) throws Exception {
        DefaultMQPullConsumer consumer = new DefaultMQPullConsumer(group);
        consumer.setNamesrvAddr(names);
        consumer.start();
        // Light queues have no route, so the client learns the broker from that of the topic.
        consumer.fetchSubscribeMessageQueues(topic);
        consumer.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory().updateTopicRouteInfoFromNameServer(topic);
        return consumer;
    }

    static List<Integer> read(DefaultMQPullConsumer consumer, String name) throws Exception {
        List<Integer> numbers = new ArrayList<>();
        for (PullResult result; (result = consumer.pull(queue(name), "paid", numbers.size(), 32)).getPullStatus() == PullStatus.FOUND; ) {
            for (MessageExt message : result.getMsgFoundList()) {
                int index = Arrays.asList(message.getProperty("INNER_MULTI_DISPATCH").split(",")).indexOf(name);
                expect(numbers.size(), Integer.parseInt(message.getProperty("INNER_MULTI_QUEUE_OFFSET").split(",")[index]), "offset");
                numbers.add(Integer.parseInt(new String(message.getBody())));
            }
        }
        return numbers;
    }

    static void send(DefaultMQProducer producer, String topic, int number) throws Exception {
        Message message = new Message(topic, "paid", String.valueOf(number).getBytes());
        message.putUserProperty("INNER_MULTI_DISPATCH", number % 2 == 0 ? EVEN + "," + ALL : ALL);
        producer.send(message, 20_000);
    }

    /** Each turn expects the number of the turn before, and stores its own. */
    static void advance(DefaultMQPullConsumer consumer, String topic, int turn) throws Exception {
        OffsetStore offsets = consumer.getOffsetStore();
        expect((long) turn, Math.max(0, offsets.readOffset(queue(topic), ReadOffsetType.READ_FROM_STORE)), "offset in " + topic);
        offsets.updateConsumeOffsetToBroker(queue(topic), turn + 1, false);
        offsets.removeOffset(queue(topic));
    }

    static void play(String names, String topic, int turn) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer("gateway");
        producer.setNamesrvAddr(names);
        producer.start();
        DefaultMQPullConsumer device = consumer(names, topic, "%LMQ%device");
        DefaultMQPullConsumer service = consumer(names, topic, "service");
        int end = (turn + 1) * PER_TURN;
        for (int number = turn * PER_TURN; number < end - 1; number++) {
            send(producer, topic, number);
        }
        CompletableFuture<PullResult> held = CompletableFuture.supplyAsync(() -> {
            try {
                return device.pullBlockIfNotFound(queue(ALL), "*", end - 1, 32);
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        });
        Thread.sleep(1000);
        send(producer, topic, end - 1);
        expect((long) end, held.get().getNextBeginOffset(), "held pull");

        List<Integer> all = new ArrayList<>();
        for (int number = 0; number < end; number++) {
            all.add(number);
        }
        expect(all, read(device, ALL), ALL);
        all.removeIf(number -> number % 2 == 1);
        expect(all, read(service, EVEN), EVEN);
        expect(0L, device.minOffset(queue(EVEN)), "first offset");
        expect(end / 2L, device.maxOffset(queue(EVEN)), "end");
        expect(PullStatus.NO_NEW_MSG, device.pull(queue("%LMQ%unused"), "*", 0, 32).getPullStatus(), "a queue without messages");
        advance(device, ALL, turn);
        advance(service, EVEN, turn);
        advance(service, topic, turn);
    }

    public static void main(String[] arguments) {
        try {
            play(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
            System.exit(0);
        } catch (Exception | AssertionError error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
