//! Defines the arguments of `kafka-share-groups` and turns them into a request.
//!
//! Source: `ShareGroupCommandOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_operations::groups::Kind;

use super::describe::View;
use crate::group_tools::arguments::{self, ACTIONS, base_command, check_actions, check_exclusive};
use crate::group_tools::request::Request;
use crate::group_tools::reset_flags;

const EXAMPLES: &str = r"Examples:
  kafka-share-groups --bootstrap-server localhost:9092 --describe --group workers
  kafka-share-groups --bootstrap-server localhost:9092 --group workers --reset-offsets \
      --topic jobs --to-earliest --execute";

pub(super) fn command() -> Command {
    let about = "List, describe and delete share groups, and reset their offsets";
    let command = base_command("kafka-share-groups", about)
        .next_help_heading("Actions")
        .args([
            flag("list", "List groups"),
            flag(
                "describe",
                "Show a group's start offsets and lag. See also --members and --state",
            ),
            flag("delete", "Delete groups and their offsets"),
            flag(
                "reset-offsets",
                "Reset the start offsets of an inactive group",
            ),
            flag(
                "delete-offsets",
                "Delete a group's offsets for the given topics",
            ),
        ])
        .next_help_heading("Groups and topics")
        .args([
            value(
                "group",
                "GROUP",
                "Group ID. May be repeated with --describe and --delete",
            ),
            flag("all-groups", "Select all share groups"),
            value(
                "topic",
                "TOPIC",
                "Topic name. May be repeated; with --reset-offsets, use TOPIC:0,1,2 to select \
                 partitions",
            ),
            flag(
                "all-topics",
                "With --reset-offsets: select all topics that the group reads",
            ),
        ])
        .next_help_heading("List and describe")
        .args([
            flag(
                "offsets",
                "With --describe: show start offsets and lag (the default)",
            ),
            flag("members", "With --describe: show members and assignments"),
            optional_value(
                "state",
                "STATE,...",
                "Show the group state. With --list, optionally filter by state \
                 (Stable, Empty, Dead)",
            ),
            flag("verbose", "With --describe: also show epochs"),
        ])
        .next_help_heading("Reset offsets")
        .args(reset_flags::dry_run_and_execute())
        .args([
            reset_flags::to_earliest(),
            reset_flags::to_latest(),
            reset_flags::to_datetime(),
            flag(
                "to-current",
                "Reset to the current start offset. Later records are delivered again",
            ),
            reset_flags::to_offset(),
            reset_flags::from_file(),
            args::encoding("the CSV file"),
            reset_flags::export(),
        ])
        .after_help(EXAMPLES);

    args::with_general_args(command)
}

const RESET_TARGET_FLAGS: [&str; 6] = [
    "to-offset",
    "to-datetime",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

/// Checks the combination of flags, in the order of Kafka's tool, and builds the request.
pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request<View>> {
    for name in ["members", "verbose", "offsets"] {
        options.require_used_with(name, &["describe"])?;
    }
    options.require_used_with("state", &["describe", "list"])?;
    check_actions(session, options, Kind::Share)?;

    if options.has("reset-offsets") {
        if !options.has("topic") && !options.has("all-topics") && !options.has("from-file") {
            let kafkas = "Option [reset-offsets] takes one of these options: [all-topics], [topic]";
            let ours = "--reset-offsets needs to know which topics: --topic TOPIC, --all-topics or \
                        --from-file FILE";
            return Err(options.mistake(kafkas, ours).into());
        }
        if !RESET_TARGET_FLAGS.iter().any(|target| options.has(target)) {
            let kafkas = "Option [reset-offsets] takes one of these options: [to-datetime], \
                          [to-earliest], [to-latest]";
            let ours = "--reset-offsets needs one of --to-earliest, --to-latest, --to-datetime, \
                        --to-offset, --to-current, --from-file";
            return Err(options.mistake(kafkas, ours).into());
        }
        options.conflict("from-file", &["topic", "all-topics"])?;
        check_exclusive(options, &RESET_TARGET_FLAGS)?;
    }

    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("topic", &["list", "describe"])?;
    if ACTIONS.iter().filter(|name| options.has(name)).count() != 1 {
        let message = "Command must include exactly one action: --list, --describe, --delete, \
                       --reset-offsets, --delete-offsets.";
        return Err(Usage::new(message).into());
    }

    let view = match (options.has("members"), options.has("state")) {
        (true, _) => View::Members,
        (_, true) => View::State,
        _ => View::Offsets,
    };
    let view = options.has("describe").then_some(view);
    arguments::parse(session, options, Kind::Share, view, &RESET_TARGET_FLAGS)
}
