package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;

import interop.Env.Received;
import java.util.List;
import java.util.stream.Collectors;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Messages with their own delivery time, and their recall. */
final class Timing {
    /** Apache's timers have a precision of one second. */
    private static final long PRECISION_MILLIS = 1000;

    static void run(Env env) throws Exception {
        String topic = env.topic("timers", 1);
        long start = System.currentTimeMillis();
        Message at = new Message(topic, Env.bytes("at 8 s"));
        at.setDeliverTimeMs(start + 8_000);
        Message recalled = new Message(topic, Env.bytes("recalled"));
        recalled.setDelayTimeMs(6_000);
        Message after = new Message(topic, Env.bytes("after 2 s"));
        after.setDelayTimeSec(2);
        SendResult sent = env.producer.send(recalled);
        check("timer: a recall returns the id of the message", () -> equal(sent.getMsgId(), env.producer.recallMessage(topic, sent.getRecallHandle()), "id"));
        env.producer.send(at);
        env.producer.send(after);
        check("timer: other messages have no recall handle", () -> equal(null, env.producer.send(new Message(topic, Env.bytes("at once"))).getRecallHandle(), "handle"));
        try (Received r = env.consumer(env.name("timers"), topic, "*")) {
            List<MessageExt> messages = r.await(3);
            check("timer: messages arrive in the order of their times, without the recalled one", () ->
                equal(List.of("at once", "after 2 s", "at 8 s"), messages.stream().map(Env::text).collect(Collectors.toList()), "bodies"));
            check("timer: a message does not arrive early", () -> {
                long after8 = messages.get(2).getStoreTimestamp() - start;
                require(after8 >= 8_000 - PRECISION_MILLIS, "delivered after " + after8 + " ms");
            });
        }
        check("timer: a message cannot be recalled after its time", () -> {
            try {
                env.producer.recallMessage(topic, sent.getRecallHandle());
            } catch (org.apache.rocketmq.client.exception.MQBrokerException refused) {
                return;
            }
            throw new AssertionError("accepted");
        });
    }
}
