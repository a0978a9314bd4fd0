//! The short commands: `ottla topics create orders -p 3`, `ottla consume orders`, `ottla lag`.
//!
//! Each entry of [`SHORT_COMMANDS`] translates its operands into flags and runs a Kafka tool.
//!
//! Invariant: nothing here talks to a cluster. Tools behave differently for short commands only
//! where their parser or their printer asks `is_short`.
//!
//! Invariant: an operand is a name and never a pattern.
//!
//! Invariant: `KAFKA_CLI_COMPAT` does not apply, because Kafka has no such commands.

mod acls;
mod configs;
mod definition;
mod form;
mod groups;
mod records;
mod short_args;
mod table;
#[cfg(test)]
mod tests;
mod topics;
mod vocabulary;

use std::ffi::OsString;
use std::io::{self, Write};
use std::ops::ControlFlow;

use clap::Arg;
use ottla_cli::args::{self, Options};
use ottla_cli::examples;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::{help, version};
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;

use crate::tool::{self, USAGE_EXIT};
use form::CommandStyle;
use short_args::ShortArgs;

pub(crate) use acls::{RESOURCE_TYPES, ROLES, resource_type};
pub(crate) use definition::{OperandKind, ShortCommand};
pub(crate) use table::{SHORT_COMMANDS, find_by_noun};

/// Runs `ottla NOUN ...`. Returns `None` if no short command has this noun.
pub(crate) fn run(noun: &str, words: &[OsString]) -> Option<Exit> {
    let shorts = find_by_noun(noun);
    let first = *shorts.first()?;

    let mut session = Session::from_process(format!("ottla {}", first.nouns[0]), USAGE_EXIT);
    session.log_to_stderr();

    let result = run_in_either_style(&mut session, &shorts, words);
    Some(session.conclude(result))
}

/// Runs one of `shorts`, or the Kafka tool of the same name if the arguments are in its style.
fn run_in_either_style(
    session: &mut Session,
    shorts: &[&'static ShortCommand],
    args: &[OsString],
) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(args.to_vec())?;
    session.redact_secrets_in(&words);

    match form::classify(shorts, &words, session.compat())? {
        CommandStyle::Short(short, has_verb) => run_short(session, short, has_verb, &words),
        CommandStyle::Kafka(_) if words == ["-h"] && !session.compat() => {
            help(session, definition::verbs_overview(shorts), &words)
        }
        CommandStyle::Kafka(tool) => {
            match tool::prepare(tool, session, args.to_vec(), print_short_commands)? {
                ControlFlow::Continue(options) => (tool.run)(session, &options),
                ControlFlow::Break(exit) => Ok(exit),
            }
        }
    }
}

/// Returns whether `ottla NOUN VERB` is a short command.
pub(crate) fn is_verb(noun: &OsString, verb: &OsString) -> bool {
    find_by_noun(&noun.to_string_lossy())
        .iter()
        .flat_map(|short| short.verbs)
        .any(|known| verb == *known)
}

fn run_short(
    session: &mut Session,
    short: &ShortCommand,
    has_verb: bool,
    words: &[String],
) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let program = has_verb.then(|| format!("ottla {}", short.name()));
    session.enter_short_command(program);

    let command = short.command();
    let typed = Options::parse(command.clone(), words, false)?;
    session.choose(&typed);

    if typed.has("help") {
        return help(session, command, words);
    }
    if typed.has("version") {
        return version(session, words);
    }

    let options = translate(short, &typed, has_verb)?;
    session.name_resources(&options);
    tool::set_up_session(session, &options)?;
    (short.tool.run)(session, &options)
}

/// Translates the options that the user typed into those of the underlying tool.
fn translate(short: &ShortCommand, typed: &Options, has_verb: bool) -> Result<Options, Usage> {
    let command = (short.tool.command)();
    let own_flags = (short.own_flags)();

    let applies = |arg: &Arg| short.accepts(arg) || short.action == Some(arg.get_id().as_str());
    let misplaced = command
        .get_arguments()
        .find(|arg| typed.has(arg.get_id().as_str()) && !applies(arg));
    if let Some(arg) = misplaced {
        let hint = find_by_noun(short.nouns[0])
            .into_iter()
            .find(|other| other.tool.name == short.tool.name && other.takes(arg))
            .map(|other| format!("; it is an option of 'ottla {}'", other.name()))
            .unwrap_or_default();

        let flag = arg.get_long().unwrap_or_default();
        let verb = short.verbs.first().unwrap_or(&short.nouns[0]);
        return Err(Usage(format!(
            "--{flag} cannot be used with '{verb}'{hint}"
        )));
    }

    let operands = &typed.stray()[usize::from(has_verb)..];
    let mut args = ShortArgs::new(operands, typed.given());
    (short.translate)(&mut args)?;
    if let Some(action) = short.action {
        args.set(action);
    }

    // Pass the short command's untranslated flags through to the tool.
    let extra_flags: Vec<Arg> = own_flags
        .into_iter()
        .filter(|own| {
            command
                .get_arguments()
                .all(|arg| arg.get_id() != own.get_id())
        })
        .collect();
    typed.to_tool_options(command.args(extra_flags), args.into_words()?)
}

/// Lists a tool's short forms at the end of its help.
pub(crate) fn print_short_commands(session: &mut Session, tool: &Tool) -> io::Result<()> {
    let shorts = SHORT_COMMANDS
        .iter()
        .filter(|short| short.tool.name == tool.name || short.nouns[0] == tool.noun());
    let rows: String = shorts
        .map(|short| format!("\n  {}", short.usage()))
        .collect();
    if rows.is_empty() {
        return Ok(());
    }

    let heading = "Short forms, each with its own --help. They default to localhost:9092:";
    let width = session.width().unwrap_or(80);
    let text = examples::wrap_examples(&format!("{heading}{rows}"), width);
    writeln!(session.out, "\n{text}")
}
