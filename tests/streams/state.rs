//! Tests when local state is reused, and when it must be discarded.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use ottla::broker::TemporaryBroker;
use ottla::streams::prelude::*;
use ottla_client_core::TopicPartition;
use ottla_client_core::admin::OffsetSpec;
use test_support::programs::program;
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, COUNTS, FAST_REBALANCE, Fixture, TEXTS, assert_contains, run_until_error,
    start_and_wait, wait_for_error,
};
use crate::group::count_by_key;

/// Returns the word count with so little memory that every commit writes the state file.
fn disk_backed_word_count(kafka: &Fixture) -> Streams {
    kafka
        .streams(count_by_key)
        .property("statestore.memory.max.bytes", 1)
        .property("topic.cleanup.policy", "compact,delete")
}

/// Runs the application on `words`, and returns all results so far.
async fn run_with_words(kafka: &Fixture, streams: Streams, words: &str, results: usize) -> String {
    let app = start_and_wait(streams).await;
    kafka.say(words).await;
    let counts = kafka.counts(results).await;
    app.stop().await.expect("stopped");
    counts
}

#[tokio::test]
async fn with_a_state_file_only_the_changelog_tail_is_restored() {
    let kafka = Fixture::new(1).await;
    run_with_words(&kafka, disk_backed_word_count(&kafka), "a b", 2).await;
    let (old_file, marker) = (
        fs::read(kafka.file("0_0")).expect("a file"),
        kafka.offset(CHANGELOG, 0, OffsetSpec::Latest).await - 1,
    );
    run_with_words(&kafka, disk_backed_word_count(&kafka), "b", 3).await;
    // Simulate a crash: the state file lacks the last commit. `a` exists only in the file.
    fs::write(kafka.file("0_0"), old_file).expect("written");
    kafka
        .admin
        .delete_records(&BTreeMap::from([(
            TopicPartition::new(CHANGELOG, 0),
            marker,
        )]))
        .await;
    assert_eq!(
        run_with_words(&kafka, disk_backed_word_count(&kafka), "a b", 5).await,
        "a1 a2 b1 b2 b3"
    );
}

#[tokio::test]
async fn a_damaged_file_is_restored_from_the_changelog() {
    let kafka = Fixture::new(1).await;
    let word = "a-word-that-can-be-found-in-the-file";
    run_with_words(&kafka, disk_backed_word_count(&kafka), word, 1).await;

    let damages: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.truncate(bytes.len() / 2),
        Vec::clear,
        |bytes| bytes.fill(0xff),
        |bytes| {
            let places: Vec<usize> = (0..bytes.len())
                .filter(|at| bytes[*at..].starts_with(b"a-word"))
                .collect();
            assert!(!places.is_empty());
            places.into_iter().for_each(|at| bytes[at] = b'b');
        },
    ];

    for (count, damage) in (2..).zip(damages) {
        let mut bytes = fs::read(kafka.file("0_0")).expect("a file");
        damage(&mut bytes);
        fs::write(kafka.file("0_0"), bytes).expect("written");
        let counts = run_with_words(&kafka, disk_backed_word_count(&kafka), word, count).await;
        assert!(counts.ends_with(&format!("{word}{count}")), "{counts}");
    }
}

#[tokio::test]
async fn a_file_from_before_a_reset_or_from_another_cluster_is_not_used() {
    let kafka = Fixture::new(1).await;
    run_with_words(&kafka, disk_backed_word_count(&kafka), "a", 1).await;
    let old_file = fs::read(kafka.file("0_0")).expect("a file");
    let reset = [
        "--bootstrap-server",
        kafka.broker.address(),
        "--application-id",
        "app",
        "--input-topics",
        "words",
    ];
    let done = program("ottla")
        .arg("streams-application-reset")
        .args(reset)
        .output()
        .expect("it runs");
    assert!(done.status.success(), "{done:?}");
    assert_eq!(
        run_with_words(&kafka, disk_backed_word_count(&kafka), "b", 3).await,
        "a1 a1 b1"
    );

    // This changelog extends past the file's checkpoint, so only its topic id reveals the mismatch.
    let other = Fixture::new(1).await;
    run_with_words(&other, disk_backed_word_count(&other), "c c c", 3).await;
    fs::write(other.file("0_0"), old_file).expect("written");
    assert_eq!(
        run_with_words(&other, disk_backed_word_count(&other), "a c", 5).await,
        "a1 c1 c2 c3 c4"
    );
}

#[tokio::test]
async fn a_table_is_restored_from_its_source_only_up_to_the_committed_offset() {
    let kafka = Fixture::new(1).await;
    let table = |app: &Topology| {
        let rows = app.table_in(
            Topic::<String, String>::new("words"),
            Store::named("rows").source_as_changelog(),
        );
        rows.group_by(|_| "all".to_owned())
            .count("counts")
            .to(COUNTS);
    };

    let streams = || {
        kafka
            .streams(table)
            .property("statestore.memory.max.bytes", 1)
    };
    assert_eq!(
        run_with_words(&kafka, streams(), "a b", 2).await,
        "all1 all2"
    );

    streams().clean_up().expect("deleted");
    kafka.say("c").await;
    assert_eq!(
        run_with_words(&kafka, streams(), "", 3).await,
        "all1 all2 all3"
    );

    // Now the file is ahead of the committed offset, and `c` must count as a new row again.
    let back = BTreeMap::from([(TopicPartition::new("words", 0), 2.into())]);
    kafka
        .admin
        .alter_group_offsets("app", &back)
        .await
        .into_values()
        .for_each(|set| set.expect("set"));
    assert_eq!(
        run_with_words(&kafka, streams(), "", 4).await,
        "all1 all2 all3 all4"
    );
}

#[tokio::test]
async fn state_that_cannot_be_written_ends_the_application_and_loses_nothing() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(disk_backed_word_count(&kafka)).await;
    fs::create_dir(kafka.file("0_0")).expect("in the way");
    kafka.say("a").await;
    assert_contains(&wait_for_error(&app).await, "0_0.redb cannot be used");
    fs::remove_dir(kafka.file("0_0")).expect("out of the way");
    assert_eq!(
        run_with_words(&kafka, disk_backed_word_count(&kafka), "a", 2).await,
        "a1 a2"
    );
    assert_contains(
        &run_until_error(
            disk_backed_word_count(&kafka).property("state.dir", kafka.file("0_0").display()),
        )
        .await,
        "set state.dir",
    );
}

#[tokio::test]
async fn sessions_are_restored_without_those_that_were_merged_or_have_expired() {
    let kafka = Fixture::new(1).await;
    let streams = |memory: usize| {
        let sessions = |app: &Topology| {
            let counts = app
                .stream(TEXTS)
                .group_by_key()
                .sessions(Sessions::with_gap(10.millis()))
                .count("counts")
                .when_closed();
            counts
                .changes()
                .flat_map(|count| count)
                .key_by_with_key(|session, _| session.key)
                .to(COUNTS);
        };
        kafka
            .streams(sessions)
            .property("statestore.memory.max.bytes", memory)
    };

    let rounds = [
        (1, &[("a", 1), ("b", 50), ("b", 55)][..]),
        (1, &[("b", 60)]),
        (1 << 20, &[("b", 62), ("c", 100)]),
    ];

    for (memory, words) in rounds {
        streams(memory).clean_up().expect("deleted");
        let app = start_and_wait(streams(memory)).await;
        kafka.send_words_at(&app, words).await;
        let sessions = app
            .store::<String, i64>("counts")
            .expect("restored")
            .all_windows(..)
            .expect("sessions");
        assert_eq!(sessions.count(), 1);
        app.stop().await.expect("stopped");
    }
    assert_eq!(kafka.counts(2).await, "a1 b4");
}

#[tokio::test]
#[ignore = "slow"]
async fn state_of_many_times_the_memory_is_restored_and_read_in_order() {
    let kafka = Fixture::new(1).await;
    let streams = || {
        kafka
            .streams(count_by_key)
            .property("statestore.memory.max.bytes", 100_000)
            .property("batch.size", 4000)
    };
    let word = |number: usize| format!("{:0200}", number * 7919 % 2000);
    run_with_words(
        &kafka,
        streams(),
        &(0..3000).map(word).collect::<Vec<_>>().join(" "),
        3000,
    )
    .await;

    streams().clean_up().expect("deleted");
    let app = start_and_wait(streams()).await;
    kafka.say(&word(1999)).await;
    wait_until_async("the commit", async || app.counters().processed == 1).await;
    let mut wanted = BTreeMap::<String, i64>::new();
    (0..3000)
        .chain([1999])
        .for_each(|number| *wanted.entry(word(number)).or_default() += 1);

    let rows = app
        .store::<String, i64>("counts")
        .expect("restored")
        .all()
        .expect("rows");
    assert!(
        rows.map(|row| row.map(|row| (row.key, row.value)).expect("a row"))
            .eq(wanted)
    );
}

#[tokio::test]
async fn a_restart_keeps_the_open_windows_that_their_changelog_has_deleted_for_their_age() {
    for (guarantee, offsets) in [("at_least_once", 2), ("exactly_once_v2", 4)] {
        let kafka = Fixture::new(1).await;
        let streams = || {
            let windows = |app: &Topology| {
                drop(
                    app.stream(TEXTS)
                        .group_by_key()
                        .window(Tumbling::of(10.millis()))
                        .count("counts"),
                )
            };
            kafka
                .streams(windows)
                .property("processing.guarantee", guarantee)
        };

        let app = start_and_wait(streams()).await;
        kafka.send_words_at(&app, &[("a", 1)]).await;
        kafka.send_words_at(&app, &[("a", 2)]).await;
        app.stop().await.expect("stopped");
        wait_until_async("the changelog's end", async || {
            kafka.offset(CHANGELOG, 0, OffsetSpec::Latest).await == offsets
        })
        .await;
        kafka
            .admin
            .delete_records(&BTreeMap::from([(
                TopicPartition::new(CHANGELOG, 0),
                offsets,
            )]))
            .await;

        assert_eq!(
            kafka.offset(CHANGELOG, 0, OffsetSpec::Earliest).await,
            offsets
        );

        let app = start_and_wait(streams()).await;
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
            [3],
            "{guarantee}"
        );
    }
}

#[tokio::test]
async fn final_results_do_not_come_again_after_a_tool_has_set_the_offsets() {
    for guarantee in ["at_least_once", "exactly_once_v2"] {
        let kafka = Fixture::new(1).await;
        let streams = || {
            let finals = |app: &Topology| {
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
            };
            kafka
                .streams(finals)
                .property("processing.guarantee", guarantee)
        };
        let app = start_and_wait(streams()).await;
        kafka
            .send_words_at(&app, &[("a", 1), ("b", 11), ("c", 21)])
            .await;
        app.stop().await.expect("stopped");
        streams().clean_up().expect("deleted");
        let offsets = kafka
            .committed()
            .await
            .into_iter()
            .map(|(partition, committed)| (partition, committed.offset.into()))
            .collect();
        kafka
            .admin
            .alter_group_offsets("app", &offsets)
            .await
            .into_values()
            .for_each(|set| set.expect("set"));

        // A paused application recommits its offsets, and must not attach times that it does not
        // know.
        let paused = streams()
            .property("repartition.purge.interval.ms", 50)
            .start()
            .await
            .expect("started");
        paused.pause();
        paused.running().await.expect("running");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        paused.stop().await.expect("stopped");

        let app = start_and_wait(streams()).await;
        kafka.send_words_at(&app, &[("c", 22), ("d", 31)]).await;
        assert_eq!(kafka.counts(3).await, "a1 b1 c2", "{guarantee}");
    }
}

#[tokio::test]
async fn a_file_is_not_used_with_a_log_that_was_cut_and_has_grown_again() {
    let data = tempfile::tempdir().expect("a directory");
    let state = tempfile::tempdir().expect("a directory");
    let [logs, copy, backup] = ["logs", "copy", "backup"].map(|name| data.path().join(name));
    let properties = [
        &FAST_REBALANCE[..],
        &[("log.dirs", logs.to_str().expect("text"))],
    ]
    .concat();

    // Each broker restart starts a new leader epoch.
    let broker = || TemporaryBroker::start_with(&properties).expect("a broker");

    let known_after = async |kafka: Fixture, words: &str| {
        kafka.say(words).await;
        let streams = kafka.streams(|app| {
            app.global_table(TEXTS, "known");
            app.stream(COUNTS).to(Topic::new("out"));
        });
        let app = start_and_wait(
            streams
                .property("state.dir", state.path().display())
                .property("statestore.memory.max.bytes", 1),
        )
        .await;
        let rows = app.store::<String, String>("known").expect("a store");
        let known = "abcxyz"
            .chars()
            .filter(|key| rows.get(&key.to_string()).expect("read").is_some())
            .collect::<String>();
        app.stop().await.expect("stopped");
        known
    };

    let first = Fixture::from_broker(broker(), 1).await;
    first.create("out", 1, &[]).await;
    assert_eq!(known_after(first, "a").await, "a");
    fs::create_dir(&copy).expect("created");

    for file in fs::read_dir(logs.join("words-0"))
        .expect("listed")
        .flatten()
    {
        fs::copy(file.path(), copy.join(file.file_name())).expect("copied");
    }

    assert!(
        Command::new("cp")
            .arg("-R")
            .args([&logs, &backup])
            .status()
            .expect("run")
            .success()
    );
    assert_eq!(
        known_after(Fixture::without_topics(broker()).await, "b c").await,
        "abc"
    );

    fs::remove_dir_all(logs.join("words-0"))
        .and_then(|()| fs::rename(&copy, logs.join("words-0")))
        .expect("replaced");
    assert_eq!(
        known_after(Fixture::without_topics(broker()).await, "x y z").await,
        "axyz"
    );

    // A broker restored from a backup has never seen the leader epoch stored in the state file.
    fs::remove_dir_all(&logs)
        .and_then(|()| fs::rename(&backup, &logs))
        .expect("replaced");
    assert_eq!(
        known_after(Fixture::without_topics(broker()).await, "b c b c").await,
        "abc"
    );
}
