import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/**
 * RemotingLoad NAMESRV TOPIC [ACCOUNT]: a producer and a push consumer of RocketMQ 4. The topic must be empty. With an
 * account, whose secret is its name, they use TLS and sign their requests.
 */
public class RemotingLoad extends Load {
    private final DefaultMQProducer producer;
    private final String topic;

    RemotingLoad(String namesrv, String topic, AclClientRPCHook signer) throws Exception {
        this.topic = topic;
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic, signer, new AllocateMessageQueueAveragely());
        consumer.setNamesrvAddr(namesrv);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            consumed.addAndGet(messages.size());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        producer = new DefaultMQProducer(topic, signer);
        producer.setNamesrvAddr(namesrv);
        // A retry would hide an error.
        producer.setRetryTimesWhenSendFailed(0);
        producer.start();
    }

    @Override
    void send(int thread, long deadline) {
        repeat(deadline, () -> {
            SendStatus status = producer.send(new Message(topic, TAG, newKey(), BODY)).getSendStatus();
            if (status != SendStatus.SEND_OK) {
                throw new IllegalStateException(status.name());
            }
            return status;
        });
    }

    public static void main(String[] arguments) {
        boolean isSecured = arguments.length > 2;
        System.setProperty("tls.enable", String.valueOf(isSecured));
        AclClientRPCHook signer = isSecured ? new AclClientRPCHook(new SessionCredentials(arguments[2], arguments[2])) : null;
        serve(SENDERS, () -> new RemotingLoad(arguments[0], arguments[1], signer));
    }
}
