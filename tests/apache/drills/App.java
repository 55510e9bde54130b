import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueByConfig;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * A client of the topic Orders, with default settings. Arguments: KIND ADDRESS GROUP TAG. It prints each body, hangs in
 * `hang`, fails at `fail`, and needs 2 s for `slow`. The input line `join` starts a second member, and `leave` stops it.
 */
public class App {
    static boolean handle(String body) {
        System.out.println("@" + body);
        try {
            Thread.sleep(body.equals("hang") ? Long.MAX_VALUE : body.equals("slow") ? 2000 : 0);
        } catch (InterruptedException stopped) {
            return false;
        }
        return !body.equals("fail");
    }

    static boolean handle(MessageExt message) {
        return handle(new String(message.getBody(), UTF_8));
    }

    static AutoCloseable listen(String[] words) throws Exception {
        var consumer = new DefaultMQPushConsumer(words[2]);
        consumer.setNamesrvAddr(words[1]);
        consumer.subscribe("Orders", words[3]);
        if (words[0].equals("broadcasting")) {
            // The class of the model is in another package in each version.
            var setter = Arrays.stream(consumer.getClass().getMethods()).filter(own -> own.getName().equals("setMessageModel")).findAny().get();
            setter.invoke(consumer, setter.getParameterTypes()[0].getField("BROADCASTING").get(null));
        }
        if (words[0].equals("first-queue")) {
            var strategy = new AllocateMessageQueueByConfig();
            strategy.setMessageQueueList(List.of(new MessageQueue("Orders", "broker-a", 0)));
            consumer.setAllocateMessageQueueStrategy(strategy);
        }
        if (words[0].equals("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                handle(messages.get(0)) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.setMaxReconsumeTimes(0);
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                handle(messages.get(0)) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        consumer.start();
        Runtime.getRuntime().addShutdownHook(new Thread(consumer::shutdown));
        return consumer::shutdown;
    }

    static AutoCloseable poll(String[] words) throws Exception {
        var consumer = new DefaultLitePullConsumer(words[2]);
        consumer.setNamesrvAddr(words[1]);
        consumer.subscribe("Orders", words[3]);
        consumer.start();
        new Thread(() -> {
            while (consumer.isRunning()) consumer.poll(500).forEach(App::handle);
        }).start();
        return consumer::shutdown;
    }

    static AutoCloseable receive(String[] words) throws Exception {
        var configuration = ClientConfiguration.newBuilder().setEndpoints(words[1]).enableSsl(false).setRequestTimeout(Duration.ofSeconds(20)).build();
        return ClientServiceProvider.loadService().newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(words[2])
            .setSubscriptionExpressions(Map.of("Orders", new FilterExpression(words[3])))
            .setMessageListener(message -> handle(UTF_8.decode(message.getBody()).toString()) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE).build();
    }

    /** Leaves its transaction open, and answers checks with the state in TAG. */
    static AutoCloseable transact(String[] words) throws Exception {
        var producer = new TransactionMQProducer(words[2]);
        producer.setNamesrvAddr(words[1]);
        producer.setSendMsgTimeout(20_000);
        producer.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) { return LocalTransactionState.UNKNOW; }
            public LocalTransactionState checkLocalTransaction(MessageExt message) { return LocalTransactionState.valueOf(words[3]); }
        });
        producer.start();
        producer.sendMessageInTransaction(new Message("Orders", words[3].getBytes(UTF_8)), null);
        return producer::shutdown;
    }

    static AutoCloseable start(String[] words) throws Exception {
        return switch (words[0]) {
            case "grpc" -> receive(words);
            case "polling" -> poll(words);
            case "transaction" -> transact(words);
            default -> listen(words);
        };
    }

    public static void main(String[] words) throws Exception {
        start(words);
        System.out.println("@started");
        AutoCloseable second = null;
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            if (input.nextLine().equals("join")) second = start(words);
            else second.close();
        }
        Thread.sleep(Long.MAX_VALUE);
    }
}
