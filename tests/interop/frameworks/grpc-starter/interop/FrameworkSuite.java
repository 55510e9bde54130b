package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.until;
import static interop.Rmq.rmq;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.rocketmq.client.annotation.RocketMQMessageListener;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.core.RocketMQClientTemplate;
import org.apache.rocketmq.client.core.RocketMQListener;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.stereotype.Component;

/** A Spring Boot application with the starter for the gRPC client. */
@SpringBootApplication
public class FrameworkSuite {
    abstract static class Collector implements RocketMQListener {
        final List<String> bodies = new CopyOnWriteArrayList<>();

        @Override
        public ConsumeResult consume(MessageView message) {
            String body = StandardCharsets.UTF_8.decode(message.getBody()).toString();
            if (body.equals("failing") && message.getDeliveryAttempt() == 1) return ConsumeResult.FAILURE;
            bodies.add(body);
            return ConsumeResult.SUCCESS;
        }
    }

    @Component
    @RocketMQMessageListener(endpoints = "${ENDPOINTS}", topic = "starter-normal", consumerGroup = "starter-all", tag = "*")
    static class All extends Collector { }

    @Component
    @RocketMQMessageListener(endpoints = "${ENDPOINTS}", topic = "starter-normal", consumerGroup = "starter-refunds", tag = "refunded")
    static class Refunds extends Collector { }

    @Component
    @RocketMQMessageListener(endpoints = "${ENDPOINTS}", topic = "starter-fifo", consumerGroup = "starter-ordered", tag = "*")
    static class Ordered extends Collector { }

    @Component
    @RocketMQMessageListener(endpoints = "${ENDPOINTS}", topic = "starter-delay", consumerGroup = "starter-delayed", tag = "*")
    static class Delayed extends Collector { }

    public static void main(String[] args) throws Exception {
        Check.exitIfMainThrows();
        for (String type : List.of("normal", "fifo", "delay")) rmq("topic", "create", "starter-" + type, "--type", type);
        rmq("group", "create", "starter-ordered", "--in-order", "true");
        var application = new SpringApplicationBuilder(FrameworkSuite.class).web(WebApplicationType.NONE).properties(Map.of(
            "logging.level.root", "off",
            "rocketmq.producer.endpoints", System.getenv("ENDPOINTS"),
            "rocketmq.producer.request-timeout", "30",
            "rocketmq.producer.topic", "starter-normal")).run();
        var template = application.getBean(RocketMQClientTemplate.class);
        List<String> all = application.getBean(All.class).bodies;
        check("listeners get the messages with their tags", () -> {
            List<String> refunds = application.getBean(Refunds.class).bodies;
            template.syncSendNormalMessage("starter-normal:paid", "order");
            template.syncSendNormalMessage("starter-normal:refunded", "refund");
            until("both messages", () -> all.size() == 2 && !refunds.isEmpty());
            equal(List.of("refund"), refunds, "messages of the filtered group");
        });
        check("a message group keeps its order", () -> {
            List<String> steps = List.of("created", "paid", "shipped"), got = application.getBean(Ordered.class).bodies;
            for (String step : steps) template.syncSendFifoMessage("starter-fifo", step, "order-1");
            until("all steps", () -> got.size() == steps.size());
            equal(steps, got, "order");
        });
        check("a delayed message arrives", () -> {
            template.syncSendDelayMessage("starter-delay", "later", Duration.ofSeconds(1));
            until("the delayed message", () -> application.getBean(Delayed.class).bodies.contains("later"));
        });
        check("a failed message is repeated", () -> {
            template.syncSendNormalMessage("starter-normal:paid", "failing");
            until("the second attempt", () -> all.contains("failing"));
        });
        check("a stopped application takes no further message", () -> {
            long began = System.nanoTime();
            application.close();
            System.out.println("figure four listeners stop in " + (System.nanoTime() - began) / 1_000_000 + " ms");
            rmq("produce", "starter-normal", "afterwards");
            until("the message for the next member", () -> rmq("consume", "starter-normal", "--group", "starter-all", "--idle", "1s").contains("afterwards"));
        });
        Runtime.getRuntime().halt(Check.failed == 0 ? 0 : 1);
    }
}
