//! Tests of pattern subscriptions, dynamic output topics and custom partitioners.

use ottla::streams::prelude::*;
use test_support::wait::wait_until_async;

use crate::fixture::{COUNTS, Fixture, TEXTS, assert_contains, start_and_wait, wait_for_error};

fn count_matching(app: &Topology) {
    app.stream(Topic::<String, String>::pattern("in-.*|app-.*"))
        .group_by_key()
        .count("counts")
        .to(COUNTS);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_pattern_follows_topics_that_come_and_go_and_counts_each_record_once() {
    let kafka = Fixture::new(1).await;
    let streams = |age_ms: u32| {
        kafka
            .streams(count_matching)
            .property("metadata.max.age.ms", age_ms)
    };
    let first = streams(200)
        .property("num.stream.threads", 2)
        .start()
        .await
        .expect("started");
    kafka.create("in-1", 2, &[]).await;
    kafka.send_words_to("in-1", "a b").await;
    assert_eq!(kafka.counts(2).await, "a1 b1");

    // The second instance discovers changes later, so the first instance must wait for it.
    let second = start_and_wait(streams(2000)).await;
    kafka.create("in-wider", 5, &[]).await;
    kafka.send_words_to("in-wider", "a b c").await;
    assert_eq!(kafka.counts(5).await, "a1 a2 b1 b2 c1");

    kafka.delete("in-1").await;
    kafka.create("in-last", 1, &[]).await;
    kafka.send_words_to("in-last", "c").await;
    kafka.send_words_to("in-wider", "a").await;
    assert_eq!(kafka.counts(7).await, "a1 a2 a3 b1 b2 c1 c2");
    assert_eq!((first.stop().await, second.stop().await), (Ok(()), Ok(())));
}

#[tokio::test]
async fn without_a_group_a_pattern_takes_new_topics_as_it_runs() {
    let kafka = Fixture::new(1).await;
    kafka.create("in-1", 1, &[]).await;
    kafka.send_words_to("in-1", "a").await;
    // The purge interval also controls how often the application checks for new partitions.
    let streams = kafka
        .streams(count_matching)
        .without_group()
        .property("repartition.purge.interval.ms", 50);
    let app = start_and_wait(streams.property("metadata.max.age.ms", 200)).await;
    assert_eq!(kafka.counts(1).await, "a1");
    kafka.create("in-2", 3, &[]).await;
    kafka.send_words_to("in-2", "a b c d").await;
    assert_eq!(kafka.counts(5).await, "a1 a2 b1 c1 d1");
    kafka.delete("in-1").await;
    assert_contains(&wait_for_error(&app).await, "in-1");
}

#[tokio::test]
async fn a_missing_dynamic_topic_is_not_created_and_calls_the_error_handler() {
    let kafka = Fixture::new(1).await;
    for topic in ["out-a", "out-b", "rejected"] {
        kafka.create(topic, 2, &[]).await;
    }
    let streams = || {
        kafka.streams(|app| {
            app.stream(TEXTS)
                .route(|word| Topic::named(format!("out-{word}")))
        })
    };
    let app = start_and_wait(streams()).await;
    kafka.say("a b a").await;
    assert_eq!(
        (
            kafka.texts("out-a", 2).await.concat(),
            kafka.texts("out-b", 1).await.concat()
        ),
        ("aa".into(), "b".into())
    );
    kafka.say("c b").await;
    assert_contains(
        &wait_for_error(&app).await,
        "the topic out-c, which does not exist",
    );

    let skipping = streams().property("production.exception.handler", "resume");
    let _app =
        start_and_wait(skipping.property("errors.dead.letter.queue.topic.name", "rejected")).await;
    assert_eq!(
        (
            kafka.texts("rejected", 1).await.concat(),
            kafka.texts("out-b", 2).await.concat()
        ),
        ("c".into(), "bb".into())
    );
    assert!(!kafka.topics().await.contains(&"out-c".to_owned()));
}

#[tokio::test]
async fn a_query_by_key_finds_the_partition_that_a_partitioner_has_chosen() {
    let kafka = Fixture::new(4).await;
    let by_length = Partitioner::new(|word: &String| word.len() as u32);
    let app = start_and_wait(kafka.streams(|app| {
        let words = app
            .stream(TEXTS)
            .repartition_by("placed", &by_length, Some(3));
        words
            .group_by_key()
            .count("counts")
            .to(COUNTS.partitioner(&by_length));
    }))
    .await;

    kafka.say("a bb ccc dddd").await;
    for record in kafka.read("counts", 4).await {
        let word = String::from_utf8_lossy(&record.key.expect("a key")).into_owned();
        assert_eq!(record.partition as usize, word.len() % 4);
        let partition = app
            .owner_of::<String, i64>("counts", &word)
            .expect("an owner")
            .partition;
        assert_eq!(partition as usize, word.len() % 3);
        let count = || {
            app.store_in::<String, i64>("counts", &[partition])
                .and_then(|rows| rows.get(&word))
        };
        wait_until_async("the row", async || count() == Ok(Some(1))).await;
    }
}

#[tokio::test]
async fn a_pattern_does_not_read_the_internal_topics_of_an_earlier_version() {
    let kafka = Fixture::new(1).await;
    for topic in ["app-in", "app-renamed-changelog", "app-renamed-repartition"] {
        kafka.create(topic, 1, &[]).await;
    }
    let app = start_and_wait(kafka.streams(count_matching)).await;
    let inputs = Vec::from_iter(
        app.tasks()
            .into_iter()
            .flat_map(|task| task.inputs)
            .map(|input| input.topic),
    );
    assert_eq!(inputs, ["app-in", "app-counts-repartition"]);
}
