//! Tests that the topics of schemas, connector configs and SQL statements sync every write.

use test_support::broker::Broker;
use test_support::cluster::Cluster;
use test_support::programs::tool;

use super::*;

const SCHEMAS: &str = "_schemas";
const CONFIGS: &str = "ottla-connect-configs";
const COMMANDS: &str = "_confluent-ksql-default__command_topic";

/// Runs `ottla WORDS` against these brokers.
fn ottla(servers: &str, words: &str) -> String {
    let line = format!("{words} --bootstrap-server {servers}");
    tool("ottla", &Vec::from_iter(line.split(' ')))
}

/// Starts the three services one after the other, and returns their logs.
fn start_services(servers: &str) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    for service in ["schema-registry", "connect", "sql server"] {
        let file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&log);
        let mut command = program("ottla");
        command
            .args(service.split(' '))
            .args(["--bootstrap-server", servers, "--port", "0"])
            .env("TMPDIR", dir.path())
            .env("XDG_STATE_HOME", dir.path())
            .env("KAFKA_LOG", "warn")
            .stderr(file.expect("a file"));
        Process::start(&mut command, " ready on ");
    }
    std::fs::read_to_string(log).expect("read")
}

/// Returns the topic's own `flush.messages`.
fn flush_messages(servers: &str, topic: &str) -> Option<String> {
    let described = ottla(servers, &format!("configs --describe --topic {topic}"));
    let (_, rest) = described.split_once("flush.messages=")?;
    rest.split(' ').next().map(str::to_owned)
}

#[test]
#[ignore = "slow"]
fn new_and_existing_topics_are_synced_on_three_replicas() {
    let cluster = Cluster::start();
    let servers = cluster.bootstrap();
    let assert_synced = |expected: [&str; 3]| {
        start_services(&servers);
        cluster.sync_metadata();
        let found = [SCHEMAS, CONFIGS, COMMANDS].map(|topic| flush_messages(&servers, topic));
        assert_eq!(found, expected.map(|value| Some(value.to_owned())));
    };
    let alter = |topic: &str, change: &str| {
        ottla(
            &servers,
            &format!("configs --alter --topic {topic} {change} --yes"),
        );
        cluster.sync_metadata();
    };

    assert_synced(["1", "1", "1"]);
    assert_eq!(flush_messages(&servers, "ottla-connect-offsets"), None);

    alter(SCHEMAS, "--delete-config flush.messages");
    alter(CONFIGS, "--delete-config flush.messages");
    alter(COMMANDS, "--add-config flush.messages=7");
    assert_synced(["1", "1", "7"]);
}

#[test]
#[ignore = "slow"]
fn a_service_that_may_not_alter_its_topic_warns_and_starts() {
    let broker = Broker::with_properties(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let servers = broker.address.to_string();
    ottla(
        &servers,
        &format!("topics create {SCHEMAS} --config cleanup.policy=compact"),
    );
    let acl = |rule: &str| ottla(&servers, &format!("acls --add --topic * {rule}"));
    acl("--allow-principal User:ANONYMOUS --operation All");
    acl("--deny-principal User:ANONYMOUS --operation AlterConfigs");

    // Creating a synced topic takes no permission to alter it.
    let log = start_services(&servers);
    assert_eq!(log.matches("cannot make the topic").count(), 1, "{log}");
    assert_eq!(flush_messages(&servers, SCHEMAS), None);
    for topic in [CONFIGS, COMMANDS] {
        assert_eq!(flush_messages(&servers, topic).as_deref(), Some("1"));
    }

    let (_, advice) = log.split_once("so run: ottla ").expect("a command");
    let remove = "--deny-principal User:ANONYMOUS --operation AlterConfigs --force";
    ottla(&servers, &format!("acls --remove --topic * {remove}"));
    ottla(&servers, advice.lines().next().expect("a line"));
    assert_eq!(flush_messages(&servers, SCHEMAS).as_deref(), Some("1"));
}
