//! Walks all commands: their JSON samples, an operand too many, and `-v`.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Output};

use test_support::programs::{input, output_of, program};

use super::Node;
use crate::tools::json_samples::{assert_matches_sample, help_of, sample_in};

/// A successful call of each command that has a result, in the cluster of [`Fixture`].
const CALLS: &[(&str, &str)] = &[
    ("ottla topics create", "payments"),
    (
        "ottla produce",
        "orders -k 17 -H source=web --print-offsets",
    ),
    ("kafka-console-producer", "--topic orders --print-offsets"),
    ("ottla consume", "orders"),
    ("ottla topics list", "--include orders"),
    ("ottla topics describe", "orders"),
    ("ottla topics alter", "orders -p 2 --dry-run"),
    ("ottla topics delete", "orders --dry-run"),
    ("ottla topics purge", "scratch --yes"),
    ("ottla topics export", "orders"),
    ("ottla topics apply", "topics.yaml"),
    ("ottla lag", "billing"),
    ("ottla groups list", ""),
    ("ottla groups describe", "billing"),
    ("ottla groups reset", "billing --to-earliest"),
    ("ottla groups delete", "billing --dry-run"),
    ("ottla groups delete-offsets", "billing -t orders --dry-run"),
    ("ottla configs get", "topic orders"),
    (
        "ottla configs set",
        "topic orders retention.ms=8d --dry-run",
    ),
    ("ottla configs unset", "topic orders retention.ms --dry-run"),
    ("ottla acls allow", "carol read topic orders"),
    ("ottla acls deny", "bob write topic orders --dry-run"),
    ("ottla acls list", ""),
    ("ottla acls remove", "alice read topic orders --dry-run"),
    ("kafka-broker-api-versions", ""),
    (
        "kafka-client-compatibility",
        "--topic compatibility --num-cluster-nodes 1",
    ),
    ("kafka-client-metrics", "--describe"),
    ("kafka-cluster", "list-endpoints"),
    (
        "kafka-console-share-consumer",
        "--topic orders --group workers --max-messages 1",
    ),
    ("kafka-share-groups", "--describe --group workers"),
    (
        "kafka-consumer-perf-test",
        "--topic orders --num-records 1 --group perf",
    ),
    (
        "kafka-share-consumer-perf-test",
        "--topic orders --num-records 1 --group perf-share",
    ),
    (
        "kafka-producer-perf-test",
        "--topic scratch --num-records 1 --record-size 10",
    ),
    (
        "kafka-e2e-latency",
        "--topic scratch --num-records 1 --producer-acks 1 --record-size 10",
    ),
    (
        "kafka-dump-log",
        "--files data/orders-0/00000000000000000000.log",
    ),
    ("kafka-features", "describe"),
    ("kafka-get-offsets", "--topic orders"),
    (
        "kafka-leader-election",
        "--election-type preferred --topic orders --partition 0",
    ),
    ("kafka-log-dirs", "--describe --topic-list orders"),
    ("kafka-metadata-quorum", "describe --status"),
    (
        "kafka-metadata-shell",
        "--snapshot data/__cluster_metadata-0 ls /image",
    ),
    (
        "kafka-reassign-partitions",
        "--generate --topic orders --to-brokers 1",
    ),
    (
        "kafka-replica-verification",
        "--topics-include orders --time -2 --exit-at-end",
    ),
    ("kafka-storage", "version-mapping"),
    (
        "kafka-streams-application-reset",
        "--application-id billing --input-topics orders --dry-run",
    ),
    (
        "kafka-transactions",
        "describe-producers --topic orders --partition 0",
    ),
    (
        "kafka-verifiable-producer",
        "--topic scratch --max-messages 1",
    ),
    (
        "kafka-verifiable-consumer",
        "--topic orders --group-id verify --max-messages 1",
    ),
    (
        "kafka-verifiable-share-consumer",
        "--topic orders --group-id verify-share --max-messages 1 --offset-reset-strategy earliest",
    ),
    (
        "kafka-transactional-message-copier",
        "--input-topic orders --input-partition 0 --output-topic scratch --transactional-id copier --max-messages 1",
    ),
    ("ottla certificates", "secrets --host localhost"),
    ("ottla check", "data"),
    ("ottla copy", "orders orders-test"),
    ("ottla health", ""),
    ("ottla profile", "list"),
    ("ottla users", "list"),
    ("ottla schemas", "list --schema-registry REGISTRY"),
    ("ottla connect", "status --url CONNECT"),
    ("kafka-topics", "--describe --topic orders"),
    ("kafka-delete-records", "--topic scratch --all --yes"),
    (
        "kafka-console-consumer",
        "--topic orders --from-beginning --exit-at-end",
    ),
    ("kafka-consumer-groups", "--describe --group billing"),
    ("kafka-groups", "--list"),
    ("kafka-configs", "--describe --topic orders"),
    ("kafka-acls", "--list"),
    ("ottla sql", "--file select.sql"),
    ("ksql", "SQL --file show.sql"),
    (
        "kafka-avro-console-producer",
        "--topic avro --value-schema order.avsc --print-offsets --schema-registry REGISTRY",
    ),
    (
        "kafka-avro-console-consumer",
        "--topic avro --from-beginning --exit-at-end --schema-registry REGISTRY",
    ),
    (
        "kafka-json-schema-console-producer",
        "--topic json-schema --value-schema order.json --print-offsets --schema-registry REGISTRY",
    ),
    (
        "kafka-json-schema-console-consumer",
        "--topic json-schema --from-beginning --exit-at-end --schema-registry REGISTRY",
    ),
    (
        "kafka-protobuf-console-producer",
        "--topic protobuf --value-schema order.proto --print-offsets --schema-registry REGISTRY",
    ),
    (
        "kafka-protobuf-console-consumer",
        "--topic protobuf --from-beginning --exit-at-end --schema-registry REGISTRY",
    ),
];

/// The other commands, each with a call that has an operand too many, and does not start a server.
/// The tests of the first five compare their samples.
const OTHERS: &[(&str, &str)] = &[
    ("kafka-delegation-tokens", "--describe surplus"),
    ("kafka-server-start", "empty.properties surplus"),
    ("kafka-server-stop", "--node-id 2147483647 surplus"),
    ("kafka-streams-groups", "--list surplus"),
    ("ottla restore", "--from bucket --dry-run surplus"),
    ("connect-distributed", "invalid.properties surplus"),
    (
        "connect-internal-topics",
        "create --worker-config empty.properties surplus",
    ),
    ("connect-mirror-maker", "empty.properties surplus"),
    ("connect-standalone", "empty.properties surplus"),
    (
        "kafka-run-class",
        "kafka.tools.GetOffsetShell --topic orders surplus",
    ),
    ("ksql-server-start", "empty.properties surplus"),
    (
        "ksql-test-runner",
        "--sql-file show.sql --output-file empty.properties surplus",
    ),
    ("ottla browse", "orders surplus"),
    ("ottla completion", "bash surplus"),
    (
        "ottla environment",
        "empty.properties empty.properties surplus",
    ),
    ("ottla install-man", "man surplus"),
    ("ottla links", "bin surplus"),
    ("ottla mirror-maker", "empty.properties surplus"),
    ("ottla quickstart", "surplus"),
    ("ottla schema-registry", "empty.properties surplus"),
    ("ottla serve", "empty.properties surplus"),
    ("ottla ui", "surplus"),
    ("run-ksql-test", "--test-directory . surplus"),
    ("schema-registry-start", "empty.properties surplus"),
];

/// These take no selection, so a call would stop the servers of other tests.
const NEVER_CALLED: [&str; 2] = ["ksql-server-stop", "schema-registry-stop"];

const FILES: &[(&str, &str)] = &[
    ("empty.properties", ""),
    ("invalid.properties", "listeners=invalid"),
    ("topics.yaml", "topics: [{name: refunds, partitions: 3}]"),
    (
        "order.avsc",
        r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}"#,
    ),
    ("order.json", r#"{"type":"object"}"#),
    (
        "order.proto",
        r#"syntax = "proto3"; message Order { int32 id = 1; }"#,
    ),
    ("select.sql", "SELECT id FROM orders LIMIT 1;"),
    ("show.sql", "SHOW TOPICS;"),
    (
        "sink.properties",
        "name=archive\nconnector.class=FileStreamSink\ntopics=avro\nfile=/dev/null",
    ),
];

const SET_UP: &[&str] = &[
    "ottla topics create orders scratch avro json-schema protobuf -c retention.ms=7d",
    "ottla produce orders -k 17 -H source=web",
    "ottla groups reset billing -t orders --to-earliest --execute",
    "ottla acls allow alice read topic orders",
    "ottla configs set group workers share.auto.offset.reset=earliest",
    "ottla configs set group perf-share share.auto.offset.reset=earliest",
    "kafka-client-metrics --alter --name apps --metrics org.apache.kafka. --interval 60000",
    "ottla profile create staging --bootstrap-server BROKER",
    "ottla users add alice --file alice.properties",
    "ottla schemas register order.avsc --subject avro-value --schema-registry REGISTRY",
    "ottla connect create sink.properties --url CONNECT",
];

/// A node with all services, a few records and one of everything else.
struct Fixture(Node);

impl Fixture {
    fn start() -> Fixture {
        let overrides = [
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "group.initial.rebalance.delay.ms=0",
        ];
        let options = overrides.map(|text| ["--override", text]);
        let fixture = Fixture(Node::start("all", options.as_flattened()));

        for (name, content) in FILES {
            fs::write(fixture.0.path(name), content).expect("written");
        }
        for line in SET_UP {
            output_of(&mut fixture.command(line));
        }
        fixture
    }

    fn command(&self, line: &str) -> Command {
        let Node { dir, urls, .. } = &self.0;
        let mut words = line.split_whitespace().map(|word| match word {
            "BROKER" => urls["ottla"].as_str(),
            "CONNECT" => urls["connect"].as_str(),
            "REGISTRY" => urls["schema-registry"].as_str(),
            "SQL" => urls["sql"].as_str(),
            word => word,
        });

        let mut command = program(words.next().expect("a program"));
        command
            .args(words)
            .current_dir(dir.path())
            .env("HOME", dir.path())
            .env("XDG_CONFIG_HOME", dir.path())
            .env("KAFKA_BOOTSTRAP_SERVERS", &urls["ottla"])
            .stdin(input(br#"{"id":7}"#));
        command
    }
}

/// Returns the name of each command that has a man page.
fn all_commands() -> BTreeSet<String> {
    let dir = tempfile::tempdir().expect("a directory");
    output_of(program("ottla").arg("install-man").arg(dir.path()));

    let name = |page: String| {
        let synopsis = page.split_once(".HP 4\n\\fB").expect("a synopsis").1;
        synopsis
            .split("\\fR")
            .next()
            .expect("a name")
            .replace("\\-", "-")
    };
    fs::read_dir(dir.path().join("man1"))
        .expect("a directory")
        .map(|entry| name(fs::read_to_string(entry.expect("an entry").path()).expect("a page")))
        .filter(|name| name != "ottla")
        .collect()
}

fn all_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn the_tables_have_every_command() {
    let listed = CALLS.iter().chain(OTHERS).map(|(name, _)| *name);
    let listed: BTreeSet<String> = listed.chain(NEVER_CALLED).map(str::to_owned).collect();
    assert_eq!(listed, all_commands());

    for (at, (name, _)) in OTHERS.iter().enumerate() {
        assert_eq!(sample_in(&help_of(name)).is_some(), at < 5, "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn each_json_sample_has_the_fields_of_the_real_output() {
    let fixture = Fixture::start();
    for (name, arguments) in CALLS {
        let output = output_of(&mut fixture.command(&format!("{name} {arguments} --output json")));
        assert_matches_sample(name, &output);
    }
}

#[test]
#[ignore = "slow"]
fn an_operand_too_many_takes_effect_or_is_reported() {
    let fixture = Fixture::start();
    let calls = CALLS
        .iter()
        .map(|(name, arguments)| format!("{name} {arguments} surplus"));
    let others = OTHERS
        .iter()
        .map(|(name, arguments)| format!("{name} {arguments}"));

    for (number, line) in calls.chain(others).enumerate() {
        // Each call gets a new name, because one of them creates a topic of that name.
        let line = line.replace("surplus", &format!("surplus-{number}"));
        let output = fixture.command(&line).output().expect("it runs");
        assert!(
            !output.status.success() || all_text(&output).contains("surplus"),
            "{line}: {output:?}"
        );
    }

    // With a valid file, the worker would run on after its warning, as Kafka's does.
    let mut worker = fixture.command("connect-distributed invalid.properties surplus");
    let output = worker.output().expect("it runs");
    assert!(
        all_text(&output).contains("surplus is ignored"),
        "{output:?}"
    );
}

#[test]
fn v_beside_other_arguments_never_means_version() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in all_commands() {
        if NEVER_CALLED.contains(&name.as_str()) || help_of(&name).contains("  -v, --verbose") {
            continue;
        }

        let mut words = name.split(' ');
        let output = program(words.next().expect("a program"))
            .args(words)
            .args(["-v", "--quiet"])
            .current_dir(dir.path())
            .output()
            .expect("it runs");
        assert!(
            !output.status.success() && output.stdout.is_empty(),
            "{name}: {output:?}"
        );
        assert!(all_text(&output).contains("-v"), "{name}: {output:?}");
    }
}
