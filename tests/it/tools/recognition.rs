//! Tests of the strings that scripts match on: exception names, log lines and classes in `ps`.

use std::io::Write;

use test_support::broker::Broker;

use super::{call_at, run_ok};

/// Runs each call in both modes. Some of Kafka's tools print their errors on standard output.
async fn assert_named(broker: &Broker, cases: &[(&str, &str)]) {
    let mut missing = Vec::new();
    for (line, exception) in cases {
        for compat in ["", "4.3"] {
            let output = call_at(broker, &line.replace(' ', "|"))
                .variable("KAFKA_CLI_COMPAT", compat)
                .input(b"record\n")
                .output()
                .await;

            let printed = [
                output.stderr,
                if compat.is_empty() {
                    Vec::new()
                } else {
                    output.stdout
                },
            ]
            .concat();

            let printed = String::from_utf8_lossy(&printed);
            if !printed.contains(exception) {
                missing.push(format!("KAFKA_CLI_COMPAT={compat} {line}: {printed}"));
            }
        }
    }

    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[tokio::test]
async fn an_error_names_kafkas_exception() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 2, &[("max.message.bytes", "10")]);

    let cases = [
        (
            "kafka-topics --create --topic t",
            "org.apache.kafka.common.errors.TopicExistsException",
        ),
        (
            "kafka-topics --create --topic u --replication-factor 3",
            "InvalidReplicationFactorException",
        ),
        ("kafka-topics --create --topic a/b", "InvalidTopicException"),
        (
            "kafka-topics --alter --topic t --partitions 1",
            "InvalidPartitionsException",
        ),
        (
            "kafka-topics --delete --topic none",
            "IllegalArgumentException",
        ),
        (
            "kafka-topics --list --command-config /nonexistent",
            "NoSuchFileException",
        ),
        (
            "kafka-configs --alter --topic t --add-config cleanup.policy=x",
            "InvalidConfigurationException",
        ),
        (
            "kafka-configs --alter --topic t --add-config retention.m=1",
            "InvalidConfigurationException",
        ),
        (
            "kafka-consumer-groups --delete --group none",
            "GroupIdNotFoundException",
        ),
        (
            "kafka-transactions describe --transactional-id none",
            "TransactionalIdNotFoundException",
        ),
        (
            "kafka-client-metrics --alter --name m --interval 1",
            "InvalidRequestException",
        ),
        (
            "kafka-console-consumer --topic a/b",
            "InvalidTopicException",
        ),
        ("kafka-acls --list", "SecurityDisabledException"),
        (
            "kafka-console-producer --topic t",
            "RecordTooLargeException",
        ),
        (
            "kafka-producer-perf-test --topic t --num-records 1 --record-size 99 --throughput -1",
            "RecordTooLargeException",
        ),
    ];

    assert_named(&broker, &cases).await;
    let own = call_at(&broker, "ottla topics|--create|--topic|t")
        .output()
        .await;
    assert!(
        !own.status.success() && !String::from_utf8_lossy(&own.stderr).contains("Exception"),
        "{own:?}"
    );
}

#[tokio::test]
async fn an_error_line_does_not_repeat_its_cause() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let reason = "Topic 't' already exists.";
    let class = "org.apache.kafka.common.errors.TopicExistsException";
    for (compat, expected) in [
        ("", format!("kafka-topics: {reason} ({class})\n")),
        ("4.3", format!("{reason}\nCaused by: {class}: {reason}\n")),
    ] {
        let output = call_at(&broker, "kafka-topics|--create|--topic|t")
            .variable("KAFKA_CLI_COMPAT", compat)
            .output()
            .await;
        assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
    }
}

#[tokio::test]
async fn a_missing_right_names_kafkas_exception() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ]);

    let cases = [
        (
            "kafka-configs --alter --client c --add-config producer_byte_rate=1",
            "ClusterAuthorizationException",
        ),
        ("kafka-acls --list", "ClusterAuthorizationException"),
        ("kafka-log-dirs --describe", "ClusterAuthorizationException"),
        (
            "kafka-metadata-quorum describe --status",
            "ClusterAuthorizationException",
        ),
        (
            "kafka-reassign-partitions --list",
            "ClusterAuthorizationException",
        ),
        (
            "kafka-topics --create --topic t",
            "TopicAuthorizationException",
        ),
        (
            "kafka-console-producer --topic t --command-property enable.idempotence=false",
            "TopicAuthorizationException",
        ),
        (
            "kafka-console-consumer --topic t --partition 0",
            "TopicAuthorizationException",
        ),
        (
            "kafka-consumer-groups --describe --group g",
            "GroupAuthorizationException",
        ),
        (
            "kafka-verifiable-consumer --topic t --group-id g",
            "AuthorizationException",
        ),
    ];

    assert_named(&broker, &cases).await;
}

#[tokio::test]
async fn a_file_that_is_shared_with_brokers_adds_no_lines() {
    let broker = Broker::start();
    for (key, compat, lines) in [
        ("sasl.mechanism.inter.broker.protocol", "", 0),
        ("unknown", "4.3", 0),
        ("unknown", "", 1),
    ] {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        writeln!(file, "{key}=PLAIN").expect("written");

        let list = || {
            call_at(
                &broker,
                &format!(
                    "kafka-topics|--list|--command-config|{}",
                    file.path().display()
                ),
            )
            .variable("KAFKA_CLI_COMPAT", compat)
        };
        run_ok(list()).await;
        assert_eq!(
            String::from_utf8_lossy(&list().output().await.stderr)
                .lines()
                .count(),
            lines,
            "{key}"
        );
    }
}

#[cfg(target_os = "linux")]
mod processes {
    use std::fs;
    use std::process::Stdio;
    use std::time::{Duration, Instant};

    use rustix::process::{Pid, Signal, kill_process};
    use tokio::process::Child;

    use crate::tools::{call, call_at};
    use test_support::broker::Broker;

    async fn await_words(path: &str, words: &str) {
        let began = Instant::now();
        loop {
            let text = fs::read_to_string(path).expect("a file").replace('\0', " ");
            if text.contains(words) {
                return;
            }
            assert!(
                began.elapsed() < Duration::from_secs(120),
                "no '{words}' in {text}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn command_line(child: &Child) -> String {
        format!("/proc/{}/cmdline", child.id().expect("it runs"))
    }

    #[tokio::test]
    async fn a_long_running_tool_shows_its_java_class_in_ps() {
        let broker = Broker::start();
        broker.connect().create_topic("t", 1);

        for (words, class) in [
            (
                "kafka-console-consumer|--topic|t",
                "consumer.ConsoleConsumer",
            ),
            (
                "kafka-console-share-consumer|--topic|t",
                "consumer.ConsoleShareConsumer",
            ),
            ("kafka-console-producer|--topic|t", "ConsoleProducer"),
            (
                "kafka-consumer-perf-test|--topic|t|--num-records|9999|--timeout|600000",
                "ConsumerPerformance",
            ),
            (
                "kafka-producer-perf-test|--topic|t|--num-records|999|--record-size|1|--throughput|1",
                "ProducerPerformance",
            ),
            (
                "kafka-verifiable-consumer|--topic|t|--group-id|g",
                "VerifiableConsumer",
            ),
            (
                "kafka-verifiable-producer|--topic|t|--throughput|1",
                "VerifiableProducer",
            ),
        ] {
            let mut command = call_at(&broker, words).command;
            let child = command
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .kill_on_drop(true)
                .spawn()
                .expect("starts");
            await_words(
                &command_line(&child),
                &format!(" org.apache.kafka.tools.{class} "),
            )
            .await;
        }
    }

    #[tokio::test]
    #[ignore = "slow"]
    async fn a_server_shows_its_class_and_logs_kafkas_lines() {
        let broker = Broker::start();
        let other = Broker::start();
        let service = format!(
            "bootstrap.servers={}\nlisteners=http://127.0.0.1:0\n",
            broker.address
        );
        let mirror = format!(
            "clusters=A,B\nA.bootstrap.servers={}\nB.bootstrap.servers={}\nA->B.enabled=true\n",
            broker.address, other.address
        );
        let joined = "Joined group at generation|Finished starting connectors and tasks|Kafka \
                      Connect started";

        for (program, properties, class, started, stopped) in [
            (
                "kafka-server-start",
                "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data".to_owned(),
                " kafka.Kafka",
                "Kafka Server started (kafka.server.KafkaRaftServer)|started \
                 (kafka.server.KafkaServer)",
                "shut down completed",
            ),
            (
                "connect-standalone",
                format!("{service}offset.storage.file.filename=offsets"),
                ".ConnectStandalone",
                "Kafka version|Kafka Connect started",
                "Kafka Connect stopped",
            ),
            (
                "connect-distributed",
                service.clone(),
                ".ConnectDistributed",
                joined,
                "Kafka Connect stopped",
            ),
            (
                "connect-mirror-maker",
                mirror,
                ".MirrorMaker",
                "Kafka MirrorMaker started",
                "Kafka MirrorMaker stopped",
            ),
            (
                "schema-registry-start",
                format!("kafkastore.{service}"),
                ".SchemaRegistryMain",
                "Server started, listening",
                "shutting down",
            ),
            (
                "ksql-server-start",
                format!("{service}ksql.streams.state.dir=state"),
                ".KsqlServerMain",
                "Server up and running",
                "Server shutting down",
            ),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let log = dir.path().join("log").display().to_string();
            fs::write(dir.path().join("file"), properties).expect("written");
            let mut command = call(&format!("{program} file")).within(dir.path()).command;
            let child = command
                .stdout(Stdio::null())
                .stderr(fs::File::create(&log).expect("a file"))
                .kill_on_drop(true)
                .spawn()
                .expect("starts");
            for line in started.split('|') {
                await_words(&log, line).await;
            }

            // The stop scripts of Kafka and Confluent need all of these words.
            await_words(&command_line(&child), "java").await;
            await_words(&command_line(&child), &format!("{class} file ")).await;

            kill_process(
                child
                    .id()
                    .and_then(|id| Pid::from_raw(id as i32))
                    .expect("it runs"),
                Signal::TERM,
            )
            .expect("sent");
            await_words(&log, stopped).await;
        }
    }
}

#[tokio::test]
async fn a_record_that_cannot_be_printed_is_named_with_its_exception() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    super::produce(&broker, "t", "a\n").await;
    let line = "kafka-console-consumer --topic t --from-beginning --value-deserializer \
                org.apache.kafka.common.serialization.LongDeserializer";
    let words = "of t-0 cannot be printed: Size of data received by LongDeserializer is not 8";
    assert_named(
        &broker,
        &[
            (line, words),
            (
                line,
                "org.apache.kafka.common.errors.SerializationException",
            ),
        ],
    )
    .await;
}
