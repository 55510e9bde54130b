package interop;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** The remoting client, 4.9 or 5, with its default timeouts. */
final class Remoting extends Application {
    private final DefaultMQProducer producer = new DefaultMQProducer("policies");

    public static void main(String[] args) throws Exception {
        var application = new Remoting();
        application.producer.start();
        application.serve();
    }

    @Override
    AutoCloseable join(String name, String kind, String group, String topic, String filter) throws Exception {
        return kind.equals("push") ? push(name, group, topic, filter) : litePull(name, group, topic, filter);
    }

    private AutoCloseable push(String name, String group, String topic, String filter) throws Exception {
        var member = new DefaultMQPushConsumer(group);
        member.setInstanceName(name);
        member.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        member.setConsumeThreadMin(2);
        member.setMaxReconsumeTimes(100);
        member.subscribe(topic, filter);
        member.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
            consume(name, messages.get(0).getBody()) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        member.start();
        return member::shutdown;
    }

    private AutoCloseable litePull(String name, String group, String topic, String filter) throws Exception {
        var member = new DefaultLitePullConsumer(group);
        member.setInstanceName(name);
        member.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        member.subscribe(topic, filter);
        member.start();
        var isLeaving = new AtomicBoolean();
        var polling = CompletableFuture.runAsync(() -> {
            while (!isLeaving.get()) member.poll(200).forEach(message -> consume(name, message.getBody()));
        }, threads);
        return () -> {
            isLeaving.set(true);
            polling.get();
            member.shutdown();
        };
    }

    @Override
    void send(String topic, String body, String tag, String key) throws Exception {
        producer.send(new Message(topic, tag, body.getBytes()));
    }

    @Override
    void sendOneway(String topic, String body) throws Exception {
        producer.sendOneway(new Message(topic, body.getBytes()));
    }
}
