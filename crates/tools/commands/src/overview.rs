//! Prints `ottla --help` and `ottla help --all`, and suggests a command for an unknown one.

use std::io::{self, Write};

use clap::Command;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Tone, max_width, paint, wrap_words};
use ottla_cli::session::Session;
use ottla_wire::common::suggest;

use crate::short::SHORT_COMMANDS;
use crate::{OwnCommand, TOOLS};

/// A help row: command, description, and the underlying Kafka tool, if any.
type Row = (&'static str, &'static str, &'static str);

/// The commands of `ottla --help`. The text and the next shell prompt must fit in 24 lines.
const COMMON_COMMANDS: &[(&str, &[Row])] = &[
    (
        "Common commands",
        &[
            (
                "topics",
                "Create, inspect and delete topics",
                "kafka-topics",
            ),
            (
                "produce",
                "Write records to a topic",
                "kafka-console-producer",
            ),
            (
                "consume",
                "Read records from a topic",
                "kafka-console-consumer",
            ),
            ("lag", "Show consumer group lag", "kafka-consumer-groups"),
            (
                "groups",
                "Inspect groups and reset offsets",
                "kafka-consumer-groups",
            ),
            ("configs", "View and change configs", "kafka-configs"),
            ("acls", "Manage access control lists", "kafka-acls"),
            (
                "browse",
                "Browse a cluster in the terminal ('ottla ui' for the web console)",
                "",
            ),
            (
                "copy",
                "Copy a topic to another topic, a cluster or a file",
                "",
            ),
            ("sql", "Query topics with SQL", "ksql"),
            ("schemas", "Manage schemas in a Schema Registry", ""),
            ("connect", "Run Kafka Connect, or manage its connectors", ""),
        ],
    ),
    (
        "Brokers and clusters",
        &[
            ("quickstart", "Run a short demo on a temporary broker", ""),
            (
                "serve",
                "Run a local broker, which the commands above use by default",
                "",
            ),
            ("profile", "Save and switch between cluster connections", ""),
            ("health", "Check cluster health and suggest fixes", ""),
        ],
    ),
];

/// The commands of `ottla help --all` by subject, each list with the most used first. A command
/// that is missing here is shown under [`OTHER_GROUP_TITLE`].
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Common commands",
        &[
            "topics", "produce", "consume", "lag", "groups", "configs", "acls", "browse", "ui",
            "copy",
        ],
    ),
    ("Getting started", &["quickstart", "serve"]),
    (
        "Records",
        &[
            "console-producer",
            "console-consumer",
            "console-share-consumer",
            "get-offsets",
            "delete-records",
        ],
    ),
    (
        "Topics and brokers",
        &[
            "log-dirs",
            "reassign-partitions",
            "leader-election",
            "replica-verification",
            "client-metrics",
        ],
    ),
    (
        "Groups and transactions",
        &[
            "consumer-groups",
            "share-groups",
            "streams-groups",
            "streams-application-reset",
            "transactions",
        ],
    ),
    (
        "Cluster",
        &[
            "health",
            "cluster",
            "restore",
            "features",
            "metadata-quorum",
            "broker-api-versions",
        ],
    ),
    ("Schema Registry", &["schemas", "schema-registry"]),
    ("Kafka Connect", &["connect", "mirror-maker"]),
    ("SQL", &["sql"]),
    ("Security", &["users", "certificates", "delegation-tokens"]),
    (
        "Servers and storage",
        &[
            "environment",
            "storage",
            "check",
            "dump-log",
            "metadata-shell",
        ],
    ),
    (
        "Benchmarks",
        &[
            "producer-perf-test",
            "consumer-perf-test",
            "share-consumer-perf-test",
            "e2e-latency",
        ],
    ),
    ("Setup", &["profile", "completion", "install-man", "links"]),
];
const OTHER_GROUP_TITLE: &str = "Other commands";

/// The commands that exist only for Kafka's and Confluent's scripts, and that share one line.
const COMPATIBILITY_NAMES: &[&str] = &[
    "avro-console-consumer",
    "avro-console-producer",
    "json-schema-console-consumer",
    "json-schema-console-producer",
    "protobuf-console-consumer",
    "protobuf-console-producer",
    "server-start",
    "server-stop",
    "schema-registry-start",
    "schema-registry-stop",
    "connect-standalone",
    "connect-distributed",
    "connect-internal-topics",
    "connect-mirror-maker",
    "ksql",
    "ksql-server-start",
    "ksql-server-stop",
    "ksql-test-runner",
    "run-ksql-test",
    "verifiable-producer",
    "verifiable-consumer",
    "verifiable-share-consumer",
    "transactional-message-copier",
    "client-compatibility",
    "run-class",
];

/// Maps command names from other Kafka CLIs to their ottla equivalents.
const SYNONYMS: &[(&[&str], &str)] = &[
    (&["consumer", "read", "tail", "cat"], "consume"),
    (&["producer", "send", "write"], "produce"),
    (&["create"], "topics create"),
    (&["describe"], "topics describe"),
    (&["man", "manpages"], "install-man"),
    (&["tui"], "browse"),
    (&["web", "gui", "dashboard"], "ui"),
    (&["cp", "clone", "mirror"], "copy"),
    (&["start", "run", "server", "broker"], "serve"),
    (&["stop"], "server-stop"),
    (&["offset", "offsets"], "get-offsets"),
    (&["context", "ctx"], "profile"),
    (&["brokers", "nodes"], "cluster list-endpoints -b HOST:PORT"),
    (&["schema", "subject", "subjects"], "schemas"),
    (&["connector", "connectors"], "connect status"),
    (&["select", "query", "ksqldb"], "sql"),
    (&["status", "doctor"], "health"),
    (&["list", "ls"], "topics"),
];

const COLUMNS: usize = 79;
/// The width of the description column that precedes the Kafka tool name.
const PURPOSE_COLUMNS: usize = 37;

/// A help section: its title and (command, description) rows.
type Group<'a> = (&'a str, Vec<(&'a str, String)>);

/// Prints the common commands, or all of them.
pub(super) fn run(
    session: &mut Session,
    others: &[OwnCommand],
    shows_all: bool,
) -> anyhow::Result<Exit> {
    let commands = all_commands(others);
    if shows_all {
        print_all(session, &commands)?;
    } else {
        print_common(session, &commands)?;
    }

    Ok(Exit::SUCCESS)
}

/// Returns the name and purpose of every command, sorted.
pub(super) fn all_commands(others: &[OwnCommand]) -> Vec<(String, String)> {
    let about = |command: &Command| {
        command
            .get_about()
            .map(ToString::to_string)
            .unwrap_or_default()
    };

    let tools = TOOLS
        .iter()
        .map(|tool| (tool.noun().to_owned(), about(&(tool.command)())));
    let others = others
        .iter()
        .map(|other| (other.command)())
        .map(|command| (command.get_name().to_owned(), about(&command)));
    // Skip short commands with verbs, which are already listed under their tool's name.
    let shorts = SHORT_COMMANDS
        .iter()
        .filter(|short| short.verbs.is_empty())
        .map(|short| (short.name(), short.about.to_owned()));

    let mut commands: Vec<(String, String)> = tools.chain(others).chain(shorts).collect();
    commands.sort();
    commands
}

/// Prints the most used commands. `commands` lists all (name, description) pairs.
fn print_common(session: &mut Session, commands: &[(String, String)]) -> io::Result<()> {
    let row = |&(name, about, tool): &(&'static str, &str, &str)| {
        let about = if tool.is_empty() {
            about.to_owned()
        } else {
            format!("{about:<PURPOSE_COLUMNS$}  ({tool})")
        };
        commands
            .iter()
            .any(|(known, _)| known == name)
            .then_some((name, about))
    };

    let groups: Vec<Group> = COMMON_COMMANDS
        .iter()
        .map(|(title, rows)| (*title, rows.iter().filter_map(row).collect()))
        .collect();
    print(session, &groups)?;
    writeln!(
        session.out,
        "Run 'ottla COMMAND -h' for help, or 'ottla help --all' for all {} commands.",
        commands.len()
    )
}

fn print_all(session: &mut Session, commands: &[(String, String)]) -> io::Result<()> {
    let rows = || {
        commands
            .iter()
            .map(|(name, about)| (name.as_str(), about.clone()))
    };
    let named = |names: &[&str]| {
        names
            .iter()
            .filter_map(|name| rows().find(|(known, _)| known == name))
            .collect()
    };
    let mut groups: Vec<Group> = GROUPS
        .iter()
        .map(|(title, names)| (*title, named(names)))
        .collect();
    groups.push((
        OTHER_GROUP_TITLE,
        rows()
            .filter(|(name, _)| !COMPATIBILITY_NAMES.contains(name))
            .filter(|(name, _)| !GROUPS.iter().any(|(_, names)| names.contains(name)))
            .collect(),
    ));

    print(session, &groups)?;

    let folded = format!("For existing scripts: {}", COMPATIBILITY_NAMES.join(", "));
    let width = session.width().map_or(usize::MAX, |_| COLUMNS);
    writeln!(session.out, "\n{}", wrap_words(&folded, width).join("\n"))?;

    writeln!(
        session.out,
        "\nRun 'ottla COMMAND -h' for help on a command. Run 'ottla links DIR' to install"
    )?;
    writeln!(
        session.out,
        "the tools under their Kafka names, such as kafka-topics."
    )
}

fn print(session: &mut Session, groups: &[Group]) -> io::Result<()> {
    let color = session.color();
    let out = &mut session.out;
    writeln!(
        out,
        "Kafka as one native program: the broker and its command-line tools.\nUsage: ottla COMMAND \
         [OPTIONS]"
    )?;

    let width = max_width(
        groups
            .iter()
            .flat_map(|(_, rows)| rows)
            .map(|(name, _)| *name),
        0,
    );

    for (title, rows) in groups.iter().filter(|(_, rows)| !rows.is_empty()) {
        writeln!(
            out,
            "\n{}",
            paint(&format!("{title}:"), Tone::Strong, color)
        )?;

        for (name, about) in rows {
            let mut name = *name;
            let room = COLUMNS.saturating_sub(width + 4);
            // Wrap only if needed, because wrapping collapses the alignment spaces.
            let lines = if about.len() <= room {
                vec![about.clone()]
            } else {
                wrap_words(about, room)
            };
            for line in lines {
                writeln!(out, "  {:<width$}  {line}", std::mem::take(&mut name))?;
            }
        }
    }

    Ok(())
}

pub(super) fn unknown_command(word: &str, commands: &[(String, String)]) -> Usage {
    let synonym = SYNONYMS
        .iter()
        .find(|(words, _)| words.contains(&word))
        .map(|(_, command)| *command);
    match synonym.or_else(|| suggest::closest(word, commands.iter().map(|(name, _)| name.as_str())))
    {
        Some(near) => Usage(format!("unknown command '{word}'; did you mean '{near}'?")),
        None => Usage(format!("unknown command '{word}'")),
    }
}
