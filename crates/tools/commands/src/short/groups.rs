//! `ottla groups` and `ottla lag`, the short forms of `kafka-groups` and `kafka-consumer-groups`.

use clap::Arg;
use ottla_cli::args::{flag, optional_value, value};
use ottla_cli::exit::Usage;

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;
use super::vocabulary::{check_patterns, partitions_flag, take_partitions};

const GROUPS: Operand = Operand {
    names: OperandKind::Group,
    usage: "GROUP...",
    help: "The consumer groups",
};
const GROUP: Operand = Operand {
    names: OperandKind::Group,
    usage: "GROUP",
    help: "The consumer group",
};

pub(super) const LIST: ShortCommand = ShortCommand {
    nouns: &["groups", "group"],
    verbs: &["list", "ls"],
    about: "List groups of all types",
    operands: &[],
    tool: &ottla_admin_tools::groups::TOOL,
    action: Some("list"),
    flags: Flags::Only(&["Which groups"]),
    own_flags: || vec![include_flag().help_heading("Which groups")],
    letters: &[],
    examples: &[("--consumer", "--list --consumer")],
    translate: |args| check_patterns(args),
};

pub(super) const DESCRIBE: ShortCommand = ShortCommand {
    verbs: &["describe", "show", "get"],
    about: "Show the lag, members or state of consumer groups",
    operands: &[GROUPS],
    tool: &ottla_admin_tools::consumer_groups::TOOL,
    action: Some("describe"),
    flags: Flags::Except {
        names: &["Groups and topics", "List and describe", "status"],
        except: &["topic", "all-topics", "state", "type"],
    },
    // Redefine `--state` without a value, so that it does not consume a group name.
    own_flags: || {
        vec![
            include_flag(),
            flag("state", "Show the state of each group").help_heading("List and describe"),
        ]
    },
    letters: &[('g', "group"), ('w', "watch"), ('v', "verbose")],
    examples: &[
        ("readers", "--describe --group readers"),
        ("readers --state", "--describe --group readers --state"),
    ],
    translate: |args| {
        take_groups(args)?;
        args.require(&["group", "all-groups"], "GROUP")
    },
    ..LIST
};

pub(super) const RESET: ShortCommand = ShortCommand {
    verbs: &["reset", "seek", "reset-offsets"],
    about: "Preview new offsets for a group, and apply them with --execute",
    operands: &[GROUP],
    action: Some("reset-offsets"),
    flags: Flags::Only(&["Groups and topics", "Reset offsets"]),
    own_flags: || {
        vec![
            include_flag(),
            partition_flag(),
            value(
                "from",
                "TIME",
                "Read again from this local time, such as -2h or 2026-01-31T08:30",
            )
            .help_heading("Reset offsets"),
            optional_value(
                "wait",
                "DURATION",
                "Apply the reset once the group has no members",
            )
            .long_help(
                "Wait until the group has no members, and then apply the reset to the offsets that \
                 it has at that time. With a duration such as 10m, fail after that long",
            )
            .help_heading("Reset offsets"),
        ]
    },
    letters: &[('g', "group"), ('t', "topic"), ('p', "partition")],
    examples: &[
        (
            "readers --to-earliest",
            "--reset-offsets --group readers --all-topics --to-earliest",
        ),
        (
            "readers -t orders --from -2h --execute",
            "--reset-offsets --group readers --topic orders --to-datetime -2h --execute",
        ),
        ("readers -p 3 --shift-by 1 --wait", ""),
    ],
    translate: |args| {
        select_by_pattern(args)?;
        if args.has("from-file") && !args.has("group") && args.peek().is_none() {
            args.set("all-groups");
        }
        take_wait(args);
        take_one_group(args)?;
        if args.has_any(&["topic", "from-file", "from-group"]) {
            select_partitions(args)?;
        } else if let Some(partitions) = take_partitions(args, "partition")? {
            args.add("partition", partitions);
        }
        for time in args.take("from") {
            let time = ottla_cli::time::with_local_offset(&time).map_err(Usage)?;
            args.add("to-datetime", time);
        }

        if !args.has_any(&["topic", "all-topics", "from-file"]) {
            args.set("all-topics");
        }
        Ok(())
    },
    ..DESCRIBE
};

pub(super) const DELETE: ShortCommand = ShortCommand {
    verbs: &["delete", "rm", "remove"],
    about: "Delete consumer groups with all their offsets",
    operands: &[GROUPS],
    action: Some("delete"),
    flags: Flags::Only(&["group", "all-groups", "dry-run"]),
    own_flags: || vec![include_flag()],
    letters: &[],
    examples: &[("readers --dry-run", "--delete --group readers --dry-run")],
    translate: |args| {
        select_by_pattern(args)?;
        args.move_operands_to_flag("group", "GROUP")?;
        args.require(&["group", "all-groups"], "GROUP")
    },
    ..RESET
};

pub(super) const DELETE_OFFSETS: ShortCommand = ShortCommand {
    verbs: &["delete-offsets"],
    about: "Delete a group's offsets for some topics",
    action: Some("delete-offsets"),
    flags: Flags::Only(&["group", "topic", "dry-run"]),
    own_flags: || vec![partition_flag()],
    examples: &[(
        "readers -t orders --dry-run",
        "--delete-offsets --group readers --topic orders --dry-run",
    )],
    translate: |args| {
        take_one_group(args)?;
        select_partitions(args)?;
        args.require(&["topic"], "-t TOPIC")
    },
    ..RESET
};

pub(super) const LAG: ShortCommand = ShortCommand {
    nouns: &["lag"],
    verbs: &[],
    about: "Show or check the lag of consumer groups",
    operands: &[Operand {
        usage: "[GROUP]...",
        help: "The consumer groups [default: all]",
        ..GROUPS
    }],
    flags: Flags::Only(&["group", "all-groups", "verbose", "watch", "Check the lag"]),
    own_flags: || {
        vec![
            include_flag(),
            value("topic", "TOPIC", "Show only this topic's groups and lag")
                .help_heading("Groups and topics"),
            partition_flag(),
            value(
                "by",
                "UNIT",
                "Print a line for each group, topic or partition",
            )
            .long_help(
                "Print a line for each group, for each group and topic, or for each partition. \
                 'auto' is by group in a table without a named group, and otherwise by \
                 partition",
            )
            .value_parser(["auto", "group", "topic", "partition"])
            .default_value("auto")
            .help_heading("List and describe"),
        ]
    },
    letters: &[
        ('g', "group"),
        ('t', "topic"),
        ('p', "partition"),
        ('w', "watch"),
        ('v', "verbose"),
    ],
    examples: &[
        ("readers", "--describe --group readers"),
        (
            "readers --max 1000 --max-age 5m",
            "--describe --group readers --max 1000 --max-age 5m",
        ),
        ("--watch", "--describe --all-groups --watch"),
        ("--by topic", ""),
    ],
    translate: |args| {
        take_groups(args)?;
        select_partitions(args)?;
        if args.has("by") && args.has("watch") {
            return Err(Usage::new("--by and --watch cannot be used together"));
        }

        if !args.has_any(&["group", "all-groups"]) {
            args.set("all-groups");
        }
        Ok(())
    },
    ..DESCRIBE
};

/// Consumes the group operands. A non-numeric value of `--watch` is also a group.
fn take_groups(args: &mut ShortArgs) -> Result<(), Usage> {
    for value in args.take("watch") {
        if value.is_empty() || value.trim_end_matches('s').parse::<f64>().is_ok() {
            args.add("watch", value);
        } else {
            args.set("watch");
            args.add("group", value);
        }
    }

    select_by_pattern(args)?;
    args.move_operands_to_flag("group", "GROUP")
}

/// Gives `--wait` the value that the tool requires, which is empty for no limit. In `reset --wait
/// GROUP`, the word after the flag is the group.
fn take_wait(args: &mut ShortArgs) {
    let has_group = args.has_any(&["group", "all-groups"]) || args.peek().is_some();

    for value in args.take("wait") {
        if has_group || value.is_empty() {
            args.add("wait", value);
        } else {
            args.add("wait", "");
            args.add("group", value);
        }
    }
}

fn include_flag() -> Arg {
    let help = "Select the groups whose whole name matches; can be repeated";
    value("include", "REGEX", help).help_heading("Groups and topics")
}

fn partition_flag() -> Arg {
    partitions_flag("partition").help_heading("Groups and topics")
}

/// Applies `-p` to each topic, in the tool's syntax `TOPIC:0,1`.
fn select_partitions(args: &mut ShortArgs) -> Result<(), Usage> {
    let Some(partitions) = take_partitions(args, "partition")? else {
        return Ok(());
    };

    let topics = args.take("topic");
    if topics.is_empty() || topics.iter().any(|topic| topic.contains(':')) {
        return Err(Usage::new(
            "-p needs -t with the name of a topic, as in -t orders -p 0",
        ));
    }
    for topic in topics {
        args.add("topic", format!("{topic}:{partitions}"));
    }
    Ok(())
}

/// Turns `--include` into a filter on `--all-groups`, so that a change needs the same confirmation.
fn select_by_pattern(args: &mut ShortArgs) -> Result<(), Usage> {
    if !args.has("include") {
        return Ok(());
    }
    if args.has_any(&["group", "all-groups"]) || args.peek().is_some() {
        return Err(Usage::new(
            "--include cannot be used with a group or --all-groups",
        ));
    }

    args.set("all-groups");
    check_patterns(args)
}

/// Consumes one group. A second operand is likely an unquoted value: `--to-datetime -1d 12h`.
fn take_one_group(args: &mut ShortArgs) -> Result<(), Usage> {
    if !args.has_any(&["group", "all-groups"]) {
        let group = args.operand("GROUP")?;
        args.add("group", group);
    }

    args.end("name one group, each topic with -t, and a value with blanks in quotes")
}
