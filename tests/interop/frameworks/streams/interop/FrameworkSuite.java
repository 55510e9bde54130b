package interop;

import static interop.Check.check;
import static interop.Check.until;
import static interop.Rmq.rmq;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.streams.core.RocketMQStream;
import org.apache.rocketmq.streams.core.function.ValueMapperAction;
import org.apache.rocketmq.streams.core.rstream.StreamBuilder;
import org.apache.rocketmq.streams.core.util.Pair;

/** A job of RocketMQ Streams that counts words. Its keyed step creates a shuffle topic and a state topic. */
public class FrameworkSuite {
    private static final String TOPIC = "streams-lines";

    public static void main(String[] args) throws Exception {
        Check.exitIfMainThrows();
        rmq("topic", "create", TOPIC, "--queues", "2");
        List<Integer> counts = new CopyOnWriteArrayList<>();
        var job = new StreamBuilder("words");
        job.source(TOPIC, body -> new Pair<Void, String>(null, new String(body, StandardCharsets.UTF_8)))
            .flatMap((ValueMapperAction<String, List<String>>) line -> List.of(line.split(" ")))
            .keyBy(word -> word)
            .count()
            .toRStream()
            .foreach(counts::add);
        var settings = new Properties();
        settings.put(MixAll.NAMESRV_ADDR_PROPERTY, System.getenv("NAMESRV_ADDR"));
        var stream = new RocketMQStream(job.build(), settings);
        // The call returns when the job ends.
        new Thread(stream::start).start();
        check("a job with a keyed step counts each word", () -> {
            // A job begins at the ends of its queues. These words occur once each.
            until("the job runs", () -> !rmq("produce", TOPIC, "probe" + System.nanoTime()).isEmpty() && counts.size() > 8);
            rmq("produce", TOPIC, "to be or not to be", "--count", "2");
            List<Integer> expected = List.of(2, 2, 2, 2, 3, 3, 4, 4);
            until(() -> "the counts, but got " + counts, () -> counts.stream().filter(count -> count > 1).sorted().toList().equals(expected));
        });
        check("the job saves its state in a topic", () ->
            until("a message in the state topic", () -> {
                String topic = rmq("topic", "list", "*-stateTopic", "-o", "name").lines().findFirst().orElseThrow();
                return rmq("message", "list", topic, "-o", "jsonl").contains("queueOffset");
            }));
        Runtime.getRuntime().halt(Check.failed == 0 ? 0 : 1);
    }
}
