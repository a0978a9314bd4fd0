//! Compares the lag and the exit codes of `ottla lag` with an independent count, over seeded
//! histories with transactions, compaction, retention, missing commits and new partitions.

use std::collections::BTreeMap;

use ottla_client_core::{
    Admin, ClientConfig, ClientKind, Producer, ProducerRecord, TopicPartition,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::random::Random;
use serde_json::Value;
use test_support::broker::Broker;
use test_support::records::values;
use test_support::wait::wait_until_async;

use super::{call_at, run_ok};

const SEGMENT_MS: i64 = 600_000;

/// What the test has written to a partition.
#[derive(Debug, Default)]
struct Log {
    /// The offsets of the records that a consumer was meant to get.
    records: Vec<i64>,
    /// Those of them that retention and compaction have left.
    readable: Vec<i64>,
    /// The offset of the newest of them for each key.
    newest: BTreeMap<u64, i64>,
    start: i64,
    end: i64,
}

fn count_from(offsets: &[i64], first: i64) -> i64 {
    offsets.iter().filter(|offset| **offset >= first).count() as i64
}

async fn connect_producer(broker: &Broker, transactional_id: Option<&str>) -> Producer {
    let mut config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", broker.address.to_string());
    if let Some(id) = transactional_id {
        config = config.flag("transactional.id", id);
    }

    let config = config.build().expect("valid");
    let producer = Producer::connect(&config).await.expect("connected");
    if transactional_id.is_some() {
        producer.init_transactions().await.expect("initialized");
    }
    producer
}

/// Writes a random history to one partition.
async fn write_log(
    broker: &Broker,
    random: &mut Random,
    (topic, partition): (&str, i32),
    is_transactional: bool,
) -> Log {
    let producer = connect_producer(broker, is_transactional.then_some(topic)).await;
    let mut log = Log::default();

    let rounds = 2 + random.below(5);
    for round in 1..=rounds {
        // The last record has a key of its own. Its time starts a new segment, so that the cleaner
        // can compact all the others.
        let is_last = round == rounds;
        let keys: Vec<u64> = match is_last {
            true => vec![9],
            false => (0..=random.below(3)).map(|_| random.below(3)).collect(),
        };
        let timestamp = is_last.then(|| SystemClock::new().now_ms() + 2 * SEGMENT_MS);

        if is_transactional {
            producer.begin_transaction().expect("begun");
        }
        for key in &keys {
            let key = key.to_string();
            let record = ProducerRecord {
                topic,
                partition: Some(partition),
                key: Some(key.as_bytes()),
                value: Some(b"x"),
                timestamp,
                ..Default::default()
            };
            let delivery = producer.send(record).await.expect("sent");
            delivery.wait().await.expect("stored");
        }
        let offsets = log.end..log.end + keys.len() as i64;
        log.end = offsets.end;

        if is_transactional && random.one_in(3) {
            producer.abort_transaction().await.expect("aborted");
        } else {
            if is_transactional {
                producer.commit_transaction().await.expect("committed");
            }
            log.records.extend(offsets.clone());
            log.newest.extend(keys.into_iter().zip(offsets));
        }
        log.end += i64::from(is_transactional);
    }

    wait_until_async("the last marker is written", async || {
        broker
            .connect()
            .fetch(topic, partition, 0)
            .last_stable_offset
            == log.end
    })
    .await;
    log
}

async fn exit_code(broker: &Broker, words: &str) -> i32 {
    let output = call_at(broker, &format!("ottla lag|{words}"))
        .output()
        .await;
    output.status.code().expect("an exit code")
}

/// Checks one group, which has these committed offsets.
async fn check_group(broker: &Broker, group: &str, logs: &[Log], commits: &[Option<i64>]) {
    // The group has certainly not read what follows its commits, and may not have read the rest.
    let (mut readable, mut unread, mut in_uncommitted, mut uncommitted_size) = (0, 0, 0, 0);
    for (log, committed) in logs.iter().zip(commits) {
        match *committed {
            Some(offset) => {
                readable += count_from(&log.readable, offset);
                unread += count_from(&log.records, offset);
            }
            None => {
                in_uncommitted += count_from(&log.readable, 0);
                uncommitted_size += log.end - log.start;
            }
        }
    }
    let case = format!("{group}: {commits:?} in {logs:?}");

    let text = run_ok(call_at(broker, &format!("ottla lag|{group}|--output|json"))).await;
    let shown = &serde_json::from_str::<Value>(&text).expect("JSON")[0];
    let [min, max] = ["unread", "maxUnread"].map(|field| shown[field].as_i64().expect("a number"));
    assert!(min >= readable, "{shown} {case}");
    assert_eq!(max - min, uncommitted_size, "{shown} {case}");

    let check = async |limit: i64| exit_code(broker, &format!("{group}|--max|{limit}")).await;
    let at_most = readable + in_uncommitted;
    if at_most > 0 {
        assert_ne!(
            check(at_most - 1).await,
            0,
            "too low an upper bound, {case}"
        );
    }

    // Without removed offsets, the bounds are exact.
    let is_whole = logs.iter().all(|log| log.start == 0) && !group.starts_with("compacted");
    let at_unread = check(unread).await;
    assert_ne!(at_unread, 1, "too high a lower bound, {case}");
    if is_whole {
        assert_eq!(at_unread, if in_uncommitted > 0 { 3 } else { 0 }, "{case}");
    }
    if is_whole && unread > 0 {
        assert_eq!(check(unread - 1).await, 1, "{case}");
    }
    let offsets = logs.iter().map(|log| log.end).sum();
    assert_eq!(check(offsets).await, 0, "{case}");
}

async fn commit(admin: &Admin, group: &str, topic: &str, commits: &[Option<i64>]) {
    let offsets = (0..).zip(commits).filter_map(|(partition, offset)| {
        Some((TopicPartition::new(topic, partition), (*offset)?.into()))
    });
    let results = admin.alter_group_offsets(group, &offsets.collect()).await;
    assert!(results.values().all(Result::is_ok), "{results:?}");
}

async fn start() -> (Broker, Admin) {
    let broker = Broker::start_with(&["--ephemeral", "--override", "log.cleaner.backoff.ms=50"]);
    let config = ClientConfig::with_servers(ClientKind::Admin, &broker.address.to_string());
    let admin = Admin::connect(&config.expect("valid")).await;
    (broker, admin.expect("connects"))
}

async fn delete_before(broker: &Broker, topic: &str, partition: usize, offset: i64) {
    let words = format!("--topic|{topic}|--partitions|{partition}|--before-offset|{offset}|--yes");
    run_ok(call_at(broker, &format!("kafka-delete-records|{words}"))).await;
}

#[tokio::test]
async fn the_bounds_agree_with_an_independent_count() {
    let (broker, admin) = start().await;

    for seed in 0..6 {
        let mut random = Random::new(seed);
        let is_transactional = seed % 2 == 1;
        let kind = ["whole", "deleted", "compacted"][seed as usize / 2];
        let topic = &format!("{kind}{seed}");
        broker
            .connect()
            .create_topic_with(topic, 2, &[("segment.ms", &SEGMENT_MS.to_string())]);

        let mut logs = Vec::new();
        for partition in 0..2 {
            logs.push(write_log(&broker, &mut random, (topic, partition), is_transactional).await);
        }

        // The groups commit before the third partition exists.
        let mut groups = Vec::new();
        for number in 0..3 {
            let mut commits: Vec<_> = logs
                .iter()
                .map(|log| Some(random.below(log.end as u64 + 1) as i64))
                .collect();
            commits[1] = commits[1].filter(|_| !random.one_in(3));
            commits.push((number == 0).then_some(0));
            commit(&admin, &format!("{topic}-{number}"), topic, &commits[..2]).await;
            groups.push((format!("{topic}-{number}"), commits));
        }
        run_ok(call_at(
            &broker,
            &format!("ottla topics|alter|{topic}|-p|3|--yes"),
        ))
        .await;
        logs.push(write_log(&broker, &mut random, (topic, 2), is_transactional).await);
        commit(&admin, &groups[0].0, topic, &groups[0].1).await;

        for (partition, log) in logs.iter_mut().enumerate() {
            if kind == "deleted" {
                log.start = random.below(log.end as u64 + 1) as i64;
                delete_before(&broker, topic, partition, log.start).await;
            }
            log.readable = log.records.clone();
            log.readable.retain(|offset| *offset >= log.start);
        }
        if kind == "compacted" {
            compact(&broker, topic, &mut logs).await;
        }

        for (group, commits) in &groups {
            check_group(&broker, group, &logs, commits).await;
        }
    }
}

/// Makes the topic compacted, and waits until only the newest record of each key is left.
async fn compact(broker: &Broker, topic: &str, logs: &mut [Log]) {
    let configs = "cleanup.policy=compact|min.cleanable.dirty.ratio=0.01";
    run_ok(call_at(
        broker,
        &format!("ottla configs|set|topic|{topic}|{configs}|--yes"),
    ))
    .await;

    for (partition, log) in (0..).zip(logs) {
        log.readable = log.newest.values().copied().collect();
        let is_replaced =
            |offset: &i64| log.records.contains(offset) && !log.readable.contains(offset);
        wait_until_async("the partition is compacted", async || {
            let stored = values(&broker.connect().fetch(topic, partition, 0));
            !stored.iter().any(|(offset, _)| is_replaced(offset))
        })
        .await;
    }
}

#[tokio::test]
async fn a_group_that_has_read_every_record_passes_after_its_last_marker_is_deleted() {
    let (broker, admin) = start().await;
    broker.connect().create_topic("t", 1);
    let servers = broker.address.to_string();
    test_support::records::write_transaction(&servers, "job", "t", "x", Some(true)).await;
    wait_until_async("the marker is written", async || {
        broker.connect().fetch("t", 0, 0).last_stable_offset == 2
    })
    .await;
    commit(&admin, "done", "t", &[Some(1)]).await;
    commit(&admin, "late", "t", &[Some(0)]).await;
    delete_before(&broker, "t", 0, 2).await;

    for check in ["--max|0", "--max-age|1s", "--catch-up|0s", "--wait|0s"] {
        assert_eq!(
            exit_code(&broker, &format!("done|{check}")).await,
            0,
            "{check}"
        );
        assert_eq!(
            exit_code(&broker, &format!("late|{check}")).await,
            3,
            "{check}"
        );
    }
}
