//! Tests of startup on corrupt files. A log is kept up to the corruption, derived files are
//! rebuilt, and unrecoverable damage gives a one-line error without changing any file.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Output;

use ottla_wire::common::random::Random;
use ottla_wire::protocol::batch::{Batches, ControlRecord};
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, MetadataRequest};
use test_support::broker::{Broker, command};
use test_support::connection::{Connection, fetch_request, only_partition};
use test_support::files::{copy_dir, data_dir};
use test_support::records::{batch, batch_of};

use super::*;

const PADDING: usize = 9_000;
const RECORDS: i64 = 180;

/// Returns the data directory of a killed broker whose log `t-0` has two segments.
fn killed_broker() -> (tempfile::TempDir, PathBuf) {
    let (keep, dir) = data_dir();
    let broker = Broker::start_in(&dir);
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[("segment.bytes", "1048576")]);
    for n in 0..RECORDS {
        connection.produce("t", 0, batch(&[&value(n)]), -1);
    }
    broker.kill();
    (keep, dir)
}

fn value(n: i64) -> String {
    format!("{n} ") + &format!("{n:010}").repeat(PADDING / 10)
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("listed") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(&path).expect("read"));
        }
    }
    found
}

fn partition_files(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = files(&dir.join("t-0"))
        .into_keys()
        .filter(|path| path.display().to_string().ends_with(suffix))
        .collect();
    found.sort();
    found
}

/// Returns the byte range and next offset of each batch in a segment.
fn batches(log: &Path) -> Vec<(Range<u64>, i64)> {
    let (bytes, mut position) = (fs::read(log).expect("read"), 0);
    let batches = Batches::new(&bytes).map_while(Result::ok).map(|batch| {
        let begin = position;
        position += batch.header().size_bytes() as u64;
        (begin..position, batch.header().base_offset)
    });
    batches.collect()
}

/// Asserts that the log has the first `count` records and accepts new ones.
fn assert_log_has(dir: &Path, count: i64, what: &str) {
    let broker = Broker::start_in(dir);
    let mut connection = broker.connect();
    let found = connection.everything("t");
    assert_eq!(found.len() as i64, count, "{what}");
    assert!(
        found.iter().all(|(offset, text)| *text == value(*offset)),
        "{what}"
    );
    assert_eq!(
        connection.produce("t", 0, batch(&["next"]), -1).base_offset,
        count,
        "{what}"
    );
    assert_eq!(offset_at(&mut connection, 1_700_000_000_000), 0, "{what}");
    assert_eq!(broker.terminate(), Some(0), "{what}");
}

fn offset_at(connection: &mut Connection, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition {
        partition_index: 0,
        timestamp,
        ..Default::default()
    }];
    let topics = vec![ListOffsetsTopic {
        name: "t".to_owned(),
        partitions,
        ..Default::default()
    }];

    connection
        .call(
            &ListOffsetsRequest {
                replica_id: -1,
                topics,
                ..Default::default()
            },
            7,
        )
        .topics[0]
        .partitions[0]
        .offset
}

/// Asserts that `ottla serve` rejects a directory without changing it. Returns the error.
fn expect_startup_error(dir: &Path) -> String {
    let before = files(dir);
    let mut command = command(&[
        "--data",
        &dir.display().to_string(),
        "--listen",
        "127.0.0.1:0",
    ]);
    let Output { status, stderr, .. } = command.env("KAFKA_LOG", "off").output().expect("it runs");
    let stderr = String::from_utf8(stderr).expect("text");
    assert_eq!(
        (status.code(), stderr.lines().count()),
        (Some(1), 1),
        "{stderr}"
    );

    let changed: Vec<PathBuf> = files(dir)
        .into_iter()
        .filter(|(path, content)| before.get(path) != Some(content))
        .map(|(path, _)| path)
        .collect();
    let expected = |path: &PathBuf| path.ends_with(".lock");
    assert!(
        changed.iter().all(expected) && before.keys().all(|path| path.exists()),
        "{changed:?}"
    );

    stderr
}

#[test]
fn a_torn_or_zeroed_log_is_served_up_to_the_corruption() {
    let (_keep, dir) = killed_broker();
    let logs = partition_files(&dir, ".log");
    assert_eq!(logs.len(), 2);

    for seed in 0..12 {
        let mut random = Random::new(seed);
        let damaged = dir.with_file_name(format!("damaged-{seed}"));
        copy_dir(&dir, &damaged);
        let log = damaged
            .join("t-0")
            .join(logs[random.below(2) as usize].file_name().expect("a name"));
        let batches = batches(&log);
        let size = batches.last().expect("a batch").0.end;
        let position = random.below(size);
        let whole = batches
            .iter()
            .find(|(place, _)| place.contains(&position))
            .expect("some batch holds it")
            .1;

        let mut content = fs::read(&log).expect("read");
        match seed % 4 {
            0 => content.truncate(position as usize),
            // Simulate a crash in which the file size reached the disk but the data did not.
            1 => content[position as usize..].fill(0),
            2 => content
                .iter_mut()
                .skip(position as usize)
                .take(512)
                .for_each(|byte| *byte = 0),
            _ => content[position as usize] ^= 1 << random.below(8),
        }

        fs::write(&log, content).expect("written");

        // The CRC does not cover a batch's offset and epoch, but offsets must be consecutive.
        assert_log_has(
            &damaged,
            whole,
            &format!("seed {seed}: {} at {position}", log.display()),
        );
        fs::remove_dir_all(damaged).expect("removed");
    }
}

#[test]
#[ignore = "slow"]
fn all_files_except_the_log_are_rebuilt() {
    let (_keep, dir) = killed_broker();
    for clean in [false, true] {
        let whole = dir.with_file_name(format!("whole-{clean}"));
        copy_dir(&dir, &whole);
        if clean {
            assert_eq!(Broker::start_in(&whole).terminate(), Some(0));
        }

        let in_log = [
            ".index",
            ".timeindex",
            ".snapshot",
            "leader-epoch-checkpoint",
        ]
        .map(|suffix| partition_files(&whole, suffix));

        let of_dir = [
            "recovery-point-offset-checkpoint",
            "replication-offset-checkpoint",
            "log-start-offset-checkpoint",
            "cleaner-offset-checkpoint",
            ".kafka_cleanshutdown",
        ];

        let names = in_log
            .concat()
            .into_iter()
            .chain(of_dir.map(|name| whole.join(name)));
        for name in names.map(|path| path.strip_prefix(&whole).expect("below").to_owned()) {
            for (how, content) in [
                ("deleted", None),
                ("empty", Some(&b""[..])),
                ("garbled", Some(b"\xff\x00 no such thing\n7")),
                ("zeroed", Some(&[0; 48])),
            ] {
                if name.ends_with(".kafka_cleanshutdown") && how != "deleted" {
                    continue;
                }

                let damaged = whole.with_file_name("damaged");
                copy_dir(&whole, &damaged);

                match content {
                    None => drop(fs::remove_file(damaged.join(&name))),
                    Some(content) => fs::write(damaged.join(&name), content).expect("written"),
                }

                assert_log_has(
                    &damaged,
                    RECORDS,
                    &format!("{} {how}, clean: {clean}", name.display()),
                );
                fs::remove_dir_all(damaged).expect("removed");
            }
        }
    }
}

#[test]
fn aborted_records_stay_aborted_without_the_transaction_index() {
    let (_keep, dir) = data_dir();
    let broker = Broker::start_in(&dir);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    let builder = || {
        BatchBuilder::new(Compression::None)
            .producer(7, 0, 0)
            .transactional(true)
    };
    assert_eq!(
        connection
            .produce("t", 0, batch(&["before"]), -1)
            .base_offset,
        0
    );

    let fetched = |dir: &Path| {
        let broker = Broker::start_in(dir);
        let mut request = fetch_request("t", 0, 0);
        request.isolation_level = 1;
        let data = only_partition(broker.connect().call(&request, 12));
        (
            data.aborted_transactions.unwrap_or_default().len(),
            data.last_stable_offset,
        )
    };

    drop(connection);
    assert_eq!(broker.terminate(), Some(0));

    // Write a transactional batch and its abort marker directly to the log.
    let log = partition_files(&dir, ".log").remove(0);
    let mut content = fs::read(&log).expect("read");
    let mut control = BatchBuilder::new(Compression::None)
        .producer(7, 0, -1)
        .transactional(true)
        .control(true);
    control
        .append_control(1_700_000_000_000, &ControlRecord::end_transaction(false, 1))
        .expect("a marker");

    for (offset, mut batch) in [
        (1i64, batch_of(builder(), &["aborted"]).to_vec()),
        (2, control.finish().expect("a batch").to_vec()),
    ] {
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].fill(0);
        content.extend(batch);
    }

    fs::write(&log, content).expect("written");
    for name in partition_files(&dir, "index")
        .into_iter()
        .chain(partition_files(&dir, ".snapshot"))
    {
        fs::remove_file(name).expect("removed");
    }

    fs::remove_file(dir.join(".kafka_cleanshutdown")).expect("removed");
    assert_eq!(fetched(&dir), (1, 3));
    for name in partition_files(&dir, ".txnindex") {
        fs::remove_file(name).expect("removed");
    }
    assert_eq!(fetched(&dir), (1, 3));
}

#[test]
fn a_corrupt_metadata_log_is_truncated_only_on_request_and_strays_are_kept() {
    let (_keep, dir) = killed_broker();
    let metadata = dir.join("__cluster_metadata-0/00000000000000000000.log");
    let batches = batches(&metadata);
    let content = fs::read(&metadata).expect("read");

    // Corrupt the last batches in turn, back to those that the node wrote at startup.
    for (place, _) in batches.iter().rev().take(3) {
        for zeroed in [false, true] {
            let damaged = dir.with_file_name("damaged");
            copy_dir(&dir, &damaged);
            let cut = (place.start + 70).min(place.end - 1) as usize;
            let mut torn = content[..cut].to_vec();
            torn.resize(if zeroed { content.len() } else { cut }, 0);
            fs::write(
                damaged.join("__cluster_metadata-0/00000000000000000000.log"),
                torn,
            )
            .expect("written");

            // Simulate a partially written snapshot.
            fs::write(
                damaged
                    .join("__cluster_metadata-0/00000000000000000009-0000000001.checkpoint.part"),
                b"half",
            )
            .expect("written");

            let error = expect_startup_error(&damaged);
            assert!(
                error.contains("delete its file committed-offset"),
                "{error}"
            );

            // Without `committed-offset`, the corruption looks like a torn write before the fsync.
            fs::remove_file(damaged.join("__cluster_metadata-0/committed-offset"))
                .expect("removed");

            let broker = Broker::start_in(&damaged);
            let mut connection = broker.connect();
            let known = connection
                .call(
                    &MetadataRequest {
                        topics: None,
                        ..Default::default()
                    },
                    9,
                )
                .topics
                .iter()
                .any(|topic| topic.name.as_deref() == Some("t"));

            if known {
                assert_eq!(connection.everything("t").len() as i64, RECORDS);
            } else {
                let strays = fs::read_dir(&damaged).expect("listed").filter(|entry| {
                    entry
                        .as_ref()
                        .is_ok_and(|entry| entry.file_name().to_string_lossy().ends_with("-stray"))
                });
                assert_eq!(strays.count(), 1);
            }

            connection.create_topic("after", 1);
            assert_eq!(broker.terminate(), Some(0));
            fs::remove_dir_all(damaged).expect("removed");
        }
    }
}

#[test]
fn unrecoverable_files_are_reported_and_left_untouched() {
    let (_keep, dir) = killed_broker();
    let snapshot = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    for (name, contents) in [
        ("meta.properties", [&b""[..], b"\xff\xfe\x00", b"version=1\n"]),
        ("__cluster_metadata-0/quorum-state", [b"", b"{\"leaderId\":1", b"\0\0\0\0"]),
        (
            snapshot,
            [b"", b"\0\0\0\0\0\0\0\0", b"no batch at all, but long enough that it could be one, if somebody looked only at lengths"],
        ),
    ] {
        for content in contents {
            let damaged = dir.with_file_name("damaged");
            copy_dir(&dir, &damaged);
            fs::remove_file(damaged.join(name)).expect("it was there");
            fs::write(damaged.join(name), content).expect("written");
            let error = expect_startup_error(&damaged);
            assert!(error.contains(name), "{error}");
            fs::remove_dir_all(damaged).expect("removed");
        }
    }
}
