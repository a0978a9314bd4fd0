//! What the engine needs from its caller: the columns of tables, their rows, and a place for results.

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
    /// It tells the rows of a table apart, as the bounds of a key's window do too.
    Key,
    Value,
    /// `*` leaves it out.
    Pseudo,
}

/// One reading of a table. The engine checks every condition itself, so the bounds only save work.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The position among the tables that the query was planned with.
    pub table: usize,
    /// The positions of the columns that it needs.
    pub columns: Vec<usize>,
    /// The values of ROWTIME that can pass.
    pub times: RangeInclusive<i64>,
    pub offsets: RangeInclusive<i64>,
    /// `None` stands for all.
    pub partitions: Option<BTreeSet<i32>>,
}

/// What a record is to its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    Row,
    /// It deletes its key's row. A stream has none.
    Tombstone,
}

/// Reads the tables and takes the result. An error ends the query, which returns it unchanged.
pub trait Host {
    /// Begins a reading, and gives up the one before. All readings of a table must give the same
    /// records in the same order, as far as their bounds allow.
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()>;

    /// Replaces the contents of `row` with the scan's columns of the next record. It returns `None`
    /// at the end.
    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>>;

    /// Takes a row of the result, and returns whether it wants another.
    fn emit(&mut self, row: Row) -> anyhow::Result<bool>;

    /// Hears why a value became NULL. If `is_of_record`, the cause is the record that `next` gave last.
    fn report(&mut self, message: &str, is_of_record: bool);
}
