//! `ottla schemas` reads and changes any Schema Registry, and checks a file against it.
//!
//! `options` turns the arguments into a request, `registry` finds the registry, and each action has
//! a module. `against` compares local files, and `migrate` copies another registry. The rules of
//! compatibility and deletion are in [`ottla_operations::schemas`].

mod against;
mod check;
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

use std::ffi::OsString;

use ottla_cli::args::{self, Options};
use ottla_cli::error_code::CONNECTION_FAILED;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::{Session, runtime};
use ottla_serdes_core::{Registry, SerdesError};

use options::{RegistryAction, Request};

pub(super) use options::{ACTIONS, command};
pub(super) use registry::find as find_registry;

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(words.iter().cloned())?;
    session.redact_secrets_in(&words);
    let advised = |mistake: Usage| options::misplaced_setting(&words).unwrap_or(mistake);
    let options = Options::parse_among(crate::other_tools, command(), &words, false)
        .map_err(advised)?
        .check_property_names()?;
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

    let request = options::parse(&options)?;
    let result = match &request {
        Request::Against(request) => against::run(session, request),
        Request::Registry(action) => {
            registry::find(session, &options).and_then(|(registry, is_default)| {
                run_with_registry(session, &registry, is_default, action)
            })
        }
    };

    let is_check = matches!(
        request,
        Request::Against(_) | Request::Registry(RegistryAction::Check(_))
    );
    match result {
        Err(error) if is_check => Ok(check::report_error(session, &error)),
        result => result,
    }
}

fn run_with_registry(
    session: &mut Session,
    registry: &Registry,
    is_default: bool,
    action: &RegistryAction,
) -> anyhow::Result<Exit> {
    session.set_cluster(Some(&registry.url().to_string()));
    runtime()?
        .block_on(run_action(session, registry, action))
        .map_err(|error| {
            let is_default_unavailable =
                is_default && matches!(error.downcast_ref(), Some(SerdesError::Unavailable(_)));
            if !is_default_unavailable {
                return error;
            }
            CONNECTION_FAILED
                .attach(Failure::new(error.to_string()))
                .advise(
                    "specify one with --schema-registry URL, or run 'ottla serve --with \
                     schema-registry'",
                )
                .into()
        })
}

async fn run_action(
    session: &mut Session,
    registry: &Registry,
    action: &RegistryAction,
) -> anyhow::Result<Exit> {
    match action {
        RegistryAction::List {
            scope,
            includes_deleted,
        } => list::run(session, registry, scope, *includes_deleted).await,
        RegistryAction::Show {
            wanted,
            includes_deleted,
        } => show::run(session, registry, wanted, *includes_deleted).await,
        RegistryAction::Register {
            proposal,
            is_dry_run,
        } => register::run(session, registry, proposal, *is_dry_run).await,
        RegistryAction::Check(request) => check::run(session, registry, request).await,
        RegistryAction::Diff(request) => diff::run(session, registry, request).await,
        RegistryAction::Delete(request) => delete::run(session, registry, request).await,
        RegistryAction::Config {
            request,
            is_confirmed,
        } => settings::config(session, registry, request, *is_confirmed).await,
        RegistryAction::Mode { request, is_forced } => {
            settings::mode(session, registry, request, *is_forced).await
        }
        RegistryAction::Migrate(request) => migrate::run(session, registry, request).await,
    }
}
