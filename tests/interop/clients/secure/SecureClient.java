// Apache Kafka's own clients; ../../security_clients.py describes the input and the output.
import com.fasterxml.jackson.databind.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class SecureClient {
    static int run(JsonNode test) throws Exception {
        String name = test.get("name").asText(), topic = test.get("topic").asText(), value = test.get("value").asText();
        int count = test.get("count").asInt();
        var properties = new HashMap<String, Object>(Map.of("bootstrap.servers", test.get("bootstrap").asText()));
        test.get("java").properties().forEach(property -> properties.put(property.getKey(), property.getValue().asText()));
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            for (int sent = 0; sent < count; sent++) {
                producer.send(new ProducerRecord<>(topic, name, value)).get();
                Thread.sleep(test.get("pauseMs").asInt());
            }
        }
        properties.putAll(Map.of("group.id", name, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 10));
        var values = new ArrayList<String>();
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (values.size() < count) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) if (name.equals(record.key())) values.add(record.value());
            }
        }
        return Collections.frequency(values, value);
    }

    public static void main(String[] arguments) throws Exception {
        for (var test : new ObjectMapper().readTree(System.in)) {
            try {
                System.out.println(run(test));
            } catch (Exception error) {
                System.out.println((error + ", caused by " + error.getCause()).replace('\n', ' '));
            }
        }
    }
}
