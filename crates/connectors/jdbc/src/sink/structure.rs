//! Checks that a table fits a change, and creates or alters it if the config allows.
//!
//! Source: `DbStructure`, and `getSqlType` of the dialects.
//!
//! Differs: columns for CDC rows are nullable and have no default. Debezium's schemas report a
//! function default as zero, and no event signals a dropped constraint.

use bigdecimal::Zero;
use jiff::tz::TimeZone;
use ottla_connect_api::{ConnectError, Context, ErrorKind, Logical, Result, Schema, Type, Value};
use ottla_connector_datum::time::EPOCH;
use ottla_connector_datum::{Datum, debezium_name, hex};

use super::change::{Change, Entry};
use super::config::{KeyNames, Operation, Settings};
use super::fit::ValueConverter;
use super::loss::Loss;
use crate::database::{Connection, to_fatal_error};
use crate::dialect::{Dialect, TableId};
use crate::driver::{Cell, SqlType, Table, find_column};

pub(super) struct SchemaEvolver<'a> {
    pub(super) connection: &'a mut Connection,
    pub(super) id: &'a TableId,
    pub(super) settings: &'a Settings,
    pub(super) fitter: &'a ValueConverter<'a>,
    pub(super) context: &'a Context,
    /// Whether the transaction has earlier changes for this table, which are not written yet.
    pub(super) awaits_rows: bool,
}

impl SchemaEvolver<'_> {
    /// Creates or alters `table` to fit the change. It stays `None` for a delete from a missing
    /// table, because a key alone does not define the columns.
    pub(super) async fn prepare(mut self, table: &mut Option<Table>, change: &Change<'_>) -> Result<()> {
        let (settings, KeyNames { create, pk_fields, .. }) = (self.settings, self.settings.words);
        let table = match table {
            Some(table) => table,
            None if !settings.creates => {
                return Err(ConnectError::failed(format!(
                    "the table does not exist, or is hidden from the user; create it, or set {create}"
                )));
            }
            None if matches!(change.operation, Operation::Delete | Operation::Truncate) => return Ok(()),
            None => table.insert(self.create(change).await?),
        };
        if !settings.kinds.contains(&table.kind) {
            return Err(ConnectError::failed(format!("it is a {}, which table.types does not list", table.kind.name())));
        } else if !table.has_transactions {
            return Err(ConnectError::failed("its engine cannot roll back a failed write; convert the table with ENGINE=InnoDB"));
        }
        for (at, entry) in change.entries.iter().enumerate() {
            if find_column(&table.columns, entry.name).is_none() {
                *table = self.add_column(entry, at < change.key_count, change).await?;
            }
        }
        let is_key = |column: &String| change.entries[..change.key_count].iter().any(|key| key.name.eq_ignore_ascii_case(column));
        let lacks_index = table.unique_keys.as_ref().is_some_and(|indexes| !indexes.iter().any(|columns| columns.iter().all(is_key)));
        if change.operation == Operation::Upsert && lacks_index {
            return Err(ConnectError::failed(format!(
                "an upsert needs a primary key or unique index on the columns of {pk_fields}; add one"
            )));
        }
        Ok(())
    }

    async fn create(&mut self, change: &Change<'_>) -> Result<Table> {
        let dialect = self.settings.dialect;
        let collation = key_collation(self.connection, dialect).await?;
        let (keys, others) = change.entries.split_at(change.key_count);
        let mut parts = Vec::new();
        for key in keys {
            let (ty, column) = self.column(key, true)?;
            parts.push(format!("{column}{} NOT NULL", if matches!(ty, SqlType::Text(_)) { collation.as_str() } else { "" }));
        }
        for entry in others {
            parts.push(self.definition(entry, !change.is_captured, !change.is_captured)?);
        }
        if !keys.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", keys.iter().map(|key| self.quoted(key)).collect::<Vec<_>>().join(", ")));
        }
        let options = if dialect == Dialect::Mysql { " DEFAULT CHARSET=utf8mb4" } else { "" };
        self.alter(&format!("CREATE TABLE {} ({}){options}", self.id.quoted(dialect), parts.join(", ")), None).await
    }

    async fn add_column(&mut self, entry: &Entry<'_>, is_key: bool, change: &Change<'_>) -> Result<Table> {
        let KeyNames { pk_fields, evolve, field_list, .. } = self.settings.words;
        let missing = |advice: &str| Err(ConnectError::failed(format!("the table has no column {}; {advice}", entry.name)));
        let schema = match entry.schema {
            _ if is_key => return missing(&format!("it belongs to the primary key, so add it yourself or correct {pk_fields}")),
            None => return missing(&format!("add it, or leave the field out with {field_list}")),
            _ if !self.settings.evolves => return missing(&format!("add it, set {evolve}, or leave the field out with {field_list}")),
            Some(schema) if !schema.optional && schema.default.is_none() && !change.is_captured => {
                return missing("add it yourself, because the field is required and has no default for the rows that exist");
            }
            Some(schema) => schema,
        };
        // If the row itself holds the zero value, the default is real and not a function
        // placeholder.
        let is_real = |default: &Value| {
            !change.is_captured || !is_placeholder_default(schema, default) || !entry.was_null && *entry.value == *default
        };
        let has_default = schema.default.as_ref().is_some_and(is_real);
        let definition = self.definition(entry, !change.is_captured, has_default)?;
        // Record the loss first, because a retry would not find the column missing.
        if change.is_captured && self.has_rows().await? {
            let (loss, column) = (Loss::OldRows { have_default: has_default }, self.settings.naming.fold_case(entry.name));
            self.context.record(&loss.discrepancy(self.id, Some(&column), self.settings), change.origin);
        }
        self.alter(&format!("ALTER TABLE {} ADD {definition}", self.id.quoted(self.settings.dialect)), Some(entry.name)).await
    }

    async fn has_rows(&mut self) -> Result<bool> {
        let mut has_rows = self.awaits_rows;
        match self.connection.query(&format!("SELECT 1 FROM {} LIMIT 1", self.id.quoted(self.settings.dialect))).await {
            Ok(_) => {
                while self.connection.next_row().await?.is_some() {
                    has_rows = true;
                }
                Ok(has_rows)
            }
            Err(error) if error.kind() == ErrorKind::Retriable => Err(error),
            // The user may write the table without being allowed to read it.
            Err(_) => self.connection.command("ROLLBACK").await.map(|()| true),
        }
    }

    /// Runs DDL that creates the table or a column. Another task may win the race to create it.
    async fn alter(&mut self, sql: &str, column: Option<&str>) -> Result<Table> {
        tracing::info!("running {sql}");
        let result = self.connection.command(sql).await.map_err(to_fatal_error);
        if let Err(error) = &result
            && error.kind() == ErrorKind::Retriable
        {
            return Err(error.clone());
        }
        let has_column = |table: &Table| column.is_none_or(|name| find_column(&table.columns, name).is_some());
        let table = self.connection.describe(self.id).await?.filter(has_column);
        table.ok_or_else(|| result.err().unwrap_or_else(|| ConnectError::failed(format!("the user cannot see the result of {sql}"))))
    }

    fn quoted(&self, entry: &Entry) -> String {
        self.settings.dialect.quote(&self.settings.naming.fold_case(entry.name))
    }

    /// Returns a new column's type, and its `name type` SQL fragment.
    fn column(&self, entry: &Entry, is_key: bool) -> Result<(SqlType, String)> {
        let Some(schema) = entry.schema else {
            let reason = format!("{} takes the types of columns from a schema, and the record has none", self.settings.words.create);
            return Err(ConnectError::failed(format!("{reason}; create the table yourself, or use a converter with schemas")));
        };
        self.settings.dialect.check_name(entry.name).map_err(ConnectError::failed)?;
        let (ty, type_name) = column_type(schema, is_key, self.settings.dialect);
        Ok((ty, format!("{} {type_name}", self.quoted(entry))))
    }

    /// Defines a non-key column. The flags choose whether it inherits `NOT NULL` and the default.
    fn definition(&self, entry: &Entry, takes_not_null: bool, takes_default: bool) -> Result<String> {
        let (dialect, (ty, mut sql)) = (self.settings.dialect, self.column(entry, false)?);
        if takes_not_null && entry.schema.is_some_and(|schema| !schema.optional) {
            sql.push_str(" NOT NULL");
        }
        let Some(default) = entry.schema.and_then(|schema| schema.default.as_ref()).filter(|_| takes_default) else { return Ok(sql) };
        let unusable = |_| ConnectError::failed(format!("the default of the field {} does not fit the column {sql}", entry.name));
        let literal = match self.fitter.cell(entry.schema, default, &ty).map_err(unusable)? {
            Cell::Null => "NULL".to_owned(),
            Cell::Integer(number) => dialect.string(&number.to_string()),
            Cell::Unsigned(number) => number.to_string(),
            Cell::Float(number) => dialect.string(&format!("{number:?}")),
            Cell::Text(text) => dialect.string(&text),
            Cell::Bytes(bytes) if dialect == Dialect::Postgres => dialect.string(&format!("\\x{}", hex::encode(&bytes))),
            Cell::Bytes(bytes) => format!("X'{}'", hex::encode(&bytes)),
        };
        // MySQL accepts defaults for large types such as TEXT and JSON only as expressions.
        let is_expression = dialect == Dialect::Mysql && matches!(ty, SqlType::Text(_) | SqlType::Json | SqlType::Bytes);
        Ok(if is_expression { format!("{sql} DEFAULT ({literal})") } else { format!("{sql} DEFAULT {literal}") })
    }
}

/// Returns whether a default is the zero value that Debezium reports for function defaults.
fn is_placeholder_default(schema: &Schema, default: &Value) -> bool {
    match Datum::from_value(Some(schema), default) {
        Some(Datum::Boolean(value)) => !value,
        Some(Datum::Integer(number)) => number == 0,
        Some(Datum::Float(number, _)) => number == 0.0,
        Some(Datum::Decimal(number)) => number.is_zero(),
        Some(Datum::Bytes(bytes) | Datum::Bits(bytes, _)) => bytes.iter().all(|byte| *byte == 0),
        Some(Datum::Date(date)) => date == EPOCH.date(),
        Some(Datum::Time(time)) => time.is_zero(),
        Some(Datum::Moment(moment)) => moment.instant(&TimeZone::UTC).is_zero(),
        // This covers numbers, times, UUIDs and intervals as strings.
        Some(Datum::Text(text)) => {
            let rest = text.strip_prefix("1970-01-01").unwrap_or(text);
            ["", "{}", "P0Y0M0DT0H0M0S"].contains(&rest) || rest.contains('0') && rest.chars().all(|it| "0.:-TZ".contains(it))
        }
        Some(Datum::Far(_) | Datum::Nested(_)) | None => false,
    }
}

/// Returns the collation clause for a string key. MySQL's default would merge the keys "a" and "A",
/// and `utf8mb4_bin` "a" and "a ". Old servers have nothing better.
async fn key_collation(connection: &mut Connection, dialect: Dialect) -> Result<String> {
    if dialect != Dialect::Mysql {
        return Ok(String::new());
    }
    let mut name = "utf8mb4_bin";
    connection.query("SELECT collation_name FROM information_schema.collations WHERE collation_name LIKE 'utf8mb4%bin'").await?;
    while let Some(row) = connection.next_row().await? {
        let is_named = |exact: &&str| row.first().and_then(Cell::as_text) == Some(*exact);
        name = ["utf8mb4_nopad_bin", "utf8mb4_0900_bin"].into_iter().find(is_named).unwrap_or(name);
    }
    Ok(format!(" COLLATE {name}"))
}

/// Returns a new column's type and its SQL type name.
fn column_type(schema: &Schema, is_key: bool, dialect: Dialect) -> (SqlType, String) {
    let is_mysql = dialect == Dialect::Mysql;
    let (ty, [postgres, mysql, sqlite]) = match (schema.logical(), debezium_name(schema).unwrap_or_default(), &schema.ty) {
        (Some(Logical::Decimal), ..) | (_, "data.VariableScaleDecimal", _) if is_mysql => {
            let scale = schema.scale().unwrap_or(30).clamp(0, 30);
            return (SqlType::Decimal(Some((65, scale))), format!("DECIMAL(65,{scale})"));
        }
        (Some(Logical::Decimal), ..) | (_, "data.VariableScaleDecimal", _) => (SqlType::Decimal(None), ["DECIMAL", "", "NUMERIC"]),
        (Some(Logical::Date), ..) | (_, "time.Date" | "time.IsoDate", _) => (SqlType::Date, ["DATE"; 3]),
        (Some(Logical::Time), ..) | (_, "time.Time", _) => (SqlType::Time(3), ["TIME", "TIME(3)", "TIME"]),
        (_, "time.MicroTime" | "time.NanoTime" | "time.IsoTime", _) => (SqlType::Time(6), ["TIME", "TIME(6)", "TIME"]),
        (Some(Logical::Timestamp), ..) | (_, "time.Timestamp", _) => (SqlType::Timestamp(3), ["TIMESTAMP", "DATETIME(3)", "TIMESTAMP"]),
        (_, "time.ZonedTimestamp", _) if dialect == Dialect::Postgres => (SqlType::ZonedTimestamp(6), ["TIMESTAMPTZ"; 3]),
        (_, "time.MicroTimestamp" | "time.NanoTimestamp" | "time.IsoTimestamp" | "time.ZonedTimestamp", _) => {
            (SqlType::Timestamp(6), ["TIMESTAMP", "DATETIME(6)", "TIMESTAMP"])
        }
        (_, "time.ZonedTime", _) => (SqlType::Other, ["TIMETZ", "VARCHAR(32)", "TEXT"]),
        (_, "time.MicroDuration" | "time.Interval", _) if dialect == Dialect::Postgres => (SqlType::Other, ["INTERVAL"; 3]),
        (_, "data.Uuid", _) => (SqlType::Other, ["UUID", "CHAR(36)", "TEXT"]),
        (_, _, Type::Array(element)) if dialect == Dialect::Postgres && !matches!(element.ty, Type::Map(..) | Type::Struct(_)) => {
            let (inner, name) = column_type(element, false, dialect);
            return (if matches!(inner, SqlType::Array(_)) { inner } else { SqlType::Array(Box::new(inner)) }, format!("{name}[]"));
        }
        (_, "data.Json", _) | (_, _, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => (SqlType::Json, ["JSONB", "JSON", "TEXT"]),
        (_, _, Type::Boolean) => (SqlType::Boolean, ["BOOLEAN", "TINYINT", "BOOLEAN"]),
        (_, _, Type::Int8) => (SqlType::Integer(8), ["SMALLINT", "TINYINT", "INTEGER"]),
        (_, _, Type::Int16) => (SqlType::Integer(16), ["SMALLINT", "SMALLINT", "INTEGER"]),
        (_, _, Type::Int32) => (SqlType::Integer(32), ["INT", "INT", "INTEGER"]),
        (_, _, Type::Int64) => (SqlType::Integer(64), ["BIGINT", "BIGINT", "INTEGER"]),
        (_, _, Type::Float32) => (SqlType::Float64, ["REAL", "FLOAT", "REAL"]),
        (_, _, Type::Float64) => (SqlType::Float64, ["DOUBLE PRECISION", "DOUBLE", "REAL"]),
        (_, _, Type::String) if is_key => (SqlType::Text(None), ["TEXT", "VARCHAR(256)", "TEXT"]),
        (_, _, Type::String) => (SqlType::Text(None), ["TEXT", "LONGTEXT", "TEXT"]),
        (_, _, Type::Bytes) => (SqlType::Bytes, ["BYTEA", if is_key { "VARBINARY(1024)" } else { "LONGBLOB" }, "BLOB"]),
    };
    let name = match dialect {
        Dialect::Postgres => postgres,
        Dialect::Mysql => mysql,
        Dialect::Sqlite => sqlite,
    };
    (ty, name.to_owned())
}
