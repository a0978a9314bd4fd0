//! Parses a tool's arguments, handles `--help` and `--version`, and runs it.

use std::ffi::OsString;
use std::io::{self, Write};

use clap::Command;
use clap::error::ErrorKind;
use ottla_cli::args::{self, Options};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::{
    KAFKA_COMMIT, KAFKA_VERSION, Page, help, print_compat_help, version, wants_summary,
};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

use crate::other_tools;

/// Handles `--help` and `--version`, or runs the tool. `after_help` prints the help footer.
pub(crate) fn parse_and_run(
    tool: &Tool,
    session: &mut Session,
    words: Vec<OsString>,
    after_help: fn(&mut Session, &Tool) -> io::Result<()>,
) -> anyhow::Result<Exit> {
    let command = (tool.command)();
    let words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);
    let takes_words = command.get_positionals().next().is_some();
    let by_argparse = !matches!(tool.parser, Parser::Jopt | Parser::JoptWithRequired);
    let mut definition = command.clone();
    if session.program().starts_with("ottla ") && !session.compat() {
        session.default_to_local_broker();
        definition = args::called_through_ottla(definition);
    }
    let parsed = Options::parse_among(
        other_tools,
        definition,
        &words,
        session.compat() && !by_argparse,
    );
    // Kafka's `kafka-get-offsets` catches its own argument parsing errors.
    let is_caught = session.compat() && tool.name == "kafka-get-offsets";
    let parsed = parsed.map_err(|usage| {
        if is_caught {
            Usage(format!("Error occurred: {usage}"))
        } else {
            usage
        }
    });
    let options = parsed?.with_kafka_errors(session.compat());
    session.choose(&options);
    let asks_nothing = words.is_empty()
        && !(by_argparse && takes_words)
        && tool.parser != Parser::JoptWithRequired;
    if options.has("help") || (session.compat() && asks_nothing) {
        let is_success =
            (takes_words || words.is_empty()) && tool.parser != Parser::Argparse4jOrFail;
        if session.compat() {
            return print_compat_help(session, command, by_argparse, is_success);
        }
        let exit = help(session, command, &words)?;
        if !wants_summary(&words) {
            after_help(session, tool)?;
        }
        return Ok(exit);
    }
    if options.has("version") {
        // Of Kafka's argparse4j tools, only one has `--version` (`-v`). Tools with positional
        // arguments count them before they look for `--version`, so they reject it too.
        let has_version = command
            .get_arguments()
            .any(|arg| arg.get_id() == "version" && arg.get_all_aliases().is_some());
        return if has_version && session.compat() {
            writeln!(session.out, "{KAFKA_VERSION} (Commit:{KAFKA_COMMIT})")?;
            Ok(Exit::SUCCESS)
        } else if session.compat() && (by_argparse || takes_words) {
            Err(Usage::new("unrecognized arguments: '--version'").into())
        } else {
            version(session)
        };
    }
    if by_argparse && !takes_words && !options.stray().is_empty() {
        return Err(Usage(format!(
            "unrecognized arguments: '{}'",
            options.stray().join(" ")
        ))
        .into());
    }
    if !takes_words && !session.compat() {
        options.reject_split_values()?;
    }
    for word in options.stray().iter().filter(|_| !takes_words) {
        session.warn_unless_scripted(format_args!(
            "unexpected argument '{word}' ignored{}",
            args::suggest_option(&command, word)
        ));
    }
    warn_compat_version(session);
    run(tool, session, &options)
}

/// Warns if `KAFKA_CLI_COMPAT` names another release, because every value gives 4.3's output.
fn warn_compat_version(session: &mut Session) {
    let asked = session
        .variable("KAFKA_CLI_COMPAT")
        .unwrap_or_default()
        .to_owned();
    if session.compat() && asked.contains('.') && !asked.split('.').take(2).eq(["4", "3"]) {
        session.warn(format_args!(
            "KAFKA_CLI_COMPAT={asked} gives the output of Kafka 4.3; set it to 4.3, which also \
             accepts the flags of 4.4"
        ));
    }
}

/// Runs a tool whose common options were already applied to the session.
pub(crate) fn run(tool: &Tool, session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    ottla_security::allow_commands();
    for notice in options.notices() {
        session.warn_unless_scripted(notice);
    }
    session.warn_of_secrets(options);
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    (tool.run)(session, options)
}

/// Parses an ottla-only command's arguments. Returns `None` after `--help` or `--version`.
pub(crate) fn parse_builtin_args(
    session: &mut Session,
    command: Command,
    words: &[OsString],
) -> anyhow::Result<Option<Options>> {
    let words = args::args_to_utf8(words.iter().cloned())?;
    session.redact_secrets_in(&words);
    let options = Options::parse_among(other_tools, command.clone(), &words, false)?;
    session.choose(&options);
    if options.has("help") {
        help(session, command, &words)?;
    } else if options.has("version") {
        version(session)?;
    } else {
        return Ok(Some(options));
    }
    Ok(None)
}

/// Prints tool-style help for server commands. Returns `None` if help was not requested.
pub(crate) fn server_help(command: Command, words: &[OsString]) -> Option<Exit> {
    if command.is_disable_help_flag_set() || !Page::exists(&command) {
        return None;
    }
    command
        .clone()
        .no_binary_name(true)
        .try_get_matches_from(words)
        .err()
        .filter(|error| error.kind() == ErrorKind::DisplayHelp)?;
    let mut session = Session::from_process(format!("ottla {}", command.get_name()), Exit(2));
    let result = help(&mut session, command, words);
    Some(session.conclude(result))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BUILT_IN, TOOLS};

    /// The released flags, one tool per line. Brackets mark each flag's optional suffix.
    const RELEASED_FLAGS: &str = include_str!("../../../../tests/released/abbreviations.txt");

    #[test]
    fn a_released_abbreviation_keeps_its_meaning() {
        for line in RELEASED_FLAGS.lines() {
            let (name, flags) = line.split_once(' ').unwrap();
            let command = match TOOLS.iter().find(|tool| tool.name == name) {
                Some(tool) => (tool.command)(),
                None => BUILT_IN
                    .iter()
                    .map(|it| (it.command)())
                    .find(|command| command.get_name() == name)
                    .unwrap(),
            };
            for flag in flags.split(' ') {
                let (shortest, long) = (flag.find('[').unwrap(), flag.replace(['[', ']'], ""));
                // Provoke a missing or unexpected value error, which names the resolved flag.
                let is_bare = command.get_arguments().any(|arg| {
                    arg.get_long() == Some(long.as_str()) && !arg.get_action().takes_values()
                });
                let meaning = |typed: &str| {
                    let word = format!("--{typed}{}", if is_bare { "=x" } else { "" });
                    Options::parse(command.clone(), &[word], false)
                        .map(|options| options.occurrences(&[long.as_str()]).len())
                };
                let expected = meaning(&long);
                // In the console consumer, the value determines whether `--key` is an abbreviation.
                let is_own_flag =
                    |typed: &&str| (name, *typed) == ("kafka-console-consumer", "key");
                for typed in (shortest..long.len())
                    .map(|length| &long[..length])
                    .filter(|typed| !is_own_flag(typed))
                {
                    assert_eq!(
                        meaning(typed),
                        expected,
                        "{name} --{typed}: list the new flag in crates/tools/cli/src/args/later.rs"
                    );
                }
            }
        }
    }
}
