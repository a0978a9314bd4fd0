//! Parses a command's arguments, applies the common ones, and handles `--help` and `--version`.

use std::ffi::OsString;
use std::io::{self, Write};
use std::ops::ControlFlow;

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

/// The exit code of a usage error in `ottla COMMAND`. Under Kafka's names it is 1, as in Kafka.
pub(crate) const USAGE_EXIT: Exit = Exit(2);

/// Parses a tool's arguments and sets up the session. Continues with the options to run the tool
/// with, or breaks with the exit code after it has printed the help or the version.
pub(crate) fn prepare(
    tool: &Tool,
    session: &mut Session,
    words: Vec<OsString>,
    help_footer: fn(&mut Session, &Tool) -> io::Result<()>,
) -> anyhow::Result<ControlFlow<Exit, Options>> {
    let command = (tool.command)();
    let words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);

    let options = parse(tool, session, command.clone(), &words)?;
    session.choose(&options);

    if options.has("help") || (session.compat() && kafka_prints_help(tool, &command, &words)) {
        if session.compat() {
            let is_success = (has_operands(&command) || words.is_empty())
                && tool.parser != Parser::Argparse4jOrFail;
            let exit = print_compat_help(session, command, uses_argparse4j(tool), is_success)?;
            return Ok(ControlFlow::Break(exit));
        }

        let exit = help(session, command, &words)?;
        if !wants_summary(&words) {
            help_footer(session, tool)?;
        }
        return Ok(ControlFlow::Break(exit));
    }

    if options.has("version") {
        return print_version(tool, session, &command, &words).map(ControlFlow::Break);
    }

    if !has_operands(&command) {
        check_stray_words(tool, session, &command, &options)?;
    }
    warn_compat_version(session);
    set_up_session(session, &options)?;

    Ok(ControlFlow::Continue(options))
}

/// The last step before a tool runs: prints the notices about its arguments, and applies those
/// that concern its clients.
pub(crate) fn set_up_session(session: &mut Session, options: &Options) -> Result<(), Usage> {
    ottla_security::allow_commands();

    for notice in options.notices() {
        session.warn_unless_scripted(notice);
    }
    session.warn_of_secrets(options);

    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    Ok(())
}

fn parse(
    tool: &Tool,
    session: &mut Session,
    mut command: Command,
    words: &[String],
) -> Result<Options, Usage> {
    if session.program().starts_with("ottla ") && !session.compat() {
        session.default_to_local_broker();
        command = args::called_through_ottla(command);
    }

    if uses_argparse4j(tool) {
        command = args::with_abbreviations(command);
    }

    let compat = session.compat();
    let is_strict = compat && !uses_argparse4j(tool);
    match Options::parse_among(other_tools, command, words, is_strict) {
        Ok(options) if compat => Ok(options.with_kafka_errors(true)),
        Ok(options) => options.with_kafka_errors(false).check_property_names(),
        // Kafka's `kafka-get-offsets` catches its own argument parsing errors.
        Err(usage) if compat && tool.name == "kafka-get-offsets" => {
            Err(Usage(format!("Error occurred: {usage}")))
        }
        Err(usage) => Err(usage),
    }
}

fn uses_argparse4j(tool: &Tool) -> bool {
    !matches!(tool.parser, Parser::Jopt | Parser::JoptWithRequired)
}

/// Returns whether the tool takes positional arguments.
fn has_operands(command: &Command) -> bool {
    command.get_positionals().next().is_some()
}

/// Returns whether Kafka's tool prints its help because it got no arguments. Some tools report
/// what is missing instead.
fn kafka_prints_help(tool: &Tool, command: &Command, words: &[String]) -> bool {
    let reports_missing =
        tool.parser == Parser::JoptWithRequired || (uses_argparse4j(tool) && has_operands(command));
    words.is_empty() && !reports_missing
}

fn print_version(
    tool: &Tool,
    session: &mut Session,
    command: &Command,
    words: &[String],
) -> anyhow::Result<Exit> {
    if !session.compat() {
        return version(session, words);
    }

    // Of Kafka's argparse4j tools, only one has `--version`, with the alias `-v`.
    let has_version_flag = command
        .get_arguments()
        .any(|arg| arg.get_id() == "version" && arg.get_all_aliases().is_some());
    if has_version_flag {
        writeln!(session.out, "{KAFKA_VERSION} (Commit:{KAFKA_COMMIT})")?;
        return Ok(Exit::SUCCESS);
    }

    // Tools with positional arguments count them before they look for `--version`, so they reject
    // it too.
    if uses_argparse4j(tool) || has_operands(command) {
        return Err(Usage::new("unrecognized arguments: '--version'").into());
    }
    version(session, words)
}

/// Handles the words that belong to no flag. Argparse4j rejects them, and jopt-simple ignores them.
fn check_stray_words(
    tool: &Tool,
    session: &mut Session,
    command: &Command,
    options: &Options,
) -> Result<(), Usage> {
    let stray = options.stray();
    if uses_argparse4j(tool) && !stray.is_empty() {
        return Err(Usage(format!(
            "unrecognized arguments: '{}'",
            stray.join(" ")
        )));
    }
    if !session.compat() {
        options.reject_split_values()?;
    }

    for word in stray {
        let mut suggestion = args::suggest_option(command, word);

        // Without `--topic`, these tools show all topics.
        let selects_topics = matches!(tool.name, "kafka-topics" | "kafka-get-offsets");
        if suggestion.is_empty() && selects_topics && !options.has("topic") {
            suggestion = format!("; did you mean --topic {word}?");
        }

        // The word may be meant to narrow the command down, as a topic or a partition would.
        if session.is_ottla_command() {
            return Err(Usage(format!("unexpected argument '{word}'{suggestion}")));
        }

        session.warn_unless_scripted(format_args!(
            "unexpected argument '{word}' ignored{suggestion}"
        ));
    }
    Ok(())
}

/// Warns if `KAFKA_CLI_COMPAT` names another release, because every value gives 4.3's output.
fn warn_compat_version(session: &mut Session) {
    let asked = session
        .variable("KAFKA_CLI_COMPAT")
        .unwrap_or_default()
        .to_owned();
    let is_other_release = asked.contains('.') && !asked.split('.').take(2).eq(["4", "3"]);

    if session.compat() && is_other_release {
        session.warn(format_args!(
            "KAFKA_CLI_COMPAT={asked} gives the output of Kafka 4.3; set it to 4.3, which also \
             accepts the flags of 4.4"
        ));
    }
}

/// Parses an ottla-only command's arguments. Returns `None` after `--help` or `--version`.
pub(crate) fn parse_builtin_args(
    session: &mut Session,
    command: Command,
    words: &[OsString],
) -> anyhow::Result<Option<Options>> {
    let words = args::args_to_utf8(words.iter().cloned())?;
    session.redact_secrets_in(&words);

    let options = Options::parse_among(other_tools, command.clone(), &words, false)?
        .check_property_names()?;
    session.choose(&options);

    if options.has("help") {
        help(session, command, &words)?;
    } else if options.has("version") {
        version(session, &words)?;
    } else {
        for notice in options.notices() {
            session.warn(notice);
        }
        return Ok(Some(options));
    }
    Ok(None)
}

/// Prints tool-style help for server commands. Returns `None` if help was not requested.
pub(crate) fn server_help(command: Command, words: &[OsString]) -> Option<Exit> {
    if command.is_disable_help_flag_set() || !Page::exists(&command) {
        return None;
    }

    // The server parses its arguments itself, so only a request for help matters here.
    let parsed = command
        .clone()
        .no_binary_name(true)
        .try_get_matches_from(words);
    if !parsed.is_err_and(|error| error.kind() == ErrorKind::DisplayHelp) {
        return None;
    }

    let mut session = Session::from_process(format!("ottla {}", command.get_name()), USAGE_EXIT);
    let result = help(&mut session, command, words);
    Some(session.conclude(result))
}
