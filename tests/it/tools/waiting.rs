//! Tests that every tool waits for its broker to start, and that `--timeout` limits the wait.

use std::process::Stdio;

use test_support::broker::Broker;
use test_support::call::{Call, call};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Child;
use tokio::task::JoinSet;

use super::session;
use crate::client::fake_broker::closed_port;
use crate::client::proxy::{Proxy, ProxyMode};

const OFFLINE_TOOLS: [&str; 6] = [
    "dump-log",
    "metadata-shell",
    "run-class",
    "server-start",
    "server-stop",
    "storage",
];

/// One example command for each tool that connects to a cluster.
const CALLS: [&str; 33] = [
    "acls --list",
    "broker-api-versions --timeout 60000",
    "client-compatibility --topic compatibility",
    "client-metrics --list",
    "cluster cluster-id",
    "configs --describe --topic t",
    "console-consumer --topic t --from-beginning --max-messages 1",
    "console-producer --topic t",
    "console-share-consumer --topic none --timeout 60000",
    "consumer-groups --list",
    "consumer-perf-test --topic none --num-records 1 --timeout 60000",
    "delegation-tokens --describe --command-config /dev/null",
    "delete-records --topic t --all --dry-run",
    "e2e-latency --topic latency --num-records 1 --producer-acks 1 --record-size 1",
    "features describe",
    "get-offsets --topic t",
    "groups --list",
    "leader-election --election-type preferred --all-topic-partitions",
    "log-dirs --describe",
    "metadata-quorum describe --status",
    "producer-perf-test --topic t --num-records 1 --record-size 1 --throughput -1",
    "reassign-partitions --list",
    "replica-verification --topics-include t --exit-at-end",
    "share-consumer-perf-test --topic none --num-records 1 --timeout 60000",
    "share-groups --list",
    "streams-application-reset --application-id a --dry-run",
    "streams-groups --list",
    "topics --list",
    "transactional-message-copier --input-topic t --input-partition 0 --output-topic copy \
     --transactional-id c",
    "transactions list",
    "verifiable-consumer --topic t --group-id g",
    "verifiable-producer --topic t --max-messages 1",
    "verifiable-share-consumer --topic t --group-id s",
];

/// Returns Kafka's tool names without `kafka-`. Confluent's are just the two console tools.
pub(super) async fn tools() -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory");
    let links = call("ottla links .")
        .within(dir.path())
        .output()
        .await
        .stdout;
    let links = String::from_utf8(links).expect("text");
    let tools = links
        .lines()
        .filter(|link| !link.ends_with(".sh"))
        .filter_map(|link| link.strip_prefix("./kafka-"));
    tools
        .filter(|tool| !tool.contains("-console-"))
        .map(str::to_owned)
        .collect()
}

/// Spawns a command, and returns once it reports that it is waiting for the broker.
async fn spawn_until_waiting(mut call: Call) -> Child {
    let mut child = call
        .command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut notices = BufReader::new(child.stderr.as_mut().expect("piped")).lines();
    let mut said = String::new();
    while !said.contains("; trying again ") {
        let line = notices.next_line().await.expect("text");
        said.push_str(&line.unwrap_or_else(|| panic!("{} has not waited: {said}", call.line)));
    }
    child
}

/// Builds the command with a short timeout, using the tool's own timeout flag.
fn with_short_timeout(line: &str, address: &str) -> Call {
    let flag = if line.starts_with("console-producer") {
        "--max-block-ms"
    } else {
        "--timeout"
    };
    call(&format!(
        "kafka-{} --bootstrap-server {address} {flag} 300",
        line.replace(" --timeout 60000", "")
    ))
}

#[tokio::test]
async fn every_tool_has_a_timeout() {
    let address = format!("127.0.0.1:{}", closed_port().await);
    for tool in tools().await {
        let said = match CALLS
            .iter()
            .find(|line| line.starts_with(&format!("{tool} ")))
        {
            Some(line) => with_short_timeout(line, &address).transcript().await,
            None => {
                assert!(
                    OFFLINE_TOOLS.contains(&tool.as_str()),
                    "{tool} needs a line in CALLS"
                );
                let said = call(&format!("kafka-{tool} --timeout 300 --help"))
                    .transcript()
                    .await;
                assert!(
                    said.contains("--timeout <MS>") && !said.contains("\nexit code"),
                    "{said}"
                );
                continue;
            }
        };

        assert!(
            said.contains("could not connect to")
                && !said.contains("trying again")
                && said.ends_with("exit code 1\n"),
            "{said}"
        );
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn every_ottla_command_finds_the_local_broker_and_takes_the_short_flags() {
    const OWN: [&str; 10] = [
        "acls",
        "configs get topic t",
        "consume t",
        "copy t u",
        "groups",
        "health",
        "lag",
        "produce t",
        "sql -e SHOW\tTOPICS",
        "topics",
    ];

    // Redirect to a closed port, so that the test cannot reach a real broker on port 9092.
    let closed = format!("127.0.0.1:{}", closed_port().await);
    for line in CALLS
        .iter()
        .chain(&OWN)
        .map(|line| line.replace(" --timeout 60000", ""))
    {
        let run = |servers: &str| {
            call(&format!(
                "ottla {line}{servers} --timeout 0.1s --connect-to localhost:9092={closed}"
            ))
            .transcript()
        };
        let (by_default, named) = tokio::join!(run(""), run(" -b localhost"));

        for said in [by_default, named] {
            assert!(
                said.contains(&format!(
                    "could not connect to localhost:9092 (via {closed})"
                )),
                "{said}"
            );
        }
    }

    for command in [
        "browse",
        "connect",
        "profile",
        "restore",
        "ui",
        "avro-console-consumer",
        "protobuf-console-producer",
    ] {
        super::run_ok(call(&format!(
            "ottla {command} -b localhost --timeout 5s --connect-to localhost:9092={closed} --help"
        )))
        .await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn every_tool_waits_behind_a_port_that_closes_connections() {
    let (proxy, _broker) = Proxy::with_broker(&[]).await;
    let address = proxy.address;
    let sent = call(&format!(
        "kafka-console-producer --bootstrap-server {address} --topic t"
    ))
    .input(b"1\n")
    .output()
    .await;
    assert!(sent.status.success(), "{sent:?}");

    proxy.turn(ProxyMode::Close);
    let mut starting = JoinSet::new();
    for line in CALLS {
        starting.spawn(async move {
            (
                line,
                spawn_until_waiting(call(&format!("kafka-{line} --bootstrap-server {address}")))
                    .await,
            )
        });
    }

    let children = starting.join_all().await;
    proxy.turn(ProxyMode::Forward);

    for (line, mut child) in children {
        // The verifiable clients run until stopped, and print their first line once connected.
        if line.starts_with("verifiable-") {
            child
                .stdout
                .as_mut()
                .expect("piped")
                .read_u8()
                .await
                .unwrap_or_else(|_| panic!("{line} has printed nothing"));
            continue;
        }

        let output = child.wait_with_output().await.expect("it ends");
        assert!(
            !format!("{output:?}").contains("could not connect"),
            "{line}: {output:?}"
        );
    }
}

#[tokio::test]
async fn a_job_that_starts_before_the_broker_makes_its_topic() {
    let address = format!("127.0.0.1:{}", closed_port().await);
    let job = spawn_until_waiting(call(&format!(
        "kafka-topics --bootstrap-server {address} --create --topic orders"
    )))
    .await;
    let _broker = Broker::start_command(&mut test_support::broker::command(&[
        "--ephemeral",
        "--listen",
        &address,
    ]));
    let output = job.wait_with_output().await.expect("it ends");
    assert_eq!(
        (output.status.code(), &output.stdout[..]),
        (Some(0), &b"Created topic orders.\n"[..]),
        "{output:?}"
    );
}

#[tokio::test]
async fn in_compat_mode_a_timeout_has_kafkas_output_and_exit_codes() {
    const TIMEOUT: &str = "org.apache.kafka.common.errors.TimeoutException: Timed out waiting for \
                           a node assignment. Call:";

    let address = format!("127.0.0.1:{}", closed_port().await);
    let failed = "\nError: Executing consumer group command failed due to";
    let no_brokers = "java.util.concurrent.ExecutionException: \
                      org.apache.kafka.common.KafkaException: Failed to find brokers to send \
                      ListGroups";
    let not_deleted = "\nError: Deletion of some consumer groups failed:\n* Group 'g' could not be \
                       deleted due to:";

    for (line, printed, code) in [
        (
            "topics --list",
            "Error while executing topic command : Timed out waiting for a node assignment. Call: \
             listTopics\n"
                .to_owned(),
            1,
        ),
        (
            "consumer-groups --list",
            format!("{failed} {no_brokers}\n"),
            0,
        ),
        (
            "consumer-groups --describe --group g",
            format!("{failed} {TIMEOUT} describeConsumerGroups(api=FIND_COORDINATOR)\n"),
            0,
        ),
        (
            "consumer-groups --delete --group g",
            format!("{not_deleted} {TIMEOUT} deleteConsumerGroups(api=FIND_COORDINATOR)\n"),
            0,
        ),
        (
            "acls --list",
            format!("Error while executing ACL command: {TIMEOUT} describeAcls\n"),
            1,
        ),
        (
            "groups --list",
            "Error while executing groups command : null\n".to_owned(),
            1,
        ),
        ("console-producer --topic t", String::new(), 0),
    ] {
        let output = with_short_timeout(line, &address)
            .variable("KAFKA_CLI_COMPAT", "4.3")
            .input(b"1\n")
            .output()
            .await;
        assert_eq!(
            (
                String::from_utf8_lossy(&output.stdout).into_owned(),
                output.status.code()
            ),
            (printed, Some(code)),
            "{line}"
        );
    }
}

#[tokio::test]
async fn in_compat_mode_reading_creates_a_topic_and_an_illegal_name_does_not_fail() {
    let broker = Broker::start();
    let read = |topic: &str| {
        let line = format!(
            "kafka-console-consumer --bootstrap-server {} --topic {topic} --timeout-ms 2000",
            broker.address
        );
        call(&line).variable("KAFKA_CLI_COMPAT", "4.3").transcript()
    };
    for topic in ["new", "not/legal"] {
        let said = read(topic).await;
        assert!(!said.contains("exit code"), "{said}");
    }
    assert_eq!(
        session(&broker, &["kafka-topics --list"]).await,
        "$ kafka-topics --list\nnew\n"
    );
}
