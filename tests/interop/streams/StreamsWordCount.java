import java.io.FileInputStream;
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/**
 * The word count of Kafka's quickstart, which examples/word_count_demo.rs takes over or shares a group with.
 *
 *   StreamsWordCount PROPERTIES_FILE
 */
public class StreamsWordCount {
    public static void main(String[] args) throws Exception {
        Properties config = new Properties();
        config.put("application.id", "streams-wordcount");
        config.put("statestore.cache.max.bytes", "0");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.load(new FileInputStream(args[0]));
        StreamsBuilder builder = new StreamsBuilder();
        // The store has no name, so Java numbers it.
        builder.<String, String>stream("streams-plaintext-input")
            .flatMapValues(line -> Arrays.asList(line.toLowerCase(Locale.ROOT).split("\\W+")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to("streams-wordcount-output", Produced.with(Serdes.String(), Serdes.Long()));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
