//! What a worker does for a source on bad days, with and without transactions.

use ottla::connect::Written;
use serde_json::json;

use crate::fixture::eventually;
use crate::scripted::{Stage, Step, batch};

const EXACTLY_ONCE: [(&str, &str); 2] = [("group.id", "g"), ("exactly.once.source.support", "enabled")];

fn play(stage: &Stage, batches: &[(&[&str], Option<i64>)]) {
    stage.script().steps.extend(batches.iter().map(|(values, position)| Step::Batch(batch(values, *position))));
}

#[test]
fn a_panic_fails_the_task_which_continues_after_what_has_arrived() {
    let stage = Stage::new(&[("offset.flush.interval.ms", "600000")]);
    play(&stage, &[(&["a", "b"], Some(2))]);
    stage.script().steps.push_back(Step::Panic);
    stage.create(json!({"topic.creation.default.partitions": "3", "topic.creation.default.replication.factor": "1"}));
    stage.wait_until("it has restarted", |script| script.starts == 2);
    assert_eq!(stage.script().started_at, Some(2));
    assert!(stage.task("RUNNING").to_string().contains("has panicked, which is a bug in it: as the script says"));
    assert!(stage.broker.tool(&["topics", "--describe", "--topic", "out"]).contains("PartitionCount: 3"));
    assert_eq!(stage.ask("GET", "/topics", None), json!({"c": {"topics": ["out"]}}));
}

#[test]
fn no_offset_is_stored_past_a_record_that_the_broker_refuses() {
    let stage = Stage::new(&[]);
    stage.broker.tool(&["topics", "--create", "--topic", "out", "--config", "max.message.bytes=500"]);
    let large = "x".repeat(1000);
    play(&stage, &[(&["a"], Some(1)), (&[&large], Some(2)), (&["b"], Some(3))]);
    stage.create(json!({}));
    assert!(stage.trace().ends_with("it does not restart by itself, because each try would write the same records again"));
    assert_eq!(stage.offset(), json!({"position": 1}));

    stage.script().places.clear();
    play(&stage, &[(&[&large, "c"], Some(4))]);
    stage.create(json!({"errors.tolerance": "all"}));
    stage.wait_until("it is skipped", |script| script.committed == Some(4));
    assert!(matches!(stage.script().places[..], [.., None, Some(Written { partition: 0, .. })]));
}

#[test]
fn a_task_that_hangs_is_given_up() {
    let stage = Stage::new(&[("task.shutdown.graceful.timeout.ms", "100")]);
    stage.script().steps.push_back(Step::Hang);
    stage.create(json!({}));
    stage.wait_until("it hangs", |script| script.steps.is_empty());
    stage.ask("POST", "/tasks/0/restart", None);
    play(&stage, &[(&["a"], Some(1))]);
    stage.wait_until("a new task works", |script| script.committed == Some(1));
}

#[test]
fn a_transaction_ends_only_where_offsets_cover_its_records() {
    let stage = Stage::new(&EXACTLY_ONCE);
    play(&stage, &[(&["a"], None), (&["b"], Some(2)), (&["lost"], None), (&[], None)]);
    stage.script().steps.push_back(Step::Panic);
    play(&stage, &[(&["c"], Some(3))]);
    stage.create(json!({}));
    stage.wait_until("the second task commits", |script| script.committed == Some(3));
    assert_eq!(stage.broker.consume("out", 3), ["a", "b", "c"]);
    assert_eq!(stage.broker.consume("offsets", 2), [r#"{"position":2}"#, r#"{"position":3}"#]);
    let script = stage.script();
    assert_eq!((script.started_at, script.places.len()), (Some(2), 3));
}

#[test]
fn a_connector_ends_its_transactions_and_may_have_its_own_topic_of_offsets() {
    let stage = Stage::new(&EXACTLY_ONCE);
    let mut last = batch(&["b"], Some(2));
    last.ends_transaction = true;
    stage.script().steps.extend([Step::Batch(batch(&["a"], Some(1))), Step::Batch(last), Step::Batch(batch(&["open"], Some(3)))]);
    stage.create(json!({"transaction.boundary": "connector", "offsets.storage.topic": "own"}));
    stage.wait_until("all is polled", |script| script.steps.is_empty() && script.committed == Some(2));
    stage.ask("PUT", "/stop", None);
    eventually("the task is gone", || (stage.ask("GET", "/status", None)["tasks"] == json!([])).then_some(()));
    assert_eq!(stage.offset(), json!({"position": 2}));
    assert_eq!([stage.broker.consume("own", 1), stage.broker.consume("offsets", 1)], [[r#"{"position":2}"#]; 2]);

    stage.ask("DELETE", "/offsets", None);
    assert!(stage.offset().is_null());
}

#[test]
fn a_fenced_task_that_is_still_the_owner_continues_without_duplicates() {
    let stage = Stage::new(&EXACTLY_ONCE);
    play(&stage, &[(&["a"], Some(1))]);
    stage.create(json!({"transaction.boundary": "interval", "transaction.boundary.interval.ms": "10"}));
    stage.wait_until("the first commit", |script| script.committed == Some(1));
    stage.broker.tool(&["transactions", "forceTerminateTransaction", "--transactionalId", "g-c-0"]);
    play(&stage, &[(&["fenced"], Some(2))]);
    stage.wait_until("it has restarted", |script| script.starts == 2);
    assert_eq!(stage.script().started_at, Some(1));
    play(&stage, &[(&["b"], Some(2))]);
    assert_eq!(stage.broker.consume("out", 2), ["a", "b"]);
}
