//! Implements `-h`, `--help` and `--version`.

mod description;
mod layout;
mod page;

use std::ffi::{OsStr, OsString};
use std::io::Write;

use clap::{Arg, Command, ValueHint};

use crate::args::Options;
use crate::exit::{Exit, Usage};
use crate::session::Session;
use crate::{args, examples, terminal};
use layout::Layout;

pub use description::describe;
pub use page::Page;

/// The release of Apache Kafka whose flags and messages these tools copy.
pub const KAFKA_VERSION: &str = "4.3.0";
/// The git commit of the emulated Kafka release.
pub const KAFKA_COMMIT: &str = "a9ce3221537b8653";

/// Returns whether the arguments request the short help (`-h`) rather than the full one.
pub fn wants_summary(words: &[impl AsRef<OsStr>]) -> bool {
    let has = |flag: &str| words.iter().any(|word| word.as_ref() == flag);
    has("-h") && !has("--help")
}

/// Returns the subcommand that the arguments name, if any.
fn subcommand<'a>(command: &'a Command, words: &[impl AsRef<OsStr>]) -> Option<&'a Command> {
    // The servers have flags that only their own parsers can read.
    command.get_subcommands().next()?;

    let words = args::args_to_utf8(words.iter().map(|word| word.as_ref().to_owned())).ok()?;
    let options = Options::parse(command.clone(), &words, false).ok()?;
    command.find_subcommand(options.stray().first()?)
}

/// Prints the summary if `words` have `-h`, and otherwise the full help. It is that of the
/// subcommand if they name one.
pub fn help(
    session: &mut Session,
    command: Command,
    words: &[impl AsRef<OsStr>],
) -> anyhow::Result<Exit> {
    let program = session.program();
    let (command, page, program) = match subcommand(&command, words) {
        Some(subcommand) => {
            let name = subcommand.get_name();
            let page = Page::of_subcommand(&command, program, name);
            (subcommand, page, format!("{program} {name}"))
        }
        None => (&command, Page::new(&command, program), program.to_owned()),
    };

    let width = session.width().unwrap_or(80).min(args::HELP_COLUMNS);
    let layout = Layout {
        command,
        page: &page,
        program: &program,
        width,
        color: session.color(),
    };

    let text = if wants_summary(words) {
        layout.summary()
    } else {
        layout.full()
    };
    writeln!(session.out, "{text}")?;

    // In psql, mysql and redis-cli, `-h` takes a host.
    let mut from_flag = words
        .iter()
        .map(AsRef::as_ref)
        .skip_while(|word| *word != "-h");
    if from_flag
        .nth(1)
        .is_some_and(|next| !next.as_encoded_bytes().starts_with(b"-"))
    {
        session.out.flush()?;
        session.warn("-h takes no value and only prints the help; nothing else was done");
    }
    Ok(Exit::SUCCESS)
}

/// Prints the help of a Kafka tool in compatibility mode. Tools with jopt-simple print it on
/// standard error and fail. Tools with argparse4j print it on standard output, and `is_success`
/// says whether they succeed.
pub fn print_compat_help(
    session: &mut Session,
    command: Command,
    by_argparse: bool,
    is_success: bool,
) -> anyhow::Result<Exit> {
    // Clap would wrap the examples as prose, so they are printed separately.
    let width = session.width().unwrap_or(80).min(args::HELP_COLUMNS);
    let examples = command
        .get_after_help()
        .map(|text| format!("\n{}\n", examples::wrap_examples(&text.to_string(), width)))
        .unwrap_or_default();

    let mut command = command.after_help(None::<&'static str>);
    let text = command
        .clone()
        .bin_name(session.program().to_owned())
        .render_help();

    if !by_argparse {
        if let Some(about) = command.get_about() {
            writeln!(session.err, "{about}")?;
        }
        write!(session.err, "{}{examples}", command.render_help())?;
        return Ok(Exit::FAILURE);
    }

    if session.color() {
        let colored = terminal::mark_trusted(&text.ansi().to_string());
        write!(session.out, "{colored}{examples}")?;
    } else {
        write!(session.out, "{text}{examples}")?;
    }
    Ok(if is_success {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    })
}

/// Prints the Kafka version and, outside compatibility mode, ottla's version. `words` are the
/// arguments, which ask for it.
///
/// Beside other arguments, `-v` is an error: the user probably means `--verbose`, and the command
/// would succeed without running.
pub fn version(session: &mut Session, words: &[String]) -> anyhow::Result<Exit> {
    if words.len() > 1 {
        let may_mean_verbose = |word: &&String| {
            let name = word.trim_start_matches(|letter: char| !letter.is_alphanumeric());
            name != *word && name == "v"
        };
        if let Some(word) = words.iter().find(may_mean_verbose) {
            return Err(Usage(format!(
                "{word} cannot be used with other arguments; remove it, or write --verbose in a \
                 command that has that option"
            ))
            .into());
        }

        if !session.compat() {
            session
                .warn_unless_scripted("--version only prints the version; nothing else was done");
        }
    }

    version_with_commit(session, "")
}

/// Like [`version`], but appends the commit, if any, at the end so as not to break scripts.
pub fn version_with_commit(session: &mut Session, commit: &str) -> anyhow::Result<Exit> {
    if session.compat() {
        writeln!(session.out, "{KAFKA_VERSION}")?;
    } else {
        let label = if commit.is_empty() { "" } else { " commit " };
        writeln!(
            session.out,
            "{KAFKA_VERSION} (ottla {}){label}{commit}",
            env!("CARGO_PKG_VERSION")
        )?;
    }
    Ok(Exit::SUCCESS)
}

/// Parses the positional arguments of a command whose only option is `--help`, and checks their
/// count. Returns `None` if help was printed.
pub fn parse_operands<'a>(
    session: &mut Session,
    command: Command,
    words: &'a [OsString],
) -> anyhow::Result<Option<&'a [OsString]>> {
    if words
        .iter()
        .any(|word| ["-h", "--help", "-help"].iter().any(|help| word == help))
    {
        help(session, command, words)?;
        return Ok(None);
    }

    let wanted: Vec<&Arg> = command.get_positionals().collect();
    if let Some(option) = words
        .iter()
        .map(|word| word.to_string_lossy())
        .find(|word| word.starts_with('-'))
    {
        let is_for_directory = wanted
            .iter()
            .any(|arg| arg.get_value_hint() == ValueHint::DirPath);
        let hint = if is_for_directory {
            format!("; for a directory with that name, use './{option}'")
        } else {
            String::new()
        };
        return Err(Usage(format!("unknown option '{option}'{hint}")).into());
    }

    if let Some(missing) = wanted.get(words.len()).filter(|arg| arg.is_required_set()) {
        let name = missing
            .get_value_names()
            .and_then(|names| names.first())
            .map(ToString::to_string)
            .unwrap_or_default();
        let choices: Vec<String> = missing
            .get_possible_values()
            .iter()
            .map(|value| value.get_name().to_owned())
            .collect();
        let choices = if choices.is_empty() {
            String::new()
        } else {
            format!(", one of {}", choices.join(", "))
        };
        return Err(Usage(format!("{name} is missing{choices}")).into());
    }

    match words.get(wanted.len()) {
        Some(extra) => {
            Err(Usage(format!("unexpected argument '{}'", extra.to_string_lossy())).into())
        }
        None => Ok(Some(words)),
    }
}
