//! Dates, times, zones and patterns.

use ottla_java::time::calendar::DAY_MS;

use super::{check, run};

#[test]
fn casts_read_partial_times() {
    check(
        "CAST('2024' AS TIMESTAMP) ==> 2024-01-01T00:00:00.000
        CAST('2024-02-29T1' AS TIMESTAMP) ==> 2024-02-29T10:00:00.000
        CAST('2024-02-29T01:02:03.4-0130' AS TIMESTAMP) ==> 2024-02-29T02:32:03.400
        CAST('2024-02-29 01:02' AS TIMESTAMP) ==> null !Required format
        CAST('2023-02-29' AS DATE) ==> null !Failed to parse date
        CAST('+10000-01-01' AS DATE) = FROM_DAYS(2932897) ==> true
        CAST('-0001-12-31' AS DATE) = FROM_DAYS(-719529) ==> true
        CAST('10000-01-01' AS DATE) ==> null !Failed to parse date
        CAST('+9999999-01-01' AS DATE) ==> null !Failed to parse date
        CAST('01:02:03.5' AS TIME) ==> 01:02:03
        CAST('24:00' AS TIME) ==> null !Failed to parse time
        CAST(FROM_UNIXTIME(-1) AS DATE) ==> 1969-12-31
        TIMESUB(HOURS, 2, CAST('01:00' AS TIME)) ==> 23:00
        DATEADD(HOURS, 47, FROM_DAYS(0)) ==> 1970-01-02
        TIMESTAMPADD(DAYS, -1, '2024-03-01') ==> 2024-02-29T00:00:00.000
        TIMESTAMPSUB(DAYS, I, T) ==> null",
    );
}

#[test]
fn patterns_print_as_in_java() {
    check(
        "FORMAT_TIMESTAMP('2024-12-30T00:05:09.042', 'G uuuu yy YYYY-ww MMMM EEE D Q k h a SS n') ==> AD 2024 24 2025-01 December Mon 365 4 24 12 AM 04 42000000
        FORMAT_TIMESTAMP('2024-07-01', 'VV z zzzz O Z X xxx', 'America/New_York') ==> America/New_York EDT Eastern Daylight Time GMT-4 -0400 -04 -04:00
        FORMAT_TIMESTAMP('2024-07-01', 'HH:mm z X', '+0530') ==> 05:30 +05:30 +0530
        FORMAT_TIMESTAMP('2024-07-01', 'z X ''o''''clock''') ==> GMT Z o'clock
        FORMAT_DATE(FROM_DAYS(3000000), 'yyyy[ HH] ppd') ==> +10183 21
        FORMAT_DATE(FROM_DAYS(0), 'HH') ==> null !Unsupported field
        FORMAT_TIME('13:00', 'K b') ==> null !Unknown pattern letter: b
        TIMESTAMPTOSTRING(0, 'H', 'Mars/Olympus') ==> null !Unknown time-zone ID
        DATETOSTRING(-1, 'd MMM y') ==> 31 Dec 1969",
    );
}

#[test]
fn patterns_read_as_in_java() {
    check(
        "PARSE_TIMESTAMP('20240229235958123', 'yyyyMMddHHmmssSSS') ==> 2024-02-29T23:59:58.123
        PARSE_TIMESTAMP('31 apr 24 12:30 am', 'd MMM yy hh:mm a') ==> 2024-04-30T00:30:00.000
        PARSE_TIMESTAMP('2024-01-01 24:00', 'yyyy-MM-dd HH:mm[:ss]') ==> 2024-01-02T00:00:00.000
        PARSE_TIMESTAMP('03 7', 'MM H') ==> 1970-03-01T07:00:00.000
        PARSE_TIMESTAMP('2024-1-01', 'yyyy-MM-dd') ==> null !at index 5
        PARSE_TIMESTAMP('2024-13-01', 'yyyy-MM-dd') ==> null !Invalid value
        PARSE_TIMESTAMP('Tue 2024-01-01', 'E yyyy-MM-dd') ==> null !Conflict
        PARSE_TIMESTAMP('2024-07-01 12 PST', 'yyyy-MM-dd HH z') ==> 2024-07-01T19:00:00.000
        PARSE_TIMESTAMP('2024-11-03 01 PDT', 'yyyy-MM-dd HH z') ==> 2024-11-03T08:00:00.000
        PARSE_TIMESTAMP('2024-11-03 01 PST', 'yyyy-MM-dd HH z') ==> 2024-11-03T09:00:00.000
        PARSE_TIMESTAMP('2024-01-01 12 IST', 'yyyy-MM-dd HH z') ==> 2024-01-01T06:30:00.000
        PARSE_TIMESTAMP('2024-01-01 12 CST', 'yyyy-MM-dd HH z') ==> 2024-01-01T18:00:00.000
        PARSE_TIMESTAMP('2024-07-01 12+02', 'yyyy-MM-dd HHX', 'Asia/Tokyo') ==> 2024-07-01T10:00:00.000
        PARSE_TIME('1:02 PM', 'h:mm a') ==> 13:02
        PARSE_TIME('1:02', 'h:mm') ==> null !hour
        PARSE_DATE('2024-02-30 and more', 'yyyy-MM-dd') ==> 2024-03-01
        PARSE_DATE('2024 01', 'yyyy HH') ==> null !time field
        STRINGTODATE('2024-060', 'yyyy-DDD') ==> 19782",
    );
}

#[test]
fn dst_transition_uses_the_earlier_offset() {
    check(
        "PARSE_TIMESTAMP('2024-03-31 02:30', 'yyyy-MM-dd HH:mm', 'Europe/Paris') ==> 2024-03-31T01:30:00.000
        PARSE_TIMESTAMP('2024-10-27 02:30', 'yyyy-MM-dd HH:mm', 'Europe/Paris') ==> 2024-10-27T00:30:00.000
        CONVERT_TZ('2024-07-01', 'UTC', 'Europe/Paris') ==> 2024-07-01T02:00:00.000
        CONVERT_TZ('2024-01-01', 'GMT-1', 'Europe/Paris') ==> 2024-01-01T02:00:00.000",
    );
}

/// Evaluates `sql` with `texts` substituted for `{}`. Returns `None` on error.
fn call(sql: &str, texts: &[&str]) -> Option<String> {
    let sql = texts.iter().fold(sql.to_owned(), |sql, text| {
        sql.replacen("{}", &format!("'{}'", text.replace('\'', "''")), 1)
    });
    Some(run(&sql)).filter(|result| !result.starts_with("null !"))
}

#[test]
fn patterns_match_java_reference_results() {
    for line in include_str!("../../../../../tests/golden/dates/format.jsonl").lines() {
        let (pattern, zone, ms, _, text): (String, String, i64, Option<String>, Option<String>) =
            serde_json::from_str(line).unwrap();
        assert_eq!(
            call(
                &format!("FORMAT_TIMESTAMP(FROM_UNIXTIME({ms}), {{}}, {{}})"),
                &[&pattern, &zone]
            ),
            text,
            "{line}"
        );
    }

    for line in include_str!("../../../../../tests/golden/dates/parse.jsonl").lines() {
        let (pattern, text, simple_ms, ms): (String, String, Option<i64>, Option<i64>) =
            serde_json::from_str(line).unwrap();
        assert_eq!(
            call(
                "UNIX_TIMESTAMP(PARSE_TIMESTAMP({}, {}))",
                &[&text, &pattern]
            ),
            ms.map(|ms| ms.to_string()),
            "{line}"
        );

        let days = simple_ms
            .filter(|ms| ms % DAY_MS == 0)
            .map(|ms| (ms / DAY_MS).to_string());
        assert_eq!(
            call("UNIX_DATE(PARSE_DATE({}, {}))", &[&text, &pattern]),
            days,
            "{line}"
        );
    }
}
