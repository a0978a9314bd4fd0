//! Handles renamed and removed flags of earlier Kafka releases, which tutorials still show.

use clap::{Arg, Command};

use super::{Takes, takes};
use crate::exit::Usage;

/// What a flag of an earlier release means today.
#[derive(Clone, Copy)]
enum Fate {
    /// The flag has another name today, and takes the same values.
    Renamed(&'static str),
    /// The flag no longer has any effect, for this reason. `had_value` says whether it took a
    /// value.
    NoEffect { had_value: bool, because: &'static str },
    /// The flag was removed. The text says what to type instead.
    Gone(&'static str),
}

const FORMER: &[(&str, Fate)] = &[
    ("broker-list", Fate::Renamed("bootstrap-server")),
    ("whitelist", Fate::Renamed("include")),
    ("consumer-timeout-ms", Fate::Renamed("timeout-ms")),
    ("message-size", Fate::Renamed("record-size")),
    ("messages", Fate::Renamed("num-records")),
    ("new-consumer", Fate::NoEffect { had_value: false, because: "the old consumer was removed" }),
    ("new-producer", Fate::NoEffect { had_value: false, because: "the old producer was removed" }),
    ("force", Fate::NoEffect { had_value: false, because: "it is no longer needed" }),
    ("threads", Fate::NoEffect { had_value: true, because: "the test has one consumer; start the tool several times for more" }),
    ("num-fetch-threads", Fate::NoEffect { had_value: true, because: "the consumer manages fetching itself" }),
    ("queue-size", Fate::NoEffect { had_value: true, because: "use --batch-size and --max-memory-bytes to control batching" }),
    ("queue-enqueuetimeout-ms", Fate::NoEffect { had_value: true, because: "use --max-block-ms to limit the wait for buffer space" }),
    ("old-producer", Fate::Gone("Kafka no longer has that producer; remove --old-producer")),
    ("blacklist", Fate::Gone("use --include with a pattern that excludes the topic, such as --include '(?!NAME$).*'")),
    (
        "delete-consumer-offsets",
        Fate::Gone("use a new --group, or delete the committed offsets with 'kafka-consumer-groups --delete-offsets'"),
    ),
    ("authorizer", Fate::Gone("ACLs are stored in the cluster; connect with --bootstrap-server")),
    ("authorizer-properties", Fate::Gone("ACLs are stored in the cluster; connect with --bootstrap-server")),
    ("zk-tls-config-file", Fate::Gone("Kafka no longer uses ZooKeeper")),
    ("key-serializer", Fate::Gone("keys are sent as typed; remove --key-serializer")),
    ("value-serializer", Fate::Gone("values are sent as typed; remove --value-serializer")),
];

/// How the parser reads a former flag.
pub(super) enum Read<'a> {
    /// The parser prints the notice and treats the flag as this argument.
    As(&'a Arg, String),
    /// The parser ignores the flag and prints the notice. With `true` it also skips its value.
    Skipped(bool, String),
}

/// Looks up a flag that the command does not have. `attached` is the value after its `=`, `next` is
/// the word that follows.
pub(super) fn read<'a>(command: &'a Command, name: &str, attached: Option<&str>, next: Option<&str>) -> Result<Option<Read<'a>>, Usage> {
    let find = |name: &str| command.get_arguments().find(|arg| arg.get_long() == Some(name));
    if name == "zookeeper" && find("bootstrap-server").is_some() {
        // Tutorials run ZooKeeper and the broker on one machine, so suggest the same host.
        let host = attached.or(next).and_then(|address| address.split([':', ',', '/']).next());
        let host = host.filter(|host| matches!(*host, "localhost" | "127.0.0.1")).unwrap_or("HOST");
        return Err(Usage(format!("Kafka no longer uses ZooKeeper; replace --zookeeper with --bootstrap-server {host}:9092")));
    }
    let Some((_, fate)) = FORMER.iter().find(|(former, _)| *former == name) else { return Ok(None) };
    Ok(match *fate {
        Fate::Renamed(successor) => find(successor)
            .filter(|arg| takes(arg) == Takes::Value)
            .map(|arg| Read::As(arg, format!("--{name} is now called --{successor}"))),
        Fate::NoEffect { had_value, because } => Some(Read::Skipped(had_value, format!("--{name} has no effect: {because}"))),
        Fate::Gone(advice) => return Err(Usage(format!("--{name} no longer exists: {advice}"))),
    })
}
