//! Prints `ottla --help`, and finds the command that a user meant by an unknown word.

use std::io::{self, Write};

use crate::exit::Usage;
use crate::output::{Tone, paint, wrapped};
use crate::session::Session;
use crate::suggest;

/// The commands by subject, each list with the most used first. A command that is missing here is
/// shown under [`OTHERS`].
const GROUPS: &[(&str, &[&str])] = &[
    ("To begin", &["quickstart", "serve", "topics", "console-producer", "console-consumer", "consumer-groups"]),
    ("Records", &["console-share-consumer", "get-offsets", "delete-records"]),
    ("Topics and brokers", &["configs", "log-dirs", "reassign-partitions", "leader-election", "replica-verification", "client-metrics"]),
    ("Groups and transactions", &["groups", "share-groups", "streams-groups", "streams-application-reset", "transactions"]),
    ("The cluster", &["cluster", "features", "metadata-quorum", "broker-api-versions"]),
    ("Security", &["certificates", "acls", "delegation-tokens"]),
    ("Nodes and their files", &["server-start", "server-stop", "environment", "storage", "check", "dump-log", "metadata-shell"]),
    (
        "Measuring and testing",
        &[
            "producer-perf-test",
            "consumer-perf-test",
            "share-consumer-perf-test",
            "e2e-latency",
            "verifiable-producer",
            "verifiable-consumer",
            "verifiable-share-consumer",
            "client-compatibility",
        ],
    ),
    ("Your shell", &["profile", "completion", "links", "run-class"]),
];
const OTHERS: &str = "Other commands";

/// Words that other programs for Kafka use, and the commands that do the same here.
const SYNONYMS: &[(&[&str], &str)] = &[
    (&["consume", "consumer", "read", "tail"], "console-consumer"),
    (&["produce", "producer", "send", "write"], "console-producer"),
    (&["group", "lag"], "consumer-groups"),
    (&["start", "run", "server", "broker"], "serve"),
    (&["stop"], "server-stop"),
    (&["offset", "offsets"], "get-offsets"),
    (&["context", "ctx"], "profile"),
    (&["brokers", "nodes"], "cluster"),
    (&["list", "ls"], "topics --list"),
];

/// The width of the names. A longer name gets a line of its own.
const NAMES: usize = 20;
const COLUMNS: usize = 79;

/// Prints the commands, which are given as name and purpose.
pub(super) fn print(session: &mut Session, commands: &[(String, String)]) -> io::Result<()> {
    let color = session.color();
    let out = &mut session.out;
    writeln!(out, "Kafka as one native program: the broker and its command-line tools.\n\nUsage: ottla COMMAND [OPTIONS]")?;
    let is_listed = |name: &&str| GROUPS.iter().any(|(_, names)| names.contains(name));
    let others: Vec<&str> = commands.iter().map(|(name, _)| name.as_str()).filter(|name| !is_listed(name)).collect();
    for (title, names) in GROUPS.iter().copied().chain([(OTHERS, &others[..])]).filter(|(_, names)| !names.is_empty()) {
        writeln!(out, "\n{}", paint(&format!("{title}:"), Tone::Strong, color))?;
        for (name, about) in names.iter().filter_map(|name| commands.iter().find(|(known, _)| known == name)) {
            let mut name = name.as_str();
            if name.len() > NAMES {
                writeln!(out, "  {}", std::mem::take(&mut name))?;
            }
            for line in wrapped(about, COLUMNS - NAMES - 4) {
                writeln!(out, "  {:<NAMES$}  {line}", std::mem::take(&mut name))?;
            }
        }
    }
    writeln!(out, "\n'ottla COMMAND --help' explains a command. 'ottla links' makes the tools")?;
    writeln!(out, "available under Kafka's own names, such as kafka-topics.")
}

/// Returns the error for a word that is not a command.
pub(super) fn unknown_command(word: &str, commands: &[(String, String)]) -> Usage {
    let synonym = SYNONYMS.iter().find(|(words, _)| words.contains(&word)).map(|(_, command)| *command);
    match synonym.or_else(|| suggest::closest(word, commands.iter().map(|(name, _)| name.as_str()))) {
        Some(near) => Usage(format!("unknown command '{word}'; did you mean '{near}'?")),
        None => Usage(format!("unknown command '{word}'")),
    }
}
