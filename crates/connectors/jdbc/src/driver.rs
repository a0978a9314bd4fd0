//! The database driver traits, with their table and value types.

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::Result;

use crate::dialect::{Dialect, TableId};
use crate::url::Url;

/// Connection settings. The user and password are among the URL's parameters.
#[derive(Clone)]
pub struct ConnectOptions {
    pub url: Url,
    /// The query timeout. The server's lock timeout should not exceed it.
    pub limit: Duration,
    /// Whether a missing database file may be created.
    pub creates: bool,
}

#[async_trait]
pub trait Driver: Send + Sync {
    fn dialect(&self) -> Dialect;

    /// Validates the URL without connecting.
    fn check(&self, login: &ConnectOptions) -> Result<(), String>;

    async fn connect(&self, login: &ConnectOptions) -> Result<Box<dyn Session>>;
}

/// A connection. Dropping it rolls back its transaction.
///
/// Errors are `Data` if a row's values caused them, and `Retriable` if reconnecting may help.
#[async_trait]
pub trait Session: Send {
    /// Runs a statement that has no parameters and returns no rows.
    async fn command(&mut self, sql: &str) -> Result<()>;

    /// Runs statements in order, in the caller's transaction. Returns each statement's count of
    /// inserted or matched rows, including unchanged rows.
    async fn execute(&mut self, statements: Vec<Statement>) -> Result<Vec<u64>>;

    /// Starts a query and returns its columns. The caller then reads all rows, or drops the
    /// session.
    async fn query(&mut self, sql: &str) -> Result<Vec<Column>>;

    /// Returns the next row of the query. The driver holds only a few rows at a time.
    async fn next_row(&mut self) -> Result<Option<Row>>;

    /// Lists the tables and views, excluding system tables.
    async fn tables(&mut self) -> Result<Vec<TableEntry>>;

    async fn describe(&mut self, id: &TableId) -> Result<Option<Table>>;

    /// Sets the isolation level of later queries. SQLite's are always serializable.
    async fn set_isolation(&mut self, _level: &str) -> Result<()> {
        Ok(())
    }

    /// Returns whether the open database was deleted or replaced, as can happen to a file.
    async fn is_replaced(&mut self) -> bool {
        false
    }
}

pub struct Statement {
    pub sql: String,
    pub parameters: Vec<Cell>,
}

pub type Row = Vec<Cell>;

/// A value sent to or read from a database. Any type may be represented as text.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    Null,
    Integer(i64),
    /// An integer above `i64::MAX`, for MySQL. Sent as a string, it would not match its key.
    Unsigned(u64),
    Float(f64),
    Text(String),
    Bytes(Vec<u8>),
}

impl Cell {
    pub fn size_bytes(&self) -> usize {
        size_of::<Cell>()
            + match self {
                Cell::Text(text) => text.len(),
                Cell::Bytes(bytes) => bytes.len(),
                _ => 0,
            }
    }

    pub fn as_text(&self) -> Option<&str> {
        match self {
            Cell::Text(text) => Some(text),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SqlType {
    Boolean,
    /// The width of the signed integer that holds the values: 8, 16, 32 or 64 bits.
    Integer(u8),
    Float32,
    Float64,
    /// The precision and the scale, if the column limits them.
    Decimal(Option<(u32, i32)>),
    /// The maximum length in characters, if any.
    Text(Option<usize>),
    Json,
    Bytes,
    Date,
    /// With its fractional-second precision.
    Time(u8),
    /// A date and time in `db.timezone`, with its fractional-second precision.
    Timestamp(u8),
    /// PostgreSQL's `timestamptz`, with its fractional-second precision.
    ZonedTimestamp(u8),
    Array(Box<SqlType>),
    /// A type exchanged in text format, such as `uuid` or an enum.
    Other,
    /// A dynamically typed SQLite column.
    Any,
    /// Like `Any`, but SQLite converts numeric-looking strings to numbers.
    Numeric,
    /// MySQL's `BIGINT UNSIGNED`. This and later variants appear only in table descriptions.
    Unsigned,
    /// MySQL's `FLOAT(M,D)` and `DOUBLE(M,D)`, which round to `scale` digits.
    ScaledFloat {
        is_single: bool,
        scale: u8,
    },
    /// A money type, whose scale and decimal separator depend on the server's locale.
    Money {
        scale: i32,
        point: String,
    },
    Bits {
        is_varying: bool,
    },
    /// MySQL's `BINARY`, which zero-pads values to this length.
    PaddedBytes(usize),
    /// MySQL's `ENUM`, or its `SET`.
    Labels {
        labels: Vec<String>,
        is_set: bool,
    },
    Year,
    /// MySQL's `TIMESTAMP`: an instant, whose text is in the session's zone.
    SessionTimestamp {
        digits: u8,
        /// The session time zone's current UTC offset.
        offset_seconds: i32,
    },
    /// PostgreSQL's `timetz`, with its fractional-second precision.
    ZonedTime(u8),
    /// An interval, with the smallest unit that the column keeps.
    Interval(Unit),
    Hstore,
    /// PostgreSQL's own `point`.
    Point,
    /// PostgreSQL's `box`, the only type whose array delimiter is a semicolon.
    Rectangle,
    /// The spatial types of PostGIS and MySQL.
    Geometry,
    /// A vector of 32-bit floats.
    Vector,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    /// Seconds, with the fractional precision.
    Second(u8),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub ty: SqlType,
    pub nullable: bool,
    pub has_default: bool,
    pub auto_increment: bool,
    /// Whether this is a generated column, which cannot be written.
    pub is_computed: bool,
    /// Whether it is `GENERATED ALWAYS AS IDENTITY`, so that only an insert can give it a value.
    pub is_identity: bool,
    /// Whether different strings can compare as equal, as in a case-insensitive collation.
    pub has_loose_collation: bool,
    /// The lowest and highest value of an integer column with fewer than 64 bits.
    pub range: Option<(i64, i64)>,
}

impl Column {
    /// Creates a column with only a name and type, as in a query result.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Column {
        Column {
            name: name.into(),
            ty,
            nullable: true,
            has_default: false,
            auto_increment: false,
            is_computed: false,
            is_identity: false,
            has_loose_collation: false,
            range: None,
        }
    }
}

/// Finds a column by name, falling back to a case-insensitive match.
pub(crate) fn find_column<'a>(columns: &'a [Column], name: &str) -> Option<&'a Column> {
    columns
        .iter()
        .find(|column| column.name == name)
        .or_else(|| {
            columns
                .iter()
                .find(|column| column.name.eq_ignore_ascii_case(name))
        })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableKind {
    Table,
    Partitioned,
    View,
    MaterializedView,
    Foreign,
}

impl TableKind {
    pub(crate) const ALL: [TableKind; 5] = [
        TableKind::Table,
        TableKind::Partitioned,
        TableKind::View,
        TableKind::MaterializedView,
        TableKind::Foreign,
    ];

    /// Returns the name used in `table.types`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            TableKind::Table => "TABLE",
            TableKind::Partitioned => "PARTITIONED TABLE",
            TableKind::View => "VIEW",
            TableKind::MaterializedView => "MATERIALIZED VIEW",
            TableKind::Foreign => "FOREIGN TABLE",
        }
    }
}

#[derive(Clone, Debug)]
pub struct TableEntry {
    pub id: TableId,
    pub kind: TableKind,
    /// The database that has the table.
    pub catalog: String,
    /// Whether the table is in a different database from the one in the URL.
    pub is_elsewhere: bool,
}

#[derive(Clone, Debug)]
pub struct Table {
    pub kind: TableKind,
    pub columns: Vec<Column>,
    /// Whether the storage engine supports rollback. MyISAM, for example, does not.
    pub has_transactions: bool,
    /// False if the table is known to have no triggers, and no foreign keys from or to it.
    pub may_have_rules: bool,
    /// The columns of each unique index, if the dialect's upsert has no conflict target.
    pub unique_keys: Option<Vec<Vec<String>>>,
}
