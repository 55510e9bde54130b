import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.producer.Producer;

/** SdkLoad ENDPOINT TOPIC: a producer and a push consumer of the gRPC SDK of RocketMQ 5. The topic must be empty. */
public class SdkLoad extends Load {
    private final Producer producer;
    private final Message message;

    SdkLoad(String endpoint, String topic) throws Exception {
        ClientServiceProvider provider = ClientServiceProvider.loadService();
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
        message = provider.newMessageBuilder().setTopic(topic).setBody(new byte[128]).build();
    }

    @Override
    void send(int thread, long deadline) {
        repeat(deadline, () -> producer.send(message));
    }

    public static void main(String[] arguments) {
        serve(SENDERS, () -> new SdkLoad(arguments[0], arguments[1]));
    }
}
