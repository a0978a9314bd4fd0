//! Tests running a topology without a consumer group, as push queries do.

use std::collections::BTreeMap;

use ottla::streams::prelude::*;
use ottla_client_core::admin::{ListGroupsFilter, NewPartitions};
use tokio::sync::mpsc;

use crate::fixture::{Fixture, WORDS, assert_contains, run_until_error, start_and_wait};

#[tokio::test]
async fn it_repartitions_in_memory_stops_at_the_end_and_leaves_nothing() {
    let kafka = Fixture::new(3).await;
    kafka.say("a bb c dd eee f").await;

    let (sender, mut results) = mpsc::unbounded_channel();
    let by_length = |app: &Topology| {
        let counts = app
            .stream(WORDS)
            .group_by(|word| word.len() as i32)
            .count("lengths");
        counts
            .changes()
            .for_each(move |length, count, _| sender.send((length, count)).expect("a receiver"));
    };

    let app = kafka
        .streams(by_length)
        .until_end()
        .property("statestore.memory.max.bytes", 1)
        .start()
        .await
        .expect("started");
    app.ended().await.expect("the end");

    let mut results = Vec::from_iter(std::iter::from_fn(|| results.try_recv().ok()));
    results.sort();
    assert_eq!(
        results,
        [(1, 1), (1, 2), (1, 3), (2, 1), (2, 2), (3, 1)]
            .map(|(length, count)| (length, Some(count)))
    );
    assert_eq!(kafka.topics().await, ["counts", "words"]);
    assert!(
        kafka
            .admin
            .list_groups(&ListGroupsFilter::default())
            .await
            .expect("listed")
            .groups
            .is_empty()
    );
    assert_eq!(
        std::fs::read_dir(kafka.state.path().join("without a group/ottla-1"))
            .expect("a folder")
            .count(),
        1,
        "only the lock"
    );
}

#[tokio::test]
async fn it_starts_at_the_latest_record_pauses_and_finds_new_partitions() {
    let kafka = Fixture::new(1).await;
    kafka.say("old").await;
    let (sender, mut words) = mpsc::unbounded_channel();
    let streams = kafka
        .streams(|app| {
            app.stream(WORDS)
                .for_each(move |(), word, _| drop(sender.send(word)))
        })
        .without_group();
    let quick = streams
        .property("metadata.max.age.ms", 20)
        .property("repartition.purge.interval.ms", 20);
    let app = start_and_wait(quick.property("auto.offset.reset", "latest")).await;
    app.pause();
    kafka.say("new").await;
    kafka.read("words", 2).await;
    assert!(words.is_empty());
    app.resume();
    assert_eq!(words.recv().await.as_deref(), Some("new"));

    let more = [(
        "words".to_owned(),
        NewPartitions {
            total_count: 2,
            assignments: None,
        },
    )];
    kafka
        .admin
        .create_partitions(&more.into(), false)
        .await
        .into_values()
        .for_each(|grown| grown.expect("grown"));
    kafka
        .send([ottla_client_core::ProducerRecord {
            topic: "words",
            partition: Some(1),
            value: Some(b"there"),
            ..Default::default()
        }])
        .await;
    assert_eq!(words.recv().await.as_deref(), Some("there"));

    let missing = kafka
        .streams(|app| {
            app.stream(Topic::<(), String>::new("nowhere"))
                .for_each(|(), _, _| {})
        })
        .without_group();
    assert_contains(
        &run_until_error(missing).await,
        "the topic nowhere does not exist",
    );
}

/// Counts the keys of `other` together with the values of `words`, and returns the last counts.
async fn merged_counts(kafka: &Fixture, max_task_idle_ms: u32) -> Vec<i64> {
    let (sender, mut results) = mpsc::unbounded_channel();
    let merged = |app: &Topology| {
        let words = app
            .stream(WORDS)
            .key_by(String::clone)
            .repartition("by-word");
        let counts = words
            .merge(&app.stream(Topic::new("other")))
            .group_by_key()
            .count("counts");
        counts
            .changes()
            .for_each(move |word, count, _| sender.send((word, count)).expect("a receiver"));
    };

    let app = kafka
        .streams(merged)
        .until_end()
        .property("max.task.idle.ms", max_task_idle_ms)
        .start()
        .await
        .expect("started");
    app.ended().await.expect("the end");
    BTreeMap::from_iter(std::iter::from_fn(|| results.try_recv().ok()))
        .into_values()
        .flatten()
        .collect()
}

#[tokio::test]
async fn it_does_not_end_while_a_task_waits_with_records_in_memory() {
    let kafka = Fixture::new(1).await;
    kafka.create("other", 1, &[]).await;
    kafka.say("a a b").await;
    assert_eq!(merged_counts(&kafka, 500).await, [2, 1]);
}

#[tokio::test]
async fn a_repartitioned_key_meets_the_same_key_of_a_merged_topic() {
    let kafka = Fixture::new(3).await;
    kafka.create("other", 3, &[]).await;
    for topic in ["words", "other"] {
        kafka.send_words_to(topic, "a b c d e f").await;
    }
    assert_eq!(merged_counts(&kafka, 0).await, [2; 6]);
}

#[tokio::test]
async fn a_stream_does_not_overtake_a_table_that_is_repartitioned_in_memory() {
    let kafka = Fixture::new(3).await;
    kafka.create("other", 3, &[]).await;
    let words = Vec::from_iter((0..3000).map(|number| format!("w{number}")));
    kafka.say(&words.join(" ")).await;

    // Wait, so that every stream record is newer than all table rows.
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    kafka.send_words_to("other", &words[2990..].join(" ")).await;

    let (sender, mut results) = mpsc::unbounded_channel();
    let joined = |app: &Topology| {
        let rows = app
            .stream(WORDS)
            .key_by(String::clone)
            .repartition("by-word")
            .to_table("rows");
        let found = app.stream(Topic::<String, String>::new("other")).left_join(
            "lookup",
            &rows,
            |_, row| row.is_some(),
        );
        found.for_each(move |_, is_found, _| sender.send(is_found).expect("a receiver"));
    };

    kafka
        .streams(joined)
        .until_end()
        .start()
        .await
        .expect("started")
        .ended()
        .await
        .expect("the end");
    assert_eq!(
        Vec::from_iter(std::iter::from_fn(|| results.try_recv().ok())),
        [true; 10]
    );
}
