//! A value of a result, whether a server has sent it or the shell has computed it. Numbers stay text, so
//! that none loses a digit.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_data::json::syntax::Node;
use ottla_sql_functions::{clock_text, date_text, timestamp_text};
use ottla_sql_language::{SqlType, Value, double_text};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    Null,
    /// A number or a boolean.
    Word(String),
    Text(String),
    List(Vec<Cell>),
    Object(Vec<(String, Cell)>),
}

impl Cell {
    pub(crate) fn of_json(node: &Node<'_>) -> Cell {
        match node {
            Node::Null => Cell::Null,
            Node::Boolean(value) => Cell::Word(value.to_string()),
            Node::Integer(digits) | Node::Real(digits) => Cell::Word(digits.to_string()),
            Node::Text(text) => Cell::Text(text.to_string()),
            Node::Array(items) => Cell::List(items.iter().map(Cell::of_json).collect()),
            Node::Object(members) => Cell::Object(members.iter().map(|(name, value)| (name.to_string(), Cell::of_json(value))).collect()),
        }
    }

    pub(crate) fn of_value(value: &Value, sql_type: &SqlType) -> Cell {
        match (value, sql_type) {
            (Value::Boolean(value), _) => Cell::Word(value.to_string()),
            (Value::Integer(number), _) => Cell::Word(number.to_string()),
            (Value::BigInt(number), _) => Cell::Word(number.to_string()),
            (Value::Double(number), _) if number.is_finite() => Cell::Word(double_text(*number)),
            (Value::Double(number), _) => Cell::Text(double_text(*number)),
            (Value::Decimal(number), _) => Cell::Word(number.to_plain_string()),
            (Value::String(text), _) => Cell::Text(text.to_string()),
            (Value::Bytes(bytes), _) => Cell::Text(STANDARD.encode(bytes)),
            (Value::Date(days), _) => Cell::Text(date_text((*days).into())),
            (Value::Time(ms), _) => Cell::Text(clock_text((*ms).into()).trim_end_matches(".000").to_owned()),
            (Value::Timestamp(ms), _) => Cell::Text(timestamp_text(*ms)),
            (Value::Array(items), SqlType::Array(item)) => Cell::List(items.iter().map(|value| Cell::of_value(value, item)).collect()),
            (Value::Map(entries), SqlType::Map(keys, values)) => {
                Cell::Object(entries.iter().map(|(key, value)| (Cell::of_value(key, keys).text(), Cell::of_value(value, values))).collect())
            }
            (Value::Struct(values), SqlType::Struct(fields)) => Cell::Object(
                fields
                    .iter()
                    .zip(values.iter())
                    .map(|(field, value)| (field.name.to_string(), Cell::of_value(value, &field.sql_type)))
                    .collect(),
            ),
            _ => Cell::Null,
        }
    }

    /// Returns a member of an object.
    pub(crate) fn get(&self, name: &str) -> Option<&Cell> {
        let Cell::Object(members) = self else { return None };
        members.iter().find(|(own, value)| own == name && *value != Cell::Null).map(|(_, value)| value)
    }

    /// Prints as ksqlDB's shell does: `{A=1, B=[x, null]}`.
    pub(crate) fn text(&self) -> String {
        match self {
            Cell::Null => "null".to_owned(),
            Cell::Word(text) | Cell::Text(text) => text.clone(),
            Cell::List(items) => format!("[{}]", items.iter().map(Cell::text).collect::<Vec<_>>().join(", ")),
            Cell::Object(members) => {
                format!("{{{}}}", members.iter().map(|(name, value)| format!("{name}={}", value.text())).collect::<Vec<_>>().join(", "))
            }
        }
    }

    /// Prints JSON on one line, or with `indent` as Jackson's pretty printer does.
    pub(crate) fn json(&self, indent: Option<usize>) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        match (self, indent) {
            (Cell::Null | Cell::Word(_), _) => self.text(),
            (Cell::Text(text), _) => quoted(text),
            (Cell::List(items), None) => format!("[{}]", items.iter().map(|item| item.json(None)).collect::<Vec<_>>().join(",")),
            (Cell::List(items), _) => {
                format!("[{} ]", items.iter().map(|item| format!(" {}", item.json(indent))).collect::<Vec<_>>().join(","))
            }
            (Cell::Object(members), None) => {
                format!(
                    "{{{}}}",
                    members.iter().map(|(name, value)| format!("{}:{}", quoted(name), value.json(None))).collect::<Vec<_>>().join(",")
                )
            }
            (Cell::Object(members), Some(_)) if members.is_empty() => "{ }".to_owned(),
            (Cell::Object(members), Some(depth)) => {
                let margin = "  ".repeat(depth);
                let member = |(name, value): &(String, Cell)| format!("{margin}  {} : {}", quoted(name), value.json(Some(depth + 1)));
                format!("{{\n{}\n{margin}}}", members.iter().map(member).collect::<Vec<_>>().join(",\n"))
            }
        }
    }
}

/// Reads JSON that a server has sent.
pub(crate) fn parse(json: &str) -> Option<Cell> {
    ottla_data::json::syntax::Parser::new(json).value(0).ok().map(|node| Cell::of_json(&node))
}
