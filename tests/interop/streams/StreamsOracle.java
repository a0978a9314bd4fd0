// Runs the cases of crates/core/streams/examples/streams_oracle on Java's TopologyTestDriver. For each line of standard input it prints
// `same`, or a line of JSON with the first input after which a topic differs. The argument is a folder for RocksDB.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.Field;
import java.time.Duration;
import java.time.Instant;
import java.util.*;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.StateStore;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;
import org.apache.kafka.streams.test.TestRecord;

public class StreamsOracle {
    static final String[] KEYS = {"a", "ab", "c", null};
    static final Serde<String> TEXT = Serdes.String();
    static final ObjectMapper JSON = new ObjectMapper();

    static int number(String text) {
        int sum = text == null ? 0 : 1;
        for (int at = 0; text != null && at < text.length(); at++) sum = (sum * 31 + text.charAt(at)) % 997;
        return sum;
    }

    static String mix(String a, String b) { return Integer.toString((number(a) * 31 + number(b) * 7) % 1000); }
    static String keyOf(String value) { return KEYS[number(value) % 7 / 2]; }
    static boolean keeps(Object key, String value) { return number(value) % 3 != 0; }
    static String mapped(String value) { return number(value) % 5 != 1 ? mix(value, null) : null; }
    static String add(Object key, String value, String sum) { return mix(sum, value); }
    static String subtract(Object key, String value, String sum) { return mix(value, sum); }
    static <K> KTable<K, String> text(KTable<K, Long> counts) { return counts.mapValues(count -> count.toString()); }

    static <V, S extends StateStore> Materialized<String, V, S> store(String name, Serde<V> values) {
        return Materialized.<String, V, S>as(name).withKeySerde(TEXT).withValueSerde(values);
    }

    static KTable<String, String> regroup(KGroupedTable<String, String> groups, String name, int variant) {
        if (variant == 0) return text(groups.count(store(name, Serdes.Long())));
        return groups.aggregate(() -> "0", StreamsOracle::add, StreamsOracle::subtract, store(name, TEXT));
    }

    @SuppressWarnings("deprecation")
    static Topology build(JsonNode operators) {
        StreamsBuilder app = new StreamsBuilder(new TopologyConfig(config));
        Map<Integer, KStream<String, String>> streams = new HashMap<>();
        Map<Integer, KTable<String, String>> tables = new HashMap<>();
        Map<Integer, KTable<Windowed<String>, String>> windows = new HashMap<>();
        Map<Integer, GlobalKTable<String, String>> globals = new HashMap<>();
        for (int at = 0; at < operators.size(); at++) {
            JsonNode operator = operators.get(at);
            String kind = operator.get("name").asText(), name = "op" + at, held = "held" + at, source = "in-" + at;
            int a = operator.get("inputs").path(0).asInt(), b = operator.get("inputs").path(1).asInt();
            int variant = operator.get("variant").asInt(), size = operator.get("size").asInt(), step = operator.get("step").asInt();
            boolean flag = operator.get("flag").asBoolean();
            Duration length = Duration.ofMillis(size), grace = Duration.ofMillis(operator.get("grace").asInt());
            EmitStrategy emit = flag ? EmitStrategy.onWindowClose() : EmitStrategy.onWindowUpdate();
            KStream<String, String> stream = streams.get(a);
            KTable<String, String> table = tables.get(a);
            KTable<Windowed<String>, String> windowed = windows.get(a);
            ValueJoiner<String, String, String> join = StreamsOracle::mix;
            switch (kind) {
                case "stream" -> streams.put(at, app.stream(source));
                case "table" -> tables.put(at, flag ? app.table(source, store(name, TEXT)) : app.table(source));
                case "versioned" -> tables.put(at, app.table(source,
                    Materialized.<String, String>as(Stores.persistentVersionedKeyValueStore(name, length.plusMillis(10)))));
                case "global" -> globals.put(at, app.globalTable(source, store(name, TEXT)));
                case "filter" -> streams.put(at, stream.filter(StreamsOracle::keeps));
                case "map" -> streams.put(at, stream.mapValues(value -> mapped(value)));
                case "flat_map" -> streams.put(at, stream.flatMapValues(value -> Arrays.asList(mapped(value), value).subList(0, number(value) % 3)));
                case "key_by" -> streams.put(at, stream.selectKey((key, value) -> keyOf(value)));
                case "merge" -> streams.put(at, stream.merge(streams.get(b)));
                case "repartition" -> streams.put(at, stream.repartition(Repartitioned.as(name)));
                case "process" -> {
                    app.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(name), TEXT, TEXT));
                    streams.put(at, stream.process(() -> new Remembering(name, flag ? length : null), name));
                }
                case "to_table" -> tables.put(at, stream.toTable(Named.as(name), store(name, TEXT)));
                case "aggregate" -> tables.put(at, switch (variant) {
                    case 0 -> text(stream.groupByKey().count(store(name, Serdes.Long())));
                    case 1 -> stream.groupByKey().reduce(StreamsOracle::mix, store(name, TEXT));
                    default -> stream.groupByKey().aggregate(() -> "0", StreamsOracle::add, store(name, TEXT));
                });
                case "cogroup" -> tables.put(at, stream.groupByKey(Grouped.as(name + "-left")).<String>cogroup(StreamsOracle::add)
                    .cogroup(streams.get(b).groupByKey(Grouped.as(name + "-right")), StreamsOracle::subtract).aggregate(() -> "0", store(name, TEXT)));
                case "hopping", "sliding" -> {
                    Duration advance = Duration.ofMillis(step == 0 ? size : Math.min(step, size));
                    TimeWindowedKStream<String, String> groups = (kind.equals("sliding")
                        ? stream.groupByKey().windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(length, grace))
                        : stream.groupByKey().windowedBy(TimeWindows.ofSizeAndGrace(length, grace).advanceBy(advance))).emitStrategy(emit);
                    windows.put(at, switch (variant) {
                        case 0 -> text(groups.count(store(name, Serdes.Long())));
                        case 1 -> groups.reduce(StreamsOracle::mix, store(name, TEXT));
                        default -> groups.aggregate(() -> "0", StreamsOracle::add, store(name, TEXT));
                    });
                }
                case "sessions" -> {
                    var groups = stream.groupByKey().windowedBy(SessionWindows.ofInactivityGapAndGrace(length, grace)).emitStrategy(emit);
                    windows.put(at, switch (variant) {
                        case 0 -> text(groups.count(store(name, Serdes.Long())));
                        case 1 -> groups.reduce(StreamsOracle::mix, store(name, TEXT));
                        default -> groups.aggregate(() -> "0", StreamsOracle::add, (key, sum, other) -> mix(sum, other), store(name, TEXT));
                    });
                }
                case "join_table" -> {
                    Joined<String, String, String> joined = Joined.with(TEXT, TEXT, TEXT, name, flag ? grace : null);
                    streams.put(at, variant == 0 ? stream.join(tables.get(b), join, joined) : stream.leftJoin(tables.get(b), join, joined));
                }
                case "join_global" -> streams.put(at, variant == 0
                    ? stream.join(globals.get(b), (key, value) -> keyOf(value), join)
                    : stream.leftJoin(globals.get(b), (key, value) -> keyOf(value), join));
                case "join_within" -> {
                    JoinWindows within = flag && size % 2 == 0 ? JoinWindows.of(length).grace(grace) : JoinWindows.ofTimeDifferenceAndGrace(length, grace);
                    within = within.after(Duration.ofMillis(step));
                    StreamJoined<String, String, String> joined = StreamJoined.with(TEXT, TEXT, TEXT).withName(name).withStoreName(name);
                    streams.put(at, switch (variant) {
                        case 0 -> stream.join(streams.get(b), join, within, joined);
                        case 1 -> stream.leftJoin(streams.get(b), join, within, joined);
                        default -> stream.outerJoin(streams.get(b), join, within, joined);
                    });
                }
                case "changes" -> streams.put(at, table.toStream());
                case "filter_table" -> tables.put(at, table.filter(StreamsOracle::keeps));
                case "map_table" -> tables.put(at, table.mapValues(value -> mapped(value)));
                case "materialize" -> tables.put(at, table.mapValues(value -> value, store(name, TEXT)));
                case "regroup" -> tables.put(at, regroup(table.groupBy((key, value) -> KeyValue.pair(keyOf(value), value)), name, variant));
                case "suppress" -> tables.put(at, table.suppress(Suppressed.untilTimeLimit(length.minusMillis(1), switch (variant) {
                    case 0 -> Suppressed.BufferConfig.unbounded();
                    case 1 -> Suppressed.BufferConfig.maxRecords(1);
                    default -> Suppressed.BufferConfig.maxBytes(60 + step * 4);
                }).withName(held)));
                case "join_tables" -> tables.put(at, switch (variant) {
                    case 0 -> table.join(tables.get(b), join);
                    case 1 -> table.leftJoin(tables.get(b), join);
                    default -> table.outerJoin(tables.get(b), join);
                });
                case "join_by" -> tables.put(at, variant == 0
                    ? table.join(tables.get(b), value -> keyOf(value), join, TableJoined.<String, String>as(name), store(name, TEXT))
                    : table.leftJoin(tables.get(b), value -> keyOf(value), join, TableJoined.<String, String>as(name), store(name, TEXT)));
                case "window_changes" -> streams.put(at, windowed.toStream((window, value) -> window.key()));
                case "filter_windows" -> windows.put(at, windowed.filter(StreamsOracle::keeps));
                case "suppress_windows" ->
                    windows.put(at, windowed.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()).withName(held)));
                case "regroup_windows" -> tables.put(at, regroup(windowed.groupBy((window, value) -> KeyValue.pair(window.key(), value)), name, variant));
                default -> throw new IllegalArgumentException(kind);
            }
            if (streams.containsKey(at)) streams.get(at).to("out-" + at);
            if (tables.containsKey(at)) tables.get(at).toStream().to("out-" + at);
            if (windows.containsKey(at)) windows.get(at).toStream().to("out-" + at);
        }
        return app.build();
    }

    static class Remembering extends ContextualProcessor<String, String, String, String> {
        final String name;
        final Duration interval;
        KeyValueStore<String, String> store;

        Remembering(String name, Duration interval) {
            this.name = name;
            this.interval = interval;
        }

        @Override public void init(ProcessorContext<String, String> context) {
            super.init(context);
            store = context.getStateStore(name);
            if (interval != null) context.schedule(interval, PunctuationType.STREAM_TIME, time -> {
                List<KeyValue<String, String>> rows = new ArrayList<>();
                try (var all = store.all()) { all.forEachRemaining(rows::add); }
                for (var row : rows) {
                    store.delete(row.key);
                    context.forward(new Record<>(row.key, row.value, time));
                }
            });
        }

        @Override public void process(Record<String, String> record) {
            if (record.key() == null) return;
            String last = store.get(record.key());
            store.put(record.key(), record.value());
            context().forward(record.withValue(mix(last, record.value())).withTimestamp(record.timestamp() + number(record.value()) % 3));
        }
    }

    static String line(String topic, ProducerRecord<byte[], byte[]> record) {
        List<byte[]> parts = new ArrayList<>(Arrays.asList(record.key(), record.value()));
        if (!topic.endsWith("-changelog") || topic.contains("held")) for (Header header : record.headers()) parts.add(header.value());
        StringBuilder line = new StringBuilder(topic);
        for (byte[] part : parts) HexFormat.of().formatHex(line.append(part == null ? " null" : " x"), part == null ? new byte[0] : part);
        if (record.timestamp() != null) line.append(" @").append(record.timestamp());
        return line.append('\n').toString();
    }

    static final Properties properties = new Properties();
    static StreamsConfig config;

    static Field field(Object of, String name) throws Exception {
        Field field = of.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }

    /** The driver spends a third of its time on compiling each topic's name as a pattern, for each record. No case has patterns. */
    @SuppressWarnings("unchecked")
    static void skipPatterns(TopologyTestDriver driver) throws Exception {
        Object builder = field(driver, "internalTopologyBuilder").get(driver);
        field(builder, "fullSourceTopicNames").set(builder, List.of());
        Field inputs = field(driver, "partitionsByInputTopic");
        inputs.set(driver, new HashMap<>((Map<String, Object>) inputs.get(driver)) {
            @Override public Set<Map.Entry<String, Object>> entrySet() { return Set.of(); }
        });
    }

    /** Returns the first difference, or null. */
    @SuppressWarnings("unchecked")
    static Map<String, Object> compare(JsonNode one) throws Exception {
        int at = 0;
        try (TopologyTestDriver driver = new TopologyTestDriver(build(one.get("operators")), properties, Instant.EPOCH)) {
            // The driver's own readers cannot return a record without a timestamp.
            var outputs = (Map<String, Queue<ProducerRecord<byte[], byte[]>>>) field(driver, "outputRecordsByTopic").get(driver);
            skipPatterns(driver);
            Map<String, String> ourNames = new HashMap<>();
            for (; at < one.get("records").size(); at++) {
                JsonNode input = one.get("records").get(at);
                RecordHeaders headers = new RecordHeaders();
                if (input.get(4).asBoolean()) headers.add("h", input.get(3).asText().getBytes());
                driver.createInputTopic("in-" + input.get(0).asInt(), TEXT.serializer(), TEXT.serializer())
                    .pipeInput(new TestRecord<>(input.get(1).textValue(), input.get(2).textValue(), headers, input.get(3).asLong()));
                Map<String, String> byTopic = new TreeMap<>();
                outputs.forEach((name, records) -> {
                    String topic = ourNames.computeIfAbsent(name, given -> given.replaceFirst("STATE-STORE-\\d+", "store"));
                    List<String> lines = new ArrayList<>();
                    for (var record : records) lines.add(line(topic, record));
                    if (topic.contains("held")) Collections.sort(lines);
                    byTopic.put(topic, String.join("", lines));
                });
                outputs.clear();
                String written = String.join("", byTopic.values());
                if (!written.equals(one.get("written").get(at).asText())) return Map.of("at", at, "java", written, "case", one);
            }
        } catch (RuntimeException error) {
            return Map.of("at", at, "java", error + "\n" + error.getCause(), "case", one);
        }
        return null;
    }

    public static void main(String[] args) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "off");
        properties.putAll(Map.of("application.id", "app", "bootstrap.servers", "unused.invalid:1", "state.dir", args[0],
            "statestore.cache.max.bytes", 0, "max.task.idle.ms", -1, "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class));
        config = new StreamsConfig(properties);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in), 1 << 16);
        for (String line; (line = in.readLine()) != null; ) {
            Map<String, Object> difference = compare(JSON.readTree(line));
            System.out.println(difference == null ? "same" : JSON.writeValueAsString(difference));
        }
    }
}
