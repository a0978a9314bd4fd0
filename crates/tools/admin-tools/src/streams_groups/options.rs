//! Defines the arguments of `kafka-streams-groups` and turns them into a request.
//!
//! Source: `StreamsGroupCommandOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_operations::groups::Kind;

use super::describe::View;
use crate::group_tools::arguments::{self, ACTIONS, base_command, check_actions, check_exclusive};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::request::Request;
use crate::group_tools::reset_flags;

const EXAMPLES: &str = r"Examples:
  kafka-streams-groups --bootstrap-server localhost:9092 --describe --group word-count
  kafka-streams-groups --bootstrap-server localhost:9092 --group word-count --reset-offsets \
      --all-input-topics --to-earliest --delete-all-internal-topics --execute";

pub(super) fn command() -> Command {
    let about = "List, describe and delete streams groups, and reset their offsets";
    let command = base_command("kafka-streams-groups", about)
        .next_help_heading("Actions")
        .args([
            flag("list", "List groups"),
            flag(
                "describe",
                "Show a group's lag. See also --members, --state and --topology",
            ),
            flag("delete", "Delete groups and their offsets"),
            flag("reset-offsets", "Reset the offsets of an inactive group"),
            flag(
                "delete-offsets",
                "Delete a group's offsets for its input topics",
            ),
        ])
        .next_help_heading("Groups and topics")
        .args([
            value(
                "group",
                "GROUP",
                "Group ID (application.id). May be repeated",
            ),
            flag("all-groups", "Select all streams groups"),
            value(
                "input-topic",
                "TOPIC",
                "Input topic name. Use TOPIC:0,1,2 to select partitions; may be repeated",
            ),
            flag("all-input-topics", "Select all input topics"),
        ])
        .next_help_heading("List and describe")
        .args([
            flag(
                "offsets",
                "With --describe: show the lag of each partition (the default)",
            ),
            flag("members", "With --describe: show members and tasks"),
            optional_value(
                "state",
                "STATE,...",
                "Show the group state. With --list, optionally filter by state",
            ),
            flag(
                "topology",
                "With --describe: show the topology. Requires brokers that store it",
            ),
            flag(
                "assignor",
                "With --describe --state: add the ASSIGNOR column to plain output, as Kafka 4.4 \
                 does",
            ),
            flag(
                "verbose",
                "With --describe: also show offsets, epochs and target assignments",
            ),
        ])
        .next_help_heading("Reset offsets")
        .args(reset_flags::dry_run_and_execute())
        .args(reset_flags::all())
        .next_help_heading("Internal topics")
        .args([
            value(
                "delete-internal-topic",
                "TOPIC",
                "With --reset-offsets --execute: also delete this internal topic. May be repeated",
            ),
            flag(
                "delete-all-internal-topics",
                "With --delete, or --reset-offsets --execute: also delete all changelog and \
                 repartition topics",
            ),
        ])
        .after_help(EXAMPLES);

    args::with_general_args(command)
}

const RESET_TARGET_FLAGS: [&str; 8] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "shift-by",
    "from-file",
];

/// Checks the combination of flags, in the order of Kafka's tool, and builds the request.
pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request<View>> {
    options.require_used_with("state", &["list", "describe"])?;
    for name in ["members", "offsets", "topology", "assignor", "verbose"] {
        options.require_used_with(name, &["describe"])?;
    }
    options.require_used_with("assignor", &["state"])?;
    check_actions(session, options, Kind::Streams)?;

    let (resets, executes) = (options.has("reset-offsets"), options.has("execute"));
    if resets {
        check_exclusive(options, &RESET_TARGET_FLAGS)?;
    }

    let deletes_all_topics = options.has("delete-all-internal-topics");
    let deletes_named_topics = options.has("delete-internal-topic") && !deletes_all_topics;
    // Kafka's tool accepts `--dry-run` only with `--reset-offsets`.
    let previews = Behavior::of(session).previews_streams_deletions
        && (options.has("delete") || options.has("delete-offsets"));
    let mistakes = [
        (
            deletes_all_topics && !resets && !options.has("delete"),
            "Option [delete-all-internal-topics] takes one of these options: [delete], \
             [reset-offsets]",
            "--delete-all-internal-topics works only with --delete or --reset-offsets",
        ),
        (
            deletes_all_topics && resets && !executes,
            "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
            "--reset-offsets deletes internal topics only with --execute",
        ),
        (
            deletes_named_topics && !(resets && executes),
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
            "--delete-internal-topic works only with --reset-offsets and --execute",
        ),
        (
            !resets && (executes || options.has("dry-run") && !previews),
            "Only Option [reset-offsets] accepts [execute] or [dry-run]",
            "--execute works only with --reset-offsets, and --dry-run also with --delete and \
             --delete-offsets",
        ),
    ];
    if let Some((_, kafkas, ours)) = mistakes.into_iter().find(|(is_made, ..)| *is_made) {
        return Err(options.mistake(kafkas, ours).into());
    }

    options.conflict("list", &["members", "offsets"])?;
    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("input-topic", &["list", "describe", "delete"])?;
    if ACTIONS.iter().filter(|name| options.has(name)).count() != 1 {
        let message = "Command must include exactly one action: --list, --describe, --delete, \
                       --reset-offsets, or --delete-offsets.";
        return Err(Usage::new(message).into());
    }

    let view = if options.has("topology") {
        View::Topology
    } else if options.has("members") {
        View::Members
    } else if options.has("state") {
        let with_assignor = options.has("assignor");
        View::State { with_assignor }
    } else {
        View::Offsets
    };
    let view = options.has("describe").then_some(view);
    arguments::parse(session, options, Kind::Streams, view, &RESET_TARGET_FLAGS)
}
