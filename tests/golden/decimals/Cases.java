// Prints cases.jsonl, against which every user of Java's BigDecimal is held. Run it with Java 17: `java Cases.java`.
//
// A line has a text, and what BigDecimal makes of it unless it refuses it. `rounded` has the number at the scale 2 in each of
// MODES, and `exact` the same without rounding. `double` and `float` are hexadecimal bits, and `bytes` the unscaled value.
import java.math.BigDecimal;
import java.math.RoundingMode;
import java.util.HexFormat;
import java.util.StringJoiner;

public class Cases {
    static final String[] MODES = {"HALF_UP", "HALF_DOWN", "CEILING", "FLOOR", "DOWN"};

    static final String[] TEXTS = {
        // Signs, points and exponents.
        "1", "+1", "-1", "007", "1.", ".5", "-.5", "1.50", "12.5e1", "1e3", "1E+3", "-1.20E+5", "1e-3", "1e0000000000002", "0.000001", "0.0000001",
        "1.23e-7", "123e-8",
        // Zeros.
        "0", "-0", "0.00", "-0.000", "0e3", "0e-7", "0.0e1",
        // Ties, and their neighbors.
        "0.005", "-0.005", "0.015", "0.025", "0.0049", "0.00501", "-0.0001", "9.995", "-9.995", "2.500",
        // The edges of bytes, ints, longs, floats and doubles.
        "127", "128", "-128", "-129", "2.55", "2147483648", "999999999999999999", "9223372036854775807", "9223372036854775808", "-9223372036854775809.9",
        "18446744073709551617", "1e19", "1e63", "1e64", "9007199254740993", "900719925474099.3", "16777217", "1.00000017881393432617187499",
        "123456789012345678901234567890.123456789", "3.5e38", "1e309", "-1e-330",
        // The digits of other scripts.
        "\u0661\u0662.\u0665", "-\uff11e\u0968", "1\u00b2", "\ud835\udfd9",
        // No numbers.
        "", ".", "-", "+-1", "1e", "e1", "1e1.5", "1e+-1", "1.2.3", "1,5", "1_000", "1 0", "0x10", "1d", "NaN", "Infinity", "1e2147483648", "\u22121",
    };

    public static void main(String[] arguments) {
        for (String text : TEXTS) {
            StringJoiner line = new StringJoiner(",", "{", "}").add("\"input\":" + json(text));
            try {
                describe(new BigDecimal(text), line);
            } catch (NumberFormatException refusal) {
                line.add("\"text\":null");
            }
            System.out.println(line);
        }
    }

    static void describe(BigDecimal number, StringJoiner line) {
        line.add("\"text\":" + json(number.toString())).add("\"plain\":" + json(number.toPlainString()));
        line.add("\"precision\":" + number.precision()).add("\"scale\":" + number.scale()).add("\"long\":" + number.longValue());
        line.add("\"double\":" + json(Long.toHexString(Double.doubleToLongBits(number.doubleValue()))));
        line.add("\"float\":" + json(Integer.toHexString(Float.floatToIntBits(number.floatValue()))));
        line.add("\"bytes\":" + json(HexFormat.of().formatHex(number.unscaledValue().toByteArray())));
        StringJoiner rounded = new StringJoiner(",", "[", "]");
        for (String mode : MODES) rounded.add(json(number.setScale(2, RoundingMode.valueOf(mode)).toString()));
        line.add("\"rounded\":" + rounded);
        line.add("\"exact\":" + (number.stripTrailingZeros().scale() <= 2 ? json(number.setScale(2).toString()) : null));
    }

    static String json(String text) {
        StringBuilder json = new StringBuilder("\"");
        for (char unit : text.toCharArray()) json.append(unit <= '~' ? String.valueOf(unit) : String.format("\\u%04x", (int) unit));
        return json + "\"";
    }
}
