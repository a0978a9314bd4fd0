//! Tests that the bundled cases pass, and fail once an error is injected.

use std::path::{Path, PathBuf};

use crate::{CaseStatus, Options, Outcome, run, run_files};

fn run_paths(paths: &[PathBuf], options: &Options) -> Result<Vec<Outcome>, String> {
    let mut all = Vec::new();
    run(paths, options, &mut |outcome| all.push(outcome.clone())).map(|_| all)
}

fn run_file_text(name: &str, text: &str) -> Result<Vec<Outcome>, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(name), text).unwrap();
    run_paths(&[folder.path().join(name)], &Options::default())
}

/// Asserts that the file passes, and that each mutation fails with the expected message.
#[track_caller]
fn assert_mutations_fail(name: &str, text: &str, mistakes: &[(&str, &str, &str)]) {
    assert_eq!(
        run_file_text(name, text).unwrap()[0].verdict,
        CaseStatus::Passed
    );
    for (right, wrong, reason) in mistakes {
        assert!(text.contains(right), "{right}");
        let outcome = run_file_text(name, &text.replacen(right, wrong, 1))
            .unwrap()
            .remove(0);
        assert!(
            matches!(&outcome.verdict, CaseStatus::Failed(own) if own.contains(reason)),
            "with {wrong}: {outcome}"
        );
    }
}

#[test]
fn the_golden_cases_pass() {
    let all = run_paths(
        &[Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/golden/sql")],
        &Options::default(),
    )
    .unwrap();
    let others: Vec<String> = all
        .iter()
        .filter(|outcome| outcome.verdict != CaseStatus::Passed)
        .map(Outcome::to_string)
        .collect();
    assert!(others.is_empty(), "{}", others.join("\n"));
}

#[test]
fn all_record_fields_and_post_conditions_are_checked() {
    let case = r#"{"tests": [{"name": "n", "statements": [
        "CREATE STREAM SALES (SHOP STRING, PRICE DECIMAL(6, 2)) WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON');",
        "CREATE TABLE TOTALS WITH (VALUE_FORMAT='AVRO') AS SELECT SHOP, SUM(PRICE) AS TOTAL FROM SALES WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY SHOP;"],
      "inputs": [{"topic": "sales", "value": {"shop": "a", "price": 1.5}, "timestamp": 1200, "headers": [{"KEY": "h", "VALUE": "AA=="}]}],
      "outputs": [{"key": "a", "topic": "TOTALS", "value": {"total": 1.50}, "window": {"start": 1000, "end": 2000, "type": "time"},
                   "headers": [{"VALUE": "AA==", "KEY": "h"}], "timestamp": 1200 }],
      "post": {
        "sources": [{"name": "TOTALS", "type": "table", "schema": "SHOP STRING KEY, TOTAL DECIMAL(6, 2)", "valueFormat": "AVRO",
                     "valueFeatures": [], "isSource": false, "keyFormat": {"format": "KAFKA", "windowType": "TUMBLING", "windowSize": 1000}}],
        "topics": {"blacklist": "nothing", "topics": [{"name": "TOTALS", "partitions": 4, "valueFormat": {"format": "AVRO"},
                   "keyFormat": {"format": "KAFKA", "windowInfo": {"type": "TUMBLING", "size": 1.0}}}]}}}]}"#;

    let extra = r#""timestamp": 1200 }, {"topic": "TOTALS", "value": null}"#;
    let mistakes = [
        (r#""key": "a", "#, "", "look at the key"),
        ("1.50", "1.5", "look at the value"),
        (
            r#"{"total": 1.50}"#,
            r#"{"total": 1.50, "more": null}"#,
            "look at the value",
        ),
        (r#"{"total": 1.50}"#, "null", "look at the value"),
        ("2000", "2001", "look at the window"),
        (
            r#""type": "time""#,
            r#""type": "session""#,
            "look at the window",
        ),
        (
            r#""headers": [{"VALUE": "AA==", "KEY": "h"}], "#,
            "",
            "look at the headers",
        ),
        ("1200 }", "0 }", "look at the timestamp"),
        (
            r#""timestamp": 1200 }"#,
            extra,
            "Expected <2> records but it was <1>",
        ),
        (
            r#""inputs": ["#,
            r#""inputs": [{"topic": "sales", "value": {"shop": "b"}}, "#,
            "Expected <1> records but it was <2>",
        ),
        (
            r#""name": "TOTALS", "type""#,
            r#""name": "X", "type""#,
            "there is no source X",
        ),
        (r#""table""#, r#""stream""#, "type"),
        ("TOTAL DECIMAL(6, 2)", "TOTAL DECIMAL(7, 2)", "schema"),
        (
            r#""valueFormat": "AVRO""#,
            r#""valueFormat": "JSON""#,
            "value format",
        ),
        (
            r#""valueFeatures": []"#,
            r#""valueFeatures": ["WRAP_SINGLES"]"#,
            "valueFeatures",
        ),
        (r#""isSource": false"#, r#""isSource": true"#, "isSource"),
        (r#", "windowSize": 1000"#, "", "window size"),
        ("nothing", "repartition", "blacklist"),
        (
            r#""name": "TOTALS", "partitions""#,
            r#""name": "X", "partitions""#,
            "there is no topic X",
        ),
        (r#""partitions": 4"#, r#""partitions": 3"#, "partitions"),
        (
            r#""partitions": 4"#,
            r#""valueSchemaId": 1"#,
            "valueSchemaId",
        ),
        (
            r#""partitions": 4"#,
            r#""valueSchema": "int""#,
            "valueSchema",
        ),
        (
            r#"{"format": "AVRO"}"#,
            r#"{"format": "AVRO", "properties": {"a": "b"}}"#,
            "value properties",
        ),
        ("1.0}", "2}", "window size"),
        (
            r#""post": {"#,
            r#""expectedException": {"message": "x"}, "post": {"#,
            "Expected test to throw",
        ),
    ];

    assert_mutations_fail("a.json", case, &mistakes);
}

#[test]
fn expected_error_must_match_and_come_from_the_last_statement() {
    let case = r#"{"tests": [{"name": "n", "expectedException": {"message": "Unknown format"}, "statements": [
        "CREATE STREAM A (B INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');",
        "CREATE STREAM C WITH (VALUE_FORMAT='XML') AS SELECT * FROM A;"]}]}"#;
    let mistakes = [
        ("Unknown format", "Unknown form.", "Expected an error with"),
        ("'JSON'", "'XML'", "statement 1 failed"),
    ];
    assert_mutations_fail("a.json", case, &mistakes);
    let idle = r#"{"tests": [{"name": "n", "statements": ["CREATE STREAM A (B INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');"]}]}"#;
    assert_eq!(
        run_file_text("a.json", idle).unwrap()[0].to_string(),
        "FAIL a - n: test did not generate any queries."
    );
}

#[test]
fn every_assertion_of_a_script_can_fail() {
    let script = "--@test: t
        CREATE TABLE A (K INT PRIMARY KEY, V INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');
        CREATE TABLE B AS SELECT * FROM A WHERE V > 0;
        INSERT INTO A (ROWTIME, K, V) VALUES (5, 1, 2);
        INSERT INTO A VALUES (1, 0);
        ASSERT VALUES B (K, V, ROWTIME) VALUES (1, 2, 5);
        ASSERT NULL VALUES B (K) KEY (1);
        ASSERT TABLE B (K INT PRIMARY KEY, V INT) WITH (KAFKA_TOPIC='B', VALUE_FORMAT='JSON');
        --@expected.message: all records have already been read
        ASSERT VALUES B VALUES (1, 2);";

    let mistakes = [
        (
            "(1, 2, 5)",
            "(1, 3, 5)",
            "a.sql:6: Expected record does not match actual. In B, V is 2, not 3",
        ),
        ("(1, 2, 5)", "(1, 2, 6)", "ROWTIME is 5, not 6"),
        ("KEY (1)", "KEY (2)", "K is 1, not 2"),
        ("(1, 0)", "(1, 9)", "it is no tombstone"),
        (
            "ASSERT NULL VALUES B (K) KEY",
            "ASSERT VALUES B (K) VALUES",
            "it is a tombstone",
        ),
        (
            "V INT) WITH (KAFKA_TOPIC='B'",
            "V BIGINT) WITH (KAFKA_TOPIC='B'",
            "Expected schema does not match",
        ),
        ("'B'", "'b'", "Expected kafka topic does not match"),
        (
            "already been read",
            "gone",
            "Expected exception with message",
        ),
        (
            "ASSERT VALUES B VALUES (1, 2);",
            "",
            "Did not get expected exception",
        ),
    ];

    assert_mutations_fail("a.sql", script, &mistakes);
}

#[test]
fn a_case_runs_for_each_format_and_config_unless_it_is_skipped() {
    let file = r#"{"tests": [
        {"name": "a", "format": ["X", "Y"], "config": [1], "properties": {"p": "{CONFIG}"}, "statements": ["{FORMAT};"], "enabled": false},
        {"name": "b", "statements": ["SELECT test_udf (1) FROM S;"]}, {"name": "c", "statements": ["SELECT 'test_udf(' FROM S;"]}]}"#;
    let lines: Vec<String> = run_file_text("f.json", file)
        .unwrap()
        .iter()
        .map(Outcome::to_string)
        .collect();
    let heads: Vec<&str> = lines
        .iter()
        .filter_map(|line| line.split(':').next())
        .collect();
    assert_eq!(
        heads,
        [
            "SKIP f - a - X - p=1",
            "SKIP f - a - Y - p=1",
            "SKIP f - b",
            "FAIL f - c"
        ]
    );
}

#[test]
fn a_file_without_readable_cases_is_an_error_and_not_a_success() {
    let files = [
        ("a.json", "{\"tests\": [\n}", "line 2"),
        ("a.json", r#"{"tests": []}"#, "there is no test case"),
        (
            "a.json",
            r#"{"tests": [{"name": "n", "statements": ["A;"], "outputs": [{"topic": "t"}]}]}"#,
            "outputs[0]: the field 'value'",
        ),
        ("a.sql", "SHOW STREAMS;", "it has no --@test"),
        ("a.sql", "SHOW STREAMS;\n--@test: t", "line 1 stands before"),
        (
            "a.sql",
            "--@test: t\n--@expected.mesage: x",
            "line 2: there is no directive",
        ),
    ];

    for (name, text, part) in files {
        let reason = run_file_text(name, text).unwrap_err();
        assert!(reason.contains(part), "{reason}");
    }
}

#[test]
fn three_file_case_is_read_in_any_encoding() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        std::fs::write(folder.path().join(name), bytes).unwrap();
        folder.path().join(name)
    };
    let script = "\u{feff}CREATE STREAM A (B INT) WITH (KAFKA_TOPIC='a', \
                  VALUE_FORMAT='JSON');\r\nCREATE STREAM C AS SELECT B + 1 AS D FROM A;";
    let statements = file(
        "s.sql",
        &script
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>(),
    );

    let inputs = file(
        "i.json",
        "\u{feff}{\"inputs\": [{\"topic\": \"a\", \"value\": {\"b\": 1}}]}".as_bytes(),
    );
    for (sum, passes) in [(2, true), (3, false)] {
        let outputs = file(
            "o.json",
            format!(r#"{{"outputs": [{{"topic": "C", "value": {{"D": {sum}}}}}]}}"#).as_bytes(),
        );
        assert_eq!(
            run_files(&statements, Some(&inputs), &outputs)
                .unwrap()
                .verdict
                == CaseStatus::Passed,
            passes
        );
    }

    assert!(
        run_files(&statements, None, &inputs)
            .unwrap_err()
            .contains("the field 'outputs' is missing")
    );
}
