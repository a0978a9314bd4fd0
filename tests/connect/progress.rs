//! Tests of the lag and progress metrics that reveal a stalled task.

use ottla::connect::ConnectError;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use serde_json::{Value, json};
use test_support::programs::{ottla, output_of};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, metric};
use crate::scripted::{Harness, Step, batch};

const OLD_TIMESTAMP_MS: i64 = 1_000_000_000_000;

fn task_metric(harness: &Harness, name: &str) -> Option<f64> {
    metric(
        &harness.url,
        &format!(r#"{name}{{connector="c",task="0"}}"#),
    )
}

#[test]
fn the_lag_of_a_sink_grows_while_it_is_stuck() {
    let harness = Harness::new(&[]);
    let wait_for_lag = |lag: f64| {
        eventually("the lag", || {
            task_metric(&harness, "sink_task_sink_record_lag_max").filter(|now| *now == lag)
        })
    };
    harness.script().judge = Some(Box::new(|_| Err(ConnectError::retriable("away"))));
    harness.broker.produce("in", &["a"]);
    harness.create(json!({"topics": "in", "errors.retry.delay.max.ms": "200"}));
    wait_for_lag(1.0);
    harness.broker.produce("in", &["b", "c"]);
    wait_for_lag(3.0);
    assert_eq!(
        metric(
            &harness.url,
            r#"sink_task_partition_lag{connector="c",task="0",topic="in",partition="0"}"#
        ),
        Some(3.0)
    );

    let times = || {
        [
            "task_last_commit_timestamp_seconds",
            "task_last_record_age_seconds",
        ]
        .map(|name| task_metric(&harness, name).is_some())
    };
    assert_eq!(times(), [false; 2]);

    harness.script().judge = None;
    wait_for_lag(0.0);
    assert_eq!(times(), [true; 2]);
}

#[test]
fn a_partition_that_has_only_aborted_records_leaves_no_lag() {
    let harness = Harness::new(&[]);
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", &harness.broker.address)
        .flag("transactional.id", "t");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");

    let producer = runtime.block_on(async {
        let producer = Producer::connect(&config.build().expect("valid"))
            .await
            .expect("connected");
        producer.init_transactions().await.expect("begun");
        producer.begin_transaction().expect("begun");

        let record = ProducerRecord {
            topic: "in",
            value: Some(b"a".as_slice()),
            ..ProducerRecord::default()
        };
        producer
            .send(record)
            .await
            .expect("sent")
            .wait()
            .await
            .expect("written");

        producer
    });

    let wait_for_lag = |lag: f64| {
        eventually("the lag", || {
            task_metric(&harness, "sink_task_sink_record_lag").filter(|now| *now == lag)
        })
    };
    harness.create(json!({"topics": "in", "consumer.override.isolation.level": "read_committed"}));
    wait_for_lag(1.0);
    runtime
        .block_on(producer.abort_transaction())
        .expect("aborted");
    wait_for_lag(0.0);
}

#[test]
fn source_lag_is_the_age_of_its_last_record() {
    let harness = Harness::new(&[]);
    let mut old = batch(&["a"], Some(1));
    old.records[0].timestamp = Some(OLD_TIMESTAMP_MS);
    harness.script().steps.push_back(Step::Batch(old));
    harness.create(json!({}));
    let now = eventually("the commit", || {
        task_metric(&harness, "task_last_commit_timestamp_seconds")
    });
    let age = now - OLD_TIMESTAMP_MS as f64 / 1000.0;
    let is_about_the_age = |seconds: f64| (seconds / age - 1.0).abs() < 0.001;
    assert!(task_metric(&harness, "task_last_record_age_seconds").is_some_and(is_about_the_age));
    assert!(
        task_metric(&harness, "source_task_milliseconds_behind_source")
            .is_some_and(|ms| is_about_the_age(ms / 1000.0))
    );
}

#[test]
fn each_worker_reports_the_progress_of_all_tasks() {
    let broker = Broker::start();
    let workers = [(); 2].map(|()| Worker::distributed(&broker, &[]));
    broker.produce("in", &["a"]);
    workers[0].put(
        "s",
        &json!({"connector.class": "FileStreamSink", "topics": "in", "file": "out"}),
    );

    for worker in &workers {
        let numbers = || {
            let mut status = ottla(&[
                "connect",
                "status",
                "s",
                "--output",
                "json",
                "--url",
                &worker.url,
            ]);

            let rows: Value = serde_json::from_str(&output_of(
                status.args(["--bootstrap-server", &broker.address]),
            ))
            .expect("JSON");
            rows[0]["progress"]["0"].clone()
        };

        eventually("the numbers", || {
            Some(numbers())
                .filter(|numbers| numbers["lag"] == 0 && numbers["last_commit_timestamp"].is_i64())
        });
    }
}
