package example;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Run with: rmq run --topic Orders --topic Timeouts --topic Invoices --topic Cancellations -- mvn test */
class OrderServiceTest {
    private static OrderService service;

    @BeforeAll
    static void start() throws Exception {
        service = new OrderService();
        // The first invoice shows that the consumer runs.
        service.place("first");
        expect("Invoices", "first", 1);
    }

    @AfterEach
    void clearFaults() throws Exception {
        rmq("fault clear");
    }

    @AfterAll
    static void stop() {
        service.close();
    }

    @Test
    void takesAnOrderWhileTheBrokerIsBusy() throws Exception {
        rmq("fault add send --topic Orders --error SYSTEM_BUSY --count 4");
        service.place("order-1");
        expect("Invoices", "order-1", 1);
    }

    @Test
    void billsADuplicateOnce() throws Exception {
        rmq("fault add deliver --topic Orders --duplicate");
        service.place("order-2");
        expect("Invoices", "order-2", 1);
    }

    @Test
    void cancelsAnUnpaidOrderAfterThirtyMinutes() throws Exception {
        service.place("order-3");
        service.place("order-4");
        service.pay("order-4");
        rmq("fast-forward 29m");
        expect("Cancellations", "order-3", 0);
        rmq("fast-forward 1m");
        expect("Cancellations", "order-3", 1);
        expect("Cancellations", "order-4", 0);
    }

    /** Waits for the messages about an order, and then for one more second, in which no further one may arrive. */
    private static void expect(String topic, String order, int count) throws Exception {
        if (count > 0) {
            rmq("consume %s --key %s --count %d --within 60s".formatted(topic, order, count));
        }
        rmq("consume %s --key %s --exactly %d --within 1s".formatted(topic, order, count));
    }

    private static void rmq(String arguments) throws Exception {
        Process process = new ProcessBuilder(("rmq " + arguments).split(" ")).redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8);
        assertEquals(0, process.waitFor(), output);
    }
}
