//! Defines the arguments of `kafka-streams-groups` and checks which of them can be combined.
//!
//! Source: `StreamsGroupCommandOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

use crate::group_tools::arguments::{
    ACTIONS, Action, base_command, check_describe, check_exclusive, require_dry_run_or_execute,
    require_groups, require_reset_target, require_servers, selected_action,
};
use crate::group_tools::behavior::Behavior;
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

pub(super) fn parse_action(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
) -> Result<Action, Usage> {
    options.require_used_with("state", &["list", "describe"])?;
    for name in ["members", "offsets", "topology", "assignor", "verbose"] {
        options.require_used_with(name, &["describe"])?;
    }

    options.require_used_with("assignor", &["state"])?;
    require_servers(session, behavior, options)?;

    if options.has("describe") {
        require_groups(options, "describe", "[all-groups], [group]")?;
        if options.has("topology")
            && ["members", "offsets", "state"]
                .iter()
                .any(|name| options.has(name))
        {
            return Err(options.mistake(
                "Option [describe] takes at most one of these options: [members], [offsets], \
                 [state], [topology]",
                "--topology cannot be used with --members, --offsets or --state",
            ));
        }
        check_describe(options)?;
    }

    if options.has("delete") {
        require_groups(options, "delete", "[all-groups], [group]")?;
        if options.has("input-topic") || options.has("all-input-topics") {
            return Err(options.mistake(
                "Kafka Streams does not support topic-specific offset deletion from a streams \
                 group.",
                "--delete deletes whole groups; use --delete-offsets for the offsets of a topic",
            ));
        }
    }

    if options.has("delete-offsets") {
        check_delete_offsets(options)?;
    }

    if options.has("reset-offsets") {
        require_dry_run_or_execute(options)?;
        require_groups(options, "reset-offsets", "[all-groups], [group]")?;
        check_exclusive(options, &RESET_TARGET_FLAGS)?;
    }

    check_internal_topics(options)?;

    // Kafka's tool accepts `--dry-run` only with `--reset-offsets`.
    let takes_dry_run = options.has("reset-offsets")
        || (behavior.previews_streams_deletions
            && (options.has("delete") || options.has("delete-offsets")));
    if (options.has("dry-run") && !takes_dry_run)
        || (options.has("execute") && !options.has("reset-offsets"))
    {
        let ours = "--execute works only with --reset-offsets, and --dry-run also with --delete \
                    and --delete-offsets";
        return Err(options.mistake(
            "Only Option [reset-offsets] accepts [execute] or [dry-run]",
            ours,
        ));
    }

    options.conflict("list", &["members", "offsets"])?;
    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("input-topic", &["list", "describe", "delete"])?;

    let action = selected_action(options, &ACTIONS).ok_or_else(|| {
        let text = "Command must include exactly one action: --list, --describe, --delete, \
                    --reset-offsets, or --delete-offsets.";
        Usage::new(text)
    })?;
    if action == Action::ResetOffsets && behavior.checks_arguments_early {
        // Validate early. Kafka's tool detects these errors only after connecting.
        require_reset_target(options, &RESET_TARGET_FLAGS)?;
        if !["input-topic", "all-input-topics", "from-file"]
            .iter()
            .any(|scope| options.has(scope))
        {
            let text = "--reset-offsets needs to know which topics: --input-topic TOPIC, \
                        --all-input-topics or --from-file FILE";
            return Err(Usage::new(text));
        }
    }

    Ok(action)
}

fn check_delete_offsets(options: &Options) -> Result<(), Usage> {
    let selects_topics = options.has("input-topic") || options.has("all-input-topics");
    if !options.has("group") || !selects_topics {
        return Err(options.mistake(
            "Option [delete-offsets] takes the [group] and one of these options: \
             [all-input-topics], [input-topic]",
            "--delete-offsets needs --group GROUP, and --input-topic TOPIC or --all-input-topics",
        ));
    }
    match options.values("group")[..] {
        [_] => Ok(()),
        ref groups => Err(options.mistake(
            format!(
                "Option [delete-offsets] supports only one [group] at a time, but found: [{}]",
                groups.join(", ")
            ),
            "--delete-offsets takes one group at a time",
        )),
    }
}

fn check_internal_topics(options: &Options) -> Result<(), Usage> {
    let resets = options.has("reset-offsets");
    if options.has("delete-all-internal-topics") {
        if !resets && !options.has("delete") {
            return Err(options.mistake(
                "Option [delete-all-internal-topics] takes one of these options: [delete], \
                 [reset-offsets]",
                "--delete-all-internal-topics works only with --delete or --reset-offsets",
            ));
        }
        if resets && !options.has("execute") {
            return Err(options.mistake(
                "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
                "--reset-offsets deletes internal topics only with --execute",
            ));
        }
    } else if options.has("delete-internal-topic") && !(resets && options.has("execute")) {
        return Err(options.mistake(
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
            "--delete-internal-topic works only with --reset-offsets and --execute",
        ));
    }

    Ok(())
}
