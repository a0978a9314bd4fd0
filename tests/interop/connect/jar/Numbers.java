// A connector and a transform that ottla lacks, for the tests of jars.py.
package demo;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.Config;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.Importance;
import org.apache.kafka.common.config.ConfigDef.Type;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.transforms.Transformation;

/** Writes the numbers below `count`. Only its type says that `pin` is a password. */
public class Numbers extends SourceConnector {
    private Map<String, String> config;

    public String version() { return "1"; }
    public void start(Map<String, String> config) { this.config = config; }
    public void stop() {}
    public Class<? extends Task> taskClass() { return Counting.class; }

    public ConfigDef config() {
        return new ConfigDef()
            .define("topic", Type.STRING, Importance.HIGH, "")
            .define("count", Type.INT, Importance.HIGH, "")
            .define("pin", Type.PASSWORD, Importance.HIGH, "");
    }

    /** Omits a key, as Debezium does. Java's worker then answers an invalid config with status 500. */
    public Config validate(Map<String, String> given) {
        return new Config(super.validate(given).configValues().stream().filter(it -> !it.name().equals("topic")).toList());
    }

    public List<Map<String, String>> taskConfigs(int most) {
        return List.of(Map.of("topic", config.get("topic"), "count", config.get("count"), "code", config.get("pin")));
    }

    public static class Counting extends SourceTask {
        private static final Map<String, String> PARTITION = Map.of("of", "numbers");
        private String topic;
        private long next, count;

        public String version() { return "1"; }
        public void stop() {}

        public void start(Map<String, String> config) {
            if (!config.get("code").startsWith("right")) throw new IllegalArgumentException("wrong pin " + config.get("code"));
            topic = config.get("topic");
            count = Long.parseLong(config.get("count"));
            Map<String, Object> offset = context.offsetStorageReader().offset(PARTITION);
            next = offset == null ? 0 : (Long) offset.get("next");
        }

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(200);
            List<SourceRecord> records = new ArrayList<>();
            for (; next < count && records.size() < 10; next++) {
                records.add(new SourceRecord(PARTITION, Map.of("next", next + 1), topic, Schema.STRING_SCHEMA, "" + next));
            }
            return records;
        }
    }

    public static class Same implements Transformation<SourceRecord> {
        public void configure(Map<String, ?> config) {}
        public ConfigDef config() { return new ConfigDef().define("word", Type.PASSWORD, "", Importance.LOW, ""); }
        public SourceRecord apply(SourceRecord record) { return record; }
        public void close() {}
    }
}
