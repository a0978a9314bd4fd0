//! `ottla schemas` reads and changes any Schema Registry, and checks a file against it.
//!
//! `options` defines the actions, and `registry` finds the registry and its subjects. `check` and
//! `register` test compatibility with `assessment`, which `breaks` explains field by field;
//! `against` compares local files. `warnings` finds compatible but harmful changes. `migrate`
//! copies another registry.
//!
//! Invariant: a file is reported as compatible with a subject only if the registry confirms it.

mod against;
mod assessment;
mod breaks;
mod check;
pub(crate) mod decisions;
mod delete;
mod diff;
mod file;
mod list;
mod migrate;
mod options;
mod register;
mod registry;
mod settings;
mod show;
mod warnings;

use std::ffi::OsString;

use ottla_cli::args::{self, Options};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::{Session, runtime};
use ottla_serdes_core::{Registry, SerdesError};

pub(super) use options::{ACTIONS, command};
pub(super) use registry::find as find_registry;

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(words.iter().cloned())?;
    session.redact_secrets_in(&words);
    let advised = |mistake: Usage| options::misplaced_setting(&words).unwrap_or(mistake);
    let options =
        Options::parse_among(crate::other_tools, command(), &words, false).map_err(advised)?;
    session.choose(&options);
    if options.has("help") {
        return ottla_cli::help::help(session, command(), options.typed());
    }

    if options.has("version") {
        // Users may mistake `--version` for a schema version selector.
        if !options.stray().is_empty() {
            return Err(Usage::new(
                "pass the version after the subject, without --version: 'ottla schemas show \
                 orders-value 2'",
            )
            .into());
        }
        return ottla_cli::help::version(session, &words);
    }

    for notice in options.notices() {
        session.warn(notice);
    }

    session.warn_of_secrets(&options);
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    session.log_to_stderr();
    let (action, operands) = options::action(&options).map_err(advised)?;
    options.require_used_with("against-include", &["against"])?;

    let result = if options.has("against") {
        against::run(session, &options, operands[0])
    } else {
        run_with_registry(session, &options, action, &operands)
    };

    match result {
        Err(error) if action == "check" => Ok(check::report_error(session, &error)),
        result => result,
    }
}

fn run_with_registry(
    session: &mut Session,
    options: &Options,
    action: &str,
    operands: &[&str],
) -> anyhow::Result<Exit> {
    let (registry, is_default) = registry::find(session, options)?;
    session.set_cluster(Some(&registry.url().to_string()));
    runtime()?
        .block_on(run_action(session, options, &registry, action, operands))
        .map_err(|error| {
            let is_default_unavailable =
                is_default && matches!(error.downcast_ref(), Some(SerdesError::Unavailable(_)));
            if !is_default_unavailable {
                return error;
            }
            Failure::new(error.to_string())
                .advise(
                    "specify one with --schema-registry URL, or run 'ottla serve --with \
                     schema-registry'",
                )
                .into()
        })
}

async fn run_action(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    action: &str,
    operands: &[&str],
) -> anyhow::Result<Exit> {
    let first = operands.first().copied();
    let second = operands.get(1).copied();
    // The number of operands was already validated.
    match action {
        "show" => show::run(session, options, registry, first, second).await,
        "register" => register::run(session, options, registry, operands[0]).await,
        "check" => check::run(session, options, registry, operands[0]).await,
        "diff" => diff::run(session, options, registry, operands[0], &operands[1..]).await,
        "delete" => delete::run(session, options, registry, operands[0], second).await,
        "config" => settings::config(session, options, registry, first).await,
        "mode" => settings::mode(session, options, registry, first).await,
        "migrate" => migrate::run(session, options, registry, operands[0]).await,
        _ => list::run(session, options, registry, first).await,
    }
}
