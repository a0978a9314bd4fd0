//! Tests that invalid queries are rejected with a suggested fix.

use std::sync::Arc;

use ottla_sql_functions::Settings;
use ottla_sql_language::NoTypes;
use ottla_sql_language::standard::parse_query;

use super::sample;
use crate::{Limits, plan};

#[test]
#[ignore = "slow"]
fn each_error_names_its_cause() {
    let doubling: String = (1..40)
        .map(|n| format!(", a{m} + a{m} AS a{n}", m = n - 1))
        .collect();
    let large = |column: &str| {
        (0..20)
            .map(|n| format!("REPEAT(city, 3900000 + {column} + {n})"))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let long_texts = (0..20)
        .map(|n| format!("STRING_AGG(REPEAT('x', n), '{n}')"))
        .collect::<Vec<_>>()
        .join(", ");
    let nested = (0..12).fold("1".to_owned(), |inner, _| {
        format!("(SELECT {inner} AS a WHERE a > 0)")
    });

    for (query, expected) in [
        ("SELECT citty FROM trips", "Did you mean CITY?"),
        (
            "SELECT km FROM trips WHERE city = \"Trondheim\"",
            "single quotes",
        ),
        (
            "SELECT city FROM trips, weather",
            "Could be TRIPS.CITY or WEATHER.CITY",
        ),
        ("SELECT 1 FROM trips, trips", "its own alias"),
        (
            "SELECT city, km FROM trips GROUP BY city",
            "KM is not part of GROUP BY",
        ),
        (
            "SELECT (SELECT rain FROM weather WHERE rain = km) FROM trips GROUP BY city",
            "KM is not part of GROUP BY",
        ),
        (
            "SELECT DISTINCT city FROM trips ORDER BY km",
            "only what is selected",
        ),
        ("SELECT km FROM trips ORDER BY 2", "names no column"),
        ("SELECT SUM(km) AS s FROM trips WHERE s > 1", "Use HAVING"),
        (
            "SELECT SUM(MAX(km)) FROM trips",
            "An aggregate is not allowed in SUM",
        ),
        (
            "SELECT UNNEST(tags), COUNT(*) FROM events GROUP BY 1",
            "FROM topic, UNNEST(array)",
        ),
        (
            &format!(
                "SELECT {} FROM trips WHERE km < 0",
                large("0").replace("city", "'abc'")
            ),
            "The constants of the query",
        ),
        (&format!("SELECT {nested}"), "repeats its subqueries"),
        ("SELECT RANK() FROM trips", "needs a window"),
        ("SELECT LOWR(city) FROM trips", "Did you mean LOWER?"),
        ("SELECT km FROM trips WHERE km", "needs a BOOLEAN"),
        (
            "SELECT km FROM trips UNION SELECT city, rain FROM weather",
            "they have 1 and 2",
        ),
        (
            "SELECT km FROM trips UNION SELECT city FROM weather",
            "KM differs",
        ),
        ("SELECT (SELECT km FROM trips)", "returned several rows"),
        (
            "SELECT (SELECT MAX(t.km) FROM weather) FROM trips t",
            "only columns of the query around it",
        ),
        ("SELECT km * 1000000000000000000 FROM trips", "BIGINT"),
        (
            "SELECT km * rain * 1000000000000000000 FROM trips, weather",
            "BIGINT",
        ),
        (
            "SELECT km FROM trips WHERE ROWTIME > 'yesterday'",
            "This is not a time",
        ),
        (
            &format!("SELECT {} FROM trips", large("km")),
            "One row needs more",
        ),
        (
            &format!(
                "SELECT {} FROM trips JOIN weather USING (city)",
                large("km * rain")
            ),
            "One row needs more",
        ),
        (
            &format!("SELECT {long_texts} FROM (VALUES (15000000)) v(n)"),
            "One row needs more",
        ),
        (
            &format!("SELECT km AS a0{doubling} FROM trips"),
            "too large",
        ),
    ] {
        let error = sample()
            .run_with_memory_limit(query, 1 << 30)
            .expect_err(query)
            .to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}

#[test]
fn only_unknown_names_are_flagged_for_resampling() {
    for (query, lacks_name) in [
        ("SELECT nope FROM trips", true),
        ("SELECT user.nope FROM events", true),
        ("SELECT (user).nope FROM events", true),
        ("SELECT user['nope'] FROM events", true),
        ("SELECT * EXCLUDE (nope) FROM trips", true),
        ("SELECT 1 FROM trips JOIN weather USING (km)", true),
        ("SELECT t.nope FROM events t", true),
        ("SELECT km.nope FROM trips", false),
        ("SELECT km = 'cannot be resolved' FROM trips", false),
    ] {
        let refusal = plan(
            &parse_query(query, &NoTypes).unwrap(),
            &sample().tables,
            &Settings::default(),
        )
        .err()
        .expect(query);
        assert_eq!(refusal.lacks_name, lacks_name, "{query}");
    }
}

#[test]
fn the_aggregates_of_a_group_share_their_memory() {
    let query = |count: usize| {
        let lengths: Vec<String> = (0..count)
            .map(|n| format!("LENGTH(MODE(REPEAT('x', 50000 + km + {n})))"))
            .collect();
        format!(
            "SELECT {} FROM trips, (VALUES (1), (2)) v(n) GROUP BY n",
            lengths.join(" + ")
        )
    };
    assert!(sample().run_with_memory_limit(&query(1), 2 << 20).is_ok());
    let error = sample()
        .run_with_memory_limit(&query(8), 2 << 20)
        .unwrap_err()
        .to_string();
    assert!(error.contains("needs more than 2 MB"), "{error}");
}

#[test]
fn a_cancelled_query_calls_no_further_function() {
    let mut memory = sample();
    let limits = Limits {
        max_bytes: 1 << 30,
        is_cancelled: Arc::new(true.into()),
    };
    let outcome = memory
        .plan("SELECT REPEAT('x', n) FROM (VALUES (1), (2)) v(n)")
        .unwrap()
        .run(&mut memory, &limits);
    assert!(outcome.unwrap_err().to_string().contains("cancelled"));
}
