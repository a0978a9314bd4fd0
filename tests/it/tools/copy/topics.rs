//! Tests the records that `ottla copy` writes to a topic, and which targets it rejects.

use std::time::{Duration, Instant};

use ottla_wire::protocol::batch::Record;
use ottla_wire::protocol::compression::Compression;
use serde_json::json;
use test_support::broker::Broker;
use test_support::call::call;

use super::{
    UNLIMITED_RETENTION, assert_has, commit, committed, configs, copy, json, read, trim, write,
};
use crate::broker::transactions::Producer;
use crate::tools::{assert_fails, call_at, run_ok};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn committed_records_arrive_with_their_configs_and_groups() {
    let source = Broker::start();
    let target = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let mut connection = source.connect();
    let mut transactions = source.connect();

    connection.create_topic_with(
        "t",
        2,
        &[
            UNLIMITED_RETENTION,
            ("leader.replication.throttled.replicas", "0:1"),
            ("segment.ms", "777000"),
        ],
    );

    write(&mut connection, ("t", 0), 0..10, 10, Compression::Gzip);
    let mut producer = Producer::new(&mut transactions, "p", true);
    for (value, commits) in [("aborted", false), ("committed", true), ("aborted", false)] {
        producer.send("t", 0, value);
        producer.finish(commits);
    }

    producer.send("t", 0, "open");
    for (at, compression) in (0..).zip([
        Compression::None,
        Compression::Lz4,
        Compression::Snappy,
        Compression::Zstd,
    ]) {
        write(
            &mut connection,
            ("t", 1),
            at * 100..at * 100 + 100,
            1000,
            compression,
        );
    }

    // The source has 10 records, then a record and a marker per transaction. Its log start offset
    // is inside the first batch.
    let groups = [
        ("gone", 1, 0),
        ("inside", 6, 2),
        ("at-aborted", 10, 6),
        ("at-marker", 13, 7),
        ("beyond", 17, 7),
    ];

    for (group, offset, _) in groups {
        commit(&source, group, "t", offset).await;
    }

    trim(dir.path(), &source, "t", 4).await;
    let other = format!("--to-bootstrap-server {}", target.address);
    let run = |words: &str| copy(dir.path(), &source, words);

    let plan = json(run(&format!("t {other} --dry-run"))).await;
    assert_eq!(
        (&plan["planned"]["maxRecords"], &plan["target"]["created"]),
        (&json!(412), &json!(true))
    );
    assert_eq!(
        plan["configsLeftOut"],
        json!({"leader.replication.throttled.replicas": "it names the source's brokers"})
    );
    assert!(
        plan["warnings"][0]
            .as_str()
            .unwrap()
            .contains("open transaction in 1 partition"),
        "{plan}"
    );
    assert_eq!(
        run_ok(call_at(&target, "kafka-topics|--list|--exclude-internal"))
            .await
            .trim(),
        ""
    );
    assert!(!dir.path().join("ottla").exists());

    assert_eq!(
        json(run(&format!("t {other}"))).await["copied"]["records"],
        407
    );

    run_ok(run("t --to-file t.ottla")).await;

    // A size limit below the source's batch size forces the copy to split batches.
    run_ok(copy(
        dir.path(),
        &target,
        "--from-file t.ottla restored --config max.message.bytes=20000",
    ))
    .await;

    let wanted = |connection: &mut _| -> Vec<Record> {
        read(connection, "t", 0, 4)
            .into_iter()
            .filter(|record| record.value.as_deref() != Some(&b"aborted"[..]))
            .collect()
    };

    for name in ["t", "restored"] {
        assert_has(
            &mut target.connect(),
            name,
            0,
            &wanted(&mut connection)[..7],
        );
        assert_has(
            &mut target.connect(),
            name,
            1,
            &read(&mut connection, "t", 1, 0),
        );

        let configs = configs(&target, name).await;
        assert!(
            configs.contains("segment.ms=777000") && !configs.contains("throttled"),
            "{configs}"
        );

        for (group, _, translated) in groups {
            assert_eq!(
                committed(&target, group, name).await,
                Some(translated),
                "{group} in {name}"
            );
        }
    }

    // The next run copies only new records, and advances the group offsets that it set earlier.
    producer.finish(true);
    while connection.fetch("t", 0, 16).last_stable_offset < 18 {}
    write(&mut connection, ("t", 0), 10..15, 10, Compression::None);
    commit(&source, "inside", "t", 20).await;
    commit(&target, "gone", "t", 3).await;

    let result = json(run(&format!("t {other}"))).await;
    assert_eq!(result["copied"]["records"], 6);
    assert!(
        result["groupsLeftOut"]["gone"]
            .as_str()
            .unwrap()
            .contains("offsets of its own"),
        "{result}"
    );
    assert_has(&mut target.connect(), "t", 0, &wanted(&mut connection));

    for (group, offset) in [
        ("inside", 10),
        ("at-aborted", 6),
        ("beyond", 8),
        ("gone", 3),
    ] {
        assert_eq!(
            committed(&target, group, "t").await,
            Some(offset),
            "{group}"
        );
    }

    assert_fails(
        run(&format!("t {other} --group gone")),
        "--overwrite-offsets replaces them",
    )
    .await;
    assert_eq!(
        json(run(&format!("t {other} --group gone --overwrite-offsets"))).await["copied"]["records"],
        0
    );
    assert_eq!(committed(&target, "gone", "t").await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_gaps_are_closed_and_append_times_preserved() {
    let broker = Broker::start_with(&["--ephemeral", "--override", "log.cleaner.backoff.ms=20"]);
    let dir = tempfile::tempdir().unwrap();

    let mut connection = broker.connect();
    let eager = [("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    connection.create_topic_with(
        "t",
        1,
        &[
            ("cleanup.policy", "compact"),
            ("message.timestamp.type", "LogAppendTime"),
            eager[0],
            eager[1],
        ],
    );

    write(&mut connection, ("t", 0), 0..22, 10, Compression::Lz4);
    commit(&broker, "g", "t", 3).await;

    let began = Instant::now();
    while read(&mut connection, "t", 0, 0)[0].offset == 0 {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "nothing is compacted"
        );
        write(&mut connection, ("t", 0), 3..4, 10, Compression::None);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    // Copy to a file first, to get a source that the log cleaner cannot change.
    run_ok(copy(dir.path(), &broker, "t --to-file t.ottla")).await;
    let words = "--from-file t.ottla u --all-groups --config min.compaction.lag.ms=1d";
    assert_eq!(
        json(copy(dir.path(), &broker, words)).await["temporaryConfigs"],
        json!({"message.timestamp.type": "CreateTime"})
    );

    let (kept, copied) = (
        read(&mut connection, "t", 0, 0),
        read(&mut connection, "u", 0, 0),
    );
    assert_eq!(
        kept[..2]
            .iter()
            .map(|record| record.offset)
            .collect::<Vec<_>>(),
        [15, 16]
    );
    assert_eq!(
        copied[..2],
        [
            Record {
                offset: 0,
                ..kept[0].clone()
            },
            Record {
                offset: 1,
                ..kept[1].clone()
            }
        ]
    );

    assert!(
        copied
            .iter()
            .any(|record| record.value.is_none() && record.timestamp == kept[0].timestamp),
        "the tombstone"
    );
    assert_eq!(committed(&broker, "g", "u").await, Some(0));
    assert!(
        configs(&broker, "u")
            .await
            .contains("message.timestamp.type=LogAppendTime")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_target_that_would_harm_records_is_refused() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();

    let mut connection = broker.connect();
    for (topic, partitions, config) in [
        ("t", 1, UNLIMITED_RETENTION),
        ("wide", 2, UNLIMITED_RETENTION),
        ("used", 1, UNLIMITED_RETENTION),
        ("short", 1, ("retention.ms", "60000")),
    ] {
        connection.create_topic_with(topic, partitions, &[config]);
    }

    connection.create_topic_with(
        "stamping",
        1,
        &[
            UNLIMITED_RETENTION,
            ("message.timestamp.type", "LogAppendTime"),
        ],
    );

    for topic in ["t", "used", "stamping"] {
        write(&mut connection, (topic, 0), 0..5, 2000, Compression::None);
    }

    commit(&broker, "g", "t", 2).await;
    let topics = run_ok(call_at(&broker, "kafka-topics|--list|--exclude-internal")).await;

    let copy = |words: &str| copy(dir.path(), &broker, words);
    for (words, cause) in [
        (
            &*format!(
                "t --to-bootstrap-server localhost:{}",
                broker.address.port()
            ),
            "is the source itself",
        ),
        ("tt new", "did you mean 't'?"),
        ("t wide", "has 2 partitions, and the source 1"),
        ("wide short", "--partitions 2"),
        ("t used", "has no journal of a copy from this source"),
        ("t stamping --append", "would replace the times"),
        ("t short", "will delete the oldest records, from 2020-09-13"),
        (
            "t new --config retention.ms=7d",
            "add --config retention.ms=-1",
        ),
        (
            "t new --config retention.bytes=1k",
            "add --config retention.bytes=-1",
        ),
        (
            "t new --config cleanup.policy=compact",
            "only the last record of each key",
        ),
        ("t new --config retention=1", "cannot create topic 'new'"),
        ("t new --replication-factor 2", "cannot create topic 'new'"),
        (
            "t used --append --config retention.ms=1",
            "exists with a different retention.ms",
        ),
        ("t new --group nobody", "has no offsets for topic 't'"),
        (
            "t new --journal-dir /dev/null/journals",
            "cannot write into",
        ),
    ] {
        assert_fails(copy(words), cause).await;
    }

    for words in [
        "",
        "t",
        "t u v",
        "t u/v",
        "t __consumer_offsets",
        "t --to-file f --append",
        "t u --overwrite",
        "--from-group g",
    ] {
        assert_eq!(
            copy(format!("{words} --quiet").trim())
                .output()
                .await
                .status
                .code(),
            Some(2),
            "{words}"
        );
    }

    let profiles = |call: test_support::call::Call| {
        call.variable("KAFKA_CONFIG_DIR", &dir.path().display().to_string())
    };
    let stored = json!({"profiles": {"safe": {"properties": {"bootstrap.servers": broker.address.to_string()}, "readOnly": true}}});
    std::fs::write(dir.path().join("profiles.json"), stored.to_string()).unwrap();
    for words in ["t new --to-profile safe", "t new"] {
        assert_fails(profiles(copy(words)), "profile 'safe' is read-only").await;
    }

    run_ok(profiles(
        call("ottla copy t --profile safe --to-file t.ottla").within(dir.path()),
    ))
    .await;
    assert_eq!(
        run_ok(call_at(&broker, "kafka-topics|--list|--exclude-internal")).await,
        topics
    );

    assert_fails(
        copy("t small --config max.message.bytes=1000"),
        "the record at offset 0 of partition 0 needs",
    )
    .await;

    // Within a cluster, group offsets are copied only on request, shifted past existing records.
    run_ok(copy("t used --append")).await;
    assert_eq!(committed(&broker, "g", "used").await, None);
    run_ok(copy("t used --all-groups")).await;
    assert_eq!(
        (
            committed(&broker, "g", "used").await,
            read(&mut connection, "used", 0, 0).len()
        ),
        (Some(7), 10)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_target_gets_no_login_of_the_source() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    broker
        .connect()
        .create_topic_with("t", 1, &[UNLIMITED_RETENTION]);

    let stored = json!({"profiles": {"login": {"properties": {"security.protocol": "SSL"}}}});
    std::fs::write(dir.path().join("profiles.json"), stored.to_string()).unwrap();

    // The source's own file overrides the profile. The target would fail with TLS.
    std::fs::write(
        dir.path().join("plain.properties"),
        "security.protocol=PLAINTEXT\n",
    )
    .unwrap();

    let run = |words: &str| {
        copy(
            dir.path(),
            &broker,
            &format!("t u --dry-run --command-config plain.properties {words}"),
        )
        .variable("KAFKA_CONFIG_DIR", &dir.path().display().to_string())
        .variable("KAFKA_PROFILE", "login")
    };

    let plan = run_ok(run(&format!("--to-bootstrap-server {}", broker.address))).await;
    assert!(
        plan.contains(&format!("topic 'u' at {}", broker.address)),
        "{plan}"
    );
    assert_fails(run("--to-profile login"), "profile 'login' has no address").await;
}

#[tokio::test]
async fn requests_and_batches_keep_the_targets_max_request_size() {
    // The target closes the connection at a larger request, as Azure Event Hubs does.
    let source = Broker::start();
    let target = Broker::with_properties(&["socket.request.max.bytes=20000"]);
    let dir = tempfile::tempdir().unwrap();
    let file = format!(
        "bootstrap.servers={}\nmax.request.size=20000",
        target.address
    );
    std::fs::write(dir.path().join("target.properties"), file).unwrap();

    let mut from = source.connect();
    from.create_topic_with("t", 6, &[UNLIMITED_RETENTION]);
    for partition in 0..6 {
        let count = if partition == 0 { 60 } else { 8 };
        write(
            &mut from,
            ("t", partition),
            0..count,
            1000,
            Compression::None,
        );
    }
    let run = || {
        copy(
            dir.path(),
            &source,
            "t t --to-command-config target.properties --yes",
        )
    };

    run_ok(run()).await;

    for partition in 0..6 {
        let expected = read(&mut from, "t", partition, 0);
        assert_has(&mut target.connect(), "t", partition, &expected);
    }

    write(&mut from, ("t", 0), 0..1, 30_000, Compression::None);
    let refused = run().output().await;
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains("max.request.size"),
        "{said}"
    );
}
