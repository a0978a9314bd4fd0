//! Tests that a record which a topic rejects is reported and does not affect other records.

use std::time::{SystemTime, UNIX_EPOCH};

use ottla::streams::RunningStreams;
use ottla::streams::prelude::*;
use ottla_client_core::ProducerRecord;
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, Fixture, TEXTS, WORDS, assert_contains, run_until_error, start_and_wait, word_count,
};

const GUARANTEES: [&str; 2] = ["exactly_once_v2", "at_least_once"];
const MAX_AHEAD: &str = "message.timestamp.after.max.ms";
const DAY_MS: i64 = 86_400_000;

fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock")
        .as_millis() as i64
}

/// Writes words with timestamps. Each word is its own key, except `keyless`, which has none.
async fn send_timestamped(kafka: &Fixture, words: &[(&str, i64)]) {
    let records = words.iter().map(|(word, time)| {
        let value = Some(word.as_bytes());
        ProducerRecord {
            topic: "words",
            key: value.filter(|_| *word != "keyless"),
            value,
            timestamp: Some(*time),
            ..Default::default()
        }
    });
    kafka.send(records).await;
}

async fn fixture_with_any_timestamp() -> Fixture {
    let kafka = Fixture::new(1).await;
    kafka
        .configure("words", MAX_AHEAD, &i64::MAX.to_string())
        .await;
    kafka
}

async fn await_commit(app: &RunningStreams, processed: u64) {
    wait_until_async("the commit", async || {
        app.error().is_some() || app.counters().processed == processed
    })
    .await;
    assert_eq!(app.error(), None);
}

fn copy(app: &Topology) {
    app.stream(Topic::<Option<String>, String>::new("words"))
        .to(Topic::new("out"));
}

#[tokio::test]
async fn internal_topics_accept_any_timestamp() {
    let kafka = fixture_with_any_timestamp().await;
    kafka
        .configure("counts", MAX_AHEAD, &i64::MAX.to_string())
        .await;
    send_timestamped(
        &kafka,
        &[("a", now_ms()), ("b", now_ms() + DAY_MS), ("a", now_ms())],
    )
    .await;
    let _app = start_and_wait(kafka.streams(word_count)).await;
    assert_eq!(kafka.counts(3).await, "a1 a2 b1");

    // The limit can be reimposed later, for example if the topic is recreated.
    let kafka = fixture_with_any_timestamp().await;
    let app =
        start_and_wait(kafka.streams(|app| drop(app.stream(TEXTS).group_by_key().count("counts"))))
            .await;
    kafka.say("a").await;
    await_commit(&app, 1).await;
    kafka.configure(CHANGELOG, MAX_AHEAD, "1000").await;
    send_timestamped(&kafka, &[("b", now_ms() + DAY_MS)]).await;
    await_commit(&app, 2).await;
    assert_eq!(kafka.read(CHANGELOG, 2).await.len(), 2);
}

#[tokio::test]
async fn a_changelog_that_must_keep_its_limit_loses_no_record() {
    let kafka = fixture_with_any_timestamp().await;
    send_timestamped(&kafka, &[("a", now_ms() + DAY_MS)]).await;
    let streams = kafka.streams(|app| drop(app.stream(TEXTS).group_by_key().count("counts")));
    let streams = streams
        .property(format!("topic.{MAX_AHEAD}"), 60_000)
        .property("production.exception.handler", "resume");
    assert_contains(
        &run_until_error(streams).await,
        "cannot write to app-counts-changelog for the record at offset 0 of words-0",
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn each_topic_limit_reports_the_source_record_to_the_error_handler() {
    let large = "x".repeat(2000);
    let cases = [
        ((MAX_AHEAD, "3600000"), ("ahead", now_ms() + DAY_MS)),
        (
            ("message.timestamp.before.max.ms", "3600000"),
            ("behind", now_ms() - DAY_MS),
        ),
        (("cleanup.policy", "compact"), ("keyless", now_ms())),
        (("max.message.bytes", "1000"), (large.as_str(), now_ms())),
    ];

    for (guarantee, (config, odd)) in GUARANTEES
        .into_iter()
        .flat_map(|guarantee| cases.map(|case| (guarantee, case)))
    {
        let kafka = fixture_with_any_timestamp().await;
        kafka.create("out", 1, &[config]).await;
        kafka.create("dead", 1, &[]).await;
        send_timestamped(&kafka, &[odd, ("a", now_ms()), odd, ("b", now_ms())]).await;
        let streams = || {
            kafka
                .streams(copy)
                .property("processing.guarantee", guarantee)
        };
        let error = run_until_error(streams()).await;
        assert_contains(
            &error,
            "cannot write the result of the record at offset 0 of words-0",
        );
        assert_contains(&error, config.0);

        let skipping = streams().property("production.exception.handler", "resume");
        let app =
            start_and_wait(skipping.property("errors.dead.letter.queue.topic.name", "dead")).await;
        await_commit(&app, 4).await;
        assert_eq!(
            kafka.texts("out", 2).await,
            ["a", "b"],
            "{guarantee} {config:?}"
        );
        assert_eq!(kafka.texts("dead", 2).await, [odd.0, odd.0]);
        assert_eq!(app.counters().unwritten, 2);
    }
}

#[tokio::test]
async fn a_broker_side_rejection_loses_no_other_record() {
    for guarantee in GUARANTEES {
        let kafka = Fixture::new(1).await;
        kafka.create("out", 1, &[]).await;
        kafka.create("dead", 1, &[]).await;

        // The results are unique, so that reprocessing could not reproduce them.
        let unique = |app: &Topology| {
            let words = app.stream(Topic::<Option<String>, String>::new("words"));
            words
                .map(|word| format!("{word} {:?}", std::time::Instant::now()))
                .to(Topic::new("out"));
        };
        let streams = kafka
            .streams(unique)
            .property("processing.guarantee", guarantee)
            .property("batch.size", 2000);
        let streams = streams
            .property("production.exception.handler", "resume")
            .property("errors.dead.letter.queue.topic.name", "dead");
        let app = start_and_wait(streams).await;

        kafka.say("0").await;
        await_commit(&app, 1).await;

        // The application has read the topic's configs by now.
        kafka.configure("out", "cleanup.policy", "compact").await;
        let words = Vec::from_iter((1..=2000).map(|at| {
            if at % 10 == 3 {
                "keyless".to_owned()
            } else {
                at.to_string()
            }
        }));

        send_timestamped(
            &kafka,
            &Vec::from_iter(words.iter().map(|word| (word.as_str(), now_ms()))),
        )
        .await;
        await_commit(&app, 2001).await;

        assert_eq!(app.counters().unwritten, 200, "{guarantee}");
        assert_eq!(kafka.read("dead", 200).await.len(), 200, "{guarantee}");

        let written = kafka.texts("out", 1801).await;
        let mut written = Vec::from_iter(
            written
                .iter()
                .filter_map(|text| text.split(' ').next()?.parse::<i32>().ok()),
        );
        if guarantee == "at_least_once" {
            written.sort();
        }

        assert_eq!(
            written,
            Vec::from_iter((0..=2000).filter(|at| at % 10 != 3)),
            "{guarantee}"
        );
    }
}

#[tokio::test]
async fn a_failing_dynamic_output_topic_does_not_affect_the_others() {
    for guarantee in GUARANTEES {
        let kafka = Fixture::new(1).await;
        for topic in ["out-0", "out-1", "out-2", "dead"] {
            kafka.create(topic, 1, &[]).await;
        }
        let route = |app: &Topology| {
            let words = app.stream(Topic::<Option<String>, String>::new("words"));
            words.route(|word| {
                Topic::named(format!("out-{}", word.parse::<i32>().unwrap_or(1) % 4))
            });
        };
        let streams = kafka
            .streams(route)
            .property("processing.guarantee", guarantee);
        let streams = streams
            .property("production.exception.handler", "resume")
            .property("errors.dead.letter.queue.topic.name", "dead");
        let app = start_and_wait(streams).await;
        kafka.say("0 1 2").await;
        await_commit(&app, 3).await;

        kafka.configure("out-1", "cleanup.policy", "compact").await;
        send_timestamped(
            &kafka,
            &["4", "5", "keyless", "3", "7", "8", "9"].map(|word| (word, now_ms())),
        )
        .await;
        await_commit(&app, 10).await;
        assert_eq!(
            kafka.texts("out-0", 3).await,
            ["0", "4", "8"],
            "{guarantee}"
        );
        let mut compacted = kafka.texts("out-1", 3).await;
        let mut dead = kafka.texts("dead", 3).await;
        compacted.sort();
        dead.sort();
        assert_eq!(
            (compacted.join(" "), dead.join(" ")),
            ("1 5 9".into(), "3 7 keyless".into()),
            "{guarantee}"
        );

        kafka.delete("out-2").await;
        kafka.say("6").await;
        await_commit(&app, 11).await;
        assert_eq!(kafka.texts("dead", 4).await[3..], ["6"], "{guarantee}");
        assert!(!kafka.topics().await.contains(&"out-2".to_owned()));
    }
}

#[tokio::test]
async fn the_broker_judges_the_size_of_compressed_results() {
    for guarantee in GUARANTEES {
        let kafka = Fixture::new(1).await;
        kafka
            .create("out", 1, &[("max.message.bytes", "1000")])
            .await;
        kafka.say("1 5000 900000 2 900000 900000 3").await;

        let long = |app: &Topology| {
            app.stream(WORDS)
                .map(|size| "x".repeat(size.parse().unwrap_or(0)))
                .to(Topic::new("out"))
        };
        let streams = kafka
            .streams(long)
            .property("processing.guarantee", guarantee)
            .property("compression.type", "lz4");
        let app = start_and_wait(streams.on_error(Stage::Production, |failure| {
            match (failure.record.topic(), failure.record.offset()) {
                ("words", 2 | 4 | 5) => Response::Resume,
                _ => Response::Fail,
            }
        }))
        .await;
        await_commit(&app, 7).await;
        assert_eq!(
            Vec::from_iter(kafka.texts("out", 4).await.iter().map(String::len)),
            [1, 5000, 2, 3],
            "{guarantee}"
        );
    }
}
