package interop;

import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.spring.core.RocketMQTemplate;

/** How the client of this starter (4.7.1) makes a topic and pulls from it. */
final class Topics {
    static final boolean AWAITS_REPLIES = true;

    static void make(DefaultMQProducer maker, String topic) throws Exception {
        maker.createTopic("TBW102", topic, 4);
    }

    /** The template of this version cannot pull. */
    static Optional<Supplier<List<String>>> receiver(RocketMQTemplate template) {
        return Optional.empty();
    }
}
