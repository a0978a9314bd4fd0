//! Formats query results for the browser. Cells are strings, so that numbers keep full precision.

use std::time::Duration;

use ottla_connect_cli::internal::mask_url_passwords;
use ottla_sql_language::is_secret_name;
use ottla_wire::common::escape;
use serde_json::{Value, json};

use crate::call::EventStream;
use crate::fields::str_or_empty;
use crate::problem::Result;

pub(super) const EVENT_INTERVAL: Duration = Duration::from_millis(200);
pub(super) const MAX_ROWS: usize = 1000;
/// The size limit of a result. Each cell is counted with [`CELL_OVERHEAD`].
const MAX_BYTES: usize = 4 << 20;
const CELL_OVERHEAD: usize = 64;
const MAX_CELL_BYTES: usize = 2000;
const MAX_WARNINGS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryBackend {
    Server,
    Topics,
    /// Runs directly on the topics with the server's columns, because the server rejected the
    /// query.
    Fallback,
}

/// Buffers query results between server-sent events.
pub(super) struct ResultBuffer {
    origin: QueryBackend,
    pub(super) columns: Value,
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

    /// Adds a row of a bounded result. `cells` is called only below the size limits.
    pub(super) fn add(&mut self, cells: impl FnOnce() -> Vec<Value>) {
        self.is_cut |= self.row_count == MAX_ROWS || self.bytes >= MAX_BYTES;
        if !self.is_cut {
            let cells = cells();
            self.bytes += cells.iter().map(|cell| str_or_empty(cell).len() + CELL_OVERHEAD).sum::<usize>();
            self.add_push_row(cells);
        }
    }

    /// Adds a push query row. The browser keeps only the newest rows.
    pub(super) fn add_push_row(&mut self, cells: Vec<Value>) {
        self.row_count += 1;
        self.rows.push(cells.into());
    }

    pub(super) fn row_count(&self) -> usize {
        self.row_count
    }

    /// Adds the result of a SHOW, DESCRIBE or EXPLAIN statement.
    pub(super) fn add_entity(&mut self, entity: &Value) {
        let (columns, rows) = tabulate(entity);
        self.columns = columns.iter().map(|name| json!({"name": name, "type": "STRING"})).collect();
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
            QueryBackend::Fallback => "standIn",
        };
        let mut event = json!({"origin": origin, "skipped": self.skipped.to_string(), "isCut": self.is_cut, "isLast": is_last});
        (event["columns"], event["progress"]) = (self.columns.take(), self.progress.clone().filter(|_| !is_last).into());
        for (name, items) in [("rows", &mut self.rows), ("warnings", &mut self.warnings), ("notices", &mut self.notices)] {
            event[name] = std::mem::take(items).into();
        }
        event
    }

    pub(super) async fn send(&mut self, events: &EventStream, is_last: bool) -> Result<()> {
        events.send(self.take_event(is_last)).await
    }
}

pub(super) fn cell(text: &str) -> Value {
    let kept = &text[..text.floor_char_boundary(MAX_CELL_BYTES)];
    format!("{}{}", escape::escaped(kept, &['\n']), if kept.len() < text.len() { "…" } else { "" }).into()
}

/// Converts a SHOW, DESCRIBE or EXPLAIN result into columns and rows.
fn tabulate(entity: &Value) -> (Vec<String>, Vec<Vec<Value>>) {
    let is_told = |(name, _): &(&String, &Value)| !["@type", "statementText", "warnings"].contains(&name.as_str());
    let members: Vec<(&String, &Value)> = entity.as_object().into_iter().flatten().filter(is_told).collect();
    let text = |value: &Value| match value {
        Value::Null => Value::Null,
        Value::String(text) => cell(&mask_url_passwords(text)),
        other => cell(&mask_url_passwords(&other.to_string())),
    };
    let Some((name, first)) = members.first() else { return (Vec::new(), Vec::new()) };
    if let Some(fields) = first["fields"].as_array().filter(|_| *name == "sourceDescription") {
        let row = |it: &Value| vec![text(&it["name"]), text(&it["schema"]["type"]), text(&it["type"])];
        return (["Column", "Type", "Role"].map(str::to_owned).into(), fields.iter().map(row).collect());
    }
    if let Some(items) = first.as_array().filter(|items| items.iter().all(Value::is_object)) {
        let columns: Vec<String> =
            items.first().and_then(Value::as_object).map_or_else(|| vec![(*name).clone()], |it| it.keys().cloned().collect());
        let is_secret = |item: &Value, column: &str| column == "value" && is_secret_name(str_or_empty(&item["name"]));
        let row = |item: &Value| {
            columns.iter().map(|column| if is_secret(item, column) { "[hidden]".into() } else { text(&item[column]) }).collect()
        };
        let rows = items.iter().map(row).collect();
        return (columns, rows);
    }
    let pairs = first.as_object().filter(|_| members.len() == 1).map_or_else(|| members.clone(), |inner| inner.iter().collect());
    (["Name", "Value"].map(str::to_owned).into(), pairs.into_iter().map(|(name, value)| vec![cell(name), text(value)]).collect())
}
