// Prints cases.jsonl, against which every user of Java's regular expressions is held. Run it with Java 17: `java Cases.java`.
//
// A line has an expression, a text, whether all of the text matches, a replacement that shows every group, and the results of
// replaceFirst and replaceAll. `java Cases.java blocks` prints crates/base/wire/src/common/java/regex/blocks.txt.
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class Cases {
    // An expression, and the texts to try.
    static final String[][] CASES = {
        // What topics are chosen by.
        {"orders|payments", "payments", "payments-eu"}, {"(?!__).*", "orders", "__offsets"}, {".*(?<!-dlq)", "a", "a-dlq"},
        {"(a|b)-\\1", "a-a", "a-b"}, {"(?<n>x)\\k<n>", "xx"}, {"(a)\\11", "aa1"}, {"(?>a+)b|a*+a", "aab", "aa"}, {"(.*?)", "ab"},
        // Escapes.
        {"\\h+", "a", "x \t\u00a0\u180e"}, {"\\H\\V", "a1"}, {"\\v", "\n\u000b\u0085"}, {"\\e\\a\\cK\\f", "\u001b\u0007\u000b\f"},
        {"\\0141\\0400", "a 0"}, {"\\x61\\u00e9\\x{1F600}\\uD83D\\uDE00", "a\u00e9\ud83d\ude00\ud83d\ude00"}, {"\\<a\\>", "a", "<a>"},
        {"\\Qa.b\\E+", "a.bb", "axb"}, {"\\Qa+b", "a+b"}, {"a\\\\Qb", "a\\Qb"}, {"(a)\\1\\Q0\\E", "aa0"}, {"[\\uD800-\\uE000]", "\ue000"},
        {"\\R", "\r\n\u2028"}, {"\\R\\n", "\r\n"}, {"\\R{2}", "\r\n", "\r\r\n"}, {"(\\R){2}", "\r\n"},
        {"\\X", "e\u0301\r\n\u1100\u1161\ud83c\udde9\ud83c\uddea"},
        // Named sets.
        {"^\\w$", "a", "\u00e9"}, {"\\d\\s", "1 \u0663 1\u00a0"}, {"(?U)\\w+\\s\\d", "\u00e9a\u00a0\u0663"}, {"\\p{Alpha}+", "a\u00e9"},
        {"\\p{Punct}", "$\u00a7"}, {"(?U)\\p{Punct}", "$\u00a7"}, {"\\p{IsAlphabetic}\\P{Lu}\\pL", "\u00e9aa"}, {"\\p{Sc}", "$"},
        {"\\p{IsGreek}+", "\u1f00\u03e2"}, {"\\p{InGreek}+", "\u1f00\u03e2"}, {"\\p{block=Basic Latin}", "a\u00e9"},
        {"\\p{javaLowerCase}+", "a\u00e9A"}, {"\\p{javaWhitespace}", "a\u001c\u00a0"},
        // Classes.
        {"[\\w-.]+", "a-b.c"}, {"[]a]+", "a]"}, {"[^]a]", "b]"}, {"[a-c--e]+", "a.e"}, {"[a~~b]+", "a~b"},
        {"[a-z&&[^b]]+", "abc"}, {"[^a-z&&b-y]+", "a1b"}, {"[^a[b]]", "abc"}, {"[a&b]+", "a&b"}, {"[a-[b]]+", "a-b"}, {"[\\v-\\r]", "\n\f"},
        {"[\\Q]-\\E]+", "]-"},
        // Anchors and lines.
        {"a.b", "a\rb", "a\u2028b", "a-b"}, {"(?d)a.b", "a\rb"}, {"(?s:.).", "\n\n", "\na"}, {"a$", "a\n", "a\r\n", "a\n\n", "a\u0085"},
        {"$", "a\r\n"}, {"a\\Z|b\\z", "a\n", "b\n", "a\n\n"}, {"(?d)a$", "a\r", "a\n"}, {"(?m)^", "", "a\r\nb\n", "a\u2028b"},
        {"(?m)$", "a\r\nb\u0085"}, {"(?md)^.", "a\rb\nc"}, {"\\b", "a \u00e9", "a\u203fb", "e\u0301 \u0301"}, {"\\B", "ab\u203f"},
        {"\\Ga", "aaba"}, {"(?<=\\G..)", "abcde"}, {"(?>\\Ga)*?b", "xb"},
        // Flags.
        {"(?i)a\u00e9", "A\u00e9", "A\u00c9"}, {"(?iu)\u00e9i", "\u00c9\u0130"}, {"(?i)[k-s]+", "KS\u212a\u017f"}, {"(?i)[^a]", "Ab"},
        {"(?i)\\p{Lower}\\p{Lu}", "Aa"}, {"(?i)(.)\\1", "aA", "\u00e9\u00c9"}, {"(?iu)(.)\\1", "\u00e9\u00c9"}, {"(a(?i)b|c)d", "aBd", "Cd", "cD"},
        {"(?i)a(?-i)b", "Ab", "AB"}, {"(?U)a+", "aa"}, {"(?x) a [ b] \\  # c", "ab ", "a  "}, {"(?x)a#b\nc", "ac"},
        // Repetition.
        {"a{2}{3}", "aa", "aaaaaa"}, {"a{1,2}?}", "aa}"}, {"(?=a)*b", "b"}, {"(a*)+", "aab"}, {"(|a)*", "aa"}, {"(a){0}(b)$", "b\n"},
        {"(?:(a)|b)*", "ab"},
    };

    public static void main(String[] arguments) {
        if (arguments.length > 0) {
            printBlocks();
            return;
        }
        for (String[] row : CASES) {
            for (int index = 1; index < row.length; index++) {
                Matcher matcher = Pattern.compile(row[0]).matcher(row[index]);
                String replacement = "<$0";
                for (int group = 1; group <= matcher.groupCount(); group++) replacement += "|$" + group;
                replacement += ">";
                System.out.printf("[%s,%s,%b,%s,%s,%s]%n", json(row[0]), json(row[index]), matcher.matches(), json(replacement),
                    json(matcher.replaceFirst(replacement)), json(matcher.replaceAll(replacement)));
            }
        }
    }

    static String json(String text) {
        StringBuilder json = new StringBuilder("\"");
        for (char unit : text.toCharArray()) {
            if (unit == '"' || unit == '\\') json.append('\\');
            json.append(unit >= ' ' && unit <= '~' ? String.valueOf(unit) : String.format("\\u%04x", (int) unit));
        }
        return json + "\"";
    }

    static void printBlocks() {
        Map<String, String> newerNames = Map.of("GREEK", " GREEKANDCOPTIC", "CYRILLICSUPPLEMENTARY", " CYRILLICSUPPLEMENT",
            "COMBININGMARKSFORSYMBOLS", " COMBININGDIACRITICALMARKSFORSYMBOLS");
        for (int first = 0, last = 0; last <= Character.MAX_CODE_POINT; last++) {
            Character.UnicodeBlock block = Character.UnicodeBlock.of(last);
            if (last < Character.MAX_CODE_POINT && Character.UnicodeBlock.of(last + 1) == block) continue;
            if (block != null) {
                String name = block.toString().replace("_", "");
                System.out.printf("%04X %04X %s%s%n", first, last, name, newerNames.getOrDefault(name, ""));
            }
            first = last + 1;
        }
    }
}
