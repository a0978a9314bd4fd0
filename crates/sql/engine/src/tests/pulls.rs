//! Pull queries on the stores of running queries.

use proptest::prelude::*;

use super::rig::TestEngine;

const EVENTS: &str = "CREATE STREAM e (id STRING KEY, k STRING, n INT) WITH (KAFKA_TOPIC='e', \
                      PARTITIONS=1, KEY_FORMAT='KAFKA', VALUE_FORMAT='DELIMITED');";

#[test]
fn a_pull_query_applies_having_and_the_projection_and_names_its_keys() {
    let rig = TestEngine::from_sql(&format!(
        "{EVENTS} CREATE TABLE o AS SELECT k, SUM(n) * 10 AS n FROM e GROUP BY k HAVING SUM(n) > 1;"
    ));
    let mut run = rig.start_on("O", 3);
    run.send("e _=a,1@5 _=b,2@6 _=c,3@7");
    let pull = rig.pull("SELECT k, n, ROWTIME FROM o WHERE k IN ('a', 'b', 'b', 'z')");
    assert_eq!(pull.keys().unwrap(), [b"a", b"b", b"z"]);
    assert_eq!(run.pull(&pull), ["['b', 20, 6]"]);
    run.send("e _=a,1@8");
    assert_eq!(run.pull(&pull), ["['a', 20, 8]", "['b', 20, 6]"]);
    assert!(rig.pull("SELECT * FROM o WHERE n > 20").keys().is_none());
}

#[test]
fn externally_partitioned_key_is_looked_up_in_all_partitions() {
    let rig = TestEngine::from_sql(
        "CREATE SOURCE TABLE t (id STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=3, \
         FORMAT='DELIMITED');",
    );
    let mut run = rig.start("T");
    let pull = rig.pull("SELECT * FROM t WHERE id = 'a'");
    run.send("t a=1 b=2");
    assert_eq!(
        (pull.keys(), run.pull(&pull)),
        (None, vec!["['a', 1]".to_owned()])
    );
}

#[test]
fn a_condition_with_very_many_alternatives_is_a_scan() {
    let rig = TestEngine::from_sql(&format!(
        "{EVENTS} CREATE TABLE o AS SELECT k, SUM(n) n FROM e GROUP BY k;"
    ));
    let condition = vec!["(k = 'a' OR k = 'b')"; 40].join(" AND ");
    assert!(
        rig.pull(&format!("SELECT * FROM o WHERE {condition}"))
            .explain()
            .execution_plan
            .contains("TABLE_SCAN")
    );
}

#[test]
fn comparing_a_time_column_with_an_invalid_string_is_rejected() {
    let rig = TestEngine::from_sql(
        "CREATE SOURCE TABLE t (id STRING PRIMARY KEY, seen TIMESTAMP) WITH (KAFKA_TOPIC='t', \
         PARTITIONS=1, FORMAT='JSON');",
    );
    let refusal = |rest: &str| {
        let statement = rig
            .engine
            .parse(&format!("SELECT * FROM t WHERE {rest};"))
            .unwrap();
        let ottla_sql_language::ast::Statement::Query(query) = statement else {
            panic!("{rest}")
        };
        rig.engine
            .select(&query, &rig.session, &rig.topics)
            .err()
            .map(|error| error.message)
    };

    for rest in [
        "seen > '2026-03-07 14:30:00'",
        "'x' = seen EMIT CHANGES",
        "seen BETWEEN '2026' AND 'x'",
    ] {
        assert!(
            refusal(rest).unwrap().contains("is not a TIMESTAMP"),
            "{rest}"
        );
    }

    assert!(
        refusal("FROM_UNIXTIME(ROWTIME) > '2026-03-07 14:30:00'")
            .unwrap()
            .contains("is not a TIMESTAMP")
    );
    assert!(
        refusal("CAST(seen AS DATE) = '07.03.2026' EMIT CHANGES")
            .unwrap()
            .contains("is not a DATE")
    );
    assert_eq!(
        refusal("CAST(seen AS DATE) = '2026-03-07' AND CAST(seen AS STRING) > 'x'"),
        None
    );
    assert_eq!(refusal("seen > '2026-03-07T14:30' AND id = 'x'"), None);
}

fn condition(windowed: bool) -> impl Strategy<Value = String> {
    let operator = || prop::sample::select(&["=", "<", "<=", ">", ">=", "<>"][..]);
    let key = || prop::sample::select(&["'a'", "'b'", "'bb'", "'é'", "''"][..]);
    let number = prop::sample::select(if windowed {
        &["n", "WINDOWSTART", "WINDOWEND"][..]
    } else {
        &["n"]
    });
    let leaf = prop_oneof![
        (operator(), key()).prop_map(|(operator, key)| format!("k {operator} {key}")),
        (operator(), key()).prop_map(|(operator, key)| format!("{key} {operator} k")),
        (key(), key()).prop_map(|(a, b)| format!("k IN ({a}, {b})")),
        (number, operator(), 0..4)
            .prop_map(|(column, operator, tens)| format!("{tens}0 {operator} {column}")),
    ];

    leaf.prop_recursive(2, 4, 2, |inner| {
        (
            inner.clone(),
            prop::sample::select(&["AND", "AND", "OR"][..]),
            inner,
        )
            .prop_map(|(a, word, b)| format!("({a} {word} {b})"))
    })
}

#[test]
fn key_lookup_matches_table_scan() {
    for window in [
        "",
        "WINDOW HOPPING (SIZE 20 MILLISECONDS, ADVANCE BY 10 MILLISECONDS)",
        "WINDOW SESSION (5 MILLISECONDS)",
    ] {
        let rig = TestEngine::from_sql(&format!(
            "{EVENTS} CREATE TABLE o AS SELECT k, SUM(n) n FROM e {window} GROUP BY k;"
        ));
        let mut run = rig.start_on("O", 2);
        run.send("e _=a,10@0 _=b,20@10 _=a,10@20 _=bb,30@20 _=é,5@30 _=b,1@30");

        let mut runner = proptest::test_runner::TestRunner::deterministic();
        for _ in 0..60 {
            let condition = proptest::strategy::ValueTree::current(
                &condition(!window.is_empty()).new_tree(&mut runner).unwrap(),
            );
            let [found, scanned] = [condition.clone(), format!("NOT (NOT ({condition}))")]
                .map(|each| run.pull(&rig.pull(&format!("SELECT * FROM o WHERE {each}"))));
            assert_eq!(found, scanned, "{window} {condition}");
        }
    }
}
