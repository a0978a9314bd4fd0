//! The arguments of the `kafka-*` tools. They are defined with clap and parsed by the rules of
//! Kafka's own parser (jopt-simple).
//!
//! Names, help texts, shell completions and man pages all come from the clap definitions. Before
//! clap parses a command line, `rewrite` turns each word into `--name=value`, because jopt-simple
//! has other rules than clap:
//! - `--topic t`, `--topic=t` and `-topic t` are the same; there are no one-letter flags;
//! - a flag that needs a value takes the next word, whatever that word looks like
//!   (`--shift-by -5`);
//! - a flag with an optional value (`--state`) takes the next word unless that begins with `-` and
//!   is not a number;
//! - words that belong to no flag are ignored (here: with a warning);
//! - a single-valued flag that is given twice is an error only when the tool reads its value.
//!
//! Beyond Kafka: `--execute=false` is rejected instead of read as `--execute`. The parser also
//! understands the flags of earlier Kafka releases (`legacy_flags`), and the dashes and quotes of
//! web pages (`pasted`). The short commands also have flags of one letter (`short_flags`). A flag
//! that a command accepts and does not use gets a notice (`ineffective`). In ottla's own commands,
//! a duration needs a unit (`durations`).

mod commands;
mod connection;
mod durations;
mod ineffective;
mod legacy_flags;
mod misplaced;
mod pasted;
mod rewrite;
mod short_flags;
mod unquoted;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};

use super::exit::Usage;
use super::secret_text::is_secret;
use ottla_wire::common::text::Encoding;
use rewrite::{RewrittenArgs, rewrite};

pub use commands::{Commands, ToolCommand, with_subcommands};
pub use connection::{CLIENT_PROPERTY, Connection, REGISTRY_FLAGS, called_through_ottla};
pub use durations::with_duration_unit;
pub use misplaced::suggest_option;
pub use rewrite::resolve_flag;

/// Defines a flag without a value.
pub fn flag(name: &'static str, help: &'static str) -> Arg {
    // Users may repeat the flag.
    Arg::new(name)
        .long(name)
        .action(ArgAction::SetTrue)
        .overrides_with(name)
        .help(help)
}

/// Defines a flag that needs a value. Repeated values are kept, for the caller to accept or reject.
pub fn value(name: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .action(ArgAction::Append)
        .num_args(1)
        .allow_hyphen_values(true)
        .value_name(value_name)
        .help(help)
}

pub fn optional_value(name: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    value(name, value_name, help)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("")
}

/// Defines a flag that takes one or more values up to the next flag, like argparse4j's
/// `nargs("+")`.
pub fn values(name: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    value(name, value_name, help)
        .num_args(1..)
        .require_equals(true)
}

/// Defines a flag that takes the name of a file.
pub fn file(name: &'static str, help: &'static str) -> Arg {
    value(name, "FILE", help).value_hint(ValueHint::FilePath)
}

/// Defines `--encoding` for the inputs that `of` names. The session keeps its value.
pub fn encoding(of: &str) -> Arg {
    let check = |label: &str| label.parse::<Encoding>().map(|_| label.to_owned());

    // The default also tells `Options::encoding` that the command has this flag.
    value("encoding", "ENCODING", "")
        .value_parser(check)
        .default_value("UTF-8")
        .hide_default_value(true)
        .help(format!("Text encoding of {of}"))
        .long_help(format!(
            "Text encoding of {of}, such as windows-1252 or shift_jis. A byte order mark takes \
             precedence [default: UTF-8]"
        ))
}

/// The maximum width of help text, because longer lines are hard to read.
pub(crate) const HELP_COLUMNS: usize = 110;

/// Defines a command without arguments. [`with_general_args`] completes the definition.
pub fn command(name: &'static str, about: &'static str) -> Command {
    Command::new(name)
        .about(about)
        .disable_help_flag(true)
        .disable_version_flag(true)
        .max_term_width(HELP_COLUMNS)
}

/// Adds the flags that every tool has. They come last in the help.
pub fn with_general_args(mut command: Command) -> Command {
    let has_any = |command: &Command, ids: &[&str]| {
        command
            .get_arguments()
            .any(|arg| ids.contains(&arg.get_id().as_str()))
    };

    let connects_to_brokers = has_any(&command, &["bootstrap-server", "broker-list"]);
    if connects_to_brokers {
        command = command.arg(connection::connect_to());
    }

    // Every tool that connects to a broker or registry also accepts `-X` and `--profile`.
    let connects = connects_to_brokers || has_any(&command, &["schema-registry"]);
    if connects && !has_any(&command, &["command-property"]) {
        command = command.arg(connection::client_property());
    }
    if connects {
        let help = "Use a saved connection. See 'ottla profile' [default: KAFKA_PROFILE, or the \
                    current profile]";
        command = command.arg(value("profile", "NAME", help).help_heading("Connection"));
    }

    // Skip tools where `--timeout` already exists or stands for `--timeout-ms`.
    let has_timeout = command
        .get_arguments()
        .filter_map(Arg::get_long)
        .any(|long| long.starts_with("timeout"));
    if !has_timeout {
        let timeout = if connects {
            wait_limit(
                "Timeout for connecting and for each request, such as 5s. The default is 60s in \
                 most tools",
            )
            .help_heading("Connection")
        } else {
            wait_limit("Ignored, because this command does not wait for a cluster")
                .help_heading("General")
        };
        command = command.arg(timeout);
    }

    if durations::is_own_command(&command) {
        command = command.mut_args(with_duration_unit);
    }

    command.next_help_heading("General").args([
        Arg::new("output")
            .long("output")
            .action(ArgAction::Append)
            .num_args(1)
            .value_name("FORMAT")
            .value_parser(["plain", "table", "json"])
            .help(
                "Output format. The default is table on a terminal, and otherwise plain, which \
                 matches Apache Kafka",
            )
            .env("KAFKA_OUTPUT")
            .hide_env_values(true),
        Arg::new("color")
            .long("color")
            .action(ArgAction::Append)
            .num_args(1)
            .value_name("WHEN")
            .value_parser(["auto", "always", "never"])
            .help("When to use color [default: auto]"),
        flag("yes", "Skip confirmation prompts"),
        flag("quiet", "Suppress progress and notices"),
        flag("help", "Print help (-h for a summary)"),
        flag(
            "version",
            "Print the compatible Kafka version and the ottla version",
        ),
    ])
}

/// Also accepts each unambiguous prefix of a flag, as argparse4j does for the Kafka tools that use
/// it. The general flags are left out, so that they make none of Kafka's prefixes ambiguous.
pub fn with_abbreviations(command: Command) -> Command {
    let is_general = |arg: &Arg| arg.get_help_heading() == Some("General");
    let names: Vec<(String, bool)> = command
        .get_arguments()
        .flat_map(|arg| rewrite::long_names(arg).map(|name| (name.to_owned(), is_general(arg))))
        .collect();

    command.mut_args(|arg| {
        let long = arg.get_long().filter(|_| !is_general(&arg));
        let long = long.unwrap_or_default().to_owned();
        let is_ambiguous = |prefix: &str| {
            names.iter().any(|(other, is_general)| {
                other == prefix || (!is_general && *other != long && other.starts_with(prefix))
            })
        };

        let prefixes = (1..long.len()).map(|length| &long[..length]);
        let unique = prefixes.filter(|prefix| *prefix != "h" && !is_ambiguous(prefix));
        arg.aliases(unique.map(str::to_owned))
    })
}

/// The clap id of the `--timeout` flag that ottla adds to tools that lack it in Kafka.
const TIMEOUT_ARG_ID: &str = "wait-limit";

/// Defines `--timeout` for a tool that does not have it in Kafka. The session keeps its value.
pub fn wait_limit(help: &'static str) -> Arg {
    value(TIMEOUT_ARG_ID, "MS", help).long("timeout")
}

/// Defines the flags for the cluster address and client credentials.
pub fn connection_args() -> [Arg; 2] {
    [
        value("bootstrap-server", "HOST:PORT,...", "Brokers to connect to")
            .help_heading("Connection")
            .long_help(
                "Brokers to connect to (also -b). Defaults to the first of: bootstrap.servers in \
                 the --command-config file, --profile, KAFKA_BOOTSTRAP_SERVERS, the current \
                 profile. 'ottla' commands fall back to localhost:9092, and use port 9092 for a \
                 host without a port",
            )
            .value_hint(ValueHint::Other),
        file(
            "command-config",
            "Client properties file. Use it for TLS, SASL and timeout settings",
        )
        .help_heading("Connection"),
    ]
}

/// Defines `--bootstrap-controller`, the alternative to `--bootstrap-server`.
pub fn bootstrap_controller() -> Arg {
    value(
        "bootstrap-controller",
        "HOST:PORT,...",
        "Connect to controllers instead of brokers",
    )
    .help_heading("Connection")
    .value_hint(ValueHint::Other)
}

/// Defines a tool's deprecated name for `--command-config`. It still works and prints a notice.
pub fn deprecated_config_arg(long: &'static str) -> Arg {
    file(
        FORMER_COMMAND_CONFIG,
        "Deprecated alias for --command-config",
    )
    .long(long)
    .hide(true)
}

/// The clap id of [`deprecated_config_arg`], whatever its name on the command line.
pub const FORMER_COMMAND_CONFIG: &str = "former-command-config";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Arity {
    Nothing,
    Optional,
    Value,
    Values,
}

fn arity(arg: &Arg) -> Arity {
    match arg.get_num_args() {
        _ if !arg.get_action().takes_values() => Arity::Nothing,
        Some(range) if range.min_values() == 0 => Arity::Optional,
        Some(range) if range.max_values() > 1 => Arity::Values,
        _ => Arity::Value,
    }
}

/// Joins names for a sentence: `a, b or c`.
pub fn join_names(names: impl IntoIterator<Item = impl Into<String>>, last: &str) -> String {
    let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
    match names.pop() {
        Some(name) if names.is_empty() => name,
        Some(name) => format!("{} {last} {name}", names.join(", ")),
        None => String::new(),
    }
}

/// Returns the definitions of all tools except the one with this name.
pub type OtherTools = fn(&str) -> Vec<Command>;

/// The parsed arguments of one invocation.
#[derive(Clone, Debug)]
pub struct Options {
    matches: ArgMatches,
    stray: Vec<String>,
    /// The non-option arguments that follow a flag, each with that flag's index in `given`.
    stray_after: Vec<(usize, String)>,
    /// The flags before the first non-option argument.
    leading: Vec<String>,
    notices: Vec<String>,
    /// Maps clap ids to long flag names, where they differ.
    longs: BTreeMap<String, String>,
    in_kafkas_words: bool,
    typed: Vec<String>,
    /// The flags as `--name` and `--name=value`, in the order in which they were given.
    given: Vec<String>,
    is_short: bool,
    connection: OnceLock<Connection>,
}

impl Options {
    /// Parses the arguments after the tool's name. `strict` uses only Kafka's rules and messages.
    pub fn parse(command: Command, args: &[String], strict: bool) -> Result<Options, Usage> {
        let options = Options::parse_among(|_| Vec::new(), command, args, strict)?;
        if strict {
            return Ok(options);
        }
        options.check_property_names()
    }

    /// Like [`Options::parse`], but the error for an unknown option names other tools that have it.
    pub fn parse_among(
        other_tools: OtherTools,
        command: Command,
        args: &[String],
        strict: bool,
    ) -> Result<Options, Usage> {
        let mut rewritten = rewrite(&command, args, strict, other_tools)?;
        if !strict {
            connection::expand(&command, &mut rewritten.words);
        }

        Options::from_rewritten(command, rewritten, args, strict)?.check_mappings()
    }

    /// Translates an `ottla` subcommand's options into the underlying Kafka tool's. `words` are
    /// `--name` and `--name=value` arguments, used verbatim.
    pub fn to_tool_options(&self, command: Command, words: Vec<String>) -> Result<Options, Usage> {
        let rewritten = RewrittenArgs {
            words,
            notices: self.notices.clone(),
            ..RewrittenArgs::default()
        };
        Ok(Options {
            is_short: true,
            ..Options::from_rewritten(command, rewritten, &self.typed, false)?
        })
    }

    /// Returns whether the user has typed a short command, such as `ottla consume orders`.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Returns the flags as `--name` and `--name=value`, in the order in which they were given.
    pub fn given(&self) -> &[String] {
        &self.given
    }

    /// Parses the normalized arguments with clap. `args` is the original command line, and `strict`
    /// selects Kafka's error messages.
    fn from_rewritten(
        command: Command,
        mut rewritten: RewrittenArgs,
        args: &[String],
        strict: bool,
    ) -> Result<Options, Usage> {
        if !strict {
            ineffective::add_notices(command.get_name(), &mut rewritten);
        }

        let longs = command
            .get_arguments()
            .filter_map(|arg| Some((arg.get_id().to_string(), arg.get_long()?.to_owned())))
            .filter(|(id, long)| id != long)
            .collect();

        let flag_name = |word: &String| {
            let name = word.trim_start_matches('-').split('=').next();
            name.unwrap_or_default().to_owned()
        };
        let leading = rewritten
            .words
            .iter()
            .take(rewritten.before_stray)
            .map(flag_name)
            .collect();

        let given = rewritten.words.clone();
        let program = command.get_name().to_owned();
        let matches = command
            .try_get_matches_from(std::iter::once(program).chain(rewritten.words))
            .map_err(|error| to_usage_error(&error, strict))?;

        Ok(Options {
            matches,
            stray: rewritten.stray,
            stray_after: rewritten.stray_after,
            leading,
            notices: rewritten.notices,
            longs,
            in_kafkas_words: strict,
            typed: args.to_vec(),
            given,
            is_short: false,
            connection: OnceLock::new(),
        })
    }

    /// Selects Kafka's error messages or ours.
    pub fn with_kafka_errors(mut self, in_kafkas_words: bool) -> Options {
        self.in_kafkas_words = in_kafkas_words;
        self.connection = OnceLock::new();
        self
    }

    pub fn uses_kafka_errors(&self) -> bool {
        self.in_kafkas_words
    }

    /// Returns the original command-line arguments.
    pub fn typed(&self) -> &[String] {
        &self.typed
    }

    /// Returns the name and value of every occurrence of these flags, in command-line order.
    pub fn occurrences(&self, names: &[&str]) -> Vec<(&str, &str)> {
        let words = self.given.iter().map(|word| word.trim_start_matches('-'));
        words
            .map(|word| word.split_once('=').unwrap_or((word, "")))
            .filter(|(name, _)| names.contains(name))
            .collect()
    }

    /// Returns the non-option arguments.
    pub fn stray(&self) -> &[String] {
        &self.stray
    }

    /// Returns notices about reinterpreted flags, such as renamed ones.
    pub fn notices(&self) -> &[String] {
        &self.notices
    }

    /// Returns a usage error with Kafka's message in compatibility mode, and otherwise with ours.
    pub fn mistake(&self, kafkas: impl Into<String>, ours: impl Into<String>) -> Usage {
        Usage(if self.in_kafkas_words {
            kafkas.into()
        } else {
            ours.into()
        })
    }

    /// Returns the single value of a flag, or `None` if this tool does not define the flag.
    pub fn value_if_defined(&self, name: &str) -> Result<Option<&str>, Usage> {
        if self.matches.try_contains_id(name).is_ok() {
            self.value(name)
        } else {
            Ok(None)
        }
    }

    /// Returns all values of a flag, or none if this tool does not define the flag.
    pub(crate) fn values_if_defined(&self, name: &str) -> Vec<&str> {
        if self.matches.try_contains_id(name).is_ok() {
            self.values(name)
        } else {
            Vec::new()
        }
    }

    /// Returns the name that users type for the flag `id`.
    pub fn long_name<'a>(&'a self, id: &'a str) -> &'a str {
        self.longs.get(id).map_or(id, String::as_str)
    }

    /// Returns whether the flag was given on the command line.
    pub fn has(&self, name: &str) -> bool {
        self.matches.value_source(name) == Some(ValueSource::CommandLine)
    }

    /// Returns all values of a flag in order. An omitted optional value is an empty string.
    pub fn values(&self, name: &str) -> Vec<&str> {
        self.matches
            .get_many::<String>(name)
            .map(|values| values.map(String::as_str).collect())
            .unwrap_or_default()
    }

    /// Returns the single value of a flag.
    pub fn value(&self, name: &str) -> Result<Option<&str>, Usage> {
        match self.values(name)[..] {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            // The usual message would show the values, which are secrets here.
            _ if (is_secret(name) || name == "schema-registry-user") && !self.in_kafkas_words => {
                Err(Usage(format!("--{name} takes one value")))
            }
            [first, second, ..] => Err(self.mistake(
                format!("Found multiple arguments for option {name}, but you asked for only one"),
                format!("--{name} takes one value, but was given '{first}' and '{second}'"),
            )),
        }
    }

    /// Returns the single value of a flag as a number.
    pub fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Usage> {
        self.value(name)?
            .map(|value| value.parse().map_err(|_| self.not_a_number(name, value)))
            .transpose()
    }

    /// Builds the usage error for an invalid numeric value.
    pub fn not_a_number(&self, name: &str, value: &str) -> Usage {
        let ours = match value.parse::<i128>() {
            Ok(_) => format!("--{name} {value} is out of range"),
            Err(_) => format!("--{name} takes a number, not '{value}'"),
        };
        self.mistake(
            format!("Cannot parse argument '{value}' of option {name}"),
            ours,
        )
    }

    /// Returns the value of `--profile`, which only tools that connect to a cluster have.
    pub fn profile(&self) -> Option<&str> {
        self.last_if_defined("profile")
    }

    /// Returns the value of `--encoding`, which only commands that read text files have.
    pub fn encoding(&self) -> Encoding {
        self.last_if_defined("encoding")
            .and_then(|label| label.parse().ok())
            .unwrap_or_default()
    }

    /// Returns the last value of a flag, or `None` if this tool does not define the flag.
    fn last_if_defined(&self, id: &str) -> Option<&str> {
        let mut values = self.matches.try_get_many::<String>(id).ok()??;
        values.next_back().map(String::as_str)
    }

    /// Returns the `--timeout` value (see [`wait_limit`]).
    pub fn wait_limit(&self) -> Result<Option<Duration>, Usage> {
        let Some(text) = self.last_if_defined(TIMEOUT_ARG_ID) else {
            return Ok(None);
        };

        let millis: u64 = text.parse().map_err(|_| {
            Usage(format!(
                "--timeout takes a duration such as 5s, or milliseconds, not '{text}'"
            ))
        })?;
        Ok(Some(Duration::from_millis(millis)))
    }

    /// Returns the last value of a repeatable flag with fixed choices (`--output`, `--color`).
    pub fn last(&self, name: &str) -> Option<&str> {
        self.values(name).last().copied()
    }

    /// Returns an error if `used` was given together with one of `others`.
    pub fn conflict(&self, used: &str, others: &[&str]) -> Result<(), Usage> {
        let other = others
            .iter()
            .find(|other| self.has(used) && self.has(other))
            .map(|other| self.long_name(other));
        let used = self.long_name(used);
        match other {
            Some(other) => Err(self.mistake(
                format!("Option \"[{used}]\" can't be used with option \"[{other}]\""),
                format!("--{used} and --{other} cannot be used together"),
            )),
            None => Ok(()),
        }
    }

    /// Returns an error if `name` was not given.
    pub fn require(&self, name: &str) -> Result<(), Usage> {
        if self.has(name) {
            return Ok(());
        }

        // The user typed the name without its flag, as in `kafka-topics --describe orders`.
        let meant = match &self.stray[..] {
            [word] => format!("; did you mean --{name} {word}?"),
            _ => String::new(),
        };
        Err(self.mistake(
            format!("Missing required argument \"[{name}]\""),
            format!("--{name} is missing{meant}"),
        ))
    }

    /// Returns an error if `name` was given without any of `with`.
    pub fn require_used_with(&self, name: &str, with: &[&str]) -> Result<(), Usage> {
        if self.has(name) && !with.iter().any(|other| self.has(other)) {
            let name = self.long_name(name);
            let with = join_names(with.iter().map(|other| format!("--{other}")), "or");
            return Err(self.mistake(
                format!(
                    "Option(s) [{name}] are unavailable given other options on the command line"
                ),
                format!("--{name} works only with {with}"),
            ));
        }
        Ok(())
    }
}

/// Turns clap's message into one line in the style of our other messages.
fn to_usage_error(error: &clap::Error, strict: bool) -> Usage {
    use clap::error::{ContextKind, ContextValue};

    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };

    if error.kind() != clap::error::ErrorKind::InvalidValue {
        let rendered = error.render().to_string();
        let first = rendered.lines().next().unwrap_or_default();
        return Usage(first.trim_start_matches("error: ").to_owned());
    }

    let option = text(ContextKind::InvalidArg);
    let option = option
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .trim_start_matches('-');
    let value = text(ContextKind::InvalidValue);
    if strict {
        return Usage(format!(
            "Cannot parse argument '{value}' of option {option}"
        ));
    }

    let valid = match error.get(ContextKind::ValidValue) {
        Some(ContextValue::Strings(valid)) => join_names(valid.iter().cloned(), "or"),
        _ => String::new(),
    };
    Usage(format!("--{option} takes {valid}, not '{value}'"))
}

/// Converts command-line arguments to strings. Kafka's names and patterns are always UTF-8.
pub fn args_to_utf8(args: impl IntoIterator<Item = OsString>) -> Result<Vec<String>, Usage> {
    args.into_iter()
        .map(|arg| {
            arg.into_string()
                .map_err(|arg| Usage(format!("{} is not UTF-8", arg.to_string_lossy())))
        })
        .collect()
}

#[cfg(test)]
mod tests;
