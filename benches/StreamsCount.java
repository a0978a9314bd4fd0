import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/** What streams_count.rs does, with Java's Streams. */
public class StreamsCount {
    public static void main(String[] args) {
        long records = Long.parseLong(args[1]);
        Properties config = new Properties();
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("group.protocol", "streams");
        for (String property : Arrays.copyOfRange(args, 2, args.length)) {
            String[] pair = property.split("=", 2);
            config.put(pair[0], pair[1]);
        }
        AtomicLong seen = new AtomicLong();
        StreamsBuilder builder = new StreamsBuilder();
        KGroupedStream<String, String> grouped = builder.<String, String>stream("in")
            .peek((key, value) -> {
                if (seen.incrementAndGet() == records) System.out.println("all records seen");
            })
            .groupByKey();
        if (args[0].equals("count")) grouped.count(Materialized.as("state")).toStream().to("out", Produced.with(Serdes.String(), Serdes.Long()));
        else grouped.reduce((old, value) -> value, Materialized.as("state"));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
