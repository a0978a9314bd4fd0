// Prints cases.jsonl, against which every reader and writer of JSON is held. Run it with Java 17 and the jars of Apache Kafka:
// `java -cp 'KAFKA/libs/*' Cases.java`.
//
// A line has a text, what Jackson needs to read it, and three prints of the result: with exact numbers, with doubles, and with exact
// numbers into bytes. The need is empty for standard JSON, "invalid" if nothing helps, "surrogate", or one of the names in `main`.
import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonFactoryBuilder;
import com.fasterxml.jackson.core.StreamReadConstraints;
import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;

public class Cases {
    // An apostrophe stands for a double quote, and a backtick for an apostrophe.
    static final String[] CASES = {
        // Structure.
        "null", "true", " \t\r\n[ 1 , { 'a' : [ ] , 'b' : { } } , false ] ", "[1,]", "[,1]", "[1 2]", "[1}", "[", "{'a':1,}", "{'a'}",
        "{'a':}", "{a:1}", "{1:1}", "[`a`]", "nul", "truex", "[truex]", "True", "\f1", "\u00a01",
        // Repeated names.
        "{'a':1,'b':2,'a':3}", "{'a':1,'\\u0061':2}", "[{'':1,'':{'x':1,'x':null}}]",
        // Strings.
        "''", "'a/b\\/`<&='", "'\\'\\\\\\b\\f\\n\\r\\t'", "'\\u0000\\u001f\\u007f\\u0080'", "'\\u00e9\\u00C9\\u2028\\uffff'",
        "'\u007f\u00e9\u2028\ufeff'", "'a\ud83d\ude00b'", "'\\ud83d\\uDE00'", "{'\\u001b\ud83d\ude00':'\\n'}", "'\\ud83d'", "'\\ude00\\ud83da'",
        "'\\ud83d\\ud83d\\ude00'", "'\\ud83d\\n'", "'\\ud83d\\u12'", "'a", "'\\", "'\\a'", "'\\u12'", "'\\u+123'", "'\\u00\u00e9\u00e9'",
        "'\\U0041'", "'\n'", "'\t'", "'\u0000'",
        // Numbers.
        "0", "-0", "-0.0", "[1.50,1e3,1E+3,12.5e1,100e-2]", "[0.000001,0.0000001,1e7,0e0]", "9223372036854775808",
        "-123456789012345678901234567890", "0.1234567890123456789012", "1e400", "-" + "7".repeat(1000), "7".repeat(1001),
        "0." + "7".repeat(1000), "-", "+1", ".5", "1.", "1.e1", "1e", "1e+", "0x1", "1_0", "01", "[-007,00.5]",
        "NaN", "[Infinity,+Infinity,-Infinity,+INF,-INF]", "INF", "-NaN", "NaNa",
        // Comments.
        "/* a */ [1, // b\n 2 /**/]", "{'a'/* ' */:// \r'/* // */'}", "[1 /* open", "[1 /*/ ]", "[1 / 2]", "[1 # a\n]",
        // Around the value.
        "\ufeff{}", "[\ufeff1]", "{} {}", "[]]", "'a'b", "1 2", "1,2", "1x",
    };

    public static void main(String[] arguments) throws IOException {
        ObjectMapper ascii = new ObjectMapper(new JsonFactoryBuilder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build());
        for (String written : CASES) {
            String text = written.replace('\'', '"').replace('`', '\'');
            List<String> line = List.of(text, "invalid", "", "", "");
            for (String need : List.of("", "comments", "nan", "zeros", "digits", "bom", "rest")) {
                try {
                    line = line(text, need);
                    break;
                } catch (IOException refusal) {
                    // The next option may help.
                }
            }
            System.out.println(ascii.writeValueAsString(line));
        }
    }

    static List<String> line(String text, String need) throws IOException {
        JsonFactory factory = new JsonFactoryBuilder()
            .configure(JsonReadFeature.ALLOW_JAVA_COMMENTS, need.equals("comments"))
            .configure(JsonReadFeature.ALLOW_NON_NUMERIC_NUMBERS, need.equals("nan"))
            .configure(JsonReadFeature.ALLOW_LEADING_ZEROS_FOR_NUMBERS, need.equals("zeros"))
            .streamReadConstraints(need.equals("digits") ? StreamReadConstraints.builder().maxNumberLength(2000).build() : StreamReadConstraints.defaults())
            .build();
        ObjectMapper doubles = new ObjectMapper(factory).configure(DeserializationFeature.FAIL_ON_TRAILING_TOKENS, !need.equals("rest"));
        ObjectMapper decimals = doubles.copy().enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
            .configure(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES, false);
        // Jackson skips a byte order mark only in bytes.
        byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
        JsonNode exact = need.equals("bom") ? decimals.readTree(bytes) : decimals.readTree(text);
        // A Rust string cannot hold half of a surrogate pair, so the table has U+FFFD and the need "surrogate".
        String printed = exact.toString().replaceAll("\\p{Cs}", "\ufffd");
        return List.of(text, printed.equals(exact.toString()) ? need : "surrogate", printed,
            doubles.readTree(bytes).toString().replaceAll("\\p{Cs}", "\ufffd"), new String(decimals.writeValueAsBytes(exact), StandardCharsets.UTF_8));
    }
}
