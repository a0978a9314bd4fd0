// The clients of the routine operations, with Apache's producer and consumer; see load.py.
// Arguments: bootstrap servers, mode, the file whose creation ends the work.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Load {
    // The coordinators' topics have two partitions, of which an operation degrades the first.
    private static final int DEGRADED = 0;
    private static final int HEALTHY = 1;
    private static final int CLIENTS = 10;
    // No client gives up while a slow machine restarts three JVMs.
    private static final int TIMEOUT_MS = 300_000;

    private interface Work {
        void run() throws Exception;
    }

    private final String bootstrap;
    private final Path stopFile;
    private final List<Thread> threads = new ArrayList<>();

    private Load(String bootstrap, Path stopFile) {
        this.bootstrap = bootstrap;
        this.stopFile = stopFile;
    }

    public static void main(String[] arguments) throws Exception {
        var load = new Load(arguments[0], Path.of(arguments[2]));
        switch (arguments[1]) {
            case "steady" -> {
                load.spawn(load::write);
                load.spawn(() -> load.transact(id("steady", HEALTHY), "transactions", "committed"));
            }
            case "stalled" -> {
                for (int number = 0; number < CLIENTS; number++) {
                    String id = id("stalled-" + number, DEGRADED);
                    load.spawn(() -> load.transact(id, "stalled", id));
                }
            }
            default -> load.abandon();
        }

        for (Thread thread : load.threads) {
            thread.join();
        }
    }

    private static String id(String prefix, int partition) {
        return Math.floorMod((prefix + "-a").hashCode(), 2) == partition ? prefix + "-a" : prefix + "-b";
    }

    private static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private static void report(String step, long number, long startedNs) {
        System.out.println(step + " " + number + " " + (System.nanoTime() - startedNs) / 1_000_000);
    }

    private void spawn(Work work) {
        threads.add(Thread.ofPlatform().start(() -> {
            try {
                work.run();
            } catch (Exception error) {
                fail(error);
            }
        }));
    }

    private Producer<String, String> producer(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", bootstrap);
        settings.put("delivery.timeout.ms", TIMEOUT_MS);
        settings.put("max.block.ms", TIMEOUT_MS);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private Producer<String, String> transactionalProducer(String id, int timeoutMs) {
        var producer = producer(Map.of("transactional.id", id, "transaction.timeout.ms", timeoutMs));
        producer.initTransactions();
        return producer;
    }

    /** Writes numbers in small batches, so that several are in flight whenever a broker is slow. */
    private void write() throws InterruptedException {
        try (var producer = producer(Map.of("batch.size", 200, "linger.ms", 0))) {
            for (long next = 0; !Files.exists(stopFile); next++) {
                long number = next;
                long startedNs = System.nanoTime();
                var record = new ProducerRecord<String, String>("numbers", Long.toString(number));
                producer.send(record, (metadata, error) -> {
                    if (error != null) {
                        fail(error);
                    }
                    report("written", number, startedNs);
                });
                Thread.sleep(20);
            }
        }
    }

    private void transact(String id, String topic, String step) throws InterruptedException {
        try (var producer = transactionalProducer(id, TIMEOUT_MS)) {
            for (long number = 0; !Files.exists(stopFile); number++) {
                long startedNs = System.nanoTime();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, Long.toString(number)));
                producer.commitTransaction();
                report(step, number, startedNs);
                Thread.sleep(500);
            }
        }
    }

    /** Joins a group and opens transactions, which the coordinator must end after a kill. */
    private void abandon() throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap, "group.id", id("members", DEGRADED), "group.protocol", "consumer");
        var consumers = new ArrayList<KafkaConsumer<String, String>>();
        var producers = new ArrayList<Producer<String, String>>();
        for (int number = 0; number < CLIENTS; number++) {
            consumers.add(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()));
            consumers.getLast().subscribe(List.of("degraded"));
            producers.add(transactionalProducer(id("abandoned-" + number, HEALTHY), 15_000));
        }
        for (var consumer : consumers) {
            while (consumer.groupMetadata().generationId() <= 0) {
                consumer.poll(Duration.ofMillis(100));
            }
        }

        for (var producer : producers) {
            producer.beginTransaction();
            for (var partition : producer.partitionsFor("degraded")) {
                producer.send(new ProducerRecord<>("degraded", partition.partition(), null, "abandoned"));
            }
        }
        producers.forEach(Producer::flush);
        report("opened", 0, System.nanoTime());
        Thread.sleep(TIMEOUT_MS);
    }
}
