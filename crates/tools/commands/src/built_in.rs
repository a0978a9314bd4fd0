//! The commands that only `ottla` has and that this crate implements.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Result;
use clap::Command;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::version_with_commit;
use ottla_cli::session::Session;

use crate::check::{self, CheckStart};
use crate::tool::USAGE_EXIT;
use crate::{
    OwnCommand, browse, catalog, certificates, completion, copy, environment, generate, health,
    kubernetes, links, overview, profile, quickstart, restore, schemas, users,
};

/// Runs a command with the arguments after its name.
pub(crate) enum Run {
    Plain(fn(&mut Session, &[OsString]) -> Result<Exit>),
    /// Also gets all `ottla` commands other than Kafka's tools.
    WithCommands(fn(&mut Session, &[OsString], &[OwnCommand]) -> Result<Exit>),
    /// `ottla check`, which also gets the node's startup check.
    Check,
}

/// A command's definition and how to run it. A hidden command is omitted from help, completions and
/// man pages.
type BuiltIn = (fn() -> Command, Run);

pub(crate) const BUILT_IN: &[BuiltIn] = &[
    (browse::command, Run::Plain(browse::run)),
    (certificates::command, Run::Plain(certificates::run)),
    (check::command, Run::Check),
    (copy::command, Run::Plain(copy::run)),
    (environment::command, Run::Plain(environment::run)),
    (
        generate::completion_command,
        Run::Plain(generate::completion),
    ),
    (generate::command, Run::WithCommands(generate::run)),
    (
        generate::install::command,
        Run::WithCommands(generate::install::run),
    ),
    (health::command, Run::Plain(health::run)),
    (kubernetes::command, Run::Plain(kubernetes::run)),
    (links::command, Run::Plain(links::run)),
    (profile::command, Run::Plain(profile::run)),
    (quickstart::command, Run::Plain(quickstart::run)),
    (restore::command, Run::Plain(restore::run)),
    (schemas::command, Run::Plain(schemas::run)),
    (users::command, Run::Plain(users::run)),
];

/// Runs a built-in command such as `ottla health`, prints the help or the version, or reports an
/// unknown command.
pub(crate) fn run(
    name: &str,
    args: &[OsString],
    others: &[OwnCommand],
    check_start: Option<CheckStart>,
    commit: &str,
) -> Exit {
    let commands = &visible_commands(others);

    if let Some((_, run)) = BUILT_IN
        .iter()
        .find(|(command, _)| command().get_name() == name)
    {
        let mut session = Session::from_process(format!("ottla {name}"), USAGE_EXIT);
        ottla_security::allow_commands();

        let result = match run {
            Run::Plain(run) => run(&mut session, args),
            Run::WithCommands(run) => run(&mut session, args, commands),
            Run::Check => check::run(&mut session, args, check_start),
        };
        return session.conclude(result);
    }

    let mut session = Session::from_process("ottla".to_owned(), USAGE_EXIT);
    let result = match name {
        // Shell completion calls this. Credential commands are disabled, because the Tab key must
        // not prompt for a passphrase or a fingerprint.
        "complete" => completion::run(&mut session, args, commands),
        "-V" | "--version" | "-version" => version_with_commit(&mut session, commit),
        "help" | "-h" | "--help" | "-help" => match catalog::wanted_names(args) {
            Some(names) => catalog::run(&mut session, commands, &names),
            None => {
                let shows_all = args.iter().any(|word| word == "--all");
                overview::run(&mut session, commands, shows_all)
            }
        },
        "" => overview::run(&mut session, commands, false).map(|_| USAGE_EXIT),
        flag if flag.starts_with('-') && !args.is_empty() => Err(Usage::new(
            "options go after the command, as in 'ottla topics -b HOST:PORT' or 'ottla topics \
             --profile NAME'",
        )
        .into()),
        _ => Err(overview::unknown_command(name, &overview::all_commands(commands)).into()),
    };

    session.conclude(result)
}

/// Returns `others` and the built-in commands, without the hidden ones. The result describes them
/// for help, completions and man pages, and is not for running them.
fn visible_commands(others: &[OwnCommand]) -> Vec<OwnCommand> {
    let others = others.iter().map(|other| other.command);
    let built_in = BUILT_IN.iter().map(|&(command, _)| command);

    others
        .chain(built_in)
        .filter(|command| !command().is_hide_set())
        .map(|command| OwnCommand {
            command,
            run: |_| ExitCode::FAILURE,
        })
        .collect()
}
