package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.common.message.MessageExt;

/** PushConsumer: listeners that succeed and listeners that fail. */
final class SdkListening {
    static void concurrent(Sdk sdk) throws Exception {
        String topic = sdk.topic("listener", "NORMAL");
        Producer producer = sdk.producer(topic);
        List<String> received = Collections.synchronizedList(new ArrayList<>());
        Set<String> threads = ConcurrentHashMap.newKeySet();
        sdk.push(sdk.group("listener"), topic, m -> {
            received.add(m.getMessageId().toString());
            threads.add(Thread.currentThread().getName());
            return ConsumeResult.SUCCESS;
        });
        Set<String> sent = new TreeSet<>();
        List<CompletableFuture<?>> sends = new ArrayList<>();
        for (int i = 0; i < 400; i++) {
            sends.add(producer.sendAsync(Sdk.message(topic, "" + i).build()).thenAccept(r -> {
                synchronized (sent) {
                    sent.add(r.getMessageId().toString());
                }
            }));
        }
        for (CompletableFuture<?> send : sends) send.get();
        check("listener: 400 messages arrive once each, on several threads", () -> {
            until(() -> "400 messages, received " + received.size(), () -> received.size() >= 400);
            equal(sent, new TreeSet<>(received), "ids");
            equal(400, received.size(), "deliveries");
            require(threads.size() > 1, "threads " + threads);
        });
    }

    static void retried(Sdk sdk) throws Exception {
        String topic = sdk.topic("retry", "NORMAL");
        String id = sdk.producer(topic).send(Sdk.message(topic, "again").setTag("T").setKeys("k").addProperty("p", "v").build()).getMessageId().toString();
        List<MessageView> seen = Collections.synchronizedList(new ArrayList<>());
        List<Long> times = Collections.synchronizedList(new ArrayList<>());
        sdk.push(sdk.group("retry"), topic, m -> {
            times.add(System.currentTimeMillis());
            seen.add(m);
            if (seen.size() == 2) throw new IllegalStateException("a listener that throws counts as a failure");
            return seen.size() == 1 ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
        });
        check("retry: a message that fails comes again after 1 s and after 5 s", () -> {
            until(() -> "three attempts, seen " + seen.size(), () -> seen.size() == 3);
            long one = times.get(1) - times.get(0), two = times.get(2) - times.get(1);
            // Apache adds 2 to 5 s.
            require(one >= 500 && one < 15_000 && two >= 4_500 && two < 15_000, "after " + one + " ms and " + two + " ms");
        });
        check("retry: every attempt shows the original message and its number", () -> {
            for (int i = 0; i < 3; i++) {
                MessageView m = seen.get(i);
                equal(i + 1, m.getDeliveryAttempt(), "attempt");
                equal(id, m.getMessageId().toString(), "message id");
                equal(topic + " again T [k] {p=v}", m.getTopic() + " " + Sdk.text(m) + " " + m.getTag().orElse(null) + " " + m.getKeys() + " " + m.getProperties(),
                    "message of attempt " + (i + 1));
            }
        });
    }

    static void deadLetters(Sdk sdk) throws Exception {
        String topic = sdk.topic("dead", "NORMAL");
        String group = sdk.group("dead", false, 1);
        List<Integer> attempts = Collections.synchronizedList(new ArrayList<>());
        String id = sdk.producer(topic).send(Sdk.message(topic, "bad").setTag("T").build()).getMessageId().toString();
        sdk.push(group, topic, m -> {
            attempts.add(m.getDeliveryAttempt());
            return ConsumeResult.FAILURE;
        });
        check("dead letters: with retryMaxTimes 1, a message fails twice and goes to the group's dead letter topic", () -> {
            MessageExt dead = deadLetter(sdk, group);
            equal(List.of(1, 2), attempts, "attempts");
            equal("bad T " + id, Env.text(dead) + " " + dead.getTags() + " " + dead.getMsgId(), "body, tag and id");
        });
    }

    static void ordered(Sdk sdk) throws Exception {
        String topic = sdk.topic("fifo-listener", "FIFO");
        String group = sdk.group("fifo-listener", true, 1);
        Producer producer = sdk.producer(topic);
        for (int i = 0; i < 10; i++) {
            for (String messageGroup : List.of("calm", "once", "always")) producer.send(Sdk.fifo(topic, messageGroup, "" + i));
        }
        Map<String, List<String>> seen = new ConcurrentHashMap<>();
        sdk.push(group, topic, m -> {
            String messageGroup = m.getMessageGroup().orElse("none"), text = Sdk.text(m);
            seen.computeIfAbsent(messageGroup, g -> Collections.synchronizedList(new ArrayList<>())).add(text);
            boolean fails = text.equals("4") && (messageGroup.equals("always") || messageGroup.equals("once") && m.getDeliveryAttempt() == 1);
            return fails ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
        });
        check("fifo listener: a message that fails is tried again before the next one of its group", () -> {
            until(() -> "all messages, seen " + seen, () -> seen.values().stream().mapToInt(List::size).sum() >= 32);
            equal(List.of("0", "1", "2", "3", "4", "5", "6", "7", "8", "9"), seen.get("calm"), "order without failures");
            equal(List.of("0", "1", "2", "3", "4", "4", "5", "6", "7", "8", "9"), seen.get("once"), "order with one failure");
            equal(List.of("0", "1", "2", "3", "4", "4", "5", "6", "7", "8", "9"), seen.get("always"), "order with a message that always fails");
        });
        check("fifo listener: a message that always fails becomes a dead letter, and the next one follows", () -> {
            MessageExt dead = deadLetter(sdk, group);
            equal("4 always", Env.text(dead) + " " + dead.getProperty("__SHARDINGKEY"), "body and message group");
        });
    }

    /** Waits for the group's first dead letter and reads it with the remoting client. */
    private static MessageExt deadLetter(Sdk sdk, String group) throws Exception {
        String topic = "%DLQ%" + group;
        until("a dead letter of " + group, () -> {
            try {
                return sdk.env.admin.examineTopicStats(topic).getOffsetTable().values().stream().mapToLong(queue -> queue.getMaxOffset()).sum() == 1;
            } catch (Exception noRoute) {
                return false;
            }
        });
        try (Env.Received received = sdk.env.consumer(group + "-reader", topic, "*")) {
            return received.await(1).get(0);
        }
    }
}
