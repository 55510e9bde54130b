import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** SdkLoad ENDPOINT TOPIC: a producer and a push consumer of the gRPC SDK of RocketMQ 5. The topic must be empty. */
public class SdkLoad extends Load {
    private final Producer producer;
    private final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private final String topic;

    SdkLoad(String endpoint, String topic) throws Exception {
        this.topic = topic;
        ClientConfiguration configuration = ClientConfiguration.newBuilder().setEndpoints(endpoint).enableSsl(false).build();
        provider.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(topic)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
            .setMessageListener(received -> {
                consumed.incrementAndGet();
                return ConsumeResult.SUCCESS;
            })
            .build();
        // A retry would hide an error.
        producer = provider.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).setMaxAttempts(1).build();
    }

    @Override
    void send(int thread, long deadline) {
        repeat(deadline, () -> producer.send(
            provider.newMessageBuilder().setTopic(topic).setTag(TAG).setKeys(newKey()).setBody(BODY).build()));
    }

    public static void main(String[] arguments) {
        serve(SENDERS, () -> new SdkLoad(arguments[0], arguments[1]));
    }
}
