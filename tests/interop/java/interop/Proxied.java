package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.until;

import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.protocol.route.BrokerData;

/** Remoting clients that have the address in PROXY as their name server. Their topic is on two brokers. */
final class Proxied {
    private static final String NAME = "proxy, client " + (Env.FIVE ? 5 : 4) + ": ";

    static void run(Env env) throws Exception {
        String proxy = System.getenv("PROXY");
        String topic = env.name("proxied");
        String group = env.name("proxied");
        until("two brokers", () -> brokers(env).size() == 2);
        for (BrokerData broker : brokers(env)) env.admin.createAndUpdateTopicConfig(broker.selectBrokerAddr(), new TopicConfig(topic, 2, 2, 6));
        until("a route to both brokers", () -> env.routed(topic) && env.admin.examineTopicRouteInfo(topic).getBrokerDatas().size() == 2);
        TransactionMQProducer producer = producer(env, proxy);

        check(NAME + "each message is stored in the queue that the producer has chosen", () -> {
            for (int i = 0; i < 8; i++) producer.send(new Message(topic, Env.bytes("" + i)));
            until("two messages in each queue", () ->
                env.admin.examineTopicStats(topic).getOffsetTable().values().stream().filter(queue -> queue.getMaxOffset() == 2).count() == 4);
        });
        try (Env.Received received = env.consumer(group, topic, "*", consumer -> consumer.setNamesrvAddr(proxy))) {
            check(NAME + "a consumer receives the messages of both brokers", () -> equal(Set.of("0", "1", "2", "3", "4", "5", "6", "7"), bodies(received.await(8)), "bodies"));
            check(NAME + "transactions end at once, or after a check", () -> {
                for (String body : List.of("now-1", "now-2", "now-3", "now-4", "later-1", "later-2", "later-3", "later-4")) {
                    producer.sendMessageInTransaction(new Message(topic, Env.bytes(body)), null);
                }
                until(() -> "received " + bodies(List.copyOf(received.messages)), () -> bodies(List.copyOf(received.messages)).size() == 16);
            });
            check(NAME + "both brokers have the progress of the group", () -> until("no lag in four queues", () ->
                env.admin.examineConsumeStats(group, topic).getOffsetTable().values().stream()
                    .filter(queue -> queue.getConsumerOffset() > 0 && queue.getConsumerOffset() == queue.getBrokerOffset()).count() == 4));
        } finally {
            producer.shutdown();
        }
    }

    private static Collection<BrokerData> brokers(Env env) throws Exception {
        return env.admin.examineBrokerClusterInfo().getBrokerAddrTable().values();
    }

    private static Set<String> bodies(List<MessageExt> messages) {
        return messages.stream().map(Env::text).collect(Collectors.toCollection(TreeSet::new));
    }

    /** The producer commits a transaction at once if the body starts with "now", and otherwise when the broker asks. */
    private static TransactionMQProducer producer(Env env, String proxy) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer(env.name("proxied_producers"));
        producer.setNamesrvAddr(proxy);
        producer.setInstanceName(Env.instance());
        producer.setSendMsgTimeout(10_000);
        producer.setHeartbeatBrokerInterval(1_000);
        producer.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                return message.getBody()[0] == 'n' ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.UNKNOW;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        producer.start();
        return producer;
    }
}
