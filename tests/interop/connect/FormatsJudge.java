// Gives cases to Kafka Connect's converters, transforms and predicates: one JSON object a line in, and the same with its "output"
// or "error" out. formats.py describes the cases.

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.util.*;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.*;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

@SuppressWarnings({"unchecked", "rawtypes"})
public class FormatsJudge {
    public static void main(String[] arguments) throws Exception {
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        Locale.setDefault(Locale.US);
        var mapper = new ObjectMapper();
        var out = new PrintStream(System.out, true, UTF_8);
        for (String line : new String(System.in.readAllBytes(), UTF_8).split("\n")) {
            Map<String, Object> test = mapper.readValue(line, Map.class);
            try {
                test.put("output", test.containsKey("from") ? convert(test) : transform(test));
            } catch (ConnectException | ConfigException error) {
                test.put("error", error.getMessage());
            } catch (RuntimeException error) {
                // The JVM's own messages are not Connect's.
                test.put("error", "");
            }
            out.println(mapper.writeValueAsString(test));
        }
    }

    static Object instance(Object name) throws Exception {
        return Class.forName("org.apache.kafka.connect." + name).getConstructor().newInstance();
    }

    static HeaderConverter converter(Object classAndConfig) throws Exception {
        var converter = (HeaderConverter) instance(((List) classAndConfig).get(0));
        var config = new HashMap<>((Map<String, String>) ((List) classAndConfig).get(1));
        config.put("converter.type", "header");
        converter.configure(config);
        return converter;
    }

    static SchemaAndValue read(HeaderConverter converter, Object text) {
        var data = converter.toConnectHeader("t", "h", text == null ? null : ((String) text).getBytes(ISO_8859_1));
        return data == null ? SchemaAndValue.NULL : data;
    }

    static String write(HeaderConverter converter, Schema schema, Object value) {
        byte[] bytes = converter.fromConnectHeader("t", "h", schema, value);
        return bytes == null ? null : new String(bytes, ISO_8859_1);
    }

    static Object convert(Map<String, Object> test) throws Exception {
        var data = read(converter(test.get("from")), test.get("input"));
        return write(converter(test.get("to")), data.schema(), data.value());
    }

    static Object transform(Map<String, Object> test) throws Exception {
        var json = converter(List.of("json.JsonConverter", Map.of("decimal.format", "NUMERIC", "replace.null.with.default", "false")));
        SchemaAndValue key = read(json, test.get("key")), value = read(json, test.get("value"));
        var topic = (String) test.getOrDefault("topic", "orders");
        ConnectRecord record;
        if (test.containsKey("source")) {
            record = new SourceRecord(null, null, topic, null, key.schema(), key.value(), value.schema(), value.value());
        } else {
            record = new SinkRecord(topic, 3, key.schema(), key.value(), value.schema(), value.value(), 42, 1767139200123L, TimestampType.CREATE_TIME);
            for (String name : List.of("a", "b", "a")) record.headers().add(name, "x", null);
        }
        Object plugin = instance("transforms." + test.get("class"));
        ((org.apache.kafka.common.Configurable) plugin).configure((Map) test.get("config"));
        if (plugin instanceof Predicate predicate) return predicate.test(record);
        record = ((Transformation) plugin).apply(record);
        if (record == null) return null;
        var parts = new ArrayList<>(Arrays.asList(
            record.topic(), write(json, record.keySchema(), record.key()), write(json, record.valueSchema(), record.value())));
        for (Header header : record.headers()) {
            parts.add(header.key());
            parts.add(header.schema() == null && "x".equals(header.value()) ? "x" : write(json, header.schema(), header.value()));
        }
        return parts;
    }
}
