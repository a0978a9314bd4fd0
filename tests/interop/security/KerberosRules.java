// Prints the table tests/golden/kerberos/rules.tsv with the names that Apache Kafka gives.
//
// Its first line has the principals, and its first column the rules. A cell is "-" if the principal is refused, and "!" if the rules
// are malformed. The default realm is EXAMPLE.COM.
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.security.kerberos.NoMatchingRule;

public class KerberosRules {
    public static void main(String[] words) throws Exception {
        List<String> lines = Files.readAllLines(Path.of(words[0]));
        StringBuilder table = new StringBuilder(lines.get(0) + "\n");
        for (String line : lines.subList(1, lines.size())) {
            String rules = line.split("\t", -1)[0];
            table.append(rules);
            Arrays.stream(lines.get(0).split("\t")).skip(1).forEach(principal -> table.append("\t" + cell(rules, principal)));
            table.append("\n");
        }
        System.out.write(table.toString().getBytes("UTF-8"));
        System.out.flush();
    }

    static String cell(String rules, String principal) {
        KerberosName name;
        try {
            name = KerberosName.parse(principal);
        } catch (IllegalArgumentException error) {
            return "-";
        }
        try {
            return KerberosShortNamer.fromUnparsedRules("EXAMPLE.COM", rules.isEmpty() ? List.of() : List.of(rules.split(","))).shortName(name);
        } catch (NoMatchingRule error) {
            return "-";
        } catch (Exception error) {
            return "!";
        }
    }
}
