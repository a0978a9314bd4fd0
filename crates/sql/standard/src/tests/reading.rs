//! Tests that queries read only the data they need, and that memory limits keep results intact.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_sql_language::Value;
use ottla_sql_language::ast::SourceKind;

use super::{MockHost, sample};
use crate::{Limits, Scan, Type};

fn scan_of(query: &str) -> Scan {
    sample().plan(query).unwrap().scans().remove(0)
}

#[test]
fn only_named_columns_are_read() {
    assert_eq!(scan_of("SELECT COUNT(*) FROM trips").columns, [0; 0]);
    assert_eq!(
        scan_of("WITH t AS (SELECT *, delay + 1 FROM trips) SELECT km FROM t WHERE city > ''")
            .columns,
        [0, 2]
    );
}

#[test]
fn conditions_bound_the_scan_unless_that_would_change_the_rows() {
    let scan = scan_of(
        "SELECT km FROM trips t JOIN weather USING (city) WHERE 5 < t.ROWOFFSET AND t.ROWPARTITION \
         IN (1, 3) AND t.ROWTIME < '1970-01-02'",
    );
    assert_eq!(
        (scan.offsets, scan.partitions, scan.times),
        (
            6..=i64::MAX,
            Some(BTreeSet::from([1, 3])),
            i64::MIN..=86_399_999
        )
    );
    assert_eq!(
        scan_of(
            "SELECT km FROM trips WHERE FROM_UNIXTIME(ROWTIME) >= TIMESTAMP '1970-01-01 00:00:01'"
        )
        .times,
        1_000..=i64::MAX
    );

    for query in [
        "SELECT km FROM trips WHERE ROWOFFSET > 2 OR km = 1",
        "SELECT km FROM trips WHERE NOT (ROWOFFSET > 2)",
        "SELECT * FROM (SELECT ROWOFFSET AS o FROM trips LIMIT 2) WHERE o > 0",
        "SELECT * FROM (SELECT ROWOFFSET AS o, COUNT(*) OVER () FROM trips) WHERE o > 0",
        "SELECT km FROM trips t LEFT JOIN weather w ON t.ROWOFFSET > 2",
        "SELECT name FROM cities WHERE ROWOFFSET < 2",
    ] {
        assert_eq!(scan_of(query).offsets, i64::MIN..=i64::MAX, "{query}");
    }
}

#[test]
fn limit_stops_the_scan() {
    for query in [
        "SELECT km FROM trips WHERE km > 10 LIMIT 2",
        "SELECT MAX(km) FROM (SELECT km FROM trips LIMIT 2 OFFSET 1)",
    ] {
        let mut memory = sample();
        memory.run_with_memory_limit(query, 1 << 30).unwrap();
        assert_eq!(memory.records_read, 3, "{query}");
    }
}

fn numbers() -> MockHost {
    let mut memory = MockHost::default();
    let rows = (0..5_000_i64).map(|n| {
        vec![
            Value::BigInt(n * 7_919 % 1_009),
            if n % 11 == 0 {
                Value::Null
            } else {
                format!("t{}", n % 97).into()
            },
        ]
    });
    memory.add(
        "NUMBERS",
        SourceKind::Stream,
        &[("N", Type::BigInt), ("T", Type::String)],
        rows,
    );
    memory
}

#[test]
#[ignore = "slow"]
fn fast_paths_agree_with_sqlite() {
    for query in [
        "SELECT n, COUNT(DISTINCT t), AVG(ROWOFFSET), COLLECT_LIST(t) FROM numbers GROUP BY n",
        "SELECT ROWOFFSET FROM numbers ORDER BY t DESC, n LIMIT 7 OFFSET 450",
        "SELECT ROWOFFSET FROM numbers ORDER BY t NULLS FIRST LIMIT 500",
        "SELECT DISTINCT ON (t) t, n, ROWOFFSET FROM numbers ORDER BY t, n DESC",
        "SELECT n, ROWOFFSET FROM numbers QUALIFY ROW_NUMBER() OVER (PARTITION BY n ORDER BY t \
         DESC) = 1 AND ROWOFFSET > 9",
        "SELECT a.n, b.ROWOFFSET FROM numbers a LEFT JOIN numbers b ON a.t = b.t AND b.n < 30 \
         WHERE a.n < 50",
        "SELECT b.t, COUNT(*), SUM(a.n + b.n) FROM numbers a JOIN numbers b ON a.n = b.n + 1 GROUP \
         BY b.t",
        "SELECT a.t, b.t FROM numbers a JOIN numbers b USING (n) ORDER BY a.t || b.t LIMIT 20",
    ] {
        assert_eq!(
            numbers().run_with_memory_limit(query, 1 << 30).unwrap(),
            numbers().run_with_memory_limit(query, 4_000).unwrap(),
            "{query}"
        );
    }

    let mut memory = numbers();
    memory
        .run_with_memory_limit("SELECT DISTINCT n FROM numbers", 4_000)
        .unwrap();
    assert_eq!(
        memory.scans.len(),
        2,
        "the groups should have outgrown the memory"
    );
}

/// Counts division-by-zero warnings, as a measure of how often an expression is evaluated.
fn divisions_by_zero(query: &str) -> usize {
    let mut memory = sample();
    memory.run_with_memory_limit(query, 1 << 30).unwrap();
    memory.reports.len()
}

#[test]
fn correlated_subquery_is_memoized() {
    assert_eq!(
        divisions_by_zero("SELECT (SELECT LENGTH(t.city) / 0) FROM trips t WHERE city = 'Oslo'"),
        1
    );
    let random = "SELECT COUNT(DISTINCT (SELECT RANDOM() + LENGTH(t.city))) FROM trips t WHERE \
                  city = 'Oslo'";
    assert_eq!(
        sample().run_with_memory_limit(random, 1 << 30).unwrap(),
        "3"
    );
}

#[test]
fn both_ends_of_a_range_are_looked_up_in_one_column() {
    let key = "COALESCE(b.km / 0, b.km)";
    assert_eq!(
        divisions_by_zero(&format!(
            "SELECT COUNT(*) FROM trips a JOIN trips b ON {key} BETWEEN a.km AND a.km + 10"
        )),
        5
    );
}

#[test]
fn unsupported_recursive_step_has_a_helpful_error() {
    let query = "WITH RECURSIVE r (i) AS (SELECT 1 UNION ALL SELECT DISTINCT i + 1 FROM r WHERE i \
                 < 3) SELECT * FROM r";
    let error = sample()
        .run_with_memory_limit(query, 1 << 30)
        .unwrap_err()
        .to_string();
    assert!(
        error.starts_with("The step of a recursion can only"),
        "{error}"
    );
}

#[test]
fn a_cancelled_query_ends_inside_sqlite() {
    let mut memory = numbers();
    let planned = memory
        .plan(
            "WITH RECURSIVE r (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r) SELECT MAX(i) FROM r",
        )
        .unwrap();
    let error = planned
        .run(
            &mut memory,
            &Limits {
                max_bytes: 1 << 30,
                is_cancelled: Arc::new(true.into()),
            },
        )
        .unwrap_err();
    assert_eq!(error.to_string(), "The query was cancelled.");
}
