use proptest::prelude::*;
use serde_json::{Value, json};

use super::calendar::DAY_MS;
use super::{DateTimeFormatter, SimpleDateFormat, Temporal, ZoneId};

/// Checks the last two columns of a table that tests/golden/dates/Cases.java generates.
fn check_golden_table(table: &str, ours: impl Fn(&str, &[Value]) -> [Value; 2]) {
    let table = std::fs::read_to_string(format!(
        "{}/../../../tests/golden/dates/{table}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap();
    let wrong = |line: &str| {
        let row: Vec<Value> = serde_json::from_str(line).unwrap();
        let ours = ours(row[0].as_str().unwrap(), &row);
        (!row.ends_with(&ours)).then(|| format!("{line} but {}\n", json!(ours)))
    };
    let wrong: String = table.lines().filter_map(wrong).collect();
    assert!(wrong.is_empty(), "\n{wrong}");
}

fn simple_parse(pattern: &str, text: &str) -> Option<i64> {
    SimpleDateFormat::new(pattern).ok()?.parse(text)
}

fn parse(pattern: &str, text: &str) -> Result<i64, String> {
    DateTimeFormatter::from_pattern(pattern)?
        .parse(text)?
        .instant(&ZoneId::UTC)
}

#[test]
fn times_are_printed_as_by_java() {
    check_golden_table("format.jsonl", |pattern, row| {
        let zone = ZoneId::parse(row[1].as_str().unwrap()).unwrap();
        let ms = row[2].as_i64().unwrap();
        let simple = SimpleDateFormat::new(pattern).map(|format| format.format_in_zone(ms, &zone));
        let formatted = DateTimeFormatter::from_pattern(pattern)
            .and_then(|format| format.format(Temporal::instant(ms, &zone)));
        [json!(simple.ok()), json!(formatted.ok())]
    });
}

#[test]
fn times_are_read_as_by_java() {
    check_golden_table("parse.jsonl", |pattern, row| {
        let text = row[1].as_str().unwrap();
        [
            json!(simple_parse(pattern, text)),
            json!(parse(pattern, text).ok()),
        ]
    });
}

/// Java accepts all of these inputs.
#[test]
fn unsupported_java_behavior_is_rejected() {
    for (pattern, text) in [
        ("d", "1E1"),
        ("YYYY u", "2024 8"),
        ("G YYYY", "BC 0044"),
        ("z", "IST"),
    ] {
        assert_eq!(simple_parse(pattern, text), None, "{pattern}");
    }

    assert!(
        parse("YYYY-ww-E", "2024-53-Sun")
            .unwrap_err()
            .starts_with("Conflict found: WeekOfYear 53")
    );
    assert!(
        parse("yyyy-MM E", "2024-02 Sun")
            .unwrap_err()
            .starts_with("The pattern has a weekday")
    );
    assert_eq!(
        parse("B", "at night"),
        Err("Unknown pattern letter: B".to_owned())
    );
    assert_eq!(
        parse("v", "PT"),
        Err("Unknown pattern letter: v".to_owned())
    );
}

#[test]
fn a_simple_format_reads_gmt_after_a_blank_and_by_its_long_name() {
    for (text, hour) in [
        ("05 GMT", 5),
        ("05 GMT+02:00", 3),
        ("05 Greenwich Mean Time", 5),
    ] {
        assert_eq!(simple_parse("HHz", text), Some(hour * 3_600_000), "{text}");
    }
}

#[test]
fn the_formatter_accepts_more_input_than_java() {
    assert_eq!(parse("d MMMM yyyy", "2 Jan 1970"), Ok(DAY_MS));
    assert_eq!(parse("YYYY-MM-dd", "1971-01-01"), Ok(365 * DAY_MS));
    assert_eq!(parse("E MM-dd", "Mon 01-02"), Ok(DAY_MS));
}

#[test]
fn a_wrong_pattern_has_the_message_of_java() {
    let refusals =
        ["yyyy b", "'open", "XXXX"].map(|pattern| SimpleDateFormat::new(pattern).unwrap_err());
    assert_eq!(
        refusals,
        [
            "Illegal pattern character 'b'",
            "Unterminated quote",
            "invalid ISO 8601 format: length=4"
        ]
    );
}

proptest! {
    #[test]
    fn a_simple_format_reads_what_it_printed(ms in prop_oneof![-100_000_000_000_000..100_000_000_000_000i64, -(1i64 << 62)..1 << 62]) {
        let format = SimpleDateFormat::new("G yyyy-MMM-dd hh:mm:ss.SSS a XXX").unwrap();
        prop_assert_eq!(format.parse(&format.format(ms)), Some(ms));
    }

    #[test]
    fn a_formatter_reads_what_it_printed(ms in -(1_i64 << 55)..1 << 55, zone in "Z|\\+05:45|America/St_Johns") {
        let (pattern, zone) = ("EEEE uuuu-MMM-dd hh:mm:ss.SSS a XXXXX", ZoneId::parse(&zone).unwrap());
        let text = DateTimeFormatter::from_pattern(pattern).unwrap().format(Temporal::instant(ms, &zone)).unwrap();
        prop_assert_eq!(parse(pattern, &text), Ok(ms));
    }

    #[test]
    fn no_pattern_or_text_panics(pattern in "[GuyYQMLwWFgDdEeaHkKhmsSnANVzOXxZp' :\\[\\]-]{0,6}", text in "[0-9 :+é٢ZGMT-]{0,24}", ms: i64) {
        let mut texts = vec![text];
        texts.extend(SimpleDateFormat::new(&pattern).map(|format| format.format(ms)));
        for compile in [DateTimeFormatter::from_pattern, DateTimeFormatter::of_joda_pattern] {
            texts.extend(compile(&pattern).and_then(|format| format.format(Temporal::instant(ms, &ZoneId::UTC))));
        }
        for text in texts {
            simple_parse(&pattern, &text);
            drop(parse(&pattern, &text));
        }
    }
}
