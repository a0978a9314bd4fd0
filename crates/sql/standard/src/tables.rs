//! The engine's interface to its caller: table schemas, scans and result rows.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Name, Row};

use crate::types::Type;

/// A query input. A stream has one row per record, and a table one per key (the latest).
#[derive(Clone, Debug)]
pub struct Table {
    pub name: Name,
    pub kind: SourceKind,
    /// The columns in `*` order, including ROWTIME, ROWPARTITION and ROWOFFSET.
    pub columns: Vec<TableColumn>,
}

#[derive(Clone, Debug)]
pub struct TableColumn {
    pub name: Name,
    pub ty: Type,
    pub role: Role,
    /// Whether the type comes from sampled values, not from a schema or a declaration. The engine
    /// warns when such a type truncates a quotient, or orders numbers as text.
    pub is_inferred: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A primary key column, which includes window bounds.
    Key,
    Value,
    /// A pseudo-column, which `*` omits.
    Pseudo,
}

/// A table scan. The bounds are only hints: the engine checks every condition itself.
#[derive(Clone, Debug)]
pub struct Scan {
    /// An index into the tables passed to the planner.
    pub table: usize,
    /// The indexes of the columns to read.
    pub columns: Vec<usize>,
    /// The range of ROWTIME that can match.
    pub times: RangeInclusive<i64>,
    pub offsets: RangeInclusive<i64>,
    /// The partitions to read, or `None` for all.
    pub partitions: Option<BTreeSet<i32>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    Row,
    /// Deletes the row with this key. Occurs only in tables.
    Tombstone,
}

/// Supplies table rows and receives results. Its errors abort the query and are passed through.
pub trait Host {
    /// Replaces the current scan. Within its bounds, a rescan must yield the same record sequence.
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()>;

    /// Returns an upper bound on the number of records in a scan.
    fn max_records(&self, scan: &Scan) -> u64;

    /// Reads the next record's columns into `row`. Returns `None` at the end.
    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>>;

    /// Receives a result row. Returns false to stop the query.
    fn emit(&mut self, row: Row) -> anyhow::Result<bool>;

    /// Reports, once, that the result may not be what the query's author means.
    fn warn(&mut self, warning: String) -> anyhow::Result<()>;

    /// Reports why a value became NULL. `is_of_record` means that the last record caused it.
    fn report(&mut self, message: &str, is_of_record: bool);
}
