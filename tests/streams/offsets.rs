//! Tests an application's start position in partitions without a committed offset.

use std::time::Duration;

use ottla::streams::RunningStreams;
use ottla::streams::prelude::*;
use ottla_client_core::consumer::ConsumerGroupMetadata;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord, TopicPartition};
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, Fixture, WORDS, assert_contains, run_until_error, start_and_wait, word_count,
};
use crate::group::count_by_key;
use crate::topics::grow;

const GUARANTEES: [&str; 2] = ["exactly_once_v2", "at_least_once"];

async fn fixture_with_output(partitions: i32) -> Fixture {
    let kafka = Fixture::new(partitions).await;
    kafka.create("out", 1, &[]).await;
    kafka
}

fn copy(app: &Topology) {
    app.stream(WORDS).to(Topic::new("out"));
}

fn streams_from_latest(kafka: &Fixture, topology: impl FnOnce(&Topology)) -> Streams {
    kafka
        .streams(topology)
        .property("auto.offset.reset", "latest")
}

async fn send_to_partition(kafka: &Fixture, partition: i32, word: &str) {
    kafka
        .send([ProducerRecord {
            topic: "words",
            partition: Some(partition),
            value: Some(word.as_bytes()),
            ..Default::default()
        }])
        .await;
}

async fn await_offsets(kafka: &Fixture, count: usize) {
    wait_until_async("the first offsets", async || {
        kafka.committed().await.len() == count
    })
    .await;
}

/// Deletes the group, which is also what brokers do once all its offsets have expired.
async fn delete_group(kafka: &Fixture) {
    wait_until_async("the deletion", async || {
        kafka
            .admin
            .delete_groups(&["app".to_owned()])
            .await
            .values()
            .all(Result::is_ok)
    })
    .await;
}

fn warnings(app: &RunningStreams) -> String {
    app.tasks()
        .into_iter()
        .flat_map(|task| task.warnings)
        .collect()
}

#[tokio::test]
async fn without_the_groups_offsets_each_record_still_counts_once() {
    for (guarantee, reset) in GUARANTEES.into_iter().zip(["earliest", "latest"]) {
        let kafka = Fixture::new(1).await;
        let streams = || {
            kafka
                .streams(word_count)
                .property("processing.guarantee", guarantee)
                .property("auto.offset.reset", reset)
        };
        let app = start_and_wait(streams()).await;
        kafka.say("a a").await;
        kafka.counts(2).await;
        app.stop().await.expect("stopped");
        delete_group(&kafka).await;
        kafka.say("b").await;

        assert_contains(
            &run_until_error(streams().property("auto.offset.reset", "none")).await,
            "no committed offset for words-0",
        );
        let app = start_and_wait(streams()).await;
        assert_contains(
            &warnings(&app),
            "at this process's copy of them: words-0 at 2",
        );
        kafka.say("c").await;
        assert_eq!(kafka.counts(4).await, "a1 a2 b1 c1", "{reset}");
    }
}

#[tokio::test]
async fn without_the_groups_offsets_a_program_without_state_starts_over_and_says_so() {
    let kafka = fixture_with_output(1).await;
    let app = start_and_wait(kafka.streams(copy)).await;
    kafka.say("a").await;
    kafka.texts("out", 1).await;
    app.stop().await.expect("stopped");
    delete_group(&kafka).await;
    kafka.say("b").await;
    let app = start_and_wait(kafka.streams(copy)).await;
    assert_contains(
        &warnings(&app),
        "resuming from words-0 at 0. This process had committed words-0 at 1",
    );
    assert_eq!(kafka.texts("out", 3).await, ["a", "a", "b"]);
}

#[tokio::test]
async fn an_application_whose_internal_topics_are_gone_too_starts_over() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(word_count)).await;
    kafka.say("a").await;
    kafka.counts(1).await;
    app.stop().await.expect("stopped");
    delete_group(&kafka).await;
    for topic in [CHANGELOG, "app-counts-repartition"] {
        kafka.delete(topic).await;
    }
    let _app = start_and_wait(kafka.streams(word_count)).await;
    assert_eq!(kafka.counts(2).await, "a1 a1");
}

#[tokio::test]
async fn a_program_that_gets_its_first_store_starts_over_when_its_group_is_deleted() {
    let kafka = fixture_with_output(1).await;
    let app = start_and_wait(kafka.streams(copy)).await;
    kafka.say("a").await;
    kafka.texts("out", 1).await;
    app.stop().await.expect("stopped");
    delete_group(&kafka).await;
    kafka.say("b").await;
    let _app = start_and_wait(kafka.streams(word_count)).await;
    assert_eq!(kafka.counts(2).await, "a1 b1");
}

#[tokio::test]
async fn a_task_that_has_state_and_finds_its_offsets_nowhere_says_so() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(count_by_key)).await;
    kafka.say("a").await;
    kafka.counts(1).await;
    assert_eq!(warnings(&app), "");
    app.stop().await.expect("stopped");
    delete_group(&kafka).await;
    kafka.streams(count_by_key).clean_up().expect("deleted");
    assert_contains(
        &warnings(&start_and_wait(kafka.streams(count_by_key)).await),
        "has state but no committed offset",
    );
}

#[tokio::test]
async fn latest_skips_nothing_of_a_partition_that_was_added_while_the_application_was_down() {
    for guarantee in GUARANTEES {
        let kafka = fixture_with_output(1).await;
        let streams =
            || streams_from_latest(&kafka, copy).property("processing.guarantee", guarantee);
        kafka.say("old").await;
        let app = start_and_wait(streams()).await;
        await_offsets(&kafka, 1).await;
        app.stop().await.expect("stopped");
        streams().clean_up().expect("deleted");
        grow(&kafka, "words").await;
        send_to_partition(&kafka, 1, "new").await;
        let _app = start_and_wait(streams()).await;
        send_to_partition(&kafka, 1, "newer").await;
        await_offsets(&kafka, 2).await;
        assert_eq!(kafka.texts("out", 2).await, ["new", "newer"], "{guarantee}");
    }
}

#[tokio::test]
async fn the_copy_of_the_offsets_also_tells_which_partitions_were_added() {
    fn copy_with_store(app: &Topology) {
        app.stream(Topic::<String, String>::new("known"))
            .group_by_key()
            .count("seen");
        copy(app);
    }

    let kafka = fixture_with_output(1).await;
    kafka.create("known", 1, &[]).await;
    let app = start_and_wait(streams_from_latest(&kafka, copy_with_store)).await;
    wait_until_async("the first offset", async || {
        kafka
            .committed()
            .await
            .contains_key(&TopicPartition::new("words", 0))
    })
    .await;

    app.stop().await.expect("stopped");
    delete_group(&kafka).await;
    grow(&kafka, "words").await;
    send_to_partition(&kafka, 1, "new").await;
    let _app = start_and_wait(streams_from_latest(&kafka, copy_with_store)).await;
    send_to_partition(&kafka, 1, "newer").await;
    assert_eq!(kafka.texts("out", 2).await, ["new", "newer"]);
}

#[tokio::test]
async fn latest_skips_nothing_of_an_input_that_was_created_again_while_the_application_was_down() {
    let kafka = fixture_with_output(1).await;
    let app = start_and_wait(streams_from_latest(&kafka, copy)).await;
    await_offsets(&kafka, 1).await;
    app.stop().await.expect("stopped");
    kafka.delete("words").await;
    wait_until_async("the end of the offsets", async || {
        kafka.committed().await.is_empty()
    })
    .await;
    kafka.create("words", 1, &[]).await;
    kafka.say("new").await;
    let _app = start_and_wait(streams_from_latest(&kafka, copy)).await;
    assert_eq!(kafka.texts("out", 1).await, ["new"]);
}

#[tokio::test]
async fn a_partition_behind_the_offsets_of_another_program_counts_as_added() {
    let kafka = fixture_with_output(2).await;
    let offsets = [(TopicPartition::new("words", 0), 0.into())].into();
    kafka
        .admin
        .alter_group_offsets("app", &offsets)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    send_to_partition(&kafka, 1, "new").await;
    let _app = start_and_wait(streams_from_latest(&kafka, copy)).await;
    assert_eq!(kafka.texts("out", 1).await, ["new"]);
}

#[tokio::test]
async fn reset_to_latest_applies_to_a_partition_whose_task_starts_after_the_others() {
    let kafka = fixture_with_output(2).await;
    send_to_partition(&kafka, 1, "old").await;
    let app = start_and_wait(streams_from_latest(&kafka, copy)).await;
    await_offsets(&kafka, 2).await;
    app.stop().await.expect("stopped");
    // Recreate the offsets that a second instance sees during the application's first start.
    let mut offsets = kafka.committed().await;
    offsets.remove(&TopicPartition::new("words", 1));
    delete_group(&kafka).await;
    kafka
        .admin
        .alter_group_offsets("app", &offsets)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    kafka.streams(copy).clean_up().expect("deleted");

    let _app = start_and_wait(streams_from_latest(&kafka, copy)).await;
    send_to_partition(&kafka, 1, "new").await;
    assert_eq!(kafka.texts("out", 1).await, ["new"]);
}

#[tokio::test]
async fn latest_skips_nothing_of_a_topic_that_is_created_while_the_application_runs() {
    let kafka = fixture_with_output(1).await;
    kafka.create("in-1", 1, &[]).await;
    kafka.send_words_to("in-1", "old").await;
    let streams = streams_from_latest(&kafka, |app| {
        app.stream(Topic::<(), String>::pattern("in-.*"))
            .to(Topic::new("out"))
    });
    // Refresh metadata rarely, so that the record is written before its partition is discovered.
    let _app = start_and_wait(streams.property("metadata.max.age.ms", 2000)).await;
    kafka.create("in-2", 1, &[]).await;
    kafka.send_words_to("in-2", "new").await;
    assert_eq!(kafka.texts("out", 1).await, ["new"]);

    kafka.delete("in-1").await;
    kafka.create("in-1", 1, &[]).await;
    kafka.send_words_to("in-1", "again").await;
    assert_eq!(kafka.texts("out", 2).await, ["new", "again"]);
}

#[tokio::test]
async fn a_change_of_topology_keeps_a_first_offset_whose_transaction_is_still_open() {
    let kafka = fixture_with_output(1).await;
    kafka.create("more", 1, &[]).await;
    let app = start_and_wait(kafka.streams(copy)).await;
    kafka.send_words_at(&app, &[("old", 1)]).await;
    app.stop().await.expect("stopped");

    wait_until_async("the offset", async || {
        kafka
            .committed()
            .await
            .values()
            .any(|committed| committed.offset == 1)
    })
    .await;

    let offsets = kafka.committed().await;
    let partitions = Vec::from_iter(offsets.keys().cloned());
    wait_until_async("no offset", async || {
        drop(kafka.admin.delete_group_offsets("app", &partitions).await);
        kafka.committed().await.is_empty()
    })
    .await;

    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", kafka.broker.address());
    let slow = Producer::connect(
        &config
            .property("transactional.id", "slow")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    slow.init_transactions().await.expect("started");
    slow.begin_transaction().expect("begun");
    slow.send_offsets_to_transaction(&offsets, &ConsumerGroupMetadata::new("app"))
        .await
        .expect("sent");

    let copy_both = |app: &Topology| {
        copy(app);
        app.stream(Topic::<String, String>::new("more"))
            .to(Topic::new("out"));
    };
    let commit_late = async {
        // This delay only exposes a bug. A correct implementation passes with any delay.
        tokio::time::sleep(Duration::from_secs(1)).await;
        slow.commit_transaction().await.expect("committed");
    };
    let (_app, ()) = tokio::join!(start_and_wait(kafka.streams(copy_both)), commit_late);
    kafka.say("new").await;
    assert_eq!(kafka.texts("out", 2).await, ["old", "new"]);
}
