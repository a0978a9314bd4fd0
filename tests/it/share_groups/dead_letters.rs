//! Tests of share group dead-letter queues, including queues that are missing or reject records.

use ottla_coordinator::share::batches::delivery_state;
use ottla_wire::protocol::batch::{BatchBuilder, Batches};
use ottla_wire::protocol::compression::Compression;
use test_support::broker::command;
use test_support::ports::free_address;
use test_support::programs::tool;
use test_support::records::batch_of;
use test_support::wait::wait_until;

use super::*;
use crate::broker::metrics;

const REJECT: i8 = 3;
const NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const DLQ_TOPIC_CONFIG: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// A broker whose share group uses the dead-letter topic `dlq.g`, which does not exist yet.
struct Fixture {
    broker: Broker,
    connection: Connection,
    metrics: String,
    dir: tempfile::TempDir,
}

fn launch(dir: &Path, metrics: &str) -> Broker {
    let mut command = command(&[
        "--data",
        &dir.join("data").display().to_string(),
        "--listen",
        "127.0.0.1:0",
    ]);
    let registry = format!("confluent.schema.registry.url=http://{}", free_address());
    let locks = "group.share.min.record.lock.duration.ms=1000";

    for setting in [
        "group.share.assignment.interval.ms=0",
        locks,
        &registry,
        &format!("metrics.listener={metrics}"),
    ] {
        command.args(["--override", setting]);
    }

    Broker::start_command(
        command
            .env("KAFKA_LOG", "warn")
            .stderr(std::fs::File::create(dir.join("log")).expect("a file")),
    )
}

impl Fixture {
    fn new(records: usize) -> Fixture {
        let dir = tempfile::tempdir().expect("a directory");
        let metrics = free_address().to_string();
        let broker = launch(dir.path(), &metrics);
        let mut fixture = Fixture {
            connection: create_topic_and_group(&broker, records),
            broker,
            metrics,
            dir,
        };
        fixture.run("kafka-features", "upgrade --feature share.version=2");
        fixture.set(NAME, "dlq.g");
        fixture
    }

    fn kill_and_restart(self) -> Fixture {
        self.broker.kill();
        let broker = launch(self.dir.path(), &self.metrics);
        Fixture {
            connection: broker.connect(),
            broker,
            ..self
        }
    }

    fn run(&self, name: &str, words: &str) {
        tool(
            name,
            &format!("--bootstrap-server {} {words}", self.broker.address)
                .split(' ')
                .collect::<Vec<_>>(),
        );
    }

    fn set(&mut self, name: &str, value: &str) {
        set_group_config(&mut self.connection, name, value);
    }

    /// Joins the group, rejects all records up to `last_offset`, and leaves.
    fn reject(&self, last_offset: i64) {
        let mut member = Member::join(&self.broker, "a");
        while member.fetch(2000).last().expect("records").1 < last_offset {}
        assert_eq!(member.acknowledge(0, last_offset, REJECT), ErrorCode::None);
        member.leave();
    }

    fn await_log(&self, text: &str) {
        wait_until(text, || {
            std::fs::read_to_string(self.dir.path().join("log"))
                .expect("a log")
                .contains(text)
        });
    }

    fn assert_metric(&self, name: &str, value: u32) {
        let page = metrics::get(&self.metrics, "GET /metrics").1;
        assert!(
            page.contains(&format!("{name}{{group=\"g\"}} {value}.0\n")),
            "{name} is not {value}: {page}"
        );
    }

    fn lag(&mut self) -> i64 {
        describe(&mut self.connection).expect("a partition").lag
    }

    /// Waits until the group has no lag. Returns each dead-letter record's value and headers.
    fn letters(&mut self) -> Vec<(Option<String>, String)> {
        wait_until("the group has no lag", || self.lag() == 0);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut letters = Vec::new();
        loop {
            let data = self.connection.fetch("dlq.g", 0, letters.len() as i64);
            if letters.len() as i64 >= data.high_watermark {
                return letters;
            }

            let bytes = data
                .records
                .as_ref()
                .and_then(|records| records.as_bytes())
                .expect("records");

            for record in Batches::new(bytes)
                .map_while(Result::ok)
                .flat_map(|batch| batch.records())
            {
                let record = record.expect("a record");
                let headers = record.headers.iter().map(|header| {
                    format!(
                        "{}={}",
                        text(&header.key),
                        text(header.value.as_deref().expect("a value"))
                    )
                });
                letters.push((
                    record.value.as_deref().map(text),
                    headers.collect::<Vec<_>>().join(" "),
                ));
            }
        }
    }
}

fn headers(offset: usize, delivery_count: i16, message: &str) -> String {
    format!(
        "__dlq.errors.topic=t __dlq.errors.partition=0 __dlq.errors.offset={offset} \
         __dlq.errors.group=g __dlq.errors.delivery.count={delivery_count} \
         __dlq.errors.message={message}"
    )
}

fn rejected_dlq_record(offset: usize, value: Option<&str>) -> (Option<String>, String) {
    (
        value.map(str::to_owned),
        headers(offset, 1, "Offset rejected by client."),
    )
}

fn uncopied_dlq_record(offset: usize, reason: &str) -> (Option<String>, String) {
    (
        None,
        format!(
            "{} ottla.dlq.copy.error={reason}",
            rejected_dlq_record(offset, None).1
        ),
    )
}

#[test]
fn rejected_released_abandoned_and_expired_records_are_dead_lettered() {
    let mut fixture = Fixture::new(5);
    fixture.run("kafka-configs", "--alter --broker-defaults --add-config errors.deadletterqueue.auto.create.topics.enable=true");
    fixture.set("share.delivery.count.limit", "2");
    let mut a = Member::join(&fixture.broker, "a");
    assert_eq!(a.fetch(5), [(0, 4, 1)]);

    for (first, last, kind) in [(0, 0, ACCEPT), (1, 1, REJECT), (2, 4, RELEASE)] {
        assert_eq!(a.acknowledge(first, last, kind), ErrorCode::None);
    }

    assert_eq!(a.fetch(2), [(2, 3, 2)]);
    assert_eq!(a.acknowledge(2, 2, RELEASE), ErrorCode::None);
    a.leave();
    wait_until("one record is left", || fixture.lag() == 1);
    fixture.set("share.record.lock.duration.ms", "1000");

    let mut b = Member::join(&fixture.broker, "b");
    assert_eq!(b.fetch(1), [(4, 4, 2)]);
    let exceeded = |offset| {
        (
            None,
            headers(offset, 2, "Offset delivery count exceeded the threshold."),
        )
    };
    assert_eq!(
        fixture.letters(),
        [
            rejected_dlq_record(1, None),
            exceeded(2),
            exceeded(3),
            exceeded(4)
        ]
    );

    fixture.assert_metric(
        "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total",
        4,
    );
}

#[test]
fn copies_that_need_several_rounds_are_complete_and_in_order() {
    let mut fixture = Fixture::new(1);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);
    fixture.set(COPY, "true");
    let values: Vec<String> = (1..1500).map(|number| format!("{number:2000}")).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    assert_eq!(
        fixture
            .connection
            .produce(
                "t",
                0,
                batch_of(BatchBuilder::new(Compression::Lz4), &values),
                -1
            )
            .error_code,
        0
    );

    fixture.reject(1499);
    let expected = ["value 0"]
        .into_iter()
        .chain(values)
        .enumerate()
        .map(|(offset, value)| rejected_dlq_record(offset, Some(value)));
    assert!(fixture.letters().into_iter().eq(expected));
}

#[test]
fn records_wait_until_their_queue_is_usable() {
    let mut fixture = Fixture::new(2);
    fixture.set(NAME, "t");
    fixture.reject(1);
    fixture.await_log("the name of queue t must begin with 'dlq.'");
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[("cleanup.policy", "compact")]);
    fixture.set(NAME, "dlq.g");
    fixture.await_log("topic dlq.g is not a dead letter queue");
    fixture.run(
        "kafka-configs",
        "--alter --topic dlq.g --add-config errors.deadletterqueue.group.enable=true",
    );
    fixture.await_log("writing to topic dlq.g fails with INVALID_RECORD");
    fixture.assert_metric("ottla_share_dead_letters_waiting", 2);
    assert_eq!(fixture.lag(), 2);

    let address = fixture.broker.address.to_string();
    let is_reported = || {
        let health =
            test_support::programs::run("ottla", &["health", "--bootstrap-server", &address]);
        String::from_utf8_lossy(&health.stdout).contains("1 group unable to write dead letters: g")
    };
    wait_until("health names the group", is_reported);
    fixture.run(
        "kafka-configs",
        "--alter --topic dlq.g --delete-config cleanup.policy",
    );
    assert_eq!(
        fixture.letters(),
        [rejected_dlq_record(0, None), rejected_dlq_record(1, None)]
    );

    fixture.assert_metric("ottla_share_dead_letters_waiting", 0);
    wait_until("health no longer names the group", || !is_reported());
}

#[test]
fn waiting_records_survive_a_kill_and_their_deletion() {
    let mut fixture = Fixture::new(3);
    fixture.set(COPY, "true");
    fixture.reject(2);
    fixture.await_log("topic dlq.g does not exist");
    let mut fixture = fixture.kill_and_restart();
    assert_eq!(
        fixture
            .connection
            .produce("t", 0, batch(&["deleted", "kept"]), -1)
            .error_code,
        0
    );

    let plan = fixture.dir.path().join("plan.json");
    std::fs::write(
        &plan,
        r#"{"partitions": [{"topic": "t", "partition": 0, "offset": 4}], "version": 1}"#,
    )
    .expect("written");
    fixture.run(
        "kafka-delete-records",
        &format!("--offset-json-file {}", plan.display()),
    );

    let mut b = Member::join(&fixture.broker, "b");
    assert_eq!(b.fetch(10), [(4, 4, 1)]);
    assert_eq!(b.acknowledge(4, 4, REJECT), ErrorCode::None);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);

    let deleted = |offset| uncopied_dlq_record(offset, "the record was deleted from its topic");
    assert_eq!(
        fixture.letters(),
        [
            deleted(0),
            deleted(1),
            deleted(2),
            rejected_dlq_record(4, Some("kept"))
        ]
    );
}

#[test]
fn an_oversized_record_gets_an_explanatory_dead_letter() {
    let mut fixture = Fixture::new(1);
    fixture.connection.create_topic_with(
        "dlq.g",
        1,
        &[DLQ_TOPIC_CONFIG, ("max.message.bytes", "1000")],
    );
    fixture.set(COPY, "true");
    assert_eq!(
        fixture
            .connection
            .produce(
                "t",
                0,
                batch(&[&"x".repeat(2000), &"x".repeat(990), "small"]),
                -1
            )
            .error_code,
        0
    );

    fixture.reject(3);
    let alone = uncopied_dlq_record(1, "its 2000 bytes exceed the queue's max.message.bytes");
    let with_headers = uncopied_dlq_record(2, "the queue refused the copy with MESSAGE_TOO_LARGE");
    assert_eq!(
        fixture.letters(),
        [
            rejected_dlq_record(0, Some("value 0")),
            alone,
            with_headers,
            rejected_dlq_record(3, Some("small"))
        ]
    );
    fixture.assert_metric("ottla_share_dead_letters_uncopied_total", 2);
}

#[test]
fn a_queue_validates_the_schemas_of_copies() {
    let mut fixture = Fixture::new(3);
    fixture.connection.create_topic_with(
        "dlq.g",
        1,
        &[
            DLQ_TOPIC_CONFIG,
            ("confluent.value.schema.validation", "true"),
        ],
    );
    fixture.set(COPY, "true");
    fixture.reject(2);
    assert_eq!(
        fixture.letters(),
        [0, 1, 2].map(|offset| uncopied_dlq_record(
            offset,
            "the queue refused the copy with INVALID_RECORD"
        ))
    );
}

#[test]
fn an_operator_can_discard_pending_dead_letters() {
    let mut fixture = Fixture::new(2);
    fixture.reject(1);
    fixture.run(
        "kafka-share-groups",
        "--group g --reset-offsets --topic t --to-earliest --execute",
    );
    fixture.await_log("are dropped, because its offsets were reset or deleted");
    fixture.reject(1);
    fixture.set(NAME, "");
    fixture.await_log("2 dead letters of share group g from t-0 are dropped");
    wait_until("the group has no lag", || fixture.lag() == 0);
}

#[tokio::test]
async fn a_queue_that_would_get_nothing_is_refused_or_reported() {
    let mut fixture = Fixture::new(1);
    fixture.run("kafka-features", "downgrade --feature share.version=1");
    fixture.await_log("its dead letter queue dlq.g needs share.version 2");
    fixture.set(COPY, "true");

    for (name, reason) in [
        ("dlq.other", "--feature share.version=2"),
        ("__dlq", "must not start with '__'"),
        ("dlq.a/b", "is invalid"),
    ] {
        let line = format!(
            "kafka-configs --bootstrap-server {} --alter --group g --add-config {NAME}={name}",
            fixture.broker.address
        );
        let output = test_support::call::call(&line).output().await;
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason),
            "{output:?}"
        );
    }

    // A Kafka 4.3 node would leave a record in the archiving state forever.
    fixture.reject(0);
    assert_eq!(fixture.lag(), 0);
}

#[tokio::test]
async fn the_verifiable_consumer_acknowledges_by_a_pattern() {
    let mut fixture = Fixture::new(3);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);
    let words = "--topic t --group-id g --max-messages 4 --acknowledgement-mode sync --ack-pattern \
                 accept,renew,reject";
    let line = format!(
        "kafka-verifiable-share-consumer --bootstrap-server {} {words}",
        fixture.broker.address
    );
    let events =
        String::from_utf8(test_support::call::call(&line).output().await.stdout).expect("text");
    assert!(
        events.contains(r#""ackTypeCounts":{"ACCEPT":1,"REJECT":1,"RENEW":1}"#),
        "{events}"
    );

    let mut letters = fixture.letters();
    letters.sort();
    assert_eq!(
        letters,
        [rejected_dlq_record(1, None), rejected_dlq_record(2, None)]
    );
}

#[test]
fn pending_dead_letters_do_not_advance_a_recreated_group() {
    let mut fixture = Fixture::new(3);
    let reset = "--group g --reset-offsets --topic t --to-earliest --execute";
    fixture.run("kafka-share-groups", reset);
    fixture.reject(2);
    fixture.await_log("topic dlq.g does not exist");
    fixture.run("kafka-share-groups", "--group g --delete");
    fixture.run("kafka-share-groups", reset);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);
    fixture.await_log("are dropped, because its offsets were reset or deleted");
    assert_eq!(Member::join(&fixture.broker, "b").fetch(3), [(0, 2, 1)]);
}

#[test]
fn a_transaction_marker_is_not_dead_lettered() {
    let mut fixture = Fixture::new(1);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);
    let mut producer = Producer::new(&mut fixture.connection, "a-transaction", true);
    assert_eq!(producer.send("t", 0, "committed"), ErrorCode::None);
    producer.finish(true);
    wait_until("the marker is written", || {
        fixture.connection.fetch("t", 0, 0).high_watermark == 3
    });

    let mut member = Member::join(&fixture.broker, "a");
    let rejected = StateBatch {
        first_offset: 0,
        last_offset: 2,
        delivery_state: delivery_state::ARCHIVING,
        delivery_count: 1,
        ..Default::default()
    };
    member.write_state_as_kafka(0, vec![rejected]);
    assert_eq!(member.poll(), []);
    assert_eq!(
        fixture.letters(),
        [rejected_dlq_record(0, None), rejected_dlq_record(1, None)]
    );
}

#[test]
fn a_record_deleted_while_acquired_is_dead_lettered() {
    let mut fixture = Fixture::new(2);
    fixture
        .connection
        .create_topic_with("dlq.g", 1, &[DLQ_TOPIC_CONFIG]);
    let mut a = Member::join(&fixture.broker, "a");
    assert_eq!(a.fetch(1), [(0, 0, 1)]);

    fixture.run("kafka-delete-records", "--topic t --all --yes");
    assert_eq!(
        fixture
            .connection
            .produce("t", 0, batch(&["kept"]), -1)
            .error_code,
        0
    );
    assert_eq!(a.fetch(1), [(2, 2, 1)]);

    for offset in [0, 2] {
        assert_eq!(a.acknowledge(offset, offset, REJECT), ErrorCode::None);
    }

    assert_eq!(
        fixture.letters(),
        [rejected_dlq_record(0, None), rejected_dlq_record(2, None)]
    );
}

#[test]
fn a_stale_session_does_not_advance_a_recreated_group() {
    let fixture = Fixture::new(3);
    let reset = "--group g --reset-offsets --topic t --to-earliest --execute";
    fixture.run("kafka-share-groups", reset);
    let mut a = Member::join(&fixture.broker, "a");
    assert_eq!(a.fetch(2), [(0, 1, 1)]);
    assert_eq!(a.acknowledge(0, 1, ACCEPT), ErrorCode::None);
    assert_eq!(a.send_heartbeat(-1, None).error_code, 0);
    fixture.run("kafka-share-groups", "--group g --delete");
    fixture.run("kafka-share-groups", reset);
    assert_eq!(a.fetch(1), [(2, 2, 1)]);
    assert_eq!(a.acknowledge(2, 2, ACCEPT), ErrorCode::NotLeaderOrFollower);
    assert_eq!(Member::join(&fixture.broker, "b").fetch(3), [(0, 2, 1)]);
}

#[test]
fn a_session_that_outlives_its_member_keeps_no_records_from_a_group_that_was_reset() {
    let fixture = Fixture::new(3);
    let reset = "--group g --reset-offsets --topic t --to-earliest --execute";
    let mut left = Vec::new();
    for (name, deletes) in [("a", true), ("b", false), ("c", false)] {
        fixture.run("kafka-share-groups", reset);
        let mut member = Member::join(&fixture.broker, name);
        assert_eq!(member.fetch(2), [(0, 1, 1)]);
        assert_eq!(member.acknowledge(0, 1, ACCEPT), ErrorCode::None);
        assert_eq!(member.fetch(1), [(2, 2, 1)]);
        assert_eq!(member.acknowledge(2, 2, ACCEPT), ErrorCode::None);
        assert_eq!(member.send_heartbeat(-1, None).error_code, 0);
        left.push(member);
        if deletes {
            fixture.run("kafka-share-groups", "--group g --delete");
        }
    }
}

#[test]
fn a_reset_is_noticed_at_the_stored_start_offset_and_by_a_session_that_gains_the_partition() {
    let fixture = Fixture::new(3);
    let mut left = Vec::new();
    for (name, gains_it_later) in [("a", false), ("b", false), ("c", true)] {
        fixture.run(
            "kafka-share-groups",
            "--group g --reset-offsets --topic t --to-earliest --execute",
        );

        let mut member = Member::join(&fixture.broker, name);
        let mut request = member.fetch_request(3);
        if gains_it_later {
            let topics = std::mem::take(&mut request.topics);
            assert_eq!(member.connection.call(&request, 2).error_code, 0);
            request = ShareFetchRequest {
                topics,
                ..member.fetch_request(3)
            };
        }

        assert_eq!(
            acquired_ranges(&member.fetched(&request)),
            [(0, 2, 1)],
            "member {name}"
        );

        // A single write leaves the stored start offset at 0.
        assert_eq!(member.acknowledge(0, 2, ACCEPT), ErrorCode::None);
        assert_eq!(member.send_heartbeat(-1, None).error_code, 0);
        left.push(member);
        fixture.run("kafka-share-groups", "--group g --delete");
    }
}
