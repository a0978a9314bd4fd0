//! Tests that a persistent query either processes an unusual record or reports that it is stuck.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::{Broker, Server};

const READINGS: &str = "CREATE STREAM readings (room STRING, taken BIGINT) WITH \
                        (KAFKA_TOPIC='readings', VALUE_FORMAT='JSON', PARTITIONS=1, \
                        TIMESTAMP='taken');";

/// Writes three readings. The second has a timestamp one day ahead.
fn send_readings(broker: &Broker) {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64;
    let readings = [("hall", now), ("attic", now + 86_400_000), ("hall", now)];
    let lines: String = readings
        .iter()
        .map(|(room, taken)| format!("{}\n", json!({ "room": room, "taken": taken })))
        .collect();
    broker.tool("console-producer --topic readings", &lines);
}

/// Returns the id of the query that a statement starts.
fn start(server: &Server, statement: &str) -> String {
    server.run(statement)["commandStatus"]["queryId"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn await_state(server: &Server, id: &str, state: &str, error: &str) {
    eventually(format!("{state} with {error}"), || {
        let query = &server.run(&format!("EXPLAIN {id};"))["queryDescription"];
        (query["state"] == state && query["queryErrors"].to_string().contains(error)).then_some(())
    });
}

#[test]
fn a_record_with_a_far_future_timestamp_is_aggregated_normally() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(&format!(
        "{READINGS} CREATE TABLE counts AS SELECT room, COUNT(*) n FROM readings GROUP BY room;"
    ));
    send_readings(&broker);
    server.await_rows("SELECT * FROM counts;", &json!([["attic", 1], ["hall", 2]]));
}

#[test]
fn a_stuck_query_reports_the_blocking_record_and_its_lag() {
    let broker = Broker::start();
    let server = broker.server(&[
        "processing.guarantee=exactly_once_v2",
        "ksql.query.retry.backoff.max.ms=500",
    ]);
    broker.tool("topics --create --topic strict --partitions 1", "");
    server.run(READINGS);
    let id = start(
        &server,
        "CREATE STREAM copies WITH (KAFKA_TOPIC='strict') AS SELECT * FROM readings;",
    );
    send_readings(&broker);
    await_state(
        &server,
        &id,
        "ERROR",
        "offset 1 of readings-0: strict refuses the record",
    );
    eventually("the lag", || {
        (server.metric(&format!("ottla_sql_query_lag{{query=\"{id}\"}}")) >= 2.0).then_some(())
    });

    broker.tool(
        "configs --alter --topic strict --add-config message.timestamp.after.max.ms=172800000",
        "",
    );
    server.await_rows(
        "SELECT room FROM copies;",
        &json!([["attic"], ["hall"], ["hall"]]),
    );
}

#[test]
fn a_query_whose_topic_is_gone_is_not_running() {
    let broker = Broker::start_with(&["auto.create.topics.enable=false"]);
    let server = broker.server(&[]);
    server.run(READINGS);
    let id = start(&server, "CREATE STREAM copies AS SELECT * FROM readings;");
    broker.tool("topics --delete --topic COPIES", "");
    send_readings(&broker);
    await_state(
        &server,
        &id,
        "UNRESPONSIVE",
        "the topic COPIES does not exist",
    );
    assert_eq!(server.send("GET /ready", &[], "").status, 503);
    assert_eq!(
        server.metric("ottla_sql_persistent_queries{state=\"UNRESPONSIVE\"}"),
        1.0
    );
    eventually("the lag", || {
        (server.metric(&format!("ottla_sql_query_lag{{query=\"{id}\"}}")) == 3.0).then_some(())
    });

    broker.tool(
        "topics --create --topic COPIES --partitions 1 --config \
         message.timestamp.type=LogAppendTime",
        "",
    );
    await_state(&server, &id, "RUNNING", "");
    server.await_rows(
        "SELECT room FROM copies;",
        &json!([["attic"], ["hall"], ["hall"]]),
    );
}

#[test]
fn the_brokers_do_not_create_the_deleted_topic_of_a_table() {
    let broker = Broker::start();
    let server = broker.server(&["ksql.query.retry.backoff.max.ms=500"]);
    server.run(READINGS);
    let id = start(
        &server,
        "CREATE TABLE counts AS SELECT room, COUNT(*) n FROM readings GROUP BY room;",
    );
    broker.tool("topics --delete --topic COUNTS", "");
    send_readings(&broker);
    await_state(&server, &id, "ERROR", "with cleanup.policy=compact");

    broker.tool(
        "topics --create --topic COUNTS --config cleanup.policy=compact --config \
         message.timestamp.type=LogAppendTime",
        "",
    );
    server.await_rows("SELECT * FROM counts;", &json!([["attic", 1], ["hall", 2]]));
}
