//! Tests the error object of `--output json`.

use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::help::{commands_with_json, program};
use super::{call_at, produce, run_ok};
use crate::client::fake_broker::closed_port;

/// Runs a call that must fail, and returns the documents that it prints.
async fn documents(call: &mut Call) -> Vec<Value> {
    let output = call.output().await;
    assert!(!output.status.success(), "{}: {output:?}", call.line);

    serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(|document| document.unwrap_or_else(|_| panic!("{}: {output:?}", call.line)))
        .collect()
}

async fn assert_code(mut call: Call, code: &str) {
    let printed = documents(&mut call).await;
    assert!(
        printed.len() == 1
            && printed[0]["error"]["code"] == code
            && printed[0]["error"]["message"].is_string(),
        "{}: {printed:?}",
        call.line
    );
}

#[tokio::test]
async fn invalid_arguments_are_one_object_in_every_command() {
    let ways = [" --output json", " -o json", " --output=json", ""];

    for (command, way) in commands_with_json().await.iter().zip(ways.iter().cycle()) {
        let mut mistake = call(&format!("{} --no-such-flag{way}", program(command)));
        if way.is_empty() {
            mistake = mistake.variable("KAFKA_OUTPUT", "json");
        }
        assert_code(mistake, "INVALID_ARGUMENTS").await;
    }

    assert_code(call("ottla nothing -o json"), "INVALID_ARGUMENTS").await;
    for mut quiet in [
        call("ottla topics --no-such-flag --output plain").variable("KAFKA_OUTPUT", "json"),
        call("kafka-topics --no-such-flag --output json").variable("KAFKA_CLI_COMPAT", "4.3"),
    ] {
        assert!(documents(&mut quiet).await.is_empty(), "{}", quiet.line);
    }
}

#[tokio::test]
async fn common_failures_have_their_own_codes() {
    const NO_TOPIC: &str = "UNKNOWN_TOPIC_OR_PARTITION";
    const NO_GROUP: &str = "GROUP_ID_NOT_FOUND";

    let broker = Broker::start();
    run_ok(call_at(&broker, "ottla topics create|t|u")).await;

    for (line, code) in [
        ("ottla topics describe|none", NO_TOPIC),
        ("ottla topics describe|none|other", NO_TOPIC),
        ("ottla topics delete|none", NO_TOPIC),
        ("ottla consume|none", NO_TOPIC),
        ("ottla produce|none", NO_TOPIC),
        ("ottla configs get|topic|none", NO_TOPIC),
        ("kafka-topics|--describe|--topic|none", NO_TOPIC),
        ("ottla groups describe|none", NO_GROUP),
        ("ottla lag|none", NO_GROUP),
        ("ottla consume|-g|none|--peek", NO_GROUP),
        ("ottla consume|t|-p|9", NO_TOPIC),
        ("ottla consume|t|-fn1|-kx|--timeout|1s", "TOO_FEW_RECORDS"),
        ("ottla topics|--profile|none", "RESOURCE_NOT_FOUND"),
        (
            "ottla topics|--command-config|none",
            "INVALID_CLIENT_CONFIG",
        ),
        ("ottla topics create|t", "TOPIC_ALREADY_EXISTS"),
        ("ottla topics create|t|u", "TOPIC_ALREADY_EXISTS"),
        ("ottla topics delete|--include|t.*", "CONFIRMATION_REQUIRED"),
        ("ottla users password|none", "RESOURCE_NOT_FOUND"),
        ("ottla sql|SELECT FROM", "INVALID_STATEMENT"),
        ("ottla topics|-X|retries=many", "INVALID_CLIENT_CONFIG"),
    ] {
        assert_code(call_at(&broker, &format!("{line}|-o|json")), code).await;
    }

    let closed = format!("127.0.0.1:{}", closed_port().await);
    for line in [
        format!("topics -b {closed}"),
        format!("consume t -b {closed}"),
        format!("produce t -b {closed}"),
        format!("groups -b {closed}"),
        format!("schemas --schema-registry http://{closed} -X max.retries=0"),
        format!("connect status --url http://{closed}"),
    ] {
        let line = format!("ottla {line} --timeout 0.2s -o json");
        assert_code(call(&line), "CONNECTION_FAILED").await;
    }
}

#[tokio::test]
async fn a_denial_has_kafkas_code() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ]);

    for (line, code) in [
        ("ottla topics create|t", "TOPIC_AUTHORIZATION_FAILED"),
        ("ottla topics describe|t", "TOPIC_AUTHORIZATION_FAILED"),
        ("ottla consume|t", "TOPIC_AUTHORIZATION_FAILED"),
        ("ottla acls list", "CLUSTER_AUTHORIZATION_FAILED"),
    ] {
        assert_code(call_at(&broker, &format!("{line}|-o|json")), code).await;
    }
}

#[tokio::test]
async fn the_object_follows_a_partial_result_and_is_never_imported() {
    let broker = Broker::start();
    run_ok(call_at(&broker, "ottla topics create|t")).await;
    produce(&broker, "t", "a\n").await;

    let mut partly = call_at(&broker, "ottla topics describe|t|none|-o|json");
    let printed = documents(&mut partly).await;
    assert_eq!(printed.len(), 2, "{printed:?}");
    assert_eq!(printed[0][0]["topic"], "t");
    assert_eq!(printed[1]["error"]["code"], "UNKNOWN_TOPIC_OR_PARTITION");

    let import = call_at(&broker, "ottla produce|t|--input|json");
    let error = format!("{}\n", printed[1]);
    let said = import.piped_input(error.as_bytes()).transcript().await;
    assert!(
        said.contains("wrote this input has failed") && said.ends_with("exit code 1\n"),
        "{said}"
    );
    assert_eq!(run_ok(call_at(&broker, "ottla consume|t")).await, "a\n");

    // A reader of text would take the object for a value.
    let text = call_at(&broker, "ottla consume|none|--format|%s");
    let mut text = text.variable("KAFKA_OUTPUT", "json");
    assert!(documents(&mut text).await.is_empty());

    // This report has the error of each partition.
    run_ok(call_at(&broker, "ottla consume|t|-g|g")).await;
    let line = "ottla groups delete-offsets|g|-t|t|-t|none|--yes|-o|json";
    let printed = documents(&mut call_at(&broker, line)).await;
    assert!(printed.len() == 1 && printed[0].is_array(), "{printed:?}");
}
