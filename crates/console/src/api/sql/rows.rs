//! Formats query results for the browser. Cells are strings, so that numbers keep full precision.

use std::time::Duration;

use ottla_connect_cli::mask_url_passwords;
use ottla_sql_language::is_secret_name;
use ottla_sql_topics::{Cell, csv_line};
use ottla_wire::common::escape;
use serde_json::{Value, json};

use crate::call::EventStream;
use crate::fields::str_or_empty;
use crate::problem::Result;

pub(super) const EVENT_INTERVAL: Duration = Duration::from_millis(200);
const MAX_ROWS: usize = 1000;
/// The maximum rows per push query event. The first events, with the backlog, may have more.
const MAX_ROWS_PER_EVENT: usize = 50;
const MAX_EXPORTED_ROWS: usize = 100_000;
const MAX_EXPORTED_BYTES: usize = 16 << 20;
/// The size limit of a result. Each cell is counted with [`CELL_OVERHEAD`].
const MAX_BYTES: usize = 4 << 20;
const CELL_OVERHEAD: usize = 64;
const MAX_CELL_BYTES: usize = 2000;
const MAX_WARNINGS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryBackend {
    Server,
    Topics,
    /// The topics of the server's streams and tables, with their declared columns.
    DeclaredTopics,
}

/// Buffers query results between server-sent events.
pub(super) struct ResultBuffer {
    pub(super) origin: QueryBackend,
    /// In an export, the unsent part of the file, which replaces `rows`.
    pub(super) csv: Option<String>,
    columns: Value,
    rows: Vec<Value>,
    warnings: Vec<Value>,
    notices: Vec<Value>,
    /// Totals over all events so far.
    row_count: usize,
    bytes: usize,
    remark_count: usize,
    /// The number of push query rows that were dropped by the rate limit.
    pub(super) skipped: usize,
    pub(super) is_cut: bool,
    pub(super) progress: Option<String>,
}

impl ResultBuffer {
    pub(super) fn new(origin: QueryBackend) -> ResultBuffer {
        ResultBuffer {
            origin,
            csv: None,
            columns: Value::Null,
            rows: Vec::new(),
            warnings: Vec::new(),
            notices: Vec::new(),
            row_count: 0,
            bytes: 0,
            remark_count: 0,
            skipped: 0,
            is_cut: false,
            progress: None,
        }
    }

    /// Sets the name and type of each column.
    pub(super) fn set_columns(&mut self, columns: Vec<(&str, &str)>) {
        if let Some(csv) = &mut self.csv {
            let names = Vec::from_iter(
                columns
                    .iter()
                    .map(|(name, _)| Cell::String((*name).to_owned().into())),
            );
            // The byte order mark makes Excel read the file as UTF-8.
            *csv = format!("\u{feff}{}\r\n", csv_line(&names));
        }
        self.columns = columns
            .into_iter()
            .map(|(name, kind)| json!({"name": cell(name), "type": kind}))
            .collect();
    }

    pub(super) fn max_rows(&self) -> usize {
        if self.csv.is_some() {
            MAX_EXPORTED_ROWS
        } else {
            MAX_ROWS
        }
    }

    /// Adds a row of a bounded result. `cells` is called only below the size limits.
    pub(super) fn add(&mut self, cells: impl FnOnce() -> Vec<Cell>) {
        let max_bytes = if self.csv.is_some() {
            MAX_EXPORTED_BYTES
        } else {
            MAX_BYTES
        };
        self.is_cut |= self.row_count == self.max_rows() || self.bytes >= max_bytes;

        if self.is_cut {
            return;
        }

        self.row_count += 1;
        if let Some(csv) = &mut self.csv {
            let line = csv_line(&cells());
            self.bytes += line.len();
            csv.extend([line.as_str(), "\r\n"]);
        } else {
            let cells: Vec<Value> = cells().iter().map(displayed).collect();
            self.bytes += cells
                .iter()
                .map(|cell| str_or_empty(cell).len() + CELL_OVERHEAD)
                .sum::<usize>();
            self.rows.push(cells.into());
        }
    }

    /// Adds a push query row, and drops the oldest if the next event is full.
    pub(super) fn add_push_row(&mut self, cells: &[Cell]) {
        if self.rows.len() >= self.push_capacity() {
            self.rows.remove(0);
            self.skipped += 1;
        } else {
            self.row_count += 1;
        }
        self.rows.push(cells.iter().map(displayed).collect());
    }

    /// Returns how many push query rows fit in the next event.
    pub(super) fn push_capacity(&self) -> usize {
        MAX_ROWS
            .saturating_sub(self.row_count - self.rows.len())
            .max(MAX_ROWS_PER_EVENT)
    }

    /// Adds the result of a SHOW, DESCRIBE or EXPLAIN statement.
    pub(super) fn add_entity(&mut self, entity: &Value) {
        let (columns, rows) = tabulate(entity);
        self.set_columns(
            columns
                .iter()
                .map(|name| (name.as_str(), "STRING"))
                .collect(),
        );
        rows.into_iter().for_each(|row| self.add(|| row));
    }

    pub(super) fn warn(&mut self, text: &str) {
        let warning = self.remark(text);
        self.warnings.extend(warning);
    }

    pub(super) fn notice(&mut self, text: &str) {
        let notice = self.remark(text);
        self.notices.extend(notice);
    }

    fn remark(&mut self, text: &str) -> Option<Value> {
        self.remark_count += 1;
        match self.remark_count {
            ..MAX_WARNINGS => Some(cell(text)),
            MAX_WARNINGS => Some("further warnings are suppressed".into()),
            _ => None,
        }
    }

    /// Drains the buffered results into the next server-sent event.
    pub(super) fn take_event(&mut self, is_last: bool) -> Value {
        let origin = match self.origin {
            QueryBackend::Server => "server",
            QueryBackend::Topics => "topics",
            QueryBackend::DeclaredTopics => "standIn",
        };
        let mut event = json!({
            "origin": origin,
            "skipped": self.skipped.to_string(),
            "isCut": self.is_cut,
            "isLast": is_last,
        });
        event["columns"] = self.columns.take();
        event["progress"] = self.progress.clone().filter(|_| !is_last).into();
        for (name, items) in [
            ("rows", &mut self.rows),
            ("warnings", &mut self.warnings),
            ("notices", &mut self.notices),
        ] {
            event[name] = std::mem::take(items).into();
        }
        if let Some(csv) = &mut self.csv {
            event["csv"] = std::mem::take(csv).into();
        }
        event
    }

    pub(super) async fn send(&mut self, events: &EventStream, is_last: bool) -> Result<()> {
        events.send(self.take_event(is_last)).await
    }
}

fn displayed(value: &Cell) -> Value {
    match value {
        Cell::Null => Value::Null,
        Cell::String(text) | Cell::Number(text) => cell(text),
        json => cell(&json.to_string()),
    }
}

fn cell(text: &str) -> Value {
    let kept = &text[..text.floor_char_boundary(MAX_CELL_BYTES)];
    format!(
        "{}{}",
        escape::escaped(kept, &['\n']),
        if kept.len() < text.len() { "…" } else { "" }
    )
    .into()
}

/// Converts a SHOW, DESCRIBE or EXPLAIN result into columns and rows.
fn tabulate(entity: &Value) -> (Vec<String>, Vec<Vec<Cell>>) {
    let cell = |text: &str| Cell::String(text.to_owned().into());
    let is_shown = |(name, _): &(&String, &Value)| {
        !["@type", "statementText", "warnings"].contains(&name.as_str())
    };
    let members: Vec<(&String, &Value)> = entity
        .as_object()
        .into_iter()
        .flatten()
        .filter(is_shown)
        .collect();
    let text = |value: &Value| match value {
        Value::Null => Cell::Null,
        Value::String(text) => cell(&mask_url_passwords(text)),
        other => cell(&mask_url_passwords(&other.to_string())),
    };

    let Some((name, first)) = members.first() else {
        return (Vec::new(), Vec::new());
    };
    if let Some(fields) = first["fields"]
        .as_array()
        .filter(|_| *name == "sourceDescription")
    {
        let row = |field: &Value| {
            vec![
                text(&field["name"]),
                text(&field["schema"]["type"]),
                text(&field["type"]),
            ]
        };
        return (
            ["Column", "Type", "Role"].map(str::to_owned).into(),
            fields.iter().map(row).collect(),
        );
    }

    if let Some(items) = first
        .as_array()
        .filter(|items| items.iter().all(Value::is_object))
    {
        let columns: Vec<String> = items.first().and_then(Value::as_object).map_or_else(
            || vec![(*name).clone()],
            |object| object.keys().cloned().collect(),
        );
        let is_secret = |item: &Value, column: &str| {
            column == "value" && is_secret_name(str_or_empty(&item["name"]))
        };

        let row = |item: &Value| {
            columns
                .iter()
                .map(|column| {
                    if is_secret(item, column) {
                        cell("[hidden]")
                    } else {
                        text(&item[column])
                    }
                })
                .collect()
        };
        let rows = items.iter().map(row).collect();
        return (columns, rows);
    }

    let pairs = first
        .as_object()
        .filter(|_| members.len() == 1)
        .map_or_else(|| members.clone(), |inner| inner.iter().collect());
    (
        ["Name", "Value"].map(str::to_owned).into(),
        pairs
            .into_iter()
            .map(|(name, value)| vec![cell(name), text(value)])
            .collect(),
    )
}
