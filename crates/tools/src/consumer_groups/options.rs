//! Defines the arguments of `kafka-consumer-groups` and checks which of them can be combined.
//!
//! Source: `ConsumerGroupCommandOptions`.

use clap::Command;

use crate::args::{self, Options, connection_args, flag, optional_value, value};
use crate::exit::Usage;
use crate::group_tools::arguments::{at_most_one_of, check_describe, need_groups, need_servers, one_action};
use crate::group_tools::reset_flags;
use crate::session::Session;

pub(crate) fn command() -> Command {
    let command = args::command("kafka-consumer-groups", "List, describe and delete consumer groups, and reset their offsets")
        .args(connection_args())
        .arg(value("timeout", "MS", "The most time a call may take, in milliseconds [default: 30000]").help_heading("Connection"))
        .next_help_heading("Actions")
        .args([
            flag("list", "List the groups"),
            flag("describe", "Show a group's offsets and lag (or its --members, or its --state)"),
            flag("delete", "Delete groups, with all their offsets"),
            flag("reset-offsets", "Set a group's offsets; the group must have no members"),
            flag("delete-offsets", "Delete a group's offsets for the topics that --topic names"),
            value("validate-regex", "REGEX", "Say whether an expression is valid for subscriptions (RE2's syntax); needs no cluster"),
        ])
        .next_help_heading("Groups and topics")
        .args([
            value("group", "GROUP", "The group; may be repeated"),
            flag("all-groups", "All groups"),
            value(
                "topic",
                "TOPIC",
                "The topic; may be repeated. With --reset-offsets and --delete-offsets also TOPIC:0,1,2 for some partitions",
            ),
            flag("all-topics", "With --reset-offsets: all topics that the group has offsets for"),
        ])
        .next_help_heading("List and describe")
        .args([
            flag("offsets", "With --describe: offsets and lag of each partition (the default)"),
            flag("members", "With --describe: the members and how many partitions each has"),
            optional_value("state", "STATE,...", "With --describe: the group's state. With --list: show states, or only groups in these"),
            optional_value("type", "TYPE,...", "With --list: show types, or only groups of these (classic, consumer)"),
            flag("verbose", "With --describe: more columns (epochs, assignments)"),
            optional_value("watch", "SECONDS", "With --describe: show it again every so often, with rates [default: 2]").long_help(
                "With --describe: show lag, the rate at which it shrinks and the time to catch up, again and again until Ctrl-C. \
                 A terminal shows the largest lag first, counts the groups that have caught up, and q ends it too; in a pipe there \
                 is one block (with --output json one line) each time [default: 2]",
            ),
        ])
        .next_help_heading("Reset offsets")
        .args([flag("dry-run", "Only show what would be done (the default of --reset-offsets)"), flag("execute", "Do it")])
        .args(reset_flags::all())
        .arg(value("from-group", "GROUP", "To the offsets that this other group has committed"))
        .after_help(
            "Examples:\n  \
             kafka-consumer-groups --bootstrap-server localhost:9092 --describe --group readers\n  \
             kafka-consumer-groups --bootstrap-server localhost:9092 --describe --all-groups --watch\n  \
             kafka-consumer-groups --bootstrap-server localhost:9092 --group readers --topic orders \\\n      \
             --reset-offsets --to-datetime -2h --execute",
        );
    args::with_general_args(command)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    List,
    Describe,
    Delete,
    ResetOffsets,
    DeleteOffsets,
    ValidateRegex,
}

const ACTIONS: [(&str, Action); 6] = [
    ("list", Action::List),
    ("describe", Action::Describe),
    ("delete", Action::Delete),
    ("reset-offsets", Action::ResetOffsets),
    ("delete-offsets", Action::DeleteOffsets),
    ("validate-regex", Action::ValidateRegex),
];

/// The flags that choose the new offsets of a reset.
const RESET_TARGETS: [&str; 8] =
    ["to-offset", "shift-by", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "from-file"];

/// Kafka's warning if a reset has neither `--execute` nor `--dry-run`.
const NO_EXECUTE: &str = "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will \
     require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if you are scripting this \
     command and want to keep the current default behavior without prompting.";

/// Checks the combination of flags and returns the action.
pub(super) fn check(session: &mut Session, options: &Options) -> Result<Action, Usage> {
    for name in ["members", "verbose", "offsets"] {
        options.only_with(name, &["describe"])?;
    }
    options.only_with("state", &["describe", "list"])?;
    options.only_with("type", &["list"])?;
    options.only_with("from-group", &["reset-offsets"])?;
    options.only_with("watch", &["describe"])?;
    if !options.has("validate-regex") {
        need_servers(session, options)?;
    }
    if options.has("describe") {
        need_groups(options, "describe", "[group], [all-groups]")?;
        check_describe(options)?;
        options.conflict("watch", &["members", "state"])?;
    }
    if options.has("delete") {
        need_groups(options, "delete", "[group], [all-groups]")?;
        if options.has("topic") {
            return Err(options.mistake(
                "The consumer does not support topic-specific offset deletion from a consumer group.",
                "--delete deletes whole groups; use --delete-offsets for the offsets of a topic",
            ));
        }
    }
    if options.has("delete-offsets") && !(options.has("group") && options.has("topic")) {
        return Err(options.mistake(
            "Option [delete-offsets] takes the following options: [group], [topic]",
            "--delete-offsets needs --group GROUP and --topic TOPIC",
        ));
    }
    if options.has("reset-offsets") {
        check_reset(session, options)?;
        need_groups(options, "reset-offsets", "[group], [all-groups]")?;
        at_most_one_of(options, &RESET_TARGETS)?;
        options.conflict("from-group", &RESET_TARGETS)?;
    }
    options.conflict("group", &["all-groups"])?;
    options.conflict("group", &["list"])?;
    options.conflict("topic", &["list", "describe"])?;
    let Some(action) = one_action(options, &ACTIONS) else {
        let names: Vec<String> = ACTIONS.iter().map(|(name, _)| format!("--{name}")).collect();
        return Err(Usage(format!("Command must include exactly one action: {}", names.join(", "))));
    };
    if action == Action::ResetOffsets && !session.compat() {
        // Kafka's tool notices these mistakes only after it has contacted the cluster.
        if !RESET_TARGETS.iter().any(|target| options.has(target)) && !options.has("from-group") {
            let names: Vec<String> = RESET_TARGETS.iter().map(|name| format!("--{name}")).collect();
            return Err(Usage(format!("--reset-offsets needs one of {}", names.join(", "))));
        }
        if !options.has("all-topics") && !options.has("topic") && !options.has("from-file") {
            return Err(Usage::new("--reset-offsets needs to know which topics: --topic TOPIC, --all-topics or --from-file FILE"));
        }
    }
    // Kafka's tool ignores `--dry-run` with the other actions and makes the change. That is not
    // what a user of the flag expects, so it is an error here.
    let takes_dry_run = matches!(action, Action::ResetOffsets | Action::Delete | Action::DeleteOffsets);
    if options.has("dry-run") && !takes_dry_run && !session.compat() {
        return Err(Usage::new("--dry-run works only with --reset-offsets, --delete or --delete-offsets"));
    }
    Ok(action)
}

fn check_reset(session: &mut Session, options: &Options) -> Result<(), Usage> {
    if options.has("dry-run") && options.has("execute") {
        return Err(options.mistake(
            "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            "--execute and --dry-run cannot be used together",
        ));
    }
    if session.compat() && !options.has("dry-run") && !options.has("execute") {
        let _ = writeln!(session.err, "{NO_EXECUTE}");
    }
    Ok(())
}
