//! Tests every message version against Apache Kafka 4.4's serialization. The samples in
//! `tests/golden/wire/messages.jsonl` come from `tests/interop/kafka wire-golden`. Set
//! `WIRE_GOLDEN=FILE` to check a larger sample file.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};

use bytes::Bytes;
use ottla_wire::protocol::messages::registry::MESSAGES;
use ottla_wire::protocol::registry::Entry;
use serde_json::Value;

fn unhex(text: &str) -> Bytes {
    let digit = |c: u8| (c as char).to_digit(16).expect("a hex digit") as u8;
    text.as_bytes()
        .chunks(2)
        .map(|pair| digit(pair[0]) << 4 | digit(pair[1]))
        .collect()
}

/// Compares JSON values, treating numbers such as 1.0 and 1 as equal.
fn is_same_json(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Number(a), Value::Number(b)) => a == b || a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same_json(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter()
                    .all(|(key, a)| b.get(key).is_some_and(|b| is_same_json(a, b)))
        }
        (a, b) => a == b,
    }
}

/// The fields renamed with `as=` in their definitions: (message, our name, Kafka's name).
const RENAMED_FIELDS: [(&str, &str, &str); 3] = [
    (
        "StreamsGroupHeartbeatResponse",
        "acceptableRecoveryLag",
        "acceptableRecoveryLagLegacy",
    ),
    (
        "StreamsGroupHeartbeatResponse",
        "acceptableRecoveryLagV1",
        "acceptableRecoveryLag",
    ),
    (
        "TxnOffsetCommitRequest",
        "generationId",
        "generationIdOrMemberEpoch",
    ),
];

fn with_kafkas_names(mut json: Value, message: &str) -> Value {
    for (_, ours, kafkas) in RENAMED_FIELDS
        .into_iter()
        .filter(|renamed| renamed.0 == message)
    {
        if let Some(value) = json.as_object_mut().and_then(|fields| fields.remove(ours)) {
            json[kafkas] = value;
        }
    }
    json
}

/// Checks that a sample decodes to its expected JSON and re-encodes to the same bytes.
fn check(entries: &BTreeMap<&str, &Entry>, sample: &Value) -> Result<(), String> {
    let name = sample["name"].as_str().ok_or("a name")?;
    let version = sample["version"].as_i64().ok_or("a version")? as i16;
    let bytes = unhex(sample["hex"].as_str().ok_or("hex")?);
    let entry = entries
        .get(name)
        .ok_or_else(|| format!("{name}: unknown message"))?;
    let message = (entry.decode)(bytes.clone(), version)
        .map_err(|error| format!("{name} v{version}: {error}"))?;
    let json = with_kafkas_names(message.to_json(version), name);

    if !is_same_json(&json, &sample["json"]) {
        return Err(format!(
            "{name} v{version}:\nours   {json}\ntheirs {}",
            sample["json"]
        ));
    }

    let again = message
        .to_bytes(version)
        .map_err(|error| format!("{name} v{version}: {error}"))?;
    if again != bytes {
        return Err(format!(
            "{name} v{version}: encodes to other bytes\nours   {again:02x?}\ntheirs {bytes:02x?}"
        ));
    }

    Ok(())
}

fn check_all(lines: impl Iterator<Item = String>) -> usize {
    let entries: BTreeMap<&str, &Entry> =
        MESSAGES.iter().map(|entry| (entry.name, entry)).collect();
    let mut count = 0;
    let mut failures = Vec::new();
    for line in lines {
        count += 1;
        let sample = serde_json::from_str(&line).expect("a line of JSON");
        if let Err(failure) = check(&entries, &sample) {
            failures.push(failure);
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {count} samples differ:\n{}",
        failures.len(),
        failures[..failures.len().min(10)].join("\n")
    );
    count
}

#[test]
fn every_message_and_version_is_kafkas_to_the_byte() {
    let text = include_str!("../../golden/wire/messages.jsonl");
    assert_eq!(check_all(text.lines().map(str::to_owned)), 739);
    if let Ok(path) = std::env::var("WIRE_GOLDEN") {
        let file = std::fs::File::open(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
        let count = check_all(
            BufReader::new(file)
                .lines()
                .map(|line| line.expect("UTF-8")),
        );
        writeln!(std::io::stdout(), "{count} samples of {path}").expect("standard output is open");
    }
}

#[test]
fn a_message_cut_short_is_an_error_and_never_a_panic() {
    let entries: BTreeMap<&str, &Entry> =
        MESSAGES.iter().map(|entry| (entry.name, entry)).collect();
    for line in include_str!("../../golden/wire/messages.jsonl").lines() {
        let sample: Value = serde_json::from_str(line).expect("a line of JSON");
        let bytes = unhex(sample["hex"].as_str().expect("hex"));
        let version = sample["version"].as_i64().expect("a version") as i16;
        let decode = entries[sample["name"].as_str().expect("a name")].decode;
        for len in 0..bytes.len() {
            assert!(
                decode(bytes.slice(..len), version).is_err(),
                "{line} at {len}"
            );
        }
        let longer: Bytes = bytes.iter().copied().chain([0]).collect();
        assert!(decode(longer, version).is_err(), "{line} and one byte more");
    }
}
