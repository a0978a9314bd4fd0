// Prints joda.jsonl, against which the S3 sink's path.format is held: `java -cp joda-time.jar JodaCases.java`.
//
// A line has a pattern, a zone, milliseconds, and the text of Joda-Time 2.10.
import java.util.Locale;
import org.joda.time.DateTime;
import org.joda.time.DateTimeZone;
import org.joda.time.format.DateTimeFormat;

public class JodaCases {
    static final String[] PATTERNS = {
        "'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH", "G GGGG Y YY YYYYY y yy yyyy", "M MMM MMMM MMMMM d ddd D DDD e E EEEE EEEEE",
        "a K h H k m mmm s S SS SSS SSSSSS", "Z ZZ ZZZ", "[#]'o''clock'''''",
    };
    static final String[][] TIMES = {
        {"UTC", "2024-12-29T00:05:09.042Z"}, {"America/St_Johns", "2024-07-01T18:30:00.5Z"}, {"UTC", "0001-01-01T00:00:00Z"}, {"UTC", "-0043-03-15T00:00:00Z"},
    };

    public static void main(String[] arguments) {
        for (String[] row : TIMES) {
            DateTime time = DateTime.parse(row[1]).withZone(DateTimeZone.forID(row[0]));
            for (String pattern : PATTERNS) {
                String text = DateTimeFormat.forPattern(pattern).withLocale(Locale.US).print(time);
                System.out.printf("[\"%s\",\"%s\",%d,\"%s\"]%n", pattern, row[0], time.getMillis(), text);
            }
        }
    }
}
