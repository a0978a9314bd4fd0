//! The definition of a short command, from which its clap definition is built.

use clap::builder::StyledStr;
use clap::{Arg, Command};
use ottla_cli::args::with_duration_unit;
use ottla_cli::exit::Usage;
use ottla_cli::tool::Tool;

use super::short_args::ShortArgs;

/// A short command, such as `ottla topics create` or `ottla consume`.
pub(crate) struct ShortCommand {
    /// The word after `ottla`, followed by its aliases.
    pub(crate) nouns: &'static [&'static str],
    /// The verb and its aliases, or empty if there is none. A noun's first verb is its default.
    pub(crate) verbs: &'static [&'static str],
    pub(crate) about: &'static str,
    /// The positional arguments, in order.
    pub(crate) operands: &'static [Operand],
    /// The underlying Kafka tool.
    pub(crate) tool: &'static Tool,
    /// The tool's action flag that corresponds to the verb.
    pub(super) action: Option<&'static str>,
    /// The tool's flags that apply to this verb.
    pub(super) flags: Flags,
    /// Flags that the tool does not have, or that are defined differently here.
    pub(super) own_flags: fn() -> Vec<Arg>,
    /// One-letter flags, in addition to [`SHORT_FLAGS`].
    pub(super) letters: &'static [(char, &'static str)],
    /// Example arguments, each with the equivalent arguments of Kafka's tool, if any.
    pub(super) examples: &'static [(&'static str, &'static str)],
    /// Translates the operands and `own_flags` into the underlying tool's flags.
    pub(super) translate: fn(&mut ShortArgs) -> Result<(), Usage>,
}

/// A positional argument.
pub(crate) struct Operand {
    pub(crate) names: OperandKind,
    /// The usage text: bracketed if optional, with `...` if repeatable.
    pub(crate) usage: &'static str,
    pub(crate) help: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperandKind {
    Topic,
    /// A topic that does not exist yet.
    NewTopic,
    File,
    Group,
    /// A flag of [`ottla_admin_tools::configs::TYPE_FLAGS`] without its dashes. No entity follows a
    /// type that ends in `-defaults`.
    EntityType,
    /// An entity name, of the type given by the previous operand.
    Entity,
    /// A config name for the selected entity.
    Config,
    /// A `NAME=VALUE` config for the selected entity.
    NewConfig,
    /// A user, or a principal such as `User:alice`.
    Principal,
    /// Comma-separated ACL operations, or `produce` or `consume`.
    Operations,
    /// A type of resource and then its name, as in `topic orders`. `cluster` has no name.
    Resource,
}

/// Selects a tool's flags by id or by help heading.
pub(super) enum Flags {
    /// Only these flags, plus the connection and output flags.
    Only(&'static [&'static str]),
    /// Like `Only`, without some of the flags under the named headings. A new flag under one of
    /// them needs no change here.
    Except {
        names: &'static [&'static str],
        except: &'static [&'static str],
    },
    All,
}

/// The default short flags, used if the tool has the long flag and the letter is still free.
const SHORT_FLAGS: [(char, &str); 9] = [
    ('b', "bootstrap-server"),
    ('X', "command-property"),
    ('X', ottla_cli::args::CLIENT_PROPERTY),
    ('t', "topic"),
    ('g', "group"),
    ('o', "output"),
    ('y', "yes"),
    ('q', "quiet"),
    ('h', "help"),
];

/// The flags that work in a short command but that its help omits, because `-X`, `--format` and
/// `--input` do the same.
const UNLISTED_FLAGS: [&str; 17] = [
    "batch-size",
    "enable-systest-events",
    "formatter",
    "formatter-config",
    "formatter-property",
    "line-reader",
    "max-block-ms",
    "max-memory-bytes",
    "message-send-max-retries",
    "metadata-expiry-ms",
    "reader-config",
    "reader-property",
    "request-required-acks",
    "request-timeout-ms",
    "retry-backoff-ms",
    "socket-buffer-size",
    "sync",
];

impl ShortCommand {
    /// Returns the words after `ottla`, such as `topics create`.
    pub(crate) fn name(&self) -> String {
        match self.verbs.first() {
            Some(verb) => format!("{} {verb}", self.nouns[0]),
            None => self.nouns[0].to_owned(),
        }
    }

    /// Returns the command with its operands, such as `ottla topics create TOPIC...`.
    pub(super) fn usage(&self) -> String {
        self.operands
            .iter()
            .fold(format!("ottla {}", self.name()), |usage, operand| {
                format!("{usage} {}", operand.usage)
            })
    }

    /// Returns whether one of the tool's flags applies to this command.
    pub(super) fn takes(&self, arg: &Arg) -> bool {
        let (names, except) = match self.flags {
            Flags::Only(names) => (names, &[][..]),
            Flags::Except { names, except } => (names, except),
            Flags::All => return true,
        };

        let is_named = |name: &&str| arg.get_id() == *name || arg.get_help_heading() == Some(*name);
        names.iter().chain(&["Connection", "General"]).any(is_named) && !except.iter().any(is_named)
    }

    /// Returns whether a flag is one of this command's own, or one of the tool's that applies.
    pub(crate) fn accepts(&self, arg: &Arg) -> bool {
        let is_own = |own: &Arg| own.get_id() == arg.get_id();
        self.takes(arg) || (self.own_flags)().iter().any(is_own)
    }

    /// Builds the clap command. Inapplicable flags are hidden, not removed, for better errors.
    pub(crate) fn command(&self) -> Command {
        let tool = (self.tool.command)();
        let own_flags = (self.own_flags)();

        let operands = self.operands.iter().map(|operand| {
            let name = operand.usage.trim_matches(['[', ']', '.']);
            let arg = Arg::new(format!("{:?}", operand.names))
                .value_name(name)
                .help(operand.help);
            if operand.usage.ends_with("...") {
                arg.num_args(1..)
            } else {
                arg
            }
        });

        let mut inherited: Vec<Arg> = tool
            .get_arguments()
            .filter(|arg| own_flags.iter().all(|own| own.get_id() != arg.get_id()))
            .map(|arg| {
                let is_unlisted = UNLISTED_FLAGS.contains(&arg.get_id().as_str());
                arg.clone()
                    .hide(arg.is_hide_set() || is_unlisted || !self.takes(arg))
            })
            .collect();
        // List the command-specific flags first in the help.
        inherited
            .sort_by_key(|arg| matches!(arg.get_help_heading(), Some("Connection" | "General")));

        // Give each flag its one-letter form, and a help text that fits the short command.
        let flags = own_flags.into_iter().chain(inherited).map(|arg| {
            let defaults = SHORT_FLAGS
                .iter()
                .filter(|(letter, _)| self.letters.iter().all(|(taken, _)| taken != letter));
            let letter = self
                .letters
                .iter()
                .chain(defaults)
                .find(|(_, id)| arg.get_id() == *id)
                .map(|(letter, _)| *letter);

            match arg.get_id().as_str() {
                "bootstrap-server" => arg
                    .short(letter)
                    .help(BOOTSTRAP_HELP)
                    .long_help(BOOTSTRAP_HELP),
                "timeout" if self.nouns == ["produce"] => arg
                    .help("How long to wait for the cluster, such as 5s [default: 60s]")
                    .long_help(None::<&str>)
                    .help_heading("Connection"),
                "dry-run" if self.nouns != ["produce"] => arg
                    .help("Preview the changes without applying them")
                    .long_help(None::<&str>),
                _ => strip_action_prefix(arg).short(letter),
            }
        });

        ottla_cli::args::command("", self.about)
            .name(format!("ottla {}", self.name()))
            .override_usage(format!("{} [OPTIONS]", self.usage()))
            .args(operands)
            .args(flags.map(with_duration_unit))
            .after_help(self.examples_in_both_forms())
    }

    fn examples_in_both_forms(&self) -> String {
        let pair = |(short, long): &(&str, &str)| {
            if long.is_empty() {
                return format!("\n  ottla {} {short}", self.name());
            }
            format!(
                "\n  ottla {} {short}\n  {} --bootstrap-server localhost:9092 {long}",
                self.name(),
                self.tool.name
            )
        };

        let has_pairs = self.examples.iter().any(|(_, long)| !long.is_empty());
        let heading = if has_pairs {
            "Examples, each followed by the equivalent Kafka command:"
        } else {
            "Examples:"
        };
        heading.to_owned() + &self.examples.iter().map(pair).collect::<String>()
    }
}

/// Builds the help page that lists a noun's verbs, as in `ottla topics -h`.
pub(super) fn verbs_overview(shorts: &[&ShortCommand]) -> Command {
    let noun = shorts[0].nouns[0];
    let verbs: String = shorts
        .iter()
        .map(|short| format!("\n  {}  {}", short.verbs[0], short.about))
        .collect();
    let examples: String = shorts
        .iter()
        .filter_map(|short| {
            let (example, _) = short.examples.first()?;
            Some(format!("\n  ottla {} {example}", short.name()))
        })
        .collect();

    Command::new("verbs")
        .about(format!(
            "Manage {}. Run 'ottla {noun} COMMAND -h' for help on a command.",
            noun.replace("acls", "ACLs")
        ))
        .override_usage(format!("ottla {noun} COMMAND [OPTIONS]"))
        .after_help(format!("Commands:{verbs}\n\nExamples:{examples}"))
}

const BOOTSTRAP_HELP: &str = "Brokers to connect to. Defaults to those from --command-config, a \
                              profile or KAFKA_BOOTSTRAP_SERVERS, or else to localhost:9092";

/// Strips a prefix like "With --create: " from a flag's help, because the verb implies it.
fn strip_action_prefix(arg: Arg) -> Arg {
    const ACTIONS: [&str; 5] = [
        "With --alter",
        "With --create",
        "With --describe",
        "With --list",
        "With --reset-offsets",
    ];

    let shortened = |help: &StyledStr| {
        let text = help.to_string();
        let names_action = ACTIONS.iter().any(|action| text.starts_with(action));
        match text.split_once(": ") {
            Some((_, rest)) if names_action => {
                let mut letters = rest.chars();
                let first = letters.next().map(|first| first.to_ascii_uppercase());
                first.into_iter().chain(letters).collect()
            }
            _ => text,
        }
    };

    let help = arg.get_help().map(shortened).unwrap_or_default();
    let long_help = arg.get_long_help().map_or_else(|| help.clone(), shortened);
    arg.long_help(long_help).help(help)
}
