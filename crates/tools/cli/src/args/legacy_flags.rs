//! Handles renamed and removed flags of earlier releases, which tutorials and scripts still have.

use clap::{Arg, Command};

use super::{Arity, arity};
use crate::exit::Usage;

/// How a flag has changed since an earlier release.
#[derive(Clone, Copy)]
enum FlagChange {
    /// The flag was renamed, and takes the same values.
    Renamed(&'static str),
    /// The flag is now a no-op; `because` explains why. `had_value` is true if it took a value.
    NoEffect {
        had_value: bool,
        because: &'static str,
    },
    /// The flag was removed. The text says what to type instead.
    Gone(&'static str),
}

const KEY_READS_ALL: FlagChange = FlagChange::Gone("--key now reads all partitions; remove it");

/// A flag that only some commands had follows the end of their names.
const LEGACY_FLAGS: &[(&str, FlagChange)] = &[
    ("broker-list", FlagChange::Renamed("bootstrap-server")),
    ("whitelist", FlagChange::Renamed("include")),
    ("consumer-timeout-ms", FlagChange::Renamed("timeout-ms")),
    ("message-size", FlagChange::Renamed("record-size")),
    ("messages", FlagChange::Renamed("num-records")),
    (
        "new-consumer",
        FlagChange::NoEffect {
            had_value: false,
            because: "the old consumer was removed",
        },
    ),
    (
        "new-producer",
        FlagChange::NoEffect {
            had_value: false,
            because: "the old producer was removed",
        },
    ),
    (
        "force",
        FlagChange::NoEffect {
            had_value: false,
            because: "it is no longer needed",
        },
    ),
    (
        "threads",
        FlagChange::NoEffect {
            had_value: true,
            because: "the test has one consumer; start the tool several times for more",
        },
    ),
    (
        "num-fetch-threads",
        FlagChange::NoEffect {
            had_value: true,
            because: "the consumer manages fetching itself",
        },
    ),
    (
        "queue-size",
        FlagChange::NoEffect {
            had_value: true,
            because: "use --batch-size and --max-memory-bytes to control batching",
        },
    ),
    (
        "queue-enqueuetimeout-ms",
        FlagChange::NoEffect {
            had_value: true,
            because: "use --max-block-ms to limit the wait for buffer space",
        },
    ),
    (
        "kafka-get-offsets offsets",
        FlagChange::NoEffect {
            had_value: true,
            because: "each partition has one offset for a time",
        },
    ),
    (
        "kafka-get-offsets max-wait-ms",
        FlagChange::NoEffect {
            had_value: true,
            because: "use --timeout to limit the wait",
        },
    ),
    (
        "old-producer",
        FlagChange::Gone("Kafka no longer has that producer; remove --old-producer"),
    ),
    (
        "blacklist",
        FlagChange::Gone(
            "use --include with a pattern that excludes the topic, such as --include '(?!NAME$).*'",
        ),
    ),
    (
        "delete-consumer-offsets",
        FlagChange::Gone(
            "use a new --group, or delete the committed offsets with 'kafka-consumer-groups \
             --delete-offsets'",
        ),
    ),
    (
        "authorizer",
        FlagChange::Gone("ACLs are stored in the cluster; connect with --bootstrap-server"),
    ),
    (
        "authorizer-properties",
        FlagChange::Gone("ACLs are stored in the cluster; connect with --bootstrap-server"),
    ),
    (
        "zk-tls-config-file",
        FlagChange::Gone("Kafka no longer uses ZooKeeper"),
    ),
    (
        "key-serializer",
        FlagChange::Gone("keys are sent as typed; remove --key-serializer"),
    ),
    (
        "value-serializer",
        FlagChange::Gone("values are sent as typed; remove --value-serializer"),
    ),
    ("consume all-partitions", KEY_READS_ALL),
    ("console-consumer all-partitions", KEY_READS_ALL),
    (
        "topics apply recursive",
        FlagChange::Gone("subdirectories are always read; remove it"),
    ),
    (
        "users acls",
        FlagChange::Gone("a user's allow rules and quotas are always removed too; remove it"),
    ),
];

/// How the parser handles a legacy flag.
pub(super) enum Handling<'a> {
    /// The parser prints the notice and treats the flag as this argument.
    As(&'a Arg, String),
    /// The parser ignores the flag and prints the notice. With `true` it also skips its value.
    Skipped(bool, String),
}

/// Looks up an unknown flag among the legacy flags. `attached` is its `=` value, and `next` is the
/// following argument.
pub(super) fn read<'a>(
    command: &'a Command,
    name: &str,
    attached: Option<&str>,
    next: Option<&str>,
) -> Result<Option<Handling<'a>>, Usage> {
    let find = |name: &str| {
        command
            .get_arguments()
            .find(|arg| arg.get_long() == Some(name))
    };

    if name == "zookeeper" && find("bootstrap-server").is_some() {
        // Tutorials run ZooKeeper and the broker on one machine, so suggest the same host.
        let host = attached
            .or(next)
            .and_then(|address| address.split([':', ',', '/']).next());
        let host = host
            .filter(|host| matches!(*host, "localhost" | "127.0.0.1"))
            .unwrap_or("HOST");
        return Err(Usage(format!(
            "Kafka no longer uses ZooKeeper; replace --zookeeper with --bootstrap-server \
             {host}:9092"
        )));
    }

    let in_tool = format!("{} {name}", command.get_name());
    let Some((_, outcome)) = LEGACY_FLAGS
        .iter()
        .find(|(former, _)| *former == name || (former.contains(' ') && in_tool.ends_with(former)))
    else {
        return Ok(None);
    };
    Ok(match *outcome {
        FlagChange::Renamed(successor) => find(successor)
            .filter(|arg| arity(arg) == Arity::Value)
            .map(|arg| Handling::As(arg, format!("--{name} is now called --{successor}"))),
        FlagChange::NoEffect { had_value, because } => Some(Handling::Skipped(
            had_value,
            format!("--{name} has no effect: {because}"),
        )),
        FlagChange::Gone(advice) => {
            return Err(Usage(format!("--{name} no longer exists: {advice}")));
        }
    })
}
