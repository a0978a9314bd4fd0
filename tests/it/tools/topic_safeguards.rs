//! Tests the topic commands on compacted topics, with few permissions, and without an API.

use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, MetadataRequest};
use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::terminal::on_terminal;
use super::{assert_fails, run_ok};
use crate::client::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};

const WARNING: &str = "is compacted, and more partitions move its keys";

fn at(broker: &Broker, line: &str) -> Call {
    call(line).variable("KAFKA_BOOTSTRAP_SERVERS", &broker.address.to_string())
}

/// Runs a command that must succeed, and returns its standard output and error.
async fn streams(mut call: Call) -> (String, String) {
    let output = call.output().await;
    assert!(output.status.success(), "{output:?}");

    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    (text(output.stdout), text(output.stderr))
}

#[tokio::test]
async fn the_advice_to_purge_a_compacted_topic_disables_retention_and_restores_the_configs() {
    let broker = Broker::with_properties(&["log.retention.bytes=1"]);
    let ottla = |words: &str| at(&broker, &format!("ottla {words}"));
    run_ok(ottla(
        "topics create t -p 2 -c cleanup.policy=compact -c retention.ms=1h",
    ))
    .await;
    for partition in 0..2 {
        let produce = format!("produce t -p {partition} -k key --timestamp -30d");
        run_ok(ottla(&produce).input(b"old\n")).await;
    }
    let before = run_ok(ottla("topics export")).await;

    let error = ottla("topics purge t -p 0 --yes").transcript().await;
    let commands: Vec<&str> = error
        .split("'ottla ")
        .skip(1)
        .filter_map(|rest| rest.split('\'').next())
        .collect();
    let [allow, restore] = commands[..] else {
        panic!("{error}");
    };

    // Neither command can delete a record, so neither asks.
    let shown = on_terminal(ottla(allow).command, 200, "n\n").await;
    assert!(!shown.contains("[y/N]"), "{shown}");
    let described = run_ok(ottla("topics describe t")).await;
    for limit in ["retention.ms=-1", "retention.bytes=-1"] {
        assert!(described.contains(limit), "{described}");
    }

    run_ok(ottla("topics purge t -p 0 --yes")).await;
    on_terminal(ottla(restore).command, 200, "n\n").await;

    assert_eq!(run_ok(ottla("topics export")).await, before);
    assert_eq!(run_ok(ottla("consume t")).await, "old\n");
}

#[tokio::test]
async fn more_partitions_warn_only_for_a_compacted_topic_with_records() {
    let broker = Broker::start();
    let run = |line: &str| at(&broker, line);
    run_ok(run(
        "ottla topics create table empty _schemas -c cleanup.policy=compact",
    ))
    .await;
    run_ok(run("ottla topics create log")).await;
    for topic in ["table", "log"] {
        run_ok(run(&format!("ottla produce {topic} -k key")).input(b"value\n")).await;
    }
    let apply = |entry: &str, flags: &str| {
        run(&format!("ottla topics apply - {flags}")).input(format!("topics: [{entry}]").as_bytes())
    };

    for (topic, warns) in [("table", true), ("empty", false), ("log", false)] {
        let preview = format!("ottla topics alter {topic} -p 2 --dry-run");
        for call in [
            run(&preview),
            run(&format!(
                "kafka-topics --alter --topic {topic} --partitions 4"
            )),
            apply(&format!("{{name: {topic}, partitions: 5}}"), "--dry-run"),
        ] {
            let (_, notices) = streams(call).await;
            assert_eq!(notices.contains(WARNING), warns, "{topic}: {notices}");
        }
    }

    // The policy after the change counts, and a request that adds nothing gets only its error.
    let line = "ottla topics alter log -p 5 -c cleanup.policy=compact --dry-run";
    assert!(streams(run(line)).await.1.contains(WARNING));
    assert!(
        !run("ottla topics alter table -p 4")
            .transcript()
            .await
            .contains(WARNING)
    );

    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(
        dir.path().join("t.yaml"),
        "topics: [{name: table, partitions: 5}]",
    )
    .expect("room");
    for line in [
        "ottla topics alter table -p 5",
        "kafka-topics --alter --topic table --partitions 5",
        "ottla topics apply t.yaml --execute",
    ] {
        let shown = on_terminal(run(line).within(dir.path()).command, 200, "n\n").await;
        assert!(
            shown.contains(WARNING) && shown.contains("Nothing was changed"),
            "{shown}"
        );
    }
    run_ok(apply("{name: table, partitions: 4}", "--check")).await;

    let line = format!(
        "kafka-topics --bootstrap-server {} --alter --topic table --partitions 5",
        broker.address
    );
    let as_kafka = call(&line).variable("KAFKA_CLI_COMPAT", "4.3");
    assert_eq!(on_terminal(as_kafka.command, 200, "").await, "");
    run_ok(apply("{name: table, partitions: 5}", "--check")).await;

    let schemas = "{name: _schemas, partitions: 2}";
    assert_fails(apply(schemas, "--execute"), "add --yes").await;
    run_ok(apply(schemas, "--execute --yes")).await;
}

#[tokio::test]
async fn a_missing_permission_is_named() {
    let broker = Broker::with_properties(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let run = |line: &str| at(&broker, line);
    run_ok(run("ottla topics create open orders")).await;
    run_ok(run("ottla produce orders").input(b"value\n")).await;
    run_ok(run(
        "kafka-acls --add --allow-principal User:ANONYMOUS --producer --topic orders",
    ))
    .await;

    // What this user cannot read may be lost.
    for (change, reason) in [
        ("-p 2", "cannot be read, so it may have records with keys"),
        (
            "-c retention.ms=1h",
            "an unknown retention.ms and up to 1 record",
        ),
    ] {
        assert_fails(run(&format!("ottla topics alter orders {change}")), reason).await;
    }

    let (out, notices) = streams(run("ottla topics describe --output json")).await;
    let topics: Value = serde_json::from_str(&out).expect("JSON");
    assert!(
        topics[0]["configs"].is_object() && topics[1]["configs"].is_null(),
        "{out}"
    );
    assert_eq!(topics[1]["partitions"][0]["leader"], 1);
    assert!(
        notices.contains("'orders': this user lacks DescribeConfigs"),
        "{notices}"
    );
    assert_eq!(streams(run("ottla topics describe open")).await.1, "");

    for line in [
        "kafka-topics --describe --topic orders",
        "ottla topics describe --under-min-isr-partitions",
        "ottla topics export",
    ] {
        assert_fails(run(line), "lacks DescribeConfigs").await;
    }
    assert_fails(
        run("ottla topics purge orders --yes"),
        "lacks Delete on the topic",
    )
    .await;
}

#[tokio::test]
async fn a_missing_api_is_neither_a_timeout_nor_worth_a_retry() {
    let builder = FakeBrokerBuilder::new().await;
    let port = builder.port();
    let broker = builder
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 0))
        })
        .on::<ListOffsetsRequest>(|request, _| {
            let is_latest = request.topics[0].partitions[0].timestamp == -1;
            let partition = ListOffsetsPartitionResponse {
                offset: i64::from(is_latest),
                ..Default::default()
            };
            let topic = ListOffsetsTopicResponse {
                name: "t".to_owned(),
                partitions: vec![partition],
                ..Default::default()
            };
            Action::Answer(ListOffsetsResponse {
                topics: vec![topic],
                ..Default::default()
            })
        })
        .start();
    let ottla = |words: &str| call(&format!("ottla topics {words} -b {}", broker.servers()));

    let said = ottla("purge t --yes").transcript().await;
    assert!(
        said.contains("UnsupportedVersionException")
            && said.contains("lacks the DeleteRecords API"),
        "{said}"
    );
    assert!(
        !said.contains("Timeout") && !said.contains("retry"),
        "{said}"
    );

    let (out, notices) = streams(ottla("describe t")).await;
    assert!(
        out.contains("Leader: 1") && notices.contains("DescribeConfigs"),
        "{out}{notices}"
    );
}
