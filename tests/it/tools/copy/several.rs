//! Tests copying several topics at once, and copying a time range.

use std::fs;

use ottla_wire::protocol::compression::Compression;
use test_support::broker::Broker;
use test_support::call::Call;

use super::{
    OLD_TIMESTAMP_MS, UNLIMITED_RETENTION, assert_has, commit, committed, copy, json, read, write,
};
use crate::broker::transactions::Producer;
use crate::tools::{assert_fails, call_at, run_ok};

/// Asserts a usage error, which has a second line that points to `--help`.
async fn assert_usage_error(mut call: Call, words: &str) {
    let output = call.output().await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains(words),
        "not '{words}': {said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn several_topics_go_to_a_cluster_or_a_folder_after_all_are_checked() {
    let source = Broker::start();
    let target = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let from = |words: &str| copy(dir.path(), &source, words);
    let into = |words: &str| copy(dir.path(), &target, words);
    let to_target =
        |words: &str| from(&format!("{words} --to-bootstrap-server {}", target.address));
    let mut reader = source.connect();
    let mut checker = target.connect();
    for (topic, count) in [("shop.a", 3), ("shop.b", 4), ("shop.c", 5), ("other", 6)] {
        reader.create_topic_with(topic, 1, &[UNLIMITED_RETENTION]);
        write(&mut reader, (topic, 0), 0..count, 10, Compression::None);
    }
    commit(&source, "g", "shop.a", 2).await;
    commit(&source, "g", "shop.b", 3).await;
    checker.create_topic("shop.c", 2);

    assert_fails(
        to_target("--include shop.*"),
        "topic 'shop.c' has 2 partitions, and the source 1",
    )
    .await;
    assert_fails(
        to_target("--include shop.* --exclude shop.a,shop.b"),
        "; --exclude shop.c copies only the others",
    )
    .await;
    assert_fails(
        to_target("--include shop"),
        "has no topic to copy; --include must match a whole name",
    )
    .await;
    assert_fails(
        to_target("shop.a,other --group h"),
        "group 'h' has no offsets for these topics",
    )
    .await;
    assert_usage_error(
        from("shop.a,shop.b"),
        "the target of several topics is missing",
    )
    .await;
    assert_usage_error(
        from("shop.a,shop.b --to-file f"),
        "for several, use --to-dir",
    )
    .await;
    assert_eq!(
        run_ok(call_at(&target, "kafka-topics|--list|--exclude-internal")).await,
        "shop.c\n"
    );

    let said = run_ok(to_target("--include shop.* --exclude .*c")).await;
    assert!(
        said.contains("\nshop.b: copied 4 records")
            && said.contains("\nCopied 7 records")
            && said.ends_with("of 2 topics.\n"),
        "{said}"
    );
    for (topic, offset) in [("shop.a", 2), ("shop.b", 3)] {
        assert_has(&mut checker, topic, 0, &read(&mut reader, topic, 0, 0));
        assert_eq!(committed(&target, "g", topic).await, Some(offset));
    }

    assert_fails(
        from("shop.a,other --to-dir backup"),
        "'backup' is not a folder",
    )
    .await;
    fs::create_dir(dir.path().join("backup")).unwrap();
    write(&mut reader, ("shop.a", 0), 3..5, 10, Compression::None);
    run_ok(from("shop.a,other --to-dir backup --group g")).await;
    // The restore continues the copy of the first topic.
    let restored = json(into("--from-dir backup")).await;
    assert_eq!(
        [
            &restored["topics"][0]["copied"]["records"],
            &restored["topics"][1]["copied"]["records"]
        ],
        [6, 2]
    );
    for topic in ["shop.a", "other"] {
        assert_has(&mut checker, topic, 0, &read(&mut reader, topic, 0, 0));
    }
    fs::copy(
        dir.path().join("backup/other.ottla"),
        dir.path().join("backup/twin.ottla"),
    )
    .unwrap();
    assert_fails(
        into("--from-dir backup"),
        "twin.ottla is a copy of topic 'other'",
    )
    .await;
    assert_eq!(
        json(into("other --from-dir backup --dry-run")).await["topics"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_range_selects_contiguous_offsets() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let copy = |words: &str| copy(dir.path(), &broker, words);
    let range = |words: &str, from: i64, to: i64| {
        copy(&format!(
            "{words} --from {} --to {}",
            OLD_TIMESTAMP_MS + from,
            OLD_TIMESTAMP_MS + to
        ))
    };
    let mut connection = broker.connect();
    connection.create_topic_with("t", 2, &[UNLIMITED_RETENTION]);
    write(&mut connection, ("t", 0), 0..10, 10, Compression::None);
    write(&mut connection, ("t", 0), 10..20, 10, Compression::Lz4);
    write(&mut connection, ("t", 1), 0..2, 10, Compression::None);
    commit(&broker, "g", "t", 7).await;
    let all = read(&mut connection, "t", 0, 0);

    run_ok(copy("t --to-file whole")).await;
    run_ok(range("t --to-file part", 5, 15)).await;
    run_ok(copy("--from-file part of-part")).await;
    run_ok(range("--from-file whole of-whole", 5, 15)).await;
    assert_eq!(
        json(range("t of-topic --group g", 5, 15)).await["time"]["to"],
        OLD_TIMESTAMP_MS + 15
    );
    for topic in ["of-part", "of-whole", "of-topic"] {
        assert_has(&mut connection, topic, 0, &all[5..15]);
        assert_has(&mut connection, topic, 1, &[]);
    }
    assert_eq!(committed(&broker, "g", "of-topic").await, Some(2));

    assert_fails(
        range("t of-topic", 5, 12),
        "--to ends partition 0 at offset 12, but it was copied up to 15",
    )
    .await;
    assert_fails(
        range("t of-topic", 3, 15),
        "lacks offsets 3 to 4 of partition 0",
    )
    .await;
    assert_fails(
        range("t --to-file part", 3, 15),
        "part begins partition 0 at offset 5",
    )
    .await;
    assert_usage_error(range("t new", 9, 8), "swap them").await;
    // A relative time such as -2h resolves to a later instant on the next run.
    assert!(
        json(range("t of-topic", 17, 19)).await["warnings"][0]
            .as_str()
            .unwrap()
            .contains("before --from")
    );
    assert_has(&mut connection, "of-topic", 0, &all[5..19]);

    write(&mut connection, ("t", 0), 6..8, 10, Compression::None);
    assert!(
        json(range("t late --dry-run", 5, 15)).await["warnings"][0]
            .as_str()
            .unwrap()
            .contains("at least 2 records")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_range_ignores_transaction_markers() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[UNLIMITED_RETENTION]);
    let mut producer = Producer::new(&mut connection, "p", true);

    // Each transaction waits for the previous marker, so only the last marker can be delayed.
    for number in 0..6 {
        producer.send_built("t", 0, &|mut builder| {
            builder
                .append(
                    OLD_TIMESTAMP_MS + number,
                    None,
                    Some(number.to_string().as_bytes()),
                    &[],
                )
                .unwrap();
            builder.finish().unwrap()
        });
        producer.finish(true);
    }

    let from = format!("--from {}", OLD_TIMESTAMP_MS + 2);
    let to = format!("--to {}", OLD_TIMESTAMP_MS + 4);
    run_ok(copy(dir.path(), &broker, &format!("t part {from} {to}"))).await;

    for words in [
        "part --from-beginning --exit-at-end".to_owned(),
        format!("t {from} {to}"),
        format!("t --tail 2 {to}"),
    ] {
        assert_eq!(
            run_ok(call_at(
                &broker,
                &format!("kafka-console-consumer --quiet --topic {words}")
            ))
            .await,
            "2\n3\n",
            "{words}"
        );
    }
}
