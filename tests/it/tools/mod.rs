//! The tools as programs: their whole standard output, standard error and exit code.

mod acls;
mod arguments;
mod broker_api_versions;
#[cfg(target_os = "linux")]
mod browse;
mod certificates;
mod check;
mod check_replicas;
mod client_compatibility;
mod client_metrics;
mod cluster;
mod completion;
mod configs;
mod connect_internal_topics;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod copy;
mod copying;
mod delegation_tokens;
mod delete_records;
mod dry_run;
mod dump_log;
mod features;
mod first_hour;
mod generated;
mod get_offsets;
mod groups;
mod guesses;
mod health;
mod leader_election;
mod levels;
mod log_dirs;
mod looking;
mod lost_brokers;
mod metadata_quorum;
mod metadata_shell;
mod names;
mod narrow;
#[cfg(target_os = "linux")]
mod pasting;
mod perf;
mod profile;
mod queries;
mod reassign_partitions;
mod recognition;
mod regular_expressions;
mod replica_verification;
mod run_class;
#[cfg(target_os = "linux")]
pub(crate) mod screen;
mod searching;
mod secrets;
mod serve_secure;
mod server;
mod share_groups;
mod short;
mod stopping;
mod storage;
mod strangers;
mod streams_application_reset;
mod streams_groups;
mod terminal;
mod test_data;
mod topic_policy;
mod topics;
mod transactional_message_copier;
mod transactions;
mod verifiable;
mod waiting;
mod wrong_cluster;

use std::io::{Seek, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::Command;

use crate::broker::Broker;
use crate::hangs::default_signals;

/// Where a program is: the tests have built them all.
fn executable(program: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_ottla")).with_file_name(program);
    assert!(path.exists(), "{program} is not a program of this package");
    path
}

/// A call of a program, in an environment that says nothing about Kafka.
pub(crate) struct Call {
    command: Command,
    line: String,
}

/// A call as it would be typed: the program's name and its arguments, blanks between them.
pub(crate) fn call(line: &str) -> Call {
    crate::watchdog::watch();
    let mut words = line.split(' ');
    let program = words.next().expect("a program");
    let mut command = Command::new(executable(program));
    // The profiles of whoever runs the tests are none of theirs.
    command.args(words).stdin(Stdio::null()).env("XDG_CONFIG_HOME", "/nonexistent");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let is_of_login = text.starts_with("AWS_") || text.starts_with("OAUTH_") || text.to_uppercase().ends_with("_PROXY");
        if is_of_login || text.starts_with("KAFKA_") || text.starts_with("CLICOLOR") || text == "NO_COLOR" {
            command.env_remove(&name);
        }
    }
    Call { command, line: line.to_owned() }
}

fn copy_variables(from: &std::process::Command, to: &mut Command) {
    for (name, value) in from.get_envs() {
        match value {
            Some(value) => to.env(name, value),
            None => to.env_remove(name),
        };
    }
}

impl Call {
    pub(crate) fn argument(mut self, argument: &str) -> Call {
        self.command.arg(argument);
        self.line.push_str(&format!(" '{argument}'"));
        self
    }

    pub(crate) fn variable(mut self, name: &str, value: &str) -> Call {
        self.command.env(name, value);
        self.line.insert_str(0, &format!("{name}={value} "));
        self
    }

    /// What the program reads on standard input, instead of nothing.
    pub(crate) fn input(mut self, input: &[u8]) -> Call {
        let mut file = tempfile::tempfile().expect("a temporary file");
        file.write_all(input).and_then(|()| file.rewind()).expect("room for the input");
        self.command.stdin(Stdio::from(file));
        self
    }

    /// Returns the command, for a test that sends it a signal which the tests may have inherited as
    /// ignored. It has the arguments and the variables of this call.
    fn with_default_signals(&self) -> Command {
        let (wanted, mut command) = (self.command.as_std(), Command::new("env"));
        command.args(default_signals()).arg(wanted.get_program()).args(wanted.get_args()).stdin(Stdio::null());
        copy_variables(wanted, &mut command);
        command
    }

    /// Runs in this directory.
    fn within(mut self, directory: &Path) -> Call {
        self.command.current_dir(directory);
        self
    }

    /// Runs to the end.
    pub(crate) async fn output(&mut self) -> std::process::Output {
        self.command.output().await.expect("starts")
    }

    /// Runs to the end: the command line, standard output, standard error with `! ` before each line, and the exit code if it is not 0.
    async fn transcript(mut self) -> String {
        let output = self.output().await;
        let mut text = format!("$ {}\n{}", self.line, String::from_utf8_lossy(&output.stdout));
        // `recognition` tests the exception at the end of an error.
        for line in String::from_utf8_lossy(&output.stderr).lines().filter(|line| !line.starts_with("Caused by: ")) {
            let end = [" (org.apache.kafka.", " (java."].iter().find_map(|start| line.find(start)).unwrap_or(line.len());
            text.push_str(&format!("! {}\n", &line[..end]));
        }
        if let Some(code) = output.status.code().filter(|code| *code != 0) {
            text.push_str(&format!("exit code {code}\n"));
        }
        text
    }
}

/// Runs calls one after the other against a broker, whose address is added to each, and joins their transcripts. What differs from run to
/// run (the address, topic ids) is replaced.
async fn session(broker: &Broker, lines: &[&str]) -> String {
    let address = broker.address.to_string();
    let mut transcripts = String::new();
    for line in lines {
        let (program, rest) = line.split_once(' ').expect("arguments");
        let transcript = call(&format!("{program} --bootstrap-server {address} {rest}")).transcript().await;
        let transcript = transcript.replace(&format!(" --bootstrap-server {address}"), "").replace(&address, "BROKER");
        transcripts.push_str(&transcript);
    }
    let ids = regex::Regex::new("(TopicId: |id |\"topicId\":\")[A-Za-z0-9_-]{22}").expect("a pattern");
    ids.replace_all(&transcripts, "${1}ID").into_owned()
}

/// A call with the broker's address. Its words have `|` between them, so that they may contain blanks.
fn at(broker: &Broker, words: &str) -> Call {
    let mut words = words.split('|');
    let call = call(&format!("{} --bootstrap-server {}", words.next().expect("a command"), broker.address));
    words.fold(call, Call::argument)
}

/// Runs a call that must succeed, and returns its standard output.
async fn done(mut call: Call) -> String {
    let output = call.output().await;
    assert!(output.status.success(), "{}: {output:?}", call.line);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a call that must fail with these words.
async fn refused(mut call: Call, words: &str) {
    let output = call.output().await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains(words) && said.len() < 1000, "{}: not '{words}': {said:.1000}", call.line);
}

/// Writes these lines to a topic.
async fn produce(broker: &Broker, topic: &str, lines: &str) {
    let producer = call(&format!("kafka-console-producer --bootstrap-server {} --topic {topic}", broker.address));
    let output = producer.input(lines.as_bytes()).output().await;
    assert!(output.status.success(), "{output:?}");
}
