//! Tests a new application version against the previous version's internal topics.

use std::time::Duration;

use ottla::streams::StreamsState;
use ottla::streams::prelude::*;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::consumer::ConsumerGroupMetadata;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord, TopicPartition};
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, COUNTS, Fixture, TEXTS, WORDS, assert_contains, run_until_error, start_and_wait,
    word_count,
};
use crate::group::count_by_key;

const REPARTITION: &str = "app-counts-repartition";

async fn startup_error(streams: Streams) -> String {
    streams
        .start()
        .await
        .expect("started")
        .running()
        .await
        .expect_err("a refusal")
        .to_string()
}

#[tokio::test]
async fn changelog_retention_grows_with_the_window_and_never_shrinks() {
    const DAY_MS: u64 = 86_400_000;

    let kafka = Fixture::new(1).await;
    for (grace, kept) in [(0, 2), (9, 11), (1, 11)] {
        let windows = Tumbling::of(1.day()).grace(grace.days());
        let app = start_and_wait(kafka.streams(|app| {
            drop(
                app.stream(WORDS)
                    .group_by(String::clone)
                    .window(windows)
                    .count("counts"),
            )
        }))
        .await;
        app.stop().await.expect("stopped");

        let wanted = (kept * DAY_MS).to_string();
        wait_until_async("the retention", async || {
            kafka.config(CHANGELOG, "retention.ms").await == wanted
        })
        .await;
    }
}

#[tokio::test]
async fn a_window_that_a_longer_grace_opens_again_has_its_old_records() {
    let kafka = Fixture::new(1).await;
    let streams = |grace: u64| {
        let windows = Tumbling::of(10.millis()).grace(grace.millis());
        let streams = kafka.streams(|app| {
            drop(
                app.stream(TEXTS)
                    .group_by_key()
                    .window(windows)
                    .count("counts"),
            )
        });
        streams.property("statestore.memory.max.bytes", 1)
    };

    let app = start_and_wait(streams(0)).await;
    kafka
        .send_words_at(&app, &[("a", 1), ("a", 2), ("b", 100)])
        .await;
    app.stop().await.expect("stopped");

    let app = start_and_wait(streams(1000)).await;
    kafka.send_words_at(&app, &[("a", 3)]).await;
    let windows = app
        .store::<String, i64>("counts")
        .expect("restored")
        .all_windows(..)
        .expect("windows");
    assert_eq!(
        windows
            .map(|window| window.expect("read").value)
            .collect::<Vec<_>>(),
        [3, 1]
    );
}

#[tokio::test]
async fn startup_fails_if_the_changelog_cannot_retain_the_store_history() {
    let kafka = Fixture::new(1).await;
    kafka
        .create(
            CHANGELOG,
            1,
            &[
                ("cleanup.policy", "compact"),
                ("max.compaction.lag.ms", "1000"),
            ],
        )
        .await;
    let streams =
        kafka.streams(|app| drop(app.table_in(TEXTS, Store::named("counts").versioned(1.day()))));
    assert_contains(
        &startup_error(streams).await,
        "needs min.compaction.lag.ms=172800000 instead of 0; set that with kafka-configs",
    );
}

#[tokio::test]
async fn a_changelog_that_deletes_what_its_store_needs_gets_a_warning() {
    let kafka = Fixture::new(1).await;

    // Create the changelog with default configs, as if a consumer had auto-created it.
    kafka.create(CHANGELOG, 1, &[]).await;

    let streams = kafka.streams(|app| {
        let words = app.stream(TEXTS).group_by_key();
        words.count("counts");
        words.window(Tumbling::of(10.millis())).count("old");
        words
            .window(Tumbling::of(10.millis()))
            .count(Store::named("kept").retention(100_000.days()));
    });

    let app = start_and_wait(streams.property("repartition.purge.interval.ms", 20)).await;
    kafka.send_words_at(&app, &[("a", 1)]).await;
    let warnings = || {
        app.tasks()
            .into_iter()
            .flat_map(|task| task.warnings)
            .collect::<Vec<_>>()
    };
    wait_until_async("the warnings", async || warnings().len() >= 2).await;

    let [table, windows] = &warnings()[..] else {
        panic!("{:?}", warnings())
    };
    assert_contains(
        table,
        "app-counts-changelog deletes records 604800000 ms after their timestamps. Set its \
         cleanup.policy to compact",
    );
    assert_contains(windows, "a restore of old may lose rows");
}

#[tokio::test]
async fn a_repartition_topic_is_given_up_only_without_unprocessed_records() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(word_count)).await;
    app.stop().await.expect("stopped");

    // The group has no offset for this record's partition.
    kafka.send_words_to(REPARTITION, "a").await;
    assert_contains(
        &startup_error(kafka.streams(count_by_key)).await,
        "app-counts-repartition-0 has records from offset 0 on",
    );

    let app = start_and_wait(kafka.streams(word_count)).await;
    assert_eq!(kafka.counts(1).await, "a1");
    app.stop().await.expect("stopped");

    // An aborted record and its marker count as lag, but need no processing.
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", kafka.broker.address());
    let zombie = Producer::connect(
        &config
            .property("transactional.id", "zombie")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    zombie.init_transactions().await.expect("started");
    zombie.begin_transaction().expect("begun");

    let record = ProducerRecord {
        topic: REPARTITION,
        key: Some(b"a"),
        value: Some(b"a"),
        ..Default::default()
    };
    zombie
        .send(record)
        .await
        .expect("accepted")
        .wait()
        .await
        .expect("delivered");

    zombie.abort_transaction().await.expect("aborted");
    wait_until_async("the marker", async || {
        kafka.offset(REPARTITION, 0, OffsetSpec::Latest).await == 3
    })
    .await;

    let _app = start_and_wait(kafka.streams(count_by_key)).await;
    kafka.say("a").await;
    assert_eq!(kafka.counts(2).await, "a1 a2");
}

#[tokio::test]
async fn a_classic_groups_unprocessed_records_block_startup_until_their_topic_is_deleted() {
    let kafka = Fixture::new(1).await;
    // Simulate the state left by a Java application that used the classic group protocol.
    kafka.create(REPARTITION, 1, &[]).await;
    kafka.send_words_to(REPARTITION, "a b").await;
    let offsets = [(TopicPartition::new(REPARTITION, 0), 1.into())].into();
    kafka
        .admin
        .alter_group_offsets("app", &offsets)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    assert_contains(
        &startup_error(kafka.streams(count_by_key)).await,
        "from offset 1 on",
    );
    kafka.delete(REPARTITION).await;
    start_and_wait(kafka.streams(count_by_key)).await;
}

#[tokio::test]
async fn a_row_that_outgrows_its_changelog_is_named_and_higher_limits_let_it_go_on() {
    let kafka = Fixture::new(1).await;
    let streams = || {
        kafka.streams(|app| {
            let rows = app.stream(WORDS).group_by(String::clone).fold(
                "counts",
                String::new(),
                |row, _| *row += &"x".repeat(600_000),
            );
            rows.map(|row| row.len() as i64).to(COUNTS);
        })
    };

    kafka.say("big big").await;
    let larger = || streams().property("max.request.size", 2_000_000);
    for streams in [streams(), larger()] {
        let error = run_until_error(streams).await;
        for words in [
            "the key \"big\"",
            CHANGELOG,
            "max.request.size",
            "topic.max.message.bytes",
        ] {
            assert_contains(&error, words);
        }
    }

    let _app = start_and_wait(larger().property("topic.max.message.bytes", 2_000_000)).await;
    assert_eq!(kafka.counts(2).await, "big600000 big1200000");
}

#[tokio::test]
async fn the_handler_skips_exactly_the_results_that_the_topic_refuses_now() {
    let kafka = Fixture::new(1).await;
    kafka
        .create("small", 1, &[("max.message.bytes", "1000")])
        .await;

    let streams = kafka.streams(|app| {
        app.stream(WORDS)
            .map(|size| "x".repeat(size.parse().unwrap_or(0)))
            .to(Topic::new("small"))
    });
    let app = start_and_wait(streams.on_error(Stage::Production, |_| Response::Resume)).await;
    let say = async |sizes: &str, processed: u64| {
        kafka.say(sizes).await;
        wait_until_async("the commit", async || {
            app.error().is_some() || app.counters().processed == processed
        })
        .await;
        assert_eq!(app.error(), None);
    };

    // The batch overhead for a value of this size is 70 bytes.
    say("930 931", 2).await;
    kafka.configure("small", "max.message.bytes", "2000").await;
    say("1500", 3).await;
    assert_eq!(
        kafka
            .texts("small", 2)
            .await
            .iter()
            .map(String::len)
            .collect::<Vec<_>>(),
        [930, 1500]
    );
}

#[tokio::test]
async fn records_with_an_in_flight_commit_do_not_count_as_unprocessed() {
    let kafka = Fixture::new(1).await;
    kafka.create(REPARTITION, 1, &[]).await;
    kafka.send_words_to(REPARTITION, "a b").await;
    let at = |offset: i64| [(TopicPartition::new(REPARTITION, 0), offset.into())].into();
    kafka
        .admin
        .alter_group_offsets("app", &at(1))
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", kafka.broker.address());
    let former = Producer::connect(
        &config
            .property("transactional.id", "former")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    former.init_transactions().await.expect("started");
    former.begin_transaction().expect("begun");
    former
        .send_offsets_to_transaction(&at(2), &ConsumerGroupMetadata::new("app"))
        .await
        .expect("sent");

    let app = kafka.streams(count_by_key).start().await.expect("started");
    wait_until_async("the assignment", async || {
        app.state() != StreamsState::Rebalancing
    })
    .await;
    // If the application did not wait for the transaction, it would fail during this time.
    drop(tokio::time::timeout(Duration::from_millis(500), app.ended()).await);
    former.commit_transaction().await.expect("committed");
    app.running().await.expect("running");
}
