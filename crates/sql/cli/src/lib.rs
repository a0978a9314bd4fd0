//! The command `ottla sql` and its shell.
//!
//! `options` defines the command line. `server` runs a server and `cases` runs tests. Otherwise
//! `shell` reads statements from a `script` or the `prompt`, and either sends them to a server
//! (`remote`) or runs them against the topics (`direct`), which it may do even if a local server
//! exists. `screen` prints the results, using `cell` and `entities`.
//!
//! Invariant: without a server, no statement changes anything on the cluster or in the registry.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod backend;
mod cases;
mod cell;
mod diagnostic;
mod direct;
mod entities;
mod grid;
mod history;
mod options;
mod prompt;
mod remote;
mod screen;
mod script;
mod server;
mod shell;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Read;
use std::process::ExitCode;

use anyhow::Context;
use ottla_cli::args::{self, Options};
use ottla_cli::exit::Exit;
use ottla_cli::help::{help, version};
use ottla_cli::session::{Session, runtime};

use self::backend::Backend;
pub use self::options::command;
use self::options::{Action, Input, ShellRequest};
use self::shell::Shell;

/// Runs `ottla sql`. `words` are the arguments after the command name.
pub fn main(words: Vec<OsString>) -> ExitCode {
    let is_ksql = words.first().is_some_and(|first| first == "--as-ksql")
        && !words.iter().any(|word| word == "test");
    let mut session = if is_ksql {
        Session::from_process("ksql".to_owned(), Exit::FAILURE)
    } else {
        Session::from_process("ottla sql".to_owned(), Exit(2))
    };
    let result = run(&mut session, words);
    session.conclude(result).into()
}

fn run(session: &mut Session, words: Vec<OsString>) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);
    let options = Options::parse(command(), &words, false)?;
    session.choose(&options);
    let names_brokers = ottla_cli::connect::has_servers(session, options.connection());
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

    let action = options::parse(session, &options, names_brokers)?;

    // A server accepts client properties from untrusted users.
    if !matches!(action, Action::Server(_)) {
        ottla_security::allow_commands();
    }

    session.set_wait_limit(options.wait_limit()?);
    match action {
        Action::Server(request) => server::run(session, &request),
        Action::Test { tests, is_ksql } => cases::run(session, tests, is_ksql),
        Action::Shell(request) => run_shell(session, &request),
    }
}

/// Runs the given statements, a file or piped input, or else the interactive prompt.
fn run_shell(session: &mut Session, request: &ShellRequest<'_>) -> anyhow::Result<Exit> {
    session.log_to_stderr();
    session.report_retries();

    let file = match request.input {
        Input::File(path) => Some(path),
        _ => None,
    };
    let script = match request.input {
        Input::Statements(statements) => Some(statements.to_owned()),
        Input::File(path) => Some(script::read(path, session.encoding())?),
        Input::Prompt => None,
        Input::Stdin => {
            let mut bytes = Vec::new();
            std::io::stdin()
                .read_to_end(&mut bytes)
                .context("cannot read standard input")?;
            Some(session.encoding().decode(&bytes)?.into_owned())
        }
    };

    ottla_service::open_files::raise_limit();
    let runtime = runtime()?;
    let mut backend = runtime.block_on(Backend::open(
        session,
        &request.backend,
        &request.server,
        &request.direct,
        !request.shell.screen.is_ksql,
    ))?;
    let mut shell = Shell::new(session, &request.shell)?;
    match script {
        Some(script) => {
            let result = runtime.block_on(shell.run(&mut backend, &script, file));
            if let (Backend::Direct(direct), Ok(Exit::SUCCESS)) = (&backend, &result) {
                direct.warn_of_unused_declarations(shell.screen.session);
            }
            runtime.shutdown_background();
            result
        }
        None => prompt::run(shell, backend, runtime),
    }
}
