import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.LitePushConsumer;

/** Adds the lite messages and the lite push consumer of the Java SDK 5.2.0. */
public class WithLitePush extends Application {
    /** For each consumer group, the method of its consumer that subscribes to a lite topic. */
    final Map<String, Call<String>> subscribers = new ConcurrentHashMap<>();

    public static void main(String[] args) {
        new WithLitePush().serve();
    }

    @Override
    void execute(String command, List<String> arguments) throws ClientException {
        switch (command) {
            case "lite" -> producer.send(message(arguments).setLiteTopic(arguments.get(2)).build());
            case "lite-push" -> startLitePush(arguments.get(0), arguments.get(1));
            case "subscribe" -> subscribers.get(arguments.get(0)).accept(arguments.get(1));
            default -> super.execute(command, arguments);
        }
    }

    private void startLitePush(String group, String parent) throws ClientException {
        LitePushConsumer consumer = PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(CONFIGURATION).setConsumerGroup(group)
            .bindTopic(parent).setMessageListener(message -> report(group, message)).build();
        subscribers.put(group, consumer::subscribeLite);
    }
}
