import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Stores each number as the only message of the new topic TABLE-NUMBER, and reads with a consumer group. */
public final class Topics extends Driver {
    private static final Duration LIMIT = Duration.ofSeconds(60);

    private final String broker;
    private final Admin admin;
    private final KafkaProducer<Integer, Integer> producer;

    private Topics(String broker) {
        this.broker = broker;
        admin = Admin.create(Map.of("bootstrap.servers", broker));
        producer = new KafkaProducer<>(
                Map.of("bootstrap.servers", broker, "acks", "all", "delivery.timeout.ms", (int) LIMIT.toMillis()),
                new IntegerSerializer(), new IntegerSerializer());
    }

    @Override
    void checkReady() throws Exception {
        if (admin.describeCluster().controller().get() == null) {
            throw new IllegalStateException("no controller");
        }
    }

    /** Creates an empty topic, so that a table never lacks partitions. */
    @Override
    void create(String table) throws Exception {
        createTopic(table + "-empty");
    }

    private void createTopic(String topic) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
    }

    @Override
    void add(String table, int number) throws Exception {
        String topic = table + "-" + number;
        createTopic(topic);
        producer.send(new ProducerRecord<>(topic, number)).get();
    }

    @Override
    List<Set<Integer>> replicas(String table) throws Exception {
        List<TopicPartition> partitions = admin.listTopics().names().get().stream()
                .filter(topic -> topic.startsWith(table + "-"))
                .map(topic -> new TopicPartition(topic, 0))
                .toList();
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", broker, "group.id", "group-" + System.nanoTime(), "auto.offset.reset", "earliest");
        Set<Integer> numbers = new HashSet<>();
        try (KafkaConsumer<Integer, Integer> consumer =
                new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(partitions.stream().map(TopicPartition::topic).toList());
            long unread = consumer.endOffsets(partitions).values().stream().mapToLong(Long::longValue).sum();
            long deadline = System.nanoTime() + LIMIT.toNanos();
            while (unread > 0 && System.nanoTime() - deadline < 0) {
                for (ConsumerRecord<Integer, Integer> message : consumer.poll(Duration.ofMillis(200))) {
                    numbers.add(message.value());
                    unread--;
                }
            }
            consumer.commitSync();
        }
        return List.of(numbers);
    }

    public static void main(String[] args) throws Exception {
        new Topics(args[1]).serve(args[0]);
    }
}
