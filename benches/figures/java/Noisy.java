import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Noisy NAMESRV GROUP: the load of ../neighbours with the remoting client. */
public class Noisy {
    public static void main(String[] arguments) throws Exception {
        AtomicLong sent = new AtomicLong(), received = new AtomicLong(), failed = new AtomicLong();
        System.setProperty("rocketmq.namesrv.addr", arguments[0]);
        DefaultMQPushConsumer replay = new DefaultMQPushConsumer(arguments[1]);
        replay.subscribe("Replay", "*");
        replay.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            received.addAndGet(messages.size());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        replay.start();
        DefaultMQProducer flood = new DefaultMQProducer("flood");
        flood.start();
        for (int i = 0; i < Load.SENDERS; i++) {
            new Thread(() -> {
                while (true) {
                    try {
                        flood.send(new Message("Flood", Load.BODY));
                        sent.incrementAndGet();
                    } catch (Exception error) {
                        failed.incrementAndGet();
                    }
                }
            }).start();
        }
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            System.out.println("counts " + sent + " " + received + " " + failed);
        }
        Runtime.getRuntime().halt(0);
    }
}
