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

    let Some((action, operands)) = options::parse_action(&options)? else {
        return worker(session, &options, like_kafka);
    };

    ottla_security::allow_commands();
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    session.log_to_stderr();
    let client = Client::new(
        session,
        &options,
        operands.first().filter(|_| action == "check"),
    )?;
    let runtime = runtime()?;
    let result = match action {
        "check" => runtime.block_on(check::run(session, &client, check_compat)),
        _ => runtime.block_on(run_action(session, &options, &client, action, operands)),
    };
    runtime.shutdown_background();
    result
}

/// Runs an action. Its required operands have already been checked.
async fn run_action(
    session: &mut Session,
    options: &Options,
    client: &Client,
    action: &str,
    operands: &[String],
) -> anyhow::Result<Exit> {
    match action {
        "status" => status::run(session, options, client, operands).await,
        "show" => changes::show_connector(session, client, &operands[0]).await,
        "plugins" => plugins::run(session, client, operands.first()).await,
        "create" | "apply" => {
            changes::store_connectors(session, options, client, operands, action == "apply").await
        }
        "move" => moving::run(session, options, client, operands).await,
        "ledger" => ledger::run(session, options, client, &operands[0], &operands[1..]).await,
        "snapshot" if options.has("cancel") => {
            snapshots::cancel(session, client, &operands[0], &operands[1..]).await
        }
        "snapshot" => snapshots::run(session, client, &operands[0], &operands[1..]).await,
        "dead-letters" => dead_letters::list(session, options, client, &operands[0]).await,
        "resend" => dead_letters::resend(session, options, client, &operands[0]).await,
        _ => changes::run_lifecycle_action(session, options, client, action, operands).await,
    }
}
