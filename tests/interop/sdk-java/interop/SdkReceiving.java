package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/** SimpleConsumer: invisible times, filters, and several consumers in a group. */
final class SdkReceiving {
    /** The deliveries of one message after the first one. */
    record Again(long after, int attempt) { }

    static void invisible(Sdk sdk) throws Exception {
        String topic = sdk.topic("invisible", "NORMAL");
        Producer producer = sdk.producer(topic);
        for (String text : List.of("acked", "left", "expired", "sooner", "later")) producer.send(Sdk.message(topic, text).build());
        SimpleConsumer consumer = sdk.simple(sdk.group("invisible"), topic);
        Map<String, MessageView> first = new HashMap<>();
        long began = System.currentTimeMillis();
        until(() -> "all messages, received " + first.keySet(), () -> {
            for (MessageView m : consumer.receive(32, Sdk.HIDDEN)) first.put(Sdk.text(m), m);
            return first.size() == 5;
        });
        consumer.ack(first.get("acked"));
        consumer.changeInvisibleDuration(first.get("sooner"), Duration.ofSeconds(2));
        consumer.changeInvisibleDuration(first.get("later"), Duration.ofSeconds(15));
        check("invisible: less than 10 s is refused", () -> Sdk.refused(40011, () -> consumer.receive(1, Duration.ofSeconds(9))));
        Map<String, Again> again = new HashMap<>();
        until(() -> "what was not acknowledged, received " + again, () -> {
            for (MessageView m : consumer.receive(32, Sdk.HIDDEN)) {
                consumer.ack(m);
                again.put(Sdk.text(m) + (again.containsKey(Sdk.text(m)) ? " twice" : ""), new Again(System.currentTimeMillis() - began, m.getDeliveryAttempt()));
            }
            return again.size() >= 4;
        });
        check("invisible: only messages without an acknowledgement come again, as attempt 2", () -> {
            equal(new TreeSet<>(List.of("left", "expired", "sooner", "later")), new TreeSet<>(again.keySet()), "messages");
            again.forEach((text, a) -> equal(2, a.attempt, "attempt of " + text));
        });
        check("invisible: they come when their time is over", () -> Map.of("sooner", 2, "left", 10, "later", 15).forEach((text, seconds) -> {
            long after = again.get(text).after;
            // Apache adds 2 to 5 s.
            require(after >= seconds * 1_000 - 500 && after < seconds * 1_000 + 10_000, text + " came after " + after + " ms, hidden for " + seconds + " s");
        }));
        check("invisible: an expired receipt handle is refused", () -> Sdk.refused(40013, () -> consumer.ack(first.get("expired"))));
    }

    static void filtered(Sdk sdk) throws Exception {
        String topic = sdk.topic("filter", "NORMAL");
        Producer producer = sdk.producer(topic);
        for (int i = 0; i < 12; i++) {
            var message = Sdk.message(topic, "" + i).addProperty("n", "" + i).addProperty("colour", i % 2 == 0 ? "blue" : "red");
            if (i > 0) message.setTag("Tag" + "ABC".charAt(i % 3));
            producer.send(message.build());
        }
        matches(sdk, "tag", topic, new FilterExpression("TagB"), 1, 4, 7, 10);
        matches(sdk, "two tags", topic, new FilterExpression("TagA || TagC"), 2, 3, 5, 6, 8, 9, 11);
        matches(sdk, "SQL92", topic, new FilterExpression("n BETWEEN 3 AND 8 AND colour = 'blue'", FilterExpressionType.SQL92), 4, 6, 8);
        matches(sdk, "SQL92 with TAGS", topic, new FilterExpression("TAGS IS NULL OR TAGS = 'TagC' AND n > 5", FilterExpressionType.SQL92), 0, 8, 11);
    }

    private static void matches(Sdk sdk, String name, String topic, FilterExpression filter, Integer... expected) {
        check("filter: " + name, () -> {
            SimpleConsumer consumer = sdk.simple(true, sdk.group("filter-" + name.replace(' ', '-')), topic, filter);
            List<Integer> found = new ArrayList<>();
            for (MessageView m : Sdk.take(consumer, expected.length)) found.add(Integer.parseInt(Sdk.text(m)));
            Collections.sort(found);
            equal(List.of(expected), found, "messages");
        });
    }

    static void shared(Sdk sdk) throws Exception {
        String topic = sdk.topic("shared", "NORMAL");
        String group = sdk.group("shared");
        Producer producer = sdk.producer(topic);
        List<SimpleConsumer> consumers = List.of(sdk.simple(group, topic), sdk.simple(false, group, topic, FilterExpression.SUB_ALL));
        List<CompletableFuture<?>> sends = new ArrayList<>();
        for (int i = 0; i < 200; i++) sends.add(producer.sendAsync(Sdk.message(topic, "" + i).build()));
        for (CompletableFuture<?> send : sends) send.get();
        check("shared: two consumers of one group divide 200 messages without duplicates", () -> {
            List<String> all = new ArrayList<>();
            int[] each = new int[2];
            until(() -> "200 messages, received " + all.size(), () -> {
                for (int c = 0; c < 2; c++) {
                    for (MessageView m : consumers.get(c).receive(16, Sdk.HIDDEN)) {
                        consumers.get(c).ack(m);
                        all.add(Sdk.text(m));
                        each[c]++;
                    }
                }
                return all.size() >= 200;
            });
            equal(200, new TreeSet<>(all).size(), "different messages among " + all.size());
            require(each[0] > 0 && each[1] > 0, "one got " + each[0] + ", the other " + each[1]);
        });
    }

    static void polling(Sdk sdk) throws Exception {
        String topic = sdk.topicOnLastMaster("polling", "NORMAL");
        Producer producer = sdk.producer(topic);
        SimpleConsumer consumer = sdk.simple(sdk.group("polling"), topic);
        check("polling: an empty topic gives an empty list after the await duration", () -> {
            long began = System.currentTimeMillis();
            equal(List.of(), consumer.receive(32, Sdk.HIDDEN), "messages");
            long took = System.currentTimeMillis() - began;
            require(took >= 4_000 && took < 7_000, "await duration 5 s, took " + took + " ms");
        });
        check("polling: a waiting receive returns as soon as a message is sent", () -> {
            CompletableFuture<List<MessageView>> waiting = consumer.receiveAsync(32, Sdk.HIDDEN);
            Thread.sleep(1_000);
            require(!waiting.isDone(), "it did not wait");
            long sent = System.currentTimeMillis();
            producer.send(Sdk.message(topic, "at last").build());
            List<MessageView> messages = waiting.get();
            long took = System.currentTimeMillis() - sent;
            equal(List.of("at last"), messages.stream().map(Sdk::text).toList(), "messages");
            require(took < 2_000, "it took " + took + " ms");
            consumer.ack(messages.get(0));
        });
    }
}
