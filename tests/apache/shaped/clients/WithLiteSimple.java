import java.util.List;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;

/** Adds the lite simple consumer of the Java SDK 5.2.2. */
public final class WithLiteSimple extends WithLitePush {
    public static void main(String[] args) {
        new WithLiteSimple().serve();
    }

    @Override
    void execute(String command, List<String> arguments) throws ClientException {
        if (command.equals("lite-simple")) {
            startLiteSimple(arguments.get(0), arguments.get(1));
        } else {
            super.execute(command, arguments);
        }
    }

    private void startLiteSimple(String group, String parent) throws ClientException {
        LiteSimpleConsumer consumer = PROVIDER.newLiteSimpleConsumerBuilder().setClientConfiguration(CONFIGURATION).setConsumerGroup(group)
            .bindTopic(parent).setAwaitDuration(AWAIT).build();
        subscribers.put(group, consumer::subscribeLite);
        keepReceiving(group, () -> consumer.receive(BATCH, INVISIBLE), consumer::ack);
    }
}
