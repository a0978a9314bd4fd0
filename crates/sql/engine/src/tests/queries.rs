//! Tests of the output of persistent, push and one-off queries.

use ottla_sql_language::ast::Statement;
use ottla_streams_core::{RawRecord, StreamsError};

use super::rig::TestEngine;
use crate::IncidentKind;

const SOURCES: &str = "CREATE STREAM s (k STRING KEY, a INT, b STRING) WITH (KAFKA_TOPIC='s', PARTITIONS=1, FORMAT='DELIMITED');
                       CREATE STREAM r (k STRING KEY, w INT) WITH (KAFKA_TOPIC='r', PARTITIONS=1, FORMAT='DELIMITED');
                       CREATE TABLE t (id STRING PRIMARY KEY, c BIGINT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, FORMAT='DELIMITED');";

#[test]
fn bad_record_is_skipped_failed_expression_is_null_and_both_are_logged() {
    let mut run = TestEngine::from_sql(&format!(
        "{SOURCES} CREATE STREAM o AS SELECT k, b, 6 / a AS q FROM s;"
    ))
    .start("O");
    assert_eq!(run.send("s k=2,x k=two,y k=0,z"), ["k=x,3", "k=z,"]);

    let incidents = run.incidents();
    assert_eq!(
        incidents[0].kind,
        IncidentKind::Deserialization {
            topic: "s".into(),
            is_key: false
        }
    );
    assert_eq!(
        (
            incidents.len(),
            &*incidents[1].logger,
            run.driver.counters().unreadable
        ),
        (2, "CSAS_O_0.Project", 1)
    );
    assert!(
        incidents[1]
            .message
            .starts_with("Error computing expression (6 / A) for column Q"),
        "{incidents:?}"
    );
}

#[test]
fn table_with_timestamp_column_applies_tombstones_and_skips_invalid_times() {
    let rig = TestEngine::from_sql(
        "CREATE TABLE t (id STRING PRIMARY KEY, ts BIGINT, n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, FORMAT='DELIMITED', TIMESTAMP='ts');
         CREATE TABLE o AS SELECT id, ROWTIME AS seen FROM t;",
    );
    assert_eq!(
        rig.start("O").send("t a=70,1@5 a=,2@6 a=null@7"),
        ["a=70", "a=null"]
    );
}

#[test]
fn join_matches_after_rekey_across_partitions() {
    let rig = TestEngine::from_sql(&format!(
        "{SOURCES} CREATE TABLE o AS SELECT id, SUM(a * c) total FROM s JOIN t ON b = id GROUP BY \
         id;"
    ));
    let mut run = rig.start_on("O", 5);
    run.send("t x=10 y=100");
    assert_eq!(
        run.send("s p=1,x q=2,y r=3,x s=4,z"),
        ["x=10", "y=200", "x=40"]
    );
}

#[test]
fn count_takes_the_rows_of_an_outer_join_that_have_no_left_side() {
    let select = "SELECT w, COUNT(*) n FROM s FULL JOIN r WITHIN 1 SECOND ON s.k = r.k GROUP BY w";
    assert_eq!(
        TestEngine::from_sql(&format!("{SOURCES} CREATE TABLE o AS {select};"))
            .start("O")
            .send("r k=7"),
        ["7=1"]
    );
}

#[test]
fn a_join_can_be_aggregated_in_windows_with_their_bounds() {
    let select = "SELECT k, s.WINDOWEND AS until, SUM(c) n FROM s JOIN t ON k = id WINDOW TUMBLING \
                  (SIZE 1 SECOND) GROUP BY k";
    let mut run =
        TestEngine::from_sql(&format!("{SOURCES} CREATE TABLE o AS {select};")).start("O");
    run.send("t k=4");
    assert_eq!(run.send("s k=1,x@1500"), ["k[1000]=2000,4"]);
}

#[test]
fn right_key_of_a_foreign_key_join_cannot_key_the_next_join() {
    let table = |name: &str| {
        format!(
            "CREATE TABLE {name} (id STRING PRIMARY KEY, f STRING) WITH (KAFKA_TOPIC='{name}', \
             PARTITIONS=1, FORMAT='JSON');"
        )
    };
    let mut rig = TestEngine::from_sql(&["a", "b", "c"].map(table).concat());
    rig.assert_rejects(
        "CREATE TABLE o AS SELECT * FROM a JOIN b ON a.f = b.id JOIN c ON b.id = c.id;",
        "not supported as part of n-way joins",
    );
    rig.run("CREATE TABLE o AS SELECT * FROM a JOIN b ON a.f = b.id JOIN c ON a.id = c.id;");
}

#[test]
fn a_push_query_shows_a_deleted_row_with_its_key_under_any_alias() {
    let rows = TestEngine::from_sql(SOURCES).push(
        "SELECT c, id AS who FROM t WHERE c > 1 EMIT CHANGES",
        &["t a=1 a=2 a=0 a=null"],
    );
    assert_eq!(rows, ["[2, 'a']", "deleted [null, 'a']"]);
}

#[test]
fn a_one_off_query_gives_final_rows_and_joins_a_table_as_it_is_now() {
    let rig = TestEngine::from_sql(SOURCES);
    assert_eq!(
        rig.one_off("SELECT * FROM t", &["t a=1 b=2 a=3 b=null"]),
        ["['a', 3]"]
    );
    assert_eq!(
        rig.one_off("SELECT COUNT(*), AVG(a) FROM s", &["s k=1,x j=2,y"]),
        ["[2, 1.5E0]"]
    );
    assert_eq!(
        rig.one_off(
            "SELECT k, c FROM s JOIN t ON k = id",
            &["t k=9@100", "s k=1,x@5"]
        ),
        ["['k', 9]"]
    );
}

#[test]
fn a_one_off_query_warns_if_a_stream_and_its_table_share_a_topic() {
    let table = "CREATE TABLE newest (id STRING PRIMARY KEY, x INT) WITH (KAFKA_TOPIC='r', \
                 FORMAT='DELIMITED');";
    let rig = TestEngine::from_sql(&format!("{SOURCES} {table}"));
    for (stream, warnings) in [("r", 1), ("s", 0)] {
        let select = format!("SELECT k, x FROM {stream} JOIN newest ON k = id;");
        let Statement::Query(query) = rig.engine.parse(&select).unwrap() else {
            panic!("{select} is no query")
        };
        assert_eq!(
            rig.engine
                .one_off(&query, &rig.session, &rig.topics)
                .unwrap()
                .warnings
                .len(),
            warnings,
            "{select}"
        );
    }
}

#[test]
fn a_one_off_outer_join_of_streams_warns_that_it_shows_no_unmatched_row() {
    let rig = TestEngine::from_sql(SOURCES);
    for (kind, warns) in [("FULL", true), ("LEFT", true), ("INNER", false)] {
        let query = rig.query(&format!(
            "SELECT a, w FROM s {kind} JOIN r WITHIN 1 SECOND ON s.k = r.k"
        ));
        let warnings = rig
            .engine
            .one_off(&query, &rig.session, &rig.topics)
            .unwrap()
            .warnings;
        assert_eq!(
            warnings.concat().contains("shows only the rows that match"),
            warns,
            "{kind}"
        );
    }
}

#[test]
fn one_off_outer_join_keeps_the_missing_sides_key_null() {
    let table = "CREATE TABLE prices (id STRING PRIMARY KEY, p INT) WITH (KAFKA_TOPIC='prices', \
                 PARTITIONS=1, FORMAT='DELIMITED');";
    let rig = TestEngine::from_sql(&format!("{SOURCES} {table}"));
    let records = ["t k=9", "prices k=5 j=6", "s k=1,x j=2,y"];
    let from = "FROM s LEFT JOIN t ON s.k = t.id";
    assert_eq!(
        rig.one_off(
            &format!("SELECT t.id, p {from} JOIN prices ON t.id = prices.id"),
            &records
        ),
        ["['k', 5]"]
    );
    assert_eq!(
        rig.one_off(
            &format!("SELECT t.id, COUNT(*) {from} GROUP BY t.id"),
            &[records[0], records[2]]
        ),
        ["['k', 1]"]
    );
}

#[test]
fn max_sources_is_accepted_and_one_more_is_rejected() {
    let tables: String = (0..crate::MAX_SOURCES)
        .map(|n| {
            format!(
                "CREATE TABLE t{n} (id STRING PRIMARY KEY, c INT) WITH (KAFKA_TOPIC='t{n}', \
                 PARTITIONS=1, FORMAT='DELIMITED');"
            )
        })
        .collect();

    let create = |count: usize| {
        let joins: String = (0..count)
            .map(|n| format!(" LEFT JOIN t{n} ON s.k = t{n}.id"))
            .collect();
        format!("CREATE STREAM o AS SELECT k, a, t30.c FROM s{joins};")
    };
    let mut rig = TestEngine::from_sql(&format!("{SOURCES} {tables}"));
    rig.assert_rejects(&create(crate::MAX_SOURCES), "at most 32 sources");
    rig.run(&create(crate::MAX_SOURCES - 1));

    let mut run = rig.start("O");
    run.send("t30 k=9");
    assert_eq!(run.send("s k=1,x"), ["k=1,9"]);
}

#[test]
fn a_join_logs_each_bad_record_of_a_source_with_a_timestamp_column_once() {
    let rig = TestEngine::from_sql(&format!(
        "{SOURCES} CREATE STREAM e (k STRING KEY, due BIGINT, n INT) WITH (KAFKA_TOPIC='e', PARTITIONS=1, FORMAT='DELIMITED', TIMESTAMP='due');
         CREATE STREAM o AS SELECT k, n, c FROM e JOIN t ON k = id;"
    ));
    let mut run = rig.start("O");
    run.send("t k=9");
    assert_eq!(run.send("e k=soon,1 k=,2 k=5,3"), ["k=3,9"]);
    assert_eq!(run.incidents().len(), 2, "{:?}", run.incidents());
}

#[test]
fn no_record_is_skipped_while_the_registry_is_down() {
    let rig = TestEngine::from_sql(
        "CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='s', PARTITIONS=1, VALUE_FORMAT='AVRO');
         CREATE STREAM o WITH (VALUE_FORMAT='DELIMITED') AS SELECT a FROM s;",
    );
    let Ok(Statement::InsertValues(insert)) = rig.engine.parse("INSERT INTO s VALUES (7);") else {
        panic!("no INSERT")
    };

    let record = rig.engine.insert_values(&insert, &rig.session, 0).unwrap();
    let mut run = rig.start("O");
    *rig.registry.is_down.lock() = true;
    let outcome = run
        .driver
        .pipe("s", RawRecord::new(None, record.value.map(Into::into), 0));
    assert!(
        matches!(outcome, Err(StreamsError::Unavailable(_))),
        "{outcome:?}"
    );
    assert_eq!(
        (run.driver.counters().unreadable, run.incidents()),
        (0, vec![])
    );
}

#[test]
fn only_a_scalable_push_query_leaves_out_a_row_without_its_key() {
    let mut rig = TestEngine::from_sql(&format!("{SOURCES} CREATE STREAM o AS SELECT * FROM r;"));
    let count = |rig: &TestEngine| {
        rig.push("SELECT * FROM o EMIT CHANGES", &["O null=1 k=2"])
            .len()
    };
    assert_eq!(count(&rig), 2);
    rig.session
        .insert("ksql.query.push.v2.enabled".to_owned(), "true".to_owned());
    assert_eq!(count(&rig), 1);
}
