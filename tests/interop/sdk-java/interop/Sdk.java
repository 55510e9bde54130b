package interop;

import static interop.Check.require;
import static interop.Check.until;

import java.io.Closeable;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionChecker;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/** Creates SDK clients, and the typed topics and the consumer groups that they need. */
final class Sdk {
    /** The shortest invisible time that a receive may ask for. */
    static final Duration HIDDEN = Duration.ofSeconds(10);
    static final ClientServiceProvider provider = ClientServiceProvider.loadService();

    final Env env = new Env();
    private final String endpoints = System.getenv("ENDPOINTS");
    private final List<Closeable> clients = Collections.synchronizedList(new ArrayList<>());

    /** The addresses of the masters, in the order of their names. */
    private final List<String> masters;

    Sdk() throws Exception {
        masters = env.admin.examineBrokerClusterInfo().getBrokerAddrTable().values().stream().sorted()
            .map(broker -> broker.getBrokerAddrs().get(0L)).toList();
    }

    /** Creates a topic on all masters, with a message type: NORMAL, FIFO, DELAY or TRANSACTION. */
    String topic(String stem, String type) throws Exception {
        return topic(stem, type, masters);
    }

    /** For assertions about a single receive, which asks only one broker. The last master is not the endpoint, if there are several. */
    String topicOnLastMaster(String stem, String type) throws Exception {
        return topic(stem, type, List.of(masters.get(masters.size() - 1)));
    }

    private String topic(String stem, String type, List<String> brokers) throws Exception {
        String topic = env.name(stem);
        // A SimpleConsumer waits once for each queue of an empty broker before it asks the next broker.
        String queues = brokers.size() == 1 ? "4" : "1";
        for (String broker : brokers) {
            RemotingCommand answer = env.raw(broker, 17, Map.of("topic", topic, "defaultTopic", "TBW102", "readQueueNums", queues, "writeQueueNums", queues,
                "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", "+message.type=" + type));
            require(answer.getCode() == 0, "topic " + topic + ": " + answer.getCode() + " " + answer.getRemark());
        }
        until("a route to " + topic, () -> env.routed(topic) && env.admin.examineTopicRouteInfo(topic).getQueueDatas().size() == brokers.size());
        return topic;
    }

    String group(String stem) throws Exception {
        return group(stem, false, 16);
    }

    String group(String stem, boolean orderly, int retryMaxTimes) throws Exception {
        String group = env.name(stem);
        String config = "{\"groupName\":\"" + group + "\",\"consumeEnable\":true,\"consumeFromMinEnable\":true,\"consumeBroadcastEnable\":true,"
            + "\"consumeMessageOrderly\":" + orderly + ",\"retryQueueNums\":1,\"retryMaxTimes\":" + retryMaxTimes + ",\"brokerId\":0,"
            + "\"whichBrokerWhenConsumeSlowly\":1,\"notifyConsumerIdsChangedEnable\":true}";
        for (String master : masters) {
            RemotingCommand answer = env.raw(master, 200, Map.of(), Env.bytes(config));
            require(answer.getCode() == 0, "group " + group + ": " + answer.getCode() + " " + answer.getRemark());
        }
        return group;
    }

    ClientConfiguration configuration(boolean tls) {
        return ClientConfiguration.newBuilder().setEndpoints(endpoints).enableSsl(tls).setRequestTimeout(Duration.ofSeconds(10)).build();
    }

    Producer producer(String... topics) throws Exception {
        return producer(true, null, topics);
    }

    Producer producer(boolean tls, TransactionChecker checker, String... topics) throws Exception {
        var builder = provider.newProducerBuilder().setClientConfiguration(configuration(tls)).setTopics(topics);
        if (checker != null) builder.setTransactionChecker(checker);
        return kept(builder.build());
    }

    SimpleConsumer simple(String group, String topic) throws Exception {
        return simple(true, group, topic, FilterExpression.SUB_ALL);
    }

    SimpleConsumer simple(boolean tls, String group, String topic, FilterExpression filter) throws Exception {
        return kept(provider.newSimpleConsumerBuilder().setClientConfiguration(configuration(tls)).setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(topic, filter)).setAwaitDuration(Duration.ofSeconds(5)).build());
    }

    /** A PushConsumer stays open until the program ends, because its close waits for the receives that are under way (up to 30 s). */
    void push(String group, String topic, MessageListener listener) throws Exception {
        provider.newPushConsumerBuilder().setClientConfiguration(configuration(false)).setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setConsumptionThreadCount(8).setMessageListener(listener).build();
    }

    private <C extends Closeable> C kept(C client) {
        clients.add(client);
        return client;
    }

    static MessageBuilder message(String topic, String body) {
        return message(topic, Env.bytes(body));
    }

    static MessageBuilder message(String topic, byte[] body) {
        return provider.newMessageBuilder().setTopic(topic).setBody(body);
    }

    static Message fifo(String topic, String group, String body) {
        return message(topic, body).setMessageGroup(group).build();
    }

    static byte[] body(MessageView message) {
        byte[] body = new byte[message.getBody().remaining()];
        message.getBody().get(body);
        return body;
    }

    static String text(MessageView message) {
        return new String(body(message), java.nio.charset.StandardCharsets.UTF_8);
    }

    /** Receives and acknowledges messages until that many have arrived. */
    static List<MessageView> take(SimpleConsumer consumer, int count) throws Exception {
        List<MessageView> taken = new ArrayList<>();
        until(() -> count + " messages at a SimpleConsumer, received " + taken.size(), () -> {
            for (MessageView message : consumer.receive(32, HIDDEN)) {
                consumer.ack(message);
                taken.add(message);
            }
            return taken.size() >= count;
        });
        return taken;
    }

    /** The server has to refuse the call with this code. */
    static void refused(int code, Check.Body call) throws Throwable {
        String failure = failure(call);
        require(failure.matches("(?s).*response-code=" + code + "\\b.*"), "expected code " + code + ", found " + failure);
    }

    /** The exception of a call that has to fail, with its causes: those of a client that does not start include the server's answer. */
    static String failure(Check.Body call) throws Throwable {
        try {
            call.run();
        } catch (Exception e) {
            StringBuilder causes = new StringBuilder();
            for (Throwable cause = e; cause != null; cause = cause.getCause()) causes.append(cause).append("; ");
            return causes.toString();
        }
        throw new AssertionError("it did not fail");
    }

    void close() throws Exception {
        clients.parallelStream().forEach(client -> {
            try {
                client.close();
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        });
        env.close();
    }
}
