//! Tests how metrics, `ottla health` and the tools report on tiered topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::{ClientConfig, ClientKind, Cluster, PeekRequest, peek};
use ottla_object_storage::{ErrorKind, Fault, Operation};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};
use test_support::records::{batch, values};
use test_support::wait::{eventually, wait_until};

use super::fixture::{TieredCluster, value};
use super::in_memory::Node;

const HEALTH: &str = "ottla health --output json";

fn bucket_row(report: &[u8]) -> Value {
    let report: Value = serde_json::from_slice(report).expect("JSON");
    report["checks"]
        .as_array()
        .expect("checks")
        .iter()
        .find(|check| check["name"] == "bucket")
        .cloned()
        .unwrap_or_default()
}

fn row(node: &Node) -> Value {
    bucket_row(node.run(HEALTH).1.as_bytes())
}

fn finding(row: &Value, kind: &str) -> Option<String> {
    Some(
        row["findings"]
            .as_array()?
            .iter()
            .find(|finding| finding["kind"] == kind)?["message"]
            .as_str()?
            .to_owned(),
    )
}

fn topic_metric(node: &Node, name: &str) -> f64 {
    node.metric(&format!(
        "kafka_server_brokertopicmetrics_remote{name}{{topic=\"t\"}}"
    ))
}

#[test]
fn failed_uploads_are_reported_with_their_cause_until_they_recover() {
    let node = Node::start_with_records(1, &[]);
    let segment_bytes = 10.0 * batch(&[&value(0)]).len() as f64;
    wait_until("three segments are counted", || {
        topic_metric(&node, "logmetadatacount") == 3.0
    });
    assert_eq!(
        ["logsizebytes", "copybytes_total"].map(|name| topic_metric(&node, name)),
        [3.0 * segment_bytes; 2]
    );
    assert!(
        node.run("ottla health")
            .1
            .contains("2 topics with at least 1 replica"),
        "its own topics count as internal"
    );

    let healthy = row(&node);
    assert!(
        healthy["summary"]
            .as_str()
            .is_some_and(|summary| summary.starts_with("5 records of 1 partition not uploaded yet")),
        "{healthy}"
    );

    node.inject_fault(Operation::Put, ".log", Fault::Fail(ErrorKind::Denied));
    node.produce(0, 35..55);
    wait_until("two segments wait", || {
        topic_metric(&node, "copylagsegments") == 2.0
            && topic_metric(&node, "copyerrors_total") > 0.0
    });
    assert_eq!(topic_metric(&node, "copylagbytes"), 2.0 * segment_bytes);

    let message = eventually("a finding", || finding(&row(&node), "tieringFailing"));
    assert!(
        message.contains("t-0 on broker 1 (26.12 KiB not uploaded)") && message.contains(".log"),
        "{message}"
    );

    let gauges = || {
        ["upload_stalled_seconds", "failing_partitions"]
            .map(|name| node.metric(&format!("ottla_remote_{name}")) > 0.0)
    };
    assert_eq!(gauges(), [true; 2]);

    node.store.clear_faults();
    wait_until("all is well", || {
        row(&node)["status"] == "ok" && gauges() == [false; 2]
    });
}

#[test]
fn an_unreadable_object_is_a_problem_until_its_records_are_given_up() {
    let node = Node::start_with_records(1, &[("remote.fetch.max.wait.ms", "20")]);
    let key = node
        .store
        .objects()
        .into_keys()
        .find(|key| key.starts_with("t-") && key.ends_with(".log"))
        .expect("an object");
    node.store.remove(&key);
    wait_until("the read fails", || {
        node.connect().fetch("t", 0, 0).error_code != 0
    });

    let message = finding(&row(&node), "remoteReadFailing").expect("a finding");
    assert!(
        message.contains(&key) && message.contains("offsets 0 to 9"),
        "{message}"
    );
    assert!(
        topic_metric(&node, "fetcherrors_total") > 0.0
            && node.metric("ottla_remote_unreadable_partitions") == 1.0
    );

    node.tool("kafka-delete-records --topic t --before-offset 10 --yes");
    assert_eq!(finding(&row(&node), "remoteReadFailing"), None);
    wait_until("the next segment is read", || {
        values(&node.connect().fetch("t", 0, 19)).len() == 1
    });
    assert_eq!(
        topic_metric(&node, "fetchbytes_total"),
        batch(&[&value(0)]).len() as f64
    );
}

#[test]
fn a_failed_read_is_no_problem_after_another_read_has_covered_its_offset() {
    let node = Node::start_with_records(1, &[("remote.fetch.max.wait.ms", "20")]);
    node.inject_fault(Operation::Get, ".log", Fault::Fail(ErrorKind::Denied));
    wait_until("the read fails", || {
        node.connect().fetch("t", 0, 3).error_code != 0
    });
    assert!(finding(&row(&node), "remoteReadFailing").is_some());

    node.store.clear_faults();
    wait_until("offset 3 is read with the earlier ones", || {
        values(&node.connect().fetch("t", 0, 0)).len() > 3
    });
    assert_eq!(finding(&row(&node), "remoteReadFailing"), None);
}

#[test]
fn a_failed_read_or_search_ends_with_the_fault_although_its_client_has_left() {
    let node = Node::start_with_records(2, &[("remote.fetch.max.wait.ms", "20")]);
    let unreadable = || node.metric("ottla_remote_unreadable_partitions");
    let denials = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&denials);
    node.store.set_faults(move |operation, key| {
        let is_denied = operation == Operation::Get && key.starts_with("t-");
        count.fetch_add(usize::from(is_denied), Ordering::SeqCst);
        is_denied.then_some(Fault::Fail(ErrorKind::Denied))
    });
    wait_until("the read fails", || {
        node.connect().fetch("t", 0, 3).error_code != 0
    });
    assert_eq!(node.list(1, 0, 60_000), Err(ErrorCode::KafkaStorageError));
    let errors = topic_metric(&node, "fetcherrors_total");

    let by_clients = denials.load(Ordering::SeqCst);
    wait_until("the broker has tried again", || {
        denials.load(Ordering::SeqCst) >= by_clients + 2
    });
    assert_eq!(unreadable(), 2.0);

    node.store.clear_faults();
    wait_until("both failures have ended", || unreadable() == 0.0);
    assert_eq!(finding(&row(&node), "remoteReadFailing"), None);
    assert_eq!(topic_metric(&node, "fetcherrors_total"), errors);
}

#[test]
fn a_re_created_topic_does_not_inherit_a_failed_read() {
    let tiered = TieredCluster::start(1, &[]);
    let failure = || {
        let report = tiered.try_tool(HEALTH).stdout;
        finding(&bucket_row(&report), "remoteReadFailing")
    };
    tiered.fill("t", "1");
    for object in tiered.objects("t") {
        std::fs::remove_file(object).expect("removed");
    }
    wait_until("the read fails", || {
        tiered.leader("t").fetch("t", 0, 3).error_code != 0
    });
    assert!(failure().is_some());

    tiered.tool("kafka-topics --delete --topic t");
    tiered.fill("t", "1");

    assert_eq!(failure(), None);
    tiered.assert_has("t", 0..35);
}

#[test]
fn a_backup_that_fails_shows_with_its_age() {
    let node = Node::start_with_records(
        1,
        &[
            ("remote.backup.enable", "true"),
            ("remote.backup.interval.ms", "100"),
        ],
    );

    wait_until("the backup has an age", || {
        row(&node)["summary"]
            .as_str()
            .is_some_and(|summary| summary.contains("the backup is"))
    });
    node.inject_fault(Operation::Put, "backup", Fault::Fail(ErrorKind::Denied));
    node.connect().create_topic("new", 1);
    eventually("a finding", || finding(&row(&node), "backupBehind"));
    wait_until("the backup ages", || {
        node.metric("ottla_backup_age_seconds")
            > 10.0 * node.metric("ottla_backup_interval_seconds")
    });
    node.store.clear_faults();
    wait_until("all is well", || row(&node)["status"] == "ok");
}

#[test]
fn topics_that_a_restore_would_lose_are_named_without_changing_the_exit_code() {
    let node = Node::start_with_records(
        1,
        &[("remote.backup.enable", "true"), ("log.retention.ms", "-1")],
    );
    let alter = |topic: &str, config: &str| {
        node.tool(&format!(
            "kafka-configs --alter --topic {topic} --add-config {config}"
        ))
    };
    node.connect().create_topic("empty", 1);

    for topic in ["old", "scratch", "table", "connected-car-config"] {
        node.connect().create_topic(topic, 1);
        assert_eq!(
            node.connect()
                .produce(topic, 0, batch(&["a"]), -1)
                .error_code,
            0
        );
    }

    alter("scratch", "remote.storage.enable=false");
    alter("table", "cleanup.policy=compact");
    alter("connected-car-config", "cleanup.policy=compact");
    alter("t", "remote.log.copy.disable=true,local.retention.bytes=-2");
    let strict = bucket_row(
        node.run(&format!("{HEALTH} --fail-on-warning"))
            .1
            .as_bytes(),
    );
    let named: Value = strict["findings"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|finding| json!([finding["severity"], finding["items"]]))
        .collect();
    assert_eq!(
        named,
        json!([
            ["warning", ["old"]],
            ["warning", ["connected-car-config"]],
            ["ok", ["scratch", "t"]]
        ])
    );

    alter("old", "remote.storage.enable=true");
    alter(
        "connected-car-config",
        "cleanup.policy=delete,remote.storage.enable=false",
    );
    assert_eq!(row(&node)["status"], "ok");
}

#[test]
fn a_broker_that_refuses_a_tiered_partition_is_a_problem() {
    let mut tiered = TieredCluster::formatted(2, &[]);
    tiered.configure(2, &["remote.log.storage.system.enable=false"]);
    (0..=2).for_each(|id| tiered.start_node(id));
    tiered.create("t", "1:2", &[]);
    let message = eventually("a finding", || {
        finding(
            &bucket_row(&tiered.try_tool(HEALTH).stdout),
            "tieredPartitionRefused",
        )
    });
    assert_eq!(
        message,
        "1 broker refusing tiered partitions: 2 (1 partition)"
    );
}

#[test]
fn a_copy_counts_the_bytes_in_the_bucket_and_waits_for_a_slow_one() {
    let node = Node::start_with_records(1, &[("remote.fetch.max.wait.ms", "50")]);
    node.connect().create_topic_with(
        "small",
        1,
        &[("retention.bytes", "20000"), ("retention.ms", "-1")],
    );
    node.inject_fault(
        Operation::Get,
        ".log",
        Fault::Delay(Duration::from_millis(200)),
    );
    let (_, text) = node.run("ottla copy t small --dry-run");
    assert!(text.contains("retention.bytes=20000 will delete"), "{text}");
    node.tool("ottla copy t whole --yes");
    assert_eq!(
        node.connect().everything("whole"),
        Vec::from_iter((0..35).map(|offset| (offset, value(offset))))
    );
}

#[test]
fn a_peek_returns_records_of_a_remote_and_a_local_partition_together() {
    let node = Node::start_with_records(2, &[("remote.fetch.max.wait.ms", "600000")]);
    node.inject_fault(
        Operation::Get,
        ".log",
        Fault::Delay(Duration::from_millis(200)),
    );

    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", node.broker.address())
        .build()
        .expect("valid");
    let wanted = [(0, 5), (1, 32)].map(|(partition, offset)| PeekRequest {
        partition,
        offset,
        max_bytes: 5000,
    });

    let peeked = tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(async {
            let cluster = Cluster::connect(&config, "test").await.expect("connected");
            peek(
                &cluster,
                "t",
                &wanted,
                1 << 20,
                IsolationLevel::ReadUncommitted,
            )
            .await
            .expect("records")
        });
    assert_eq!(
        peeked
            .into_iter()
            .map(|mut records| records
                .next_record()
                .expect("sound")
                .expect("a record")
                .offset)
            .collect::<Vec<_>>(),
        [5, 32]
    );
}
