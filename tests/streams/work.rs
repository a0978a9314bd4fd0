//! Tests of a Streams application's normal operation.

use std::time::Duration;

use ottla::streams::prelude::*;
use ottla::streams::{StreamsPool, StreamsState};
use ottla_client_core::ProducerRecord;
use ottla_client_core::admin::OffsetSpec;
use test_support::wait::wait_until_async;

use crate::fixture::{
    Fixture, TEXTS, WORDS, assert_contains, run_until_error, start_and_wait, word_count,
};

const OUT: Topic<(), String> = Topic::new("out");

#[tokio::test]
async fn counts_go_on_after_a_restart_with_either_guarantee() {
    let kafka = Fixture::new(2).await;
    let streams = |guarantee| {
        kafka
            .streams(word_count)
            .property("processing.guarantee", guarantee)
            .property("num.stream.threads", 2)
    };

    for (round, guarantee) in ["exactly_once_v2", "at_least_once", "exactly_once_v2"]
        .into_iter()
        .enumerate()
    {
        let app = start_and_wait(streams(guarantee)).await;
        kafka.say("a d a").await;
        kafka.counts(3 * (round + 1)).await;
        app.stop().await.expect("stopped");
        assert_eq!(
            (app.state(), app.counters().processed),
            (StreamsState::Stopped, 6)
        );
    }

    assert_eq!(kafka.counts(9).await, "a1 a2 a3 a4 a5 a6 d1 d2 d3");
    assert_eq!(
        kafka.topics().await,
        [
            "app-counts-changelog",
            "app-counts-repartition",
            "counts",
            "words"
        ]
    );
}

#[tokio::test]
async fn processed_records_of_a_repartition_topic_are_deleted() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(
        kafka
            .streams(word_count)
            .property("repartition.purge.interval.ms", 20),
    )
    .await;
    kafka.say("a b c").await;
    wait_until_async("the purge", async || {
        kafka
            .offset("app-counts-repartition", 0, OffsetSpec::Earliest)
            .await
            >= 3
    })
    .await;

    assert_eq!(kafka.counts(3).await, "a1 b1 c1");
    assert_eq!(kafka.offset("words", 0, OffsetSpec::Earliest).await, 0);
    wait_until_async("no lag", async || {
        app.lag() == 0 && app.tasks().iter().all(|task| task.stream_time.is_some())
    })
    .await;
}

#[tokio::test]
async fn backlogs_of_several_topics_are_taken_in_the_order_of_their_timestamps() {
    let kafka = Fixture::new(1).await;
    for topic in ["other", "empty", "out"] {
        kafka.create(topic, 1, &[]).await;
    }

    let numbers: Vec<String> = (0..3000).map(|number| number.to_string()).collect();

    // Use long runs from one topic, so that the other topic's fetch responses stay buffered.
    let topic = |number: usize| {
        if (number / 700).is_multiple_of(2) {
            "words"
        } else {
            "other"
        }
    };

    for (time, chunk) in numbers
        .chunks(100)
        .enumerate()
        .map(|(at, chunk)| (at * 100, chunk))
    {
        let record = |(time, text): (usize, &'_ String)| (topic(time), time as i64, text.clone());
        let records: Vec<_> = (time..).zip(chunk).map(record).collect();
        kafka
            .send(records.iter().map(|(topic, time, text)| ProducerRecord {
                topic,
                timestamp: Some(*time),
                value: Some(text.as_bytes()),
                ..Default::default()
            }))
            .await;
    }

    let merged = |app: &Topology| {
        app.stream(WORDS)
            .merge(&app.stream(Topic::new("other")))
            .merge(&app.stream(Topic::new("empty")))
            .to(OUT)
    };

    // Each fetch returns one batch, and a fetch of the empty topic would block for minutes.
    let streams = kafka
        .streams(merged)
        .property("max.partition.fetch.bytes", 1)
        .property("fetch.max.wait.ms", 600_000);
    let _app = start_and_wait(streams).await;
    assert_eq!(kafka.texts("out", numbers.len()).await, numbers);
}

#[tokio::test]
async fn a_record_does_not_overtake_a_row_that_was_written_while_the_task_was_not_reading() {
    let kafka = Fixture::new(1).await;
    for topic in ["known", "out"] {
        kafka.create(topic, 1, &[]).await;
    }

    let joined = |app: &Topology| {
        let known = app.table(Topic::<String, String>::new("known"));
        let found = app.stream(TEXTS).left_join("joined", &known, |word, row| {
            format!("{word} {}", row.is_some())
        });
        found.to(Topic::new("out"));
    };

    let app = start_and_wait(kafka.streams(joined)).await;

    // Warm up the task, so that it processes records in larger batches.
    kafka.say(&"x ".repeat(100)).await;
    kafka.read("out", 100).await;
    app.pause();

    for (topic, word) in [("known", "a"), ("known", "b"), ("words", "b")] {
        kafka.send_words_to(topic, word).await;
        // The table's first response is still buffered, so the reader fetches only the stream.
        tokio::time::sleep(Duration::from_millis(150)).await;
    }

    app.resume();
    assert_eq!(kafka.texts("out", 101).await[100], "b true");
}

#[tokio::test]
async fn a_global_table_is_complete_before_the_first_record_and_stays_up_to_date() {
    let kafka = Fixture::new(1).await;
    kafka.create("known", 3, &[]).await;
    kafka.create("out", 1, &[]).await;
    kafka.say("a b c x").await;
    kafka.send_words_to("known", "a b c").await;
    let joined = |app: &Topology| {
        let known = app.global_table(Topic::<String, String>::new("known"), "known");
        app.stream(WORDS)
            .join_global(
                &known,
                |(), word| Some(word.clone()),
                |_, known| known.to_uppercase(),
            )
            .to(OUT);
    };
    let streams = || {
        kafka
            .streams(joined)
            .property("statestore.memory.max.bytes", 1)
    };
    let app = start_and_wait(streams()).await;
    assert_eq!(kafka.texts("out", 3).await, ["A", "B", "C"]);
    kafka.send_words_to("known", "x").await;
    wait_until_async("the new row", async || {
        app.store::<String, String>("known")
            .and_then(|rows| rows.get(&"x".into()))
            == Ok(Some("x".into()))
    })
    .await;
    app.stop().await.expect("stopped");

    assert!(kafka.file("global").exists());
    kafka.say("x a").await;
    let app = start_and_wait(streams()).await;
    assert_eq!(kafka.texts("out", 5).await, ["A", "B", "C", "X", "A"]);
    app.stop().await.expect("stopped");
    assert_eq!(app.counters().processed, 2, "the table came from its file");
}

#[tokio::test]
async fn results_of_asynchronous_calls_keep_their_order_and_a_stop_waits_for_them() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;

    let (begun, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
    let slow = |app: &Topology| {
        let call = move |word: String| {
            begun.send(()).ok();
            async move {
                tokio::time::sleep(Duration::from_millis(word.parse().expect("a number"))).await;
                Ok::<_, BoxError>(word)
            }
        };
        app.stream(WORDS).map_async(4, call).to(OUT);
    };

    kafka.say("150 1 60").await;
    let app = start_and_wait(kafka.streams(slow)).await;
    for _ in 0..3 {
        has_begun.recv().await;
    }

    app.stop().await.expect("stopped");
    assert_eq!(kafka.texts("out", 3).await, ["150", "1", "60"]);
}

#[tokio::test]
async fn applications_in_a_pool_read_one_topic_independently() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;

    let properties = [
        ("bootstrap.servers", kafka.broker.address()),
        ("state.dir", &kafka.state.path().display().to_string()),
    ];
    let pool = StreamsPool::connect(properties, 1)
        .await
        .expect("connected");
    let copy = |number: usize| {
        let streams = Streams::new(format!("copy-{number}"), |app| {
            app.stream(WORDS)
                .map(move |word| format!("{word}{number}"))
                .to(OUT)
        });
        streams.pool(&pool).property("fetch.max.wait.ms", 600_000)
    };

    let mut apps = Vec::new();
    for number in 0..4 {
        apps.push(start_and_wait(copy(number)).await);
    }

    kafka.say("a").await;
    kafka.read("out", 4).await;

    // Stopping one application must not close resources that the others use.
    apps.remove(0).stop().await.expect("stopped");
    kafka.say("b").await;
    let mut copies = kafka.texts("out", 7).await;
    copies.sort();
    assert_eq!(copies, ["a0", "a1", "a2", "a3", "b1", "b2", "b3"]);
    assert_contains(
        &run_until_error(copy(9).property("request.timeout.ms", 1)).await,
        "request.timeout.ms belongs to the connections",
    );
}

#[tokio::test]
async fn a_quiet_task_keeps_committing_so_that_its_offsets_do_not_expire() {
    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let kafka = Fixture::new(1).await;
        let streams = kafka
            .streams(word_count)
            .property("processing.guarantee", guarantee);
        let _app = start_and_wait(streams.property("max.poll.interval.ms", 500)).await;
        wait_until_async("the offsets of both tasks", async || {
            kafka.committed().await.len() == 2
        })
        .await;
        let written = async || {
            kafka
                .offset("__consumer_offsets", 0, OffsetSpec::Latest)
                .await
        };
        // More records than the commit in progress can still write.
        let enough = written().await + 2;
        wait_until_async("the next commit", async || written().await >= enough).await;
    }
}

#[tokio::test]
async fn a_short_run_without_records_commits_its_offsets_again() {
    let kafka = Fixture::new(1).await;
    let streams = || {
        let streams = kafka.streams(|app| {
            drop(
                app.stream(WORDS)
                    .group_by(|word| word.clone())
                    .count("counts"),
            )
        });
        streams
            .property("processing.guarantee", "at_least_once")
            .property("repartition.purge.interval.ms", 50)
    };

    let app = start_and_wait(streams()).await;
    kafka.say("a").await;
    wait_until_async("the commit of both tasks", async || {
        app.counters().processed == 2
    })
    .await;
    app.stop().await.expect("stopped");

    // Strip the offset metadata, which only the application's own commits add.
    let bare = kafka
        .committed()
        .await
        .into_iter()
        .map(|(partition, committed)| (partition, committed.offset.into()))
        .collect();
    kafka
        .admin
        .alter_group_offsets("app", &bare)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));

    let _app = start_and_wait(streams()).await;
    wait_until_async("the next commit", async || {
        kafka
            .committed()
            .await
            .values()
            .all(|committed| !committed.metadata.is_empty())
    })
    .await;
}
