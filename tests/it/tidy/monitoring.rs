//! Checks that `tests/monitoring/cases.py` has a fault for each alert and each row of health.

use std::collections::BTreeSet;
use std::fs::read_to_string;

use super::{files_below, root};

/// Returns what stands between each `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: char) -> Vec<&'a str> {
    let rests = text.split(start).skip(1);
    rests.filter_map(|rest| rest.split(end).next()).collect()
}

#[test]
fn every_alert_and_every_row_of_health_has_a_fault() {
    let read = |path: &str| read_to_string(root().join(path)).expect("text");
    let cases = read("tests/monitoring/cases.py");
    let covered: BTreeSet<&str> = between(&cases, "@case(", ')')
        .into_iter()
        .flat_map(|names| names.split('"').skip(1).step_by(2))
        .filter_map(|name| name.split('/').next())
        .collect();

    let rules = read("packaging/monitoring/alerts.yml");
    let mut wanted = BTreeSet::from_iter(between(&rules, "- alert: ", '\n'));

    let health: String = files_below(&root().join("crates/tools/operations/src/health"), "rs")
        .iter()
        .map(|file| read_to_string(file).expect("text"))
        .collect();
    for start in [
        "Check::new(\"",
        "_CHECK: &str = \"",
        "check_topics(facts, \"",
    ] {
        wanted.extend(between(&health, start, '"'));
    }

    let differences: Vec<_> = wanted.symmetric_difference(&covered).collect();
    assert!(
        differences.is_empty(),
        "without a case, or gone: {differences:?}"
    );
}
