//! Defines the arguments of `kafka-consumer-groups` and checks which of them can be combined.
//!
//! Source: `ConsumerGroupCommandOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

use super::selection::STATUS_FLAGS;
use crate::group_tools::arguments::{
    check_delete_offsets, check_describe, check_exclusive, reject_dry_run, require_groups,
    require_reset_target, require_servers, selected_action,
};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::reset_flags;

const EXAMPLES: &str = r"Examples:
  kafka-consumer-groups --bootstrap-server localhost:9092 --describe --group readers
  kafka-consumer-groups --bootstrap-server localhost:9092 --describe --all-groups --watch
  kafka-consumer-groups --bootstrap-server localhost:9092 --group readers --topic orders \
      --reset-offsets --to-datetime -2h --execute";

pub(crate) fn command() -> Command {
    let about = "List, describe and delete consumer groups, and reset their offsets";
    let command = args::command("kafka-consumer-groups", about)
        .long_about(
            "List, describe and delete consumer groups, and reset their offsets.\n\n\
             On a terminal, --describe shows each group's lag in records and in time. It also \
             reports records that were deleted unread, a transaction that blocks the group, and \
             applications that commit without joining it. A pipe gets the columns of Apache \
             Kafka's tool. A reset only previews the new offsets unless you add --execute.",
        )
        .args(connection_args())
        .arg(
            value(
                "timeout",
                "MS",
                "Timeout for each request, such as 5s [default: 30000]",
            )
            .help_heading("Connection"),
        )
        .next_help_heading("Actions")
        .args([
            flag("list", "List the groups"),
            flag("describe", "Show a group's offsets and lag"),
            flag("delete", "Delete groups and their offsets"),
            flag(
                "reset-offsets",
                "Set the offsets of a group without members",
            ),
            flag("delete-offsets", "Delete a group's offsets for --topic"),
            value(
                "validate-regex",
                "REGEX",
                "Check a subscription pattern (RE2 syntax)",
            ),
        ])
        .next_help_heading("Groups and topics")
        .args([
            value("group", "GROUP", "Consumer group (repeatable)"),
            flag("all-groups", "Select all groups"),
            value("topic", "TOPIC", "Topic, or TOPIC:0,1,2 (repeatable)"),
            flag(
                "all-topics",
                "With --reset-offsets: all topics of the group",
            ),
        ])
        .next_help_heading("List and describe")
        .args([
            flag("offsets", "With --describe: show offsets and lag (default)"),
            flag("members", "With --describe: show the members"),
            optional_value(
                "state",
                "STATE,...",
                "Show the state; with --list, also filter by it",
            ),
            optional_value(
                "type",
                "TYPE,...",
                "With --list: show or filter by type (classic, consumer)",
            ),
            flag("verbose", "With --describe: add epochs and assignments"),
            optional_value(
                "watch",
                "SECONDS",
                "With --describe: refresh, with rates [default: 2]",
            )
            .long_help(
                "Refresh the lag at this interval until you press q or Ctrl-C, with rates and the \
                 time to catch up. A terminal shows the largest lag first. A pipe gets one block, \
                 or one line of JSON, for each refresh [default: 2]",
            ),
        ])
        .next_help_heading("Check the lag")
        .args([
            flag("status", "Print the status in a pipe too").long_help(
                "Print each group's status in a pipe too, instead of Kafka's columns. This \
                 includes share groups and streams groups. The other options of this section imply \
                 it",
            ),
            value("max", "RECORDS", "Exit with 1 if a group's lag is higher").long_help(
                "Exit with 1 if a group's total lag exceeds this number, and with 3 if it may do \
                 so. A partition without a committed offset adds between nothing and its size. \
                 Records that were deleted or compacted unread count as lag",
            ),
            value(
                "max-age",
                "DURATION",
                "Exit with 1 if an unread record is older",
            )
            .long_help(
                "Exit with 1 if an unread record is older than this, such as 5m, and with 3 if its \
                 age cannot be determined",
            ),
            value(
                "wait",
                "DURATION",
                "Wait this long for the lag to meet the limits",
            )
            .long_help(
                "Check every second, for up to this long, until the lag meets --max and --max-age. \
                 Alone, it implies --max 0",
            ),
            value(
                "catch-up",
                "DURATION",
                "Wait this long for the group to reach the current end",
            )
            .long_help(
                "Check every second, for up to this long, until the group has committed the end \
                 offsets that the topics had when the command started. Unlike --wait, this ends \
                 while records keep arriving",
            ),
        ])
        .next_help_heading("Reset offsets")
        .args([
            flag("dry-run", "Preview the change (the default for a reset)"),
            flag("execute", "Apply the reset"),
        ])
        .args(reset_flags::all())
        .arg(value(
            "from-group",
            "GROUP",
            "Copy the offsets of another group",
        ))
        .after_help(EXAMPLES);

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

/// The flags that select the target offsets of a reset.
const RESET_TARGETS: [&str; 8] = [
    "to-offset",
    "shift-by",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

/// Kafka's warning if a reset has neither `--execute` nor `--dry-run`.
const NO_EXECUTE_WARNING: &str = "WARN: No action will be performed as the --execute option is \
                                  missing. In version 5.0, this command will require either \
                                  --dry-run or --execute to be specified. You should add the \
                                  --dry-run option explicitly if you are scripting this command \
                                  and want to keep the current default behavior without prompting.";

/// Checks the combination of flags, and returns the requested action.
pub(super) fn parse_action(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
) -> Result<Action, Usage> {
    for name in ["members", "verbose", "offsets"] {
        options.require_used_with(name, &["describe"])?;
    }
    options.require_used_with("state", &["describe", "list"])?;
    options.require_used_with("type", &["list"])?;
    options.require_used_with("from-group", &["reset-offsets"])?;
    options.require_used_with("watch", &["describe"])?;

    for name in STATUS_FLAGS {
        options.require_used_with(name, &["describe"])?;
        options.conflict(name, &["members", "state"])?;
    }
    options.conflict("watch", &["max", "max-age", "wait", "catch-up"])?;
    options.conflict("wait", &["catch-up"])?;

    if !options.has("validate-regex") {
        require_servers(session, behavior, options)?;
    }
    check_action_flags(session, options)?;

    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("topic", &["list"])?;
    if !options.is_short() {
        options.conflict("topic", &["describe"])?;
    }

    let Some(action) = selected_action(options, &ACTIONS) else {
        let names = ACTIONS.map(|(name, _)| format!("--{name}"));
        return Err(Usage(format!(
            "Command must include exactly one action: {}",
            names.join(", ")
        )));
    };
    if behavior.checks_arguments_early {
        check_more_than_kafka(options, action)?;
    }
    Ok(action)
}

/// Checks that each given action has the flags that it needs.
fn check_action_flags(session: &mut Session, options: &Options) -> Result<(), Usage> {
    if options.has("describe") {
        require_groups(options, "describe", "[group], [all-groups]")?;
        check_describe(options)?;
        options.conflict("watch", &["members", "state"])?;
    }

    if options.has("delete") {
        require_groups(options, "delete", "[group], [all-groups]")?;
        if options.has("topic") {
            return Err(options.mistake(
                "The consumer does not support topic-specific offset deletion from a consumer \
                 group.",
                "--delete deletes whole groups; use --delete-offsets for the offsets of a topic",
            ));
        }
    }

    check_delete_offsets(options)?;

    if options.has("reset-offsets") {
        check_reset(session, options)?;
        require_groups(options, "reset-offsets", "[group], [all-groups]")?;
        check_exclusive(options, &RESET_TARGETS)?;
        options.conflict("from-group", &RESET_TARGETS)?;
    }

    Ok(())
}

/// Rejects the mistakes that Kafka's tool ignores, or notices only after it has connected.
fn check_more_than_kafka(options: &Options, action: Action) -> Result<(), Usage> {
    match action {
        Action::ResetOffsets => {
            if !options.has("from-group") {
                require_reset_target(options, &RESET_TARGETS)?;
            }
            if !options.has("all-topics") && !options.has("topic") && !options.has("from-file") {
                return Err(Usage::new(
                    "--reset-offsets needs to know which topics: --topic TOPIC, --all-topics or \
                     --from-file FILE",
                ));
            }
            Ok(())
        }
        Action::Delete | Action::DeleteOffsets => Ok(()),
        Action::List | Action::Describe | Action::ValidateRegex => reject_dry_run(options),
    }
}

fn check_reset(session: &mut Session, options: &Options) -> Result<(), Usage> {
    if options.has("dry-run") && options.has("execute") {
        return Err(options.mistake(
            "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            "--execute and --dry-run cannot be used together",
        ));
    }

    if session.prints_kafkas_notices() && !options.has("dry-run") && !options.has("execute") {
        let _ = writeln!(session.err, "{NO_EXECUTE_WARNING}");
    }
    Ok(())
}
