//! `ottla topics`, the short form of `kafka-topics`.

use ottla_cli::exit::Usage;

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;

const TOPICS: Operand = Operand {
    names: OperandKind::Topic,
    usage: "TOPIC...",
    help: "Topic names",
};

pub(super) const LIST: ShortCommand = ShortCommand {
    nouns: &["topics", "topic"],
    verbs: &["list", "ls"],
    about: "List topics",
    operands: &[],
    tool: &ottla_admin_tools::topics::TOOL,
    action: Some("list"),
    flags: Flags::Only(&["topic", "exclude-internal"]),
    own_flags: || {
        vec![ottla_cli::args::value(
            "topic",
            "REGEX",
            "Filter by full name; can be repeated",
        )]
    },
    letters: &[],
    examples: &[("--exclude-internal", "--list --exclude-internal")],
    translate: |args| args.end("to list only some topics use --topic REGEX"),
};

pub(super) const CREATE: ShortCommand = ShortCommand {
    verbs: &["create"],
    about: "Create topics",
    operands: &[Operand {
        names: OperandKind::NewTopic,
        usage: "TOPIC...",
        help: "Names of the topics to create",
    }],
    action: Some("create"),
    flags: Flags::Only(&[
        "topic",
        "if-not-exists",
        "partitions",
        "replication-factor",
        "replica-assignment",
        "config",
        "dry-run",
    ]),
    own_flags: topic_flag,
    letters: &[
        ('p', "partitions"),
        ('r', "replication-factor"),
        ('c', "config"),
    ],
    examples: &[(
        "orders -p 3 -r 1 -c retention.ms=7d",
        "--create --topic orders --partitions 3 --replication-factor 1 --config retention.ms=7d",
    )],
    translate: create,
    ..LIST
};

pub(super) const DESCRIBE: ShortCommand = ShortCommand {
    verbs: &["describe", "show", "get"],
    about: "Show partitions, configs, offsets and consumer groups",
    operands: &[Operand {
        usage: "[TOPIC]...",
        help: "Topic names [default: all]",
        ..TOPICS
    }],
    action: Some("describe"),
    flags: Flags::Only(&[
        "topic",
        "topic-id",
        "exclude-internal",
        "if-exists",
        "Describe",
    ]),
    own_flags: topic_flag,
    examples: &[
        ("orders", "--describe --topic orders"),
        (
            "--under-replicated-partitions",
            "--describe --under-replicated-partitions",
        ),
    ],
    translate: |args| {
        args.move_operands_to_flag("topic", "TOPIC")?;
        args.check_topics(Some("ottla topics --describe --topic"))
    },
    ..LIST
};

pub(super) const ALTER: ShortCommand = ShortCommand {
    verbs: &["alter"],
    about: "Add partitions or change topic configs",
    operands: &[TOPICS],
    action: Some("alter"),
    flags: Flags::Only(&[
        "topic",
        "if-exists",
        "partitions",
        "replica-assignment",
        "config",
        "delete-config",
        "dry-run",
    ]),
    letters: &[('p', "partitions"), ('c', "config")],
    examples: &[(
        "orders -p 6 -c retention.ms=1d",
        "--alter --topic orders --partitions 6 --config retention.ms=1d",
    )],
    translate: |args| take_topics(args, Some("ottla topics --alter --topic")),
    ..CREATE
};

pub(super) const DELETE: ShortCommand = ShortCommand {
    verbs: &["delete", "rm", "remove"],
    about: "Delete topics and all their records",
    action: Some("delete"),
    flags: Flags::Only(&["topic", "if-exists", "dry-run"]),
    letters: &[],
    examples: &[("orders --dry-run", "--delete --topic orders --dry-run")],
    translate: |args| take_topics(args, Some("ottla topics --delete --topic")),
    ..ALTER
};

pub(super) const PURGE: ShortCommand = ShortCommand {
    verbs: &["purge"],
    about: "Delete all records but keep the topics",
    tool: &ottla_admin_tools::delete_records::TOOL,
    action: Some("all"),
    flags: Flags::Only(&["topic", "partitions", "dry-run"]),
    letters: &[('p', "partitions")],
    examples: &[
        ("orders --dry-run", "--topic orders --all --dry-run"),
        ("orders --yes", "--topic orders --all --yes"),
    ],
    translate: |args| take_topics(args, None),
    ..DELETE
};

pub(super) const EXPORT: ShortCommand = ShortCommand {
    verbs: &["export"],
    about: "Print topic definitions as YAML or JSON",
    operands: &[Operand {
        usage: "[TOPIC]...",
        help: "Topic names [default: all but internal topics]",
        ..TOPICS
    }],
    tool: &ottla_admin_tools::topics::declarative::export::TOOL,
    action: None,
    flags: Flags::All,
    own_flags: Vec::new,
    examples: &[("> topics.yaml", ""), ("orders --output json", "")],
    translate: |args| {
        args.move_operands_to_flag("topic", "TOPIC")?;
        args.check_topics(None)
    },
    ..LIST
};

pub(super) const APPLY: ShortCommand = ShortCommand {
    verbs: &["apply"],
    about: "Create and update topics from a YAML or JSON file",
    operands: &[Operand {
        names: OperandKind::File,
        usage: "FILE",
        help: "Topics file, a directory of them, or - for standard input",
    }],
    tool: &ottla_admin_tools::topics::declarative::apply::TOOL,
    letters: &[('f', "file")],
    examples: &[
        ("topics.yaml", ""),
        ("topics.yaml --execute", ""),
        ("topics.yaml --check", ""),
    ],
    translate: |args| {
        if !args.has("file") {
            let file = args.operand("FILE")?;
            args.add("file", file);
        }
        args.end("to apply several files, name their directory")
    },
    ..EXPORT
};

/// Replaces the tool's `--topic`, whose help mentions patterns.
fn topic_flag() -> Vec<clap::Arg> {
    vec![ottla_cli::args::value(
        "topic",
        "TOPIC",
        "Topic name, instead of the TOPIC argument",
    )]
}

/// Consumes the topic names. A number next to a name is probably a misplaced partition count.
fn create(args: &mut ShortArgs) -> Result<(), Usage> {
    let topics = args.operands("TOPIC")?;
    let is_number = |topic: &str| topic.bytes().all(|byte| byte.is_ascii_digit());
    let has_name = args.has("topic") || topics.iter().any(|topic| !is_number(topic));

    if let Some(number) = topics.iter().find(|topic| has_name && is_number(topic)) {
        return Err(Usage(format!(
            "'{number}' is ambiguous; use -p {number} for partitions, or --topic {number} for a \
             topic name"
        )));
    }

    for topic in topics {
        args.add("topic", topic);
    }
    take_topics(args, None)
}

/// Consumes one or more topic operands.
fn take_topics(args: &mut ShortArgs, for_patterns: Option<&str>) -> Result<(), Usage> {
    args.move_operands_to_flag("topic", "TOPIC")?;
    args.require(&["topic"], "TOPIC")?;
    args.check_topics(for_patterns)
}
