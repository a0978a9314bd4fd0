//! Answers DESCRIBE FUNCTION for the functions of standard SQL, from the manual's tables.

use ottla_sql_language::ast::Statement;
use ottla_sql_language::{Name, NoTypes, parse_statement};

use crate::statement::ensure_semicolon;

const MANUAL: &str = include_str!("../../../../docs/sql/standard-functions.md");

/// Returns the name and description of the function in a DESCRIBE FUNCTION statement, unless it is
/// unknown or the same as ksqlDB's.
pub fn standard_function_help(statement: &str) -> Option<(Name, String)> {
    let Statement::DescribeFunction(function) =
        parse_statement(&ensure_semicolon(statement), &NoTypes).ok()?
    else {
        return None;
    };

    let name = function.name.to_uppercase();
    let rows = MANUAL
        .lines()
        .take_while(|line| *line != "## Differences from PostgreSQL")
        .filter_map(|line| {
            line.strip_prefix("| ")?
                .strip_suffix(" |")?
                .split_once(" | ")
        });

    let lists_name = |calls: &str| {
        calls
            .split('`')
            .any(|call| call.split('(').next() == Some(name.as_str()))
    };
    let rows =
        rows.filter(|(calls, result)| lists_name(calls) && !result.starts_with("As [in ksqlDB]"));
    let mut sentences: Vec<String> = rows
        .map(|(calls, result)| format!("{calls}: {}.", result.trim_end_matches('.')))
        .collect();
    let is_in_ksql = ottla_sql_functions::function(&name).is_some();
    if sentences.is_empty() && (is_in_ksql || !ottla_sql_standard::function_names().contains(&name))
    {
        return None;
    }

    sentences.push("See the manual's page \"Functions in ad-hoc queries\".".to_owned());
    sentences.extend(
        is_in_ksql
            .then(|| "Queries in ksqlDB's dialect use its own function of this name.".to_owned()),
    );
    Some((function.name, sentences.join(" ").replace('`', "")))
}
