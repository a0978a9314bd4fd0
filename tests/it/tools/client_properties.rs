//! Tests that `-X` sets a client property in every command that connects to brokers.

use test_support::broker::Broker;
use test_support::call::call;

use super::{assert_fails, run_ok};

const COMMANDS: [&str; 30] = [
    "ottla topics",
    "ottla topics describe t",
    "ottla groups",
    "ottla lag",
    "ottla acls",
    "ottla configs get topic t",
    "ottla consume t",
    "ottla produce t",
    "ottla copy t other",
    "ottla health",
    "ottla users",
    "ottla ui --port 0",
    "ottla connect --port 0",
    "ottla sql server --port 0",
    "kafka-broker-api-versions",
    "kafka-client-metrics --list",
    "kafka-cluster cluster-id",
    "kafka-console-consumer --topic t",
    "kafka-consumer-groups --list",
    "kafka-delete-records --topic t --all --yes",
    "kafka-e2e-latency --topic t --num-records 1 --producer-acks 1 --record-size 1",
    "kafka-features describe",
    "kafka-get-offsets",
    "kafka-log-dirs --describe",
    "kafka-metadata-quorum describe --status",
    "kafka-reassign-partitions --list",
    "kafka-replica-verification",
    "kafka-streams-application-reset --application-id a",
    "kafka-transactions list",
    "kafka-verifiable-producer --topic t",
];

#[tokio::test]
async fn every_command_gives_the_property_to_its_client() {
    for command in COMMANDS {
        let line = format!("{command} --bootstrap-server localhost:1 -X security.protocol=PIGEON");
        let output = call(&line).output().await;

        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("PIGEON"), "{line}: {output:?}");
    }
}

#[tokio::test]
async fn a_property_overrides_the_file_and_a_flag_overrides_both() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let address = broker.address;

    let folder = tempfile::tempdir().expect("a directory");
    let wrong = "bootstrap.controllers=localhost:1\nsecurity.protocol=SSL\n";
    std::fs::write(folder.path().join("file"), wrong).expect("written");

    for line in [
        format!("kafka-topics --list -Xbootstrap.servers={address}"),
        format!("ottla topics -X bootstrap.servers=localhost:1 -b {address}"),
        format!(
            "ottla topics list -X metadata.broker.list={address} -X security.protocol=plaintext \
             --command-config file"
        ),
    ] {
        assert_eq!(run_ok(call(&line).within(folder.path())).await, "t\n");
    }

    let registry = "ottla schemas list -X schema.registry.url=http://localhost:1 -X max.retries=0";
    assert_fails(call(registry), "localhost:1").await;

    let nameless = call(&format!("kafka-topics --list -b {address} -X s3cret"));
    assert_fails(nameless, "-X and --command-property take NAME=VALUE\n").await;
}

#[tokio::test]
async fn a_misspelled_name_is_an_error_only_on_the_command_line() {
    const TYPO: &str = "securty.protocol=SASL_SSL";
    for command in COMMANDS {
        let line = format!("{command} --bootstrap-server localhost:1 -X {TYPO}");
        let output = call(&line).output().await;

        let said = String::from_utf8_lossy(&output.stderr);
        let is_refused = !output.status.success() && said.contains("is not a client property");
        assert!(is_refused, "{line}: {output:?}");
    }

    let broker = Broker::start();
    let folder = tempfile::tempdir().expect("a directory");
    std::fs::write(folder.path().join("typo"), TYPO).expect("written");
    let list = format!("kafka-topics --list --bootstrap-server {}", broker.address);
    run_ok(call(&format!("{list} --command-config typo")).within(folder.path())).await;

    let consume = format!(
        "kafka-console-consumer --topic t --timeout-ms 1 --command-property {TYPO} \
         --bootstrap-server {}",
        broker.address
    );
    let compat = call(&consume)
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert!(
        compat.contains("Processed a total of 0 messages"),
        "{compat}"
    );
}
