// Confluent's client for Java, as Flink carries it, over Apache's client. That copy has only Avro.
// The verbs are those of python_client.py, and unions are written as in Avro's JSON encoding.
import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.generic.*;
import org.apache.flink.avro.shaded.org.apache.avro.io.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class RegistryClient {
    public static void main(String[] words) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", words[1], "fetch.max.wait.ms", 50);
        var registry = new CachedSchemaRegistryClient(words[2], 100);
        if (words[0].equals("write")) write(settings, registry, words[3], Path.of(words[5]), words[6]);
        else read(settings, registry, words[3], Integer.parseInt(words[5]));
    }

    static void write(Map<String, Object> settings, CachedSchemaRegistryClient registry, String topic, Path file, String references) throws Exception {
        var listed = List.of(new ObjectMapper().readValue(references, SchemaReference[].class));
        var schema = (AvroSchema) registry.parseSchema("AVRO", Files.readString(file), listed).orElseThrow();
        int id = registry.register(topic + "-value", schema);
        if (registry.getId(topic + "-value", schema) != id) throw new AssertionError("a look-up gives another id");
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (String line; (line = lines.readLine()) != null; ) {
                Object order = new GenericDatumReader<>(schema.rawSchema()).read(null, DecoderFactory.get().jsonDecoder(schema.rawSchema(), line));
                var value = new ByteArrayOutputStream();
                value.write(ByteBuffer.allocate(5).put((byte) 0).putInt(id).array());
                new GenericDatumWriter<>(schema.rawSchema()).write(order, EncoderFactory.get().directBinaryEncoder(value, null));
                producer.send(new ProducerRecord<>(topic, value.toByteArray()));
            }
        }
    }

    static void read(Map<String, Object> settings, CachedSchemaRegistryClient registry, String topic, int count) throws Exception {
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seekToBeginning(consumer.assignment());
            while (count > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    count--;
                    byte[] value = record.value();
                    var schema = ((AvroSchema) registry.getSchemaById(ByteBuffer.wrap(value).getInt(1))).rawSchema();
                    Object order = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().binaryDecoder(value, 5, value.length - 5, null));
                    System.out.write(AvroSchemaUtils.toJson(order));
                    System.out.println();
                }
            }
        }
    }
}
