//! Tests `kafka-reassign-partitions` against a single broker.

use regex::Regex;
use test_support::broker::Broker;
use test_support::call::call;

use super::session;

/// Runs commands in `dir` and returns their transcript, with the broker's directory masked.
async fn transcript(broker: &Broker, dir: &std::path::Path, lines: &[&str]) -> String {
    let lines: Vec<String> = lines
        .iter()
        .map(|line| line.replace("DIR", &dir.display().to_string()))
        .collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let text = session(broker, &lines)
        .await
        .replace(&dir.display().to_string(), "DIR");
    Regex::new(r#""log_dirs":\["/[^"]+"\]"#)
        .expect("a pattern")
        .replace_all(&text, r#""log_dirs":["DATA"]"#)
        .into_owned()
}

const NOW: &str = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["DATA"]}]}"#;

#[tokio::test]
async fn a_plan_is_made_executed_and_verified() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    let dir = tempfile::tempdir().expect("a directory");

    // Use a byte order mark and CRLF, like a Windows editor.
    let text = "\u{feff}{\"version\":1,\r\n\"topics\":[{\"topic\":\"t\"}]}\r\n";
    std::fs::write(dir.path().join("topics.json"), text).expect("room");
    let plan = "{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]}]}";
    std::fs::write(
        dir.path().join("plan.json"),
        format!("\u{feff}{plan}")
            .encode_utf16()
            .flat_map(u16::to_be_bytes)
            .collect::<Vec<u8>>(),
    )
    .expect("room");

    let any = NOW.replace("DATA", "any");
    assert_eq!(
        transcript(
            &broker,
            dir.path(),
            &[
                "kafka-reassign-partitions --generate --topics-to-move-json-file DIR/topics.json \
                 --broker-list 1",
                "kafka-reassign-partitions --generate --topic t --to-brokers 1",
                "kafka-reassign-partitions --execute --reassignment-json-file DIR/plan.json \
                 --throttle 5000",
                "kafka-reassign-partitions --verify --reassignment-json-file DIR/plan.json",
                "kafka-reassign-partitions --list",
                "kafka-reassign-partitions --verify --topic t --preserve-throttles --watch \
                 --output json",
                "kafka-reassign-partitions --cancel --topic t --preserve-throttles --output table",
            ]
        )
        .await,
        format!(
            "$ kafka-reassign-partitions --generate --topics-to-move-json-file DIR/topics.json \
             --broker-list 1\n\
             Current partition replica assignment\n{NOW}\n\n\
             Proposed partition reassignment configuration\n{any}\n\
             $ kafka-reassign-partitions --generate --topic t --to-brokers 1\n\
             Current partition replica assignment\n{NOW}\n\n\
             Proposed partition reassignment configuration\n{any}\n\
             $ kafka-reassign-partitions --execute --reassignment-json-file DIR/plan.json \
             --throttle 5000\n\
             Current partition replica assignment\n\n{NOW}\n\n\
             Save this to use as the --reassignment-json-file option during rollback\n\
             Warning: You must run --verify periodically, until the reassignment completes, to \
             ensure the throttle is removed.\n\
             The inter-broker throttle limit was set to 5000 B/s\n\
             Successfully started partition reassignment for t-0\n\
             $ kafka-reassign-partitions --verify --reassignment-json-file DIR/plan.json\n\
             Status of partition reassignment:\n\
             Reassignment of partition t-0 is completed.\n\n\
             Clearing broker-level throttles on broker 1\n\
             Clearing topic-level throttles on topic t\n\
             $ kafka-reassign-partitions --list\n\
             No partition reassignments found.\n\
             $ kafka-reassign-partitions --verify --topic t --preserve-throttles --watch --output \
             json\n\
             {{\"partitions\":[{{\"topic\":\"t\",\"partition\":0,\"replicas\":[1],\"target\":[1],\"state\":\"completed\"}}],\"logDirs\":[],\
             \"done\":true}}\n\
             ! kafka-reassign-partitions: 1 of 1 partitions, 0 B of 0 B\n\
             $ kafka-reassign-partitions --cancel --topic t --preserve-throttles --output table\n\
             None of the specified partition reassignments are active.\n"
        )
    );
}

#[tokio::test]
async fn a_plan_with_a_mistake_moves_nothing() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, entry: &str| {
        let entry = format!(
            "{{\"version\":1,\"partitions\":[{{\"topic\":\"t\",\"partition\":0,{entry}}}]}}"
        );
        std::fs::write(dir.path().join(name), entry).expect("room");
    };
    write("broker.json", "\"replicas\":[1,7]");
    write(
        "directory.json",
        "\"replicas\":[1],\"log_dirs\":[\"/nowhere\"]",
    );
    write("name.json", "\"replica\":[1]");

    let text = transcript(
        &broker,
        dir.path(),
        &[
            "kafka-reassign-partitions --execute --reassignment-json-file DIR/broker.json",
            "kafka-reassign-partitions --execute --reassignment-json-file DIR/directory.json",
            "kafka-reassign-partitions --execute --reassignment-json-file DIR/name.json",
            "kafka-reassign-partitions --execute --topic t --replication-factor 2",
            "kafka-reassign-partitions --execute --remove-broker 1 --dry-run",
            "kafka-reassign-partitions --execute --topic t",
            "kafka-reassign-partitions --execute --list",
            "kafka-reassign-partitions --list --throttle 5",
        ],
    )
    .await;

    let text = Regex::new(r"it has /\S+")
        .expect("a pattern")
        .replace_all(&text, "it has DATA")
        .into_owned();
    assert_eq!(
        text,
        "$ kafka-reassign-partitions --execute --reassignment-json-file DIR/broker.json\n\
         ! kafka-reassign-partitions: Unknown broker id 7\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --reassignment-json-file DIR/directory.json\n\
         ! kafka-reassign-partitions: broker 1 has no log directory /nowhere; it has DATA\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --reassignment-json-file DIR/name.json\n\
         ! kafka-reassign-partitions: DIR/name.json: partitions[0]: 'replica' is unknown; did you \
         mean 'replicas'?\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --topic t --replication-factor 2\n\
         ! kafka-reassign-partitions: t-0 cannot have 2 replicas: not enough brokers (1 \
         available)\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --remove-broker 1 --dry-run\n\
         ! kafka-reassign-partitions: t-0 cannot have 1 replicas: not enough brokers (0 \
         available)\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --topic t\n\
         ! kafka-reassign-partitions: --topic needs a target: --to-brokers, --remove-broker or \
         --replication-factor\n\
         ! Try 'kafka-reassign-partitions --help' for the options.\n\
         exit code 1\n\
         $ kafka-reassign-partitions --execute --list\n\
         ! kafka-reassign-partitions: Command must include exactly one action: --generate, \
         --execute, --verify, --cancel, --list\n\
         ! Try 'kafka-reassign-partitions --help' for the options.\n\
         exit code 1\n\
         $ kafka-reassign-partitions --list --throttle 5\n\
         ! kafka-reassign-partitions: --throttle cannot be used with --list\n\
         ! Try 'kafka-reassign-partitions --help' for the options.\n\
         exit code 1\n"
    );

    // Kafka's tool prints its errors to stdout.
    let path = dir.path().join("broker.json");
    let line = format!(
        "kafka-reassign-partitions --bootstrap-server {} --execute --reassignment-json-file {}",
        broker.address,
        path.display()
    );
    let output = call(&line)
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .output()
        .await;
    assert_eq!(
        (
            String::from_utf8_lossy(&output.stdout).as_ref(),
            output.status.code()
        ),
        ("Error: Unknown broker id 7\n", Some(1))
    );
}
