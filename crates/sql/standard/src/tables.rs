//! The engine's interface to its caller: table schemas, scans and result rows.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Name, Row};

use crate::types::Type;

/// A stream gives a row for each record. A table gives one for the last record of each key.
#[derive(Clone, Debug)]
pub struct Table {
    pub name: Name,
    pub kind: SourceKind,
    /// In the order of `*`. ROWTIME, ROWPARTITION and ROWOFFSET are among them.
    pub columns: Vec<TableColumn>,
}

#[derive(Clone, Debug)]
pub struct TableColumn {
    pub name: Name,
    pub ty: Type,
    pub role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Part of the primary key, as window bounds are too.
    Key,
    Value,
    /// A pseudo-column, which `*` omits.
    Pseudo,
}

/// A table scan. The bounds are only hints: the engine checks every condition itself.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The position among the tables that the query was planned with.
    pub table: usize,
    /// The positions of the columns that it needs.
    pub columns: Vec<usize>,
    /// The range of ROWTIME that can match.
    pub times: RangeInclusive<i64>,
    pub offsets: RangeInclusive<i64>,
    /// `None` stands for all.
    pub partitions: Option<BTreeSet<i32>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    Row,
    /// It deletes its key's row. A stream has none.
    Tombstone,
}

/// Reads the tables and takes the result. An error ends the query, which returns it unchanged.
pub trait Host {
    /// Starts a scan, abandoning the last. Scans of a table must agree on records and order.
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()>;

    /// Reads the next record's columns into `row`. Returns `None` at the end.
    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>>;

    /// Takes a row of the result, and returns whether it wants another.
    fn emit(&mut self, row: Row) -> anyhow::Result<bool>;

    /// Reports why a value became NULL. `is_of_record` means that the last record caused it.
    fn report(&mut self, message: &str, is_of_record: bool);
}
