//! Defines the arguments of `kafka-share-groups` and checks which of them can be combined.
//!
//! Source: `ShareGroupCommandOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

use crate::group_tools::arguments::{
    ACTIONS, Action, base_command, check_delete_offsets, check_describe, check_exclusive,
    reject_dry_run, require_dry_run_or_execute, require_groups, require_servers, selected_action,
};
use crate::group_tools::behavior::Behavior;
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

pub(super) fn parse_action(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
) -> Result<Action, Usage> {
    for name in ["members", "verbose", "offsets"] {
        options.require_used_with(name, &["describe"])?;
    }

    options.require_used_with("state", &["describe", "list"])?;
    require_servers(session, behavior, options)?;

    if options.has("describe") {
        require_groups(options, "describe", "[all-groups], [group]")?;
        check_describe(options)?;
    }

    if options.has("delete") {
        if !options.has("group") && !options.has("all-groups") {
            return Err(options.mistake(
                "Option [delete] takes the options [group] or [all-groups]",
                "--delete needs --group GROUP or --all-groups",
            ));
        }

        if options.has("group") && options.has("all-groups") {
            let kafkas = "Option [delete] takes either [group] or [all-groups], not both.";
            return Err(options.mistake(kafkas, "--group and --all-groups cannot be used together"));
        }
        if options.has("topic") {
            let ours = "--delete deletes whole groups; use --delete-offsets for a topic";
            return Err(options.mistake("Option [delete] does not take the option: [topic]", ours));
        }
    }

    check_delete_offsets(options)?;
    if options.has("reset-offsets") {
        check_reset(options)?;
    }

    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("topic", &["list", "describe"])?;
    let action = selected_action(options, &ACTIONS).ok_or_else(|| {
        let kafkas = "Command must include exactly one action: --list, --describe, --delete, \
                      --reset-offsets, --delete-offsets.";
        Usage::new(kafkas)
    })?;
    if matches!(action, Action::List | Action::Describe) && behavior.checks_arguments_early {
        reject_dry_run(options)?;
    }

    Ok(action)
}

fn check_reset(options: &Options) -> Result<(), Usage> {
    require_dry_run_or_execute(options)?;
    if !options.has("group") {
        return Err(options.mistake(
            "Option [reset-offsets] takes the option: [group]",
            "--reset-offsets needs --group GROUP",
        ));
    }

    if !options.has("topic") && !options.has("all-topics") && !options.has("from-file") {
        let kafkas = "Option [reset-offsets] takes one of these options: [all-topics], [topic]";
        return Err(options.mistake(
            kafkas,
            "--reset-offsets needs to know which topics: --topic TOPIC, --all-topics or \
             --from-file FILE",
        ));
    }

    if !RESET_TARGET_FLAGS.iter().any(|target| options.has(target)) {
        let kafkas = "Option [reset-offsets] takes one of these options: [to-datetime], \
                      [to-earliest], [to-latest]";
        let ours = "--reset-offsets needs one of --to-earliest, --to-latest, --to-datetime, \
                    --to-offset, --to-current, --from-file";
        return Err(options.mistake(kafkas, ours));
    }

    options.conflict("from-file", &["topic", "all-topics"])?;
    check_exclusive(options, &RESET_TARGET_FLAGS)
}
