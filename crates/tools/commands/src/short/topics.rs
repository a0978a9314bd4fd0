//! `ottla topics`, the short form of `kafka-topics`.

use clap::Arg;
use ottla_cli::args::value;
use ottla_cli::exit::Usage;

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;
use super::vocabulary::{check_patterns, join_patterns, partitions_flag, take_partitions};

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
        vec![
            include_flag(),
            value(
                "topic",
                "REGEX",
                "Filter by name or regular expression; can be repeated",
            ),
        ]
    },
    letters: &[],
    examples: &[("--exclude-internal", "--list --exclude-internal")],
    translate: |args| {
        args.end("to list only some topics use --include REGEX")?;
        select_by_pattern(args)
    },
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
    flags: Flags::Except {
        names: &["Topics", "Create and alter"],
        except: &["topic-id", "exclude-internal", "if-exists", "delete-config"],
    },
    own_flags: || vec![topic_flag()],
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
    flags: Flags::Except {
        names: &["Topics", "Describe"],
        except: &["if-not-exists"],
    },
    own_flags: || vec![topic_flag(), include_flag(), partitions_flag("partitions")],
    letters: &[('p', "partitions")],
    examples: &[
        ("orders", "--describe --topic orders"),
        (
            "--under-replicated-partitions",
            "--describe --under-replicated-partitions",
        ),
    ],
    translate: |args| {
        if let Some(partitions) = take_partitions(args, "partitions")? {
            args.add("partitions", partitions);
        }
        take_topics(args)
    },
    ..LIST
};

pub(super) const ALTER: ShortCommand = ShortCommand {
    verbs: &["alter"],
    about: "Add partitions or change topic configs",
    operands: &[TOPICS],
    action: Some("alter"),
    flags: Flags::Except {
        names: &["Topics", "Create and alter"],
        except: &[
            "topic-id",
            "exclude-internal",
            "if-not-exists",
            "replication-factor",
        ],
    },
    own_flags: || vec![topic_flag(), include_flag()],
    letters: &[('p', "partitions"), ('c', "config")],
    examples: &[(
        "orders -p 6 -c retention.ms=1d",
        "--alter --topic orders --partitions 6 --config retention.ms=1d",
    )],
    translate: require_topics,
    ..CREATE
};

pub(super) const DELETE: ShortCommand = ShortCommand {
    verbs: &["delete", "rm", "remove"],
    about: "Delete topics and all their records",
    action: Some("delete"),
    flags: Flags::Only(&["topic", "if-exists", "dry-run"]),
    letters: &[],
    examples: &[("orders --dry-run", "--delete --topic orders --dry-run")],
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
    translate: |args| {
        if let Some(partitions) = take_partitions(args, "partitions")? {
            args.add("partitions", partitions);
        }
        require_topics(args)
    },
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
    own_flags: || vec![include_flag()],
    examples: &[("> topics.yaml", ""), ("orders --output json", "")],
    translate: take_topics,
    ..LIST
};

pub(super) const APPLY: ShortCommand = ShortCommand {
    verbs: &["apply"],
    about: "Create and update topics from a YAML or JSON file",
    operands: &[Operand {
        names: OperandKind::File,
        usage: "FILE...",
        help: "Topics file, a directory of them, or - for standard input",
    }],
    tool: &ottla_admin_tools::topics::declarative::apply::TOOL,
    own_flags: Vec::new,
    letters: &[('f', "file")],
    examples: &[
        ("topics.yaml", ""),
        ("topics.yaml --execute", ""),
        ("topics.yaml --check", ""),
    ],
    translate: |args| {
        args.move_operands_to_flag("file", "FILE")?;
        args.require(&["file"], "FILE")
    },
    ..EXPORT
};

/// Replaces the tool's `--topic`, whose help mentions patterns.
fn topic_flag() -> Arg {
    value(
        "topic",
        "TOPIC",
        "Topic name, instead of the TOPIC argument",
    )
}

fn include_flag() -> Arg {
    let help = "Select the topics whose whole name matches; can be repeated";
    value("include", "REGEX", help)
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
    args.require(&["topic"], "TOPIC")?;
    args.check_topics(None)
}

/// Consumes the topic operands, if any.
fn take_topics(args: &mut ShortArgs) -> Result<(), Usage> {
    args.move_operands_to_flag("topic", "TOPIC")?;
    select_by_pattern(args)?;
    args.check_topics(Some("--include"))
}

/// Consumes the topic operands of a command that never selects all topics by default.
fn require_topics(args: &mut ShortArgs) -> Result<(), Usage> {
    take_topics(args)?;
    args.require(&["topic", "include"], "TOPIC")
}

fn select_by_pattern(args: &mut ShortArgs) -> Result<(), Usage> {
    if args.has("include") && args.has_any(&["topic", "topic-id"]) {
        return Err(Usage::new("a topic and --include cannot be used together"));
    }

    check_patterns(args)?;
    join_patterns(args);
    Ok(())
}
