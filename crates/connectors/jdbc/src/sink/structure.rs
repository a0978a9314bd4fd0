//! Checks that a table fits a change, and creates or alters it if the config allows.
//!
//! Source: `DbStructure`, and `getSqlType` of the dialects.
//!
//! Differs: columns for CDC rows are nullable and have no default. Debezium's schemas report a
//! function default as zero, and no event signals a dropped constraint.

use ottla_connect_api::{ConnectError, ErrorKind, Logical, Result, Schema, Type, Value};
use ottla_connector_datum::{debezium_name, is_placeholder_default};

use super::change::{Change, Entry};
use super::config::{KeyNames, Operation, Settings};
use super::fit::{ConvertError, ValueConverter};
use super::retype::{Alteration, alter_sql, wider_type};
use super::sql::literal;
use crate::database::{Connection, to_fatal_error};
use crate::dialect::{Dialect, TableId};
use crate::driver::{Column, SqlType, Table, TableKind, find_column};

/// InnoDB's limit for all columns of a key.
const MAX_KEY_BYTES: usize = 3072;
const WIDEN_COLUMN_HINT: &str = "; documents differ in their types, so use a wider column type, \
                                 such as DOUBLE PRECISION or TEXT";

pub(super) struct SchemaEvolver<'a> {
    pub(super) connection: &'a mut Connection,
    pub(super) id: &'a TableId,
    pub(super) settings: &'a Settings,
    pub(super) fitter: &'a ValueConverter<'a>,
    /// Whether the change is a document, whose schema says nothing about later ones.
    pub(super) is_whole: bool,
}

impl SchemaEvolver<'_> {
    /// Creates or alters `table` to fit the change. It stays `None` for a delete from a missing
    /// table, because a key alone does not define the columns.
    pub(super) async fn prepare(
        mut self,
        table: &mut Option<Table>,
        change: &Change<'_>,
    ) -> Result<()> {
        let settings = self.settings;
        let KeyNames {
            create, pk_fields, ..
        } = self.settings.words;
        let table = match table {
            Some(table) => table,
            None if !settings.creates => {
                return Err(ConnectError::failed(format!(
                    "the table does not exist, or is hidden from the user; create it, or set \
                     {create}"
                )));
            }
            None if matches!(change.operation, Operation::Delete | Operation::Truncate) => {
                return Ok(());
            }
            None => table.insert(self.create(change).await?),
        };

        if !settings.kinds.contains(&table.kind) {
            return Err(ConnectError::failed(format!(
                "it is a {}, which table.types does not list",
                table.kind.name()
            )));
        } else if !table.has_transactions {
            return Err(ConnectError::failed(
                "its engine cannot roll back a failed write; convert the table with ENGINE=InnoDB",
            ));
        }

        for (at, entry) in change.entries.iter().enumerate() {
            if find_column(&table.columns, entry.name).is_none() {
                *table = self
                    .add_column(entry, at < change.key_count, change)
                    .await?;
            }
        }

        let is_key = |column: &String| {
            change.entries[..change.key_count]
                .iter()
                .any(|key| key.name.eq_ignore_ascii_case(column))
        };
        let lacks_index = table
            .unique_keys
            .as_ref()
            .is_some_and(|indexes| !indexes.iter().any(|columns| columns.iter().all(is_key)));

        if change.operation == Operation::Upsert && lacks_index {
            return Err(ConnectError::failed(format!(
                "an upsert needs a primary key or unique index on the columns of {pk_fields}; add \
                 one"
            )));
        }

        Ok(())
    }

    /// Widens the column of an entry that does not fit, or returns the error for its record.
    /// Waiting for such a value avoids rewriting a table whose narrower column is deliberate.
    pub(super) async fn widen(
        mut self,
        table: &mut Table,
        change: &Change<'_>,
        at: usize,
        misfit: ConvertError,
    ) -> Result<()> {
        let entry = &change.entries[at];
        let dialect = self.settings.dialect;
        let is_key = at < change.key_count;

        let column = find_column(&table.columns, entry.name)
            .cloned()
            .ok_or_else(|| ConnectError::retriable("a column was dropped"))?;
        let mut message = match misfit {
            ConvertError::Value(reason) => {
                format!("the value for the column {} {reason}", column.name)
            }
            ConvertError::Type(noun) => {
                format!("the type of the column {} cannot hold {noun}", column.name)
            }
        };

        let can_alter =
            dialect != Dialect::Sqlite && table.kind != TableKind::View && entry.schema.is_some();
        if let Some(ty) = wider_type(entry, &column, change.is_whole, dialect)
            .filter(|_| can_alter && misfit.is_about_size())
        {
            // A cast through text never rounds, even if another task has just chosen a wider type.
            let how = if change.is_whole && dialect == Dialect::Postgres {
                Alteration::Convert(&ty)
            } else {
                Alteration::Widen(&ty)
            };
            let sql = alter_sql(self.connection, self.id, &column.name, how, dialect).await?;

            if self.settings.evolves && (change.is_captured || change.is_whole) {
                match self
                    .alter(&sql, |table| {
                        find_column(&table.columns, entry.name) != Some(&column)
                    })
                    .await
                {
                    Ok(altered) => {
                        *table = altered;
                        return Ok(());
                    }
                    Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
                    Err(error) => message += &format!(", and widening it failed: {error}"),
                }
            }

            message += &format!("; run: {sql}; then restart the task");
        } else if change.is_whole {
            message += WIDEN_COLUMN_HINT;
        } else if can_alter
            && change.is_captured
            && let Some(ty) = other_type(entry, &column, is_key, dialect)
        {
            let sql = alter_sql(
                self.connection,
                self.id,
                &column.name,
                Alteration::Convert(&ty),
                dialect,
            )
            .await?;
            message += &format!(
                "; if its type has changed in the source, run: {sql}; then restart the task"
            );
        }

        if misfit.is_adjustable() && !is_key && !self.settings.adjusts_values {
            message += "; to accept the loss, set inexact.value.handling.mode=adjust";
        }

        // With a schema, later records have the same type. Documents can vary.
        let is_fatal =
            matches!(misfit, ConvertError::Type(_)) && entry.schema.is_some() && !change.is_whole;
        Err(if is_fatal {
            ConnectError::failed(message)
        } else {
            ConnectError::data(message)
        })
    }

    async fn create(&mut self, change: &Change<'_>) -> Result<Table> {
        let dialect = self.settings.dialect;
        let collation = key_collation(self.connection, dialect).await?;
        let (keys, others) = change.entries.split_at(change.key_count);
        let mut parts = Vec::new();
        let key_bytes = bytes_per_key_column(keys);

        for key in keys {
            let (ty, column) = self.column(key, Some(key_bytes)).await?;
            parts.push(format!(
                "{column}{} NOT NULL",
                if matches!(ty, SqlType::Text(_)) {
                    collation.as_str()
                } else {
                    ""
                }
            ));
        }

        for entry in others {
            let takes_constraints = !change.is_captured;
            parts.push(
                self.definition(entry, takes_constraints, takes_constraints)
                    .await?,
            );
        }

        if !keys.is_empty() {
            parts.push(format!(
                "PRIMARY KEY ({})",
                keys.iter()
                    .map(|key| self.quoted(key))
                    .collect::<Vec<_>>()
                    .join(", ")
            ));
        }

        let options = if dialect == Dialect::Mysql {
            " DEFAULT CHARSET=utf8mb4"
        } else {
            ""
        };

        self.alter(
            &format!(
                "CREATE TABLE {} ({}){options}",
                self.id.quoted(dialect),
                parts.join(", ")
            ),
            |_| true,
        )
        .await
    }

    async fn add_column(
        &mut self,
        entry: &Entry<'_>,
        is_key: bool,
        change: &Change<'_>,
    ) -> Result<Table> {
        let KeyNames {
            pk_fields,
            evolve,
            field_list,
            ..
        } = self.settings.words;
        let missing = |advice: &str| {
            Err(ConnectError::failed(format!(
                "the table has no column {}; {advice}",
                entry.name
            )))
        };

        let schema = match entry.schema {
            _ if is_key => {
                return missing(&format!(
                    "it belongs to the primary key, so add it yourself or correct {pk_fields}"
                ));
            }
            None => return missing(&format!("add it, or leave the field out with {field_list}")),
            _ if !self.settings.evolves => {
                return missing(&format!(
                    "add it, set {evolve}, or leave the field out with {field_list}"
                ));
            }
            Some(schema) if !schema.optional && schema.default.is_none() && !change.is_captured => {
                return missing(
                    "add it yourself, because the field is required and has no default for the \
                     rows that exist",
                );
            }
            Some(schema) => schema,
        };

        // The source's ledger has an entry if its existing rows got any other value.
        let has_default = schema
            .default
            .as_ref()
            .is_some_and(|default| !change.is_captured || !is_placeholder_default(schema, default));
        let definition = self
            .definition(entry, !change.is_captured, has_default)
            .await?;
        let sql = format!(
            "ALTER TABLE {} ADD {definition}",
            self.id.quoted(self.settings.dialect)
        );
        self.alter(&sql, |table| {
            find_column(&table.columns, entry.name).is_some()
        })
        .await
    }

    /// Runs DDL. It may fail if the table `is_done` anyway, because another task can win the race.
    async fn alter(&mut self, sql: &str, is_done: impl Fn(&Table) -> bool) -> Result<Table> {
        tracing::info!("running {sql}");
        let result = self.connection.command(sql).await.map_err(to_fatal_error);
        if let Err(error) = &result
            && error.kind() == ErrorKind::Retriable
        {
            return Err(error.clone());
        }
        let table = self.connection.describe(self.id).await?.filter(is_done);
        table.ok_or_else(|| {
            result.err().unwrap_or_else(|| {
                ConnectError::failed(format!("the user cannot see the result of {sql}"))
            })
        })
    }

    fn quoted(&self, entry: &Entry) -> String {
        self.settings
            .dialect
            .quote(&self.settings.naming.fold_case(entry.name))
    }

    /// Returns a new column's type, and its `name type` SQL fragment.
    async fn column(
        &mut self,
        entry: &Entry<'_>,
        key_bytes: Option<usize>,
    ) -> Result<(SqlType, String)> {
        let Some(schema) = entry.schema else {
            let reason = format!(
                "{} takes the types of columns from a schema, and the record has none",
                self.settings.words.create
            );
            return Err(ConnectError::failed(format!(
                "{reason}; create the table yourself, or use a converter with schemas"
            )));
        };

        self.settings
            .dialect
            .check_name(entry.name)
            .map_err(ConnectError::failed)?;

        let (mut ty, mut type_name) = column_type(schema, key_bytes, self.settings.dialect);
        let is_untyped =
            matches!(&*entry.value, Value::Array(items) if items.iter().all(Value::is_null));
        if self.is_whole && is_untyped && self.settings.dialect == Dialect::Postgres {
            ty = SqlType::Json;
            type_name = "JSONB".to_owned();
        }

        let spatial = debezium_name(schema).and_then(|name| name.strip_prefix("data.geometry."));
        if let (Dialect::Postgres, Some(name @ ("Geometry" | "Geography"))) =
            (self.settings.dialect, spatial)
        {
            // PostGIS may be missing, or outside the search path.
            let query = format!(
                "SELECT format_type(oid, NULL) FROM pg_type WHERE typname = lower('{name}') AND \
                 typtype = 'b'"
            );
            if let Some(found) = self.connection.texts(&query, 0).await?.pop() {
                ty = SqlType::Geometry;
                type_name = found;
            }
        }

        Ok((ty, format!("{} {type_name}", self.quoted(entry))))
    }

    /// Defines a non-key column. The flags choose whether it inherits `NOT NULL` and the default.
    async fn definition(
        &mut self,
        entry: &Entry<'_>,
        takes_not_null: bool,
        takes_default: bool,
    ) -> Result<String> {
        let dialect = self.settings.dialect;
        let (ty, mut sql) = self.column(entry, None).await?;
        if takes_not_null && entry.schema.is_some_and(|schema| !schema.optional) {
            sql.push_str(" NOT NULL");
        }

        let Some(default) = entry
            .schema
            .and_then(|schema| schema.default.as_ref())
            .filter(|_| takes_default)
        else {
            return Ok(sql);
        };

        let unusable = |_| {
            ConnectError::failed(format!(
                "the default of the field {} does not fit the column {sql}",
                entry.name
            ))
        };
        let cell = self.fitter.cell(entry.schema, default, &ty);
        let literal = literal(&cell.map_err(unusable)?, dialect);

        // MySQL accepts defaults for large types such as TEXT and JSON only as expressions.
        let is_expression = dialect == Dialect::Mysql
            && matches!(ty, SqlType::Text(_) | SqlType::Json | SqlType::Bytes);
        Ok(if is_expression {
            format!("{sql} DEFAULT ({literal})")
        } else {
            format!("{sql} DEFAULT {literal}")
        })
    }
}

/// Returns the type that a new column for the entry would get, if `column` has another kind.
fn other_type(entry: &Entry, column: &Column, is_key: bool, dialect: Dialect) -> Option<String> {
    let (ty, name) = column_type(entry.schema?, is_key.then_some(MAX_KEY_BYTES / 3), dialect);
    (std::mem::discriminant(&ty) != std::mem::discriminant(&column.ty) && !entry.value.is_null())
        .then_some(name)
}

/// Divides MySQL's key length among the key's strings and byte arrays.
fn bytes_per_key_column(keys: &[Entry]) -> usize {
    let mut left = MAX_KEY_BYTES;
    let mut count = 0_usize;
    for schema in keys.iter().filter_map(|key| key.schema) {
        match column_type(schema, None, Dialect::Mysql).0 {
            SqlType::Text(_) | SqlType::Bytes => count += 1,
            // At most a CHAR(36), or else a DECIMAL(65).
            ty => left = left.saturating_sub(if ty == SqlType::Other { 144 } else { 32 }),
        }
    }
    (left / count.max(1)).min(MAX_KEY_BYTES / 3)
}

/// Returns how to make a table's key compare exactly.
pub(super) async fn collation_advice(
    connection: &mut Connection,
    id: &TableId,
    change: &Change<'_>,
    dialect: Dialect,
) -> Result<String> {
    if dialect == Dialect::Sqlite {
        return Ok("create the table without COLLATE on its key".to_owned());
    }

    let collation = key_collation(connection, dialect).await?;
    let mut statements = Vec::new();
    let columns = connection
        .describe(id)
        .await?
        .map(|table| table.columns)
        .unwrap_or_default();

    for key in &change.entries[..change.key_count] {
        if let Some(Column {
            name,
            has_loose_collation: true,
            ..
        }) = find_column(&columns, key.name)
        {
            statements.push(
                alter_sql(
                    connection,
                    id,
                    name,
                    Alteration::Collate(&collation),
                    dialect,
                )
                .await?,
            );
        }
    }

    Ok(format!("run: {}", statements.join("; ")))
}

/// Returns the collation clause for a string key. MySQL's default would merge the keys "a" and "A",
/// and `utf8mb4_bin` "a" and "a ". Old servers have nothing better.
async fn key_collation(connection: &mut Connection, dialect: Dialect) -> Result<String> {
    if dialect != Dialect::Mysql {
        return Ok(String::new());
    }
    let query = "SELECT collation_name FROM information_schema.collations WHERE collation_name IN \
                 ('utf8mb4_nopad_bin', 'utf8mb4_0900_bin')";
    let name = connection
        .texts(query, 0)
        .await?
        .pop()
        .unwrap_or_else(|| "utf8mb4_bin".to_owned());
    Ok(format!(" COLLATE {name}"))
}

/// Returns a new column's type and its SQL type name. `key_bytes` is the size of a key column.
fn column_type(schema: &Schema, key_bytes: Option<usize>, dialect: Dialect) -> (SqlType, String) {
    let is_mysql = dialect == Dialect::Mysql;
    let (key_text, key_binary) = key_bytes
        .map(|bytes| {
            (
                format!("VARCHAR({})", bytes / 4),
                format!("VARBINARY({bytes})"),
            )
        })
        .unzip();

    let (ty, [postgres, mysql, sqlite]) = match (
        schema.logical(),
        debezium_name(schema).unwrap_or_default(),
        &schema.ty,
    ) {
        (Some(Logical::Decimal), ..) | (_, "data.VariableScaleDecimal", _) if is_mysql => {
            let scale = schema.scale().unwrap_or(30).clamp(0, 30);
            return (
                SqlType::Decimal(Some((65, scale))),
                format!("DECIMAL(65,{scale})"),
            );
        }
        (Some(Logical::Decimal), ..) | (_, "data.VariableScaleDecimal", _) => {
            (SqlType::Decimal(None), ["DECIMAL", "", "NUMERIC"])
        }
        (Some(Logical::Date), ..) | (_, "time.Date" | "time.IsoDate", _) => {
            (SqlType::Date, ["DATE"; 3])
        }
        (Some(Logical::Time), ..) | (_, "time.Time", _) => {
            (SqlType::Time(3), ["TIME", "TIME(3)", "TIME"])
        }
        (_, "time.MicroTime" | "time.NanoTime" | "time.IsoTime", _) => {
            (SqlType::Time(6), ["TIME", "TIME(6)", "TIME"])
        }
        (Some(Logical::Timestamp), ..) | (_, "time.Timestamp", _) => (
            SqlType::Timestamp(3),
            ["TIMESTAMP", "DATETIME(3)", "TIMESTAMP"],
        ),
        (_, "time.ZonedTimestamp", _) if dialect == Dialect::Postgres => {
            (SqlType::ZonedTimestamp(6), ["TIMESTAMPTZ"; 3])
        }
        (
            _,
            "time.MicroTimestamp"
            | "time.NanoTimestamp"
            | "time.IsoTimestamp"
            | "time.ZonedTimestamp",
            _,
        ) => (
            SqlType::Timestamp(6),
            ["TIMESTAMP", "DATETIME(6)", "TIMESTAMP"],
        ),
        (_, "time.ZonedTime", _) => (SqlType::Other, ["TIMETZ", "VARCHAR(32)", "TEXT"]),
        (_, "time.MicroDuration" | "time.Interval", _) if dialect == Dialect::Postgres => {
            (SqlType::Other, ["INTERVAL"; 3])
        }
        (_, "data.Uuid", _) => (SqlType::Other, ["UUID", "CHAR(36)", "TEXT"]),
        (_, _, Type::Array(element))
            if dialect == Dialect::Postgres
                && !matches!(element.ty, Type::Map(..) | Type::Struct(_)) =>
        {
            let (inner, name) = column_type(element, None, dialect);
            return (
                if matches!(inner, SqlType::Array(_)) {
                    inner
                } else {
                    SqlType::Array(Box::new(inner))
                },
                format!("{name}[]"),
            );
        }
        (_, "data.Json", _) | (_, _, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => {
            (SqlType::Json, ["JSONB", "JSON", "TEXT"])
        }
        (_, _, Type::Boolean) => (SqlType::Boolean, ["BOOLEAN", "TINYINT", "BOOLEAN"]),
        (_, _, Type::Int8) => (SqlType::Integer(8), ["SMALLINT", "TINYINT", "INTEGER"]),
        (_, _, Type::Int16) => (SqlType::Integer(16), ["SMALLINT", "SMALLINT", "INTEGER"]),
        (_, _, Type::Int32) => (SqlType::Integer(32), ["INT", "INT", "INTEGER"]),
        (_, _, Type::Int64) => (SqlType::Integer(64), ["BIGINT", "BIGINT", "INTEGER"]),
        (_, _, Type::Float32) => (SqlType::Float64, ["REAL", "FLOAT", "REAL"]),
        (_, _, Type::Float64) => (SqlType::Float64, ["DOUBLE PRECISION", "DOUBLE", "REAL"]),
        (_, _, Type::String) => (
            SqlType::Text(None),
            ["TEXT", key_text.as_deref().unwrap_or("LONGTEXT"), "TEXT"],
        ),
        (_, _, Type::Bytes) => (
            SqlType::Bytes,
            ["BYTEA", key_binary.as_deref().unwrap_or("LONGBLOB"), "BLOB"],
        ),
    };

    let name = match dialect {
        Dialect::Postgres => postgres,
        Dialect::Mysql => mysql,
        Dialect::Sqlite => sqlite,
    };
    (ty, name.to_owned())
}
