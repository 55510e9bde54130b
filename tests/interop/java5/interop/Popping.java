package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import interop.Env.Received;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageRequestMode;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** The ways of receiving that have requests of their own in RocketMQ 5: POP, and the lite pull. */
final class Popping {
    static void run(Env env) throws Exception {
        check("pop: two members share one queue, and get each message once", () -> shared(env));
        check("pop: a message that fails comes again", () -> retried(env));
        check("lite pull: messages arrive, and again after a seek", () -> litePull(env));
    }

    /** Creates a group that pops the messages of a topic. */
    static String group(Env env, String stem, String topic) throws Exception {
        SubscriptionGroupConfig group = new SubscriptionGroupConfig();
        group.setGroupName(env.name(stem));
        env.admin.createAndUpdateSubscriptionGroupConfig(env.address, group);
        env.admin.setMessageRequestMode(env.address, topic, group.getGroupName(), MessageRequestMode.POP, 0, 5_000);
        return group.getGroupName();
    }

    static Received member(Env env, String group, String topic) throws Exception {
        return env.consumer(group, topic, "*", c -> c.setClientRebalance(false));
    }

    private static void shared(Env env) throws Exception {
        String topic = env.topic("pop", 1);
        String group = group(env, "pop", topic);
        try (Received one = member(env, group, topic); Received other = member(env, group, topic)) {
            List<String> sent = new ArrayList<>();
            until("messages at both members", () -> {
                sent.add(env.send(topic, "Tag", 1).get(0).getMsgId());
                return !one.messages.isEmpty() && !other.messages.isEmpty();
            });
            until("all messages", () -> one.messages.size() + other.messages.size() >= sent.size());
            env.committed(group, topic, 1, sent.size());
            Set<String> ids = new TreeSet<>();
            for (Received r : List.of(one, other)) r.await(1).forEach(m -> require(ids.add(m.getMsgId()), "twice: " + m));
            equal(new TreeSet<>(sent), ids, "ids");
        }
    }

    private static void retried(Env env) throws Exception {
        String topic = env.topic("pop_retry", 1);
        List<String> seen = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(group(env, "pop_retry", topic));
        c.setNamesrvAddr(env.namesrv);
        c.setInstanceName(Env.instance());
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setClientRebalance(false);
        c.subscribe(topic, "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            MessageExt message = messages.get(0);
            seen.add(message.getTopic() + " " + message.getReconsumeTimes());
            return seen.size() == 1 ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        env.send(topic, "Tag", 1);
        c.start();
        try {
            until("a second delivery", () -> seen.size() >= 2);
            equal(List.of(topic + " 0", topic + " 1"), seen, "topics and attempts");
        } finally {
            c.shutdown();
        }
    }

    private static void litePull(Env env) throws Exception {
        String topic = env.topic("lite_pull", 1);
        env.send(topic, "Tag", 3);
        DefaultLitePullConsumer c = new DefaultLitePullConsumer(env.name("lite_pull"));
        c.setNamesrvAddr(env.namesrv);
        c.setInstanceName(Env.instance());
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.start();
        try {
            c.assign(List.of(env.queue(topic, 0)));
            equal(List.of("0", "1", "2"), poll(c, 3), "bodies");
            c.seek(env.queue(topic, 0), 1);
            equal(List.of("1", "2"), poll(c, 2), "bodies after the seek");
        } finally {
            c.shutdown();
        }
    }

    private static List<String> poll(DefaultLitePullConsumer c, int count) throws Exception {
        List<String> bodies = new ArrayList<>();
        until(count + " messages", () -> {
            c.poll(200).forEach(message -> bodies.add(Env.text(message)));
            return bodies.size() >= count;
        });
        return bodies;
    }
}
