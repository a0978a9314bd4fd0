// Says what Apache Avro makes of pairs of schemas. Each line of the input is a JSON array of two texts, the older first.
// The answer has `texts`, with each as Avro prints it or null if Avro refuses it, and whether the newer one `reads` the older.
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.avro.*;

public class AvroJudge {
    static String printed(String text) {
        try {
            return new Schema.Parser(NameValidator.STRICT_VALIDATOR).setValidateDefaults(true).parse(text).toString();
        } catch (RuntimeException refusal) {
            return null;
        }
    }

    static Schema parsed(String text) {
        return new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(text);
    }

    public static void main(String[] words) throws IOException {
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] pair = json.readValue(line, String[].class);
            String older = printed(pair[0]), newer = printed(pair[1]);
            var answer = new HashMap<String, Object>(Map.of("texts", Arrays.asList(older, newer)));
            if (older != null && newer != null) {
                // A registry keeps only the printed text of the older one.
                var verdict = SchemaCompatibility.checkReaderWriterCompatibility(parsed(pair[1]), parsed(older));
                answer.put("reads", verdict.getType() == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE);
            }
            System.out.write(json.writeValueAsBytes(answer));
            System.out.println();
        }
    }
}
