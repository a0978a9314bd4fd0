// Reads with Apache Kafka's consumer; see aged/readers.py.
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public class AgedReader {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "isolation.level", "read_committed",
            "auto.offset.reset", "none",
            "fetch.max.wait.ms", 50);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            for (String position : List.of(args).subList(1, args.length)) {
                read(consumer, position);
            }
        }
    }

    static void read(KafkaConsumer<String, String> consumer, String position) {
        String[] parts = position.split(":");
        var partition = new TopicPartition(parts[0], 0);
        consumer.assign(List.of(partition));
        consumer.seek(partition, Long.parseLong(parts[1]));

        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                String value = Objects.toString(record.value(), "");
                System.out.printf("%s %d %s %s%n", position, record.offset(), record.key(), value);
                if (record.key().equals("last")) {
                    return;
                }
            }
        }
    }
}
