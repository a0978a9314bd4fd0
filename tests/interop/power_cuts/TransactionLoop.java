// Runs transactions with Apache's client, which uses transaction version 2; see producers.py.
// Arguments: bootstrap servers, transactional id, number of the first transaction.

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

public class TransactionLoop {
    private static final String VALUE = "x".repeat(4000);

    private final String bootstrap;
    private final String name;
    private long nextNumber;

    private TransactionLoop(String bootstrap, String name, long firstNumber) {
        this.bootstrap = bootstrap;
        this.name = name;
        this.nextNumber = firstNumber;
    }

    public static void main(String[] arguments) throws InterruptedException {
        var loop = new TransactionLoop(arguments[0], arguments[1], Long.parseLong(arguments[2]));
        while (true) {
            loop.runUntilFatalError();
            Thread.sleep(500);
        }
    }

    private void runUntilFatalError() throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", name);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        try {
            producer.initTransactions();
            while (true) {
                runTransaction(producer, nextNumber++);
                Thread.sleep(ThreadLocalRandom.current().nextInt(150));
            }
        } catch (KafkaException | IllegalStateException error) {
            System.out.println("fatal " + error + ", caused by " + error.getCause());
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    @SuppressWarnings("removal")
    private void runTransaction(Producer<String, String> producer, long number) {
        System.out.println("begin " + number);
        producer.beginTransaction();
        try {
            for (int index = 0; index < 8; index++) {
                producer.send(new ProducerRecord<>("busy", index / 4, key(number, index), VALUE));
            }
            producer.send(new ProducerRecord<>("quiet", 0, key(number, 8), VALUE));
            var offsets = Map.of(new TopicPartition("quiet", 0), new OffsetAndMetadata(number));
            producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(name));
            producer.flush();

            if (number % 5 != 0) {
                System.out.println("committing " + number);
                producer.commitTransaction();
                System.out.println("committed " + number);
                return;
            }
        } catch (KafkaException error) {
            System.out.println("error " + error + ", caused by " + error.getCause());
        }

        // This fails after a fatal error.
        producer.abortTransaction();
        System.out.println("aborted " + number);
    }

    private String key(long number, int index) {
        return name + ":" + number + ":" + index;
    }
}
