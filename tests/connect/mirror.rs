//! Tests of MirrorMaker between two ottla brokers.

use std::fs::File;

use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use ottla_wire::protocol::messages::MetadataRequest;
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;
use test_support::connection::Connection;
use test_support::http::http;
use test_support::process::Process;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, lines_of};

const SHORT_INTERVALS: &str = "clusters=A,B\nA->B.enabled=true\nsync.group.offsets.enabled=true\nsync.group.offsets.interval.seconds=0\n\
                     emit.checkpoints.interval.seconds=0\nrefresh.topics.interval.seconds=0\nrefresh.groups.interval.seconds=0\n\
                     sync.topic.configs.interval.seconds=0\noffset.storage.partitions=1\nstatus.storage.partitions=1\n\
                     B.heartbeat.interval.ms=100";
const IDENTITY_POLICY: &str =
    "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy";

/// Two clusters and a MirrorMaker config file. A failing test prints the log.
struct Mirror {
    a: Broker,
    b: Broker,
    dir: TempDir,
}

impl Mirror {
    fn new(lines: &[&str]) -> Mirror {
        let mirror = Mirror {
            a: Broker::start(),
            b: Broker::start(),
            dir: tempfile::tempdir().expect("a directory"),
        };
        let servers = format!(
            "A.bootstrap.servers={}\nB.bootstrap.servers={}",
            mirror.a.address, mirror.b.address
        );
        std::fs::write(
            mirror.dir.path().join("mm2.properties"),
            [&[SHORT_INTERVALS, &servers], lines].concat().join("\n"),
        )
        .expect("written");
        mirror
    }

    fn start(&self) -> Process {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join("log"))
            .expect("a log");
        let mut command = ottla(&["connect-mirror-maker", "mm2.properties", "--clusters", "B"]);
        let (process, flows) = Process::start(
            command
                .current_dir(&self.dir)
                .env("KAFKA_LOG", "info")
                .stderr(log),
            "mirror-maker ready for ",
        );
        assert_eq!(flows, "A->B");
        process
    }

    fn log(&self) -> String {
        lines_of(&self.dir.path().join("log")).join("\n")
    }

    fn copies(&self, topic: &str, count: usize) -> Vec<String> {
        let mut connection = Connection::open(self.b.address.parse().expect("an address"));
        let all_topics = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        eventually(topic, || {
            let topics = connection.call(&all_topics, 12).topics;
            topics
                .iter()
                .any(|listed| listed.name.as_deref() == Some(topic))
                .then_some(())
        });
        self.b.consume(topic, count)
    }

    /// Appends lines to the config file. They override earlier lines with the same key.
    fn configure(&self, lines: &str) {
        let file = self.dir.path().join("mm2.properties");
        std::fs::write(
            &file,
            format!("{}\n{lines}", std::fs::read_to_string(&file).expect("read")),
        )
        .expect("written");
    }

    /// Sends a GET request to the `metrics.listener` of the most recently started process.
    fn get(&self, path: &str) -> (u16, String) {
        let url = eventually("a port", || {
            Some(
                self.log()
                    .rsplit_once("serving metrics at ")?
                    .1
                    .split_once("/metrics")?
                    .0
                    .to_owned(),
            )
        });
        let (status, body) = eventually(path, || http(&url, "GET", path, &[], None));
        (status, body.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the metric with this name and these labels satisfies `passes`.
    fn wait_for_metric(&self, name: &str, labels: &str, passes: impl Fn(f64) -> bool) {
        let is_wanted = |line: &&str| {
            line.starts_with(&format!("kafka_connect_{name}{{flow=\"A->B\""))
                && line.contains(labels)
        };
        eventually(format!("{name} with {labels}"), || {
            self.get("/metrics")
                .1
                .lines()
                .find(is_wanted)?
                .rsplit(' ')
                .next()?
                .parse()
                .ok()
                .filter(|value| passes(*value))
        });
    }

    /// Waits until the group's offset on cluster B points at `value` in the topic `A.t`.
    fn wait_for_next(&self, group: &str, value: &str) {
        eventually(format!("{group} is before {value}"), || {
            let offset = committed(&self.b, group)?.to_string();
            let from = [
                "console-consumer",
                "--topic",
                "A.t",
                "--partition",
                "0",
                "--offset",
                &offset,
                "--timeout-ms",
                "1000",
            ];

            (self
                .b
                .tool(
                    &[
                        &from[..],
                        &["--max-messages", "1", "--isolation-level", "read_committed"],
                    ]
                    .concat(),
                )
                .trim()
                == value)
                .then_some(())
        });
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = std::io::Write::write_all(&mut std::io::stderr(), self.log().as_bytes());
        }
    }
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

fn produce(broker: &Broker, topic: &str, range: std::ops::Range<usize>) {
    broker.produce(
        topic,
        &numbers(range)
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
    );
}

fn commit(broker: &Broker, group: &str, topic: &str, offset: i64) {
    broker.tool(&[
        "consumer-groups",
        "--group",
        group,
        "--topic",
        topic,
        "--reset-offsets",
        "--to-offset",
        &offset.to_string(),
        "--execute",
    ]);
}

fn committed(broker: &Broker, group: &str) -> Option<i64> {
    let output = ottla(&[
        "consumer-groups",
        "--bootstrap-server",
        &broker.address,
        "--describe",
        "--group",
        group,
    ])
    .output()
    .ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.lines()
        .find(|line| line.starts_with(group))?
        .split_whitespace()
        .nth(3)?
        .parse()
        .ok()
}

fn sum_end_offsets(broker: &Broker, topic: &str) -> i64 {
    let ends = broker.tool(&["get-offsets", "--topic", topic]);
    ends.lines()
        .filter_map(|line| line.rsplit(':').next()?.parse::<i64>().ok())
        .sum()
}

/// Writes each list of values to `t` in a transaction, and aborts those that begin with "aborted".
fn produce_transactions(broker: &Broker, transactions: &[&[&str]]) {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(async {
            let config = ClientConfig::builder(ClientKind::Producer)
                .flag("bootstrap.servers", &broker.address)
                .flag("transactional.id", "test");
            let producer = Producer::connect(&config.build().expect("a config"))
                .await
                .expect("connected");
            producer.init_transactions().await.expect("initialized");

            for values in transactions {
                producer.begin_transaction().expect("begun");
                for value in *values {
                    let record = ProducerRecord {
                        topic: "t",
                        value: Some(value.as_bytes()),
                        ..Default::default()
                    };
                    drop(producer.send(record).await.expect("sent"));
                }

                producer.flush().await.expect("delivered");
                let ended = if values[0] == "aborted" {
                    producer.abort_transaction().await
                } else {
                    producer.commit_transaction().await
                };
                ended.expect("ended");
            }
        });
}

#[test]
#[ignore = "slow"]
fn topics_and_group_offsets_are_mirrored() {
    let mirror = Mirror::new(&["topcs=t"]);
    let a = &mirror.a;
    let b = &mirror.b;

    a.tool(&[
        "topics",
        "--create",
        "--topic",
        "t",
        "--config",
        "retention.ms=123456789",
        "--config",
        "min.insync.replicas=1",
    ]);

    produce(a, "t", 0..2000);
    let groups = [("start", 0), ("early", 200), ("late", 1950), ("end", 2000)];
    groups
        .iter()
        .for_each(|(group, offset)| commit(a, group, "t", *offset));

    let mut process = mirror.start();
    assert_eq!(mirror.copies("A.t", 2000), numbers(0..2000));

    for (group, offset) in groups {
        eventually(group, || {
            (committed(b, group) == Some(offset)).then_some(())
        });
    }

    // A group that is already ahead in the target is not rewound.
    commit(b, "early", "A.t", 900);
    commit(a, "early", "t", 300);
    commit(a, "late", "t", 1960);
    eventually("late moves", || {
        (committed(b, "late") == Some(1960)).then_some(())
    });
    assert_eq!(committed(b, "early"), Some(900));

    let described = || b.tool(&["topics", "--describe", "--topic", "A.t"]);
    assert!(
        described().contains("retention.ms=123456789"),
        "{}",
        described()
    );

    a.tool(&[
        "topics",
        "--alter",
        "--topic",
        "t",
        "--partitions",
        "3",
        "--yes",
    ]);
    a.tool(&[
        "configs",
        "--alter",
        "--topic",
        "t",
        "--delete-config",
        "retention.ms",
        "--add-config",
        "segment.ms=7654321",
    ]);

    let has_followed = |text: &String| {
        text.contains("PartitionCount: 3")
            && text.contains("=7654321")
            && !text.contains("123456789")
    };
    eventually("the copy follows", || {
        Some(described()).filter(has_followed)
    });
    assert_eq!(
        a.tool(&["topics", "--list", "--exclude-internal"]),
        "mm2-offset-syncs.B.internal\nt\n"
    );
    assert!(
        mirror
            .log()
            .contains("topcs has no effect: did you mean topics?")
    );
    assert_eq!(process.end(Signal::TERM), Some(0));
}

#[test]
#[ignore = "slow"]
fn exactly_once_survives_a_kill_and_leaves_out_aborted_records() {
    // Use this short session timeout only for the kill: under load it causes task restarts.
    let mirror = Mirror::new(&[
        "B.session.timeout.ms=2000",
        "B.exactly.once.source.support=enabled",
        "dedicated.mode.enable.internal.rest=true",
        "listeners=http://127.0.0.1:0",
    ]);
    mirror.a.tool(&["topics", "--create", "--topic", "t"]);
    produce_transactions(&mirror.a, &[&["a", "b"], &["aborted", "aborted"], &["c"]]);
    let mut first = mirror.start();
    assert_eq!(mirror.copies("A.t", 3), ["a", "b", "c"]);
    let _second = mirror.start();
    first.end(Signal::KILL);
    produce_transactions(&mirror.a, &[&["d", "e"]]);
    assert_eq!(mirror.copies("A.t", 5), ["a", "b", "c", "d", "e"]);
    // The source has a, b, a marker, two aborted records, a marker, c, a marker, d, e and a marker.
    for (offset, next) in [(1, "b"), (3, "c"), (7, "d"), (9, "e")] {
        commit(&mirror.a, "readers", "t", offset);
        mirror.wait_for_next("readers", next);
    }
}

#[test]
#[ignore = "slow"]
fn records_are_compared_when_offset_syncs_are_missing() {
    let mirror = Mirror::new(&[]);
    let file = mirror.dir.path().join("mm2.properties");
    let key = "emit.offset-syncs.enabled";
    let with_syncs = std::fs::read_to_string(&file).expect("read");
    for (part, text) in [
        with_syncs.clone(),
        format!("{with_syncs}\n{key}=false\nsync.group.offsets.enabled=false"),
        with_syncs,
    ]
    .iter()
    .enumerate()
    {
        std::fs::write(&file, text).expect("written");
        let mut process = mirror.start();
        produce(&mirror.a, "t", part * 100..part * 100 + 100);
        assert_eq!(
            mirror.copies("A.t", part * 100 + 100),
            numbers(0..part * 100 + 100)
        );
        if part == 2 {
            commit(&mirror.a, "readers", "t", 150);
            mirror.wait_for_next("readers", "150");
        }
        assert_eq!(process.end(Signal::TERM), Some(0));
    }
}

#[test]
#[ignore = "slow"]
fn the_status_reports_lost_records_and_recreated_topics() {
    let a = Broker::start();
    let b = Broker::start();
    let bytes = "org.apache.kafka.connect.converters.ByteArrayConverter";
    let worker = Worker::standalone(
        &b,
        &[
            &format!("key.converter={bytes}"),
            &format!("value.converter={bytes}"),
        ],
    );

    let make_again = |range| {
        a.tool(&["topics", "--delete", "--topic", "t"]);
        a.tool(&["topics", "--create", "--topic", "t"]);
        produce(&a, "t", range);
    };
    let while_stopped = |change: &dyn Fn()| {
        worker.ask("PUT", "/connectors/m/stop", None);
        worker.wait_for_state("m", "STOPPED", 0);
        change();
        worker.ask("PUT", "/connectors/m/resume", None);
    };
    let says =
        |text: &str| drop(worker.wait_for_status("m", |status| status.to_string().contains(text)));
    produce(&a, "t", 0..5);

    let config = json!({"connector.class": "MirrorSourceConnector", "source.cluster.alias": "A", "source.cluster.bootstrap.servers": a.address});
    worker.put("m", &config);
    worker.wait_for_state("m", "RUNNING", 1);
    says("the copies differ from their originals, as Base64 for example; set header.converter to");
    assert_eq!(b.consume("A.t", 5), numbers(0..5));

    while_stopped(&|| {
        produce(&a, "t", 5..10);
        let file = worker.path("delete.json");
        std::fs::write(
            &file,
            json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 8}]})
                .to_string(),
        )
        .expect("written");
        a.tool(&[
            "delete-records",
            "--offset-json-file",
            file.to_str().expect("UTF-8"),
        ]);
    });

    says("deleted the offsets 5 to 7 of t-0 before they were copied");
    assert_eq!(b.consume("A.t", 7)[5..], numbers(8..10));

    // The new topic is longer than the old one, so the stored offset still looks valid.
    while_stopped(&|| make_again(100..120));
    says("the topic t was deleted and made again");
    assert_eq!(b.consume("A.t", 27)[7..], numbers(100..120));

    make_again(200..230);
    assert_eq!(b.consume("A.t", 57)[27..], numbers(200..230));
    assert_eq!(
        worker
            .log()
            .matches("the topic t was deleted and made again")
            .count(),
        2
    );
}

#[test]
#[ignore = "slow"]
fn a_flow_that_begins_at_the_end_moves_no_group_past_earlier_copies() {
    let mirror = Mirror::new(&[]);
    let a = &mirror.a;
    let b = &mirror.b;
    let file = mirror.dir.path().join("mm2.properties");
    produce(a, "t", 0..100);
    commit(a, "behind", "t", 20);
    let mut process = mirror.start();
    assert_eq!(mirror.copies("A.t", 100), numbers(0..100));
    eventually("the first commit", || {
        (committed(b, "behind") == Some(20)).then_some(())
    });
    assert_eq!(process.end(Signal::TERM), Some(0));

    let without_offsets =
        "offset.storage.topic=mm2-other.internal\nA.consumer.auto.offset.reset=latest";
    std::fs::write(
        &file,
        format!(
            "{}\n{without_offsets}",
            std::fs::read_to_string(&file).expect("read")
        ),
    )
    .expect("written");
    let _process = mirror.start();
    eventually("a new copy", || {
        produce(a, "t", 100..101);
        (sum_end_offsets(b, "A.t") > 100).then_some(())
    });
    // Each sync round commits its groups in name order.
    commit(a, "current", "t", sum_end_offsets(a, "t"));
    eventually("the new copy has a sync", || {
        committed(b, "current").filter(|offset| *offset > 100)
    });
    assert_eq!(committed(b, "behind"), Some(20));
}

#[test]
#[ignore = "slow"]
fn a_flow_that_began_at_the_end_misses_nothing_during_a_restart() {
    let mirror = Mirror::new(&[
        "A.consumer.auto.offset.reset=latest",
        "metrics.listener=127.0.0.1:0",
    ]);
    produce(&mirror.a, "quiet", 0..1);
    mirror.a.tool(&["topics", "--create", "--topic", "empty"]);

    let mut process = mirror.start();
    let topics = ["quiet", "empty"];
    for topic in topics {
        mirror.wait_for_metric(
            "mirror_mirrorsourceconnector_last_commit_timestamp_seconds",
            topic,
            |_| true,
        );
    }

    process.end(Signal::TERM);
    topics
        .iter()
        .for_each(|topic| produce(&mirror.a, topic, 1..2));
    let _process = mirror.start();
    assert_eq!(
        topics.map(|topic| mirror.copies(&format!("A.{topic}"), 1)),
        [["1"], ["1"]]
    );
}

/// The warnings about `a` give the consumer time to report that `t` has no position yet.
#[test]
#[ignore = "slow"]
fn a_recreated_topic_causes_no_duplicates_in_other_topics() {
    const PARTITIONS: i32 = 16;

    let mirror = Mirror::new(&[]);
    let make = |topic: &str| {
        mirror.a.tool(&[
            "topics",
            "--create",
            "--topic",
            topic,
            "--partitions",
            &PARTITIONS.to_string(),
        ]);

        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime")
            .block_on(async {
                let config = ClientConfig::builder(ClientKind::Producer)
                    .flag("bootstrap.servers", &mirror.a.address);
                let producer = Producer::connect(&config.build().expect("a config"))
                    .await
                    .expect("connected");

                for partition in 0..PARTITIONS {
                    let record = ProducerRecord {
                        topic,
                        partition: Some(partition),
                        value: Some("x".as_bytes()),
                        ..Default::default()
                    };
                    drop(producer.send(record).await.expect("sent"));
                }
                producer.flush().await.expect("delivered");
            });
    };
    make("t");

    for round in 1..=6 {
        make("a");
        let mut process = mirror.start();
        mirror.copies("A.a", round * PARTITIONS as usize);
        mirror.copies("A.t", PARTITIONS as usize);
        assert_eq!(process.end(Signal::TERM), Some(0));
        assert_eq!(sum_end_offsets(&mirror.b, "A.t"), i64::from(PARTITIONS));
        assert!(!mirror.log().contains("has lost records"));
        mirror.a.tool(&["topics", "--delete", "--topic", "a"]);
    }
}

#[test]
#[ignore = "slow"]
fn a_group_is_not_translated_by_the_syncs_of_another_flow() {
    // Both flows mirror a topic `t` and share mm2-offset-syncs.B.internal on cluster A.
    let mirror = Mirror::new(&[
        "B->A.enabled=true",
        "B->A.offset-syncs.topic.location=target",
    ]);
    let a = &mirror.a;
    let b = &mirror.b;
    a.tool(&["topics", "--create", "--topic", "t"]);
    produce_transactions(
        a,
        &[
            &["aborted", "aborted", "aborted"],
            &["a", "b", "c", "d", "e", "f", "g"],
        ],
    );
    let mut process = mirror.start();
    assert_eq!(mirror.copies("A.t", 7).len(), 7);
    assert_eq!(process.end(Signal::TERM), Some(0));

    produce(b, "t", 0..10);
    let mut command = ottla(&["mirror-maker", "mm2.properties", "--clusters", "A"]);
    let (mut back, _) = Process::start(command.current_dir(&mirror.dir), "mirror-maker ready for ");
    eventually("B.t", || {
        a.tool(&["topics", "--list"])
            .lines()
            .any(|line| line == "B.t")
            .then_some(())
    });
    assert_eq!(a.consume("B.t", 10), numbers(0..10));
    assert_eq!(back.end(Signal::TERM), Some(0));

    commit(a, "readers", "t", 5);
    let _process = mirror.start();
    assert_eq!(eventually("a commit", || committed(b, "readers")), 1);
}

#[test]
fn a_replication_loop_is_rejected() {
    let mirror = Mirror::new(&[]);
    produce(&mirror.a, "t", 0..1);

    let same = format!("B.bootstrap.servers={}", mirror.a.address);
    for (overrides, reason) in [
        (&[same.as_str()][..], "are the same cluster"),
        (&[IDENTITY_POLICY, "B->A.enabled=true"], "in a circle"),
    ] {
        let mut command = ottla(&["mirror-maker", "mm2.properties"]);
        let output = command
            .args(overrides.iter().flat_map(|setting| ["--override", setting]))
            .current_dir(&mirror.dir)
            .output()
            .expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && said.contains(reason),
            "{said}"
        );
    }

    assert!(!mirror.a.tool(&["topics", "--list"]).contains("A.t"));
}

#[test]
#[ignore = "slow"]
fn mirror_maker_exits_only_if_all_sources_reject_its_credentials() {
    // A's listener has no SASL, so authentication fails.
    let login = "A.security.protocol=SASL_PLAINTEXT\nA.sasl.mechanism=PLAIN\n\
                 A.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"u\" password=\"hunter2\";";
    let mirror = Mirror::new(&[login]);
    let output = ottla(&["mirror-maker", "mm2.properties"])
        .current_dir(&mirror.dir)
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && said.contains("the login at the cluster A has failed"),
        "{said}"
    );
    assert!(
        output.stdout.is_empty() && !said.contains("hunter2"),
        "{said}"
    );

    let other = format!("C.bootstrap.servers={}", mirror.a.address);
    let mut command = ottla(&["mirror-maker", "mm2.properties"]);
    command.args(
        ["clusters=A,B,C", other.as_str(), "C->B.enabled=true"]
            .iter()
            .flat_map(|setting| ["--override", setting]),
    );
    command
        .current_dir(&mirror.dir)
        .stderr(File::create(mirror.dir.path().join("log")).expect("a log"));
    produce(&mirror.a, "t", 0..1);
    let _running = Process::start(command.env("KAFKA_LOG", "info"), "mirror-maker ready for ");
    assert_eq!(mirror.copies("C.t", 1), ["0"]);
    assert!(
        mirror
            .log()
            .contains("the login at the cluster A has failed")
            && !mirror.log().contains("hunter2")
    );
}

#[test]
#[ignore = "slow"]
fn a_stalled_flow_shows_in_metrics_and_the_hint_fixes_it() {
    let mirror = Mirror::new(&[
        "metrics.listener=127.0.0.1:0",
        "B.offset.flush.interval.ms=100",
    ]);
    let a = &mirror.a;
    let source = |name: &str| format!("mirror_mirrorsourceconnector_{name}");
    let of_t = r#"source="A",target="B",topic="A.t",partition="0""#;

    a.tool(&[
        "topics",
        "--create",
        "--topic",
        "t",
        "--config",
        "max.message.bytes=5000",
    ]);

    produce_transactions(a, &[&["a", "bc"], &["aborted"]]);
    commit(a, "readers", "t", 1);
    let mut process = mirror.start();

    for (name, expected) in [
        ("record_count", 2.0),
        ("byte_count", 3.0),
        ("lag", 0.0),
        ("lost_offsets", 0.0),
    ] {
        mirror.wait_for_metric(&source(name), of_t, |value| value == expected);
    }

    for name in [
        "record_age_ms",
        "replication_latency_ms",
        "staleness_ms",
        "last_commit_timestamp_seconds",
    ] {
        mirror.wait_for_metric(&source(name), of_t, |value| value >= 0.0);
    }

    mirror.wait_for_metric(&source("uncopied_topics"), "", |value| value == 0.0);
    for name in [
        "checkpoint_latency_ms",
        "staleness_ms",
        "untranslated_partitions",
    ] {
        mirror.wait_for_metric(
            &format!("mirror_mirrorcheckpointconnector_{name}"),
            r#"group="readers""#,
            |value| value >= 0.0,
        );
    }

    mirror.wait_for_metric("mirror_flow_healthy", "", |value| value == 1.0);
    assert_eq!(mirror.get("/ready").0, 200);

    let large = "x".repeat(20_000);
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(async {
            let config = ClientConfig::builder(ClientKind::Producer)
                .flag("bootstrap.servers", &a.address)
                .flag("compression.type", "gzip");
            let producer = Producer::connect(&config.build().expect("a config"))
                .await
                .expect("connected");

            let record = ProducerRecord {
                topic: "t",
                value: Some(large.as_bytes()),
                ..Default::default()
            };
            drop(producer.send(record).await.expect("sent"));
            producer.flush().await.expect("delivered");
        });

    mirror.wait_for_metric(
        "connector_task_status",
        r#"connector="MirrorSourceConnector",task="0",status="failed""#,
        |value| value == 1.0,
    );
    mirror.wait_for_metric("mirror_flow_healthy", "", |value| value == 0.0);
    eventually("it is not ready", || {
        Some(mirror.get("/ready"))
            .filter(|(status, why)| *status == 503 && why.starts_with("A->B: "))
    });
    assert_eq!(
        [mirror.get("/health").0, mirror.get("/serving").0],
        [200, 200]
    );

    // Produce records that no task will read.
    produce(a, "t", 0..3);
    mirror.wait_for_metric(&source("lag"), of_t, |value| value == 4.0);

    let advice = "producer.override.compression.type=gzip";
    assert!(mirror.log().contains(advice));
    assert_eq!(process.end(Signal::TERM), Some(0));

    mirror.configure(&format!("A->B.{advice}"));
    let _process = mirror.start();
    assert_eq!(mirror.copies("A.t", 6), ["a", "bc", &large, "0", "1", "2"]);
}

#[test]
#[ignore = "slow"]
fn processes_without_ports_copy_new_topics_and_groups_get_offsets_in_empty_ones() {
    let mirror = Mirror::new(&["tasks.max=2"]);
    let a = &mirror.a;
    let b = &mirror.b;
    let mut processes = vec![mirror.start(), mirror.start(), mirror.start()];
    a.tool(&["topics", "--create", "--topic", "t"]);
    commit(a, "readers", "t", 0);
    assert_eq!(eventually("a commit", || committed(b, "readers")), 0);
    assert_eq!(processes.remove(0).end(Signal::TERM), Some(0));
    produce(a, "new", 0..1);
    assert_eq!(mirror.copies("A.new", 1), ["0"]);
    assert!(!mirror.log().contains("no way to reach the leader"));
}

#[test]
#[ignore = "slow"]
fn an_empty_alias_continues_from_its_offsets_and_another_alias_warns() {
    let mirror = Mirror::new(&[
        "replication.policy.separator=\nsource.cluster.alias=\ntarget.cluster.alias=\ntopics.blacklist=secret",
    ]);
    let a = &mirror.a;
    let b = &mirror.b;
    produce(a, "secret", 0..1);
    produce(a, "t", 0..5);
    commit(a, "readers", "t", 3);
    let mut process = mirror.start();
    assert_eq!(mirror.copies("t", 5), numbers(0..5));
    eventually("a commit", || {
        committed(b, "readers").filter(|offset| *offset == 3)
    });
    assert_eq!(process.end(Signal::TERM), Some(0));
    assert!(
        !b.tool(&["topics", "--list"]).contains("secret")
            && !mirror.log().contains("has no stored offset")
    );

    mirror.configure("source.cluster.alias=A\nreplication.policy.class=io.strimzi.kafka.connect.mirror.IdentityReplicationPolicy");
    let _process = mirror.start();
    assert_eq!(mirror.copies("t", 10)[5..], numbers(0..5));
    let log = mirror.log();
    assert!(
        log.contains("t-0 has no stored offset, but its copy t-0 has records")
            && log.contains("for source.cluster.alias=, so")
    );
    assert!(log.contains("IdentityReplicationPolicy runs as org.apache"));
}

#[test]
#[ignore = "slow"]
fn a_group_that_has_left_its_only_checkpoint_counts_as_untranslated() {
    let mirror = Mirror::new(&["metrics.listener=127.0.0.1:0"]);
    let a = &mirror.a;
    let b = &mirror.b;
    a.tool(&["topics", "--create", "--topic", "t"]);

    // Make the topic too small for any offset sync record.
    a.tool(&[
        "topics",
        "--create",
        "--topic",
        "mm2-offset-syncs.B.internal",
        "--config",
        "max.message.bytes=70",
    ]);

    commit(a, "readers", "t", 0);
    let _process = mirror.start();
    mirror.wait_for_metric(
        "mirror_mirrorcheckpointconnector_checkpoint_latency_ms",
        r#"group="readers""#,
        |value| value >= 0.0,
    );
    produce(a, "t", 0..5);
    assert_eq!(mirror.copies("A.t", 5), numbers(0..5));

    commit(a, "readers", "t", 3);
    mirror.wait_for_metric(
        "mirror_mirrorcheckpointconnector_untranslated_partitions",
        r#"group="readers""#,
        |value| value == 1.0,
    );
    assert_eq!(committed(b, "readers"), Some(0));
}

#[test]
fn a_deleted_trailing_transaction_marker_is_not_reported_as_loss() {
    let a = Broker::start();
    let b = Broker::start();
    let bytes = "org.apache.kafka.connect.converters.ByteArrayConverter";
    let keys = format!("key.converter={bytes}");
    let values = format!("value.converter={bytes}");
    let worker = Worker::standalone(&b, &[&keys, &values, "offset.flush.interval.ms=100"]);
    a.tool(&["topics", "--create", "--topic", "t"]);
    produce_transactions(&a, &[&["a", "b"]]);

    let config = json!({"connector.class": "MirrorSourceConnector", "source.cluster.alias": "A", "source.cluster.bootstrap.servers": a.address});
    worker.put("m", &config);
    worker.wait_for_state("m", "RUNNING", 1);
    eventually("the marker's offset", || {
        (worker.get("/connectors/m/offsets")["offsets"][0]["offset"]["offset"] == 2).then_some(())
    });
    worker.ask("PUT", "/connectors/m/stop", None);
    worker.wait_for_state("m", "STOPPED", 0);

    let file = worker.path("delete.json");
    std::fs::write(
        &file,
        json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 3}]})
            .to_string(),
    )
    .expect("written");
    a.tool(&[
        "delete-records",
        "--offset-json-file",
        file.to_str().expect("UTF-8"),
    ]);
    a.produce("t", &["c"]);
    worker.ask("PUT", "/connectors/m/resume", None);
    assert_eq!(b.consume("A.t", 3), ["a", "b", "c"]);
    assert!(!worker.log().contains("before they were copied"));
}
