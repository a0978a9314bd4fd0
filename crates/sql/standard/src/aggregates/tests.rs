//! Tests of aggregate results. They match DuckDB, except where PostgreSQL or ksqlDB differs.

use bigdecimal::BigDecimal;
use ottla_sql_functions::FunctionKind;
use ottla_sql_language::Value;
use ottla_wire::common::random::Random;

use super::*;
use crate::evaluation::Frame;
use crate::expression::ColumnId;
use crate::function::{Failure, Outcome};
use crate::ordering::compare;
use crate::types::Type;

const MONEY: Type = Type::Decimal {
    precision: 10,
    scale: 2,
};
const DAY_MS: i64 = 86_400_000;

fn column(index: usize, ty: Type) -> Expr {
    Expr::column(ColumnId(index), ty)
}

fn constant(value: impl Into<Value>) -> Expr {
    let value = value.into();
    let ty = if value.as_str().is_some() {
        Type::String
    } else {
        Type::Null
    };
    Expr::constant(value, ty)
}

fn decimal(text: &str) -> Value {
    text.parse::<BigDecimal>().unwrap().into()
}

fn interval(months: i64, micros: i64) -> Value {
    Value::structure([months.into(), micros.into()])
}

fn values<T: Into<Value>>(items: impl IntoIterator<Item = T>) -> Vec<Value> {
    items.into_iter().map(Into::into).collect()
}

fn array<T: Into<Value>>(items: impl IntoIterator<Item = T>) -> Value {
    Value::array(values(items))
}

type Resolved = (Aggregate, Vec<Expr>);

fn call(name: &str, arguments: &[Expr]) -> SqlResult<Resolved> {
    resolve(name, arguments.to_vec(), None, &Settings::default())
}

fn call_within_group(
    name: &str,
    arguments: &[Expr],
    key: Expr,
    is_descending: bool,
) -> SqlResult<Resolved> {
    resolve(
        name,
        arguments.to_vec(),
        Some((key, is_descending)),
        &Settings::default(),
    )
}

fn add(
    accumulator: &mut dyn Accumulator,
    arguments: &[Expr],
    columns: &[Vec<Value>],
    row: usize,
) -> Outcome<()> {
    let mut frame = Frame::default();
    columns
        .iter()
        .enumerate()
        .for_each(|(index, column)| frame.set(ColumnId(index), column[row].clone()));
    accumulator.add(
        &arguments
            .iter()
            .map(|argument| frame.evaluate(argument).unwrap())
            .collect::<Vec<_>>(),
    )
}

fn run(resolved: SqlResult<Resolved>, columns: &[Vec<Value>]) -> Outcome {
    let (aggregate, arguments) = resolved.unwrap();
    let mut accumulator = aggregate.start();
    (0..columns[0].len()).try_for_each(|row| add(&mut *accumulator, &arguments, columns, row))?;
    accumulator.result()
}

/// Runs a function of one column and some constants.
fn run_unary(name: &str, ty: Type, constants: &[Value], rows: &[Value]) -> Outcome {
    let arguments: Vec<Expr> = [column(0, ty)]
        .into_iter()
        .chain(constants.iter().cloned().map(constant))
        .collect();
    run(call(name, &arguments), &[rows.to_vec()])
}

fn run_binary(name: &str, ty: Type, first: &[Value], second: &[Value]) -> Outcome {
    run(
        call(name, &[column(0, ty.clone()), column(1, ty)]),
        &[first.to_vec(), second.to_vec()],
    )
}

#[track_caller]
fn assert_is(outcome: Outcome, expected: impl Into<Value>) {
    let actual = outcome.unwrap();
    let expected = expected.into();
    let is_close = matches!((&actual, &expected), (Value::Double(a), Value::Double(b)) if (a - b).abs() < 1e-12 * b.abs().max(1.0));
    let is_same = std::mem::discriminant(&actual) == std::mem::discriminant(&expected)
        && compare(&actual, &expected).is_eq();
    assert!(is_close || is_same, "{actual:?} is not {expected:?}");
}

#[track_caller]
fn assert_fatal(outcome: Outcome, words: &str) {
    assert!(
        matches!(&outcome, Err(Failure::Fatal(message)) if message.contains(words)),
        "{outcome:?}"
    );
}

/// Returns all valid calls of a function on two columns of type `ty` and constants.
fn all_valid_calls(name: &str, ty: &Type) -> Vec<Resolved> {
    let first = column(0, ty.clone());
    let second = column(1, ty.clone());
    let mut calls = vec![
        call(name, std::slice::from_ref(&first)),
        call(name, &[first.clone(), second.clone()]),
    ];
    calls.extend([constant(0.3), constant(2)].map(|last| call(name, &[first.clone(), last])));
    calls.push(call_within_group(
        name,
        &[constant(0.3)],
        first.clone(),
        true,
    ));
    calls.push(call_within_group(name, &[first], second, false));
    calls.into_iter().flatten().collect()
}

#[test]
fn every_aggregate_of_ksqldb_is_there() {
    for function in ottla_sql_functions::functions() {
        assert!(
            function.kind != FunctionKind::Aggregate || is_aggregate(function.name),
            "{}",
            function.name
        );
    }
    assert!(is_aggregate("sum") && !is_aggregate("ABS"));
}

#[test]
fn without_rows_a_count_is_zero_and_all_else_is_null() {
    for name in names() {
        let calls = all_valid_calls(name, &Type::Null);
        assert!(!calls.is_empty(), "{name} takes no NULL");
        for (aggregate, _) in calls {
            assert_eq!(
                aggregate.start().result(),
                Ok(name.contains("COUNT").then_some(0_i64).into()),
                "{name}"
            );
        }
    }
}

#[test]
fn nulls_alone_give_null_except_in_counts_and_collections() {
    let nulls = [Value::Null, Value::Null];
    for name in [
        "SUM",
        "AVG",
        "MIN",
        "STDDEV_POP",
        "MEDIAN",
        "MODE",
        "STRING_AGG",
        "ANY_VALUE",
        "LATEST_BY_OFFSET",
    ] {
        assert_is(run_unary(name, Type::Integer, &[], &nulls), Value::Null);
    }

    assert_is(run_unary("COUNT", Type::Null, &[], &nulls), 0_i64);
    assert_is(run(call("COUNT", &[]), &[nulls.to_vec()]), 2_i64);
    assert_is(
        run_unary("ARRAY_AGG", Type::Null, &[], &nulls),
        array(nulls.clone()),
    );
    assert_is(
        run_unary("TOPK", Type::Integer, &[2.into()], &nulls),
        Value::array([]),
    );
    assert_is(
        run_unary("HISTOGRAM", Type::String, &[], &nulls),
        Value::map([]),
    );
    assert_is(
        run_unary("SUM_LIST", Type::array(Type::Double), &[], &nulls),
        0.0,
    );
}

#[test]
fn sliding_frame_matches_recomputation() {
    let doubles = [
        1.0,
        2.5,
        -3.0,
        7.0,
        0.25,
        2.5,
        1.0,
        2_f64.powi(40),
        f64::NAN,
        f64::INFINITY,
        f64::NEG_INFINITY,
    ];

    let domains = [
        (Type::BigInt, values([1_i64, 2, 3, 5, -8])),
        (Type::Double, values(doubles)),
        (MONEY, ["1.5", "1.50", "-2", "0.001"].map(decimal).to_vec()),
        (Type::String, values(["", "a", "b"])),
        (Type::Boolean, values([true, false])),
        (Type::Interval, vec![interval(1, 0), interval(-2, 5)]),
        (
            Type::array(Type::Integer),
            vec![array([1, 2]), array([Some(3), None])],
        ),
    ];

    let mut random = Random::new(1);
    for (ty, mut domain) in domains {
        domain.push(Value::Null);
        let columns = [(); 2].map(|()| {
            values((0..40).map(|_| domain[random.below(domain.len() as u64) as usize].clone()))
        });
        for (aggregate, arguments) in names()
            .into_iter()
            .flat_map(|name| all_valid_calls(name, &ty))
        {
            let mut sliding = aggregate.start_sliding();
            let mut running = aggregate.start();
            let mut start = 0;

            let expected = |rows: std::ops::Range<usize>| {
                run(
                    Ok((aggregate.clone(), arguments.clone())),
                    &columns
                        .each_ref()
                        .map(|column| column[rows.clone()].to_vec()),
                )
                .unwrap()
            };

            let check = |actual: Outcome, expected: Value| match (actual.unwrap(), expected) {
                // Allow a tolerance relative to the largest value, since merge order affects
                // rounding.
                (Value::Double(a), Value::Double(b)) if b.is_finite() => {
                    assert!(
                        (a - b).abs() <= 1e-3 + 1e-9 * b.abs(),
                        "{aggregate:?} {a} {b}"
                    )
                }
                (actual, expected) => assert!(
                    compare(&actual, &expected).is_eq(),
                    "{aggregate:?} {actual:?} {expected:?}"
                ),
            };

            for end in 1..=40 {
                add(&mut *sliding, &arguments, &columns, end - 1).unwrap();
                while start < end && (end - start > 5 || random.one_in(3)) {
                    sliding.remove_oldest().unwrap();
                    start += 1;
                }
                check(sliding.result(), expected(start..end));
                if end < 10 {
                    add(&mut *running, &arguments, &columns, end - 1).unwrap();
                    check(running.result(), expected(0..end));
                }
            }

            (start..40).for_each(|_| sliding.remove_oldest().unwrap());
            assert_eq!(
                sliding.bytes(),
                aggregate.start_sliding().bytes(),
                "{aggregate:?}"
            );
        }
    }
}

#[test]
fn huge_values_leave_no_trace_in_a_sliding_frame() {
    for (name, expected) in [("SUM", 4.0), ("AVG", 2.0), ("VARIANCE", 2.0), ("MAX", 3.0)] {
        let mut sliding = call(name, &[column(0, Type::Double)])
            .unwrap()
            .0
            .start_sliding();
        [f64::NAN, f64::MAX, f64::MAX, 1e20, 1.0]
            .into_iter()
            .for_each(|number| sliding.add(&[number.into()]).unwrap());
        (0..4).for_each(|_| sliding.remove_oldest().unwrap());
        sliding.add(&[3.0.into()]).unwrap();
        assert_eq!(sliding.result(), Ok(expected.into()), "{name}");
    }
}

#[test]
fn sums_do_not_wrap_around() {
    assert_is(
        run_unary("SUM", Type::Integer, &[], &values([1_000_000_000; 3])),
        3_000_000_000_i64,
    );
    assert_is(
        run_unary("SUM", Type::BigInt, &[], &values([i64::MAX; 2])),
        decimal("18446744073709551614"),
    );
    assert_is(
        run_unary("SUM", MONEY, &[], &["99999999.99", "0.011"].map(decimal)),
        decimal("100000000.001"),
    );
    assert_is(
        run_unary(
            "SUM",
            Type::Interval,
            &[],
            &[interval(1, 2), interval(3, -4)],
        ),
        interval(4, -2),
    );

    assert_is(
        run_unary(
            "SUM_LIST",
            Type::array(Type::Integer),
            &[],
            &[array([Some(i32::MAX), None]), array([1])],
        ),
        1_i64 << 31,
    );
    assert_is(
        run_unary(
            "SUM",
            Type::Double,
            &[],
            &values([f64::MAX, f64::MAX, f64::NEG_INFINITY]),
        ),
        f64::NEG_INFINITY,
    );
    assert_fatal(
        run_unary("SUM", Type::Double, &[], &values([f64::MAX; 2])),
        "too large for a DOUBLE",
    );
    assert_fatal(
        run_unary(
            "SUM",
            Type::Interval,
            &[],
            &[interval(0, i64::MAX), interval(0, 1)],
        ),
        "too large for an INTERVAL",
    );

    let types =
        [Type::Integer, Type::BigInt, MONEY].map(|ty| call("SUM", &[column(0, ty)]).unwrap().0.ty);
    assert_eq!(
        types,
        [
            Type::BigInt,
            Type::Decimal {
                precision: 38,
                scale: 0
            },
            Type::Decimal {
                precision: 38,
                scale: 2
            }
        ]
    );
}

#[test]
fn averages_come_from_the_exact_sum() {
    assert_is(
        run_unary(
            "AVG",
            Type::BigInt,
            &[],
            &values([i64::MAX, 4, -i64::MAX, 2]),
        ),
        1.5,
    );
    assert_is(
        run_unary("AVG", MONEY, &[], &["-1.00", "-1", "0"].map(decimal)),
        decimal("-0.66666666666666666667"),
    );
    assert_is(
        run_unary("AVG", MONEY, &[], &["1e-30", "0", "0"].map(decimal)),
        decimal("3.3333333333333333333e-31"),
    );
    assert_is(
        run_unary("AVG", MONEY, &[], &["1e21", "0", "0"].map(decimal)),
        decimal("333333333333333333333.33"),
    );
    assert_is(
        run_unary(
            "AVG",
            Type::Interval,
            &[],
            &[interval(1, 0), interval(2, 0)],
        ),
        interval(1, 15 * DAY_MS * 1000),
    );
}

#[test]
fn statistics_are_shift_invariant() {
    for offset in [0, i64::MAX - 20] {
        let [x, y] = [[1, 2, 4, 9], [2, 5, 6, 20]]
            .map(|numbers| values(numbers.map(|number: i64| number + offset)));
        for (name, expected) in [
            ("VAR_SAMP", 38.0 / 3.0),
            ("VAR_POP", 9.5),
            ("STDDEV_SAMP", 3.5590260840104366),
        ] {
            assert_is(run_unary(name, Type::BigInt, &[], &x), expected);
        }

        for (name, expected) in [
            ("CORR", 0.9814999784305786),
            ("COVAR_SAMP", 28.0),
            ("COVAR_POP", 21.0),
            ("REGR_SLOPE", 42.0 / 19.0),
        ] {
            assert_is(run_binary(name, Type::BigInt, &y, &x), expected);
        }
    }

    assert_is(
        run_binary(
            "REGR_INTERCEPT",
            Type::Integer,
            &values([2, 5, 6, 20]),
            &values([1, 2, 4, 9]),
        ),
        -0.5921052631578956,
    );
    assert_is(
        run_unary(
            "VAR_POP",
            MONEY,
            &[],
            &["100000000000000000000.25", "100000000000000000001.25"].map(decimal),
        ),
        0.25,
    );
}

#[test]
fn statistics_that_are_not_defined_are_null() {
    let same = values([0.1; 3]);
    let rising = values([1.0, 2.0, 3.0]);
    assert_is(
        run_unary("STDDEV", Type::Double, &[], &same[..1]),
        Value::Null,
    );
    assert_eq!(
        run_unary("STDDEV", Type::Double, &[], &same),
        Ok(0.0.into())
    );
    assert_is(
        run_binary("CORR", Type::Double, &same, &rising),
        Value::Null,
    );
    assert_is(
        run_binary("REGR_SLOPE", Type::Double, &rising, &same),
        Value::Null,
    );
    assert_is(
        run_unary("VAR_POP", Type::Double, &[], &values([f64::INFINITY])),
        f64::NAN,
    );

    let huge = values([1e200, -1e200, 0.0]);
    assert_fatal(run_unary("VAR_POP", Type::Double, &[], &huge), "too large");
    assert_fatal(
        run_binary("CORR", Type::Double, &rising, &huge),
        "too large",
    );
    assert_fatal(
        run_binary("REGR_SLOPE", Type::Double, &rising, &huge),
        "too large",
    );
}

#[test]
fn quantiles_are_exact() {
    let rows = values((1..=100).rev());
    for (fraction, expected) in [(0.0, 1), (0.07, 7), (0.5, 50), (1.0, 100)] {
        assert_is(
            run_unary("QUANTILE", Type::Integer, &[fraction.into()], &rows),
            expected,
        );
    }

    assert_is(
        run_unary("QUANTILE_CONT", Type::Integer, &[decimal("0.999")], &rows),
        99.901,
    );
    assert_is(
        run_unary(
            "QUANTILE_CONT",
            Type::Integer,
            &[array([Some(0.25), None])],
            &rows,
        ),
        array([Some(25.75), None]),
    );

    let descending = |name| {
        run(
            call_within_group(name, &[constant(0.25)], column(0, Type::Integer), true),
            std::slice::from_ref(&rows),
        )
    };
    assert_is(descending("PERCENTILE_DISC"), 76);
    assert_is(descending("PERCENTILE_CONT"), 75.25);
}

#[test]
fn a_median_lies_between_two_values_if_the_type_allows() {
    let median = |ty, rows: &[Value]| run_unary("MEDIAN", ty, &[], rows);
    assert_is(
        median(MONEY, &["1.25", "1.3"].map(decimal)),
        decimal("1.275"),
    );
    assert_is(median(Type::BigInt, &values([i64::MIN, i64::MAX])), 0.0);
    assert_is(median(Type::Double, &values([f64::MIN, f64::MAX])), 0.0);
    assert_is(
        median(Type::Double, &values([f64::NAN, f64::INFINITY, 1.0])),
        f64::INFINITY,
    );
    assert_is(
        median(Type::Date, &[Value::Date(0), Value::Date(1)]),
        Value::Timestamp(DAY_MS / 2),
    );
    assert_is(
        median(Type::Time, &[Value::Time(0), Value::Time(10)]),
        Value::Time(5),
    );
    assert_is(
        median(Type::Interval, &[interval(1, 0), interval(2, 0)]),
        interval(1, 15 * DAY_MS * 1000),
    );
    assert_is(median(Type::String, &values(["b", "a"])), "a");
}

#[test]
fn single_row_aggregates_pick_the_right_row() {
    let rows = values([None, Some(1), Some(2), Some(3), None]);
    let keys = values([Some(9), Some(5), Some(5), None, Some(0)]);
    assert_is(run_binary("MAX_BY", Type::Integer, &rows, &keys), 1);
    assert_is(
        run_binary("MIN_BY", Type::Integer, &rows, &values([0, 7, 6, 6, 0])),
        2,
    );

    for (name, expected) in [
        ("FIRST", None),
        ("LAST", None),
        ("ANY_VALUE", Some(1)),
        ("MIN", Some(1)),
        ("MAX", Some(3)),
        ("ATTR", None),
    ] {
        assert_is(run_unary(name, Type::Integer, &[], &rows), expected);
    }

    assert_is(run_unary("LAST", Type::Integer, &[], &rows[..3]), 2);
    assert_is(
        run_unary("ATTR", MONEY, &[], &["1.5", "1.50"].map(decimal)),
        decimal("1.5"),
    );

    let tie = values([3, 2, 1, 2, 3]);
    assert_is(run_unary("MODE", Type::Integer, &[], &tie), 2);
    assert_is(
        run(
            call_within_group("MODE", &[], column(0, Type::Integer), true),
            &[tie],
        ),
        3,
    );
}

#[test]
fn count_if_bool_and_and_bool_or() {
    let rows = values([Some(true), None, Some(false), Some(true)]);
    assert_is(run_unary("COUNT_IF", Type::Boolean, &[], &rows), 2_i64);
    assert_is(run_unary("BOOL_AND", Type::Boolean, &[], &rows), false);
    assert_is(run_unary("EVERY", Type::Boolean, &[], &rows[..2]), true);
    assert_is(run_unary("BOOL_OR", Type::Boolean, &[], &rows[..3]), true);
    assert!(
        call("APPROX_COUNT_DISTINCT", &[column(0, Type::String)])
            .unwrap()
            .0
            .is_distinct
    );
}

#[test]
fn string_agg_joins_strings() {
    let rows = values([None, Some(""), Some("a"), None, Some("b")]);
    assert_is(run_unary("STRING_AGG", Type::String, &[], &rows), ",a,b");
    assert_is(
        run_unary(
            "GROUP_CONCAT",
            Type::Integer,
            &["; ".into()],
            &values([1, -2]),
        ),
        "1; -2",
    );
    assert_is(
        run_unary("STRING_AGG", Type::String, &[Value::Null], &rows),
        "ab",
    );
    assert_is(
        run_binary(
            "STRING_AGG",
            Type::String,
            &rows,
            &values(["1", "2", "3", "4", "5"]),
        ),
        "3a5b",
    );

    let columns = [
        values(["a", "b", "c", "d"]),
        values([Some(1), None, Some(2), Some(1)]),
    ];
    for (is_descending, expected) in [(false, "a-d-c-b"), (true, "b-c-a-d")] {
        let listed = call_within_group(
            "LISTAGG",
            &[column(0, Type::String), constant("-")],
            column(1, Type::Integer),
            is_descending,
        );
        assert_is(run(listed, &columns), expected);
    }
}

#[test]
fn the_collections_of_ksqldb_keep_their_results() {
    let rows = values([Some(2), None, Some(3), Some(3), Some(1), None]);
    let result = |name, constants: &[Value]| run_unary(name, Type::Integer, constants, &rows);
    assert_is(
        result("COLLECT_SET", &[]),
        array([Some(2), None, Some(3), Some(1)]),
    );
    assert_is(result("EARLIEST_BY_OFFSET", &[2.into()]), array([2, 3]));
    assert_is(result("LATEST_BY_OFFSET", &[]), 1);
    assert_is(result("LATEST_BY_OFFSET", &[false.into()]), Value::Null);
    assert_is(
        result("LATEST_BY_OFFSET", &[2.into(), false.into()]),
        array([Some(1), None]),
    );
    assert_is(result("TOPK", &[3.into()]), array([3, 3, 2]));
    assert_is(result("TOPKDISTINCT", &[2.into()]), array([3, 2]));
    assert_is(
        result("HISTOGRAM", &[]),
        Value::map([(2, 1_i64), (3, 2), (1, 1)].map(|(key, count)| (key.into(), count.into()))),
    );

    let top = call(
        "TOPK",
        &[
            column(0, Type::Integer),
            column(1, Type::BigInt),
            constant(2),
        ],
    );
    let fields = [
        ("sort_col".into(), Type::Integer),
        ("col0".into(), Type::BigInt),
    ];
    assert_eq!(
        top.as_ref().unwrap().0.ty,
        Type::array(Type::Struct(fields.into()))
    );
    assert_is(
        run(top, &[rows.clone(), values(0..6_i64)]),
        array([2_i64, 3].map(|row| Value::structure([3.into(), row.into()]))),
    );

    let settings = Settings::from_properties([("ksql.functions.collect_list.limit", "2")]).unwrap();
    assert_is(
        run(
            resolve(
                "COLLECT_LIST",
                vec![column(0, Type::Integer)],
                None,
                &settings,
            ),
            &[rows],
        ),
        array([Some(2), None]),
    );
}

#[test]
fn collections_fail_instead_of_truncating() {
    let histogram = run_unary(
        "HISTOGRAM",
        Type::String,
        &[],
        &values((0..1500).map(|number: i32| number.to_string())),
    );
    assert!(matches!(histogram, Ok(Value::Map(entries)) if entries.len() == 1500));
    let rows = vec![Value::from("x".repeat(1 << 20)); 300];
    assert_fatal(
        run_unary("COLLECT_LIST", Type::String, &[], &rows),
        "more than 256 MiB",
    );
    assert!(run_unary("LATEST_BY_OFFSET", Type::String, &[2.into()], &rows).is_ok());
}

#[test]
fn calls_with_other_constants_differ() {
    let value = column(0, Type::Integer);
    let percentile = |fraction, is_descending| {
        call_within_group(
            "PERCENTILE_DISC",
            &[constant(fraction)],
            value.clone(),
            is_descending,
        )
        .unwrap()
    };
    assert_eq!(percentile(0.5, false), percentile(0.5, false));
    assert_ne!(percentile(0.5, false), percentile(0.9, false));
    assert_ne!(percentile(0.5, false), percentile(0.5, true));
}

#[test]
fn invalid_call_error_shows_the_usage() {
    let number = || column(0, Type::Integer);
    let text = || column(1, Type::String);
    let refusals = [
        (
            call("SUM", &[text()]),
            "SUM takes a number or an INTERVAL, not STRING. Convert the value with CAST.",
        ),
        (
            call("max", &[number(), number()]),
            "MAX has the wrong number of arguments. Write MAX(value).",
        ),
        (
            call("QUANTILE", &[number(), constant(1.5)]),
            "QUANTILE needs a constant fraction from 0 to 1",
        ),
        (
            call("QUANTILE", &[number(), constant(f64::NAN)]),
            "QUANTILE needs a constant fraction",
        ),
        (
            call("QUANTILE", &[number(), number()]),
            "QUANTILE needs a constant fraction",
        ),
        (
            call("QUANTILE_CONT", &[text(), constant(0.5)]),
            "QUANTILE_CONT takes a number, a time or an INTERVAL",
        ),
        (
            call("PERCENTILE_CONT", &[constant(0.5)]),
            "PERCENTILE_CONT needs WITHIN GROUP",
        ),
        (
            call_within_group("SUM", &[number()], number(), false),
            "SUM takes no WITHIN GROUP",
        ),
        (
            call("TOPK", &[number(), constant(0)]),
            "TOPK needs a count of 1 or greater",
        ),
        (call("TOPK", &[]), "TOPK needs a constant integer"),
        (
            call("LATEST_BY_OFFSET", &[number(), number()]),
            "LATEST_BY_OFFSET takes only a constant count",
        ),
    ];

    for (resolved, expected) in refusals {
        let message = resolved.unwrap_err().message;
        assert!(message.starts_with(expected), "{message}");
    }
}
