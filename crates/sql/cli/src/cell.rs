//! Parses and prints result values as JSON, for both server and direct queries.

use ottla_data::json::DIALECT;
use ottla_java::json::{Json, Parser};
pub(crate) use ottla_sql_topics::{Cell, cell_text as text};

pub(crate) fn member<'a>(object: &'a Cell, name: &str) -> Option<&'a Cell> {
    object.get(name).filter(|value| !value.is_null())
}

/// Prints JSON on one line, or pretty like Jackson at nesting `depth`. Unlike Jackson's, escapes
/// are lowercase, as scripts expect.
pub(crate) fn format_json(cell: &Cell, depth: Option<usize>) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match (cell, depth) {
        (Cell::String(text), _) => quoted(text),
        (Cell::Array(items), None) => format!(
            "[{}]",
            join_strings(items.iter().map(|item| format_json(item, None)), ",")
        ),
        (Cell::Array(items), _) => format!(
            "[{} ]",
            join_strings(
                items
                    .iter()
                    .map(|item| format!(" {}", format_json(item, depth))),
                ","
            )
        ),
        (Cell::Object(members), None) => {
            format!(
                "{{{}}}",
                join_strings(
                    members.iter().map(|(name, value)| format!(
                        "{}:{}",
                        quoted(name),
                        format_json(value, None)
                    )),
                    ","
                )
            )
        }
        (Cell::Object(members), _) if members.is_empty() => "{ }".to_owned(),
        (Cell::Object(members), Some(depth)) => {
            let margin = "  ".repeat(depth);
            let lines = members.iter().map(|(name, value)| {
                format!(
                    "{margin}  {} : {}",
                    quoted(name),
                    format_json(value, Some(depth + 1))
                )
            });
            format!("{{\n{}\n{margin}}}", join_strings(lines, ",\n"))
        }
        _ => cell.to_string(),
    }
}

fn join_strings(texts: impl Iterator<Item = String>, separator: &str) -> String {
    texts.collect::<Vec<_>>().join(separator)
}

pub(crate) fn parse(json: &str) -> Option<Cell> {
    Parser::new(json, DIALECT)
        .value()
        .ok()
        .map(Json::into_owned)
}
