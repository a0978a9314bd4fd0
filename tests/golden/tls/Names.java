import static java.nio.charset.StandardCharsets.*;

import java.io.ByteArrayOutputStream;
import java.util.HexFormat;
import java.util.Random;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.ietf.jgss.Oid;

/**
 * Prints random subjects and rules with what Java and Kafka make of them: [DER, text, rules, user or null].
 * With Java 25: java -cp kafka-clients.jar Names.java 300 > names.jsonl
 */
class Names {
    static final Random RANDOM = new Random(1);

    public static void main(String[] arguments) throws Exception {
        for (int left = Integer.parseInt(arguments[0]); left > 0; left--) {
            byte[] der = value(0x30, repeat(1 + RANDOM.nextInt(3), () -> value(0x31, repeat(pick(1, 1, 1, 2, 3), Names::attribute))));
            String subject = new X500Principal(der).getName();
            String rules = rule() + pick("", ",", ", " + rule(), " ,\n" + rule() + ",DEFAULT", ",,DEFAULT ");
            // Java finds empty matches inside a surrogate pair too, and the result is not text.
            if (subject.contains("😀")) rules = rules.replace(":(.*?)/", ":(.+?)/");
            String user;
            try {
                user = json(SslPrincipalMapper.fromRules(rules).getName(subject));
            } catch (Exception refused) {
                user = "null";
            }
            System.out.printf("[\"%s\",%s,%s,%s]%n", HexFormat.of().formatHex(der), json(subject), json(rules), user);
        }
    }

    static byte[] attribute() throws Exception {
        String oid = RANDOM.nextBoolean() ? "2.5.4.3" : pick("2.5.4." + (4 + RANDOM.nextInt(9)), "2.5.4.11", "1.2.840.113549.1.9.1",
            "0.9.2342.19200300.100.1." + pick(1, 25), "2.999.3");
        int[] letters = pick("abcXYZ019", "abZ1.-@ ", "aä٣", "a  ,=+<>#;\"\\/$\r\n\t\0éßİ中😀\u0085").codePoints().toArray();
        StringBuilder text = new StringBuilder();
        RANDOM.ints(RANDOM.nextInt(7), 0, letters.length).forEach(at -> text.appendCodePoint(letters[at]));
        int tag = pick(0x0c, 0x0c, 0x0c, 0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1e, pick(0x1c, 0x12, 0x1a, 0x04));
        ByteArrayOutputStream both = new ByteArrayOutputStream();
        both.write(new Oid(oid).getDER());
        both.write(value(tag, tag == 0x1e ? text.toString().replace("😀", "").getBytes(UTF_16BE)
            : text.toString().getBytes(pick(UTF_8, UTF_8, UTF_8, ISO_8859_1))));
        return value(0x30, both.toByteArray());
    }

    static String rule() {
        String pattern = pick("^CN=(.*?),OU=(.*?)$", "^CN=(.*?),.*$", "^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$", "(.*)", "(.*?)", "CN=(\\w+)(,.*)?",
            ".*?=([^,]+).*", "(?i)cn=([\\d\\p{Alpha}]*)(\\W.*)?", "(?s)(.)(.*)", "(?!OU)(\\S+)", "\\QCN=\\E(?<name>.*)", "(.*)\\/(.*)",
            "(C)|(.+)", "(.*)\\\\[,\\<](.*)", "(.*)\\h(\\D*)");
        String replacement = pick("$1", "$1", "$1@$2", "$0", "$12", "$01", "$4x", "a\\/\\$1", "x,y", "", pattern.contains("<name>") ? "${name}" : "Ä$1");
        return RANDOM.nextInt(30) == 0 ? pick("default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/LU", "DEFAULT x", "RULE:.*/x/")
            : "RULE:" + pattern + "/" + replacement + "/" + pick("", "L", "U");
    }

    static byte[] repeat(int count, java.util.concurrent.Callable<byte[]> item) throws Exception {
        ByteArrayOutputStream all = new ByteArrayOutputStream();
        while (count-- > 0) all.write(item.call());
        return all.toByteArray();
    }

    static byte[] value(int tag, byte[] content) {
        String length = content.length < 0x80 ? "%02x" : content.length < 0x100 ? "81%02x" : "82%04x";
        return HexFormat.of().parseHex(("%02x" + length).formatted(tag, content.length) + HexFormat.of().formatHex(content));
    }

    static String json(String text) {
        StringBuilder json = new StringBuilder("\"");
        for (char c : text.toCharArray()) json.append(c < ' ' || c > '~' ? "\\u%04x".formatted((int) c) : c == '"' || c == '\\' ? "\\" + c : c);
        return json + "\"";
    }

    @SafeVarargs
    static <T> T pick(T... choices) {
        return choices[RANDOM.nextInt(choices.length)];
    }
}
