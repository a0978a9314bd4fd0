//! What has no right answer is refused, with the next step.

use super::sample;

#[test]
fn each_refusal_names_its_cause() {
    let doubling: String = (1..40).map(|n| format!(", a{m} + a{m} AS a{n}", m = n - 1)).collect();
    let large = |column: &str| (0..20).map(|n| format!("REPEAT(city, 3900000 + {column} + {n})")).collect::<Vec<_>>().join(", ");
    for (query, expected) in [
        ("SELECT citty FROM trips", "Did you mean CITY?"),
        ("SELECT km FROM trips WHERE city = \"Trondheim\"", "single quotes"),
        ("SELECT city FROM trips, weather", "Could be TRIPS.CITY or WEATHER.CITY"),
        ("SELECT 1 FROM trips, trips", "its own alias"),
        ("SELECT city, km FROM trips GROUP BY city", "KM is not part of GROUP BY"),
        ("SELECT (SELECT rain FROM weather WHERE rain = km) FROM trips GROUP BY city", "KM is not part of GROUP BY"),
        ("SELECT DISTINCT city FROM trips ORDER BY km", "only what is selected"),
        ("SELECT km FROM trips ORDER BY 2", "names no column"),
        ("SELECT SUM(km) AS s FROM trips WHERE s > 1", "Use HAVING"),
        ("SELECT SUM(MAX(km)) FROM trips", "An aggregate cannot stand in SUM"),
        ("SELECT RANK() FROM trips", "needs a window"),
        ("SELECT LOWR(city) FROM trips", "Did you mean LOWER?"),
        ("SELECT km FROM trips WHERE km", "needs a BOOLEAN"),
        ("SELECT km FROM trips UNION SELECT city, rain FROM weather", "they have 1 and 2"),
        ("SELECT km FROM trips UNION SELECT city FROM weather", "KM differs"),
        ("SELECT (SELECT km FROM trips)", "has given several rows"),
        ("SELECT (SELECT MAX(t.km) FROM weather) FROM trips t", "only columns of the query around it"),
        ("SELECT km * 1000000000000000000 FROM trips", "BIGINT"),
        ("SELECT km * rain * 1000000000000000000 FROM trips, weather", "BIGINT"),
        ("SELECT km FROM trips WHERE ROWTIME > 'yesterday'", "This is not a time"),
        (&format!("SELECT {} FROM trips", large("km")), "One row needs more"),
        (&format!("SELECT {} FROM trips JOIN weather USING (city)", large("km * rain")), "One row needs more"),
        (&format!("SELECT km AS a0{doubling} FROM trips"), "too large"),
    ] {
        let error = sample().answer_within(query, 1 << 30).expect_err(query).to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}
