//! Test helpers that evaluate SQL expressions and compare the results as strings.

mod aggregates;
mod bounds;
mod manual;
mod operators;
mod scalars;
mod times;

use ottla_sql_language::{NoTypes, SqlType, Value, parse_expression, parse_schema};

use crate::cast::{Mode, convert};
use crate::{Compiler, Meter, Settings, java};

/// A column of each kind. All are NULL unless a test gives a row.
const COLUMNS: &str =
    "I INT, L BIGINT, D DOUBLE, S STRING, B BOOLEAN, N DECIMAL(4, 2), A ARRAY<INT>, T TIMESTAMP";

fn compiler(settings: &Settings) -> Compiler<'_> {
    Compiler::new(&parse_schema(COLUMNS, &NoTypes).unwrap(), settings)
}

fn text(value: &Value, sql_type: &SqlType) -> String {
    let cast = convert(value, sql_type, &SqlType::String, Mode::Explicit).unwrap();
    java::text(&cast, &SqlType::String).unwrap()
}

/// Returns the value, followed by ` !` and the cause of each failure, or `refused: ` and the error.
fn run_with(sql: &str, row: &[Value], settings: &Settings) -> String {
    let compiled = match compiler(settings).compile(
        &parse_expression(sql).unwrap_or_else(|error| panic!("{sql}: {error}")),
        "Select",
    ) {
        Ok(compiled) => compiled,
        Err(error) => return format!("refused: {error}"),
    };
    let mut failures = String::new();
    let value = compiled
        .evaluate(row, &mut Meter::default(), &mut |failure| {
            failures += &format!(" !{failure}")
        })
        .unwrap();
    text(&value, compiled.sql_type().unwrap_or(&SqlType::String)) + &failures
}

fn run(sql: &str) -> String {
    run_with(sql, &[], &Settings::default())
}

/// Checks lines of `EXPRESSION ==> RESULT`. Text after `!` or `refused: ` is an error substring.
#[track_caller]
fn check(lines: &str) {
    let wrong = |line: &str| {
        let (sql, expected) = line.split_once(" ==> ").unwrap();
        let actual = run(sql);
        let is_right = match expected
            .split_once(" !")
            .or_else(|| Some(("refused: ", expected.strip_prefix("refused: ")?)))
        {
            Some((front, part)) => {
                actual.starts_with(front) && actual[front.len()..].contains(part) && actual != front
            }
            None => actual == expected,
        };
        (!is_right).then(|| format!("{line}\n    but gives {actual}\n"))
    };

    let wrong: String = lines
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .filter_map(wrong)
        .collect();
    assert!(wrong.is_empty(), "\n{wrong}");
}
