// Produces a greeting and consumes it. The connection comes from the client guide's properties.
package hello;

import io.smallrye.mutiny.Multi;
import io.smallrye.reactive.messaging.kafka.Record;
import jakarta.enterprise.context.ApplicationScoped;
import org.eclipse.microprofile.reactive.messaging.Incoming;
import org.eclipse.microprofile.reactive.messaging.Outgoing;

@ApplicationScoped
public class Hello {
    @Outgoing("sent")
    public Multi<Record<String, String>> produce() {
        return Multi.createFrom().item(Record.of("ada", "hello"));
    }

    @Incoming("received")
    public void consume(Record<String, String> record) {
        System.out.println(record.key() + ": " + record.value());
    }
}
