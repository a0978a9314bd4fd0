//! Tests that ksqlDB's SQL extensions keep their semantics and column names.

use ottla_sql_language::ast::SourceKind;

use super::{MockHost, check, sample};
use crate::{Role, Type};

#[test]
fn a_table_has_the_last_row_of_each_key() {
    check(&[
        ("SELECT * FROM cities", "Rome Italy; Oslo Norway"),
        (
            "SELECT name FROM cities WHERE country = 'old' OR ROWOFFSET = 2",
            "",
        ),
        (
            "SELECT km, country FROM trips JOIN cities ON city = name WHERE km > 20",
            "40 Italy; 30 Norway",
        ),
    ]);
}

#[test]
fn group_by_ordinal_of_an_aggregate_is_a_constant_key() {
    check(&[
        ("SELECT COUNT(*), MAX(km) FROM trips GROUP BY 1", "5 50"),
        ("SELECT COUNT(*) FROM trips WHERE km > 50 GROUP BY 1", ""),
        ("SELECT COUNT(*) FROM trips GROUP BY 0, 5", "5"),
        (
            "SELECT SUM(km) FROM trips WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY 1",
            "50; 70; 30",
        ),
    ]);
    assert!(
        sample()
            .plan("SELECT city, COUNT(*) FROM trips GROUP BY 2")
            .is_err()
    );
}

#[test]
fn windows_of_time() {
    check(&[
        (
            "SELECT WINDOWSTART, WINDOWEND, SUM(km) FROM trips WINDOW TUMBLING (SIZE 2 SECONDS)",
            "0 2000 50; 2000 4000 70; 4000 6000 30",
        ),
        (
            "SELECT WINDOWSTART, COUNT(*) FROM trips WINDOW HOPPING (SIZE 3 SECONDS, ADVANCE BY 2 \
             SECONDS) WHERE city = 'Oslo' GROUP BY city",
            "0 2; 2000 2; 4000 1",
        ),
        (
            "SELECT city, WINDOWSTART, WINDOWEND FROM trips WINDOW SESSION (2 SECONDS) GROUP BY \
             city",
            "Oslo 0 4000; Rome 1000 1000; - 3000 3000",
        ),
        (
            "SELECT COUNT(*) FROM trips WINDOW SESSION (1 SECOND) WHERE city = 'Oslo' GROUP BY \
             city",
            "1; 1; 1",
        ),
        (
            "SELECT km FROM trips t JOIN weather w WITHIN (2 SECONDS, 0 SECONDS) ON t.city = \
             w.city",
            "10; 20",
        ),
        (
            "SELECT km FROM trips WHERE ROWTIME BETWEEN '1970-01-01T00:00:01' AND TIMESTAMP \
             '1970-01-01 00:00:02'",
            "40; 20",
        ),
    ]);
}

#[test]
fn the_keys_of_windowed_sources_match_in_the_same_window() {
    for (join, expected) in [
        ("b ON a.k = b.k", "2"),
        ("b ON a.k = b.k AND TRUE", "4"),
        ("a b ON a.k = b.k", "4"),
    ] {
        let mut memory = MockHost::default();
        for name in ["A", "B"] {
            let rows = [0_i64, 10].map(|start| vec!["k".into(), start.into()]);
            memory.add(
                name,
                SourceKind::Stream,
                &[("K", Type::String), ("WINDOWSTART", Type::BigInt)],
                rows,
            );
        }

        memory
            .tables
            .iter_mut()
            .for_each(|table| table.columns[1].role = Role::Key);
        assert_eq!(
            memory
                .run_with_memory_limit(&format!("SELECT COUNT(*) FROM a JOIN {join}"), 1 << 30)
                .unwrap(),
            expected,
            "{join}"
        );
    }
}

#[test]
fn lambdas_and_table_functions_use_three_valued_logic() {
    check(&[
        (
            "SELECT FILTER(ARRAY[1, NULL, 3], x => NOT (x > 2)), TRANSFORM(ARRAY[km, NULL], x => x \
             + 1) FROM trips LIMIT 1",
            "[1] [11,-]",
        ),
        (
            "SELECT REDUCE(ARRAY[1.5, 2.0], 0, (sum, x) => sum + x)",
            "3.5",
        ),
        (
            "SELECT TRANSFORM(MAP('a' := 1), (k, v) => UCASE(k), (k, v) => v * 2)",
            "{A,2}",
        ),
        (
            "SELECT EXPLODE(tags), EXPLODE(ARRAY[user->id]) FROM events",
            "a 1; b -; - 2; - 3",
        ),
        (
            "SELECT COLLECT_LIST(km), LATEST_BY_OFFSET(delay) FROM trips WHERE km < 45",
            "[10,40,20,30] 50",
        ),
    ]);
}

#[test]
fn columns_are_named_as_in_the_stream_plan() {
    for (query, expected) in [
        (
            "SELECT km, km + 1, COUNT(*) AS n, km * 2 FROM trips GROUP BY km",
            "KM KSQL_COL_0 N KSQL_COL_1",
        ),
        (
            "SELECT * FROM trips t JOIN weather w ON t.city = w.city",
            "T_CITY T_DELAY T_KM W_CITY W_RAIN",
        ),
        (
            "SELECT * FROM trips t FULL JOIN weather w ON t.city = w.city",
            "ROWKEY T_CITY T_DELAY T_KM W_CITY W_RAIN",
        ),
        (
            "SELECT t.city, t.km, w.ROWTIME FROM trips t JOIN weather w ON t.city = w.city",
            "T_CITY KM W_ROWTIME",
        ),
        (
            "SELECT * FROM (SELECT t.city, rain FROM trips t JOIN weather w ON t.city = w.city)",
            "CITY RAIN",
        ),
        ("SELECT user->id, user->* FROM events", "ID ID_1"),
        ("SELECT * FROM trips PARTITION BY km", "KM CITY DELAY"),
        (
            "SELECT * EXCLUDE (delay), \"km\" AS \"Far\" FROM trips",
            "CITY KM Far",
        ),
    ] {
        let schema = sample().plan(query).unwrap().schema;
        assert_eq!(
            schema
                .columns
                .iter()
                .map(|column| &*column.name)
                .collect::<Vec<_>>()
                .join(" "),
            expected,
            "{query}"
        );
    }
}
