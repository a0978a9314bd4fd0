// Apache's MirrorMaker, and what its client library reads from a target.
//   run FILE                 runs MirrorMaker
//   translate SERVERS GROUP  prints the group's offsets by the checkpoints from the cluster A
//   heartbeat SERVERS        prints the aliases in the first heartbeat
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.connect.mirror.*;

public class JavaMirror {
    public static void main(String[] args) throws Exception {
        Map<String, Object> properties = new HashMap<>(Map.of("bootstrap.servers", args[1]));
        switch (args[0]) {
            case "run" -> MirrorMaker.main(new String[] {args[1]});
            case "translate" -> RemoteClusterUtils.translateOffsets(properties, "A", args[2], Duration.ofSeconds(60))
                .forEach((partition, offset) -> System.out.println(partition + " " + offset.offset()));
            case "heartbeat" -> {
                try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                    consumer.assign(List.of(new TopicPartition("heartbeats", 0)));
                    consumer.seekToBeginning(List.of());
                    Heartbeat first = Heartbeat.deserializeRecord(consumer.poll(Duration.ofSeconds(60)).iterator().next());
                    System.out.println(first.sourceClusterAlias() + "->" + first.targetClusterAlias());
                }
            }
            default -> throw new IllegalArgumentException(args[0]);
        }
    }
}
