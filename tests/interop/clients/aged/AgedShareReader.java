// Reads with Apache Kafka's share consumer; see aged/share_readers.py.
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class AgedShareReader {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "group.id", args[1],
            "share.acquire.mode", args[2],
            "max.poll.records", 5);
        var unfinished = new HashSet<>(List.of(args).subList(3, args.length));

        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.copyOf(unfinished));
            while (!unfinished.isEmpty()) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    String value = Objects.toString(record.value(), "");
                    System.out.printf("%s %d %s %s%n", record.topic(), record.offset(), record.key(), value);
                    if (record.key().equals("last")) {
                        unfinished.remove(record.topic());
                    }
                }
            }
            consumer.commitSync();
        }
    }
}
