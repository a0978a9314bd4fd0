//! Tests of the metrics endpoint: off by default, with Kafka's names and correct values.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use ottla_wire::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::records::{batch, values, write_transaction};
use test_support::wait::{TIMEOUT, wait_until};

use super::exposition::Scrape;

/// Starts a broker, and returns it with the `host:port` of its metrics endpoint.
fn start() -> (Broker, String) {
    start_with(&[])
}

pub(crate) fn start_with(args: &[&str]) -> (Broker, String) {
    let mut command = command(&["--ephemeral", "--override", "metrics.listener=127.0.0.1:0"]);
    let command = command
        .args(args)
        .env("KAFKA_LOG", "info")
        .args(["--listen", "127.0.0.1:0"]);
    let mut broker = Broker::start_command(command.stderr(Stdio::piped()));
    let log = BufReader::new(broker.process.stderr.take().expect("a log"));
    let mut lines = log.lines().map(|line| line.expect("UTF-8"));
    let line = lines
        .find(|line| line.contains("metrics on http://"))
        .expect("the address of the endpoint");
    let address = line
        .split("http://")
        .nth(1)
        .and_then(|rest| rest.split('/').next())
        .expect("an address")
        .to_owned();
    // Drain the log pipe, so that the broker never blocks on it.
    std::thread::spawn(move || lines.for_each(drop));
    (broker, address)
}

/// Sends `request`, such as `GET /metrics`, and returns the response headers and body.
fn http(address: &str, request: &str, header: Option<&str>) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("the endpoint listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let header = header
        .map(|header| format!("{header}\r\n"))
        .unwrap_or_default();
    write!(
        stream,
        "{request} HTTP/1.1\r\nHost: {address}\r\n{header}Connection: close\r\n\r\n"
    )
    .expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.to_owned(), body.to_owned())
}

/// Sends `request` and returns the status line and body.
pub(crate) fn get(address: &str, request: &str) -> (String, String) {
    let (head, body) = http(address, request, None);
    (head.lines().next().unwrap_or_default().to_owned(), body)
}

/// Scrapes until the quorum's series appear. They are omitted if its thread is busy for a second.
pub(crate) fn page_with_quorum(address: &str) -> String {
    let mut page = String::new();
    wait_until("a scrape has the quorum's series", || {
        page = get(address, "GET /metrics").1;
        page.contains("kafka_controller_kafkacontroller_activecontrollercount")
    });
    page
}

fn metrics(address: &str) -> Scrape {
    let (status, body) = get(address, "GET /metrics");
    assert_eq!(status, "HTTP/1.1 200 OK");
    Scrape::parse(&body, false)
}

pub(crate) fn value(address: &str, series: &str) -> f64 {
    metrics(address).value(series)
}

#[test]
fn metrics_reflect_client_activity() {
    let (broker, address) = start();
    let mut client = broker.connect();
    client.create_topic("metered", 2);
    assert_eq!(
        client
            .produce("metered", 0, batch(&["a", "b", "c"]), 1)
            .error_code,
        0
    );
    assert_eq!(values(&client.fetch("metered", 0, 0)).len(), 3);
    assert_ne!(client.produce("absent", 0, batch(&["d"]), 1).error_code, 0);

    let metrics = Scrape::parse(&page_with_quorum(&address), false);
    let value = |series: &str| metrics.value(series);
    assert_eq!(
        value("kafka_server_brokertopicmetrics_messagesin_total{topic=\"metered\"}"),
        3.0
    );
    assert_eq!(
        value("kafka_server_brokertopicmetrics_messagesin_total"),
        3.0
    );

    let size = value("kafka_log_log_size{partition=\"0\",topic=\"metered\"}");
    assert_eq!(
        value("kafka_server_brokertopicmetrics_bytesin_total{topic=\"metered\"}"),
        size
    );
    assert_eq!(
        value("kafka_server_brokertopicmetrics_bytesout_total{topic=\"metered\"}"),
        size
    );
    assert_eq!(
        value("kafka_log_log_logendoffset{partition=\"0\",topic=\"metered\"}"),
        3.0
    );
    assert_eq!(
        value("kafka_log_log_logendoffset{partition=\"1\",topic=\"metered\"}"),
        0.0
    );
    assert_eq!(
        value("kafka_topic_partition_current_offset{partition=\"0\",topic=\"metered\"}"),
        3.0
    );
    assert_eq!(value("kafka_topic_partitions{topic=\"metered\"}"), 2.0);
    assert_eq!(
        value("kafka_network_requestmetrics_totaltimems_count{request=\"CreateTopics\"}"),
        1.0
    );
    assert_eq!(
        value(
            "kafka_network_requestmetrics_totaltimems_bucket{le=\"+Inf\",request=\"CreateTopics\"}"
        ),
        1.0
    );
    assert!(
        value(
            "kafka_network_requestmetrics_totaltimems{quantile=\"0.99\",request=\"FetchConsumer\"}"
        ) > 0.0
    );
    assert_eq!(
        value("kafka_network_requestmetrics_totaltimems_count{request=\"FetchFollower\"}"),
        0.0
    );
    assert_eq!(
        value(
            "kafka_network_requestmetrics_errors_total{error=\"UNKNOWN_TOPIC_OR_PARTITION\",request=\"Produce\"}"
        ),
        1.0
    );
    assert_eq!(value("kafka_server_replicamanager_leadercount"), 2.0);
    assert_eq!(
        value("kafka_server_replicamanager_underreplicatedpartitions"),
        0.0
    );
    assert_eq!(
        value("kafka_controller_kafkacontroller_activecontrollercount"),
        1.0
    );
    assert_eq!(value("kafka_server_kafkaserver_brokerstate"), 3.0);

    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(
        value(&format!("ottla_build_info{{version=\"{version}\"}}")),
        1.0
    );
    assert_eq!(
        value("kafka_server_socketservermetrics_connection_count{listener=\"PLAINTEXT\"}"),
        1.0
    );
    assert_eq!(value("kafka_server_replicamanager_produceridcount"), 0.0);
    assert_eq!(
        value("kafka_server_group_coordinator_metrics_group_count{protocol=\"share\"}"),
        0.0
    );
    assert_eq!(
        value("kafka_server_group_coordinator_metrics_share_group_count{state=\"Stable\"}"),
        0.0
    );
    assert_eq!(
        value("kafka_server_group_coordinator_metrics_classic_group_count{state=\"Empty\"}"),
        value("kafka_coordinator_group_groupmetadatamanager_numgroupsempty")
    );
    assert_eq!(
        value("kafka_server_group_coordinator_metrics_offset_count"),
        value("kafka_coordinator_group_groupmetadatamanager_numoffsets")
    );
    assert!(!cfg!(target_os = "linux") || value("kafka_server_kafkaserver_linux_disk_syscw") > 0.0);
    assert_eq!(
        value("kafka_server_share_coordinator_metrics_write_total"),
        0.0
    );
    assert_eq!(value("kafka_server_client_metrics_instance_count"), 0.0);
    assert_eq!(
        value("kafka_server_client_metrics_plugin_export_total"),
        0.0
    );
    #[cfg(target_os = "linux")]
    assert!(value("process_resident_memory_bytes") > 0.0);
}

#[test]
fn the_format_is_the_one_that_the_client_accepts() {
    let (_broker, address) = start();
    for (accept, content_type) in [
        (None, "text/plain; version=0.0.4"),
        (Some("text/plain"), "text/plain; version=0.0.4"),
        (
            Some("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5"),
            "application/openmetrics-text; version=1.0.0",
        ),
    ] {
        let (head, body) = http(
            &address,
            "GET /metrics",
            accept.map(|accept| format!("Accept: {accept}")).as_deref(),
        );
        assert!(
            head.to_ascii_lowercase()
                .contains(&format!("content-type: {content_type}; charset=utf-8")),
            "{accept:?}: {head}"
        );
        let page = Scrape::parse(&body, content_type.starts_with("application"));
        assert_eq!(page.value("kafka_server_kafkaserver_brokerstate"), 3.0);
    }
}

/// `min.insync.replicas` is capped at the replication factor.
#[test]
fn a_single_replica_is_enough_whatever_min_insync_replicas_says() {
    let (broker, address) = start_with(&["--override", "min.insync.replicas=2"]);
    broker.connect().create_topic("single", 3);
    let metrics = metrics(&address);
    assert_eq!(
        metrics.value("kafka_server_replicamanager_underminisrpartitioncount"),
        0.0
    );
    assert_eq!(
        metrics.value("kafka_server_replicamanager_atminisrpartitioncount"),
        3.0
    );
    assert_eq!(
        metrics.value("kafka_cluster_partition_atminisr{partition=\"0\",topic=\"single\"}"),
        1.0
    );
}

/// Commits an offset of a topic's first partition, as soon as the group has a coordinator.
fn commit(client: &mut Connection, group: &str, topic: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition {
        committed_offset: offset,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: topic.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        topics: vec![topic],
        ..Default::default()
    };
    let find = FindCoordinatorRequest {
        coordinator_keys: vec![group.to_owned()],
        ..Default::default()
    };

    let started = Instant::now();
    loop {
        client.call(&find, 4);
        let error_code = client.call(&request, 8).topics[0].partitions[0].error_code;
        if error_code == 0 {
            return;
        }
        assert!(
            started.elapsed() < TIMEOUT,
            "no coordinator: error {error_code}"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[tokio::test]
async fn group_metrics_account_for_markers_deletions_and_open_transactions() {
    let (broker, address) = start();
    let mut client = broker.connect();
    let servers = broker.address.to_string();
    client.create_topic("t", 1);
    assert_eq!(
        client
            .produce("t", 0, batch(&["a", "b", "c"]), 1)
            .error_code,
        0
    );

    write_transaction(&servers, "aborted", "t", "x", Some(false)).await;
    commit(&mut client, "done", "t", 3);
    commit(&mut client, "late", "t", 0);

    let figures = |group: &str| {
        let page = Scrape::parse(&http(&address, "GET /metrics", None).1, false);
        let value = |name| {
            page.value(&format!(
                "kafka_consumergroup_{name}{{consumergroup=\"{group}\",topic=\"t\"}}"
            ))
        };
        [
            "lag_sum",
            "unread_records",
            "deleted_unread_records",
            "blocked_partitions",
        ]
        .map(value)
    };

    wait_until("only an aborted record and its marker remain", || {
        figures("done") == [2.0, 0.0, 0.0, 0.0]
    });
    write_transaction(&servers, "open", "t", "x", None).await;
    wait_until("the transaction blocks the group", || {
        figures("done") == [3.0, 1.0, 0.0, 1.0]
    });

    test_support::programs::tool(
        "kafka-delete-records",
        &[
            "--bootstrap-server",
            &servers,
            "--topic",
            "t",
            "--before-offset",
            "2",
            "--yes",
        ],
    );
    assert_eq!(figures("late"), [6.0, 4.0, 2.0, 0.0]);
}

#[test]
fn dashboards_find_their_metrics() {
    let (broker, address) = start();
    let mut client = broker.connect();
    client.create_topic("metered", 1);
    assert_eq!(
        client
            .produce("metered", 0, batch(&["a", "b", "c"]), 1)
            .error_code,
        0
    );

    commit(&mut client, "readers", "metered", 1);
    let page = Scrape::parse(&page_with_quorum(&address), false);

    // A single-node cluster holds no elections, so it has no election metrics.
    let wanted = include_str!("../../monitoring/wanted.txt")
        .lines()
        .filter(|line| !line.starts_with('#') && !line.contains("election_"));
    for line in wanted {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(
            page.names(&words[1..]).contains(words[0]),
            "{line} is missing"
        );
    }

    assert_eq!(
        page.value("kafka_consumergroup_lag_sum{consumergroup=\"readers\",topic=\"metered\"}"),
        2.0
    );

    for summary in [
        "kafka_network_requestmetrics_totaltimems",
        "kafka_log_logflushstats_logflushrateandtimems",
    ] {
        assert_eq!(page.families[summary], "summary");
    }
}

#[test]
fn health_and_readiness_are_one_line() {
    let (_broker, address) = start();
    for path in ["/health", "/serving", "/ready"] {
        assert_eq!(
            get(&address, &format!("GET {path}")),
            ("HTTP/1.1 200 OK".to_owned(), "ok\n".to_owned())
        );
    }
    assert_eq!(get(&address, "GET /nothing").0, "HTTP/1.1 404 Not Found");
    assert_eq!(
        get(&address, "POST /metrics").0,
        "HTTP/1.1 405 Method Not Allowed"
    );
}

#[test]
fn an_invalid_metrics_address_is_rejected() {
    let output = command(&["--ephemeral", "--override", "metrics.listener=9404"])
        .args(["--listen", "127.0.0.1:0"])
        .output()
        .expect("runs");
    assert!(!output.status.success());
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        "ottla serve: metrics.listener=9404: expected HOST:PORT\n"
    );
}

#[test]
fn a_login_guards_the_metrics_and_not_the_probes() {
    let (_broker, address) = start_with(&[
        "--override",
        "metrics.username=a",
        "--override",
        "metrics.password=b",
    ]);

    // These are a:b, a:c and a: in base64.
    for (credentials, status) in [
        ("Basic YTpi", 200),
        ("basic YTpi", 200),
        ("Basic YTpj", 401),
        ("Basic YTo=", 401),
        ("Bearer YTpi", 401),
    ] {
        let (head, body) = http(
            &address,
            "GET /metrics",
            Some(&format!("Authorization: {credentials}")),
        );
        assert!(
            head.starts_with(&format!("HTTP/1.1 {status}")),
            "{credentials}: {head}"
        );
        assert_eq!(body.contains("kafka_"), status == 200, "{credentials}");
    }

    assert_eq!(get(&address, "GET /metrics").0, "HTTP/1.1 401 Unauthorized");
    assert_eq!(get(&address, "GET /ready").0, "HTTP/1.1 200 OK");
}

#[test]
fn ineffective_metrics_security_settings_are_rejected() {
    for (setting, cause) in [
        ("metrics.username=a", "must both have a value"),
        ("metrics.password=", "must both have a value"),
        (
            "metrics.ssl.client.auth=required",
            "has no effect without TLS",
        ),
        (
            "metrics.ssl.client.auht=required",
            "is not a setting of TLS",
        ),
        (
            "metrics.listener=https://127.0.0.1:0",
            "TLS needs a certificate: set metrics.ssl.keystore.location",
        ),
        ("metrics.listener=htps://127.0.0.1:0", "expected HOST:PORT"),
        ("metrics.per.partition.enable=no", "expected true or false"),
    ] {
        let words = [
            "--ephemeral",
            "--until-stdin-ends",
            "--override",
            "metrics.listener=127.0.0.1:0",
            "--override",
            setting,
        ];

        let output = command(&words)
            .args(["--listen", "127.0.0.1:0"])
            .stdin(Stdio::null())
            .output()
            .expect("runs");
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{setting}: {output:?}"
        );
    }
}

#[test]
fn groups_above_the_limit_of_series_are_summed() {
    // A group has 7 series for its topic, and 2 for its partition.
    let (broker, address) = start_with(&["--override", "metrics.max.group.series=9"]);
    let mut client = broker.connect();
    client.create_topic("metered", 1);
    let produced = client.produce("metered", 0, batch(&["a", "b", "c"]), 1);
    assert_eq!(produced.error_code, 0);
    let summed = |page: &Scrape| {
        ["partitions", "groups"]
            .map(|over| page.value(&format!("ottla_metrics_summed_groups{{over=\"{over}\"}}")))
    };

    commit(&mut client, "c", "metered", 0);
    assert_eq!(summed(&metrics(&address)), [0.0, 0.0]);

    commit(&mut client, "b", "metered", 1);
    commit(&mut client, "a", "metered", 2);
    let page = metrics(&address);
    assert_eq!(summed(&page), [0.0, 2.0]);
    let lag = |group: &str| {
        page.value(&format!(
            "kafka_consumergroup_lag_sum{{consumergroup=\"{group}\",topic=\"metered\"}}"
        ))
    };
    assert_eq!((lag("a"), lag("__summed_groups")), (1.0, 5.0));
    assert_eq!(
        page.value("kafka_server_group_coordinator_metrics_offset_count"),
        3.0
    );

    // The alerts on single groups need figures that the sum does not have.
    let text = get(&address, "GET /metrics").1;
    assert_eq!(text.matches("\"__summed_groups\"").count(), 3, "{text}");
}

#[test]
fn the_series_of_single_partitions_can_be_left_out() {
    let (broker, address) = start_with(&["--override", "metrics.per.partition.enable=false"]);
    let mut client = broker.connect();
    client.create_topic("metered", 1);
    assert_eq!(
        client
            .produce("metered", 0, batch(&["a", "b", "c"]), 1)
            .error_code,
        0
    );

    commit(&mut client, "readers", "metered", 1);
    let page = metrics(&address);
    assert!(
        page.names(&["partition"]).is_empty(),
        "{:?}",
        page.names(&["partition"])
    );
    assert_eq!(
        page.value("kafka_consumergroup_lag_sum{consumergroup=\"readers\",topic=\"metered\"}"),
        2.0
    );
    assert!(page.value("kafka_log_logmanager_size_bytes") > 0.0);
}
