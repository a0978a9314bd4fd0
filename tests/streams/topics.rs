//! Tests with topics that are missing, truncated, expanded or recreated.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla::streams::prelude::*;
use ottla_client_core::admin::NewPartitions;
use ottla_client_core::consumer::ConsumerGroupMetadata;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord, TopicPartition};
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, Fixture, WORDS, assert_contains, run_until_error, start_and_wait, wait_for_error,
    word_count,
};
use crate::group::count_by_key;
use crate::proxy::{Fault, broker_behind_proxy};

pub(crate) async fn grow(kafka: &Fixture, topic: &str) {
    let more = [(
        topic.to_owned(),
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
}

/// Copies `words` to `out`. A record sets the first flag, then blocks until the second is set.
fn gated_copy() -> (impl FnOnce(&Topology), Arc<AtomicBool>, Arc<AtomicBool>) {
    let entered = Arc::new(AtomicBool::new(false));
    let gate = Arc::new(AtomicBool::new(false));
    let hold = (Arc::clone(&entered), Arc::clone(&gate));
    let copy = move |app: &Topology| {
        let held = app.stream(WORDS).filter(move |_| {
            hold.0.store(true, Ordering::SeqCst);
            while !hold.1.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(5));
            }
            true
        });
        held.to(Topic::new("out"));
    };
    (copy, entered, gate)
}

#[tokio::test]
async fn a_missing_input_stops_the_application_with_its_name_in_the_error() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(count_by_key)).await;
    kafka.delete("words").await;
    assert_contains(&wait_for_error(&app).await, "words");
    assert_contains(
        &run_until_error(kafka.streams(count_by_key)).await,
        "Create them",
    );
}

#[tokio::test]
async fn a_recreated_input_is_read_from_its_start() {
    let kafka = Fixture::new(1).await;
    // The application waits two heartbeat intervals for a missing topic.
    let _app = start_and_wait(
        kafka
            .streams(count_by_key)
            .property("group.streams.heartbeat.interval.ms", 5000),
    )
    .await;
    kafka.say("a a").await;
    kafka.counts(2).await;
    kafka.delete("words").await;
    kafka.create("words", 1, &[]).await;
    kafka.say("a b b").await;
    assert_eq!(kafka.counts(5).await, "a1 a2 a3 b1 b2");
}

#[tokio::test]
async fn a_late_commit_skips_no_record_of_a_recreated_topic() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;
    let (copy, entered, gate) = gated_copy();
    gate.store(true, Ordering::SeqCst);
    let app = start_and_wait(
        kafka
            .streams(copy)
            .property("group.streams.heartbeat.interval.ms", 5000),
    )
    .await;
    kafka.send_words_at(&app, &[("old", 1)]).await;

    // The committed offset becomes visible only after the transaction marker is written.
    wait_until_async("the offset", async || !kafka.committed().await.is_empty()).await;
    let offsets = kafka.committed().await;
    [&gate, &entered]
        .into_iter()
        .for_each(|flag| flag.store(false, Ordering::SeqCst));
    kafka.say("old").await;
    wait_until_async("the closure", async || entered.load(Ordering::SeqCst)).await;
    kafka.delete("words").await;
    wait_until_async("the end of the offsets", async || {
        kafka.committed().await.is_empty()
    })
    .await;
    kafka.create("words", 1, &[]).await;
    kafka.say("a b c").await;

    // Simulate a slow commit by the application itself.
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", kafka.broker.address());
    let late = Producer::connect(
        &config
            .property("transactional.id", "late")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    late.init_transactions().await.expect("started");
    late.begin_transaction().expect("begun");
    late.send_offsets_to_transaction(&offsets, &ConsumerGroupMetadata::new("app"))
        .await
        .expect("sent");

    late.commit_transaction().await.expect("committed");

    gate.store(true, Ordering::SeqCst);
    wait_until_async("the last record", async || {
        kafka.texts("out", 1).await.concat().ends_with('c')
    })
    .await;
    assert_eq!(
        kafka
            .texts("out", 1)
            .await
            .concat()
            .trim_start_matches("old"),
        "abc"
    );
}

#[tokio::test]
async fn a_store_is_emptied_when_its_changelog_is_deleted() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(count_by_key)).await;
    kafka.say("a").await;
    kafka.counts(1).await;
    let count = || {
        app.store::<String, i64>("counts")
            .and_then(|rows| rows.get(&"a".into()))
    };
    // Wait for the row first, because the store is also empty before the commit is applied.
    wait_until_async("the row", async || count() == Ok(Some(1))).await;
    kafka.delete(CHANGELOG).await;
    wait_until_async("an empty store", async || count() == Ok(None)).await;
    kafka.say("a").await;
    assert_eq!(kafka.counts(2).await, "a1 a1");
}

#[tokio::test]
async fn a_grown_input_gets_more_tasks_unless_state_is_partitioned_by_it() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;
    let counts = start_and_wait(kafka.streams(count_by_key)).await;
    let copy = Streams::new("copy", |app| app.stream(WORDS).to(Topic::new("out")));
    let _copy = start_and_wait(
        copy.bootstrap(kafka.broker.address())
            .property("state.dir", kafka.state.path().display()),
    )
    .await;
    grow(&kafka, "words").await;

    kafka
        .send([ProducerRecord {
            topic: "words",
            partition: Some(1),
            value: Some(b"new"),
            ..Default::default()
        }])
        .await;
    assert_eq!(kafka.texts("out", 1).await, ["new"]);
    assert_contains(
        &wait_for_error(&counts).await,
        "If an input topic has grown",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grown_input_keeps_the_state_behind_a_repartition() {
    let kafka = Fixture::new(1).await;
    let first = start_and_wait(kafka.streams(word_count)).await;
    let second = start_and_wait(kafka.streams(word_count).property("num.stream.threads", 2)).await;
    kafka.say("a").await;
    assert_eq!(kafka.counts(1).await, "a1");

    grow(&kafka, "words").await;
    let say_in = async |partition| {
        let record = ProducerRecord {
            topic: "words",
            partition: Some(partition),
            value: Some(b"a"),
            ..Default::default()
        };
        kafka.send([record]).await;
    };
    say_in(1).await;
    assert_eq!(kafka.counts(2).await, "a1 a2");
    assert_eq!((first.error(), second.error()), (None, None));

    // A new process joins the group as it now is, both with other members and without.
    let third = start_and_wait(kafka.streams(word_count)).await;
    for app in [first, second, third] {
        app.stop().await.expect("stopped");
    }
    let _fourth = start_and_wait(kafka.streams(word_count)).await;
    say_in(0).await;
    say_in(1).await;
    assert_eq!(kafka.counts(4).await, "a1 a2 a3 a4");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grown_input_is_recognized_behind_an_unexpected_error() {
    let fault = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&fault)), 1).await;
    let _app = start_and_wait(kafka.streams(word_count)).await;
    kafka.say("a").await;
    assert_eq!(kafka.counts(1).await, "a1");

    *fault.lock().expect("a lock") = Fault::PartitionStatus;
    grow(&kafka, "words").await;
    let record = ProducerRecord {
        topic: "words",
        partition: Some(1),
        value: Some(b"a"),
        ..Default::default()
    };
    kafka.send([record]).await;
    assert_eq!(kafka.counts(2).await, "a1 a2");
}

#[tokio::test]
async fn latest_skips_nothing_of_a_partition_that_is_added_while_the_application_runs() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;
    kafka.say("old").await;
    // Block the processing thread, so that the record is written before its task is opened.
    let (copy, entered, gate) = gated_copy();
    let _app = start_and_wait(kafka.streams(copy).property("auto.offset.reset", "latest")).await;
    kafka.say("first").await;
    wait_until_async("the closure", async || entered.load(Ordering::SeqCst)).await;
    grow(&kafka, "words").await;
    kafka
        .send([ProducerRecord {
            topic: "words",
            partition: Some(1),
            value: Some(b"new"),
            ..Default::default()
        }])
        .await;
    gate.store(true, Ordering::SeqCst);
    assert_eq!(kafka.texts("out", 2).await, ["first", "new"]);
}

#[tokio::test]
async fn an_offset_out_of_range_is_reset_only_as_the_properties_allow() {
    let kafka = Fixture::new(1).await;
    kafka.say("old").await;

    // The start position chosen by `latest` is committed before any record arrives.
    let app = start_and_wait(
        kafka
            .streams(count_by_key)
            .property("auto.offset.reset", "latest"),
    )
    .await;

    let committed = async || {
        kafka
            .admin
            .list_group_offsets("app", None, true)
            .await
            .expect("listed")
            .into_values()
            .flatten()
            .flatten()
            .next()
    };

    wait_until_async("the commit", async || {
        committed()
            .await
            .is_some_and(|committed| committed.offset == 1)
    })
    .await;
    app.stop().await.expect("stopped");

    kafka.say("gone kept").await;
    kafka
        .admin
        .delete_records(&BTreeMap::from([(TopicPartition::new("words", 0), 2)]))
        .await;

    let error = run_until_error(
        kafka
            .streams(count_by_key)
            .property("auto.offset.reset", "none"),
    )
    .await;
    assert_contains(
        &error,
        "the committed offset 1 of words-0 is outside its offsets 2 to 3",
    );

    let _app = start_and_wait(kafka.streams(count_by_key)).await;
    assert_eq!(kafka.counts(1).await, "kept1");
}

#[tokio::test]
async fn an_input_whose_log_was_truncated_goes_on_where_it_was_cut() {
    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let kafka = Fixture::new(1).await;
        let streams = || {
            kafka
                .streams(count_by_key)
                .property("processing.guarantee", guarantee)
        };
        let app = start_and_wait(streams()).await;
        kafka.send_words_at(&app, &[("a", 1), ("a", 2)]).await;
        app.stop().await.expect("stopped");
        // Simulate three more records from that leader being processed and then lost to truncation.
        let mut offsets = kafka.committed().await;
        offsets
            .values_mut()
            .for_each(|committed| committed.offset += 3);
        kafka
            .admin
            .alter_group_offsets("app", &offsets)
            .await
            .into_values()
            .for_each(|set| set.expect("set"));

        let error = run_until_error(streams().property("auto.offset.reset", "none")).await;
        assert_contains(
            &error,
            "the log of words-0 was truncated to 2, below the committed offset 5",
        );
        let _app = start_and_wait(streams()).await;
        kafka.say("b").await;
        assert_eq!(kafka.counts(3).await, "a1 a2 b1", "{guarantee}");
    }
}
