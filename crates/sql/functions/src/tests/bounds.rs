//! Tests that no function panics or uses unbounded memory or time.

use ottla_sql_language::{MAX_DEPTH, parse_expression};

use super::{check, compiler, run};
use crate::{FunctionKind, Meter, Settings, functions};

#[test]
#[ignore = "slow"]
fn a_value_that_would_be_too_large_is_a_failure() {
    check(
        "LPAD('a', 2147483647, 'b') ==> null !limit of 16 MiB
        GENERATE_SERIES(0, 9223372036854775807) ==> null !limit of 16 MiB
        REPLACE(LPAD('', 9000, 'a'), 'a', LPAD('', 9000, 'a')) ==> null !limit of 16 MiB
        REGEXP_REPLACE(LPAD('', 9000, 'a'), '', LPAD('', 9000, 'a')) ==> null !limit of 16 MiB
        ARRAY_JOIN(GENERATE_SERIES(1, 9000), LPAD('', 9000, 'a')) ==> null !limit of 16 MiB
        REDUCE(GENERATE_SERIES(1, 99), 'a', (X, Y) => X + X) ==> null !limit of 16 MiB
        REDUCE(GENERATE_SERIES(1, 99), ARRAY[LPAD('', 9000, 'a')], (X, Y) => ARRAY_CONCAT(X, X)) ==> null !limit of 16 MiB
        TRANSFORM(ARRAY[LPAD('', 9000, 'a')], X => TRANSFORM(GENERATE_SERIES(1, 9000), Y => X))[1] ==> null !limit of 16 MiB
        JSON_CONCAT('[1e999999999]') ==> null !Not a decimal
        JSON_KEYS(LPAD('', 9000, '[')) ==> null !levels
        REGEXP_EXTRACT('(?=a)(a|aa)+\\1b', LPAD('', 200, 'a')) ==> null !backtracking",
    );
}

#[test]
fn nested_lambdas_hit_the_work_limit() {
    let sql = "TRANSFORM(ARRAY[REPLACE(LPAD('', 1000, 'a'), 'a', LPAD('', 9000, 'a'))], X => \
               FILTER(GENERATE_SERIES(1, 9000), Y => IFNULL(LEN(X), 0) < 0))";
    assert!(run(sql).ends_with("more than the limit of 256 MiB for one row"));
    let doubling = (0..30).fold("A".to_owned(), |inner, _| {
        format!("TRANSFORM({inner}, X => STRUCT(P := X, Q := X))")
    });
    assert!(run(&doubling).contains("more than 100000 parts"));
}

#[test]
fn the_deepest_expression_fits_the_stack_of_a_thread() {
    for wrap in [
        "ABS(#)",
        "(# + 1)",
        "CASE WHEN TRUE THEN # END",
        "ARRAY[#][1]",
        "REDUCE(ARRAY[1], #, (X, Y) => X)",
    ] {
        let deeper =
            |sql: &String| Some(wrap.replace('#', sql)).filter(|sql| parse_expression(sql).is_ok());
        let deepest = std::iter::successors(Some("1".to_owned()), deeper)
            .take(2 * MAX_DEPTH)
            .last()
            .unwrap();
        assert!(run(&deepest).parse::<i32>().is_ok(), "{wrap}");
    }
}

fn edge_values(type_name: &str) -> &'static [&'static str] {
    match type_name {
        "INT" => &["I", "0", "-1", "3", "2147483647", "-2147483648"],
        "BIGINT" => &["L", "9223372036854775807", "-9223372036854775808"],
        "DOUBLE" => &["D", "0e0 / 0", "-1e308", "1e0 / 0", "5e-324"],
        "DECIMAL" => &["N", "0.0", "-99.99"],
        "BOOLEAN" => &["B", "TRUE"],
        "BYTES" => &["TO_BYTES('', 'hex')", "TO_BYTES('ff00', 'hex')"],
        "DATE" => &["FROM_DAYS(2147483647)", "FROM_DAYS(-2147483648)"],
        "TIME" => &["CAST('23:59' AS TIME)"],
        "TIMESTAMP" => &[
            "T",
            "FROM_UNIXTIME(9223372036854775807)",
            "FROM_UNIXTIME(-9223372036854775808)",
        ],
        "INTERVAL UNIT" => &["DAYS"],
        "ARRAY<VARCHAR>" => &["ARRAY['a', S]"],
        _ if type_name.starts_with("ARRAY") => &["A", "ARRAY[I, 1]", "SLICE(ARRAY[1], 1, 0)"],
        _ if type_name.starts_with("MAP") => &["MAP('a' := I, S := 1)"],
        _ => &["S", "''", "'😀é'", "'%\\u'", "'$[\"\\'", "'yyyy'", "'+18'"],
    }
}

#[test]
fn no_function_panics_on_edge_values() {
    let settings = Settings::default();
    let mut compiled = 0;
    for function in functions()
        .iter()
        .filter(|function| function.kind == FunctionKind::Scalar)
    {
        for variant in function.variants() {
            let choices: Vec<_> = variant
                .parameters
                .iter()
                .map(|parameter| edge_values(&parameter.type_name))
                .collect();
            let all: usize = choices.iter().map(|choice| choice.len()).product();

            // A stride coprime to the list lengths covers every value of every parameter.
            for mut index in (0..all.min(60)).map(|turn| turn * 9973 % all) {
                let mut next = |choice: &&[&'static str]| {
                    let chosen = choice[index % choice.len()];
                    index /= choice.len();
                    chosen
                };
                let sql = format!(
                    "{}({})",
                    function.name,
                    choices.iter().map(&mut next).collect::<Vec<_>>().join(", ")
                );

                if let Ok(call) =
                    compiler(&settings).compile(&parse_expression(&sql).unwrap(), "Select")
                {
                    call.evaluate(&[], &mut Meter::default(), &mut drop)
                        .unwrap();
                    compiled += 1;
                }
            }
        }
    }

    assert!(compiled > 2000, "{compiled}");
}
