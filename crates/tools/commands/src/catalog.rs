//! `ottla help --output json`, which describes all commands, or one of them, for programs.

use std::ffi::OsString;

use ottla_cli::args::args_to_utf8;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::describe;
use ottla_cli::output::{print_json, typed_format};
use ottla_cli::session::Session;
use serde_json::{Value, json};

use crate::short::{ShortCommand, find_by_noun};
use crate::{OwnCommand, TOOLS, overview};

/// Returns the command and subcommand in the arguments of `ottla help`, if they ask for JSON.
/// `KAFKA_OUTPUT` does not count, so that a person who has set it can still read the help.
pub(crate) fn wanted_names(args: &[OsString]) -> Option<Vec<String>> {
    let mut words = args_to_utf8(args.to_vec()).ok()?;
    typed_format(&words).filter(|format| *format == "json")?;

    words.retain(|word| !word.starts_with('-') && word != "json");
    Some(words)
}

/// Prints the description of the command or subcommand with these `names`, or of all commands.
pub(crate) fn run(
    session: &mut Session,
    own: &[OwnCommand],
    names: &[String],
) -> anyhow::Result<Exit> {
    let all = overview::all_commands(own);

    let described = match names {
        [] => {
            let commands = all.iter().filter_map(|(name, _)| command(name, own));
            json!({"version": env!("CARGO_PKG_VERSION"), "commands": Vec::from_iter(commands)})
        }
        [name, rest @ ..] => {
            let found = command(name, own).ok_or_else(|| overview::unknown_command(name, &all))?;
            match rest.first() {
                Some(verb) => subcommand(&found, name, verb)?,
                None => found,
            }
        }
    };

    print_json(session, &described)?;
    Ok(Exit::SUCCESS)
}

/// Describes `ottla NAME`. The short commands of a noun are the subcommands of its tool.
fn command(name: &str, own: &[OwnCommand]) -> Option<Value> {
    let shorts = find_by_noun(name);
    if let [short] = shorts[..] {
        return Some(short_command(short));
    }

    let name = shorts.first().map_or(name, |short| short.nouns[0]);
    let Some(tool) = TOOLS
        .iter()
        .find(|tool| tool.noun() == name || tool.name == name)
    else {
        let mut commands = own.iter().map(|own| (own.command)());
        let command = commands.find(|command| command.get_name() == name)?;
        return Some(describe(&command, &format!("ottla {name}"), &|_| true));
    };

    let program = format!("ottla {}", tool.noun());
    let mut described = describe(&(tool.command)(), &program, &|_| true);
    described["kafkaName"] = tool.name.into();
    if !shorts.is_empty() {
        described["subcommands"] = shorts.into_iter().map(short_command).collect();
    }
    Some(described)
}

fn short_command(short: &ShortCommand) -> Value {
    let program = format!("ottla {}", short.name());
    describe(&short.command(), &program, &|arg| short.accepts(arg))
}

/// Returns one subcommand from the description of the command `name`.
fn subcommand(command: &Value, name: &str, verb: &str) -> Result<Value, Usage> {
    let shorts = find_by_noun(name);
    let aliased = shorts.iter().find(|short| short.verbs.contains(&verb));
    let verb = aliased.map_or(verb, |short| short.verbs[0]);

    let mut subcommands = command["subcommands"].as_array().into_iter().flatten();
    let found = subcommands.find(|subcommand| subcommand["name"] == verb);
    found
        .cloned()
        .ok_or_else(|| Usage(format!("'ottla {name}' has no command '{verb}'")))
}
