//! Tests of failures in commits, user closures and authentication.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use ottla::broker::TemporaryBroker;
use ottla::streams::Unavailable;
use ottla::streams::prelude::*;
use ottla_client_core::ProducerRecord;
use ottla_client_core::admin::OffsetSpec;
use test_support::ports::free_address;
use test_support::programs::program;
use test_support::wait::wait_until_async;

use crate::fixture::{
    COUNTS, FAST_REBALANCE, Fixture, WORDS, assert_contains, run_until_error, start_and_wait,
    word_count,
};
use crate::group::count_by_key;
use crate::proxy::{Fault, broker_behind_proxy};

const DEAD_LETTERS: &str = "errors.dead.letter.queue.topic.name";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_whose_outcome_is_unknown_counts_once_either_way() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 1).await;
    let app = start_and_wait(kafka.streams(count_by_key).property("max.block.ms", 500)).await;
    for (round, lost) in (1..).zip([Fault::Responses, Fault::Requests]) {
        *loses.lock().expect("a lock") = lost;
        kafka.say("a").await;
        wait_until_async("a new producer", async || {
            *loses.lock().expect("a lock") == Fault::Nothing
        })
        .await;
        kafka.say("a").await;
        wait_until_async("the count", async || {
            app.store::<String, i64>("counts")
                .and_then(|store| store.get(&"a".into()))
                == Ok(Some(2 * round))
        })
        .await;
    }
    assert_eq!(kafka.counts(4).await, "a1 a2 a3 a4");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_starts_even_if_the_response_with_its_assignment_is_lost() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 2).await;
    let first = start_and_wait(kafka.streams(count_by_key)).await;
    let second = start_and_wait(kafka.streams(count_by_key)).await;
    wait_until_async("a task each", async || {
        [&first, &second].iter().all(|app| app.tasks().len() == 1)
    })
    .await;
    *loses.lock().expect("a lock") = Fault::Assignment;
    second.stop().await.expect("stopped");
    wait_until_async("both tasks", async || first.tasks().len() == 2).await;
    assert_ne!(*loses.lock().expect("a lock"), Fault::Assignment);
    kafka.say("a d").await;
    assert_eq!(kafka.counts(2).await, "a1 d1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_asks_for_the_endpoints_again_after_a_heartbeat_has_failed() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 3).await;
    let mut apps = Vec::new();
    for port in 1..=3 {
        apps.push(
            start_and_wait(
                kafka
                    .streams(count_by_key)
                    .property("application.server", format!("host:{port}")),
            )
            .await,
        );
    }

    wait_until_async("a task each", async || {
        apps.iter().all(|app| app.tasks().len() == 1)
    })
    .await;
    *loses.lock().expect("a lock") = Fault::Endpoints;
    apps[2].stop().await.expect("stopped");
    wait_until_async("all tasks", async || {
        apps[0].tasks().len() + apps[1].tasks().len() == 3
    })
    .await;

    // Simulate a new coordinator that has reached the same epoch as the old one.
    for next in [Fault::Heartbeats, Fault::Nothing] {
        tokio::time::sleep(Duration::from_millis(500)).await;
        *loses.lock().expect("a lock") = next;
    }

    wait_until_async("the new owner", async || {
        let mut owners = apps[..2]
            .iter()
            .flat_map(|app| app.owners("counts").expect("a store"));
        owners.all(|owner| owner.active.is_some_and(|endpoint| endpoint.port != 3))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_transactions_a_late_answer_does_not_prove_that_a_member_has_its_tasks() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 1).await;
    let app = start_and_wait(
        kafka
            .streams(count_by_key)
            .property("processing.guarantee", "at_least_once"),
    )
    .await;
    kafka.say("a").await;
    wait_until_async("the first commit", async || app.counters().processed == 1).await;
    *loses.lock().expect("a lock") = Fault::Time(0);
    kafka.say("a").await;
    wait_until_async("the second commit", async || app.counters().processed == 2).await;
    let late = *loses.lock().expect("a lock");
    assert!(
        matches!(late, Fault::Time(4..)),
        "three checks, and then the new offsets: {late:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_cannot_fetch_is_not_idle() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 1).await;

    let cuts = Arc::clone(&loses);
    let is_first = AtomicBool::new(true);
    let final_counts = move |app: &Topology| {
        let words = app
            .stream(Topic::<String, String>::new("words"))
            .inspect(move |_, _| {
                if is_first.swap(false, Ordering::SeqCst) {
                    *cuts.lock().expect("a lock") = Fault::Fetches;
                }
            });

        let counts = words
            .group_by_key()
            .window(Tumbling::of(10.millis()).close_after_idle(1.second()))
            .count("counts")
            .when_closed();
        counts
            .changes()
            .flat_map(|count| count)
            .key_by_with_key(|window, _| window.key)
            .to(COUNTS);
    };

    let app = start_and_wait(
        kafka
            .streams(final_counts)
            .property("fetch.max.wait.ms", 20),
    )
    .await;
    kafka.send_words_at(&app, &[("a", 1)]).await;

    // Wait longer than the idle time. The second record arrives while the task cannot fetch it.
    tokio::time::sleep(Duration::from_millis(1500)).await;

    kafka
        .send([ProducerRecord {
            topic: "words",
            key: Some(b"a"),
            value: Some(b"a"),
            timestamp: Some(2),
            ..Default::default()
        }])
        .await;

    *loses.lock().expect("a lock") = Fault::Nothing;
    assert_eq!(kafka.counts(1).await, "a2");
}

/// Counts by key, and stops once at the word `wait` until the returned sender is dropped.
fn blocking_count_topology() -> (impl FnOnce(&Topology), mpsc::Sender<()>, Arc<AtomicBool>) {
    let (go_on, waits) = mpsc::channel::<()>();
    let waits = Mutex::new(waits);
    let is_waiting = Arc::new(AtomicBool::new(false));
    let tell = Arc::clone(&is_waiting);
    let topology = move |app: &Topology| {
        let words = app
            .stream(Topic::<String, String>::new("words"))
            .inspect(move |_, word| {
                if word == "wait" {
                    tell.store(true, Ordering::SeqCst);
                    waits.lock().expect("a lock").recv().ok();
                }
            });
        words.group_by_key().count("counts").to(COUNTS);
    };
    (topology, go_on, is_waiting)
}

#[tokio::test]
async fn a_member_that_was_stuck_while_another_took_its_task_commits_nothing() {
    let kafka = Fixture::new(1).await;
    let (topology, go_on, is_waiting) = blocking_count_topology();
    let stuck = start_and_wait(
        kafka
            .streams(topology)
            .property("max.poll.interval.ms", 500),
    )
    .await;
    kafka.say("a wait a").await;
    wait_until_async("the closure", async || is_waiting.load(Ordering::SeqCst)).await;
    let other = kafka.streams(count_by_key).start().await.expect("started");
    assert_eq!(kafka.counts(3).await, "a1 a2 wait1");
    drop(go_on);
    other.stop().await.expect("stopped");
    kafka.say("a z").await;
    assert_eq!(kafka.counts(5).await, "a1 a2 a3 wait1 z1");
    stuck.stop().await.expect("it has joined again");
}

#[tokio::test]
async fn without_transactions_a_member_that_was_stuck_logs_no_old_rows() {
    let kafka = Fixture::new(1).await;
    let at_least_once =
        |streams: Streams| streams.property("processing.guarantee", "at_least_once");
    let (topology, go_on, is_waiting) = blocking_count_topology();
    let stuck = start_and_wait(
        at_least_once(kafka.streams(topology)).property("max.poll.interval.ms", 500),
    )
    .await;
    kafka.say("wait").await;
    wait_until_async("the closure", async || is_waiting.load(Ordering::SeqCst)).await;
    kafka.say("wait wait").await;

    let other = at_least_once(kafka.streams(count_by_key))
        .start()
        .await
        .expect("started");
    wait_until_async("the commit", async || other.counters().processed == 3).await;
    other.stop().await.expect("stopped");
    drop(go_on);
    kafka.say("z").await;

    let count = |word: &str| {
        stuck
            .store::<String, i64>("counts")
            .and_then(|rows| rows.get(&word.into()))
    };
    wait_until_async("the member's return with the other's count", async || {
        count("z") == Ok(Some(1)) && count("wait") == Ok(Some(3))
    })
    .await;
}

#[tokio::test]
async fn a_transaction_that_times_out_under_a_slow_closure_is_repeated() {
    let kafka = Fixture::new(1).await;
    let (topology, go_on, is_waiting) = blocking_count_topology();
    let streams = kafka
        .streams(topology)
        .property("transaction.timeout.ms", 1000)
        .property("commit.interval.ms", 990);
    let _app = start_and_wait(streams).await;
    kafka.say("a").await;
    kafka.counts(1).await;

    // Results this large are sent before the commit, so they open the transaction early.
    let long = "x".repeat(300_000);
    kafka.say(&long).await;
    wait_until_async("the open transaction", async || {
        kafka.offset("counts", 0, OffsetSpec::Latest).await > 2
    })
    .await;
    kafka.say("wait").await;
    wait_until_async("the closure", async || is_waiting.load(Ordering::SeqCst)).await;
    wait_until_async("the transaction's end", async || {
        kafka.offset("counts", 0, OffsetSpec::Latest).await > 3
    })
    .await;
    drop(go_on);
    assert_eq!(kafka.counts(3).await, format!("a1 wait1 {long}1"));
}

#[tokio::test]
async fn a_closure_that_is_always_slower_than_the_timeout_makes_progress() {
    let kafka = Fixture::new(1).await;
    kafka.say("a a").await;
    let slow = |app: &Topology| {
        let words = app
            .stream(Topic::<String, String>::new("words"))
            .inspect(|_, _| std::thread::sleep(Duration::from_millis(700)));
        words.group_by_key().count("counts").to(COUNTS);
    };
    let _app = start_and_wait(kafka.streams(slow).property("transaction.timeout.ms", 500)).await;
    assert_eq!(kafka.counts(2).await, "a1 a2");
}

#[tokio::test]
async fn a_result_that_is_too_large_fails_or_goes_to_the_handler() {
    let kafka = Fixture::new(1).await;
    kafka
        .create("small", 1, &[("max.message.bytes", "1000")])
        .await;
    // One size exceeds the topic's limit, and another exceeds the producer's.
    kafka.say("1 5000 2000000 2").await;
    let streams = || {
        kafka.streams(|app| {
            app.stream(WORDS)
                .map(|size| "x".repeat(size.parse().unwrap_or(0)))
                .to(Topic::new("small"))
        })
    };
    assert_contains(
        &run_until_error(streams()).await,
        "cannot write the result of",
    );
    let app = start_and_wait(streams().on_error(Stage::Production, |_| Response::Resume)).await;
    assert_eq!(kafka.texts("small", 2).await, ["x", "xx"]);
    app.stop().await.expect("stopped");
    assert_eq!(app.counters().unwritten, 2);

    // A row that the changelog topic rejects must never be skipped.
    let kept = Streams::new("kept", |app| {
        drop(
            app.stream(WORDS)
                .group_by(|_| 0)
                .fold("rows", String::new(), |row, _| *row += &"x".repeat(600_000)),
        )
    });
    let kept = kept
        .bootstrap(kafka.broker.address())
        .property("state.dir", kafka.state.path().display());
    assert_contains(
        &run_until_error(kept.property("production.exception.handler", "resume")).await,
        "cannot write to kept-rows-changelog",
    );
}

#[tokio::test]
async fn a_dead_letter_that_is_too_large_goes_without_its_value() {
    let kafka = Fixture::new(1).await;
    kafka.create("out", 1, &[]).await;
    kafka.create("dead", 1, &[]).await;
    kafka.say("1 2000000 2").await;
    let streams = kafka.streams(|app| {
        app.stream(WORDS)
            .map(|size| "x".repeat(size.parse().unwrap_or(0)))
            .to(Topic::new("out"))
    });
    let streams = streams
        .property("production.exception.handler", "resume")
        .property(DEAD_LETTERS, "dead");
    let app = streams.start().await.expect("started");
    wait_until_async("the commit", async || {
        app.error().is_some() || app.counters().processed == 3
    })
    .await;
    app.stop().await.expect("stopped");
    assert_eq!(kafka.texts("out", 2).await, ["x", "xx"]);
    assert_eq!(kafka.texts("dead", 1).await, [""]);
}

#[tokio::test]
async fn the_dead_letter_of_a_global_table_can_be_read() {
    let kafka = Fixture::new(1).await;
    kafka.create("dead", 1, &[]).await;
    kafka.say("no-number").await;
    let streams =
        kafka.streams(|app| drop(app.global_table(Topic::<String, i64>::new("words"), "numbers")));
    let app = start_and_wait(
        streams
            .property("deserialization.exception.handler", "resume")
            .property(DEAD_LETTERS, "dead"),
    )
    .await;
    app.stop().await.expect("stopped");
    assert_eq!(kafka.texts("dead", 1).await, ["no-number"]);
}

#[tokio::test]
async fn a_property_that_would_be_ignored_or_would_loop_is_refused() {
    let kafka = Fixture::new(1).await;
    for (name, value) in [
        (DEAD_LETTERS, "words"),
        ("production.exception.handler", "retry"),
        ("restore.consumer.isolation.level", "read_uncommitted"),
        ("global.consumer.auto.offset.reset", "latest"),
        ("restore.consumer.max.poll.interval.ms", "1000"),
    ] {
        let error = kafka
            .streams(word_count)
            .property(name, value)
            .start()
            .await
            .err();
        assert_contains(
            &error.map(|error| error.to_string()).unwrap_or_default(),
            name,
        );
    }
}

#[tokio::test]
async fn an_unreachable_dependency_is_retried_until_the_task_timeout() {
    let kafka = Fixture::new(1).await;
    kafka.say("a").await;

    let is_down = Arc::new(AtomicBool::new(true));
    let streams = |stays_down: bool| {
        let is_down = Arc::clone(&is_down);
        let ask = move |word: String| match is_down.swap(stays_down, Ordering::SeqCst) {
            true => Err(Unavailable::new("the registry is down")),
            false => Ok(word),
        };
        kafka.streams(|app| {
            app.stream(WORDS)
                .try_map(ask)
                .group_by(|word| word.clone())
                .count("counts")
                .to(COUNTS)
        })
    };

    assert_contains(
        &run_until_error(streams(true).property("task.timeout.ms", 0)).await,
        "longer than task.timeout.ms: the registry is down",
    );

    let _app = streams(false).start().await.expect("started");
    assert_eq!(kafka.counts(1).await, "a1");
}

#[tokio::test]
async fn tls_and_a_login_work_and_a_wrong_password_or_a_missing_right_is_an_error() {
    let folder = tempfile::tempdir().expect("a directory");
    let made = program("ottla")
        .arg("certificates")
        .arg(folder.path().join("certs"))
        .args(["--user", "alice"])
        .output();
    assert!(made.expect("it runs").status.success());

    let file = |name: &str| folder.path().join("certs").join(name);
    let mut server = ottla_wire::common::properties::parse(
        &std::fs::read_to_string(file("server/server.properties")).expect("a file"),
    )
    .expect("properties");

    server.retain(|key, _| {
        [
            "ssl.",
            "sasl.enabled",
            "listener.name.sasl_ssl",
            "authorizer.",
            "config.providers",
        ]
        .iter()
        .any(|prefix| key.starts_with(prefix))
    });

    let secured = free_address().port();
    let listeners = format!("PLAINTEXT://127.0.0.1:0,SASL_SSL://localhost:{secured}");
    let own = [
        ("listeners", listeners.as_str()),
        ("super.users", "User:admin;User:ANONYMOUS"),
    ];
    let all: Vec<_> = server
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .chain(own)
        .chain(FAST_REBALANCE)
        .collect();
    let kafka = Fixture::from_broker(TemporaryBroker::start_with(&all).expect("a broker"), 1).await;
    let of = |user: &str| {
        kafka
            .streams(word_count)
            .properties(file(&format!("users/{user}/client.properties")))
            .bootstrap(format!("localhost:{secured}"))
    };

    assert_contains(
        &run_until_error(of("alice")).await.to_lowercase(),
        "authoriz",
    );

    let wrong = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="not-this";"#;
    let error = run_until_error(of("admin").property("sasl.jaas.config", wrong)).await;
    assert_contains(&error, "password");
    assert!(!error.contains("not-this"));

    let _app = start_and_wait(of("admin")).await;
    kafka.say("a a").await;
    assert_eq!(kafka.counts(2).await, "a1 a2");
}
