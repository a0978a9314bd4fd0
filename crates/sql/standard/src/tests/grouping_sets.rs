//! `ROLLUP`, `CUBE` and `GROUPING SETS`.

use super::{check, sample};

#[test]
fn each_set_has_its_groups() {
    check(&[
        (
            "SELECT city, GROUPING(city), SUM(km) FROM trips GROUP BY ROLLUP (city)",
            "Oslo 0 60; Rome 0 40; - 0 50; - 1 150",
        ),
        (
            "SELECT city, COUNT(city) FROM weather GROUP BY 1 WITH ROLLUP",
            "Oslo 1; Bern 1; - 2",
        ),
        (
            "SELECT city, rain, GROUPING(city, rain) FROM weather WHERE rain = 7 GROUP BY CUBE \
             (city, rain)",
            "Oslo 7 0; Oslo - 1; - 7 2; - - 3",
        ),
        (
            "SELECT city, rain FROM weather WHERE rain = 7 GROUP BY city, ROLLUP (city, rain)",
            "Oslo 7; Oslo -; Oslo -",
        ),
        (
            "SELECT COUNT(*) FILTER (WHERE km > 30) FROM trips GROUP BY GROUPING SETS ((), ())",
            "2; 2",
        ),
        (
            "SELECT city, SUM(km) FROM trips GROUP BY ROLLUP (city) HAVING city IS NULL",
            "- 50; - 150",
        ),
        ("SELECT GROUPING(city) FROM weather GROUP BY city", "0; 0"),
        (
            "SELECT 'all', city FROM weather GROUP BY 1, ROLLUP (city)",
            "all Oslo; all Bern; all -",
        ),
        (
            "SELECT k, COUNT(*) FROM (SELECT 'all' AS k FROM weather) GROUP BY ROLLUP (k)",
            "all 2; - 2",
        ),
    ]);
}

#[test]
fn empty_input_yields_only_the_grand_total() {
    check(&[(
        "SELECT city, COUNT(*), SUM(1) FROM trips WHERE km < 0 GROUP BY ROLLUP (city)",
        "- 0 -",
    )]);
}

#[test]
fn unsupported_grouping_sets_are_rejected() {
    for (query, expected) in [
        (
            "SELECT GROUPING(km) FROM trips GROUP BY ROLLUP (city)",
            "only keys of GROUP BY",
        ),
        (
            "SELECT 1 FROM trips WHERE GROUPING(city) = 0 GROUP BY city",
            "Use HAVING",
        ),
        (
            "SELECT 'all' AS k, city FROM trips GROUP BY ROLLUP (k, city)",
            "must be in all grouping sets",
        ),
        (
            "SELECT city, COUNT(*) FROM trips GROUP BY ROLLUP (1, 2)",
            "must be in all grouping sets",
        ),
        (
            "SELECT km FROM trips GROUP BY ROLLUP (city)",
            "KM is not part of GROUP BY",
        ),
        (
            "SELECT 1 FROM trips GROUP BY CUBE (km, km, km, km, km), CUBE (km, km, km, km)",
            "at most 256",
        ),
        (
            "SELECT 1 FROM trips WINDOW TUMBLING (SIZE 1 DAY) GROUP BY ROLLUP (city)",
            "WINDOW cannot",
        ),
        (
            "SELECT (SELECT rain FROM weather w WHERE w.city = t.city) FROM trips t GROUP BY \
             ROLLUP (city)",
            "A subquery cannot use",
        ),
    ] {
        let error = sample().plan(query).err().expect(query).to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}
