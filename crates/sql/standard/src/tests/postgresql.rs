//! PostgreSQL's forms, and the warnings where a function or an inferred type gives another result.

use super::{check, sample};

#[test]
fn names_resolve_as_in_postgresql() {
    check(&[
        (
            "SELECT sales.price, shop.sales.zip, shop_sales.price FROM shop.sales LIMIT 1",
            "25 20095 25",
        ),
        (
            "SELECT SUM(price) FROM (SELECT shop.sales.* FROM shop.sales UNION ALL SELECT sales.* \
             FROM shop.sales) s",
            "66",
        ),
        (
            "SELECT km, count FROM (SELECT km::text, COUNT(*) FROM trips GROUP BY 1) t LIMIT 1",
            "10 1",
        ),
        (
            "SELECT DISTINCT rain::text FROM weather ORDER BY rain",
            "20; 7",
        ),
        (
            "SELECT rain FROM weather, (SELECT rain::text FROM weather LIMIT 1) w",
            "7; 20",
        ),
    ]);
}

#[test]
fn a_lateral_subquery_runs_for_each_row() {
    let longest = "LATERAL (SELECT km FROM trips WHERE city = w.city ORDER BY km DESC LIMIT 2) t";
    check(&[
        (
            &format!("SELECT city, km FROM weather w, {longest}"),
            "Oslo 30; Oslo 20",
        ),
        (
            &format!("SELECT city, km FROM weather w LEFT JOIN {longest} ON km < 30"),
            "Oslo 20; Bern -",
        ),
        (
            "SELECT v FROM weather, LATERAL (VALUES (city), ('x')) t (v)",
            "Oslo; x; Bern; x",
        ),
        (
            "SELECT km FROM weather, LATERAL GENERATE_SERIES(1, rain) g JOIN trips ON km = g",
            "10; 20",
        ),
        (
            "SELECT b FROM weather, LATERAL (SELECT rain * 2 AS a) x JOIN LATERAL (SELECT a + rain \
             AS b) y ON b > 21",
            "60",
        ),
    ]);
}

#[test]
fn functions_give_postgresqls_results() {
    check(&[
        (
            "SELECT GENERATE_SERIES(1, 2) * 2, ARRAY_LENGTH(GENERATE_SERIES(1, 5)), \
             EXPLODE(GENERATE_SERIES(7, 8))",
            "2 5 7; 4 5 8",
        ),
        (r"SELECT REGEXP_SPLIT_TO_TABLE('a  bc', '\s*')", "a; b; c"),
        (
            "SELECT WIDTH_BUCKET(km, 20, 50, 2) FROM trips",
            "0; 2; 1; 3; 1",
        ),
        (
            "SELECT user->>'id', user->>'none', tags->>0, JSON_VALUE(tags, '$[1]') FROM events \
             LIMIT 2",
            "1 - a b; 2 - - -",
        ),
        (
            r#"SELECT j->'a'->-1, j->>'$.a[1]', j->'a'->>0, JSON_VALUE(j, '$.a') FROM (SELECT '{"a":[null,"x"]}'::json j) t"#,
            r#""x" x - -"#,
        ),
        (
            "SELECT HOUR(t AT TIME ZONE '+02'), HOUR(z AT TIME ZONE '+02') FROM (SELECT TIMESTAMP \
             '2026-03-01 09:00' t, TIMESTAMPTZ '2026-03-01 09:00' z) v",
            "7 11",
        ),
        (
            "SELECT HOUR(seen AT TIME ZONE '+02'), HOUR(seen AT TIME ZONE 'UTC' AT TIME ZONE \
             '+02') FROM shop.sales",
            "7 11; 8 12",
        ),
        (
            "SELECT DATE_TRUNC('day', MIN(t) AT TIME ZONE '+02') AT TIME ZONE '+02' FROM noon",
            "2025-12-31T22:00:00.000",
        ),
        (
            "SELECT due - '2026-03-01', due - seen FROM shop.sales LIMIT 1",
            "3 2 days 15:00:00",
        ),
        (
            "SELECT d, d > INTERVAL '1 day', EXTRACT(day FROM d) FROM (SELECT MAX(due) - MIN(due) \
             d FROM shop.sales) s",
            "2 true 2",
        ),
    ]);
}

#[test]
fn a_query_warns_once_and_only_if_its_values_are_affected() {
    for (query, answer, warning) in [
        (
            "price / 3 FROM shop.sales",
            "8; 2",
            Some("PRICE was inferred"),
        ),
        (
            "p / 2 FROM (SELECT MAX(price + 2) p FROM shop.sales) s",
            "13",
            Some("truncated"),
        ),
        (
            "SUM(price) / 2 FROM shop.sales",
            "16.5",
            Some("keeps its fraction"),
        ),
        (
            "price / 2, price::bigint / 3, LENGTH(zip) / 2 FROM shop.sales WHERE price = 8",
            "4 2 2",
            None,
        ),
        (
            "COUNT(price) / 3, SUM(price)::numeric / 2, (SELECT MAX(km) / 3 FROM trips) FROM \
             shop.sales",
            "0 16.5 16",
            None,
        ),
        (
            "price FROM shop.sales ORDER BY fee",
            "8; 25",
            Some("FEE has numbers"),
        ),
        (
            "price FROM shop.sales WHERE fee > '999'",
            "",
            Some("FEE has numbers"),
        ),
        ("MAX(fee) FROM shop.sales", "99.50", Some("FEE has numbers")),
        (
            "fee > 100, fee IN (99.5) FROM shop.sales ORDER BY zip, fee::text",
            "true false; false true",
            None,
        ),
        (
            "MONTH(TO_DATE(m, 'Month')) FROM (VALUES ('May  ')) v (m)",
            "5",
            Some("missing year"),
        ),
        ("CONCAT(NULL, true)", "true", Some("not t and f")),
        ("LOG(1)", "0.0", Some("natural logarithm")),
        (
            "REGEXP_REPLACE(zip, '0', '') FROM shop.sales",
            "295; 167",
            Some("every match"),
        ),
        (
            "SUBSTRING(zip, -1) FROM shop.sales",
            "5; 7",
            Some("negative start"),
        ),
        (r"'a_' LIKE 'a\_'", "false", Some("escape character")),
        ("UPPER('ß')", "SS", Some("one letter into several")),
        (r"REGEXP_LIKE('a b', '\bb')", "true", Some("word boundary")),
        ("ARRAY[1, 2][-1]", "2", Some("negative index")),
        (
            r"UPPER('ä'), UCASE('ß'), REGEXP_LIKE('a b', '\<b\>'), ARRAY[1, 2][2]",
            "Ä SS true 2",
            None,
        ),
        ("2e0::text", "2.0", Some("a DOUBLE becomes")),
        (
            "LOG(2, 8), REGEXP_REPLACE('ab', 'a', ''), SUBSTRING('ab', 2), INITCAP('a b'), \
             ROUND(1.5e0)",
            "3.0 b b A B 2",
            None,
        ),
    ] {
        let mut host = sample();
        assert_eq!(
            host.run_with_memory_limit(&format!("SELECT {query}"), 1 << 30)
                .unwrap(),
            answer,
            "{query}"
        );
        assert_eq!(
            host.warnings.len(),
            warning.iter().len(),
            "{query}: {:?}",
            host.warnings
        );
        assert!(
            warning.is_none_or(|part| host.warnings[0].contains(part)),
            "{query}: {:?}",
            host.warnings
        );
    }
}
