//! The short commands: `ottla topics create orders -p 3`, `ottla consume orders`, `ottla lag`.
//!
//! Each entry of [`SHORT_COMMANDS`] translates its operands into flags and runs a Kafka tool.
//!
//! Invariant: nothing here talks to a cluster. Tools behave differently for short commands only
//! where they check `Options::is_short`. Invariant: an operand is a name and never a pattern.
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
mod wording;

use std::ffi::OsString;
use std::io::{self, Write};

use ottla_cli::args::{self, Options};
use ottla_cli::examples;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::{help, version};
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;

use crate::tool;
use form::CommandStyle;
use short_args::ShortArgs;

pub(crate) use acls::{RESOURCE_TYPES, ROLES, resource_type};
pub(crate) use definition::{OperandKind, ShortCommand};
pub(crate) use table::{SHORT_COMMANDS, find_by_noun};

/// Runs `ottla NOUN ...`. Returns `None` if no short command has this noun.
pub(crate) fn run(noun: &str, words: &[OsString]) -> Option<Exit> {
    let shorts = find_by_noun(noun);
    let first = *shorts.first()?;
    let mut session = Session::from_process(format!("ottla {}", first.nouns[0]), Exit(2));
    session.log_to_stderr();
    let result = args::args_to_utf8(words.to_vec())
        .map_err(Into::into)
        .and_then(|text| {
            session.redact_secrets_in(&text);
            match form::classify(&shorts, &text, session.compat())? {
                CommandStyle::Short(short, has_verb) => {
                    run_short(&mut session, short, has_verb, &text)
                }
                CommandStyle::Kafkas(_) if text == ["-h"] && !session.compat() => {
                    help(&mut session, definition::verbs_overview(&shorts), &text)
                }
                CommandStyle::Kafkas(namesake) => tool::parse_and_run(
                    namesake,
                    &mut session,
                    words.to_vec(),
                    print_short_commands,
                ),
            }
        });
    Some(session.conclude(result))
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
    session.reword(
        has_verb.then(|| format!("ottla {}", short.name())),
        wording::MESSAGE_REPLACEMENTS,
    );
    let command = short.command();
    let typed = Options::parse(command.clone(), words, false)?;
    session.choose(&typed);
    if typed.has("help") {
        return help(session, command, words);
    }
    if typed.has("version") {
        return version(session);
    }
    let options = translate(short, &typed, has_verb)?;
    tool::run(short.tool, session, &options)
}

fn translate(short: &ShortCommand, typed: &Options, has_verb: bool) -> Result<Options, Usage> {
    let (command, own) = ((short.tool.command)(), (short.own_flags)());
    let is_own = |arg: &clap::Arg| own.iter().any(|own| own.get_id() == arg.get_id());
    let fits = |arg: &clap::Arg| {
        short.takes(arg) || is_own(arg) || short.action == Some(arg.get_id().as_str())
    };
    if let Some(arg) = command
        .get_arguments()
        .find(|arg| !fits(arg) && typed.has(arg.get_id().as_str()))
    {
        let other = find_by_noun(short.nouns[0])
            .into_iter()
            .find(|other| other.tool.name == short.tool.name && other.takes(arg));
        let hint = other
            .map(|other| format!("; it is an option of 'ottla {}'", other.name()))
            .unwrap_or_default();
        let verb = short.verbs.first().unwrap_or(&short.nouns[0]);
        return Err(Usage(format!(
            "--{} cannot be used with '{verb}'{hint}",
            arg.get_long().unwrap_or_default()
        )));
    }
    let mut sentence = ShortArgs::new(&typed.stray()[usize::from(has_verb)..], typed.given());
    (short.translate)(&mut sentence)?;
    if let Some(action) = short.action {
        sentence.set(action);
    }
    // Pass the short command's untranslated flags through to the tool.
    let unknown: Vec<clap::Arg> = own
        .into_iter()
        .filter(|own| {
            command
                .get_arguments()
                .all(|arg| arg.get_id() != own.get_id())
        })
        .collect();
    typed.to_tool_options(command.args(unknown), sentence.into_words()?)
}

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
    writeln!(
        session.out,
        "\n{}",
        examples::wrap_examples(&format!("{heading}{rows}"), session.width().unwrap_or(80))
    )
}
