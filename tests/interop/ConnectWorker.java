import org.apache.kafka.connect.cli.ConnectDistributed;
import org.eclipse.jetty.util.component.ContainerLifeCycle;
import org.eclipse.jetty.util.thread.ShutdownThread;

/**
 * Apache's distributed worker without Jetty's shutdown hook. That hook and Connect's own stop the
 * REST server at the same time. If they collide, the worker never gets to stop its tasks or to exit.
 */
public class ConnectWorker {
    public static void main(String[] args) {
        // Jetty installs its hook only for the first component that registers.
        ShutdownThread.register(new ContainerLifeCycle());
        if (!Runtime.getRuntime().removeShutdownHook(ShutdownThread.getInstance())) {
            throw new IllegalStateException("Jetty has installed no shutdown hook");
        }
        ConnectDistributed.main(args);
    }
}
