//! Tests that standard SQL clauses return the same rows as in PostgreSQL.

use super::{check, sample};

#[test]
fn null_is_unknown() {
    check(&[
        ("SELECT COUNT(*) FROM trips WHERE NOT (delay > 15)", "1"),
        ("SELECT COUNT(*) FROM trips WHERE city NOT IN ('Oslo')", "1"),
        (
            "SELECT COUNT(*) FROM trips WHERE delay + km > 70 OR delay IS NULL",
            "2",
        ),
        (
            "SELECT AVG(delay), SUM(delay), COUNT(delay) FROM trips WHERE city = 'Rome'",
            "- - 0",
        ),
        ("SELECT COUNT(*), MAX(km) FROM trips WHERE km < 0", "0 -"),
        (
            "SELECT km FROM trips WHERE km NOT IN (SELECT delay FROM trips)",
            "",
        ),
        (
            "SELECT km FROM trips WHERE km NOT IN (SELECT delay FROM trips WHERE delay > 0)",
            "40",
        ),
    ]);
}

#[test]
fn groups_come_in_the_order_of_their_first_rows() {
    check(&[
        (
            "SELECT city, COUNT(*) FROM trips GROUP BY city",
            "Oslo 3; Rome 1; - 1",
        ),
        ("SELECT DISTINCT city FROM trips", "Oslo; Rome; -"),
        (
            "SELECT LOWER(city) AS c, SUM(km) AS km FROM trips GROUP BY c HAVING km > 40 ORDER BY \
             km",
            "- 50; oslo 60",
        ),
        (
            "SELECT km > 25, COUNT(DISTINCT city), SUM(km) FILTER (WHERE delay > 10) FROM trips \
             GROUP BY 1",
            "false 1 20; true 2 80",
        ),
        (
            "SELECT km / 30 + 1, STRING_AGG(city, '+' ORDER BY km DESC) FROM trips GROUP BY km / \
             30",
            "1 Oslo+Oslo; 2 Rome+Oslo",
        ),
        (
            "SELECT city, MIN(km) FROM trips GROUP BY ALL ORDER BY COUNT(*) DESC, city",
            "Oslo 10; Rome 40; - 50",
        ),
        ("SELECT 1 FROM trips HAVING COUNT(*) > 4", "1"),
        ("SELECT COUNT(*) FROM (SELECT MAX(km) FROM trips)", "1"),
    ]);
}

#[test]
fn repeated_group_key_resolves_to_the_column_not_the_alias() {
    check(&[
        (
            "SELECT km / 20 AS km, COUNT(*) FROM trips GROUP BY km / 20 HAVING km / 20 > 1",
            "2 2",
        ),
        (
            "SELECT -km AS km FROM trips GROUP BY 1 ORDER BY -km LIMIT 2",
            "-50; -40",
        ),
        (
            "SELECT -km AS km FROM trips GROUP BY 1 QUALIFY RANK() OVER (ORDER BY -km) = 1",
            "-50",
        ),
        (
            "SELECT km / 20 AS km FROM trips GROUP BY 1 HAVING km > (SELECT COUNT(*) - 1 FROM \
             weather) AND MAX(km) = 50",
            "2",
        ),
    ]);
}

#[test]
fn an_offset_may_be_negative_or_null() {
    check(&[
        (
            "SELECT LAG(km, -2) OVER (), LEAD(km, -2, 0) OVER () FROM trips",
            "20 0; 50 0; 30 10; - 40; - 20",
        ),
        (
            "SELECT LAG(km, delay / 10 - 4, 0) OVER (), LEAD(km, delay, 0) OVER () FROM trips",
            "50 0; - -; 50 0; 0 0; 50 0",
        ),
    ]);
}

#[test]
fn order_and_limits() {
    check(&[
        ("SELECT km FROM trips ORDER BY delay", "10; 50; 20; 30; 40"),
        ("SELECT km FROM trips ORDER BY delay DESC LIMIT 2", "40; 30"),
        (
            "SELECT km FROM trips ORDER BY city NULLS FIRST LIMIT 3 OFFSET 1",
            "10; 20; 30",
        ),
        (
            "SELECT km FROM (SELECT * FROM trips LIMIT 3) WHERE km > 15",
            "40; 20",
        ),
        (
            "SELECT km FROM (SELECT km FROM trips ORDER BY km DESC) LIMIT 2",
            "50; 40",
        ),
        (
            "SELECT DISTINCT ON (city) city, km FROM trips ORDER BY city, km DESC",
            "Oslo 30; Rome 40; - 50",
        ),
        ("SELECT km FROM trips LIMIT 0", ""),
    ]);
}

#[test]
fn all_joins() {
    check(&[
        (
            "SELECT km, rain FROM trips t JOIN weather w ON t.city = w.city AND km > 10",
            "20 7; 30 7",
        ),
        (
            "SELECT km, rain FROM trips t LEFT JOIN weather w ON t.city = w.city AND km > 10",
            "10 -; 40 -; 20 7; 50 -; 30 7",
        ),
        (
            "SELECT km FROM trips t LEFT JOIN weather w ON t.city = w.city WHERE rain IS NULL",
            "40; 50",
        ),
        (
            "SELECT city, km FROM trips RIGHT JOIN weather USING (city)",
            "Oslo 10; Oslo 20; Oslo 30; Bern -",
        ),
        (
            "SELECT city, COUNT(*) FROM trips NATURAL FULL JOIN weather GROUP BY 1 ORDER BY 1",
            "Bern 1; Oslo 3; Rome 1; - 1",
        ),
        (
            "SELECT t.km, w.city FROM trips t, weather w WHERE t.km = w.rain",
            "20 Bern",
        ),
        (
            "SELECT a.km, b.km FROM trips a JOIN trips b ON a.km + 30 = b.km - 0",
            "10 40; 20 50",
        ),
        ("SELECT COUNT(*) FROM trips CROSS JOIN weather", "10"),
        (
            "SELECT t.km, one FROM trips t LEFT JOIN (SELECT city, 1 AS one FROM weather) w ON \
             t.city = w.city WHERE km > 20",
            "40 -; 50 -; 30 1",
        ),
    ]);
}

#[test]
fn subqueries() {
    check(&[
        (
            "SELECT city FROM trips WHERE km = (SELECT MIN(km) FROM trips)",
            "Oslo",
        ),
        (
            "SELECT km FROM trips t WHERE km > (SELECT AVG(km) FROM trips u WHERE u.city = t.city)",
            "30",
        ),
        (
            "SELECT city, (SELECT COUNT(*) FROM trips t WHERE t.city = w.city) + 1 FROM weather w",
            "Oslo 4; Bern 1",
        ),
        (
            "SELECT city FROM weather w WHERE NOT EXISTS (SELECT * FROM trips WHERE city = w.city)",
            "Bern",
        ),
        (
            "SELECT (SELECT km FROM trips WHERE city = w.city ORDER BY ABS(km - rain * 3) LIMIT 1) \
             FROM weather w",
            "20; -",
        ),
        (
            "SELECT km > ALL (SELECT rain FROM weather), km < ANY (SELECT delay FROM trips) FROM \
             trips WHERE km IN (10, 50)",
            "false true; true -",
        ),
        (
            "SELECT 1 > ALL (SELECT rain FROM weather WHERE FALSE), NULL < ANY (SELECT rain FROM \
             weather WHERE FALSE)",
            "true false",
        ),
        (
            "SELECT km FROM trips WHERE (city, km) IN (SELECT city, MAX(km) FROM trips GROUP BY \
             city)",
            "40; 30",
        ),
        (
            "SELECT city, (SELECT rain FROM weather w WHERE w.city = t.city) FROM trips t GROUP BY \
             city",
            "Oslo 7; Rome -; - -",
        ),
    ]);
}

#[test]
fn with_and_sets() {
    check(&[
        (
            "WITH s (c, n) AS (SELECT city, SUM(km) FROM trips GROUP BY city) SELECT c FROM s \
             WHERE n = (SELECT MAX(n) FROM s)",
            "Oslo",
        ),
        (
            "WITH trips AS (SELECT km FROM trips WHERE km > 30) SELECT a.km, b.km FROM trips a, \
             trips b WHERE a.km < b.km",
            "40 50",
        ),
        (
            "WITH r AS (SELECT RANDOM() AS x) SELECT a.x = b.x FROM r a, r b",
            "true",
        ),
        (
            "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 4) SELECT \
             SUM(i) FROM n",
            "10",
        ),
        (
            "WITH RECURSIVE n AS (SELECT 10 AS k UNION SELECT km FROM n JOIN trips ON km = k + 10) \
             SELECT MAX(k) FROM n",
            "50",
        ),
        (
            "SELECT city FROM trips UNION SELECT city FROM weather ORDER BY 1 DESC",
            "-; Rome; Oslo; Bern",
        ),
        (
            "SELECT km FROM trips WHERE km > 30 UNION ALL SELECT rain * 0.5 FROM weather",
            "40.0; 50.0; 3.5; 10.0",
        ),
        (
            "SELECT city FROM trips EXCEPT ALL SELECT city FROM weather ORDER BY city",
            "Oslo; Oslo; Rome; -",
        ),
        (
            "SELECT city FROM trips INTERSECT SELECT city FROM weather",
            "Oslo",
        ),
        (
            "SELECT COUNT(*) FROM (SELECT city FROM trips UNION ALL SELECT city FROM weather)",
            "7",
        ),
        (
            "SELECT b FROM (VALUES (2, 'x'), (1, NULL)) AS v (a, b) ORDER BY a",
            "-; x",
        ),
    ]);
}

#[test]
fn window_functions() {
    check(&[
        (
            "SELECT ROW_NUMBER() OVER (PARTITION BY city ORDER BY km DESC) FROM trips",
            "3; 1; 2; 1; 1",
        ),
        (
            "SELECT RANK() OVER (ORDER BY city), LAG(km, 1, 0) OVER () FROM trips",
            "1 0; 4 10; 1 40; 5 20; 1 50",
        ),
        (
            "SELECT SUM(km) OVER (ORDER BY city) FROM trips",
            "60; 100; 60; 150; 60",
        ),
        (
            "SELECT AVG(km) OVER (ORDER BY km ROWS 1 PRECEDING) FROM trips ORDER BY km",
            "10.0; 15.0; 25.0; 35.0; 45.0",
        ),
        (
            "SELECT COUNT(*) OVER (ORDER BY ROWTIME RANGE INTERVAL '1' SECOND PRECEDING) FROM \
             trips",
            "1; 2; 2; 2; 2",
        ),
        (
            "SELECT city, 100 * SUM(km) / SUM(SUM(km)) OVER () > 35 FROM trips GROUP BY city",
            "Oslo true; Rome false; - false",
        ),
        (
            "SELECT km FROM trips QUALIFY ROW_NUMBER() OVER (PARTITION BY city ORDER BY km DESC) = \
             1",
            "40; 50; 30",
        ),
        (
            "SELECT COUNT(*) OVER (ORDER BY km * 0.1 RANGE BETWEEN 1 PRECEDING AND 1.0 FOLLOWING) \
             FROM trips",
            "2; 3; 3; 2; 3",
        ),
        (
            "SELECT n FROM (SELECT km, COUNT(*) OVER () AS n FROM trips) WHERE km = 10",
            "5",
        ),
    ]);
}

#[test]
fn window_filter_on_rows_before_all_frames_drops_no_others() {
    let over = "FILTER (WHERE km > 20) OVER (ORDER BY km ROWS BETWEEN 1 FOLLOWING AND 2 FOLLOWING) \
                FROM trips ORDER BY km";
    for (call, rows) in [
        ("SUM(km)", "30; 70; 90; 50; -"),
        ("COUNT(*)", "1; 2; 2; 1; 0"),
        ("MIN(km)", "30; 30; 40; 50; -"),
    ] {
        check(&[(&format!("SELECT {call} {over}"), rows)]);
    }
}

#[test]
fn nested_values_and_times() {
    check(&[
        (
            "SELECT user.id, e.user->id FROM events e WHERE tags[1] = 'a'",
            "1 1",
        ),
        (
            "SELECT user.id, tag, n FROM events, UNNEST(tags) WITH ORDINALITY AS u (tag, n)",
            "1 a 1; 1 b 2",
        ),
        (
            "SELECT user.id, tag FROM events LEFT JOIN UNNEST(tags) AS tag ON TRUE",
            "1 a; 1 b; 2 -; 3 -",
        ),
        ("SELECT SUM(i) FROM GENERATE_SERIES(1, 4) AS s (i)", "10"),
        ("SELECT user.id FROM events ORDER BY t", "3; 2; 1"),
        (
            "SELECT MIN(t), MAX(t) FROM events",
            "2026-01-01T11:00:00+02:00 2026-01-01T10:00:00.5Z",
        ),
        (
            "SELECT 1.50, MAX(km * 0.10), ARRAY[1] || CAST(NULL AS ARRAY<INT>) FROM trips",
            "1.50 5.00 [1]",
        ),
        (
            "SELECT COUNT(*) FROM events WHERE t >= '2026-01-01 10:00:00'",
            "2",
        ),
        (
            "SELECT DATE_TRUNC('minute', ROWTIME), COUNT(*) FROM trips GROUP BY 1",
            "1970-01-01T00:00:00.000 5",
        ),
    ]);
}

#[test]
fn the_median_of_time_strings_lies_between_the_middle_ones() {
    let between = "2026-03-01T09:30:00.000";
    check(&[
        ("SELECT MEDIAN(seen) FROM shop.sales", between),
        ("SELECT QUANTILE_CONT(seen, 0.5) FROM shop.sales", between),
        (
            "SELECT PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY seen) FROM shop.sales",
            between,
        ),
        (
            "SELECT MEDIAN(due) FROM shop.sales",
            "2026-03-03T00:00:00.000",
        ),
        ("SELECT MEDIAN(t) FROM events", "2026-01-01T10:00:00.000"),
    ]);
}

#[test]
fn time_strings_for_the_same_instant_are_equal() {
    check(&[
        (
            "SELECT t, COUNT(*) FROM noon GROUP BY t HAVING t > '2026-01-01'",
            "2026-01-01T12:00:00Z 2",
        ),
        ("SELECT COUNT(DISTINCT t) FROM noon", "1"),
        ("SELECT DISTINCT t FROM noon", "2026-01-01T12:00:00Z"),
        ("SELECT COUNT(*) OVER (PARTITION BY t) FROM noon", "2; 2"),
        (
            "SELECT COUNT(*) FROM (SELECT t FROM noon UNION SELECT t FROM events)",
            "4",
        ),
        (
            "SELECT COUNT(*) FROM (SELECT t FROM noon WHERE ROWOFFSET = 0 INTERSECT SELECT t FROM \
             noon WHERE ROWOFFSET = 1)",
            "1",
        ),
        (
            "SELECT COUNT(*) FROM (SELECT t FROM noon EXCEPT SELECT t FROM noon WHERE ROWOFFSET = \
             1)",
            "0",
        ),
        (
            "SELECT COUNT(*) FROM (SELECT t FROM noon EXCEPT ALL SELECT t FROM noon WHERE \
             ROWOFFSET = 1)",
            "1",
        ),
    ]);
}

#[test]
fn a_value_that_fails_is_null_and_is_reported_once() {
    for query in [
        "SELECT MAX(km / (km - 10)) FROM trips GROUP BY km",
        "SELECT km / (km - rain) FROM trips, weather WHERE rain = 20",
    ] {
        for max_bytes in [1 << 30, 1_000] {
            let mut memory = sample();
            assert!(
                memory
                    .run_with_memory_limit(query, max_bytes)
                    .unwrap()
                    .contains('-'),
                "{query}"
            );
            assert_eq!(memory.reports.len(), 1, "{query}: {:?}", memory.reports);
        }
    }
}

#[test]
fn deeply_nested_queries_run() {
    let nested = (0..20).fold("SELECT km FROM trips".to_owned(), |inner, _| {
        format!("SELECT km FROM trips WHERE km >= ALL ({inner})")
    });
    check(&[(&nested, "50")]);
}

#[test]
fn unaliased_call_can_be_referenced_by_function_name() {
    check(&[
        (
            "SELECT city, COUNT(*) FROM trips GROUP BY city ORDER BY count, city",
            "Rome 1; - 1; Oslo 3",
        ),
        (
            "SELECT LOWER(city) FROM weather GROUP BY lower ORDER BY lower",
            "bern; oslo",
        ),
    ]);
}

#[test]
fn a_rounded_decimal_is_padded_only_as_in_streams() {
    check(&[
        (
            "SELECT ROUND(share, 1) FROM (SELECT 100.0 * COUNT(*) / 15 AS share FROM trips)",
            "33.3",
        ),
        (
            "SELECT ROUND(100.0 / 3, 1), TRUNC(200.0 / 3, 1)",
            "33.3 66.6",
        ),
        (
            "SELECT ROUND(SUM(km / 7.0), 1), ROUND(SUM(km)::NUMERIC, 2) FROM trips",
            "21.4 150.00",
        ),
        ("SELECT ROUND(SUM(km * 1.125), 1) FROM trips", "168.800"),
    ]);
}

#[test]
fn substring_takes_a_pattern() {
    check(&[(
        "SELECT SUBSTRING(city FROM 's(.)'), SUBSTRING(city FROM '[a-z]+'), SUBSTR(city, '3') FROM \
         weather",
        "l slo lo; - ern rn",
    )]);
    check(&[(
        "SELECT SUBSTRING('code 404' FROM '404'), SUBSTRING('v1.5', '1.5'), SUBSTRING('abc' FROM \
         '2')",
        "404 1.5 -",
    )]);
}
