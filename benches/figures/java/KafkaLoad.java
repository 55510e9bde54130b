import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidReplicationFactorException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * KafkaLoad SERVERS TOPIC PRODUCERS WINDOW BYTES: sends to a new topic with one partition and a replica on each server.
 * The producers have their default settings (acks=all), except linger.ms=0. They batch the messages that are in flight.
 */
public class KafkaLoad extends Load {
    private final List<Producer<byte[], byte[]>> producers = new ArrayList<>();
    private final Admin admin;
    private final ProducerRecord<byte[], byte[]> message;
    private final int window;

    KafkaLoad(String servers, String topic, int count, int window, int bytes) throws Exception {
        this.window = window;
        admin = Admin.create(Map.of("bootstrap.servers", servers));
        create(new NewTopic(topic, 1, (short) servers.split(",").length));
        message = new ProducerRecord<>(topic, new byte[bytes]);
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "linger.ms", "0");
        for (int i = 0; i < count; i++) {
            producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
            producers.get(i).send(message).get();
        }
    }

    /** Retries for a minute while not all servers have registered. */
    private void create(NewTopic topic) throws Exception {
        for (int attempt = 0; ; attempt++) {
            try {
                admin.createTopics(List.of(topic)).all().get();
                return;
            } catch (ExecutionException error) {
                if (attempt == 300 || !(error.getCause() instanceof InvalidReplicationFactorException)) {
                    throw error;
                }
                Thread.sleep(200);
            }
        }
    }

    @Override
    void send(int thread, long deadline) throws InterruptedException {
        Semaphore room = new Semaphore(window);
        while (System.nanoTime() < deadline) {
            room.acquire();
            long began = System.nanoTime();
            producers.get(thread).send(message, (metadata, error) -> {
                record(began, error);
                room.release();
            });
        }
        room.acquire(window);
    }

    @Override
    long arrived() throws Exception {
        TopicPartition partition = new TopicPartition(message.topic(), 0);
        long stored = admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get().offset();
        // The constructor has sent one message with each producer.
        return stored - producers.size();
    }

    public static void main(String[] arguments) {
        int count = Integer.parseInt(arguments[2]);
        int window = Integer.parseInt(arguments[3]);
        serve(count, () -> new KafkaLoad(arguments[0], arguments[1], count, window, Integer.parseInt(arguments[4])));
    }
}
