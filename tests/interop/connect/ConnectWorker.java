import java.util.Arrays;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.cli.ConnectStandalone;
import org.eclipse.jetty.util.component.ContainerLifeCycle;
import org.eclipse.jetty.util.thread.ShutdownThread;

/**
 * Apache's Connect worker without Jetty's shutdown hook. That hook and Connect's own stop the
 * REST server at the same time. If they collide, the worker never gets to stop its tasks or to exit.
 */
public class ConnectWorker {
    public static void main(String[] args) {
        // Jetty installs its hook only for the first component that registers.
        ShutdownThread.register(new ContainerLifeCycle());
        if (!Runtime.getRuntime().removeShutdownHook(ShutdownThread.getInstance())) {
            throw new IllegalStateException("Jetty has installed no shutdown hook");
        }
        String[] files = Arrays.copyOfRange(args, 1, args.length);
        if (args[0].equals("connect-standalone")) {
            ConnectStandalone.main(files);
        } else {
            ConnectDistributed.main(files);
        }
    }
}
