//! Tests of exactly-once processing in persistent queries.

use serde_json::{Value, json};

use crate::fixture::{Broker, CLICKS, Server, TOTALS};

fn guarantee(server: &Server, id: &str) -> Value {
    server.run(&format!("EXPLAIN {id};"))["queryDescription"]["processingGuarantee"].clone()
}

#[test]
fn a_query_runs_exactly_once_unless_its_properties_say_otherwise_and_keeps_that() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    assert_eq!(
        server.run(&format!("{CLICKS} {TOTALS}"))["warnings"],
        json!([])
    );

    let copy = "STREAM chosen AS SELECT * FROM clicks;";
    assert_eq!(
        server.run(&format!(
            "SET 'processing.guarantee'='at_least_once'; CREATE {copy}"
        ))["warnings"],
        json!([])
    );

    server.run(&format!("CREATE OR REPLACE {copy}"));
    let slow =
        server.run("SET 'commit.interval.ms'='60000'; CREATE STREAM slow AS SELECT * FROM clicks;");
    assert!(
        slow["warnings"]
            .to_string()
            .contains("CSAS_SLOW_2 runs at least once"),
        "{slow}"
    );

    drop(server);
    let server = broker.server(&[]);
    let guarantees =
        ["CTAS_TOTALS_0", "CSAS_CHOSEN_1", "CSAS_SLOW_2"].map(|id| guarantee(&server, id));
    assert_eq!(
        guarantees,
        ["exactly_once_v2", "at_least_once", "at_least_once"]
    );

    server.run("INSERT INTO clicks VALUES ('a', 1);");
    server.await_rows("SELECT * FROM totals;", &json!([["a", 1]]));
}

#[test]
fn a_cluster_without_a_transaction_log_gets_a_warning_and_a_query_that_runs() {
    let broker = Broker::start_with(&["transaction.state.log.replication.factor=3"]);
    let server = broker.server(&[]);
    let created = server.run(&format!(
        "{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1);"
    ));
    assert!(
        created["warnings"]
            .to_string()
            .contains("transaction.state.log.replication.factor is 3"),
        "{created}"
    );
    assert_eq!(guarantee(&server, "CTAS_TOTALS_0"), "at_least_once");
    server.await_rows("SELECT * FROM totals;", &json!([["a", 1]]));
}
