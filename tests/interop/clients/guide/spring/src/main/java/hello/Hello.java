// Produces a greeting and consumes it. The connection comes from the client guide's properties.
package hello;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

@SpringBootApplication
public class Hello {
    public static void main(String[] args) {
        SpringApplication.run(Hello.class, args);
    }

    @Bean
    ApplicationRunner produce(KafkaTemplate<String, String> template) {
        return arguments -> template.send("greetings", "ada", "hello").get();
    }

    @KafkaListener(topics = "greetings", properties = "auto.offset.reset=earliest")
    void consume(ConsumerRecord<String, String> record) {
        System.out.println(record.key() + ": " + record.value());
    }
}
