package interop;

import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;
import static interop.ToolkitCluster.rmq;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Moves a topic with a pulling and a gRPC group, by a mirror or a backup. Each group has a rest, a retry and dead letters.
 * On Apache 4, the gRPC group pulls too.
 */
final class ToolkitMove implements Runnable {
    private static final int SENT = 100, CONSUMED = 10;

    private final ToolkitCluster from, to;
    private final String way, topic, later;
    private final List<String> bodies = new ArrayList<>();

    ToolkitMove(ToolkitCluster from, ToolkitCluster to, String way) {
        this.from = from;
        this.to = to;
        this.way = way;
        topic = way + "-from-" + from.name();
        later = topic + "-later";
    }

    @Override
    public void run() {
        if (!step("the source is used", this::prepare) || !step("the copy succeeds", this::copy)) return;
        step("compare agrees in both forms", () -> {
            for (String form : List.of("", " --full")) compare(topic + form).with(0);
        });
        step("the delayed message waits", this::checkDelayed);
        for (String kind : List.of("pull", "grpc")) {
            step("the " + kind + " group gets exactly its rest, then its resent dead letter", () -> {
                String group = topic + "-" + kind;
                if (kind.equals("grpc") && to.isFive()) receiveRest(group);
                else pullRest(group);
            });
        }
        step("compare finds a message that came after the copy", () -> {
            from.ok("produce " + topic + " late");
            if (way.equals("backup")) backUp();
            String said = compare(topic).with(1).out();
            require(said.contains("of " + topic + ": 1 missing"), said);
        });
    }

    private boolean step(String what, Check.Body body) {
        boolean[] passed = {false};
        Check.check(way + " from " + from.name() + " to " + to.name() + ": " + what, () -> {
            body.run();
            passed[0] = true;
        });
        return passed[0];
    }

    private void prepare() throws Exception {
        from.ok("topic create " + topic + " --queues 1" + (from.isFive() && to.isFive() ? " --type normal" : ""));
        from.ok("topic create " + later + " --queues 2");
        until("the routes", () -> from.run("topic route " + later).code() == 0);
        from.ok("produce " + later + " reminder " + (from.isFive() ? "--at 20m" : "--delay-level 5"));
        from.ok("produce " + topic + " m%i --count " + SENT + " --tag paid --key k%i --property n=%i");
        from.ok("produce " + topic + " compressed --size 5000");
        if (from.isFive() && to.isFive()) {
            try (var producer = Sdk.provider.newProducerBuilder().setClientConfiguration(from.grpc()).build()) {
                producer.send(Sdk.message(topic, "grpc").addProperty("colour", "red").build());
            }
        } else {
            from.ok("produce " + topic + " committed --transaction commit");
        }
        until("all messages", () -> stored(topic).size() == SENT + 2);
        bodies.addAll(stored(topic));
        consumeSome(topic + "-pull", false);
        consumeSome(topic + "-grpc", from.isFive());
    }

    private List<String> stored(String name) throws Exception {
        return from.run("consume " + name + " --exit-at-end").out().lines().toList();
    }

    /** The first two messages become dead letters, and the last consumed one is retried. */
    private void consumeSome(String group, boolean overGrpc) throws Exception {
        from.ok("group create " + group);
        from.ok("offset reset " + group + " " + topic + " --new --to @" + (overGrpc ? 0 : CONSUMED));
        var puller = from.puller(group);
        // A pull asks for the route only once, and hides why that has failed.
        var client = puller.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory();
        until("the route of " + topic, () -> {
            client.updateTopicRouteInfoFromNameServer(topic);
            return client.findBrokerAddressInPublish("broker-a") != null;
        });
        List<MessageExt> pulled = puller.pull(new MessageQueue(topic, "broker-a", 0), "*", 0, CONSUMED).getMsgFoundList();
        for (MessageExt dead : pulled.subList(0, 2)) puller.sendMessageBack(dead, -1, "broker-a");
        if (!overGrpc) puller.sendMessageBack(pulled.get(CONSUMED - 1), 1, "broker-a");
        puller.shutdown();
        if (overGrpc) {
            try (var receiver = from.receiver(group, topic)) {
                for (int count = 0; count < CONSUMED; ) {
                    for (var message : receiver.receive(CONSUMED - count, Sdk.HIDDEN)) if (++count < CONSUMED) receiver.ack(message);
                }
            }
        }
        until("the dead letters", () -> stored("%DLQ%" + group).size() == 2);
        // rmq keeps the offset of the group before an unacknowledged message.
        if (overGrpc && from.name().equals("rmq")) return;
        until("the retry", () -> {
            Thread.sleep(500);
            return stored("%RETRY%" + group + (overGrpc ? "_" + topic : "")).size() == 1;
        });
    }

    private void backUp() throws Exception {
        from.ok("backup create " + topic + ".rmq --topic " + topic + "*");
        rmq("backup show " + topic + ".rmq").with(0);
    }

    private void copy() throws Exception {
        if (way.equals("mirror")) {
            rmq("mirror --from " + from.name() + " --to " + to.name() + " --finish --idle 2s --topic " + topic + "*").with(0);
        } else {
            backUp();
            // The second restore must add nothing.
            for (int round = 0; round < 2; round++) to.ok("backup restore " + topic + ".rmq");
        }
    }

    private ToolkitCluster.Ended compare(String topicAndOptions) throws Exception {
        return to.run("compare " + (way.equals("mirror") ? "--from " + from.name() : topic + ".rmq") + " --topic " + topicAndOptions);
    }

    private void checkDelayed() throws Exception {
        if (!to.isFive()) {
            String said = compare(later).with(1).out();
            require(said.endsWith("\n\ndelayed messages of " + later + ": 1 due at another time\n"), said);
            return;
        }
        compare(later).with(0);
        var waiting = to.run("message waiting --list -o json").with(0).rows();
        waiting.removeIf(row -> !later.equals(row.getString("topic")));
        equal(1, waiting.size(), "waiting messages");
        to.ok("message recall " + waiting.get(0).getString("msgId"));
        until("compare misses the recalled message", () -> compare(later).out().contains(later + ": 1 missing"));
    }

    private void receiveRest(String group) throws Exception {
        try (var receiver = to.receiver(group, topic)) {
            checkRest(group, () -> {
                List<String> got = new ArrayList<>();
                for (var message : receiver.receive(32, Duration.ofMinutes(5))) {
                    receiver.ack(message);
                    got.add(Sdk.text(message));
                }
                return got;
            });
        }
    }

    /** Reads and commits the topic and the retry topic, as a push consumer does. */
    private void pullRest(String group) throws Exception {
        DefaultMQPullConsumer puller = to.puller(group);
        try {
            checkRest(group, () -> {
                List<String> got = new ArrayList<>();
                for (String name : List.of(topic, "%RETRY%" + group)) {
                    if (to.run("topic route " + name).code() != 0) continue;
                    for (MessageQueue queue : puller.fetchSubscribeMessageQueues(name)) {
                        var result = puller.pull(queue, "*", Math.max(0, puller.fetchConsumeOffset(queue, false)), 32);
                        if (result.getMsgFoundList() != null) result.getMsgFoundList().forEach(own -> got.add(new String(own.getBody())));
                        puller.updateConsumeOffset(queue, result.getNextBeginOffset());
                        puller.getDefaultMQPullConsumerImpl().updateConsumeOffsetToBroker(queue, result.getNextBeginOffset(), false);
                    }
                }
                return got;
            });
        } finally {
            puller.shutdown();
        }
    }

    private void checkRest(String group, Callable<List<String>> next) throws Exception {
        expect(bodies.subList(CONSUMED - 1, bodies.size()), next);
        equal(2L, to.ok("dlq export " + group + " --pending").lines().count(), "dead letters");
        to.ok("dlq discard " + group + " --where .body==\"" + bodies.get(0) + "\"");
        to.ok("dlq resend " + group + " --all");
        expect(bodies.subList(1, 2), next);
        equal("", to.run("dlq export " + group + " --pending").out(), "pending dead letters");
    }

    private static void expect(List<String> expected, Callable<List<String>> next) throws Exception {
        List<String> missing = new ArrayList<>(expected), surplus = new ArrayList<>();
        until(() -> missing.size() + " of " + expected.size() + " messages, such as " + missing.get(0), () -> {
            for (String body : next.call()) if (!missing.remove(body)) surplus.add(body);
            return missing.isEmpty();
        });
        equal(List.of(), surplus, "repeated messages");
    }
}
