//! The command `ottla connect`.
//!
//! `options` defines the command. Without an action it runs the caller's [`RunWorkerFn`].
//! With one it is a `client` of any worker's REST API, also of Apache's: `status`,
//! `changes`, `plugins`, `check` and `dead_letters`. Only ottla's workers have a `ledger`,
//! `snapshots` and `moving`.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod changes;
mod check;
mod client;
mod dead_letters;
mod detail_table;
mod lag;
mod ledger;
mod moving;
mod options;
mod plugins;
mod snapshots;
mod status;
mod subscription;

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_cli::args::{self, Options};
use ottla_cli::exit::Exit;
use ottla_cli::help::{help, version};
use ottla_cli::session::{Session, runtime};

pub use self::changes::read_connector_files;
pub use self::check::CompatCheck;
use self::client::Client;
pub use self::options::command;
use self::options::{ClientAction, Request};

pub use ottla_connect_rest::encode_segment;
pub use ottla_connect_rest::secrets::{
    has_only_references, is_connection_key, is_named_as_secret, mask_url_passwords,
};
pub use ottla_connect_rest::stored_secrets::without_stored_secrets;

pub use crate::dead_letters::{
    CONSUMER_PROPERTIES, Cause, Queue, ResendJob, count_by_cause, dead_letter_topic,
};
pub use crate::ledger::ledger_entries;
pub use crate::snapshots::snapshots_of;
pub use crate::status::{root_cause, state_of};
pub use crate::subscription::{Subscription, sink_group_id, subscribes_to};

/// Runs a worker. The `bool` argument enables strict Kafka compatibility.
pub type RunWorkerFn = Box<dyn FnOnce(&mut Session, &Options, bool) -> anyhow::Result<Exit>>;

/// Runs the command. `words` excludes the command name. `program` is the name used in messages.
pub fn main(
    program: &str,
    words: Vec<OsString>,
    worker: RunWorkerFn,
    judge: CompatCheck,
) -> ExitCode {
    let mut session = Session::from_process(program.to_owned(), Exit(2));
    let result = run(&mut session, words, worker, judge);
    session.conclude(result).into()
}

fn run(
    session: &mut Session,
    words: Vec<OsString>,
    worker: RunWorkerFn,
    check_compat: CompatCheck,
) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);
    let options = Options::parse(command(), &words, false)?;
    let like_kafka = session.compat();
    session.default_to_local_broker();
    session.choose(&options);
    if options.has("help") {
        return help(session, command(), options.typed());
    }

    if options.has("version") {
        return version(session, &words);
    }

    for notice in options.notices() {
        session.warn(notice);
    }

    let Some(request) = options::parse(&options)? else {
        return worker(session, &options, like_kafka);
    };

    ottla_security::allow_commands();
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    session.log_to_stderr();
    let client = Client::new(session, request.connection, &request.worker)?;
    let runtime = runtime()?;
    let result = runtime.block_on(run_action(session, &client, &request, check_compat));
    runtime.shutdown_background();
    result
}

async fn run_action(
    session: &mut Session,
    client: &Client,
    request: &Request<'_>,
    check_compat: CompatCheck,
) -> anyhow::Result<Exit> {
    let connection = request.connection;
    match request.action {
        ClientAction::Status(names) => status::run(session, connection, client, names).await,
        ClientAction::Show(name) => changes::show_connector(session, client, name).await,
        ClientAction::Plugins(name) => plugins::run(session, client, name).await,
        ClientAction::Check => check::run(session, client, check_compat).await,
        ClientAction::Store {
            paths,
            replaces,
            is_dry_run,
        } => changes::store_connectors(session, client, paths, replaces, is_dry_run).await,
        ClientAction::Lifecycle(change, names) => {
            changes::run_lifecycle_action(session, client, change, names).await
        }
        ClientAction::Move { names, to_java } => moving::run(session, client, names, to_java).await,
        ClientAction::Ledger {
            name,
            tables,
            clears,
        } => ledger::run(session, client, name, tables, clears).await,
        ClientAction::Snapshot { name, tables } => {
            snapshots::run(session, client, name, tables).await
        }
        ClientAction::CancelSnapshot { name, tables } => {
            snapshots::cancel(session, client, name, tables).await
        }
        ClientAction::DeadLetters {
            name,
            includes_resent,
        } => dead_letters::list(session, connection, client, name, includes_resent).await,
        ClientAction::Resend(resend) => {
            dead_letters::resend(session, connection, client, resend).await
        }
    }
}
