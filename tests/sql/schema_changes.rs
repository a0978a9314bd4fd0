//! Tests that a running query loses no record when its topic's schema changes.

use test_support::wait::{eventually, wait_until};

use crate::shell::TestEnv;

const QUERY: &str = "TABLE totals AS SELECT shop, SUM(cents) AS total FROM payments WINDOW \
                     TUMBLING (SIZE 10000 DAYS) GROUP BY shop;";

fn pay(place: &TestEnv, cents_type: &str, cents: i64) {
    let fields = format!(
        r#"{{"name": "shop", "type": "string"}}, {{"name": "cents", "type": "{cents_type}"}}"#
    );
    place.ok(&format!(
        r#"echo '{{"type": "record", "name": "Payment", "fields": [{fields}]}}' >s.avsc
        echo '{{"shop": "a", "cents": {cents}}}' | ottla produce payments --value-schema s.avsc"#
    ));
}

fn submit(place: &TestEnv, statements: &str) -> String {
    place.ok(&format!("ottla sql $SERVER <<'END'\n{statements}\nEND"))
}

fn await_total(place: &TestEnv, total: i64) {
    wait_until(format!("the total is {total}"), || {
        let pull = "ottla sql $SERVER --output json 'SELECT total FROM totals'";
        place.run(pull).out.trim() == format!(r#"{{"TOTAL":{total}}}"#)
    });
}

/// Waits until the query has stopped, and returns its error.
fn await_error(place: &TestEnv) -> String {
    eventually("the query stops", || {
        let explanation = submit(place, "EXPLAIN CTAS_TOTALS_0;");
        let (_, error) = explanation.split_once("does not fit its column")?;
        explanation.contains("ERROR").then(|| error.to_owned())
    })
}

fn start() -> TestEnv {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    place.ok("ottla topics create payments --partitions 1");
    pay(&place, "int", 1);
    submit(
        &place,
        &format!(
            "SET 'auto.offset.reset'='earliest';
             CREATE STREAM payments WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='AVRO');
             CREATE {QUERY}"
        ),
    );
    pay(&place, "long", 2);
    await_total(&place, 3);

    pay(&place, "long", 5_000_000_000);
    pay(&place, "long", 4);
    place
}

#[test]
fn the_statement_in_the_error_continues_a_query_with_its_state() {
    let place = start();
    let error = await_error(&place);
    assert!(error.contains("->CENTS"), "{error}");

    let (_, rest) = error.split_once("To read it, run ").unwrap();
    let (widening, _) = rest.split_once(';').unwrap();
    submit(&place, &format!("{widening}; CREATE OR REPLACE {QUERY}"));
    await_total(&place, 5_000_000_007);
}

#[test]
fn a_property_skips_the_values_that_do_not_fit() {
    let place = start();
    await_error(&place);

    submit(
        &place,
        &format!("SET 'ksql.fail.on.schema.mismatch'='false'; CREATE OR REPLACE {QUERY}"),
    );
    await_total(&place, 7);
}
