//! Tests of aggregate results, and that merge and undo are consistent with add.

use ottla_sql_language::{SqlType, Value, parse_expression};
use proptest::prelude::*;

use super::{compiler, text};
use crate::{Aggregate, Meter, Settings};

fn aggregate(sql: &str) -> Aggregate {
    compiler(&Settings::default())
        .aggregate(&parse_expression(sql).unwrap())
        .unwrap()
}

/// Aggregates one row per number, with the number in column `I`.
fn fold(aggregate: &Aggregate, numbers: impl IntoIterator<Item = Option<i32>>) -> Value {
    let mut state = aggregate.init();
    numbers.into_iter().for_each(|number| {
        aggregate
            .add(
                &mut state,
                &[number.into()],
                &mut Meter::default(),
                &mut |failure| panic!("{failure}"),
            )
            .unwrap()
    });
    state
}

fn result_text(aggregate: &Aggregate, state: &Value) -> String {
    match aggregate.result(state) {
        Value::Double(number) => format!("{:.4}", number + 0.0),
        Value::Map(entries) => {
            format!(
                "{:?}",
                entries
                    .iter()
                    .map(|(key, count)| (key.as_str(), count.as_i64()))
                    .collect::<std::collections::BTreeSet<_>>()
            )
        }
        other => text(&other, aggregate.result_type()),
    }
}

const RESULTS: [(&str, &str); 19] = [
    ("COUNT(*)", "5"),
    ("COUNT(I)", "4"),
    ("COUNT_DISTINCT(I)", "3"),
    ("SUM(I)", "12"),
    ("SUM(CAST(I AS DECIMAL(6, 1)))", "12.0"),
    ("SUM_LIST(ARRAY[I, 1])", "17"),
    ("AVG(I)", "3.0000"),
    ("STDDEV_SAMP(I)", "4.6667"),
    ("STDDEV_SAMPLE(CAST(I AS DOUBLE))", "2.1602"),
    ("MIN(I)", "1"),
    ("MAX(CAST(I AS STRING))", "6"),
    ("TOPK(I, 3)", "[6, 3, 2]"),
    ("TOPKDISTINCT(I, 2)", "[6, 3]"),
    ("COLLECT_LIST(I)", "[2, 6, 3, 1, null]"),
    ("COLLECT_SET(I > 2)", "[false, true]"),
    ("EARLIEST_BY_OFFSET(I)", "2"),
    ("LATEST_BY_OFFSET(I)", "1"),
    ("LATEST_BY_OFFSET(I, 2, FALSE)", "[1, null]"),
    ("ATTR(I)", "null"),
];

#[test]
fn aggregates_return_expected_results() {
    for (sql, expected) in RESULTS {
        let aggregate = aggregate(sql);
        let last = if sql.contains("COUNT_DISTINCT") { 2 } else { 1 };
        assert_eq!(
            result_text(
                &aggregate,
                &fold(&aggregate, [Some(2), Some(6), Some(3), Some(last), None])
            ),
            expected,
            "{sql}"
        );
    }
    let correlation = aggregate("CORRELATION(I, 1 - 2 * I)");
    assert_eq!(
        result_text(&correlation, &fold(&correlation, [1, 5, 9].map(Some))),
        "-1.0000"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn merging_and_undoing_agree_with_adding([first, second] in proptest::array::uniform2(proptest::collection::vec(proptest::option::of(0..9), 0..7))) {
        for sql in RESULTS.map(|(sql, _)| sql).into_iter().chain(["HISTOGRAM(CAST(I AS STRING))", "EARLIEST_BY_OFFSET(I, 3)", "TOPK(I, I > 4, 2)"]) {
            let aggregate = aggregate(sql);
            let (mut state, later) = (fold(&aggregate, first.clone()), fold(&aggregate, second.clone()));
            let before = result_text(&aggregate, &state);
            aggregate.merge(&mut state, &later, &mut |failure| panic!("{failure}"));
            prop_assert_eq!(result_text(&aggregate, &state), result_text(&aggregate, &fold(&aggregate, [first.clone(), second.clone()].concat())), "{}", sql);
            // The square root magnifies rounding errors too much to compare.
            if aggregate.can_undo() && !sql.contains("SAMPLE") {
                second.iter().for_each(|number| aggregate.undo(&mut state, &[(*number).into()], &mut Meter::default(), &mut |failure| panic!("{failure}")).unwrap());
                prop_assert_eq!(result_text(&aggregate, &state), before, "{}", sql);
            }
        }
    }
}

#[test]
fn the_mean_of_large_integers_does_not_overflow() {
    let mean = aggregate("AVG(9000000000000000000 + I)");
    assert_eq!(mean.result(&fold(&mean, [Some(0); 3])), Value::Double(9e18));
}

#[test]
fn a_decimal_sum_that_overflows_is_fatal_and_keeps_its_state() {
    let sum = aggregate("SUM(CAST(I AS DECIMAL(2, 0)))");
    let mut state = fold(&sum, [Some(99)]);
    let mut fatal = Vec::new();
    sum.add(
        &mut state,
        &[100.into()],
        &mut Meter::default(),
        &mut |failure| fatal.push(failure.is_fatal()),
    )
    .unwrap();

    sum.add(
        &mut state,
        &[1.into()],
        &mut Meter::default(),
        &mut |failure| fatal.push(failure.is_fatal()),
    )
    .unwrap();
    assert_eq!(
        (result_text(&sum, &state).as_str(), fatal),
        ("99", vec![false, true])
    );
}

#[test]
#[ignore = "slow"]
fn many_distinct_values_are_estimated_in_a_state_of_fixed_size() {
    let count = aggregate("COUNT_DISTINCT(I)");
    assert_eq!(count.state_type(), &SqlType::array(SqlType::Integer));
    let mut state = fold(&count, (0..4000).map(Some));
    let other = fold(&count, (2000..40_000).map(Some));
    assert!(count.result(&state).as_i64().unwrap().abs_diff(4000) < 100);
    count.merge(&mut state, &other, &mut drop);
    assert!(count.result(&state).as_i64().unwrap().abs_diff(40_000) < 1000);
    assert_eq!(crate::arguments::items(&state).len(), 2731);
}

#[test]
fn limits_and_literal_arguments_are_applied() {
    let settings = Settings::from_properties([("ksql.functions.collect_list.limit", "2")]).unwrap();
    let compile = |sql| compiler(&settings).aggregate(&parse_expression(sql).unwrap());
    let list = compile("COLLECT_LIST(I)").unwrap();
    assert_eq!(
        result_text(&list, &fold(&list, [1, 2, 3].map(Some))),
        "[1, 2]"
    );
    assert!(
        compile("TOPK(I, I)")
            .err()
            .unwrap()
            .message
            .contains("must be a literal constant")
    );
    assert!(
        compile("TOPK(I, 0)").is_err()
            && compile("LATEST_BY_OFFSET(I, 0)").is_err()
            && compile("AVG(N)").is_err()
    );
}
