//! Prints the results of `kafka-transactions`.

use std::io::Write;

use ottla_cli::output::{self, Format, format_tab_table};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::time;
use serde_json::Value;

/// A result column's definition for plain, table and JSON output.
pub(super) struct Column {
    /// The column header in Kafka's output.
    kafkas: &'static str,
    /// The JSON key.
    key: &'static str,
    /// The column of the table on a terminal.
    drawn: output::Column,
    /// The text that Kafka prints if there is no value.
    absent: &'static str,
    /// Whether the value is a time in milliseconds since 1970.
    is_time: bool,
}

pub(super) const fn text(kafkas: &'static str, key: &'static str, heading: &'static str) -> Column {
    Column {
        kafkas,
        key,
        drawn: output::text(heading),
        absent: "None",
        is_time: false,
    }
}

pub(super) const fn number(
    kafkas: &'static str,
    key: &'static str,
    heading: &'static str,
) -> Column {
    Column {
        drawn: output::number(heading),
        ..text(kafkas, key, heading)
    }
}

/// Creates an epoch-millisecond timestamp column.
pub(super) const fn time(kafkas: &'static str, key: &'static str, heading: &'static str) -> Column {
    Column {
        is_time: true,
        ..text(kafkas, key, heading)
    }
}

impl Column {
    /// Prints -1 if there is no value, as Kafka does.
    pub(super) const fn or_minus_one(self) -> Column {
        Column {
            absent: "-1",
            ..self
        }
    }

    /// Allows the table to leave out this column on a narrow terminal.
    pub(super) const fn optional(self) -> Column {
        Column {
            drawn: self.drawn.optional(),
            ..self
        }
    }
}

/// Returns a value as text. The items of a list are separated by commas.
fn plain(value: &Value, absent: &str) -> String {
    match value {
        Value::Null => absent.to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items
            .iter()
            .map(|item| plain(item, absent))
            .collect::<Vec<_>>()
            .join(","),
        other => other.to_string(),
    }
}

pub(super) fn print(
    session: &mut Session,
    columns: &[Column],
    rows: Vec<Vec<Value>>,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Plain => {
            let headings: Vec<&str> = columns.iter().map(|column| column.kafkas).collect();
            let text = |row: Vec<Value>| {
                row.iter()
                    .zip(columns)
                    .map(|(value, column)| plain(value, column.absent))
                    .collect()
            };
            let rows: Vec<Vec<String>> = rows.into_iter().map(text).collect();
            session
                .out
                .write_all(format_tab_table(&headings, &rows).as_bytes())?;
        }
        Format::Json | Format::Table => {
            let mut report = Report::new(&rows);
            for (at, column) in columns.iter().enumerate() {
                report = report
                    .column(column.key, column.drawn, move |row| &row[at])
                    .shown_as(move |row| match row[at].as_i64() {
                        Some(ms) if column.is_time => time::local_text(ms),
                        _ => plain(&row[at], "-"),
                    });
            }
            report.print(session)?;
        }
    }

    Ok(())
}
