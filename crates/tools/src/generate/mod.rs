//! Generates shell completions and man pages from the same clap definitions that parse the
//! arguments.
//!
//! Each shell has one script for all programs. The scripts contain every flag, so that completing a
//! flag runs no program. To complete the names of topics and groups, they call `ottla complete`
//! ([`super::names`]). Invariant: the committed files under `completions/` and `man/` are what
//! [`files`] returns; a test compares them. Invariant: a script never expands a name, and inserts it
//! quoted.

mod bash;
mod fish;
mod man;
mod powershell;
mod zsh;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use clap::{Arg, Command, ValueHint};

use super::exit::{Exit, Usage};
use super::session::Session;
use super::{OwnCommand, TOOLS};

/// The values that can follow a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Values {
    /// The flag takes no value.
    None,
    /// Any text, which cannot be completed.
    Free,
    Choice(Vec<String>),
    Files,
    Directories,
    /// Names, most of which only the cluster knows. The text is the argument for `ottla complete`.
    Names(&'static str),
    /// `NAME=VALUE`, after which no blank is inserted. The text is the argument for
    /// `ottla complete`.
    Properties(&'static str),
}

struct Flag {
    long: String,
    help: String,
    value_name: String,
    values: Values,
    /// Whether the value is optional.
    optional: bool,
}

/// A program, or a command of `ottla`.
struct Program {
    /// For example `kafka-topics`. It is empty if there is only a command of `ottla`.
    name: String,
    /// For example `topics`.
    noun: String,
    about: String,
    flags: Vec<Flag>,
    /// What the arguments without a flag can be.
    operand: Values,
}

impl Program {
    /// Returns a valid name for a shell function.
    fn function(&self) -> String {
        format!("_ottla_{}", self.noun.replace('-', "_"))
    }
}

fn values_of(arg: &Arg) -> Values {
    if !arg.get_action().takes_values() {
        return Values::None;
    }
    let choices: Vec<String> = arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    match (arg.get_id().as_str(), arg.get_value_hint()) {
        ("action", _) if arg.is_positional() => Values::Names("profile-operands"),
        ("schemas-action", _) => Values::Names("schemas-operands"),
        _ if !choices.is_empty() => Values::Choice(choices),
        ("profile", _) => Values::Names("profiles"),
        ("formatter-property", _) => Values::Properties("formatter-properties"),
        ("reader-property", _) => Values::Properties("reader-properties"),
        ("topic" | "topic-list" | "input-topic" | "input-topics" | "internal-topics" | "delete-internal-topic", _) => {
            Values::Names("topics")
        }
        ("group" | "application-id", _) => Values::Names("groups"),
        ("subject", _) => Values::Names("subjects"),
        ("user", _) => Values::Names("users"),
        ("broker" | "broker-logger" | "can-stop", _) => Values::Names("brokers"),
        ("client-metrics", _) => Values::Names("client-metrics"),
        ("entity-name", _) => Values::Names("entities"),
        ("delete-config", _) => Values::Names("configs"),
        ("add-config" | "append-config" | "subtract-config", _) => Values::Properties("new-configs"),
        ("group-type", _) => Values::Choice(["classic", "consumer", "share", "streams"].map(str::to_owned).into()),
        ("compression-codec", _) => Values::Choice(["none", "gzip", "snappy", "lz4", "zstd"].map(str::to_owned).into()),
        ("state", _) => Values::Choice(["Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Dead"].map(str::to_owned).into()),
        ("type", _) => Values::Choice(["classic", "consumer"].map(str::to_owned).into()),
        ("request-required-acks" | "producer-acks", _) => Values::Choice(["all", "1"].map(str::to_owned).into()),
        ("election-type", _) => Values::Choice(["preferred", "unclean"].map(str::to_owned).into()),
        ("operation", _) => Values::Choice(super::acls::operation_names()),
        ("resource-pattern-type", _) => Values::Choice(["literal", "prefixed", "any", "match"].map(str::to_owned).into()),
        ("config", ValueHint::Unknown) => Values::Properties("topic-configs"),
        (_, ValueHint::FilePath) => Values::Files,
        (_, ValueHint::DirPath) => Values::Directories,
        _ => Values::Free,
    }
}

fn program(name: &str, noun: &str, command: &Command) -> Program {
    let flag = |arg: &Arg| {
        Some(Flag {
            long: arg.get_long()?.to_owned(),
            help: arg.get_help().map(ToString::to_string).unwrap_or_default(),
            value_name: arg.get_value_names().and_then(|names| names.first()).map(ToString::to_string).unwrap_or_default(),
            values: values_of(arg),
            optional: arg.get_num_args().is_some_and(|range| range.min_values() == 0 && range.max_values() > 0),
        })
    };
    let mut flags: Vec<Flag> = command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(flag).collect();
    flags.sort_by(|a, b| a.long.cmp(&b.long));
    Program {
        name: name.to_owned(),
        noun: noun.to_owned(),
        about: command.get_about().map(ToString::to_string).unwrap_or_default(),
        flags,
        operand: command.get_positionals().next().map_or(Values::None, values_of),
    }
}

fn programs(own: &[OwnCommand]) -> Vec<Program> {
    let tools = TOOLS.iter().map(|tool| program(tool.name, tool.noun(), &(tool.command)()));
    let own = own.iter().map(|own| {
        let command = (own.command)();
        program("", command.get_name(), &command)
    });
    let mut programs: Vec<Program> = tools.chain(own).collect();
    programs.sort_by(|a, b| a.noun.cmp(&b.noun));
    programs
}

const HEAD: &str = "Completions for ottla and for Kafka's tools. Made by `ottla generate`, from the tools' own definitions.";

/// Returns the script for a shell, or `None` if the shell is not supported.
fn script(shell: &str, programs: &[Program]) -> Option<String> {
    match shell {
        "bash" => Some(bash::script(programs)),
        "zsh" => Some(zsh::script(programs)),
        "fish" => Some(fish::script(programs)),
        "powershell" => Some(powershell::script(programs)),
        _ => None,
    }
}

/// Returns the path and the contents of every file.
fn files(own: &[OwnCommand]) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let programs = programs(own);
    let mut files = vec![
        ("completions/ottla.bash".to_owned(), bash::script(&programs).into_bytes()),
        ("completions/_ottla".to_owned(), zsh::script(&programs).into_bytes()),
        ("completions/ottla.fish".to_owned(), fish::script(&programs).into_bytes()),
        ("completions/_ottla.ps1".to_owned(), powershell::script(&programs).into_bytes()),
        ("man/ottla.1".to_owned(), man::overview(&programs)?),
    ];
    for tool in TOOLS {
        files.push((format!("man/{}.1", tool.name), man::tool_page(tool.name, (tool.command)())?));
    }
    for own in own {
        let command = (own.command)();
        files.push((format!("man/ottla-{}.1", command.get_name()), man::page(command)?));
    }
    Ok(files)
}

/// Defines the arguments of `ottla generate`. Only developers of this program need it.
pub(super) fn command() -> Command {
    Command::new("generate")
        .about("Write the completions and man pages that packages ship")
        .hide(true)
        .arg(Arg::new("dir").required(true).value_name("DIR").value_hint(ValueHint::DirPath).help("Where completions/ and man/ go"))
}

/// Runs `ottla generate DIR`, which writes `DIR/completions` and `DIR/man`.
pub(super) fn run(session: &mut Session, words: &[OsString], own: &[OwnCommand]) -> anyhow::Result<Exit> {
    let Some(words) = super::operands(session, command(), words)? else { return Ok(Exit::SUCCESS) };
    for (path, content) in files(own)? {
        let path = Path::new(&words[0]).join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        }
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        writeln!(session.out, "{}", path.display())?;
    }
    Ok(Exit::SUCCESS)
}

pub(super) fn completion_command() -> Command {
    Command::new("completion")
        .about("Print the script that completes commands in a shell")
        .arg(Arg::new("shell").required(true).value_name("SHELL").value_parser(["bash", "zsh", "fish", "powershell"]))
        .after_help(
            "Examples:\n  \
             echo 'source <(ottla completion bash)' >> ~/.bashrc\n  \
             echo 'source <(ottla completion zsh)' >> ~/.zshrc\n  \
             mkdir -p ~/.config/fish/conf.d\n  \
             ottla completion fish > ~/.config/fish/conf.d/ottla.fish\n\n\
             In zsh the line must come after compinit.",
        )
}

/// Runs `ottla completion SHELL`, which prints the script.
pub(super) fn completion(session: &mut Session, words: &[OsString], own: &[OwnCommand]) -> anyhow::Result<Exit> {
    let Some(words) = super::operands(session, completion_command(), words)? else { return Ok(Exit::SUCCESS) };
    let shell = words[0].to_string_lossy();
    let unknown = || Usage(format!("unknown shell '{shell}'; there are scripts for bash, zsh, fish and powershell"));
    session.out.write_all(script(&shell, &programs(own)).ok_or_else(unknown)?.as_bytes())?;
    Ok(Exit::SUCCESS)
}
