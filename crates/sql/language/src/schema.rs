//! The columns of a stream, a table or a step of a query.

use std::fmt;

use crate::name::{Name, Quoting};
use crate::types::SqlType;

pub const ROWTIME: &str = "ROWTIME";
pub const ROWPARTITION: &str = "ROWPARTITION";
pub const ROWOFFSET: &str = "ROWOFFSET";
pub const WINDOWSTART: &str = "WINDOWSTART";
pub const WINDOWEND: &str = "WINDOWEND";

/// The columns that every record has without declaring them.
pub const PSEUDO_COLUMNS: [(&str, SqlType); 3] = [
    (ROWTIME, SqlType::BigInt),
    (ROWPARTITION, SqlType::Integer),
    (ROWOFFSET, SqlType::BigInt),
];

pub fn is_pseudo_column(name: &str) -> bool {
    matches!(name, ROWTIME | ROWPARTITION | ROWOFFSET)
}

pub fn is_window_bound(name: &str) -> bool {
    matches!(name, WINDOWSTART | WINDOWEND)
}

/// Whether the name is reserved for a system column.
pub fn is_system_column(name: &str) -> bool {
    is_pseudo_column(name) || is_window_bound(name)
}

/// The part of a record that holds a column.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Namespace {
    Key,
    Value,
    /// All headers, or the last one with this key.
    Headers(Option<Name>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Column {
    pub name: Name,
    pub sql_type: SqlType,
    pub namespace: Namespace,
}

impl Column {
    pub fn key(name: impl Into<Name>, sql_type: SqlType) -> Self {
        Self {
            name: name.into(),
            sql_type,
            namespace: Namespace::Key,
        }
    }

    pub fn value(name: impl Into<Name>, sql_type: SqlType) -> Self {
        Self {
            name: name.into(),
            sql_type,
            namespace: Namespace::Value,
        }
    }

    /// The column as SQL, such as `` `ID` INTEGER KEY ``.
    pub fn to_sql(&self, quoting: Quoting) -> String {
        let constraint = match &self.namespace {
            Namespace::Key => " KEY".to_owned(),
            Namespace::Value => String::new(),
            Namespace::Headers(None) => " HEADERS".to_owned(),
            Namespace::Headers(Some(key)) => format!(" HEADER('{}')", key.replace('\'', "''")),
        };
        format!(
            "{} {}{constraint}",
            quoting.apply(&self.name),
            self.sql_type.to_sql(quoting)
        )
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_sql(Quoting::Always))
    }
}

/// Columns in declaration order. The same name may appear in both the key and the value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogicalSchema {
    pub columns: Vec<Column>,
}

impl LogicalSchema {
    pub fn new(columns: Vec<Column>) -> Self {
        Self { columns }
    }

    pub fn key(&self) -> impl Iterator<Item = &Column> + Clone {
        self.columns
            .iter()
            .filter(|column| column.namespace == Namespace::Key)
    }

    pub fn value(&self) -> impl Iterator<Item = &Column> + Clone {
        self.columns
            .iter()
            .filter(|column| column.namespace == Namespace::Value)
    }

    pub fn headers(&self) -> impl Iterator<Item = &Column> + Clone {
        self.columns
            .iter()
            .filter(|column| matches!(column.namespace, Namespace::Headers(_)))
    }

    /// The first column of this name, in any namespace.
    pub fn find(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| &*column.name == name)
    }

    /// Finds a key column by name, along with its index in the key.
    pub fn find_key(&self, name: &str) -> Option<(usize, &Column)> {
        self.key()
            .enumerate()
            .find(|(_, column)| &*column.name == name)
    }

    /// Finds a value column by name, along with its index in the value.
    pub fn find_value(&self, name: &str) -> Option<(usize, &Column)> {
        self.value()
            .enumerate()
            .find(|(_, column)| &*column.name == name)
    }

    /// Formats the columns as a comma-separated SQL list.
    pub fn to_sql(&self, quoting: Quoting) -> String {
        self.columns
            .iter()
            .map(|column| column.to_sql(quoting))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

impl FromIterator<Column> for LogicalSchema {
    fn from_iter<I: IntoIterator<Item = Column>>(columns: I) -> Self {
        Self::new(columns.into_iter().collect())
    }
}

/// Uses the format of query result headers: `` `ID` INTEGER KEY, `NAME` STRING ``.
impl fmt::Display for LogicalSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_sql(Quoting::Always))
    }
}
