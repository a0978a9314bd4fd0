//! Streams and tables, and how the records of a topic are laid out.

use std::fmt;

use ottla_sql_formats::{Format, FormatSpec};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{
    Column, LogicalSchema, Name, Namespace, PSEUDO_COLUMNS, SqlType, WINDOWEND, WINDOWSTART,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowType {
    Tumbling,
    Hopping,
    Session,
}

impl WindowType {
    pub fn name(self) -> &'static str {
        match self {
            WindowType::Tumbling => "TUMBLING",
            WindowType::Hopping => "HOPPING",
            WindowType::Session => "SESSION",
        }
    }
}

impl fmt::Display for WindowType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowInfo {
    pub kind: WindowType,
    /// The window size. `None` for session windows, whose keys contain both start and end.
    pub size_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimestampColumn {
    pub column: Name,
    /// The TIMESTAMP_FORMAT pattern for parsing a STRING column.
    pub format: Option<String>,
}

/// A stream or table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub name: Name,
    pub kind: SourceKind,
    pub schema: LogicalSchema,
    pub topic: String,
    pub key_format: FormatSpec,
    pub window: Option<WindowInfo>,
    pub value_format: FormatSpec,
    pub timestamp: Option<TimestampColumn>,
    /// The CREATE statement, followed by any ALTER statements.
    pub statement: String,
    /// Made by `CREATE SOURCE …`, and so read-only.
    pub is_source: bool,
    /// Made by `CREATE … AS SELECT`.
    pub is_derived: bool,
}

impl Source {
    /// Returns the `cleanup.policy` required for the source's topic.
    pub fn cleanup_policy(&self) -> &'static str {
        match self.kind {
            SourceKind::Stream => "delete",
            SourceKind::Table if self.window.is_some() => "compact,delete",
            SourceKind::Table => "compact",
        }
    }

    pub(crate) fn has_kafka_value(&self) -> bool {
        self.value_format.format == Format::Kafka
    }

    pub(crate) fn key(&self) -> KeyFormat {
        KeyFormat {
            spec: self.key_format.clone(),
            window: self.window,
        }
    }

    /// Returns the schema visible to queries. Its value columns are, in order: the source's values,
    /// headers, pseudo-columns, key columns and window bounds.
    pub(crate) fn query_schema(&self) -> LogicalSchema {
        let schema = &self.schema;
        let pseudo = PSEUDO_COLUMNS
            .into_iter()
            .map(|(name, sql_type)| Column::value(name, sql_type));
        let row = schema
            .value()
            .chain(schema.headers())
            .map(to_value_column)
            .chain(pseudo)
            .chain(schema.key().map(to_value_column));
        schema
            .key()
            .cloned()
            .chain(row)
            .chain(self.window.iter().flat_map(|_| window_bounds()))
            .collect()
    }

    pub(crate) fn layout(&self) -> QueryTopic {
        let key_format = self.key_format.clone();
        let value_format = self.value_format.clone();
        QueryTopic {
            name: self.topic.clone(),
            schema: self.schema.clone(),
            key_format,
            window: self.window,
            value_format,
        }
    }
}

/// A topic that a query reads or writes: a source, a sink, a repartition topic or a changelog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryTopic {
    pub name: String,
    pub schema: LogicalSchema,
    pub key_format: FormatSpec,
    pub window: Option<WindowInfo>,
    pub value_format: FormatSpec,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyFormat {
    pub(crate) spec: FormatSpec,
    pub(crate) window: Option<WindowInfo>,
}

impl KeyFormat {
    /// Returns this format if it supports the given key columns, otherwise JSON.
    pub(crate) fn for_key(&self, key: &[Column]) -> KeyFormat {
        let format = self.spec.format;
        let fits = (key.len() < 2 || format.supports_several_columns())
            && key
                .iter()
                .all(|column| format.supports_key_type(&column.sql_type));
        let spec = if fits {
            self.spec.clone()
        } else {
            FormatSpec::new(Format::Json)
        };
        let wrapping = spec.format.key_wrapping(key.len());
        KeyFormat {
            spec: spec.with_wrapping(wrapping),
            window: self.window,
        }
    }
}

pub(crate) fn to_value_column(column: &Column) -> Column {
    Column {
        namespace: Namespace::Value,
        ..column.clone()
    }
}

pub(crate) fn window_bounds() -> [Column; 2] {
    [WINDOWSTART, WINDOWEND].map(|name| Column::value(name, SqlType::BigInt))
}
