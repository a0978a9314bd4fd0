//! Subcommands (argparse4j's subparsers), such as `describe` in `kafka-features describe`.
//!
//! Beyond Kafka: options may appear before or after the subcommand.

use clap::builder::PossibleValuesParser;
use clap::{Arg, Command};
use ottla_wire::common::suggest;

use super::Options;
use crate::exit::Usage;

pub struct ToolCommand {
    pub name: &'static str,
    /// The options specific to this subcommand.
    pub options: &'static [&'static str],
}

pub struct Commands {
    /// The global options. Kafka requires them before the subcommand.
    pub shared: &'static [&'static str],
    pub commands: &'static [ToolCommand],
}

/// Adds subcommands to a complete definition, each with the flags that its help shows. The parser
/// does not use them.
///
/// A subcommand comes with the ids of its own flags. It also gets the flags that are neither
/// another's nor among `only_without`, which apply only if there is no subcommand.
pub fn with_subcommands(
    command: Command,
    subcommands: &[(&'static str, Vec<&str>)],
    only_without: &[&str],
) -> Command {
    let is_shared = |id: &str| {
        !only_without.contains(&id) && !subcommands.iter().any(|(_, own)| own.contains(&id))
    };

    let define = |(name, own): &(&'static str, Vec<&str>)| {
        let takes = |id: &str| own.contains(&id) || is_shared(id);
        let connects = command.get_arguments().any(|arg| {
            let id = arg.get_id().as_str();
            matches!(id, "bootstrap-server" | "schema-registry" | "url") && takes(id)
        });

        let flags = command.get_arguments().filter_map(|arg| {
            let id = arg.get_id().as_str();
            match arg.get_help_heading() {
                _ if arg.get_long().is_none() || !takes(id) => None,
                Some("Connection") if !connects && is_shared(id) => None,
                Some("Connection" | "General") => Some(arg.clone()),
                // The other headings tell the subcommands apart.
                _ => Some(arg.clone().help_heading(None::<&'static str>)),
            }
        });
        super::command(name, "").args(flags).hide(true)
    };

    let defined: Vec<Command> = subcommands.iter().map(define).collect();
    command.disable_help_subcommand(true).subcommands(defined)
}

impl Commands {
    /// Gives each subcommand its own help. `command` is the tool's complete definition.
    pub fn add_to(&self, command: Command) -> Command {
        let subcommands = self.commands.iter();
        let subcommands = subcommands.map(|own| (own.name, own.options.to_vec()));
        with_subcommands(command, &Vec::from_iter(subcommands), &[])
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        self.commands.iter().map(|command| command.name)
    }

    /// Defines the argument that selects the command.
    pub fn arg(&self) -> Arg {
        Arg::new("command")
            .value_name("COMMAND")
            .value_parser(PossibleValuesParser::new(self.names()))
            .help("Command to run")
    }

    /// Returns the subcommand. Fails unless there is exactly one and all options apply to it.
    pub fn chosen(&self, options: &Options) -> Result<&'static str, Usage> {
        self.chosen_with_operands(options, |_| 0)
    }

    /// Like [`Commands::chosen`], but a subcommand accepts `max_operands` positional arguments.
    pub fn chosen_with_operands(
        &self,
        options: &Options,
        max_operands: impl Fn(&'static str) -> usize,
    ) -> Result<&'static str, Usage> {
        let choices = || self.names().collect::<Vec<_>>().join(", ");
        let typed = match options.stray() {
            [] => {
                return Err(options.mistake(
                    "too few arguments",
                    format!("COMMAND is missing, one of {}", choices()),
                ));
            }
            [typed, ..] => typed,
        };

        let Some(command) = self.commands.iter().find(|command| command.name == typed) else {
            let near = suggest::closest(typed, self.names());
            let hint = near.map_or_else(
                || format!("choose one of {}", choices()),
                |near| format!("did you mean '{near}'?"),
            );
            return Err(Usage(format!("invalid choice: '{typed}'; {hint}")));
        };

        if let Some(words) = options
            .stray()
            .get(max_operands(command.name).saturating_add(1)..)
            && !words.is_empty()
        {
            return Err(Usage(format!(
                "unrecognized arguments: '{}'",
                words.join(" ")
            )));
        }

        let mut all_options = self.commands.iter().flat_map(|command| command.options);
        if let Some(option) =
            all_options.find(|option| options.has(option) && !command.options.contains(option))
        {
            return Err(Usage(format!("{} does not take --{option}", command.name)));
        }

        self.check_positions(options, command)?;
        Ok(command.name)
    }

    /// Returns Kafka's error for an option on the wrong side of the subcommand.
    fn check_positions(&self, options: &Options, command: &ToolCommand) -> Result<(), Usage> {
        let leads = |option: &&&str| options.leading.iter().any(|leading| leading == **option);
        let early = command.options.iter().find(leads);
        let late = self
            .shared
            .iter()
            .filter(|option| options.has(option))
            .find(|option| !leads(option));
        match early.or(late).filter(|_| options.in_kafkas_words) {
            Some(option) => Err(Usage(format!("unrecognized arguments: '--{option}'"))),
            None => Ok(()),
        }
    }
}

impl Options {
    /// Parses an integer option. `letter` is its short form for the error message, as in `/-i`.
    pub fn integer(&self, name: &str, letter: &str) -> Result<Option<i32>, Usage> {
        let Some(text) = self.last(name) else {
            return Ok(None);
        };
        text.parse().map(Some).map_err(|_| {
            let kafkas = format!(
                "argument --{name}{letter}: could not convert '{text}' to Integer (For input \
                 string: \"{text}\")"
            );
            self.mistake(kafkas, self.not_a_number(name, text).0)
        })
    }

    /// Rejects `--bootstrap-server` together with `--bootstrap-controller`.
    pub fn check_bootstrap_flags(&self) -> Result<(), Usage> {
        if !(self.has("bootstrap-server") && self.has("bootstrap-controller")) {
            return Ok(());
        }
        Err(self.mistake(
            "argument --bootstrap-controller: not allowed with argument --bootstrap-server",
            "--bootstrap-server and --bootstrap-controller cannot be used together",
        ))
    }
}
