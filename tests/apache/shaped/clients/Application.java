import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Executes the commands of application.py with the features of the Java SDK 5.0. Subclasses add those of later versions. */
public class Application {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    static final ClientConfiguration CONFIGURATION = ClientConfiguration.newBuilder().setEndpoints(System.getenv("ENDPOINTS")).build();
    static final Duration AWAIT = Duration.ofSeconds(5);
    static final Duration INVISIBLE = Duration.ofSeconds(15);
    static final int BATCH = 16;
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    volatile Producer producer;

    interface Call<T> {
        void accept(T argument) throws ClientException;
    }

    public static void main(String[] args) {
        new Application().serve();
    }

    void serve() {
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            List<String> words = List.of(input.nextLine().split(" "));
            THREADS.execute(() -> answer(words.get(0), words.get(1), words.subList(2, words.size())));
        }
        Runtime.getRuntime().halt(0);
    }

    private void answer(String number, String command, List<String> arguments) {
        try {
            execute(command, arguments);
            System.out.println("@done " + number);
        } catch (Exception error) {
            Throwable cause = error.getCause() == null ? error : error.getCause();
            System.out.println("@error " + number + " " + cause.getClass().getSimpleName() + ": " + cause.getMessage());
        }
    }

    void execute(String command, List<String> arguments) throws ClientException {
        switch (command) {
            case "producer" -> startProducer(arguments);
            case "push" -> startPush(arguments.get(0), arguments.subList(1, arguments.size()));
            case "simple" -> startSimple(arguments.get(0), arguments.get(1));
            case "normal" -> producer.send(message(arguments).build());
            case "fifo" -> producer.send(message(arguments).setMessageGroup(arguments.get(2)).build());
            case "delay" -> producer.send(message(arguments).setDeliveryTimestamp(Long.parseLong(arguments.get(2)) * 1000).build());
            case "open" -> producer.send(message(arguments).build(), producer.beginTransaction());
            case "committed" -> {
                Transaction transaction = producer.beginTransaction();
                producer.send(message(arguments).build(), transaction);
                transaction.commit();
            }
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
    }

    private void startProducer(List<String> topics) throws ClientException {
        producer = PROVIDER.newProducerBuilder().setClientConfiguration(CONFIGURATION).setTopics(topics.toArray(String[]::new))
            .setTransactionChecker(message -> TransactionResolution.COMMIT).build();
    }

    private static void startPush(String group, List<String> topics) throws ClientException {
        Map<String, FilterExpression> filters = new HashMap<>();
        topics.forEach(topic -> filters.put(topic, FilterExpression.SUB_ALL));
        PROVIDER.newPushConsumerBuilder().setClientConfiguration(CONFIGURATION).setConsumerGroup(group)
            .setSubscriptionExpressions(filters).setMessageListener(message -> report(group, message)).build();
    }

    private static void startSimple(String group, String topic) throws ClientException {
        SimpleConsumer consumer = PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(CONFIGURATION).setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setAwaitDuration(AWAIT).build();
        keepReceiving(group, () -> consumer.receive(BATCH, INVISIBLE), consumer::ack);
    }

    static void keepReceiving(String group, Callable<List<MessageView>> receive, Call<MessageView> acknowledge) {
        THREADS.submit(() -> {
            while (true) {
                try {
                    for (MessageView message : receive.call()) {
                        report(group, message);
                        acknowledge.accept(message);
                    }
                } catch (Exception error) {
                    System.out.println(group + ": " + error);
                    Thread.sleep(200);
                }
            }
        });
    }

    static MessageBuilder message(List<String> arguments) {
        return PROVIDER.newMessageBuilder().setTopic(arguments.get(0)).setBody(arguments.get(1).getBytes(StandardCharsets.UTF_8));
    }

    static ConsumeResult report(String group, MessageView message) {
        System.out.println("@got " + group + " " + StandardCharsets.UTF_8.decode(message.getBody()));
        return ConsumeResult.SUCCESS;
    }
}
