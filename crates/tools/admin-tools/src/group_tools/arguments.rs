//! The arguments that the group tools share, and their validation.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, value};
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

use super::behavior::Behavior;

/// An action of `kafka-share-groups` or `kafka-streams-groups`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    List,
    Describe,
    Delete,
    ResetOffsets,
    DeleteOffsets,
}

pub(crate) const ACTIONS: [(&str, Action); 5] = [
    ("list", Action::List),
    ("describe", Action::Describe),
    ("delete", Action::Delete),
    ("reset-offsets", Action::ResetOffsets),
    ("delete-offsets", Action::DeleteOffsets),
];

/// Starts the command of the share or streams groups tool with its connection flags.
pub(crate) fn base_command(name: &'static str, about: &'static str) -> Command {
    args::command(name, about)
        .args(connection_args())
        .arg(value("timeout", "MS", "Request timeout [default: 30000]").help_heading("Connection"))
}

pub(crate) fn require_servers(
    session: &Session,
    behavior: Behavior,
    options: &Options,
) -> Result<(), Usage> {
    if connect::has_servers(session, options.connection()) {
        return Ok(());
    }

    let also = if behavior.explains_problems {
        " (or KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file)"
    } else {
        ""
    };
    Err(Usage(format!(
        "Missing required argument \"[bootstrap-server]\"{also}"
    )))
}

/// Returns an error unless `--group` or `--all-groups` selects groups. `in_kafkas_order` lists the
/// two flags as the message of Kafka's tool does.
pub(crate) fn require_groups(
    options: &Options,
    action: &str,
    in_kafkas_order: &str,
) -> Result<(), Usage> {
    if options.has("group") || options.has("all-groups") {
        return Ok(());
    }

    Err(options.mistake(
        format!("Option [{action}] takes one of these options: {in_kafkas_order}"),
        format!("--{action} needs --group GROUP or --all-groups"),
    ))
}

/// Returns an error if more than one view of a group was requested.
pub(crate) fn check_describe(options: &Options) -> Result<(), Usage> {
    let views = ["members", "offsets", "state"];
    if views.iter().filter(|name| options.has(name)).count() > 1 {
        return Err(options.mistake(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
            "--members, --offsets and --state cannot be used together",
        ));
    }

    let states = options.values("state");
    if states.iter().any(|state| !state.is_empty()) {
        return Err(options.mistake(
            "Option [describe] does not take a value for [state]",
            "--state takes a value only with --list",
        ));
    }

    Ok(())
}

/// Returns an error if `--delete-offsets` lacks `--group` or `--topic`.
pub(crate) fn check_delete_offsets(options: &Options) -> Result<(), Usage> {
    if options.has("delete-offsets") && !(options.has("group") && options.has("topic")) {
        return Err(options.mistake(
            "Option [delete-offsets] takes the following options: [group], [topic]",
            "--delete-offsets needs --group GROUP and --topic TOPIC",
        ));
    }
    Ok(())
}

/// Returns an error if `--dry-run` was given. For the actions that change nothing.
pub(crate) fn reject_dry_run(options: &Options) -> Result<(), Usage> {
    if options.has("dry-run") {
        return Err(Usage::new(
            "--dry-run works only with --reset-offsets, --delete or --delete-offsets",
        ));
    }
    Ok(())
}

/// Returns an error unless one of these flags says where to reset the offsets to.
pub(crate) fn require_reset_target(options: &Options, flags: &[&str]) -> Result<(), Usage> {
    if flags.iter().any(|flag| options.has(flag)) {
        return Ok(());
    }

    let names: Vec<String> = flags.iter().map(|flag| format!("--{flag}")).collect();
    Err(Usage(format!(
        "--reset-offsets needs one of {}",
        names.join(", ")
    )))
}

/// Returns an error unless a reset has exactly one of `--dry-run` and `--execute`.
pub(crate) fn require_dry_run_or_execute(options: &Options) -> Result<(), Usage> {
    match (options.has("dry-run"), options.has("execute")) {
        (true, true) => Err(options.mistake(
            "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            "--execute and --dry-run cannot be used together",
        )),
        (false, false) => Err(options.mistake(
            "Option [reset-offsets] takes the option: [execute] or [dry-run]",
            "--reset-offsets needs --dry-run to show what would be done, or --execute to do it",
        )),
        _ => Ok(()),
    }
}

/// Returns an error if more than one of these flags was given.
pub(crate) fn check_exclusive(options: &Options, names: &[&str]) -> Result<(), Usage> {
    for (index, name) in names.iter().enumerate() {
        options.conflict(name, &names[index + 1..])?;
    }
    Ok(())
}

/// Returns the requested action, or `None` if there is none or more than one.
pub(crate) fn selected_action<T: Copy>(options: &Options, actions: &[(&str, T)]) -> Option<T> {
    let mut requested = actions.iter().filter(|(name, _)| options.has(name));
    match (requested.next(), requested.next()) {
        (Some((_, action)), None) => Some(*action),
        _ => None,
    }
}
