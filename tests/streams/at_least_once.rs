//! Tests that without transactions, a failure may duplicate records but never loses any.

use ottla::streams::prelude::*;
use ottla::streams::{RunningStreams, TaskRole};
use ottla_client_core::ProducerRecord;
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, COUNTS, Fixture, TEXTS, assert_contains, start_and_wait, wait_for_error,
};

fn at_least_once(kafka: &Fixture, topology: impl FnOnce(&Topology)) -> Streams {
    kafka
        .streams(topology)
        .property("processing.guarantee", "at_least_once")
}

#[tokio::test]
async fn a_changelog_never_gets_ahead_of_the_results() {
    let kafka = Fixture::new(1).await;
    kafka
        .create("firsts", 1, &[("max.message.bytes", "200")])
        .await;

    let firsts = |app: &Topology| {
        let seen = app.store::<String, bool>("seen");
        let firsts = app
            .stream(TEXTS)
            .process("firsts", &seen, |cx, seen, word, _| {
                if seen.get(cx, &word)?.is_none() {
                    seen.put(cx, &word, &true)?;
                    cx.forward((), word.repeat(300));
                }
                Ok(())
            });
        firsts.to(Topic::new("firsts"));
    };

    kafka.say("a").await;
    let app = at_least_once(&kafka, firsts)
        .start()
        .await
        .expect("started");
    wait_until_async("the refusal", async || {
        app.error().is_some() || app.counters().processed == 1
    })
    .await;
    assert_contains(
        &app.stop()
            .await
            .expect_err("a has not been passed")
            .to_string(),
        "max.message.bytes is 200",
    );

    kafka.configure("firsts", "max.message.bytes", "1000").await;
    let _app = start_and_wait(at_least_once(&kafka, firsts)).await;
    assert_eq!(kafka.texts("firsts", 1).await, ["a".repeat(300)]);
}

fn final_counts(app: &Topology) {
    let counts = app
        .stream(TEXTS)
        .group_by_key()
        .window(Tumbling::of(10.millis()))
        .count("counts")
        .when_closed();
    counts
        .changes()
        .flat_map(|count| count)
        .key_by_with_key(|window, _| window.key)
        .to(COUNTS);
}

#[tokio::test]
async fn a_window_that_was_open_at_the_last_commit_keeps_its_records() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(at_least_once(&kafka, final_counts)).await;
    kafka.send_words_at(&app, &[("a", 1), ("a", 2)]).await;
    let earlier = kafka.committed().await;
    kafka.send_words_at(&app, &[("a", 3), ("b", 100)]).await;
    app.stop().await.expect("stopped");
    // Rewind the offsets to simulate a crash just before the last step of a commit.
    kafka
        .admin
        .alter_group_offsets("app", &earlier)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    at_least_once(&kafka, final_counts)
        .clean_up()
        .expect("deleted");

    let app = start_and_wait(at_least_once(&kafka, final_counts)).await;
    wait_until_async("the repeated records", async || {
        app.counters().processed == 2
    })
    .await;
    assert_eq!(kafka.counts(1).await, "a3 a4");
}

#[tokio::test]
async fn a_standby_keeps_a_window_until_its_end_is_committed() {
    let kafka = Fixture::new(1).await;
    let instance = || at_least_once(&kafka, final_counts).property("num.standby.replicas", 1);
    let first = start_and_wait(instance()).await;
    kafka.send_words_at(&first, &[("a", 1), ("a", 2)]).await;
    let second = start_and_wait(instance()).await;

    // Simulate changelog records that the first process wrote for a commit it never finished.
    let key = [&b"b"[..], &100_i64.to_be_bytes(), &[0; 4]].concat();
    let row = ProducerRecord {
        topic: "app-counts-changelog",
        key: Some(&key),
        value: Some(&[0; 8]),
        ..Default::default()
    };
    kafka.send([row]).await;

    let has_followed = |app: &RunningStreams| {
        app.tasks()
            .iter()
            .any(|task| task.role == TaskRole::Standby && task.inputs[0].offset == 3)
    };
    wait_until_async("the standby", async || has_followed(&second)).await;
    first.stop().await.expect("stopped");
    kafka.send_words_at(&second, &[("a", 3), ("b", 100)]).await;
    assert_eq!(kafka.counts(1).await, "a3");
}

#[tokio::test]
async fn a_session_is_not_deleted_before_the_one_that_has_merged_it_is_logged() {
    let kafka = Fixture::new(1).await;
    let streams = |limit: usize| {
        let sessions = |app: &Topology| {
            let sessions = app
                .stream(TEXTS)
                .group_by_key()
                .sessions(Sessions::with_gap(10.millis()));
            sessions.fold(
                "counts",
                String::new(),
                |row, _| *row += &"x".repeat(400),
                |row, other| *row += &other,
            );
        };
        at_least_once(&kafka, sessions).property("topic.max.message.bytes", limit)
    };

    let app = start_and_wait(streams(1000)).await;
    kafka.send_words_at(&app, &[("a", 1), ("a", 2)]).await;

    let bytes = Some(&b"a"[..]);
    kafka
        .send([ProducerRecord {
            topic: "words",
            key: bytes,
            value: bytes,
            timestamp: Some(3),
            ..Default::default()
        }])
        .await;
    assert_contains(&wait_for_error(&app).await, "too large");

    kafka
        .configure(CHANGELOG, "max.message.bytes", "2000")
        .await;
    let app = start_and_wait(streams(2000)).await;
    wait_until_async("the repeated record", async || {
        app.counters().processed == 1
    })
    .await;

    let sessions = app
        .store::<String, String>("counts")
        .expect("restored")
        .all_windows(..)
        .expect("sessions");
    assert_eq!(
        sessions
            .map(|session| session.expect("read").value.len())
            .collect::<Vec<_>>(),
        [1200]
    );
}
