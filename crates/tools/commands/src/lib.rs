//! The command-line entry point of `ottla`. It dispatches to Kafka's tools (`kafka-topics` or
//! `ottla topics`), and implements the short commands (`ottla consume orders`) and the ottla-only
//! commands such as `browse`, `check`, `copy` and `health`.
//!
//! [`ottla`] finds the tool in `TOOLS` by the executable's name or the first argument. `tool`
//! parses the arguments and runs it, which returns an [`Exit`]. Arguments, sessions, connections
//! and output are in `ottla-cli`; Kafka's tools are in `ottla-admin-tools` and
//! `ottla-record-tools`.
//!
//! Invariant: flags, plain results and their order are Kafka's. Beyond Kafka, errors are one line
//! on standard error with a non-zero exit code, a dry run changes nothing, names take precedence
//! over patterns, and there are JSON and tables on a terminal. `KAFKA_CLI_COMPAT=4.3` turns off the
//! differences in standard output and exit codes. Invariant: tools reach a running cluster only as
//! clients. Offline tools read data directories and buckets directly. No tool depends on the node
//! crate.

// The commands that only `ottla` has.
mod browse;
mod certificates;
mod check;
mod completion;
mod copy;
mod environment;
mod generate;
mod health;
mod links;
mod overview;
mod profile;
mod quickstart;
mod restore;
mod schemas;
mod short;
mod users;

// Code that several tools share.
mod decisions;
mod tool;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use ottla_wire::internal::SharedSort;

use ottla_admin_tools::{
    acls, broker_api_versions, client_compatibility, client_metrics, cluster, configs,
    consumer_groups, delegation_tokens, delete_records, features, get_offsets, groups, java_class,
    leader_election, log_dirs, metadata_quorum, metadata_shell, reassign_partitions, run_class,
    server, share_groups, storage, streams_application_reset, streams_groups, topics, transactions,
};
use ottla_admin_tools::{replica_verification, verifiable};
use ottla_cli::exit;
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;
use ottla_record_tools::{
    confluent_tools, console_consumer, console_producer, console_share_consumer,
    consumer_perf_test, dump_log, e2e_latency, producer_perf_test, share_consumer_perf_test,
};

pub use ottla_cli::exit::Exit;
pub use ottla_cli::help::KAFKA_VERSION;

/// All tools, sorted by name.
pub(crate) const TOOLS: &[Tool] = &[
    acls::TOOL,
    confluent_tools::AVRO_CONSUMER,
    confluent_tools::AVRO_PRODUCER,
    broker_api_versions::TOOL,
    client_compatibility::TOOL,
    client_metrics::TOOL,
    cluster::TOOL,
    configs::TOOL,
    server::DISTRIBUTED,
    server::INTERNAL_TOPICS,
    server::MIRROR_MAKER,
    server::STANDALONE,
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
    confluent_tools::JSON_SCHEMA_CONSUMER,
    confluent_tools::JSON_SCHEMA_PRODUCER,
    server::KSQL,
    server::KSQL_START,
    server::KSQL_STOP,
    server::KSQL_TEST_RUNNER,
    leader_election::TOOL,
    log_dirs::TOOL,
    metadata_quorum::TOOL,
    metadata_shell::TOOL,
    producer_perf_test::TOOL,
    confluent_tools::PROTOBUF_CONSUMER,
    confluent_tools::PROTOBUF_PRODUCER,
    reassign_partitions::TOOL,
    replica_verification::TOOL,
    run_class::TOOL,
    server::RUN_KSQL_TEST,
    server::REGISTRY_START,
    server::REGISTRY_STOP,
    server::START,
    server::STOP,
    share_consumer_perf_test::TOOL,
    share_groups::TOOL,
    storage::TOOL,
    streams_application_reset::TOOL,
    streams_groups::TOOL,
    topics::TOOL,
    verifiable::COPIER,
    transactions::TOOL,
    verifiable::CONSUMER,
    verifiable::PRODUCER,
    verifiable::SHARE_CONSUMER,
];

/// Runs the named tool, regardless of the executable's name.
pub fn main_of(name: &str, args: impl IntoIterator<Item = OsString>) -> ExitCode {
    match TOOLS.iter().find(|tool| tool.name == name) {
        Some(tool) => run(
            tool,
            tool.name.to_owned(),
            Exit::FAILURE,
            args.into_iter().skip(1).collect(),
            false,
        )
        .into(),
        None => ottla(args, &[]),
    }
}

/// Returns the tool for a name like `kafka-topics`, `/bin/kafka-topics.sh` or `kafka-topics.exe`.
fn find_tool(called: &OsString) -> Option<&'static Tool> {
    let name = Path::new(called).file_name()?.to_str()?;
    let name = [".sh", ".bat", ".exe"]
        .iter()
        .find_map(|suffix| name.strip_suffix(suffix))
        .unwrap_or(name);
    TOOLS.iter().find(|tool| tool.name == name)
}

/// Returns whether this is the name of one of Kafka's scripts, such as `kafka-topics.sh`.
fn is_script_name(called: &OsString) -> bool {
    called.as_encoded_bytes().ends_with(b".sh") && find_tool(called).is_some()
}

/// Tools whose mandatory prompts guard changes that Kafka makes without prompting, such as deleting
/// topics by pattern. In other tools, mandatory prompts guard ottla-only flags.
const TOOLS_WITHOUT_KAFKA_PROMPT: [&str; 4] = [
    "kafka-consumer-groups",
    "kafka-share-groups",
    "kafka-streams-groups",
    "kafka-topics",
];

/// Parses the arguments, runs the tool, and returns its exit code.
fn run(
    tool: &Tool,
    program: String,
    usage_exit: Exit,
    args: Vec<OsString>,
    is_script: bool,
) -> Exit {
    let mut session = Session::from_process(program, usage_exit);
    if is_script {
        session.enter_script_mode(TOOLS_WITHOUT_KAFKA_PROMPT.contains(&tool.name));
    }
    if tool.name == run_class::TOOL.name {
        match run_class::resolve(&mut session, &args) {
            Ok(Some((name, args))) => {
                let meant = TOOLS
                    .iter()
                    .find(|tool| tool.name == name)
                    .expect("every class has a tool");
                return run(meant, name.to_owned(), usage_exit, args, is_script);
            }
            Ok(None) => {}
            Err(error) => return session.report(&error),
        }
    }
    session.log_to_stderr();
    let result = tool::parse_and_run(tool, &mut session, args, short::print_short_commands);
    session.conclude(result)
}

fn other_tools(name: &str) -> Vec<Command> {
    // Skip Confluent's console tools, which duplicate the options of Kafka's.
    let repeats = |tool: &Tool| tool.noun().contains("-console-");
    TOOLS
        .iter()
        .filter(|tool| tool.name != name && !repeats(tool))
        .map(|tool| (tool.command)())
        .collect()
}

/// A command of `ottla` that is not one of Kafka's tools.
pub struct OwnCommand {
    /// Returns the command's clap definition.
    pub command: fn() -> Command,
    /// Runs the command with the arguments after its name.
    pub run: fn(Vec<OsString>) -> ExitCode,
}

struct BuiltInCommand {
    /// Defines the arguments. A hidden command is omitted from help, completions and man pages.
    command: fn() -> Command,
    /// Runs the command with the arguments after its name.
    run: fn(&mut Session, &[OsString], &Executable) -> anyhow::Result<Exit>,
}

/// What the embedding executable provides to built-in commands.
struct Executable<'a> {
    /// All `ottla` commands other than Kafka's tools.
    commands: &'a [OwnCommand],
    /// The node's startup check, or `None` if the executable does not include a broker.
    check_start: Option<check::CheckStart>,
}

/// Internal items for the executable and the console. Any release may change them.
#[doc(hidden)]
pub mod internal {
    use std::collections::BTreeMap;
    use std::ffi::OsString;
    use std::process::ExitCode;

    use crate::OwnCommand;
    use crate::check::CheckStart;
    pub use crate::decisions::*;
    pub use ottla_admin_tools::data_loss::data_loss_warning;
    pub use ottla_admin_tools::moves::balancer_status::balancer_status;
    pub use ottla_admin_tools::tiered::tier_sizes;
    pub use ottla_admin_tools::topics::declarative::startup::read_topics_file;
    pub use ottla_admin_tools::units::resolve as resolve_unit;
    pub use ottla_log::metadata::features::{METADATA_VERSION, MetadataVersion};

    pub mod group_status {
        pub use ottla_admin_tools::group_status::*;
    }

    /// Like [`crate::ottla`], for an executable with a broker, which enables `ottla check
    /// --config`. `commit` is the Git commit or empty; it is passed in so that commits do not
    /// rebuild this crate.
    pub fn ottla_with_node(
        args: Vec<OsString>,
        others: &[OwnCommand],
        check_start: CheckStart,
        commit: &str,
    ) -> ExitCode {
        crate::run_ottla(args, others, Some(check_start), commit)
    }

    /// Splits a partial command line as bash, zsh, fish and PowerShell do, for tests and fuzzers.
    pub fn words_in_each_shell(
        line: &str,
        variables: &BTreeMap<String, String>,
    ) -> Vec<Vec<String>> {
        crate::completion::words_in_each_shell(line, variables)
    }
}

const BUILT_IN: &[BuiltInCommand] = &[
    BuiltInCommand {
        command: browse::command,
        run: |session, words, _| browse::run(session, words),
    },
    BuiltInCommand {
        command: certificates::command,
        run: |session, words, _| certificates::run(session, words),
    },
    BuiltInCommand {
        command: check::command,
        run: |session, words, it| check::run(session, words, it.check_start),
    },
    BuiltInCommand {
        command: copy::command,
        run: |session, words, _| copy::run(session, words),
    },
    BuiltInCommand {
        command: environment::command,
        run: |session, words, _| environment::run(session, words),
    },
    BuiltInCommand {
        command: generate::completion_command,
        run: |session, words, _| generate::completion(session, words),
    },
    BuiltInCommand {
        command: generate::command,
        run: |session, words, it| generate::run(session, words, it.commands),
    },
    BuiltInCommand {
        command: generate::install::command,
        run: |session, words, it| generate::install::run(session, words, it.commands),
    },
    BuiltInCommand {
        command: health::command,
        run: |session, words, _| health::run(session, words),
    },
    BuiltInCommand {
        command: links::command,
        run: |session, words, _| links::run(session, words),
    },
    BuiltInCommand {
        command: profile::command,
        run: |session, words, _| profile::run(session, words),
    },
    BuiltInCommand {
        command: quickstart::command,
        run: |session, words, _| quickstart::run(session, words),
    },
    BuiltInCommand {
        command: restore::command,
        run: |session, words, _| restore::run(session, words),
    },
    BuiltInCommand {
        command: schemas::command,
        run: |session, words, _| schemas::run(session, words),
    },
    BuiltInCommand {
        command: users::command,
        run: |session, words, _| users::run(session, words),
    },
];

/// Runs `ottla NOUN …`, which also accepts the full names of the tools. `others` are commands that
/// are implemented elsewhere, such as the broker.
pub fn ottla(args: impl IntoIterator<Item = OsString>, others: &[OwnCommand]) -> ExitCode {
    run_ottla(args.into_iter().collect(), others, None, "")
}

fn run_ottla(
    args: Vec<OsString>,
    others: &[OwnCommand],
    check_start: Option<check::CheckStart>,
    commit: &str,
) -> ExitCode {
    let mut args = args.into_iter().peekable();
    let called = args.next().unwrap_or_default();
    // Wrapper scripts run `ottla kafka-topics.sh`, because sh cannot set argv[0].
    let called = args
        .next_if(|first| find_tool(&called).is_none() && is_script_name(first))
        .unwrap_or(called);
    let mut args: Vec<OsString> = args.collect();
    let shows_class = java_class::strip_class_args(&mut args);
    if let Some(tool) = find_tool(&called) {
        // A program that only embeds the tools may not expect to be re-executed.
        if !shows_class && check_start.is_some() {
            java_class::reexec_with_class(tool.name, &called, &args);
        }
        return run(
            tool,
            tool.name.to_owned(),
            Exit::FAILURE,
            args,
            is_script_name(&called),
        )
        .into();
    }
    // This handles `ottla help topics` and `ottla help topics create`.
    if let [help, command, verb @ ..] = &args[..]
        && help == "help"
        && command != "--all"
    {
        // Only short-command verbs have their own help page; others use the parent's.
        let verb = verb.first().filter(|verb| short::is_verb(command, verb));
        args = [command]
            .into_iter()
            .chain(verb)
            .cloned()
            .chain(["--help".into()])
            .collect();
    }
    let first = args
        .first()
        .and_then(|word| word.to_str())
        .unwrap_or_default()
        .to_owned();
    let rest: Vec<OsString> = args.into_iter().skip(1).collect();
    if let Some(exit) = short::run(&first, &rest) {
        return exit.into();
    }
    if let Some(tool) = TOOLS
        .iter()
        .find(|tool| tool.noun() == first || tool.name == first)
    {
        return run(tool, format!("ottla {}", tool.noun()), Exit(2), rest, false).into();
    }
    if let Some(other) = others
        .iter()
        .find(|other| (other.command)().get_name() == first)
    {
        return tool::server_help((other.command)(), &rest)
            .map_or_else(|| (other.run)(rest), ExitCode::from);
    }
    // The built-in commands are included, because they have completions and man pages too.
    let described: Vec<OwnCommand> = others
        .iter()
        .map(|other| OwnCommand {
            command: other.command,
            run: other.run,
        })
        .chain(BUILT_IN.iter().map(|it| OwnCommand {
            command: it.command,
            run: |_| ExitCode::FAILURE,
        }))
        .filter(|it| !(it.command)().is_hide_set())
        .collect();
    let built_in = BUILT_IN
        .iter()
        .find(|it| (it.command)().get_name() == first);
    let program = if built_in.is_some() {
        format!("ottla {first}")
    } else {
        "ottla".to_owned()
    };
    let mut session = Session::from_process(program, Exit(2));
    let result = match (built_in, first.as_str()) {
        (Some(built_in), _) => {
            ottla_security::allow_commands();
            (built_in.run)(
                &mut session,
                &rest,
                &Executable {
                    commands: &described,
                    check_start,
                },
            )
        }
        // Shell completion calls this. Credential commands are disabled, because the Tab key must
        // not prompt for a passphrase or a fingerprint.
        (None, "complete") => completion::run(&mut session, &rest, &described),
        (None, "-V" | "--version" | "-version") => {
            ottla_cli::help::version_with_commit(&mut session, commit)
        }
        (None, "help" | "-h" | "--help" | "-help") => overview(
            &mut session,
            &described,
            rest.iter().any(|word| word == "--all"),
        ),
        (None, "") => overview(&mut session, &described, false).map(|_| Exit(2)),
        (None, flag) if flag.starts_with('-') && !rest.is_empty() => Err(exit::Usage::new(
            "options go after the command, as in 'ottla topics -b HOST:PORT' or 'ottla topics \
             --profile NAME'",
        )
        .into()),
        (None, other) => Err(overview::unknown_command(other, &commands(&described)).into()),
    };
    session.conclude(result).into()
}

/// Returns the name and purpose of every command, sorted.
fn commands(others: &[OwnCommand]) -> Vec<(String, String)> {
    let about = |command: &Command| {
        command
            .get_about()
            .map(ToString::to_string)
            .unwrap_or_default()
    };
    let tools = TOOLS
        .iter()
        .map(|tool| (tool.noun().to_owned(), about(&(tool.command)())));
    let others = others
        .iter()
        .map(|other| (other.command)())
        .map(|command| (command.get_name().to_owned(), about(&command)));
    // Skip short commands with verbs, which are already listed under their tool's name.
    let shorts = short::SHORT_COMMANDS
        .iter()
        .filter(|it| it.verbs.is_empty())
        .map(|it| (it.name(), it.about.to_owned()));
    let mut commands: Vec<(String, String)> = tools.chain(others).chain(shorts).collect();
    commands.shared_sort();
    commands
}

fn overview(session: &mut Session, others: &[OwnCommand], shows_all: bool) -> anyhow::Result<Exit> {
    let print = if shows_all {
        overview::print_all
    } else {
        overview::print_common
    };
    print(session, &commands(others))?;
    Ok(Exit::SUCCESS)
}
