//! Tests the status that an application reports to operators, especially when it is stalled.

use std::sync::{Arc, Mutex};

use ottla::streams::StreamsState;
use test_support::ports::free_address;
use test_support::wait::wait_until_async;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::{Fixture, assert_contains, run_until_error, start_and_wait};
use crate::group::count_by_key;
use crate::proxy::{Fault, broker_behind_proxy};

/// Returns the status and the body of the response, such as `200 ok`.
async fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    stream
        .write_all(
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                .as_bytes(),
        )
        .await
        .expect("sent");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    format!("{} {}", &head[9..12], body.trim_end())
}

#[tokio::test]
async fn metrics_and_probes_are_served_until_the_application_ends() {
    let kafka = Fixture::new(1).await;
    let address = free_address().to_string();
    let app = start_and_wait(kafka.streams(count_by_key).metrics_listener(&address)).await;
    kafka.say("a a").await;
    wait_until_async("the commit", async || app.counters().processed == 2).await;
    for probe in ["/health", "/serving", "/ready"] {
        assert_eq!(get(&address, probe).await, "200 ok");
    }
    let metrics = get(&address, "/metrics").await;
    for sample in [
        r#"ottla_streams_records_total{application="app"} 2.0"#,
        r#"ottla_streams_dropped_records_total{application="app",reason="unwritten"} 0.0"#,
        r#"ottla_streams_state{application="app",state="running"} 1.0"#,
        r#"ottla_streams_tasks{application="app",role="active"} 1.0"#,
        r#"ottla_streams_lag{application="app",role="restoring"} 0.0"#,
        r#"ottla_streams_last_commit_timestamp_seconds{application="app"} "#,
    ] {
        assert_contains(&metrics, sample);
    }
    let manual = include_str!("../../docs/rust/streams.md");
    for name in metrics.lines().filter_map(|line| {
        line.strip_prefix("# TYPE ottla_streams_")?
            .split(' ')
            .next()
    }) {
        assert!(
            manual.contains(&format!("`{name}")),
            "the manual lacks {name}"
        );
    }

    assert_contains(
        &run_until_error(kafka.streams(count_by_key).metrics_listener(&address)).await,
        "cannot serve metrics at",
    );
    assert_contains(
        &run_until_error(kafka.streams(count_by_key).metrics_listener("9404")).await,
        "must be HOST:PORT",
    );
    app.stop().await.expect("stopped");
    start_and_wait(kafka.streams(count_by_key).metrics_listener(&address)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_commit_is_reported_as_a_stall_with_its_lag() {
    let loses = Arc::new(Mutex::new(Fault::Nothing));
    let address = free_address().to_string();
    let kafka = Fixture::from_broker(broker_behind_proxy(Arc::clone(&loses)), 1).await;
    let app = start_and_wait(
        kafka
            .streams(count_by_key)
            .property("max.block.ms", 600_000)
            .metrics_listener(&address),
    )
    .await;

    *loses.lock().expect("a lock") = Fault::Responses;
    kafka.say("a a").await;
    wait_until_async("the stall", async || {
        app.state() == StreamsState::Stalled && app.lag() == 2
    })
    .await;
    assert_contains(
        &get(&address, "/ready").await,
        "503 a commit has been waiting",
    );
    assert_eq!(get(&address, "/health").await, "200 ok");

    *loses.lock().expect("a lock") = Fault::Nothing;
    wait_until_async("the stall's end", async || {
        app.state() == StreamsState::Running && app.lag() == 0
    })
    .await;
}

#[tokio::test]
async fn a_deleted_output_does_not_wait_for_the_timeouts_of_the_producer() {
    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let kafka = Fixture::new(1).await;
        let streams = kafka
            .streams(count_by_key)
            .property("processing.guarantee", guarantee);
        let app = start_and_wait(
            streams
                .property("max.block.ms", 600_000)
                .property("delivery.timeout.ms", 600_000),
        )
        .await;
        kafka.send_words_at(&app, &[("a", 1)]).await;
        kafka.delete("counts").await;
        kafka.send_words_at(&app, &[("a", 2)]).await;
        assert_eq!(kafka.counts(1).await, "a2", "{guarantee}");
    }
}
