package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** Takes orders, bills each of them once, and cancels those that are not paid within 30 minutes. */
public final class OrderService implements AutoCloseable {
    private static final Duration PAYMENT_TIME = Duration.ofMinutes(30);
    private static final int ATTEMPTS = 5;

    private final DefaultMQProducer producer = new DefaultMQProducer("shop");
    private final DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("orders");
    // A real service keeps these in its database.
    private final Set<String> billed = ConcurrentHashMap.newKeySet();
    private final Set<String> paid = ConcurrentHashMap.newKeySet();

    /** Connects to the name server in NAMESRV_ADDR. */
    public OrderService() throws MQClientException {
        producer.start();
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("Orders", "*");
        consumer.subscribe("Timeouts", "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            try {
                for (Message message : messages) {
                    handle(message.getTopic(), message.getKeys());
                }
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            } catch (Exception e) {
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
        });
        consumer.start();
    }

    public void place(String order) throws Exception {
        Message timeout = message("Timeouts", order);
        timeout.setDelayTimeMs(PAYMENT_TIME.toMillis());
        send(timeout);
        send(message("Orders", order));
    }

    public void pay(String order) {
        paid.add(order);
    }

    private void handle(String topic, String order) throws Exception {
        if (topic.equals("Orders")) {
            bill(order);
        } else if (!paid.contains(order)) {
            send(message("Cancellations", order));
        }
    }

    private void bill(String order) throws Exception {
        // RocketMQ delivers a message at least once, so the same order can arrive again.
        if (billed.add(order)) {
            try {
                send(message("Invoices", order));
            } catch (Exception e) {
                billed.remove(order);
                throw e;
            }
        }
    }

    /** The client repeats a refused send without a pause, which is too soon for a busy broker. */
    private void send(Message message) throws Exception {
        for (int attempt = 1; ; attempt++) {
            try {
                producer.send(message);
                return;
            } catch (MQBrokerException | MQClientException e) {
                if (attempt == ATTEMPTS) {
                    throw e;
                }
                Thread.sleep(100L * attempt);
            }
        }
    }

    private static Message message(String topic, String order) {
        return new Message(topic, "", order, order.getBytes(UTF_8));
    }

    @Override
    public void close() {
        consumer.shutdown();
        producer.shutdown();
    }
}
