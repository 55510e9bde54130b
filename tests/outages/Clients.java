import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Producers and push consumers of both Java clients with default settings, each with a plain and an ordered topic.
 * Arguments: NAMESRV [GRPC_ENDPOINTS]. tests/outages/run describes the output.
 */
public class Clients {
    interface Sender {
        void send(int number) throws Exception;
    }

    public static void main(String[] args) {
        try {
            for (String order : List.of("plain", "ordered")) {
                remoting(args[0], "java4-" + order);
                if (args.length > 1) {
                    grpc(args[1], "java5-" + order);
                }
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void remoting(String nameServer, String topic) throws Exception {
        boolean isOrdered = topic.endsWith("ordered");
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic);
        consumer.setNamesrvAddr(nameServer);
        consumer.subscribe(topic, "*");
        if (isOrdered) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                received(topic, messages);
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                received(topic, messages);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        consumer.start();
        DefaultMQProducer producer = new DefaultMQProducer(topic);
        producer.setNamesrvAddr(nameServer);
        producer.start();
        keepSending(topic, number -> {
            Message message = new Message(topic, body(number));
            var result = isOrdered ? producer.send(message, (queues, m, key) -> queues.get(number % 4), null) : producer.send(message);
            if (result.getSendStatus() != SendStatus.SEND_OK) {
                throw new IllegalStateException(result.toString());
            }
        });
    }

    static void grpc(String endpoints, String topic) throws Exception {
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        ClientConfiguration configuration = ClientConfiguration.newBuilder().setEndpoints(endpoints).build();
        provider.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(topic)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                report("received", topic, StandardCharsets.UTF_8.decode(message.getBody()));
                return ConsumeResult.SUCCESS;
            }).build();
        var producer = provider.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).build();
        keepSending(topic, number -> {
            var message = provider.newMessageBuilder().setTopic(topic).setBody(body(number));
            if (topic.endsWith("ordered")) {
                message.setMessageGroup("key" + number % 4);
            }
            producer.send(message.build());
        });
    }

    static void keepSending(String topic, Sender sender) {
        new Thread(() -> {
            for (int number = 0; ; ) {
                try {
                    Thread.sleep(100);
                    sender.send(number);
                    report("sent", topic, number++);
                } catch (Exception error) {
                    report("failed", topic, number);
                    System.err.println(System.currentTimeMillis() + " " + topic + " " + error);
                }
            }
        }).start();
    }

    static byte[] body(int number) {
        return Integer.toString(number).getBytes(StandardCharsets.UTF_8);
    }

    static void received(String topic, List<MessageExt> messages) {
        messages.forEach(message -> report("received", topic, new String(message.getBody(), StandardCharsets.UTF_8)));
    }

    static void report(String event, String topic, Object number) {
        System.out.println("@ " + event + " " + topic + " " + number + " " + System.currentTimeMillis());
    }
}
