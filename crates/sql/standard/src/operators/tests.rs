//! Operator tests, and the test notation shared with the function tests.
//!
//! Each line is `EXPRESSION ==> VALUE [:: TYPE]`, in ksqlDB's grammar. `WARNS` expects NULL with a
//! warning. `FATAL` and `REFUSED` are followed by an error substring. `COL(x)` is a column with
//! value x, and `ISO(x)` a column holding a timestamp string.

use bigdecimal::{BigDecimal, Zero};
use ottla_sql_functions::Settings;
use ottla_sql_language::ast::{self, ArithmeticOperator, ComparisonOperator, ExprKind};
use ottla_sql_language::standard::CastType;
use ottla_sql_language::times::{format_microseconds, is_time_text, parse_instant};
use ottla_sql_language::{SqlResult, SqlType, Value, parse_expression};
use proptest::prelude::any;
use proptest::test_runner::TestRunner;
use regex::Regex;

use super::interval::Interval;
use super::*;
use crate::evaluation::Frame;
use crate::expression::{ColumnId, Expr, Kind};
use crate::functions::{self, Context};
use crate::types::{TimeForm, Type};

/// 2024-03-07T10:20:30.456Z
const NOW_MS: i64 = 1_709_806_830_456;

#[derive(Default)]
pub(crate) struct Binder {
    frame: Frame,
    columns: usize,
}

impl Binder {
    pub(crate) fn parse(&mut self, text: &str) -> SqlResult<Expr> {
        static CALL: std::sync::LazyLock<Regex> = std::sync::LazyLock::new(|| {
            Regex::new(r"\b(LEFT|RIGHT|I?LIKE|INTERVAL|IF|DATE|REPLACE|RANGE)\(").unwrap()
        });
        self.bind(&parse_expression(&CALL.replace_all(text, "`$1`("))?)
    }

    fn bind(&mut self, syntax: &ast::Expr) -> SqlResult<Expr> {
        let mut parts = syntax
            .children()
            .into_iter()
            .map(|part| self.bind(part))
            .collect::<SqlResult<Vec<_>>>()?;
        let mut next = || parts.remove(0);

        match &syntax.kind {
            ExprKind::Literal(value) => Ok(literal(value.clone())),
            ExprKind::IntervalUnit(unit) => Ok(literal(unit.name().into())),
            ExprKind::Sign { negative, .. } => unary_sign(*negative, next()),
            ExprKind::Arithmetic { operator, .. } => arithmetic(*operator, next(), next()),
            ExprKind::Comparison { operator, .. } => compare(*operator, next(), next()),
            ExprKind::Cast { to, .. } => cast(next(), &CastType::Sql(to.clone()), false),
            ExprKind::In { .. } => in_list(next(), parts),
            ExprKind::Dereference { field: name, .. } => field(next(), name),
            ExprKind::Subscript { .. } => subscript(next(), next()),
            ExprKind::Array(_) => array(parts),
            ExprKind::Map(entries) => map(entries.iter().map(|_| (next(), next())).collect()),
            ExprKind::Struct(fields) => structure(
                fields
                    .iter()
                    .map(|(name, _)| (name.clone(), next()))
                    .collect(),
            ),
            ExprKind::Call { name, arguments } => self.call(name, arguments, parts),
            other => panic!("the tests have no {other:?}"),
        }
    }

    fn call(
        &mut self,
        name: &str,
        syntax: &[ast::Expr],
        mut arguments: Vec<Expr>,
    ) -> SqlResult<Expr> {
        let context = Context {
            settings: &Settings::default(),
            now_ms: NOW_MS,
            is_continuous: false,
            warnings: Default::default(),
        };

        match (name, syntax.first().map(|first| &first.kind)) {
            ("COL" | "ISO", _) => {
                let id = ColumnId(self.columns);
                let value = self.frame.evaluate(&arguments[0]).unwrap();
                self.columns += 1;
                self.frame.set(id, value);
                Ok(Expr::column(
                    id,
                    if name == "ISO" {
                        Type::TimeText(TimeForm::Instant)
                    } else {
                        arguments.remove(0).ty
                    },
                ))
            }
            ("TRY", Some(ExprKind::Cast { value, to })) => {
                cast(self.bind(value)?, &CastType::Sql(to.clone()), true)
            }
            ("NUMERIC", _) => cast(arguments.remove(0), &CastType::AnyDecimal, false),
            ("SORT_KEY", _) => Ok(sort_key(arguments.remove(0))),
            _ => match name
                .strip_prefix("ROWS_")
                .or(functions::is_table_function(name).then_some(name))
            {
                Some(name) => functions::table_function(name, arguments, &context),
                None => functions::call(name, arguments, &context),
            },
        }
    }
}

pub(crate) fn outcome(text: &str) -> (String, String) {
    let mut binder = Binder::default();
    let expression = match binder.parse(text) {
        Ok(expression) => expression,
        Err(error) => return (format!("REFUSED {error}"), String::new()),
    };
    let ty = expression.ty.to_string();
    let shown = match binder.frame.evaluate(
        &cast_to(to_display_expr(expression), &Type::String).unwrap_or(literal("BYTES".into())),
    ) {
        Err(message) => format!("FATAL {message}"),
        Ok(Value::Null) => if binder.frame.failures.is_empty() {
            "NULL"
        } else {
            "WARNS"
        }
        .to_owned(),
        Ok(value) => values::text(&value).to_owned(),
    };
    (shown, ty)
}

#[track_caller]
pub(crate) fn check(lines: &str) {
    let mut wrong = Vec::new();
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (text, expected) = line.split_once(" ==>").unwrap();
        let (shown, ty) = outcome(text);
        let expected = expected.trim();
        let is_right = match (expected.split_once(' '), expected.split_once(" :: ")) {
            (Some((kind @ ("FATAL" | "REFUSED"), part)), _) => {
                shown.starts_with(kind) && shown.contains(part) && !shown.contains('\n')
            }
            (_, Some(expected)) => expected == (&*shown, &*ty),
            _ => expected == shown,
        };
        if !is_right {
            wrong.push(format!("{line}\n    but is {shown} :: {ty}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn integers_truncate_and_never_wrap() {
    check(
        "-7 / COL(2) ==> -3 :: INTEGER
        -7 % 2 ==> -1
        2147483647 + 1 ==> FATAL Cast an operand to BIGINT
        2147483647 + CAST(1 AS BIGINT) ==> 2147483648 :: BIGINT
        9223372036854775807 * 2 ==> FATAL Cast an operand to DECIMAL
        NUMERIC(9223372036854775807) * 2 ==> 18446744073709551614
        (-9223372036854775807 - 1) / -1 ==> FATAL range of BIGINT
        (-9223372036854775807 - 1) % -1 ==> 0
        -(-2147483647 - 1) ==> FATAL range of INT
        1 / 0 ==> WARNS
        1.0 % 0 ==> WARNS
        1e0 / 0 ==> Infinity
        COL(1) + '2' ==> 3
        COL('1') + 2 ==> REFUSED Cannot compute STRING + INTEGER
        CAST(NULL AS INT) + 1 ==> NULL
        'a' + COL('b') ==> ab
        'a' + CAST(NULL AS STRING) ==> NULL",
    );
}

#[test]
fn decimals_are_exact_and_are_printed_as_in_streams() {
    check(
        "1.10 + 2 ==> 3.10 :: DECIMAL(13, 2)
        1.5 * 1.50 ==> 2.250
        5.5 % 2 ==> 1.5
        1.0 / 4 ==> 0.250000000000
        1.0 / 3 ==> 0.333333333333333333333
        -200 / 3.0 ==> -66.6666666666666666667
        10.0 / 30 = 4.000 / 12 ==> true
        1234567890123456789.0123456789 / 8.0 ==> 154320986265432098.6265432098625
        NUMERIC(6) / 2 ==> 3
        NUMERIC(7) / 2 ==> 3.5
        NUMERIC('1e9999') * 100 ==> FATAL more than 10000 digits
        ARRAY[1.5, 1.0 / 3, 2] ==> [1.500000000000, 0.333333333333333333333, 2.000000000000]",
    );
}

#[test]
fn a_quotient_has_twenty_digits_whatever_the_scales_of_its_operands() {
    let operands = (any::<i64>(), -5..30_i64, any::<i32>(), -5..30_i64);
    let divide = |left: &BigDecimal, right: &BigDecimal| {
        decimals::compute(ArithmeticOperator::Divide, left, right).unwrap()
    };
    let run =
        TestRunner::deterministic().run(&operands, |(left, left_scale, right, right_scale)| {
            let left = BigDecimal::new(left.into(), left_scale);
            let right = BigDecimal::new(right.into(), right_scale);
            if !right.is_zero() {
                let quotient = divide(&left, &right);
                assert!(
                    (&quotient * &right - &left).abs()
                        <= left.abs() * BigDecimal::new(1.into(), 20)
                );
                assert_eq!(
                    divide(&left.with_scale(40), &right.with_scale(35)),
                    quotient
                );
            }

            Ok(())
        });
    run.unwrap();
}

#[test]
fn casts_round_or_report_errors() {
    check(
        "CAST(2.5 AS INT) ==> 3
        CAST(-2.5 AS INT) ==> -3
        CAST(2.5e0 AS INT) ==> 2
        CAST(3000000000 AS INT) ==> FATAL TRY_CAST
        TRY(CAST(3000000000 AS INT)) ==> NULL
        CAST(9.3e18 AS BIGINT) ==> FATAL range of BIGINT
        CAST(0e0 / 0 AS INT) ==> WARNS
        CAST(' 12 ' AS INT) ==> 12
        CAST('x' AS INT) ==> WARNS
        TRY(CAST('x' AS INT)) ==> NULL
        CAST(2.675e0 AS DECIMAL(3, 2)) ==> 2.68
        CAST(99.95 AS DECIMAL(3, 1)) ==> FATAL does not fit DECIMAL(3, 1)
        CAST(NUMERIC(7) / 2 AS DECIMAL(38, 0)) ==> 4
        NUMERIC('1.250') ==> 1.25
        CAST('-inf' AS DOUBLE) ==> -Infinity
        CAST('1e999' AS DOUBLE) ==> WARNS
        ARRAY[CAST('Y' AS BOOLEAN), CAST('1' AS BOOLEAN), CAST('off' AS BOOLEAN), CAST(0 AS BOOLEAN)] ==> [true, true, false, false]
        CAST('o' AS BOOLEAN) ==> WARNS
        CAST('' AS BOOLEAN) ==> WARNS
        CAST(true AS INT) ==> 1
        CAST('2026-03' AS TIMESTAMP) ==> 2026-03-01T00:00:00.000
        CAST('2026-3-7 9:30:00.123999 +01:00' AS TIMESTAMP) ==> 2026-03-07T08:30:00.123999
        CAST('2026-03-07T23:30:00-02' AS DATE) ==> 2026-03-08
        CAST('2026-02-29' AS DATE) ==> WARNS
        CAST('9:30' AS TIME) ==> 09:30
        CAST(5000000000 AS TIMESTAMP) ==> REFUSED FROM_UNIXTIME
        FROM_BYTES(CAST('YWI=' AS BYTES), 'utf8') ==> ab
        CAST(STRUCT(A := '1', B := 2) AS STRUCT<C INT, A INT>) ==> Struct{A=1}
        CAST(ARRAY[ARRAY[1.50]] AS ARRAY<STRING>)[1] ==> [1.50]
        CAST(MAP('1' := 2.5) AS MAP<INT, INT>)[1] ==> 3",
    );
}

#[test]
fn times_and_intervals_have_arithmetic() {
    check(
        "DATE('2024-03-01') - 1 ==> 2024-02-29 :: DATE
        1 + DATE('2024-02-28') ==> 2024-02-29
        DATE('2024-03-01') - '2024-02-01' ==> 29 :: INTEGER
        DATE('2024-01-31') + INTERVAL('1 month') ==> 2024-02-29T00:00:00.000
        DATE('2024-01-31') - INTERVAL(14, 'MONTH') ==> 2022-11-30T00:00:00.000
        DATE('2024-01-31') + CAST('10:00' AS TIME) ==> 2024-01-31T10:00:00.000
        NOW() - '90 min' ==> 2024-03-07T08:50:30.456
        NOW() - ISO('2024-03-06T09:00:00+01:00') ==> 1 day 02:20:30.456 :: INTERVAL
        ISO('2024-03-06') + 1 ==> 2024-03-07T00:00:00.000
        CAST('23:00' AS TIME) + INTERVAL('2h') ==> 01:00
        1.5 * INTERVAL('1 month') ==> 1 mon 15 days
        INTERVAL('3 months') / 3 ==> 1 mon
        INTERVAL('1 day') / 0 ==> WARNS
        -INTERVAL('P1Y2M3DT4H5M6.5S') ==> -1 years -2 mons -3 days -04:05:06.5
        INTERVAL('1 month ago') + INTERVAL('01:30') ==> -1 mons +01:30:00
        INTERVAL('0') ==> 00:00:00
        INTERVAL('1 fortnight') ==> REFUSED Cannot read '1 fortnight' as INTERVAL
        INTERVAL('1 day') * 9223372036854775807 ==> FATAL out of range
        NOW() + INTERVAL(2000000000, 'month') * 2 ==> FATAL out of range
        COL(5000000000) - INTERVAL('1 day') ==> REFUSED FROM_UNIXTIME
        NOW() + 1 ==> REFUSED INTERVAL '1 day'",
    );
}

#[test]
fn times_and_intervals_keep_their_microseconds() {
    check(
        "ISO('2026-05-01T10:00:00.001100Z') - ISO('2026-05-01T10:00:00.000900Z') ==> 00:00:00.0002
        ISO('1969-12-31T23:59:59.999999Z') + INTERVAL('2 us') ==> 1970-01-01T00:00:00.000001
        ISO('2026-05-01T10:00:00.0009Z') + INTERVAL(100, 'microsecond') ==> 2026-05-01T10:00:00.001
        CAST('10:00:00.000001' AS TIME) - CAST('10:00' AS TIME) ==> 00:00:00.000001
        CAST('00:00' AS TIME) - INTERVAL('1 us') ==> 23:59:59.999999
        DATE('2024-01-31') + CAST('10:00:00.000007' AS TIME) ==> 2024-01-31T10:00:00.000007
        COL(TO_TIMESTAMP(1.000001)) > TO_TIMESTAMP(1) ==> true
        COL(TO_TIMESTAMP(1.000001)) > TO_TIMESTAMP(1.001) ==> false
        INTERVAL('1 second') / 3 ==> 00:00:00.333333
        DATE_PART('microseconds', ISO('2026-05-01T10:00:01.000002Z')) ==> 1000002
        DATE_PART('millisecond', ISO('2026-05-01T10:00:01.000002Z')) ==> 1000.002
        EPOCH(ISO('1970-01-01T00:00:01.000002Z')) ==> 1.000002
        DATE_DIFF('microsecond', '2026-05-01', '2026-05-01 00:00:00.000005') ==> 5
        DATE_TRUNC('millisecond', TO_TIMESTAMP(-0.000001)) ==> 1969-12-31T23:59:59.999
        AGE('2026-05-01 00:00:00.000005', '2026-04-01') ==> 1 mon 00:00:00.000005
        TIMEZONE('+01:00', TO_TIMESTAMP(0.000001)) ==> 1970-01-01T01:00:00.000001
        MAKE_TIMESTAMP(2024, 2, 29, 1, 2, 3.000004) ==> 2024-02-29T01:02:03.000004
        STRFTIME(STRPTIME('00:00:01.000002', '%H:%M:%S.%f'), '%f') ==> 000002
        UNIX_TIMESTAMP(TO_TIMESTAMP(1.002003)) ==> 1002
        FORMAT_TIME(CAST('10:20:30.456789' AS TIME), 'ss.SSS') ==> 30.456
        ARRAY_DISTINCT(ARRAY[TO_TIMESTAMP(0.000001), TO_TIMESTAMP(0.000001)]) ==> [1970-01-01T00:00:00.000001]
        TO_JSON_STRING(TO_TIMESTAMP(0.000001)) ==> \"1970-01-01T00:00:00.000001\"
        MAKE_TIMESTAMP(5000000, 1, 1, 0, 0, 0) ==> FATAL out of range",
    );
}

#[test]
fn time_and_interval_strings_round_trip() {
    let values = (
        -62_000_000_000_000_000..253_000_000_000_000_000_i64,
        -30_000..30_000_i64,
        "[0-9a-zé:.+ TZP-]{0,30}",
    );

    let run = TestRunner::deterministic().run(&values, |(micros, months, noise)| {
        assert_eq!(
            parse_instant(&format_microseconds(micros, &SqlType::Timestamp)),
            Some(micros)
        );
        assert_eq!(
            Interval::parse(&Interval { months, micros }.to_string()),
            Some(Interval { months, micros })
        );
        let text = format!("2024-01-31T10:00{noise}");
        assert!(!is_time_text(&text) || parse_instant(&text).is_some());
        Interval::parse(&noise);
        Ok(())
    });
    run.unwrap();
}

#[test]
fn only_whole_dates_in_iso_8601_are_guessed_to_be_times() {
    for text in [
        "2024-02-29",
        "2024-02-29 10:00",
        "2024-02-29T10:00:00.123456789Z",
        "2024-02-29T10:00:00-0330",
        "2024-02-29 10:00:00+01",
    ] {
        assert!(is_time_text(text), "{text}");
    }

    for text in [
        "",
        "2024",
        "2024-02",
        "2023-02-29",
        "2024-2-9",
        " 2024-02-29",
        "2024-02-29T",
        "2024-02-29T24:00",
        "2024-02-29T10:00:00.",
    ] {
        assert!(!is_time_text(text), "{text}");
    }
}

#[test]
fn comparisons_convert_both_sides() {
    check(
        "COL(1) < 1.5 ==> true
        COL(1) = 1.0 ==> true
        COL(1) < 5000000000 ==> true
        COL(9007199254740993) = 9007199254740992.0 ==> false
        COL(0.1e0) = 0.1 ==> true
        COL(10) > '9' ==> true
        COL(10) > 'x' ==> REFUSED Cannot read 'x' as INTEGER
        COL('10') > 9 ==> REFUSED Cannot compare STRING to INTEGER
        COL(NULL) = 1 ==> NULL
        ISO('2013-07-04T11:00:00Z') >= '2013-07-04 12:00:00' ==> false
        ISO('2013-07-04T11:00:00+01:00') = ISO('2013-07-04 10:00') ==> true
        ISO('2013-07-04T10:00:00.000001') > CAST('2013-07-04T10:00' AS TIMESTAMP) ==> true
        ISO('2013-07-04') = COL(DATE('2013-07-04')) ==> true
        ISO('2013-07-04T00:00') = COL('2013-07-04') ==> false
        ISO('2013-07-04T00:00') > '2013' ==> true
        COL(NOW()) < '2024-03-07 10:20:30.4561' ==> true
        COL(NOW()) > COL('2024-03') ==> true
        COL(CURRENT_DATE()) < NOW() ==> true
        COL(5000000000) < NOW() ==> REFUSED FROM_UNIXTIME
        INTERVAL('1 month') < '31 days' ==> true
        MAP('a' := 1, 'b' := 2) = COL(MAP('b' := 2.0, 'a' := 1)) ==> true
        STRUCT(A := 1, B := 'x') < STRUCT(A := 1.5, B := 'a') ==> true
        SORT_KEY(ISO('1970-01-01T01:00:01+01')) ==> 1000000",
    );
}

#[test]
fn constant_is_coerced_to_the_column_type() {
    for text in [
        "COL(1) = 2.0",
        "COL(5000000000) > 1",
        "COL(1.5) = 1e0",
        "COL(NOW()) > '2024-01-01'",
        "COL(CURRENT_DATE()) = DATE_TRUNC('day', NOW())",
    ] {
        let comparison = Binder::default().parse(text).unwrap();
        assert!(
            comparison.arguments[0].as_column().is_some()
                && comparison.arguments[1].as_constant().is_some(),
            "{text}"
        );
    }
}

#[test]
fn casts_that_differ_stay_unequal_after_a_coercion() {
    let narrow = Binder::default()
        .parse("CAST(COL(1.2345) AS DECIMAL(3, 1))")
        .unwrap();
    let wide = Binder::default()
        .parse("CAST(COL(1.2345) AS DECIMAL(5, 3))")
        .unwrap();
    assert_ne!(coerce(narrow, &wide.ty).unwrap(), wide);
}

#[test]
fn short_and_long_in_lists_use_three_valued_logic() {
    for more in ["", ", 10, 11, 12.5, 13, 14, 15, 16, 1e9"] {
        check(&format!(
            "COL(2) IN (1, 2.0, NULL{more}) ==> true
            COL(3) IN (1, '2'{more}) ==> false
            COL(3) IN (1, NULL{more}) ==> NULL
            COL(3) IN (1, COL(3){more}) ==> true
            COL(2.50) IN (1, 2.5{more}) ==> true
            COL('2') IN (1, 2{more}) ==> true
            COL(CAST(NULL AS INT)) IN (1{more}) ==> NULL
            COL(NULL) IN (1{more}) ==> NULL"
        ));
    }

    let long = Binder::default()
        .parse("COL(1) IN (1, 2, 3, 4, 5, 6, 7, 8, 9)")
        .unwrap();
    assert!(matches!(long.kind, Kind::Call(_)));
    assert_eq!(
        Binder::default().parse("COL(1) IN (1)").unwrap().kind,
        Kind::Compare(ComparisonOperator::Equal)
    );
}

#[test]
fn in_list_evaluates_large_or_volatile_operand_once() {
    let nested = (0..30).fold("COL(true)".to_owned(), |value, _| {
        format!("({value} IN (COL(true), COL(NULL)))")
    });
    assert!(Binder::default().parse(&nested).unwrap().walk().count() < 1000);
    check(&format!("{nested} ==> true"));
    let random = Binder::default()
        .parse("FLOOR(RANDOM() * 2) IN (0, 1)")
        .unwrap();
    assert_eq!(
        random
            .walk()
            .filter(|part| matches!(&part.kind, Kind::Call(function) if function.is_volatile))
            .count(),
        1
    );
}

#[test]
fn constructors_unify_types_and_support_element_access() {
    check(
        "ARRAY[1, '2', NULL, 5000000000] ==> [1, 2, null, 5000000000] :: ARRAY<BIGINT>
        ARRAY[1, '2.5'] ==> [1.0, 2.5]
        ARRAY[COL('a'), 1] ==> [a, 1] :: ARRAY<STRING>
        ARRAY[COL('a'), COL(1)] ==> REFUSED no common type
        ARRAY[ARRAY[1], ARRAY['2'], ARRAY[NULL]] ==> [[1], [2], [null]] :: ARRAY<ARRAY<INTEGER>>
        ARRAY[STRUCT(A := 1), STRUCT(B := 'x')] ==> [Struct{A=1}, Struct{B=x}]
        ARRAY[INTERVAL('1 day'), '2h'] ==> [1 day, 02:00:00]
        ARRAY[10, 20, 30][-1] ==> 30
        ARRAY[10, 20, 30][0] ==> NULL
        ARRAY[10][-9223372036854775807 - 1] ==> NULL
        ARRAY[10][1.5] ==> REFUSED The index of an ARRAY
        MAP(1.5 := 'a')[COL(1.500)] ==> a
        MAP(1 := 'a')[COL(CAST(1 AS BIGINT))] ==> a
        MAP('a' := 1)[1] ==> NULL
        MAP('userId' := 1)->USERID ==> 1
        MAP('ab' := 1, 'Ab' := 2)->AB ==> NULL
        STRUCT(`ab` := 1, AB := 2)->AB ==> 2
        STRUCT(`userId` := 1)->USERID ==> 1
        STRUCT(AMOUNT := 1)->AMUONT ==> REFUSED Did you mean `AMOUNT`?
        COL(NULL)->A[1] ==> NULL :: NULL
        ARRAY[REPEAT('x', 9000000), REPEAT('x', 9000000)] ==> FATAL 16 MiB",
    );
}

#[test]
fn type_growth_is_bounded() {
    let double = |value: Expr, _| {
        let column = Expr::column(ColumnId(0), value.ty);
        structure(vec![("A".into(), column.clone()), ("B".into(), column)])
    };
    assert!(
        (0..64)
            .try_fold(literal(1.into()), double)
            .unwrap_err()
            .message
            .contains("Nest fewer values")
    );
}
