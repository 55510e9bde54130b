import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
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
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A client of the topic Orders. Arguments: KIND ADDRESS GROUP TAG. It prints each body, hangs in `hang` and fails at `fail`. */
public class App {
    static boolean handle(String body) {
        System.out.println("@" + body);
        try {
            Thread.sleep(body.equals("hang") ? Long.MAX_VALUE : 0);
        } catch (InterruptedException stopped) {
            return false;
        }
        return !body.equals("fail");
    }

    static void pull(String[] words) throws Exception {
        var consumer = new DefaultMQPushConsumer(words[2]);
        consumer.setNamesrvAddr(words[1]);
        // A request for running information can occupy one of these threads until another one is free.
        consumer.setClientCallbackExecutorThreads(8);
        consumer.subscribe("Orders", words[3]);
        if (words[0].equals("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                handle(new String(messages.get(0).getBody(), UTF_8)) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.setMaxReconsumeTimes(0);
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                handle(new String(messages.get(0).getBody(), UTF_8)) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        consumer.start();
        Runtime.getRuntime().addShutdownHook(new Thread(consumer::shutdown));
    }

    /** Leaves its transaction open, and answers checks with the state in TAG. */
    static void transact(String[] words) throws Exception {
        var producer = new TransactionMQProducer(words[2]);
        producer.setNamesrvAddr(words[1]);
        producer.setSendMsgTimeout(20_000);
        producer.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) { return LocalTransactionState.UNKNOW; }
            public LocalTransactionState checkLocalTransaction(MessageExt message) { return LocalTransactionState.valueOf(words[3]); }
        });
        producer.start();
        producer.sendMessageInTransaction(new Message("Orders", words[3].getBytes(UTF_8)), null);
    }

    public static void main(String[] words) throws Exception {
        if (words[0].equals("grpc")) {
            var configuration = ClientConfiguration.newBuilder().setEndpoints(words[1]).enableSsl(false).setRequestTimeout(Duration.ofSeconds(20)).build();
            ClientServiceProvider.loadService().newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(words[2])
                .setSubscriptionExpressions(Map.of("Orders", new FilterExpression(words[3])))
                .setMessageListener(message -> handle(UTF_8.decode(message.getBody()).toString()) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE).build();
        } else if (words[0].equals("transaction")) {
            transact(words);
        } else {
            pull(words);
        }
        System.out.println("@started");
        Thread.sleep(Long.MAX_VALUE);
    }
}
