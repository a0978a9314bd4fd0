//! The command-line entry point of `ottla`. It dispatches to Kafka's tools (`kafka-topics` or
//! `ottla topics`), and implements the short commands (`ottla consume orders`) and the ottla-only
//! commands such as `browse`, `check`, `copy` and `health`.
//!
//! The way from `main` to a tool has two steps, both in `dispatch.rs`:
//! 1. `dispatch` finds the command by the program's name or the first argument. Kafka's tools are
//!    listed in `TOOLS`, the short commands in `short`, and the others in `built_in`.
//! 2. `run_tool` opens a session, has `tool` parse the arguments, and calls the tool's `run`, which
//!    returns an [`Exit`].
//!
//! Arguments, sessions, connections and output are in `ottla-cli`. Kafka's tools are in
//! `ottla-admin-tools` and `ottla-record-tools`, and what they do with a cluster is in
//! `ottla-operations`.
//!
//! Invariant: flags, plain results and their order are Kafka's. Beyond Kafka, errors are one line
//! on standard error with a non-zero exit code, a dry run changes nothing, names take precedence
//! over patterns, and there are JSON and tables on a terminal. `KAFKA_CLI_COMPAT=4.3` turns off the
//! differences in standard output and exit codes.
//!
//! Invariant: tools reach a running cluster only as clients. Offline tools read data directories
//! and buckets directly. No tool depends on the node crate.

// The way from a command line to a command.
mod built_in;
mod dispatch;
mod tool;

// The commands that only `ottla` has.
mod browse;
mod catalog;
mod certificates;
mod check;
mod completion;
mod copy;
mod environment;
mod generate;
mod health;
mod kubernetes;
mod links;
mod overview;
mod profile;
mod quickstart;
mod restore;
mod schemas;
mod short;
mod users;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use ottla_admin_tools::{
    acls, broker_api_versions, client_compatibility, client_metrics, cluster, configs,
    consumer_groups, delegation_tokens, delete_records, features, get_offsets, groups,
    leader_election, log_dirs, metadata_quorum, metadata_shell, reassign_partitions,
    replica_verification, run_class, server, share_groups, storage, streams_application_reset,
    streams_groups, topics, transactions, verifiable,
};
use ottla_cli::tool::Tool;
use ottla_record_tools::{
    confluent_tools, console_consumer, console_producer, console_share_consumer,
    consumer_perf_test, dump_log, e2e_latency, producer_perf_test, share_consumer_perf_test,
};

pub use dispatch::dispatch;
pub use ottla_admin_tools::topics::declarative::startup::read_topics_file;
pub use ottla_cli::exit::Exit;
pub use ottla_cli::help::KAFKA_VERSION;

/// All tools, sorted by name.
const TOOLS: &[Tool] = &[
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

/// A command of `ottla` that is not one of Kafka's tools.
pub struct OwnCommand {
    /// Returns the command's clap definition.
    pub command: fn() -> Command,
    /// Runs the command with the arguments after its name.
    pub run: fn(Vec<OsString>) -> ExitCode,
}

/// Returns the tool with exactly this name, such as `kafka-topics`.
fn tool_named(name: &str) -> Option<&'static Tool> {
    TOOLS.iter().find(|tool| tool.name == name)
}

/// Returns the tool for a program like `kafka-topics`, `/bin/kafka-topics.sh` or
/// `KAFKA-TOPICS.EXE`.
fn find_tool(program: &OsString) -> Option<&'static Tool> {
    let file_name = Path::new(program)
        .file_name()?
        .to_str()?
        .to_ascii_lowercase();
    let without_suffix = [".sh", ".bat", ".exe"]
        .iter()
        .find_map(|suffix| file_name.strip_suffix(suffix));

    tool_named(without_suffix.unwrap_or(&file_name))
}

/// Returns whether this is the name of one of Kafka's scripts, such as `kafka-topics.sh` or
/// `kafka-topics.bat`.
fn is_script_name(program: &OsString) -> bool {
    let suffix = Path::new(program)
        .extension()
        .unwrap_or_default()
        .to_ascii_lowercase();
    (suffix == "sh" || suffix == "bat") && find_tool(program).is_some()
}

/// Returns the arguments of all tools but the named one, so that the error for an unknown flag can
/// say which tool has it.
fn other_tools(name: &str) -> Vec<Command> {
    // Skip Confluent's console tools, which duplicate the options of Kafka's.
    let is_duplicate = |tool: &Tool| tool.noun().contains("-console-");

    TOOLS
        .iter()
        .filter(|tool| tool.name != name && !is_duplicate(tool))
        .map(|tool| (tool.command)())
        .collect()
}

/// Splits a partial command line as bash, zsh, fish and PowerShell do, for tests and fuzzers.
pub fn words_in_each_shell(line: &str, variables: &BTreeMap<String, String>) -> Vec<Vec<String>> {
    completion::words_in_each_shell(line, variables)
}
