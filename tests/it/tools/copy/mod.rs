//! Tests of `ottla copy`: copied data, rejected commands and recovery from interruptions.

mod files;
mod gate;
mod groups;
mod interruptions;
mod several;
mod topics;

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, Batches, Record, RecordHeader};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::records::Records;
use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::connection::Connection;

use super::{call_at, run_ok};

/// The first record's timestamp. It is old, so these topics have unlimited retention.
const OLD_TIMESTAMP_MS: i64 = 1_600_000_000_000;
const UNLIMITED_RETENTION: (&str, &str) = ("retention.ms", "-1");

/// Builds an `ottla copy` command that keeps its journals and files in `dir`.
fn copy(dir: &Path, broker: &Broker, words: &str) -> Call {
    let line = format!("ottla copy --bootstrap-server {} {words}", broker.address);
    call(&line)
        .variable("XDG_STATE_HOME", &dir.display().to_string())
        .within(dir)
}

async fn json(call: Call) -> Value {
    serde_json::from_str(&run_ok(call.argument("--output=json")).await).expect("one document")
}

/// Writes one batch with a record for each number, of about `size` bytes each.
fn write(
    connection: &mut Connection,
    (topic, partition): (&str, i32),
    numbers: Range<i64>,
    size: usize,
    compression: Compression,
) {
    let mut builder = BatchBuilder::new(compression);
    for number in numbers {
        let headers = [RecordHeader {
            key: "n".into(),
            value: (number % 3 > 0).then(|| number.to_string().into()),
        }];
        let key = format!("key {}", number % 7);
        let value = format!("{number:<size$}");

        builder
            .append(
                OLD_TIMESTAMP_MS + number,
                Some(key.as_bytes()),
                (number % 11 < 10).then_some(value.as_bytes()),
                &headers,
            )
            .unwrap();
    }

    assert_eq!(
        connection
            .produce(topic, partition, builder.finish().unwrap(), -1)
            .error_code,
        0
    );
}

/// Reads a partition from offset `from` with `read_uncommitted`.
fn read(connection: &mut Connection, topic: &str, partition: i32, from: i64) -> Vec<Record> {
    let mut records = Vec::new();
    let mut next = from;
    loop {
        let data = connection.fetch(topic, partition, next);
        assert_eq!(data.error_code, 0, "{topic}-{partition} at {next}");
        if next >= data.high_watermark {
            return records;
        }

        let bytes: Bytes = data
            .records
            .as_ref()
            .and_then(Records::as_bytes)
            .cloned()
            .unwrap_or_default();

        for batch in Batches::new(&bytes)
            .take_while(|batch| !matches!(batch, Err(BatchError::Truncated { .. })))
            .map(Result::unwrap)
        {
            if !batch.header().is_control() {
                records.extend(
                    batch
                        .records()
                        .map(Result::unwrap)
                        .filter(|record| record.offset >= next),
                );
            }
            next = batch.header().next_offset();
        }
    }
}

#[track_caller]
fn assert_has(connection: &mut Connection, topic: &str, partition: i32, expected: &[Record]) {
    let found = read(connection, topic, partition, 0);
    for ((offset, expected), found) in (0..).zip(expected).zip(&found) {
        assert_eq!(
            *found,
            Record {
                offset,
                ..expected.clone()
            },
            "{topic}-{partition}"
        );
    }
    assert_eq!(found.len(), expected.len(), "{topic}-{partition}");
}

async fn commit(broker: &Broker, group: &str, topic: &str, offset: i64) {
    run_ok(call_at(
        broker,
        &format!("kafka-consumer-groups|--reset-offsets|--execute|--group={group}|--topic={topic}:0|--to-offset={offset}"),
    ))
    .await;
}

async fn committed(broker: &Broker, group: &str, topic: &str) -> Option<i64> {
    let output = call_at(
        broker,
        &format!("kafka-consumer-groups|--describe|--group={group}"),
    )
    .output()
    .await;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut rows = text
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.find(|row| row.starts_with(&[group, topic, "0"]))?[3]
        .parse()
        .ok()
}

/// Deletes the records of partition 0 before an offset.
async fn trim(dir: &Path, broker: &Broker, topic: &str, offset: i64) {
    let path = dir.join("trim.json");
    std::fs::write(&path, format!(r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"offset":{offset}}}]}}"#)).unwrap();
    run_ok(call_at(
        broker,
        &format!(
            "kafka-delete-records|--yes|--offset-json-file|{}",
            path.display()
        ),
    ))
    .await;
}

/// Returns the configs that are set on a topic, as `kafka-topics` prints them.
async fn configs(broker: &Broker, topic: &str) -> String {
    let described = run_ok(call_at(
        broker,
        &format!("kafka-topics|--describe|--topic={topic}"),
    ))
    .await;
    described
        .lines()
        .next()
        .and_then(|line| line.split("Configs: ").nth(1))
        .expect("configs")
        .to_owned()
}
