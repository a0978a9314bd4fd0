//! Tests of copying offsets from one group to another.

use std::process::Stdio;
use std::time::{Duration, Instant};

use ottla_wire::protocol::compression::Compression;
use test_support::broker::Broker;

use super::{UNLIMITED_RETENTION, commit, committed, copy, json, write};
use crate::tools::{assert_fails, call_at, run_ok};

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_copied_from_one_group_to_another() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    let dir = tempfile::tempdir().unwrap();
    let copy = |words: &str| copy(dir.path(), &broker, words);

    let mut connection = broker.connect();
    for (topic, offset) in [("t", 3), ("u", 4)] {
        connection.create_topic_with(topic, 1, &[UNLIMITED_RETENTION]);
        write(&mut connection, (topic, 0), 0..10, 10, Compression::None);
        commit(&broker, "billing", topic, offset).await;
    }

    let offsets = async |group: &str| {
        (
            committed(&broker, group, "t").await,
            committed(&broker, group, "u").await,
        )
    };
    run_ok(copy("--from-group billing --to-group new --dry-run")).await;
    assert_eq!(offsets("new").await, (None, None));

    run_ok(copy("t --from-group billing --to-group new")).await;
    assert_eq!(offsets("new").await, (Some(3), None));
    commit(&broker, "new", "t", 9).await;
    assert_fails(
        copy("--from-group billing --to-group new"),
        "already has an offset for t-0",
    )
    .await;
    assert_fails(
        copy("--from-group biling --to-group new"),
        "did you mean 'billing'?",
    )
    .await;

    run_ok(copy(
        "--from-group billing --to-group new --overwrite-offsets",
    ))
    .await;
    assert_eq!(offsets("new").await, (Some(3), Some(4)));

    run_ok(call_at(&broker, "kafka-consumer-groups|--reset-offsets|--group=reset|--topic=u|--from-group=billing|--execute")).await;
    assert_eq!(offsets("reset").await, (None, Some(4)));

    let mut member = call_at(
        &broker,
        "kafka-console-consumer|--topic=t|--group=billing|--command-property=enable.auto.commit=false",
    );
    let _member = member
        .command
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let began = Instant::now();
    while !run_ok(call_at(
        &broker,
        "kafka-consumer-groups|--describe|--group=billing|--state",
    ))
    .await
    .contains("Stable")
    {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "the member does not join"
        );
    }

    assert_fails(
        copy("--from-group new --to-group billing"),
        "it is active in the target; stop its member first",
    )
    .await;
    assert_fails(copy("t v --group billing"), "it is active in the target").await;

    run_ok(copy("t v --all-groups")).await;
    assert_eq!(
        (
            committed(&broker, "billing", "v").await,
            committed(&broker, "new", "v").await
        ),
        (None, Some(3))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_skips_the_records_of_others_only_on_request() {
    let source = Broker::start();
    let target = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let copy = |words: &str| {
        copy(
            dir.path(),
            &source,
            &format!("{words} --to-bootstrap-server {}", target.address),
        )
    };

    let mut connection = source.connect();
    connection.create_topic_with("t", 1, &[UNLIMITED_RETENTION]);
    write(&mut connection, ("t", 0), 0..10, 10, Compression::None);
    commit(&source, "g", "t", 3).await;
    run_ok(copy("t")).await;

    // The producers move to the target before the last records are copied.
    write(&mut connection, ("t", 0), 10..12, 10, Compression::None);
    write(
        &mut target.connect(),
        ("t", 0),
        100..140,
        10,
        Compression::None,
    );

    commit(&source, "g", "t", 12).await;
    for words in ["t --append", "t"] {
        let result = json(copy(words)).await;
        assert!(
            result["groupsLeftOut"]["g"]
                .as_str()
                .unwrap()
                .contains("could skip records"),
            "{result}"
        );
        assert_eq!(committed(&target, "g", "t").await, Some(3));
    }

    let result = json(copy("t --group g")).await;
    assert!(
        result["warnings"][0]
            .as_str()
            .unwrap()
            .contains("skips the records"),
        "{result}"
    );
    assert_eq!(committed(&target, "g", "t").await, Some(52));
}
