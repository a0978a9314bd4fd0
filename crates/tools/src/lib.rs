//! The command-line tools: `kafka-topics`, `kafka-console-producer`, `kafka-console-consumer`,
//! `kafka-consumer-groups` and others. They also run as `ottla topics`, `ottla console-producer`
//! and so on.
//!
//! [`ottla`] finds the tool in `TOOLS` by the name of the executable, or by the first argument
//! after `ottla`. It parses the arguments (`args`) and runs the tool in a `Session`, which has
//! the streams, the terminal and the environment. The tool prints its result with `output` and
//! returns an [`Exit`].
//!
//! Invariant: flags, plain results and their order are Kafka's. Beyond Kafka, errors are one line
//! on standard error with a non-zero exit code, a dry run changes nothing, names take precedence
//! over patterns, and there are JSON and tables on a terminal. `KAFKA_CLI_COMPAT=4.3` turns off the
//! differences in standard output and exit codes. Invariant: tools use only `client`, `protocol`,
//! `common`, and the definitions of configs in `metadata`. Tools that work on a data directory
//! without a broker also use `storage`, `raft` and the rest of `metadata`. No tool uses the
//! broker's modules.

mod acls;
mod args;
mod broker_api_versions;
mod brokers;
mod certificates;
mod check;
mod client_compatibility;
mod client_metrics;
mod cluster;
mod configs;
mod connect;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod consumer_perf_test;
mod coordinator_records;
mod date_format;
mod delegation_tokens;
mod delete_records;
mod denied;
mod dump_log;
mod e2e_latency;
mod environment;
mod examples;
mod exit;
mod feature_levels;
mod features;
mod generate;
mod get_offsets;
mod group_tools;
mod groups;
mod java_exception;
mod java_json;
mod java_number;
mod json_file;
mod latencies;
mod leader_election;
mod links;
mod log_dirs;
mod lost_brokers;
mod metadata_quorum;
mod metadata_shell;
mod metrics;
mod names;
mod outcome;
mod output;
mod overview;
mod payload;
mod producer_perf_test;
mod profile;
mod quickstart;
mod reassign_partitions;
mod record_json;
mod replica_verification;
mod run_class;
mod secret;
mod secret_text;
mod select;
mod server;
mod session;
mod share_consumer_perf_test;
mod share_groups;
mod signals;
mod storage;
mod streams_application_reset;
mod streams_groups;
mod template;
mod terminal;
mod time;
mod topic_partitions;
mod topics;
mod transactions;
mod units;
mod verifiable;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use clap::{Arg, Command, ValueHint};

use args::Options;
use exit::Usage;
use session::Session;

use ottla_client as client;
use ottla_log::{metadata, raft};
use ottla_wire::{common, protocol};

use crate::common::suggest;

pub use exit::Exit;

/// The release of Apache Kafka whose flags and texts these tools copy.
pub const KAFKA_VERSION: &str = "4.3.0";
/// The commit from which this release was built.
const KAFKA_COMMIT: &str = "a9ce3221537b8653";

/// The parser that Kafka's own tool uses, which decides how help and errors appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parser {
    /// Help is printed on standard error and counts as a failure.
    Jopt,
    /// Works like `Jopt`, but a call without arguments prints which arguments are missing, and no
    /// help.
    JoptWithRequired,
    /// Help is printed on standard output and counts as a success. There is no `--version`, and
    /// users may shorten the names of flags.
    Argparse4j,
    /// Works like `Argparse4j`, but help counts as a failure, because the tool parses with
    /// `parseArgsOrFail`.
    Argparse4jOrFail,
}

pub(crate) struct Tool {
    /// Kafka's name for the tool, such as `kafka-topics`.
    pub(crate) name: &'static str,
    pub(crate) parser: Parser,
    /// Defines the arguments. Help, completions and man pages are generated from this definition
    /// too.
    pub(crate) command: fn() -> Command,
    /// Runs the tool. If it returns an error, that is printed on one line.
    pub(crate) run: fn(&mut Session, &Options) -> anyhow::Result<Exit>,
}

impl Tool {
    /// Returns the word after `ottla` that selects this tool.
    pub(crate) fn noun(&self) -> &'static str {
        self.name.trim_start_matches("kafka-")
    }
}

/// All tools, sorted by name.
pub(crate) const TOOLS: &[Tool] = &[
    acls::TOOL,
    broker_api_versions::TOOL,
    client_compatibility::TOOL,
    client_metrics::TOOL,
    cluster::TOOL,
    configs::TOOL,
    console_consumer::TOOL,
    console_producer::TOOL,
    console_share_consumer::TOOL,
    consumer_groups::TOOL,
    consumer_perf_test::TOOL,
    delegation_tokens::TOOL,
    delete_records::TOOL,
    dump_log::TOOL,
    e2e_latency::TOOL,
    features::TOOL,
    get_offsets::TOOL,
    groups::TOOL,
    leader_election::TOOL,
    log_dirs::TOOL,
    metadata_quorum::TOOL,
    metadata_shell::TOOL,
    producer_perf_test::TOOL,
    reassign_partitions::TOOL,
    replica_verification::TOOL,
    run_class::TOOL,
    server::START,
    server::STOP,
    share_consumer_perf_test::TOOL,
    share_groups::TOOL,
    storage::TOOL,
    streams_application_reset::TOOL,
    streams_groups::TOOL,
    topics::TOOL,
    transactions::TOOL,
    verifiable::CONSUMER,
    verifiable::PRODUCER,
    verifiable::SHARE_CONSUMER,
];

/// Runs the tool with this name, whatever the name of the executable is.
pub fn main_of(name: &str, args: impl IntoIterator<Item = OsString>) -> ExitCode {
    match TOOLS.iter().find(|tool| tool.name == name) {
        Some(tool) => run(tool, tool.name.to_owned(), Exit::FAILURE, args.into_iter().skip(1).collect()).into(),
        None => ottla(args, &[]),
    }
}

/// Returns the tool for a program name such as `kafka-topics`, `/usr/bin/kafka-topics.sh` or
/// `kafka-topics.exe`.
fn by_program_name(called: &OsString) -> Option<&'static Tool> {
    let name = Path::new(called).file_name()?.to_str()?;
    let name = [".sh", ".bat", ".exe"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    TOOLS.iter().find(|tool| tool.name == name)
}

/// Runs one call of a tool, from its arguments to its exit code.
fn run(tool: &Tool, program: String, usage_exit: Exit, args: Vec<OsString>) -> Exit {
    let mut session = Session::of_process(program, usage_exit);
    if tool.name == run_class::TOOL.name {
        match run_class::resolve(&mut session, &args) {
            Ok(Some((name, args))) => {
                let meant = TOOLS.iter().find(|tool| tool.name == name).expect("every class has a tool");
                return run(meant, name.to_owned(), usage_exit, args);
            }
            Ok(None) => {}
            Err(error) => return session.report(&error),
        }
    }
    session.log_to_stderr();
    let result = parse_and_run(tool, &mut session, args).and_then(|exit| {
        session.out.flush()?;
        Ok(exit)
    });
    conclude(&mut session, result)
}

/// Turns the result of a call into its exit code, and prints an error as one line.
fn conclude(session: &mut Session, result: anyhow::Result<Exit>) -> Exit {
    match result {
        Ok(exit) => exit,
        Err(error) if exit::is_broken_pipe(&error) => Exit::SUCCESS,
        Err(error) => {
            // Text that was printed before the error must appear before it.
            let _ = session.out.flush();
            session.report(&error)
        }
    }
}

fn parse_and_run(tool: &Tool, session: &mut Session, words: Vec<OsString>) -> anyhow::Result<Exit> {
    let command = (tool.command)();
    let words = args::utf8(words)?;
    session.hide_secrets_of(&words);
    let takes_words = command.get_positionals().next().is_some();
    let by_argparse = !matches!(tool.parser, Parser::Jopt | Parser::JoptWithRequired);
    let parsed = Options::parse(command.clone(), &words, session.compat() && !by_argparse);
    // This tool of Kafka's catches the exceptions of its parser.
    let is_caught = session.compat() && tool.name == "kafka-get-offsets";
    let parsed = parsed.map_err(|usage| if is_caught { Usage(format!("Error occurred: {usage}")) } else { usage });
    let options = parsed?.worded_by_kafka(session.compat());
    session.choose(&options);
    let asks_nothing = words.is_empty() && !(by_argparse && takes_words) && tool.parser != Parser::JoptWithRequired;
    if options.has("help") || (session.compat() && asks_nothing) {
        let is_success = (takes_words || words.is_empty()) && tool.parser != Parser::Argparse4jOrFail;
        return help(session, command, by_argparse, is_success);
    }
    if options.has("version") {
        // Of Kafka's tools that use argparse4j, only one has `--version`, with the short form `-v`.
        // Tools that accept arguments without names count them before they look for `--version`, so
        // they refuse it too.
        let has_version = command.get_arguments().any(|arg| arg.get_id() == "version" && arg.get_all_aliases().is_some());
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
        return Err(Usage(format!("unrecognized arguments: '{}'", options.stray().join(" "))).into());
    }
    if !takes_words && !session.compat() {
        options.refuse_cut_values()?;
    }
    for word in options.stray().iter().filter(|_| !takes_words) {
        session.warn(format_args!("unexpected argument '{word}' ignored{}", args::as_option(&command, word)));
    }
    for notice in options.notices() {
        session.warn(notice);
    }
    session.warn_of_secrets(&options);
    session.limit_waits(options.wait_limit()?);
    (tool.run)(session, &options)
}

/// Prints the help on standard output. In the compatible mode, tools with jopt-simple print it on
/// standard error and fail. Tools with argparse4j print it on standard output, and `is_success`
/// says whether they succeed.
fn help(session: &mut Session, command: Command, by_argparse: bool, is_success: bool) -> anyhow::Result<Exit> {
    let program = session.program().to_owned();
    // Clap would wrap the examples as prose, so they are printed separately.
    let width = session.width().unwrap_or(80).min(args::HELP_COLUMNS);
    let examples = command.get_after_help().map(|text| format!("\n{}\n", examples::fitted(&text.to_string(), width))).unwrap_or_default();
    let mut command = command.after_help(None::<&'static str>);
    let text = command.clone().bin_name(program).render_help();
    if session.compat() && !by_argparse {
        if let Some(about) = command.get_about() {
            writeln!(session.err, "{about}")?;
        }
        write!(session.err, "{}{examples}", command.render_help())?;
        return Ok(Exit::FAILURE);
    }
    if session.color() {
        write!(session.out, "{}{examples}", terminal::own(&text.ansi().to_string()))?;
    } else {
        write!(session.out, "{text}{examples}")?;
    }
    Ok(if session.compat() && !is_success { Exit::FAILURE } else { Exit::SUCCESS })
}

fn version(session: &mut Session) -> anyhow::Result<Exit> {
    if session.compat() {
        writeln!(session.out, "{KAFKA_VERSION}")?;
    } else {
        writeln!(session.out, "{KAFKA_VERSION} (ottla {})", env!("CARGO_PKG_VERSION"))?;
    }
    Ok(Exit::SUCCESS)
}

/// A command of `ottla` that is not one of Kafka's tools.
pub struct OwnCommand {
    /// Returns its name, purpose and arguments.
    pub command: fn() -> Command,
    /// Runs the command with the words after its name.
    pub run: fn(Vec<OsString>) -> ExitCode,
}

/// A command of `ottla` that this module implements.
struct BuiltIn {
    /// Defines the arguments. If the definition hides the command, it is missing in the overview,
    /// the completions and the man pages.
    command: fn() -> Command,
    /// Runs the command with the words after its name. It also gets all commands that are not
    /// tools.
    run: fn(&mut Session, &[OsString], &[OwnCommand]) -> anyhow::Result<Exit>,
}

const BUILT_IN: &[BuiltIn] = &[
    BuiltIn { command: certificates::command, run: |session, words, _| certificates::run(session, words) },
    BuiltIn { command: check::command, run: |session, words, _| check::run(session, words) },
    BuiltIn { command: environment::command, run: |session, words, _| environment::run(session, words) },
    BuiltIn { command: generate::completion_command, run: generate::completion },
    BuiltIn { command: generate::command, run: generate::run },
    BuiltIn { command: links::command, run: |session, words, _| links::run(session, words) },
    BuiltIn { command: profile::command, run: |session, words, _| profile::run(session, words) },
    BuiltIn { command: quickstart::command, run: |session, words, _| quickstart::run(session, words) },
];

/// Runs `ottla NOUN …`, which also accepts the full names of the tools. `others` are commands that
/// are implemented elsewhere, such as the broker.
pub fn ottla(args: impl IntoIterator<Item = OsString>, others: &[OwnCommand]) -> ExitCode {
    let mut args = args.into_iter();
    let called = args.next().unwrap_or_default();
    let mut args: Vec<OsString> = args.collect();
    if let Some(tool) = by_program_name(&called) {
        return run(tool, tool.name.to_owned(), Exit::FAILURE, args).into();
    }
    // This handles `ottla help topics`.
    if let [help, command] = &args[..]
        && help == "help"
    {
        args = vec![command.clone(), "--help".into()];
    }
    let first = args.first().and_then(|word| word.to_str()).unwrap_or_default().to_owned();
    let rest: Vec<OsString> = args.into_iter().skip(1).collect();
    if let Some(tool) = TOOLS.iter().find(|tool| tool.noun() == first || tool.name == first) {
        return run(tool, format!("ottla {}", tool.noun()), Exit(2), rest).into();
    }
    if let Some(other) = others.iter().find(|other| (other.command)().get_name() == first) {
        return (other.run)(rest);
    }
    // The built-in commands are included, because they have completions and man pages too.
    let described: Vec<OwnCommand> = others
        .iter()
        .map(|other| OwnCommand { command: other.command, run: other.run })
        .chain(BUILT_IN.iter().map(|it| OwnCommand { command: it.command, run: |_| ExitCode::FAILURE }))
        .filter(|it| !(it.command)().is_hide_set())
        .collect();
    let built_in = BUILT_IN.iter().find(|it| (it.command)().get_name() == first);
    let program = if built_in.is_some() { format!("ottla {first}") } else { "ottla".to_owned() };
    let mut session = Session::of_process(program, Exit(2));
    let result = match (built_in, first.as_str()) {
        (Some(built_in), _) => (built_in.run)(&mut session, &rest, &described),
        // The completions of the shells call this.
        (None, "complete") => names::run(&mut session, &rest),
        (None, "-V" | "--version" | "-version") => version(&mut session),
        (None, "help" | "-h" | "--help" | "-help") => overview(&mut session, &described),
        (None, "") => overview(&mut session, &described).map(|_| Exit(2)),
        (None, other) => Err(overview::unknown_command(other, &commands(&described)).into()),
    };
    let result = result.and_then(|exit| {
        session.out.flush()?;
        Ok(exit)
    });
    conclude(&mut session, result).into()
}

/// Returns the operands of a command whose only option is `--help`, and checks their number.
/// Returns `None` after it has printed the help.
fn operands<'a>(session: &mut Session, command: Command, words: &'a [OsString]) -> anyhow::Result<Option<&'a [OsString]>> {
    if words.iter().any(|word| ["-h", "--help", "-help"].iter().any(|help| word == help)) {
        help(session, command, true, true)?;
        return Ok(None);
    }
    let wanted: Vec<&Arg> = command.get_positionals().collect();
    if let Some(option) = words.iter().map(|word| word.to_string_lossy()).find(|word| word.starts_with('-')) {
        let is_for_directory = wanted.iter().any(|arg| arg.get_value_hint() == ValueHint::DirPath);
        let hint = if is_for_directory { format!("; a directory of that name is './{option}'") } else { String::new() };
        return Err(Usage(format!("unknown option '{option}'{hint}")).into());
    }
    if let Some(missing) = wanted.get(words.len()) {
        let name = missing.get_value_names().and_then(|names| names.first()).map(ToString::to_string).unwrap_or_default();
        let choices: Vec<String> = missing.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
        let choices = if choices.is_empty() { String::new() } else { format!(", one of {}", choices.join(", ")) };
        return Err(Usage(format!("{name} is missing{choices}")).into());
    }
    match words.get(wanted.len()) {
        Some(extra) => Err(Usage(format!("unexpected argument '{}'", extra.to_string_lossy())).into()),
        None => Ok(Some(words)),
    }
}

/// Returns the name and purpose of every command, sorted.
fn commands(others: &[OwnCommand]) -> Vec<(String, String)> {
    let about = |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let tools = TOOLS.iter().map(|tool| (tool.noun().to_owned(), about(&(tool.command)())));
    let others = others.iter().map(|other| (other.command)()).map(|command| (command.get_name().to_owned(), about(&command)));
    let mut commands: Vec<(String, String)> = tools.chain(others).collect();
    commands.sort();
    commands
}

fn overview(session: &mut Session, others: &[OwnCommand]) -> anyhow::Result<Exit> {
    overview::print(session, &commands(others))?;
    Ok(Exit::SUCCESS)
}
