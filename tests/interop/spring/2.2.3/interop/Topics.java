package interop;

import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.spring.core.RocketMQTemplate;

/** How the client of this starter (5.0.0) makes a topic and pulls from it. */
final class Topics {
    static final boolean AWAITS_REPLIES = true;

    static void make(DefaultMQProducer maker, String topic) throws Exception {
        maker.createTopic("TBW102", topic, 4, Collections.emptyMap());
    }

    static Optional<Supplier<List<String>>> receiver(RocketMQTemplate template) {
        return Optional.of(() -> template.receive(String.class, 1000));
    }
}
