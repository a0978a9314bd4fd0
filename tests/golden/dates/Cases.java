// Prints the tables against which every user of Java's date patterns is held. Run it with Java 17.
//
// `java Cases.java format` prints format.jsonl: a pattern, a zone, milliseconds, and the texts of SimpleDateFormat and DateTimeFormatter.
// `java Cases.java parse` prints parse.jsonl: a pattern, a text, and the milliseconds that these two read in UTC. Null is a refusal.
// `java Cases.java names` prints crates/formats/java/src/time/zone_names.txt.
import java.text.SimpleDateFormat;
import java.time.*;
import java.time.format.*;
import java.time.temporal.*;
import java.util.*;
import java.util.concurrent.Callable;

public class Cases {
    static final String DATE = "G yyyy yy y-MM-dd EEE D F W YYYY YY w u", CLOCK = "HH k K h a:mm:ss.SSS", ZONE = "dd HH:mm z zzzz Z X XX XXX";

    // A pattern, a zone, and the instants to print.
    static final String[][] FORMAT = {
        // Years around the cutover, before Christ and beyond 9999, and the weeks at a year's end.
        {DATE, "UTC", "1582-10-14T00:00:00Z", "1582-10-15T00:00:00Z", "1582-10-31T00:00:00Z", "1582-12-31T00:00:00Z", "1500-03-10T00:00:00Z",
            "0001-01-01T00:00:00Z", "0000-12-29T00:00:00Z", "-0043-03-15T00:00:00Z", "-0100-06-01T00:00:00Z",
            "+12345-06-07T00:00:00Z", "2000-02-29T00:00:00Z",
            "2024-12-28T00:00:00Z", "2024-12-29T00:00:00Z", "2021-01-01T00:00:00Z", "2022-12-31T00:00:00Z", "2023-01-01T00:00:00Z"},
        {CLOCK, "UTC", "1970-01-01T00:00:00Z", "1969-12-31T23:59:59.999Z", "2024-01-01T12:00:00.001Z"},
        {"yyyy-MM-dd HH:mm:ss:SSS", "+02:00", "2026-03-06T22:05:09.042Z"},
        // Zones, and both sides of a change of the clocks.
        {ZONE, "America/New_York", "2024-03-10T06:59:59Z", "2024-03-10T07:00:00Z", "2024-11-03T05:30:00Z", "2024-11-03T06:30:00Z"},
        {ZONE, "Europe/Dublin", "2024-01-01T00:00:00Z", "2024-07-01T00:00:00Z"}, {ZONE, "Europe/London", "1970-01-01T00:00:00Z"},
        {ZONE, "Australia/Lord_Howe", "2024-01-01T00:00:00Z", "2024-07-01T00:00:00Z"}, {ZONE, "America/St_Johns", "2024-01-01T00:00:00Z"},
        {ZONE, "Asia/Kolkata", "2024-01-01T20:00:00Z"}, {ZONE, "Asia/Shanghai", "2024-01-01T00:00:00Z"}, {ZONE, "GMT", "2024-01-01T00:00:00Z"},
        {ZONE, "America/Sao_Paulo", "2024-01-01T00:00:00Z"}, {ZONE, "Etc/GMT+5", "2024-01-01T00:00:00Z"}, {ZONE, "GMT-00:30", "2024-01-01T00:00:00Z"},
        {"VV O OOOO x xxxx XXXXX ZZZZ ZZZZZ", "Africa/Monrovia", "1970-01-01T00:00:00Z", "2024-01-01T00:00:00Z"},
        {"VV O OOOO x xxxx XXXXX ZZZZ ZZZZZ", "+05:45", "2024-01-01T00:00:00Z"},
    };

    // Quotes, sections, padding and mistakes.
    static final String[] PATTERNS = {
        "", "''", "''''", "''''''", "'o''clock' ''h''", "'''a'", "y''y", "'T", "'''", "d'\u00e9'\u00e9", "[HH[:mm]]", "[HH", "HH]", "#", "{d}",
        "ppd", "pM", "pyyyy", "[pyyyy]", "p", "p-", "yyyyyyyyyyyyyyyyyyyy", "SSSSSSSSS", "SSSSSSSSSS",
    };

    // A pattern, and the texts to read.
    static final String[][] PARSE = {
        {"yyyy-MM-dd", "2024-02-29", "2023-02-29", "2024-04-31", "2024-13-01", "2024-00-00", "2024-1-1", "2024-01-01 x", "2024- 1-01", "24-01-01",
            "+12345-01-01", "12345-01-01", "-001-01-01", "0000-01-01", "1582-10-04", "1582-10-10", "1582-10-15", "1500-02-29", "2024-01-1\u0662", ""},
        {"yyyyMMddHHmmssSSS", "20240229235958123", "202402292359581", "2024022923595"}, {"yyMMdd", "240229", "990101"}, {"y-M-d", "24-1-2", "4-1-2"},
        {"G y-M-d", "BC 44-3-15", "bc 0044-3-15", "AD 0001-1-1"}, {"GGGG yyyy", "Before Christ 0044"}, {"uuuu-MM-dd", "-0043-03-15"},
        {"d MMM yyyy", "7 mar 2026", "7 March 2026", "7  Mar 2026"}, {"d MMMM yyyy", "7 MARCH 2026"}, {"LLL", "Sep"}, {"MMMMM", "D"},
        {"EEE yyyy-MM-dd", "Mon 2024-01-01", "Tue 2024-01-01"}, {"EEEE", "Monday"}, {"yyyy-MM-dd u", "2024-01-07 7"},
        {"yyyy-DDD", "2024-060", "2024-366", "2023-366", "1582-300"}, {"D", "60"}, {"yyyy-DDD dd", "2024-060 05"}, {"yyyy-MM-dd D", "2024-01-01 60"}, {"yyyy D MM-dd", "2024 60 01-01"},
        {"YYYY-ww-E", "2025-01-Sun", "2022-53-Sat"}, {"YYYY-ww-u", "2025-01-7"}, {"YYYY-ww-e", "2025-01-2"}, {"yyyy-ww", "2025-10"},
        {"yyyy-MM-dd ww E", "2024-01-01 10 Tue"}, {"yyyy-MM W E", "2024-02 2 Sun", "2024-02 3 Mon"}, {"yyyy-MM F E", "2024-02 -1 Thu", "2024-02 8 Mon"},
        {"yyyy Q", "2024 3"}, {"yyyy-MM-dd QQQ", "2024-07-01 Q3", "2024-07-01 Q1"}, {"g", "60000"}, {"yyyy-MM-dd YYYY", "2024-12-31 2025", "2024-12-31 2024"},
        {"HH:mm", "24:00", "24:01", "23:60"}, {"kk", "24", "00"}, {"h:mm a", "12:30 am", "12:30 PM", "13:30 PM"}, {"K a", "0 PM", "12 AM"}, {"hh", "12"},
        {"H a", "13 AM"}, {"H h", "13 1"}, {"H k", "13 14"}, {"H h a", "13 2 AM"}, {"a", "PM"}, {"ss.S", "01.5", "01.50"}, {"ss.SSSSSS", "01.123456"}, {"ss n", "01 5000000"},
        {"A", "3723004"}, {"N", "3723004000000"}, {"HH[:mm]", "01", "01:02"}, {"ppH", " 1"}, {"'T'HH''", "T01'", "t01'"}, {"b", "1"},
        {"HH X", "01 Z", "01 z", "01 +01", "01 +0130", "01 +19"}, {"HH XX", "01 -0130", "01 -01:30"}, {"HH XXX", "01 +01:30", "01 +01"}, {"HH xxx", "01 +00:00"},
        {"X Z", "Z +0200"}, {"u y", "2024 2023"}, {"HH Z", "01 +0130", "01 Z", "01 GMT+1:30", "01 PST"}, {"HH O", "01 GMT+1", "01 GMT"}, {"HH ZZZZ", "01 GMT-01:30"},
        {"yyyy-MM-dd HH z", "2024-07-01 12 PST", "2024-01-01 12 PDT", "2024-01-01 12 CST", "2024-07-01 12 cest", "2024-07-01 12 UTC", "2024-07-01 12 GMT",
            "2024-07-01 12 GMT+01:00", "2024-07-01 12 +01:00", "2024-07-01 12 Europe/Paris", "2024-07-01 12 Mars"},
        {"yyyy-MM-dd HH zzzz", "2024-01-01 12 Pacific Standard Time", "2024-07-01 12 Central European Summer Time"},
        {"yyyy-MM-dd HH:mm VV", "2024-03-31 02:30 Europe/Paris", "2024-10-27 02:30 Europe/Paris"},
    };

    public static void main(String[] arguments) {
        switch (arguments[0]) {
            case "format" -> printFormats();
            case "parse" -> Arrays.stream(PARSE).forEach(row -> Arrays.stream(row).skip(1).forEach(text -> parse(row[0], text)));
            default -> printNames();
        }
    }

    static void printFormats() {
        long ms = Instant.parse("2026-03-08T16:05:09.042Z").toEpochMilli();
        // ottla refuses B and v.
        for (char letter : "ACDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuwxyz".toCharArray()) {
            int widest = "CIJPRTUbfijloprt".indexOf(letter) < 0 ? 6 : 1;
            for (int width = 1; width <= widest; width++) format(String.valueOf(letter).repeat(width), "UTC", ms);
        }
        for (String pattern : PATTERNS) format(pattern, "UTC", ms);
        for (String[] row : FORMAT) Arrays.stream(row).skip(2).forEach(time -> format(row[0], row[1], Instant.parse(time).toEpochMilli()));
    }

    static SimpleDateFormat simple(String pattern, String zone) {
        SimpleDateFormat format = new SimpleDateFormat(pattern, Locale.US);
        format.setTimeZone(TimeZone.getTimeZone(ZoneId.of(zone)));
        return format;
    }

    static void format(String pattern, String zone, long ms) {
        ZonedDateTime time = Instant.ofEpochMilli(ms).atZone(ZoneId.of(zone));
        print(pattern, zone, ms, attempt(() -> simple(pattern, zone).format(new Date(ms))),
            attempt(() -> DateTimeFormatter.ofPattern(pattern, Locale.US).format(time)));
    }

    static void parse(String pattern, String text) {
        print(pattern, text, attempt(() -> simple(pattern, "UTC").parse(text).getTime()), attempt(() -> parseAsKsql(pattern, text)));
    }

    // ksqlDB ignores the case of letters, and lays the fields that it has read over the start of 1970.
    static long parseAsKsql(String pattern, String text) {
        TemporalAccessor parsed = new DateTimeFormatterBuilder().parseCaseInsensitive().appendPattern(pattern).toFormatter(Locale.US).parse(text);
        ZoneId zone = Objects.requireNonNullElse(parsed.query(TemporalQueries.zone()), ZoneOffset.UTC);
        LocalDateTime local = LocalDate.EPOCH.atStartOfDay();
        if (parsed.isSupported(ChronoField.EPOCH_DAY)) local = LocalDate.from(parsed).atStartOfDay();
        for (ChronoField field : ChronoField.values()) {
            if (parsed.isSupported(field) && local.isSupported(field)) local = local.with(field, parsed.getLong(field));
        }
        return local.atZone(zone).toInstant().toEpochMilli();
    }

    static void printNames() {
        Map<String, String> regions = new TreeMap<>();
        for (String id : new TreeSet<>(ZoneId.getAvailableZoneIds())) {
            if (id.startsWith("SystemV")) continue;
            List<String> names = new ArrayList<>();
            for (boolean isDaylight : List.of(false, true)) {
                for (int style : List.of(TimeZone.SHORT, TimeZone.LONG)) names.add(TimeZone.getTimeZone(id).getDisplayName(isDaylight, style, Locale.US));
            }
            regions.merge(String.join("|", names), id, (before, next) -> before + "|" + next);
        }
        regions.forEach((names, ids) -> System.out.println(names + "|" + ids));
    }

    static Object attempt(Callable<Object> action) {
        try {
            return action.call();
        } catch (Exception refusal) {
            return null;
        }
    }

    static void print(Object... values) {
        StringJoiner line = new StringJoiner(",", "[", "]");
        for (Object value : values) line.add(value instanceof String text ? json(text) : String.valueOf(value));
        System.out.println(line);
    }

    static String json(String text) {
        StringBuilder json = new StringBuilder("\"");
        for (char unit : text.toCharArray()) json.append(unit >= ' ' && unit <= '~' ? String.valueOf(unit) : String.format("\\u%04x", (int) unit));
        return json + "\"";
    }
}
