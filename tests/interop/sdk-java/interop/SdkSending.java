package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Producers: every type of message, and what the server refuses. */
final class SdkSending {
    static void connected(Sdk sdk) {
        for (boolean tls : new boolean[] {true, false}) {
            check((tls ? "TLS" : "plain text") + ": a message is sent, received and acknowledged", () -> {
                String topic = sdk.topic(tls ? "tls" : "clear", "NORMAL");
                SendReceipt receipt = sdk.producer(tls, null, topic).send(Sdk.message(topic, "hello").build());
                MessageView message = Sdk.take(sdk.simple(tls, sdk.group("connected" + tls), topic, FilterExpression.SUB_ALL), 1).get(0);
                equal("hello", Sdk.text(message), "body");
                equal(receipt.getMessageId(), message.getMessageId(), "message id");
            });
        }
    }

    static void plain(Sdk sdk) throws Exception {
        String topic = sdk.topic("plain", "NORMAL");
        Producer producer = sdk.producer(topic);
        byte[] bytes = new byte[256];
        for (int i = 0; i < bytes.length; i++) bytes[i] = (byte) i;
        byte[] large = new byte[1 << 20];
        new Random(1).nextBytes(large);
        Map<String, byte[]> sent = new HashMap<>();
        long before = System.currentTimeMillis();
        for (int i = 0; i < 10; i++) {
            byte[] body = i == 0 ? large : i == 1 ? bytes : Env.bytes("第 " + i + " 条");
            sent.put(producer.send(Sdk.message(topic, body).setTag("Tag" + i % 2).setKeys("key-" + i, "all").addProperty("colour", "蓝 & blue")
                .addProperty("n", "" + i).build()).getMessageId().toString(), body);
        }
        List<MessageView> received = Sdk.take(sdk.simple(sdk.group("plain"), topic), 10);
        check("send: messages arrive once, with the ids of their receipts", () -> {
            equal(10, received.size(), "messages");
            equal(new TreeSet<>(sent.keySet()), received.stream().map(m -> m.getMessageId().toString()).collect(Collectors.toCollection(TreeSet::new)), "ids");
        });
        check("send: bodies of text, of every byte value and of 1 MiB arrive unchanged", () -> {
            for (MessageView m : received) require(Arrays.equals(sent.get(m.getMessageId().toString()), Sdk.body(m)), "another body: " + m);
        });
        check("send: tag, keys and properties arrive", () -> {
            for (MessageView m : received) {
                int i = Integer.parseInt(m.getProperties().get("n"));
                equal("Tag" + i % 2, m.getTag().orElse(null), "tag");
                equal(List.of("key-" + i, "all"), new ArrayList<>(m.getKeys()), "keys");
                equal(Map.of("colour", "蓝 & blue", "n", "" + i), m.getProperties(), "properties");
            }
        });
        check("send: topic, born time, born host and attempt of a received message", () -> {
            for (MessageView m : received) {
                equal(topic, m.getTopic(), "topic");
                require(m.getBornTimestamp() >= before && m.getBornTimestamp() <= System.currentTimeMillis(), "born at " + m.getBornTimestamp());
                require(!m.getBornHost().isEmpty(), "no born host");
                equal(1, m.getDeliveryAttempt(), "attempt");
                require(m.getMessageGroup().isEmpty() && m.getDeliveryTimestamp().isEmpty(), "group or delivery time: " + m);
            }
        });
    }

    static void ordered(Sdk sdk) throws Exception {
        String topic = sdk.topic("fifo", "FIFO");
        Producer producer = sdk.producer(topic);
        for (int i = 0; i < 60; i++) producer.send(Sdk.fifo(topic, "group-" + i % 3, "" + i));
        check("fifo: each message group arrives in its order", () -> {
            Map<String, List<Integer>> byGroup = new HashMap<>();
            for (MessageView m : Sdk.take(sdk.simple(sdk.group("fifo", true, 16), topic), 60)) {
                byGroup.computeIfAbsent(m.getMessageGroup().orElse("none"), g -> new ArrayList<>()).add(Integer.parseInt(Sdk.text(m)));
            }
            for (int g = 0; g < 3; g++) {
                List<Integer> expected = new ArrayList<>();
                for (int i = g; i < 60; i += 3) expected.add(i);
                equal(expected, byGroup.get("group-" + g), "group " + g);
            }
        });
        check("fifo: a message without an acknowledgement comes again, as attempt 2, before the next one of its group", () -> {
            String held = sdk.topicOnLastMaster("fifo-held", "FIFO");
            for (String text : List.of("first", "second")) producer.send(Sdk.fifo(held, "g", text));
            SimpleConsumer consumer = sdk.simple(sdk.group("fifo-held", true, 16), held);
            MessageView first = consumer.receive(1, Sdk.HIDDEN).get(0);
            equal("first 1", Sdk.text(first) + " " + first.getDeliveryAttempt(), "message and attempt");
            equal(List.of(), consumer.receive(1, Sdk.HIDDEN), "messages while the first one is hidden");
            // One at a time: Apache counts no attempts in a batch that also has a new message.
            List<MessageView> again = new ArrayList<>();
            until("the message again", () -> again.addAll(consumer.receive(1, Sdk.HIDDEN)));
            equal("first 2", Sdk.text(again.get(0)) + " " + again.get(0).getDeliveryAttempt(), "message and attempt");
            consumer.ack(again.get(0));
            equal("second", Sdk.text(Sdk.take(consumer, 1).get(0)), "message after the acknowledgement");
        });
    }

    static void delayed(Sdk sdk) throws Exception {
        String topic = sdk.topic("delay", "DELAY");
        Producer producer = sdk.producer(topic);
        Map<String, Long> arrived = new ConcurrentHashMap<>();
        Map<String, MessageView> messages = new ConcurrentHashMap<>();
        sdk.push(sdk.group("delay"), topic, m -> {
            arrived.put(Sdk.text(m), System.currentTimeMillis());
            messages.put(Sdk.text(m), m);
            return ConsumeResult.SUCCESS;
        });
        SendReceipt overdue = producer.send(Sdk.message(topic, "overdue").setDeliveryTimestamp(System.currentTimeMillis() - 5_000).build());
        check("delay: a message whose time is over arrives at once", () -> {
            long sent = System.currentTimeMillis();
            until("the message", () -> arrived.containsKey("overdue"));
            require(arrived.get("overdue") < sent + 2_000, "it came after " + (arrived.get("overdue") - sent) + " ms");
        });
        long now = System.currentTimeMillis();
        Map<String, Long> due = new HashMap<>();
        for (int i = 0; i < 5; i++) {
            due.put("delayed " + i, now + 2_000 + i * 700);
            producer.send(Sdk.message(topic, "delayed " + i).setDeliveryTimestamp(due.get("delayed " + i)).build());
        }
        SendReceipt recalled = producer.send(Sdk.message(topic, "recalled").setDeliveryTimestamp(now + 4_000).build());
        check("recall: a delayed message is recalled by its handle", () ->
            equal(recalled.getMessageId(), producer.recallMessage(topic, recalled.getRecallHandle()).getMessageId(), "message id"));
        check("delay: messages are never early, and at most 2.5 s late", () -> {
            until(() -> "delayed messages, received " + arrived.keySet(), () -> arrived.keySet().containsAll(due.keySet()));
            StringBuilder late = new StringBuilder();
            due.forEach((text, time) -> late.append(' ').append(arrived.get(text) - time));
            due.forEach((text, time) -> {
                long lag = arrived.get(text) - time;
                require(lag >= 0 && lag <= 2_500, text + " came " + lag + " ms after its time; all:" + late);
            });
        });
        check("delay: a received message tells its delivery time", () ->
            due.forEach((text, time) -> equal(time, messages.get(text).getDeliveryTimestamp().orElse(null), "delivery time of " + text)));
        check("recall: a recalled message does not arrive", () -> {
            until("two seconds after its time", () -> System.currentTimeMillis() > now + 6_500);
            require(!arrived.containsKey("recalled"), "it arrived");
        });
        check("recall: the handle of a delivered message is refused", () -> 
            Sdk.failure(() -> producer.recallMessage(topic, recalled.getRecallHandle())));
        check("recall: a message that was not delayed has no handle", () -> equal("", overdue.getRecallHandle(), "handle"));
    }

    static void transactions(Sdk sdk) throws Exception {
        String topic = sdk.topic("transaction", "TRANSACTION");
        List<String> asked = Collections.synchronizedList(new ArrayList<>());
        Producer producer = sdk.producer(true, m -> {
            asked.add(Sdk.text(m) + " " + m.getMessageId());
            boolean second = Collections.frequency(asked, Sdk.text(m) + " " + m.getMessageId()) > 1;
            return switch (Sdk.text(m)) {
                case "committed", "found" -> TransactionResolution.COMMIT;
                case "found later" -> second ? TransactionResolution.COMMIT : TransactionResolution.UNKNOWN;
                default -> TransactionResolution.ROLLBACK;
            };
        }, topic);
        // With several masters, brokers forward some of these messages for the producer. It must get its checks all the same.
        String fifo = sdk.topic("before-transaction", "FIFO");
        for (int i = 0; i < 20; i++) producer.send(Sdk.fifo(fifo, "group-" + i, "ordered"));
        Map<String, String> ids = new HashMap<>();
        for (String text : List.of("committed", "rolled back", "found", "found later", "given up")) {
            Transaction transaction = producer.beginTransaction();
            ids.put(text, producer.send(Sdk.message(topic, text).setTag("T").setKeys("k").addProperty("p", "v").build(), transaction).getMessageId().toString());
            if (text.equals("committed")) transaction.commit();
            if (text.equals("rolled back")) transaction.rollback();
        }
        SimpleConsumer consumer = sdk.simple(sdk.group("transaction"), topic);
        Map<String, MessageView> received = new HashMap<>();
        check("transaction: a committed message arrives with id, tag, keys and properties", () -> {
            receive(consumer, received, "committed");
            MessageView m = received.get("committed");
            equal(ids.get("committed"), m.getMessageId().toString(), "message id");
            equal("T [k] v", m.getTag().orElse(null) + " " + m.getKeys() + " " + m.getProperties().get("p"), "tag, keys and property");
        });
        check("transaction: the server asks about open ones, and the checker commits them", () -> {
            receive(consumer, received, "found");
            equal(ids.get("found"), received.get("found").getMessageId().toString(), "message id");
            require(asked.contains("found " + ids.get("found")), "asked about " + asked);
        });
        check("transaction: the server asks again when the checker does not know", () -> {
            receive(consumer, received, "found later");
            require(Collections.frequency(asked, "found later " + ids.get("found later")) > 1, "asked about " + asked);
        });
        check("transaction: messages that are rolled back do not arrive", () -> {
            until("a question about the last one", () -> asked.contains("given up " + ids.get("given up")));
            for (MessageView m : consumer.receive(32, Sdk.HIDDEN)) received.put(Sdk.text(m), m);
            equal(Set.of("committed", "found", "found later"), received.keySet(), "messages");
        });
    }

    /** A message can arrive twice: the server may ask a second time before it has the answer to the first question. */
    private static void receive(SimpleConsumer consumer, Map<String, MessageView> received, String text) throws Exception {
        until(() -> "the message '" + text + "', received " + received.keySet(), () -> {
            if (received.containsKey(text)) return true;
            for (MessageView m : consumer.receive(32, Sdk.HIDDEN)) {
                consumer.ack(m);
                received.put(Sdk.text(m), m);
            }
            return received.containsKey(text);
        });
    }
}
