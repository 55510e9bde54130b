import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** The applications of switch.py. Each line of standard input is a command, and is answered with a line when it is done. */
public class Load {
    static final int MESSAGE_GROUPS = 20;
    /** The FIFO consumer stays this far behind, so that a message in another queue overtakes stored ones. */
    static final int BACKLOG = 200;

    static volatile int sent, sentInOrder, wantedInOrder;
    static volatile boolean isEnding;

    /** What a group has received. The body of a message is its number. */
    static class Tally {
        final Set<Integer> seen = new HashSet<>();
        int repeated, early;

        /** Returns whether the message has overtaken the one before it in its message group. */
        synchronized boolean add(String body) {
            int earlyBefore = early;
            int number = Integer.parseInt(body);
            if (!seen.add(number)) repeated++;
            else if (number >= MESSAGE_GROUPS && !seen.contains(number - MESSAGE_GROUPS)) early++;
            return early > earlyBefore;
        }

        synchronized long missing(int sent) {
            return sent - seen.stream().filter(number -> number < sent).count();
        }
    }

    interface Step {
        void run() throws Exception;
    }

    /** A step fails while a server is away, and is then repeated. */
    static void repeat(Step step) {
        new Thread(() -> {
            for (int pause = 0; ; ) {
                try {
                    Thread.sleep(pause);
                    pause = 50;
                    step.run();
                } catch (Exception away) {
                    pause = 500;
                }
            }
        }).start();
    }

    static Tally listen(String names, String group) throws Exception {
        Tally tally = new Tally();
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group);
        consumer.setNamesrvAddr(names);
        consumer.setMqClientApiTimeout(30_000);
        consumer.setClientRebalance(group.equals("pull"));
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("Normal", "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> tally.add(new String(message.getBody(), UTF_8)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        return tally;
    }

    static Tally inOrder(String endpoints) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var configuration = ClientConfiguration.newBuilder().setEndpoints(endpoints).enableSsl(false).setRequestTimeout(Duration.ofSeconds(20)).build();
        var producer = sdk.newProducerBuilder().setClientConfiguration(configuration).setTopics("Fifo").build();
        var consumer = sdk.newSimpleConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup("fifo")
            .setSubscriptionExpressions(Map.of("Fifo", FilterExpression.SUB_ALL)).setAwaitDuration(Duration.ofSeconds(5)).build();
        repeat(() -> {
            if (sentInOrder == wantedInOrder) return;
            var message = sdk.newMessageBuilder().setTopic("Fifo").setMessageGroup("order-" + sentInOrder % MESSAGE_GROUPS);
            producer.send(message.setBody(("" + sentInOrder).getBytes(UTF_8)).build());
            sentInOrder++;
        });
        Tally tally = new Tally();
        for (int thread = 0; thread < 3; thread++) repeat(() -> {
            if (!isEnding && tally.missing(sentInOrder) < BACKLOG) return;
            for (var message : consumer.receive(4, Duration.ofSeconds(20))) {
                // Slowly, so that messages are unacknowledged when a server stops.
                Thread.sleep(isEnding ? 0 : 500);
                String body = UTF_8.decode(message.getBody()).toString();
                if (tally.add(body)) System.err.printf("%tT: %s is early: %s%n", System.currentTimeMillis(), body, message);
                consumer.ack(message);
            }
        });
        return tally;
    }

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Tally pull = listen(args[0], "pull"), pop = listen(args[0], "pop"), fifo = inOrder(args[1]);
        DefaultMQProducer producer = new DefaultMQProducer("load");
        producer.setNamesrvAddr(args[0]);
        producer.setMqClientApiTimeout(30_000);
        producer.start();
        repeat(() -> {
            if (isEnding) return;
            producer.send(new Message("Normal", ("" + sent).getBytes(UTF_8)));
            sent++;
        });
        for (Scanner commands = new Scanner(System.in); commands.nextLine().equals("send in order"); System.out.println("sent")) {
            wantedInOrder += BACKLOG;
            for (int waited = 0; sentInOrder < wantedInOrder; Thread.sleep(100)) {
                if (++waited > 2400) throw new IllegalStateException("the FIFO producer cannot send");
            }
        }
        isEnding = true;
        Thread.sleep(3000);
        for (int waited = 0; waited < 240 && pull.missing(sent) + pop.missing(sent) + fifo.missing(sentInOrder) > 0; waited++) Thread.sleep(1000);
        for (Tally tally : List.of(pull, pop, fifo)) {
            int all = tally == fifo ? sentInOrder : sent, early = tally == fifo ? tally.early : 0;
            System.out.printf("%s %s: %d sent, %d lost, %d repeated%s%n", tally.missing(all) + early == 0 && all > 0 ? "ok" : "not ok",
                tally == pull ? "pull" : tally == pop ? "POP" : "FIFO", all, tally.missing(all), tally.repeated, tally == fifo ? ", " + early + " out of order" : "");
        }
        Runtime.getRuntime().halt(0);
    }
}
