package interop;

import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** The gRPC client with its default timeouts. Its members are push consumers. */
final class Grpc extends Application {
    private final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private final ClientConfiguration configuration = ClientConfiguration.newBuilder().setEndpoints(System.getenv("ENDPOINTS")).enableSsl(false).build();
    private Producer producer;

    public static void main(String[] args) throws Exception {
        var application = new Grpc();
        application.producer = application.provider.newProducerBuilder().setClientConfiguration(application.configuration).build();
        application.serve();
    }

    @Override
    AutoCloseable join(String name, String kind, String group, String topic, String filter) throws Exception {
        return provider.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(topic, new FilterExpression(filter)))
            .setConsumptionThreadCount(4)
            .setMessageListener(message -> {
                byte[] body = new byte[message.getBody().remaining()];
                message.getBody().get(body);
                return consume(name, body) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
            })
            .build();
    }

    @Override
    void send(String topic, String body, String tag, String key) throws Exception {
        var message = provider.newMessageBuilder().setTopic(topic).setTag(tag).setBody(body.getBytes());
        if (!key.equals("-")) message.setMessageGroup(key);
        producer.send(message.build());
    }

    @Override
    void sendOneway(String topic, String body) {
        throw new UnsupportedOperationException("gRPC has no one-way sends");
    }
}
