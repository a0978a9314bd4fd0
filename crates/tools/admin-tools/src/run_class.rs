//! `kafka-run-class` maps a Kafka Java class name to the equivalent tool and runs it.
//!
//! Differs from Kafka's script unless `KAFKA_CLI_COMPAT` is set: it also accepts the names that the
//! classes had in earlier releases. In both modes it runs no Java, so only the classes of Kafka's
//! tools exist.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_wire::common::suggest;

pub const TOOL: Tool = Tool {
    name: "kafka-run-class",
    parser: Parser::Jopt,
    command,
    run,
};

const SERVER: &str = "kafka-server-start";

/// Each tool with its class in Kafka 4.3 or 4.4, and the classes of earlier releases.
pub const CLASSES: &[(&str, &str, &[&str])] = &[
    (
        "connect-distributed",
        "org.apache.kafka.connect.cli.ConnectDistributed",
        &[],
    ),
    (
        "connect-internal-topics",
        "org.apache.kafka.tools.ConnectInternalTopics",
        &[],
    ),
    (
        "connect-mirror-maker",
        "org.apache.kafka.connect.mirror.MirrorMaker",
        &[],
    ),
    (
        "connect-standalone",
        "org.apache.kafka.connect.cli.ConnectStandalone",
        &[],
    ),
    (
        "kafka-acls",
        "org.apache.kafka.tools.AclCommand",
        &["kafka.admin.AclCommand"],
    ),
    (
        "kafka-broker-api-versions",
        "org.apache.kafka.tools.BrokerApiVersionsCommand",
        &["kafka.admin.BrokerApiVersionsCommand"],
    ),
    (
        "kafka-client-compatibility",
        "org.apache.kafka.tools.ClientCompatibilityTest",
        &[],
    ),
    (
        "kafka-client-metrics",
        "org.apache.kafka.tools.ClientMetricsCommand",
        &[],
    ),
    (
        "kafka-cluster",
        "org.apache.kafka.tools.ClusterTool",
        &["kafka.tools.ClusterTool"],
    ),
    ("kafka-configs", "kafka.admin.ConfigCommand", &[]),
    ("kafka-configs", "org.apache.kafka.tools.ConfigCommand", &[]),
    (
        "kafka-console-consumer",
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
        &["kafka.tools.ConsoleConsumer"],
    ),
    (
        "kafka-console-producer",
        "org.apache.kafka.tools.ConsoleProducer",
        &["kafka.tools.ConsoleProducer"],
    ),
    (
        "kafka-console-share-consumer",
        "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
        &[],
    ),
    (
        "kafka-consumer-groups",
        "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
        &["kafka.admin.ConsumerGroupCommand"],
    ),
    (
        "kafka-consumer-perf-test",
        "org.apache.kafka.tools.ConsumerPerformance",
        &["kafka.tools.ConsumerPerformance"],
    ),
    (
        "kafka-delegation-tokens",
        "org.apache.kafka.tools.DelegationTokenCommand",
        &["kafka.admin.DelegationTokenCommand"],
    ),
    (
        "kafka-delete-records",
        "org.apache.kafka.tools.DeleteRecordsCommand",
        &["kafka.admin.DeleteRecordsCommand"],
    ),
    (
        "kafka-dump-log",
        "org.apache.kafka.tools.DumpLogSegments",
        &["kafka.tools.DumpLogSegments"],
    ),
    (
        "kafka-e2e-latency",
        "org.apache.kafka.tools.EndToEndLatency",
        &["kafka.tools.EndToEndLatency"],
    ),
    (
        "kafka-features",
        "org.apache.kafka.tools.FeatureCommand",
        &["kafka.admin.FeatureCommand"],
    ),
    (
        "kafka-get-offsets",
        "org.apache.kafka.tools.GetOffsetShell",
        &["kafka.tools.GetOffsetShell"],
    ),
    ("kafka-groups", "org.apache.kafka.tools.GroupsCommand", &[]),
    (
        "kafka-leader-election",
        "org.apache.kafka.tools.LeaderElectionCommand",
        &["kafka.admin.LeaderElectionCommand"],
    ),
    (
        "kafka-log-dirs",
        "org.apache.kafka.tools.LogDirsCommand",
        &["kafka.admin.LogDirsCommand"],
    ),
    (
        "kafka-metadata-quorum",
        "org.apache.kafka.tools.MetadataQuorumCommand",
        &["kafka.admin.MetadataQuorumCommand"],
    ),
    (
        "kafka-metadata-shell",
        "org.apache.kafka.shell.MetadataShell",
        &[],
    ),
    (
        "kafka-producer-perf-test",
        "org.apache.kafka.tools.ProducerPerformance",
        &["kafka.tools.ProducerPerformance"],
    ),
    (
        "kafka-reassign-partitions",
        "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
        &["kafka.admin.ReassignPartitionsCommand"],
    ),
    (
        "kafka-replica-verification",
        "org.apache.kafka.tools.ReplicaVerificationTool",
        &["kafka.tools.ReplicaVerificationTool"],
    ),
    (SERVER, "kafka.Kafka", &[]),
    (
        "kafka-share-consumer-perf-test",
        "org.apache.kafka.tools.ShareConsumerPerformance",
        &[],
    ),
    (
        "kafka-share-groups",
        "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
        &[],
    ),
    ("kafka-storage", "kafka.tools.StorageTool", &[]),
    (
        "kafka-streams-application-reset",
        "org.apache.kafka.tools.StreamsResetter",
        &["kafka.tools.StreamsResetter"],
    ),
    (
        "kafka-streams-groups",
        "org.apache.kafka.tools.streams.StreamsGroupCommand",
        &[],
    ),
    (
        "kafka-topics",
        "org.apache.kafka.tools.TopicCommand",
        &["kafka.admin.TopicCommand"],
    ),
    (
        "kafka-transactional-message-copier",
        "org.apache.kafka.tools.TransactionalMessageCopier",
        &[],
    ),
    (
        "kafka-transactions",
        "org.apache.kafka.tools.TransactionsCommand",
        &[],
    ),
    (
        "kafka-verifiable-consumer",
        "org.apache.kafka.tools.VerifiableConsumer",
        &[],
    ),
    (
        "kafka-verifiable-producer",
        "org.apache.kafka.tools.VerifiableProducer",
        &[],
    ),
    (
        "kafka-verifiable-share-consumer",
        "org.apache.kafka.tools.VerifiableShareConsumer",
        &[],
    ),
];

/// Classes that were removed from Kafka or need a JVM, with suggested alternatives.
const REMOVED_CLASSES: &[(&str, &str)] = &[
    (
        "ConsumerOffsetChecker",
        "use kafka-consumer-groups --describe",
    ),
    (
        "JmxTool",
        "there is no JMX; the broker serves its metrics over HTTP at metrics.listener",
    ),
    (
        "PreferredReplicaLeaderElectionCommand",
        "use kafka-leader-election --election-type preferred",
    ),
    (
        "SimpleConsumerShell",
        "use kafka-console-consumer --partition N --offset N",
    ),
];

/// Prefixes of JVM options that only tune the VM or its logging, and are ignored.
const IGNORED_JVM_FLAGS: [&str; 4] = [
    "-X",
    "-Dlog4j",
    "-Dkafka.logs.dir=",
    "-Dcom.sun.management.jmxremote",
];

fn command() -> Command {
    let command = args::command("kafka-run-class", "Run a tool by its Kafka class name")
        .arg(
            Arg::new("class")
                .value_name("CLASS")
                .num_args(0..)
                .help("Class name, followed by the tool's options"),
        )
        .after_help(
            "Example:\n  kafka-run-class kafka.tools.GetOffsetShell --bootstrap-server \
             localhost:9092",
        );
    args::with_general_args(command)
}

/// The fallback for a command line that does not start with a class name.
fn run(_: &mut Session, _: &Options) -> anyhow::Result<Exit> {
    Err(Usage::new(
        "specify a class, such as org.apache.kafka.tools.GetOffsetShell, followed by its options",
    )
    .into())
}

/// Returns the name of the tool for the class in `words`, and its arguments. Returns `None` if they
/// do not begin with a class, as with `--help`.
pub fn resolve(
    session: &mut Session,
    words: &[OsString],
) -> anyhow::Result<Option<(&'static str, Vec<OsString>)>> {
    let mut words: VecDeque<OsString> = words.iter().cloned().collect();
    let mut is_daemon = false;
    let class = loop {
        let Some(word) = words.pop_front() else {
            return Ok(None);
        };
        match &*word.to_string_lossy() {
            "-daemon" => is_daemon = true,
            // Ignore these two flags, which only configure JVM log files.
            "-loggc" => {}
            "-name" => drop(words.pop_front()),
            option
                if IGNORED_JVM_FLAGS
                    .iter()
                    .any(|start| option.starts_with(start)) => {}
            // A system property can hold credentials or a trust store, so do not ignore it.
            option if option.starts_with("-D") => {
                let name = option.split('=').next().unwrap_or_default();
                return Err(Usage(format!(
                    "{name} is a JVM option; put client settings in a --command-config file"
                ))
                .into());
            }
            option if option.starts_with('-') => return Ok(None),
            class => break class.to_owned(),
        }
    };

    let is_meant = |current: &str, former: &[&str]| {
        current == class || (!session.compat() && former.contains(&class.as_str()))
    };
    let Some(&(tool, current, _)) = CLASSES
        .iter()
        .find(|(_, current, former)| is_meant(current, former))
    else {
        return Err(unknown_class_error(session, &class).into());
    };

    if current != class && !words.iter().any(|word| word == "--quiet") {
        session.warn_unless_scripted(format_args!("{class} is now called {current}, or {tool}"));
    }

    if is_daemon && tool != SERVER && !tool.starts_with("connect-") {
        return Err(Usage(format!(
            "-daemon works only with kafka.Kafka; run {tool} in the background with nohup"
        ))
        .into());
    }

    if is_daemon {
        words.push_front("--daemon".into());
    }

    Ok(Some((tool, words.into())))
}

fn unknown_class_error(session: &Session, class: &str) -> Failure {
    if session.compat() {
        return Failure::new(format!("Error: Could not find or load main class {class}"));
    }

    let simple_name = |class: &'static str| class.rsplit('.').next().unwrap_or(class);
    let typed = class.rsplit('.').next().unwrap_or(class);
    let closest_name = suggest::closest(
        typed,
        CLASSES.iter().map(|(_, current, _)| simple_name(current)),
    );
    let similar_class = CLASSES.iter().find(|(_, current, _)| {
        simple_name(current) == typed || Some(simple_name(current)) == closest_name
    });

    let advice = match (
        REMOVED_CLASSES.iter().find(|(gone, _)| *gone == typed),
        similar_class,
    ) {
        (Some((_, instead)), _) => (*instead).to_owned(),
        (None, Some((_, current, _))) => format!("did you mean {current}?"),
        (None, None) => {
            "ottla cannot run Java classes; see 'ottla help --all' for its tools".to_owned()
        }
    };
    Failure::new(format!("unknown class {class}")).advise(advice)
}
