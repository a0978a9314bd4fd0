//! Property tests for cursors, filters and redaction.

use ottla_console::fuzz::{filter_matches, redact_record, round_trip_cursor};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::examples::SECRET;

fn matches_comparison(path: &str, is: &str, typed: &str, value: &Value) -> Result<bool, String> {
    filter_matches(
        &json!({"field": {"path": path, "is": is, "value": typed}}),
        b"",
        value.to_string().as_bytes(),
    )
}

fn text_of(topic: &str, key: &str, value: &Value) -> String {
    String::from_utf8_lossy(
        &redact_record(topic, key.as_bytes(), value.to_string().as_bytes()).concat(),
    )
    .into_owned()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_cursor_is_accepted_only_if_its_offsets_ascend(places in prop::collection::btree_map(0..i32::MAX, [0..i64::MAX, 0..i64::MAX, 0..i64::MAX], 1..3)) {
        let parts: Vec<String> = places.iter().map(|(partition, [start, edge, end])| format!("{partition}:{start}:{edge}:{end}")).collect();
        let text = format!("id,{}", parts.join(","));
        prop_assert_eq!(round_trip_cursor(&text), places.values().all(|offsets| offsets.is_sorted()).then(|| text.clone()));
        prop_assert_eq!(round_trip_cursor(&format!("{text},{}", parts[0])), None);
    }

    #[test]
    fn a_damaged_cursor_is_rejected_or_round_trips(text in "i?(,[-+]?[0-9]{0,2}(:-?[0-9]{1,20}){2,4}){0,2}") {
        if let Some(written) = round_trip_cursor(&text) {
            prop_assert!(!written.contains('-') && round_trip_cursor(&written).as_ref() == Some(&written));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn filter_names_and_values_are_compared_literally(name in r#"[a-z0-9"\\()\[\]|$é]{1,8}"#, text in r#"[a-z0-9 "\\()|.\n\u{202e}]{0,8}"#) {
        let (record, quoted) = (json!({"in": {name.as_str(): text}}), Value::from(text.as_str()).to_string());
        let path = format!("in.{name}");
        prop_assert_eq!(matches_comparison(&path, "==", &quoted, &record), Ok(true));
        prop_assert_eq!(matches_comparison(&path, "contains", &text, &record), Ok(true));
        prop_assert_eq!(matches_comparison(&path, "==", &format!("{text}!"), &record), Ok(false));
        prop_assert_eq!(matches_comparison(&format!("{path}x"), "contains", &text, &record), Ok(false));
        if !text.contains('"') {
            prop_assert_eq!(matches_comparison(&path, "==", &text, &record), Ok(true));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn numbers_are_compared_exactly_also_in_strings(stored in i64::MIN + 1..i64::MAX, step in -1..=1_i64, chosen in 0..5_usize) {
        let typed = stored + step;
        for record in [json!({"a": [{"n": stored}]}), json!({"a": {"0": {"n": stored.to_string()}}})] {
            let all = [("==", stored == typed), ("!=", stored != typed), ("<", stored < typed), ("<=", stored <= typed), (">", stored > typed)];
            let (is, holds) = all[chosen];
            prop_assert_eq!(matches_comparison("a.0.n", is, &typed.to_string(), &record), Ok(holds), "{} {}", is, record);
            let (path, is) = [("a.0.absent", "<"), ("a.0", ">")][chosen % 2];
            prop_assert_eq!(matches_comparison(path, is, &typed.to_string(), &record), Ok(false));
        }
    }

    #[test]
    fn unknown_config_keys_are_redacted(name in "x[a-z.]{0,12}", key in "connector-.{0,5}|task-.{0,5}-[0-9]{1,3}") {
        let config = json!({"properties": {"task.class": "Task", "file": "${file:/a:b}", name.as_str(): SECRET}});
        for value in [json!({"schema": null, "payload": config}), config] {
            let text = text_of("connect-configs", &key, &value);
            prop_assert!(!text.contains(SECRET) && text.contains("Task") && text.contains("${file:/a:b}"), "{}", text);
        }
    }
}

#[test]
fn a_path_may_have_indexes_in_brackets() {
    let record = json!({"items": [{"sku": "a"}, {"sku": "b"}], "grid": [[1, 2]], "odd[0]": 3});
    for (path, typed) in [
        ("items[1].sku", "b"),
        ("grid[0][1]", "2"),
        ("odd[0]", "3"),
        ("grid.[0].[0]", "1"),
    ] {
        assert_eq!(
            [typed, "9"].map(|typed| matches_comparison(path, "==", typed, &record)),
            [Ok(true), Ok(false)],
            "{path}"
        );
    }
}

#[test]
fn a_path_may_end_with_a_name_that_has_dots() {
    let record =
        json!({"http.status": 1, "spans": [{"db.system.name": "a"}], "a": {"b": 2}, "a.b": 3});
    for (path, typed) in [
        ("http.status", "1"),
        ("spans[0].db.system.name", "a"),
        ("a.b", "2"),
    ] {
        assert_eq!(
            [typed, "3"].map(|typed| matches_comparison(path, "==", typed, &record)),
            [Ok(true), Ok(false)],
            "{path}"
        );
    }
}

#[test]
fn service_records_are_redacted_and_user_records_are_not() {
    let commands = "_confluent-ksql-a__command_topic";
    let url = format!("jdbc:x://ann:{SECRET}@db/shop");
    for (topic, key, value) in [
        (
            "connect-configs",
            "session-key".to_owned(),
            json!({"key": SECRET, "algorithm": "HmacSHA256", "creation-timestamp": 1}),
        ),
        (
            "connect-status",
            "status-task-a-0".to_owned(),
            json!({"state": "FAILED", "worker_id": "w", "trace": url}),
        ),
        (
            "connect-offsets",
            json!(["a", {"url": url}]).to_string(),
            json!({"position": 1}),
        ),
        (
            commands,
            "k".to_owned(),
            json!({"streamsProperties": {"ssl.key.password": SECRET}}),
        ),
        (
            commands,
            "k".to_owned(),
            json!({"statement": format!("CREATE SINK CONNECTOR c WITH ('a'='{SECRET}');")}),
        ),
    ] {
        assert!(
            !text_of(topic, &key, &value).contains(SECRET),
            "{key} {value}"
        );
        assert!(text_of("orders", &key, &value).contains(SECRET));
    }

    assert!(
        text_of(
            "jobs",
            "task-1",
            &json!({"properties": {"password": SECRET}})
        )
        .contains(SECRET)
    );
    assert!(text_of(commands, "k", &json!({"token": "identifies it"})).contains("identifies it"));
}
