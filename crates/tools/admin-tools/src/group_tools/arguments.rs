//! Argument validation shared by the group tools.

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

pub(crate) fn require_servers(session: &Session, options: &Options) -> Result<(), Usage> {
    if connect::has_servers(session, options) {
        return Ok(());
    }
    let also = if session.compat() {
        ""
    } else {
        " (or KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file)"
    };
    Err(Usage(format!(
        "Missing required argument \"[bootstrap-server]\"{also}"
    )))
}

/// Returns an error unless `--group` or `--all-groups` selects groups.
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
    if ["members", "offsets", "state"]
        .iter()
        .filter(|name| options.has(name))
        .count()
        > 1
    {
        return Err(options.mistake(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
            "--members, --offsets and --state cannot be used together",
        ));
    }
    if options
        .values("state")
        .iter()
        .any(|state| !state.is_empty())
    {
        return Err(options.mistake(
            "Option [describe] does not take a value for [state]",
            "--state takes a value only with --list",
        ));
    }
    Ok(())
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

pub(crate) fn check_exclusive(options: &Options, names: &[&str]) -> Result<(), Usage> {
    names.iter().try_for_each(|name| {
        let others: Vec<&str> = names
            .iter()
            .copied()
            .filter(|other| other != name)
            .collect();
        options.conflict(name, &others)
    })
}

/// Returns the requested action, or `None` if there is none or more than one.
pub(crate) fn selected_action<T: Copy>(options: &Options, actions: &[(&str, T)]) -> Option<T> {
    let mut asked = actions.iter().filter(|(name, _)| options.has(name));
    match (asked.next(), asked.next()) {
        (Some((_, action)), None) => Some(*action),
        _ => None,
    }
}
