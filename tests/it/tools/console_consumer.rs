//! Tests `kafka-console-consumer` against a broker.

use std::process::Stdio;

use bytes::Bytes;
use ottla_wire::protocol::batch::{BatchBuilder, RecordHeader};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
};
use rustix::process::Signal;
use test_support::broker::Broker;
use test_support::call::call;
use test_support::records::batch;
use test_support::wait::TIMEOUT;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::sync::mpsc;

use super::session;
use crate::client::fake_broker::{
    Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for,
};

/// Returns two records with all fields set, and these timestamps.
fn batch_with_all_fields(first: i64, second: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    let header = |key: &'static [u8], value: Option<&'static [u8]>| RecordHeader {
        key: Bytes::from_static(key),
        value: value.map(Bytes::from_static),
    };
    let headers = [header(b"a", Some(b"x")), header(b"b", None)];
    builder
        .append(first, Some(b"key"), Some(b"ABCDEFGH"), &headers)
        .expect("a small record");
    builder
        .append(second, None, Some(b"\xffBCD"), &[])
        .expect("a small record");
    builder.finish().expect("a batch")
}

fn broker_with(topic: &str, partitions: i32, batches: &[(i32, Bytes)]) -> Broker {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    let mut connection = broker.connect();
    connection.create_topic(topic, partitions);
    for (partition, records) in batches {
        connection.produce(topic, *partition, records.clone(), -1);
    }
    broker
}

#[tokio::test]
async fn records_are_printed_as_kafka_does() {
    let broker = broker_with(
        "t",
        1,
        &[(
            0,
            batch_with_all_fields(1_700_000_000_000, 1_700_000_000_001),
        )],
    );

    let all = "--formatter-property print.timestamp=true --formatter-property print.partition=true \
               --formatter-property print.offset=true --formatter-property print.epoch=true \
               --formatter-property print.headers=true --formatter-property print.key=true";
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-console-consumer --topic t --from-beginning --max-messages 1",
                &format!(
                    "kafka-console-consumer --topic t --from-beginning --max-messages 1 {all}"
                ),
                "kafka-console-consumer --topic t --partition 0 --offset 0 --max-messages 1 \
                 --value-deserializer long",
                "kafka-console-consumer --topic t --from-beginning --exit-at-end \
                 --value-deserializer IntegerDeserializer",
                "kafka-console-consumer --topic t --from-beginning --exit-at-end \
                 --skip-message-on-error --value-deserializer integer",
                "kafka-console-consumer --topic t --from-beginning --exit-at-end --output json \
                 --quiet",
                "kafka-console-consumer --topic t --timeout-ms 100",
                "kafka-console-consumer --include t|u --from-beginning --timeout-ms 4000 \
                 --property print.value=false --property print.key=true",
                "kafka-console-consumer --topic t --from-beginning --max-messages 2 --formatter \
                 NoOpMessageFormatter",
            ]
        )
        .await,
        format!(
            "$ kafka-console-consumer --topic t --from-beginning --max-messages 1\n\
             ABCDEFGH\n\
             ! Processed a total of 1 messages\n\
             $ kafka-console-consumer --topic t --from-beginning --max-messages 1 {all}\n\
             CreateTime:1700000000000\tPartition:0\tOffset:0\tEpoch:0\ta:x,b:null\tkey\tABCDEFGH\n\
             ! Processed a total of 1 messages\n\
             $ kafka-console-consumer --topic t --partition 0 --offset 0 --max-messages 1 \
             --value-deserializer long\n\
             4702394921427289928\n\
             ! Processed a total of 1 messages\n\
             $ kafka-console-consumer --topic t --from-beginning --exit-at-end \
             --value-deserializer IntegerDeserializer\n\
             ! kafka-console-consumer: the record at offset 0 of t-0 cannot be printed: Size of \
             data received by IntegerDeserializer is not 4\n\
             exit code 1\n\
             $ kafka-console-consumer --topic t --from-beginning --exit-at-end \
             --skip-message-on-error --value-deserializer integer\n\
             -12434620\n\
             ! kafka-console-consumer: skipped: the record at offset 0 of t-0 cannot be printed: \
             Size of data received by IntegerDeserializer is not 4\n\
             ! Processed a total of 1 messages\n\
             $ kafka-console-consumer --topic t --from-beginning --exit-at-end --output json \
             --quiet\n\
             {{\"topic\":\"t\",\"partition\":0,\"offset\":0,\"timestamp\":1700000000000,\"timestampType\":\"CreateTime\",\"leaderEpoch\":0,\
             \"headers\":[{{\"key\":\"a\",\"value\":\"x\"}},{{\"key\":\"b\",\"value\":null}}],\"key\":\"key\",\"value\":\"ABCDEFGH\"}}\n\
             {{\"topic\":\"t\",\"partition\":0,\"offset\":1,\"timestamp\":1700000000001,\"timestampType\":\"CreateTime\",\"leaderEpoch\":0,\
             \"headers\":[],\"key\":null,\"value\":{{\"base64\":\"/0JDRA==\"}}}}\n\
             $ kafka-console-consumer --topic t --timeout-ms 100\n\
             ! Processed a total of 0 messages\n\
             $ kafka-console-consumer --include t|u --from-beginning --timeout-ms 4000 --property \
             print.value=false --property print.key=true\n\
             key\n\
             null\n\
             ! kafka-console-consumer: Option --property is deprecated and will be removed in a \
             future version. Use --formatter-property instead.\n\
             ! Processed a total of 2 messages\n\
             $ kafka-console-consumer --topic t --from-beginning --max-messages 2 --formatter \
             NoOpMessageFormatter\n\
             ! Processed a total of 2 messages\n"
        )
    );
}

#[tokio::test]
async fn reading_starts_and_ends_where_it_is_told() {
    let at = |values: &[(&str, i64)]| {
        let mut builder = BatchBuilder::new(Compression::None);
        for (value, timestamp) in values {
            builder
                .append(*timestamp, None, Some(value.as_bytes()), &[])
                .expect("a small record");
        }
        builder.finish().expect("a batch")
    };

    // 2023-11-14T22:13:20Z is 1 700 000 000 s.
    let broker = broker_with(
        "t",
        1,
        &[(
            0,
            at(&[
                ("a", 1_700_000_000_000),
                ("b", 1_700_000_001_000),
                ("c", 1_700_000_002_000),
            ]),
        )],
    );
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-console-consumer --quiet --topic t --from 2023-11-14T22:13:21Z \
                 --exit-at-end",
                "kafka-console-consumer --quiet --topic t --from-beginning --to 1700000002000",
                "kafka-console-consumer --quiet --topic t --from 2023-11-14 --to 2023-11-15",
                "kafka-console-consumer --quiet --topic t --from -1h --to now",
                "kafka-console-consumer --quiet --topic t --tail 2 --exit-at-end",
                "kafka-console-consumer --quiet --topic t --tail 20 --exit-at-end --partition 0",
                "kafka-console-consumer --quiet --topic t --exit-at-end",
                "kafka-console-consumer --quiet --topic t --partition 0 --offset 1 --max-messages \
                 1",
                "kafka-console-consumer --quiet --topic t --group g --from-beginning \
                 --max-messages 1",
                "kafka-console-consumer --quiet --topic t --group g --exit-at-end",
                "kafka-console-consumer --quiet --topic t --group g --exit-at-end",
            ]
        )
        .await,
        "$ kafka-console-consumer --quiet --topic t --from 2023-11-14T22:13:21Z \
         --exit-at-end\nb\nc\n\
         $ kafka-console-consumer --quiet --topic t --from-beginning --to 1700000002000\na\nb\n\
         $ kafka-console-consumer --quiet --topic t --from 2023-11-14 --to 2023-11-15\na\nb\nc\n\
         $ kafka-console-consumer --quiet --topic t --from -1h --to now\n\
         $ kafka-console-consumer --quiet --topic t --tail 2 --exit-at-end\nb\nc\n\
         $ kafka-console-consumer --quiet --topic t --tail 20 --exit-at-end --partition \
         0\na\nb\nc\n\
         $ kafka-console-consumer --quiet --topic t --exit-at-end\n\
         $ kafka-console-consumer --quiet --topic t --partition 0 --offset 1 --max-messages 1\nb\n\
         $ kafka-console-consumer --quiet --topic t --group g --from-beginning --max-messages \
         1\na\n\
         $ kafka-console-consumer --quiet --topic t --group g --exit-at-end\nb\nc\n\
         $ kafka-console-consumer --quiet --topic t --group g --exit-at-end\n"
    );
}

#[tokio::test]
async fn filters_select_records_and_a_template_formats_them() {
    let orders = |records: &[(&str, &str, &str)]| {
        let mut builder = BatchBuilder::new(Compression::None);
        for (at, (key, value, state)) in records.iter().enumerate() {
            let header = RecordHeader {
                key: Bytes::from_static(b"state"),
                value: Some(Bytes::copy_from_slice(state.as_bytes())),
            };
            builder
                .append(
                    1_700_000_000_000 + at as i64,
                    Some(key.as_bytes()),
                    Some(value.as_bytes()),
                    &[header],
                )
                .expect("a small record");
        }

        builder.finish().expect("a batch")
    };

    let records = [
        ("eu-1", "a", "new"),
        ("us-2", "b", "paid"),
        ("eu-3", "c", "paid"),
        ("eu-4", "d", "new"),
        ("us-5", "e", "new"),
    ];

    let broker = broker_with("t", 1, &[(0, orders(&records))]);
    let consumer = "kafka-console-consumer --quiet --topic t";
    let lines = [
        format!("{consumer} --from-beginning --exit-at-end --filter-key ^eu"),
        format!("{consumer} --from-beginning --exit-at-end --filter-key !^eu --filter-value b|c"),
        format!(
            "{consumer} --from-beginning --max-messages 2 --filter-header state:new --format \
             %t[%p]:%o:%k(%K)=%s(%S);%h;%T\\n"
        ),
        format!("{consumer} --tail 2 --exit-at-end --filter-header !state:new"),
        format!(
            "{consumer} --from-beginning --max-messages 1 --formatter-property \
             print.timestamp=true --formatter-property timestamp.format=utc"
        ),
        format!("{consumer} --group g --from-beginning --max-messages 1 --filter-key 2 --yes"),
        format!("{consumer} --group g --exit-at-end"),
        format!("{consumer} --filter-key [a"),
        format!("{consumer} --format %x"),
        format!("{consumer} --format %s --output json"),
    ];

    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let expected = [
        "a\nc\nd\n",
        "b\n",
        "t[0]:0:eu-1(4)=a(1);state=new;1700000000000\nt[0]:3:eu-4(4)=d(1);state=new;1700000000003\n",
        "b\nc\n",
        "CreateTime:2023-11-14T22:13:20.000Z\ta\n",
        "b\n",
        "c\nd\ne\n",
        "! kafka-console-consumer: --filter-key: '[a' is not a valid regular expression: unclosed \
         character class\n\
         ! Try 'kafka-console-consumer --help' for the options.\nexit code 1\n",
        "! kafka-console-consumer: --format: unknown token %x; use %t, %p, %o, %k, %K, %s, %S, %R, \
         %T, %d, %h or %% for a percent sign\n\
         ! Try 'kafka-console-consumer --help' for the options.\nexit code 1\n",
        "{\"error\":{\"code\":\"INVALID_ARGUMENTS\",\
         \"message\":\"--format and --output cannot be used together\"}}\n\
         ! kafka-console-consumer: --format and --output cannot be used together\n\
         ! Try 'kafka-console-consumer --help' for the options.\nexit code 1\n",
    ];

    let expected: String = lines
        .iter()
        .zip(expected)
        .map(|(line, printed)| format!("$ {line}\n{printed}"))
        .collect();
    assert_eq!(session(&broker, &lines).await, expected);
}

#[tokio::test]
async fn read_errors_are_reported_and_nothing_is_created() {
    let broker = broker_with("orders", 1, &[]);
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-console-consumer --topic oders --timeout-ms 100",
                "kafka-console-consumer --topic oders --group g --timeout-ms 100",
                "kafka-console-consumer --topic orders --partition 4 --offset earliest",
                "kafka-console-consumer --topic orders --offset 3",
                "kafka-console-consumer --topic orders --partition 0 --offset newest",
                "kafka-console-consumer --topic orders --group g --partition 0",
                "kafka-console-consumer --topic orders --group g --command-property group.id=h",
                "kafka-console-consumer --topic orders --from soon",
                "kafka-console-consumer --topic orders --include o.*",
                "kafka-console-consumer --topic orders|payments",
                "kafka-console-consumer --include *",
                "kafka-console-consumer --include [a",
                "kafka-topics --list",
                "kafka-consumer-groups --list",
            ]
        )
        .await,
        "$ kafka-console-consumer --topic oders --timeout-ms 100\n\
         ! kafka-console-consumer: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-console-consumer --topic oders --group g --timeout-ms 100\n\
         ! kafka-console-consumer: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --partition 4 --offset earliest\n\
         ! kafka-console-consumer: topic 'orders' has no partition 4; partitions are numbered from \
         0\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --offset 3\n\
         ! kafka-console-consumer: The partition is required when offset is specified.\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --partition 0 --offset newest\n\
         ! kafka-console-consumer: --offset takes a number from 0, earliest or latest, not \
         'newest'\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --group g --partition 0\n\
         ! kafka-console-consumer: Options group and partition cannot be specified together.\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --group g --command-property group.id=h\n\
         ! kafka-console-consumer: --group, --command-property and --command-config name different \
         groups: 'g', 'h'\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --from soon\n\
         ! kafka-console-consumer: 'soon' is not a time; try -2h, 09:00, yesterday, 2026-01-31, \
         2026-01-31T08:30:00, the same with Z or +02:00, or now\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders --include o.*\n\
         ! kafka-console-consumer: --topic and --include cannot be used together\n\
         ! Try 'kafka-console-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-consumer --topic orders|payments\n\
         ! kafka-console-consumer: 'orders|payments' is not a valid topic name; for several write \
         orders,payments\n\
         exit code 1\n\
         $ kafka-console-consumer --include *\n\
         ! kafka-console-consumer: '*' is not a valid regular expression; for all topics write \
         '.*'\n\
         exit code 1\n\
         $ kafka-console-consumer --include [a\n\
         ! kafka-console-consumer: '[a' is not a valid regular expression; unclosed character \
         class\n\
         exit code 1\n\
         $ kafka-topics --list\n\
         orders\n\
         $ kafka-consumer-groups --list\n"
    );
}

#[tokio::test]
async fn compat_restores_kafkas_streams_and_exit_codes() {
    let broker = broker_with(
        "t",
        1,
        &[(
            0,
            batch_with_all_fields(1_700_000_000_000, 1_700_000_000_001),
        )],
    );

    let call = |rest: &str| {
        call(&format!(
            "kafka-console-consumer --bootstrap-server {} {rest}",
            broker.address
        ))
        .variable("KAFKA_CLI_COMPAT", "4.3")
    };

    let epoch = call("--topic t --from-beginning --max-messages 1 --property print.epoch=true")
        .transcript()
        .await;
    assert!(
        epoch.ends_with(
            "\nOption --property is deprecated and will be removed in a future version. Use \
             --formatter-property instead.\n\
             Epoch:NOT_PRESENT\tABCDEFGH\n! Processed a total of 1 messages\n"
        ),
        "{epoch}"
    );

    let missing = call("--topic none --timeout-ms 100").transcript().await;
    assert!(
        missing.ends_with("\n! Processed a total of 0 messages\n"),
        "{missing}"
    );

    let unknown =
        call("--topic t --from-beginning --max-messages 1 --value-deserializer no.such.Class")
            .transcript()
            .await;
    assert!(
        unknown.contains("\nABCDEFGH\n") && !unknown.contains("exit code"),
        "{unknown}"
    );
}

struct RunningConsumer {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

fn start(broker: &Broker, rest: &str) -> RunningConsumer {
    let mut command = call(&format!(
        "kafka-console-consumer --bootstrap-server {} {rest}",
        broker.address
    ))
    .command;
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let lines = BufReader::new(child.stdout.take().expect("a piped stdout")).lines();
    RunningConsumer { child, lines }
}

fn interrupt(child: &Child) {
    let pid = child
        .id()
        .and_then(|id| rustix::process::Pid::from_raw(id as i32))
        .expect("it runs");
    rustix::process::kill_process(pid, Signal::INT).expect("signalled");
}

async fn exit_code(child: &mut Child) -> Option<i32> {
    tokio::time::timeout(TIMEOUT, child.wait())
        .await
        .expect("it ends")
        .expect("its status")
        .code()
}

#[tokio::test]
async fn the_last_records_are_those_of_all_partitions_together() {
    let one = |value: &str, timestamp: i64| {
        let mut builder = BatchBuilder::new(Compression::None);
        builder
            .append(timestamp, None, Some(value.as_bytes()), &[])
            .expect("a small record");
        builder.finish().expect("a batch")
    };

    let broker = broker_with(
        "t",
        3,
        &[
            (0, one("a", 1000)),
            (0, one("d", 4000)),
            (1, one("c", 3000)),
            (1, one("e", 5000)),
            (2, one("b", 2000)),
        ],
    );

    let line = "kafka-console-consumer --quiet --topic t --exit-at-end --tail";
    for (count, expected) in [
        ("2", "d\ne\n"),
        ("4", "b\nc\nd\ne\n"),
        ("9", "a\nb\nc\nd\ne\n"),
        ("0", ""),
    ] {
        assert_eq!(
            session(&broker, &[&format!("{line} {count}")]).await,
            format!("$ {line} {count}\n{expected}")
        );
    }

    let mut running = start(&broker, "--topic t --tail 1");
    assert_eq!(
        running.lines.next_line().await.expect("text").as_deref(),
        Some("e")
    );

    broker.connect().produce("t", 0, one("f", 1), -1);
    assert_eq!(
        running.lines.next_line().await.expect("text").as_deref(),
        Some("f"),
        "it goes on with what comes"
    );
}

#[tokio::test]
async fn a_topic_that_does_not_exist_yet_is_waited_for_and_read_from_its_first_record() {
    let broker = broker_with("other", 1, &[]);
    for (topic, more) in [("new", ""), ("newer", " --group g")] {
        let mut command = call(&format!(
            "kafka-console-consumer --bootstrap-server {} --topic {topic}{more}",
            broker.address
        ))
        .command;
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("starts");
        let mut said = BufReader::new(child.stderr.take().expect("a piped stderr")).lines();
        let notice =
            format!("kafka-console-consumer: topic '{topic}' does not exist yet, waiting for it");
        assert_eq!(said.next_line().await.expect("text"), Some(notice));

        let mut connection = broker.connect();
        connection.create_topic(topic, 1);
        connection.produce(topic, 0, batch(&["first"]), -1);
        let mut lines = BufReader::new(child.stdout.take().expect("a piped stdout")).lines();
        let first = tokio::time::timeout(TIMEOUT, lines.next_line())
            .await
            .expect("it is read")
            .expect("text");
        assert_eq!(first.as_deref(), Some("first"));
    }
}

/// A broker that leads partition 0 of `t`, with one record, while partition 1 has no leader.
async fn leaderless_broker() -> FakeBroker {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&[(1, port)], &[("t", &[1, -1])], 0))
    });

    let bound = bound.on::<ListOffsetsRequest>(|request, _| {
        let partition = |asked: &ListOffsetsPartition| ListOffsetsPartitionResponse {
            partition_index: asked.partition_index,
            offset: if asked.timestamp == -1 { 1 } else { 0 },
            ..Default::default()
        };
        let topic = |asked: &ListOffsetsTopic| ListOffsetsTopicResponse {
            name: asked.name.clone(),
            partitions: asked.partitions.iter().map(partition).collect(),
            ..Default::default()
        };
        Action::Answer(ListOffsetsResponse {
            topics: request.topics.iter().map(topic).collect(),
            ..Default::default()
        })
    });

    let fetch = |request: FetchRequest, _| {
        let partition = |asked: &FetchPartition| PartitionData {
            partition_index: asked.partition,
            high_watermark: 1,
            last_stable_offset: 1,
            records: Some(batch(&["led"]).into()),
            ..Default::default()
        };

        let topic = |asked: &FetchTopic| FetchableTopicResponse {
            topic: asked.topic.clone(),
            topic_id: asked.topic_id,
            partitions: asked.partitions.iter().map(partition).collect(),
            ..Default::default()
        };

        if request
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|asked| asked.fetch_offset == 0)
        {
            return Action::Answer(FetchResponse {
                responses: request.topics.iter().map(topic).collect(),
                ..Default::default()
            });
        }

        // The long poll must end: the consumer may fetch at the end offset before the tool seeks.
        let gate = Gate::new();
        let response = Action::AnswerAfter(gate.clone(), FetchResponse::default());
        tokio::spawn(async move {
            tokio::time::sleep(std::time::Duration::from_millis(
                request.max_wait_ms.unsigned_abs().into(),
            ))
            .await;
            gate.open();
        });

        response
    };

    bound.on::<FetchRequest>(fetch).start()
}

#[tokio::test]
async fn a_partition_without_a_leader_keeps_nobody_from_reading_the_others() {
    let broker = leaderless_broker().await;
    for start in [
        "--from-beginning",
        "--tail 1",
        "--from 1970-01-01",
        "--from-beginning --to 2100-01-01",
    ] {
        let line = format!(
            "kafka-console-consumer --bootstrap-server {} --topic t {start} --max-messages 1",
            broker.address
        );
        let transcript = tokio::time::timeout(TIMEOUT, call(&line).transcript())
            .await
            .expect("it ends");
        let notice = "t-1 has no leader (is its broker down?); it is read as soon as there is one";
        let counted = "! Processed a total of 1 messages";
        assert_eq!(
            transcript,
            format!("$ {line}\nled\n! kafka-console-consumer: {notice}\n{counted}\n")
        );
    }
}

#[tokio::test]
async fn it_ends_at_once_when_nobody_reads_its_output() {
    let broker = broker_with("t", 1, &[(0, batch(&["a", "b"]))]);
    let mut running = start(&broker, "--topic t --from-beginning");
    assert_eq!(
        running.lines.next_line().await.expect("text").as_deref(),
        Some("a")
    );
    drop(running.lines);
    assert_eq!(exit_code(&mut running.child).await, Some(0));
}

#[tokio::test]
async fn an_interrupt_commits_what_was_printed() {
    let broker = broker_with("t", 1, &[(0, batch(&["a", "b"]))]);
    let mut running = start(
        &broker,
        "--topic t --group g --from-beginning --command-property auto.commit.interval.ms=3600000",
    );

    for expected in ["a", "b"] {
        assert_eq!(
            running.lines.next_line().await.expect("text").as_deref(),
            Some(expected)
        );
    }

    interrupt(&running.child);
    assert_eq!(exit_code(&mut running.child).await, Some(130));
    broker.connect().produce("t", 0, batch(&["c"]), -1);
    assert_eq!(
        session(
            &broker,
            &["kafka-console-consumer --quiet --topic t --group g --from-beginning --exit-at-end"]
        )
        .await,
        "$ kafka-console-consumer --quiet --topic t --group g --from-beginning --exit-at-end\nc\n"
    );
}

/// Waits until `members` members share the three partitions, with at most one each.
async fn wait_for_members(broker: &Broker, members: usize) {
    let describe = async |what: &str| {
        let line = format!(
            "kafka-consumer-groups --bootstrap-server {} --describe --group x {what} --quiet \
             --output plain",
            broker.address
        );
        call(&line).transcript().await
    };

    let settled = async {
        loop {
            let shown = describe("--members").await;
            let counts: Vec<&str> = shown
                .lines()
                .filter(|line| line.starts_with("x "))
                .filter_map(|line| line.split_whitespace().last())
                .collect();
            let with_one = counts.iter().filter(|count| **count == "1").count();

            // Check the state too: the counts are the same while a fourth member is joining.
            if counts.len() == members
                && with_one == 3
                && describe("--state").await.contains("Stable")
            {
                return;
            }
        }
    };

    tokio::time::timeout(TIMEOUT, settled)
        .await
        .expect("the group settles");
}

#[tokio::test]
async fn four_members_share_three_partitions_and_a_leaver_is_replaced() {
    let broker = broker_with("t", 3, &[]);
    let (sender, mut lines) = mpsc::unbounded_channel();
    let mut members = Vec::new();
    for number in 0..4 {
        let quick = "--command-property heartbeat.interval.ms=100";
        let RunningConsumer {
            child,
            lines: mut printed,
        } = start(
            &broker,
            &format!(
                "--topic t --group x --from-beginning {quick} --formatter-property \
                 print.partition=true"
            ),
        );
        members.push(child);

        let sender = sender.clone();
        tokio::spawn(async move {
            while let Ok(Some(line)) = printed.next_line().await {
                let _ = sender.send((number, line));
            }
        });
    }

    wait_for_members(&broker, 4).await;
    let mut connection = broker.connect();
    let mut round = async |value: &str| {
        for partition in 0..3 {
            connection.produce("t", partition, batch(&[value]), -1);
        }

        let mut printed = Vec::new();
        while printed.len() < 3 {
            let (member, line): (usize, String) = tokio::time::timeout(TIMEOUT, lines.recv())
                .await
                .expect("a line")
                .expect("a line");
            printed.push((line, member));
        }

        printed.sort();
        let texts: Vec<String> = printed.iter().map(|(line, _)| line.clone()).collect();
        assert_eq!(
            texts,
            [0, 1, 2].map(|partition| format!("Partition:{partition}\t{value}"))
        );

        let mut readers: Vec<usize> = printed.into_iter().map(|(_, member)| member).collect();
        readers.sort_unstable();
        readers
    };

    let first = round("one").await;
    let idle: Vec<usize> = (0..4).filter(|member| !first.contains(member)).collect();
    assert_eq!(
        idle.len(),
        1,
        "each partition has a member of its own: {first:?}"
    );

    interrupt(&members[first[0]]);
    assert_eq!(exit_code(&mut members[first[0]]).await, Some(130));
    wait_for_members(&broker, 3).await;
    let second = round("two").await;
    let remaining: Vec<usize> = (0..4).filter(|member| *member != first[0]).collect();
    assert_eq!(second, remaining, "the idle member takes over");
}

#[tokio::test]
async fn command_lines_from_tutorials_work() {
    let broker = Broker::start();
    super::produce(&broker, "t", "{\"id\":7}\n").await;
    let monitoring = "io.confluent.monitoring.clients.interceptor.MonitoringConsumerInterceptor";

    for flags in [
        "--from-beginning=true",
        "--from-beginning --value-deserializer org.apache.kafka.connect.json.JsonDeserializer",
        &format!("--from-beginning --command-property interceptor.classes={monitoring}"),
        "--from yesterday",
    ] {
        let line = format!("kafka-console-consumer --topic t --exit-at-end {flags}");
        let printed = super::run_ok(super::call_at(&broker, &line)).await;
        assert_eq!(printed, "{\"id\":7}\n", "{flags}");
    }

    let address = format!("-X bootstrap.servers={}", broker.address);
    for line in [
        "kafka-consumer-perf-test --topic t --num-records 1",
        "kafka-console-share-consumer --topic t --max-messages 0",
    ] {
        super::run_ok(call(&format!("{line} {address}"))).await;
    }
}
