//! Rows that print as a table or as JSON, from one declaration of their columns.
//!
//! ```text
//! Report::new(&groups)
//!     .column("group", text("GROUP"), |group| &group.name)
//!     .column("lag", number("LAG"), |group| group.lag)
//!     .shown_as(|group| TableCell::with_tone(group.lag, Tone::Warning))
//!     .column("epoch", number("EPOCH"), |group| group.epoch)
//!     .shown_if(verbose)
//!     .print(session)
//! ```
//!
//! Kafka's plain output has its own layout in each tool, so it is not written here.

use serde::Serialize;
use serde_json::{Map, Value};

use crate::output::{Column, Format, Table, TableCell, print_json};
use crate::session::Session;

type Getter<'a, R, T> = Box<dyn Fn(&'a R) -> T + 'a>;

struct Field<'a, R> {
    /// The key and the value in JSON.
    json: Option<(&'static str, Getter<'a, R, Value>)>,
    column: Option<Column>,
    /// The cell, if it is not the text of the JSON value.
    cell: Option<Getter<'a, R, TableCell>>,
}

/// Rows and their fields, in the order of the table's columns and of the JSON keys.
pub struct Report<'a, R> {
    rows: Vec<&'a R>,
    fields: Vec<Field<'a, R>>,
}

impl<'a, R> Report<'a, R> {
    pub fn new(rows: impl IntoIterator<Item = &'a R>) -> Self {
        Report {
            rows: rows.into_iter().collect(),
            fields: Vec::new(),
        }
    }

    /// Adds a field to both formats. A table shows null as `-`, and joins a list with commas.
    pub fn column<V: Serialize>(
        self,
        key: &'static str,
        column: Column,
        value: impl Fn(&'a R) -> V + 'a,
    ) -> Self {
        self.json_only(key, value)
            .change_last(|field| field.column = Some(column))
    }

    pub fn json_only<V: Serialize>(
        mut self,
        key: &'static str,
        value: impl Fn(&'a R) -> V + 'a,
    ) -> Self {
        let to_json = move |row| serde_json::json!(value(row));
        self.fields.push(Field {
            json: Some((key, Box::new(to_json))),
            column: None,
            cell: None,
        });
        self
    }

    pub fn table_only<C: Into<TableCell>>(
        mut self,
        column: Column,
        cell: impl Fn(&'a R) -> C + 'a,
    ) -> Self {
        self.fields.push(Field {
            json: None,
            column: Some(column),
            cell: None,
        });
        self.shown_as(cell)
    }

    /// Sets how the table shows the last field, for example with a unit or a tone.
    pub fn shown_as<C: Into<TableCell>>(self, cell: impl Fn(&'a R) -> C + 'a) -> Self {
        self.change_last(|field| field.cell = Some(Box::new(move |row| cell(row).into())))
    }

    /// Leaves the last field out of the table unless `is_shown`. JSON always has it.
    pub fn shown_if(self, is_shown: bool) -> Self {
        self.change_last(|field| field.column = field.column.filter(|_| is_shown))
    }

    fn change_last(mut self, change: impl FnOnce(&mut Field<'a, R>)) -> Self {
        change(self.fields.last_mut().expect("a field was added"));
        self
    }

    /// Returns an array with an object for each row.
    pub fn json(&self) -> Value {
        let object = |row: &&'a R| {
            let fields = self.fields.iter().filter_map(|field| field.json.as_ref());
            let entries = fields.map(|(key, value)| ((*key).to_owned(), value(row)));
            Value::Object(Map::from_iter(entries))
        };
        self.rows.iter().map(object).collect()
    }

    pub fn table(&self) -> Table {
        let shown = || self.fields.iter().filter(|field| field.column.is_some());
        let mut table = Table::new(Vec::from_iter(shown().filter_map(|field| field.column)));

        for &row in &self.rows {
            let cells = shown().map(|field| match (&field.cell, &field.json) {
                (Some(cell), _) => cell(row),
                (None, Some((_, value))) => cell_text(value(row)).into(),
                (None, None) => TableCell::default(),
            });
            table.row(Vec::from_iter(cells));
        }
        table
    }

    /// Prints JSON if the user has asked for it, and otherwise the table.
    pub fn print(&self, session: &mut Session) -> anyhow::Result<()> {
        match session.format() {
            Format::Json => print_json(session, &self.json()),
            Format::Table | Format::Plain => Ok(self.table().print(session)?),
        }
    }
}

fn cell_text(value: Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text,
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => Vec::from_iter(items.into_iter().map(cell_text)).join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::{number, text};

    #[test]
    fn one_declaration_gives_the_table_and_the_json() {
        let rows = [("orders", Some(2048), vec![1, 2]), ("new", None, vec![])];
        let report = Report::new(&rows)
            .column("topic", text("TOPIC"), |row| row.0)
            .column("bytes", number("KIB"), |row| row.1)
            .shown_as(|row| row.1.unwrap_or(0) / 1024)
            .column("replicas", text("REPLICAS"), |row| &row.2)
            .column("count", number("COUNT"), |row| row.2.len())
            .shown_if(false)
            .table_only(text("NOTE"), |_| "ok");

        assert_eq!(
            report.table().render(None, false),
            "TOPIC   KIB  REPLICAS  NOTE\norders    2  1,2       ok\nnew       0  -         ok\n"
        );
        assert_eq!(
            report.json()[1].to_string(),
            r#"{"topic":"new","bytes":null,"replicas":[],"count":0}"#
        );
    }
}
