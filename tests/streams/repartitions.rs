//! Tests of stream time behind a repartition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use ottla::streams::prelude::*;
use ottla_client_core::ProducerRecord;
use test_support::wait::wait_until_async;

use crate::fixture::{Fixture, WORDS, start_and_wait};

/// The final counts, by the start of their window.
type Finals = Arc<Mutex<Vec<(i64, i64)>>>;

/// Counts all words per 100 ms, behind two repartitions and without a grace period.
fn count_windows(finals: &Finals) -> impl FnOnce(&Topology) + use<> {
    let finals = Arc::clone(finals);
    move |app| {
        app.stream(WORDS)
            .key_by(String::clone)
            .repartition("words")
            .group_by(|_| "all".to_owned())
            .window(Tumbling::of(100.millis()))
            .count("counts")
            .when_closed()
            .changes()
            .flat_map(|count| count)
            .for_each(move |window, count, _| {
                finals.lock().expect("a lock").push((window.start, count));
            });
    }
}

/// Writes one word for each of the `times`, in turn to three of the four partitions.
async fn send_at(kafka: &Fixture, times: std::ops::Range<i64>) {
    let words = ["a", "b", "c", "d", "e"];
    let records = times.map(|time| ProducerRecord {
        topic: "words",
        partition: Some(time as i32 % 3),
        value: Some(words[time as usize % words.len()].as_bytes()),
        timestamp: Some(time),
        ..Default::default()
    });
    kafka.send(records).await;
}

fn full_windows(count: i64) -> Vec<(i64, i64)> {
    (0..count).map(|window| (window * 100, 100)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_is_counted_in_full_and_a_late_record_is_dropped() {
    type Configure = fn(Streams) -> Streams;
    let modes: BTreeMap<_, Configure> = BTreeMap::from([
        ("exactly once", (|streams| streams) as Configure),
        ("at least once", |streams| {
            streams.property("processing.guarantee", "at_least_once")
        }),
        ("no group", Streams::without_group),
    ]);

    for (mode, configure) in modes {
        let kafka = Fixture::new(4).await;
        send_at(&kafka, 0..3001).await;

        let finals = Finals::default();
        let app = start_and_wait(configure(kafka.streams(count_windows(&finals)))).await;
        let has_closed = async || finals.lock().expect("a lock").len() >= 30;
        wait_until_async(mode, has_closed).await;
        assert_eq!(*finals.lock().expect("a lock"), full_windows(30), "{mode}");

        send_at(&kafka, 7..8).await;
        wait_until_async(mode, async || app.counters().late == 1).await;
    }
}

#[tokio::test]
async fn until_end_emits_the_windows_that_it_has_held_back() {
    let kafka = Fixture::new(4).await;
    send_at(&kafka, 0..3001).await;

    let finals = Finals::default();
    let streams = kafka.streams(count_windows(&finals)).until_end();
    let app = streams.start().await.expect("started");
    app.ended().await.expect("ended");
    assert_eq!(*finals.lock().expect("a lock"), full_windows(30));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_process_holds_back_the_windows_until_its_tasks_move() {
    let kafka = Fixture::new(4).await;
    let finals = Finals::default();
    let paused = start_and_wait(kafka.streams(count_windows(&finals))).await;
    let running = start_and_wait(kafka.streams(count_windows(&finals))).await;
    let is_balanced = async || paused.tasks().len() == 6 && running.tasks().len() == 6;
    wait_until_async("the assignment", is_balanced).await;

    paused.pause();
    send_at(&kafka, 0..601).await;
    wait_until_async("the other process's input", async || {
        let mut tasks = running.tasks();
        tasks.retain(|task| task.id.subtopology == 0 && task.id.partition < 3);
        tasks.iter().all(|task| task.inputs[0].offset >= 200) && running.lag() == 0
    })
    .await;

    paused.stop().await.expect("stopped");
    let has_closed = async || finals.lock().expect("a lock").len() >= 6;
    wait_until_async("the final results", has_closed).await;
    assert_eq!(*finals.lock().expect("a lock"), full_windows(6));
}
