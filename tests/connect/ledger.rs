//! Tests the ledger, which records altered or missed data, and requests to reread a table.

use std::process::{Output, Stdio};

use ottla::connect::Context;
use ottla_connect_api::{Discrepancy, SnapshotProgress};
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::programs::{ottla, output_of};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker};
use crate::scripted::Harness;

/// A row whose field `credit` has the default 100.
fn row(credit: Value) -> String {
    let fields = json!([{"field": "credit", "type": "int32", "optional": true, "default": 100}]);
    json!({"schema": {"type": "struct", "fields": fields}, "payload": {"credit": credit}})
        .to_string()
}

fn sink(more: &[(&str, &str)]) -> Value {
    let usual = [
        ("connector.class", "FileStreamSink"),
        ("topics", "in"),
        ("file", "out"),
        ("value.converter", "JsonConverter"),
    ];
    usual.iter().chain(more).copied().collect()
}

fn run_subcommand(url: &str, words: &[&str]) -> Output {
    ottla(&["connect", "--url", url])
        .args(words)
        .output()
        .expect("it runs")
}

fn ledger(worker: &Worker) -> Value {
    worker.wait_for_status("a", |_| true)["connector"]["ledger"].clone()
}

fn wait_for_commit(worker: &Worker, offset: i64) {
    let is_there = || {
        worker.call("GET", "/connectors/a/offsets", None).1["offsets"][0]["offset"]["kafka_offset"]
            == offset
    };
    eventually("the sink has committed", || is_there().then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_ledger_entry_is_stored_before_its_offset_and_survives_a_kill() {
    for start in [Worker::standalone, Worker::distributed] {
        let broker = Broker::start();
        let mut worker = start(&broker, &[]);
        broker.produce("in", &[&row(json!(1)), &row(Value::Null)]);
        worker.put("a", &sink(&[]));
        wait_for_commit(&worker, 2);
        worker.restart(Signal::KILL);
        worker.put("a", &sink(&[]));
        let entry = ledger(&worker)[0].clone();
        assert_eq!(
            json!([
                entry["table"],
                entry["column"],
                entry["count"],
                entry["first"]["offset"]
            ]),
            json!(["in", "credit", 1, "in-0@1"])
        );

        worker.ask("DELETE", "/connectors/a", None);
        worker.put("a", &sink(&[("topics", "other")]));
        assert_eq!(
            ledger(&worker),
            Value::Null,
            "a new connector of that name starts with none"
        );
    }
}

#[test]
fn replacing_a_null_reports_the_config_key_that_prevents_it() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    let mut config = vec![
        ("transforms", "t"),
        (
            "transforms.t.type",
            "org.apache.kafka.connect.transforms.ReplaceField$Value",
        ),
    ];

    let remedies = [
        (
            "value.converter.replace.null.with.default",
            "set value.converter.replace.null.with.default=false in",
        ),
        (
            "transforms.t.replace.null.with.default",
            "set replace.null.with.default=false in each transform",
        ),
    ];

    for step in 0..3 {
        worker.put("a", &sink(&config));
        eventually("the task has this config", || {
            (worker.log().matches("task a-0 is running").count() > step).then_some(())
        });
        broker.produce("in", &[&row(Value::Null), &row(Value::Null)]);
        wait_for_commit(&worker, 2 * step as i64 + 2);

        let Some(&(suggested_fix, advice)) = remedies.get(step) else {
            break;
        };

        worker.wait_for_status("a", |status| status["connector"]["ledger"][0]["count"] == 2);
        let table = output_of(&mut ottla(&[
            "connect",
            "ledger",
            "a",
            "in",
            "--url",
            &worker.url,
        ]));
        assert!(
            table.lines().count() == 2 && table.contains(advice),
            "{table}"
        );

        let notice =
            String::from_utf8(run_subcommand(&worker.url, &["status"]).stderr).expect("text");
        assert!(
            notice.contains(
                "'a' has changed or missed data in in.credit; see 'ottla connect ledger a --url "
            ),
            "{notice}"
        );

        let metrics = worker.get("/metrics");
        assert!(
            metrics
                .as_str()
                .is_some_and(|text| text
                    .contains(r#"discrepancies{connector="a",table="in",column="credit""#)),
            "{metrics}"
        );
        assert_eq!(
            worker.ask("DELETE", "/connectors/a/ledger?table=other", None),
            json!({"cleared": 0})
        );
        assert_eq!(
            worker
                .call("DELETE", "/connectors/a/ledger?tables=other", None)
                .0,
            400
        );
        assert!(
            run_subcommand(&worker.url, &["ledger", "a", "--clear", "--yes"])
                .status
                .success()
        );
        config.push((suggested_fix, "false"));
    }

    assert_eq!(ledger(&worker), Value::Null);
    assert_eq!(
        output_of(&mut ottla(&[
            "connect",
            "ledger",
            "a",
            "--url",
            &worker.url,
            "--output",
            "json"
        ]))
        .trim(),
        "[]"
    );

    let refusal = run_subcommand(&worker.url, &["snapshot", "a", "t"]);
    assert!(
        !refusal.status.success()
            && String::from_utf8_lossy(&refusal.stderr).contains("cannot read a table again")
    );
}

/// Starts the scripted source, and returns its task's context.
fn source(harness: &Harness) -> Context {
    harness.create(json!({"pin": "hunter2-hunter2"}));
    eventually("the task has started", || harness.script().context.take())
}

#[test]
fn a_ledger_has_a_limit_and_shows_no_secret() {
    let harness = Harness::new(&[]);
    let context = source(&harness);
    for table in 0..1003 {
        context.record(
            &Discrepancy::new("lost", table, "hunter2-hunter2 is gone", "look"),
            &table,
        );
    }

    (0..3).for_each(|_| {
        context.note(&Discrepancy::new(
            "lost",
            7,
            "hunter2-hunter2 is gone",
            "look",
        ))
    });

    let count = |entry: &Value| entry["count"].as_u64().expect("a count");
    let entries = eventually("all is counted", || {
        let entries = harness.ask("GET", "/status", None)["connector"]["ledger"]
            .as_array()
            .cloned()?;
        (entries.iter().map(count).sum::<u64>() == 1003).then_some(entries)
    });
    assert_eq!(entries.len(), 1001);
    assert_eq!(
        entries
            .iter()
            .find(|entry| entry["table"] == "(other tables)")
            .map(count),
        Some(3)
    );
    assert!(!json!(entries).to_string().contains("hunter2-hunter2"));
}

#[test]
fn a_snapshot_request_is_redelivered_to_tasks_until_done() {
    for properties in [&[][..], &[("group.id", "g")]] {
        let harness = Harness::new(properties);
        let first = source(&harness);
        harness.task("RUNNING");
        let mut command = ottla(&[
            "connect",
            "snapshot",
            "c",
            "good",
            "bad",
            "--url",
            &harness.url,
        ]);
        let command = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let requests = eventually("both are stored", || {
            Some(first.snapshot_requests()).filter(|requests| requests.len() == 2)
        });
        assert_eq!([&requests[0].table, &requests[1].table], ["good", "bad"]);
        first.report_snapshot(
            &requests[1],
            SnapshotProgress::Failed("no such table".to_owned()),
        );
        first.report_snapshot(&requests[0], SnapshotProgress::Running(5));
        let output = command.wait_with_output().expect("it ends");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "Connector c is reading good again.\n"
        );
        assert!(
            !output.status.success()
                && String::from_utf8_lossy(&output.stderr)
                    .contains("cannot read bad again: no such table")
        );

        harness.ask("POST", "/tasks/0/restart", None);
        let second = eventually("the task has started again", || {
            harness.script().context.take()
        });
        assert_eq!(second.snapshot_requests(), requests[..1]);
        second.report_snapshot(&requests[0], SnapshotProgress::Done(9));
        assert_eq!(second.snapshot_requests(), []);
        let is_done = |snapshot: &Value| snapshot["state"] == "DONE" && snapshot["rows"] == 9;
        eventually("it is done", || {
            is_done(&harness.ask("GET", "/status", None)["snapshots"][0]).then_some(())
        });

        harness.ask("POST", "/snapshots", Some(&json!({"tables": ["a", "b"]})));
        let open = second.snapshot_requests();
        let cancel = |tables: &[&str]| {
            run_subcommand(
                &harness.url,
                &[&["snapshot", "c", "--cancel"][..], tables].concat(),
            )
        };
        assert!(
            String::from_utf8_lossy(&cancel(&["a", "good"]).stderr).contains("No snapshot of good")
        );
        assert_eq!(
            String::from_utf8_lossy(&cancel(&["a"]).stdout),
            "Cancelled the snapshot of a by c.\n"
        );
        assert_eq!(
            (second.cancelled_snapshots(), second.snapshot_requests()),
            (vec![open[0].id.clone()], open[1..].to_vec())
        );
        second.report_snapshot(&open[0], SnapshotProgress::Running(3));
        let late = || {
            Some(harness.ask("GET", "/status", None)["snapshots"][2].clone())
                .filter(|snapshot| snapshot["rows"] == 3)
        };
        assert_eq!(
            eventually("the late report is stored", late)["state"],
            "CANCELLED"
        );
        assert!(cancel(&[]).status.success() && second.snapshot_requests().is_empty());
    }
}
