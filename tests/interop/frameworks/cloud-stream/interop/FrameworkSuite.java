package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.until;
import static interop.Rmq.rmq;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.support.MessageBuilder;

/** A Spring Cloud Stream application with the binder for RocketMQ. */
@SpringBootApplication
public class FrameworkSuite {
    private static final String TOPIC = "cloud-stream";
    private static final List<String> orders = new CopyOnWriteArrayList<>();
    private static final List<String> refunds = new CopyOnWriteArrayList<>();
    private static final Set<String> failedOnce = ConcurrentHashMap.newKeySet();

    @Bean
    Consumer<String> orders() {
        return body -> {
            if (body.equals("failing") && failedOnce.add(body)) throw new IllegalStateException("the first attempt fails");
            orders.add(body);
        };
    }

    @Bean
    Consumer<String> refunds() {
        return refunds::add;
    }

    public static void main(String[] args) throws Exception {
        Check.exitIfMainThrows();
        rmq("topic", "create", TOPIC);
        String stream = "spring.cloud.stream.";
        var application = new SpringApplicationBuilder(FrameworkSuite.class).web(WebApplicationType.NONE).properties(
            "logging.level.root=off",
            "spring.cloud.function.definition=orders;refunds",
            stream + "rocketmq.binder.name-server=" + System.getenv("NAMESRV_ADDR"),
            stream + "bindings.out.destination=" + TOPIC,
            stream + "bindings.orders-in-0.destination=" + TOPIC,
            stream + "bindings.orders-in-0.group=cloud-stream-orders",
            // The broker is to repeat a failed message. By default, only the binder does.
            stream + "bindings.orders-in-0.consumer.max-attempts=1",
            stream + "rocketmq.bindings.orders-in-0.consumer.push.max-reconsume-times=3",
            stream + "bindings.refunds-in-0.destination=" + TOPIC,
            stream + "bindings.refunds-in-0.group=cloud-stream-refunds",
            stream + "rocketmq.bindings.refunds-in-0.consumer.subscription=refunded").run();
        var bridge = application.getBean(StreamBridge.class);
        check("a function gets what the bridge sends", () -> {
            bridge.send("out", MessageBuilder.withPayload("order").setHeader("TAGS", "paid").build());
            until("the order", () -> orders.contains("order"));
        });
        check("a subscription selects by tag", () -> {
            bridge.send("out", MessageBuilder.withPayload("refund").setHeader("TAGS", "refunded").build());
            until("the refund in both groups", () -> refunds.contains("refund") && orders.contains("refund"));
            equal(List.of("refund"), refunds, "messages of the filtered group");
        });
        check("a delayed message arrives", () -> {
            bridge.send("out", MessageBuilder.withPayload("delayed").setHeader("DELAY", 1).build());
            until("the delayed message", () -> orders.contains("delayed"));
        });
        check("the broker repeats a message whose function has failed", () -> {
            bridge.send("out", "failing");
            until("the second attempt", () -> orders.contains("failing"));
        });
        check("the application stops", application::close);
        Runtime.getRuntime().halt(Check.failed == 0 ? 0 : 1);
    }
}
