//! End-to-end tests of the CLI tools' stdout, stderr and exit codes.

mod acls;
mod arguments;
#[cfg(target_os = "linux")]
mod binary_records;
mod broker_api_versions;
#[cfg(target_os = "linux")]
mod browse;
mod certificates;
mod check;
mod check_replicas;
mod client_compatibility;
mod client_metrics;
mod client_properties;
mod cluster;
mod completion;
mod configs;
mod connect_internal_topics;
mod connect_to;
mod consent;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumed_records;
mod consumer_groups;
mod consuming;
mod copy;
mod copying;
mod delegation_tokens;
mod delete_records;
mod distance;
mod dry_run;
mod dump_log;
mod features;
mod file_input;
mod file_validation;
mod first_hour;
mod generated;
mod get_offsets;
mod groups;
mod guesses;
mod health;
mod help;
mod json_errors;
pub(crate) mod json_samples;
mod keys;
mod lag;
mod lag_bounds;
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
mod produce_create;
mod profile;
mod queries;
mod reassign_partitions;
mod recognition;
mod record_positions;
mod regular_expressions;
mod replica_verification;
mod resets;
mod run_class;
mod same_records;
#[cfg(target_os = "linux")]
pub(crate) mod screen;
mod script_names;
mod searching;
mod secrets;
#[cfg(target_os = "linux")]
mod serve_on_terminal;
mod serve_secure;
mod serve_secure_file;
mod server;
mod share_groups;
mod short;
mod stopping;
mod storage;
mod streams_application_reset;
mod streams_groups;
mod suggested_commands;
mod terminal;
mod test_data;
mod time_zones;
mod topic_policy;
mod topic_safeguards;
mod topics;
mod topics_file;
mod transactional_message_copier;
mod transactions;
mod verifiable;
mod vocabulary;
mod waiting;
mod wrong_cluster;
mod wrong_servers;

use std::sync::LazyLock;

use test_support::broker::Broker;
use test_support::call::{Call, call};

/// Runs commands against the broker and joins their transcripts, masking addresses and topic ids.
async fn session(broker: &Broker, lines: &[&str]) -> String {
    static IDS: LazyLock<regex::Regex> = LazyLock::new(|| {
        regex::Regex::new("(TopicId: |id |\"topicId\":\")[A-Za-z0-9_-]{22}").expect("a pattern")
    });
    let address = broker.address.to_string();
    let mut transcripts = String::new();
    for line in lines {
        let (program, rest) = line.split_once(' ').expect("arguments");
        let transcript = call(&format!("{program} --bootstrap-server {address} {rest}"))
            .transcript()
            .await;
        let transcript = transcript
            .replace(&format!(" --bootstrap-server {address}"), "")
            .replace(&address, "BROKER");
        transcripts.push_str(&transcript);
    }
    IDS.replace_all(&transcripts, "${1}ID").into_owned()
}

/// Returns a call against the broker. Arguments are separated by `|`, so they may have spaces.
fn call_at(broker: &Broker, words: &str) -> Call {
    let mut words = words.split('|');
    let call = call(&format!(
        "{} --bootstrap-server {}",
        words.next().expect("a command"),
        broker.address
    ));
    words.fold(call, Call::argument)
}

async fn run_ok(mut call: Call) -> String {
    let output = call.output().await;
    assert!(output.status.success(), "{}: {output:?}", call.line);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

async fn assert_fails(mut call: Call, words: &str) {
    let output = call.output().await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && said.contains(words) && said.len() < 1000,
        "{}: not '{words}': {said:.1000}",
        call.line
    );
}

async fn produce(broker: &Broker, topic: &str, lines: &str) {
    let producer = call(&format!(
        "kafka-console-producer --bootstrap-server {} --topic {topic}",
        broker.address
    ));
    let output = producer.input(lines.as_bytes()).output().await;
    assert!(output.status.success(), "{output:?}");
}
