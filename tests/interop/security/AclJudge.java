// Reads ACLs and questions from standard input, and prints the decisions of Apache Kafka's StandardAuthorizer. security_acls.py describes the lines.
import java.io.*;
import java.net.InetAddress;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.*;
import org.apache.kafka.metadata.authorizer.*;
import org.apache.kafka.server.authorizer.*;

public class AclJudge {
    record Context(KafkaPrincipal principal, InetAddress clientAddress, String listenerName, SecurityProtocol securityProtocol,
                   int requestType, int requestVersion, String clientId, int correlationId) implements AuthorizableRequestContext {}

    // Only the audit log names the rule that decided.
    static final ByteArrayOutputStream audit = new ByteArrayOutputStream();

    static String ask(Authorizer authorizer, String[] words) throws IOException {
        var context = new Context(new KafkaPrincipal(words[1].split(":", 2)[0], words[1].split(":", 2)[1]), InetAddress.getByName(words[2]), "", SecurityProtocol.SSL, 0, 0, "", 0);
        var operation = AclOperation.valueOf(words[3]);
        var resource = new ResourcePattern(ResourceType.valueOf(words[4]), words[5], PatternType.LITERAL);
        var any = authorizer.authorizeByResourceType(context, operation, resource.resourceType());
        audit.reset();
        var result = authorizer.authorize(context, List.of(new Action(operation, resource, 1, true, true))).get(0);
        var rule = audit.toString().split(" based on rule ")[1].strip();
        return (result == AuthorizationResult.ALLOWED) + " " + (any == AuthorizationResult.ALLOWED) + " " + rule;
    }

    public static void main(String[] arguments) throws IOException {
        var out = new PrintWriter(System.out);
        System.setOut(new PrintStream(audit));
        System.setProperty("org.slf4j.simpleLogger.logFile", "System.out");
        System.setProperty("org.slf4j.simpleLogger.log.kafka.authorizer.logger", "debug");
        var authorizer = new StandardAuthorizer();
        authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
        authorizer.completeInitialLoad();
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            var words = line.split("\t", -1);
            switch (words[0]) {
                case "new" -> {
                    authorizer.configure(Map.of("super.users", words[1], "allow.everyone.if.no.acl.found", words[2]));
                    authorizer.loadSnapshot(Map.of());
                }
                case "add" -> authorizer.addAcl(new Uuid(1, Long.parseLong(words[1])), new StandardAcl(ResourceType.valueOf(words[2]), words[3],
                        PatternType.valueOf(words[4]), words[5], words[6], AclOperation.valueOf(words[7]), AclPermissionType.valueOf(words[8])));
                case "remove" -> authorizer.removeAcl(new Uuid(1, Long.parseLong(words[1])));
                case "ask" -> out.println(ask(authorizer, words));
                default -> throw new IllegalArgumentException(line);
            }
        }
        out.flush();
    }
}
