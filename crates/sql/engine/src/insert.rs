//! Builds the records for `INSERT … VALUES`.

use std::sync::Arc;

use ottla_sql_formats::{FormatSpec, Part, Serde};
use ottla_sql_functions::{Meter, resolve_constant};
use ottla_sql_language::ast::{Identifier, InsertValues, SourceKind};
use ottla_sql_language::{
    Column, Namespace, ROWTIME, SqlError, SqlResult, SqlType, Value, is_pseudo_column, quoted,
};

use crate::feature_flags::check_writable;
use crate::metastore::Metastore;
use crate::planner::context::Registry;
use crate::properties::{INSERT_VALUES, Settings};
use crate::source::Source;
use crate::wording::{join_commas, lowercase_kind, reject_at};

/// A record to produce, partitioned by the murmur2 hash of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
    pub topic: String,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub timestamp: i64,
}

/// Writes rows as the records of one stream or table.
#[derive(Clone)]
pub struct Inserter {
    source: Arc<Source>,
    key: Serde,
    value: Serde,
}

impl Inserter {
    pub(crate) fn new(
        target: &Identifier,
        metastore: &Metastore,
        settings: &Settings,
        registry: &Registry,
    ) -> SqlResult<Inserter> {
        let name = &target.name;
        let place = target.place;
        if !settings.is_on(INSERT_VALUES) {
            let advice = format!(
                "To enable it, restart your ksqlDB server with '{}'=true",
                INSERT_VALUES.name
            );
            return reject_at(
                place,
                format!("The server has disabled INSERT INTO ... VALUES functionality. {advice}"),
            );
        }

        let Some(source) = metastore.sources.get(name) else {
            return reject_at(
                place,
                format!(
                    "Cannot insert values into an unknown stream/table: {}{}",
                    quoted(name),
                    metastore.did_you_mean(name, None)
                ),
            );
        };

        if source.window.is_some() {
            return reject_at(place, "Cannot insert values into windowed stream/table!");
        }

        check_writable(&source.topic, "Cannot insert values into", settings)
            .map_err(|error| error.at(place))?;

        if source.is_source {
            return reject_at(
                place,
                format!(
                    "Cannot insert values into read-only {}: {name}",
                    lowercase_kind(source.kind)
                ),
            );
        }

        let serde = |spec: &FormatSpec, part: Part, columns: Vec<Column>| {
            Serde::for_insert(spec, part, &columns, &source.topic, name, registry.clone())
                .map_err(|error| insert_error(error, target))
        };
        let key = serde(
            &source.key_format,
            Part::Key,
            source.schema.key().cloned().collect(),
        )?;
        let value = serde(
            &source.value_format,
            Part::Value,
            source.schema.value().cloned().collect(),
        )?;
        Ok(Inserter {
            source: source.clone(),
            key,
            value,
        })
    }

    pub fn source(&self) -> &Arc<Source> {
        &self.source
    }

    /// Serializes a row. `key` and `value` must match the schema's column order and types.
    pub fn record(&self, key: &[Value], value: &[Value], timestamp: i64) -> SqlResult<NewRecord> {
        if timestamp < 0 {
            return Err(SqlError::new(format!(
                "Invalid timestamp: {timestamp}. Timestamp should always be non-negative or null."
            )));
        }
        let topic = self.source.topic.clone();
        let bytes = |serde: &Serde, row, part| {
            serde
                .to_bytes(&topic, row)
                .map_err(|error| SqlError::new(format!("Could not serialize {part}: {error}")))
        };
        let key = bytes(&self.key, key, "key")?;
        let value = bytes(&self.value, value, "value")?;
        Ok(NewRecord {
            topic,
            key,
            value,
            timestamp,
        })
    }

    pub(crate) fn values(
        &self,
        insert: &InsertValues,
        settings: &Settings,
        now: i64,
    ) -> SqlResult<NewRecord> {
        // Without a column list, the statement names all columns.
        let is_named = |name: &str| {
            insert.columns.is_empty() || insert.columns.iter().any(|column| &*column.name == name)
        };
        let headers = join_commas(
            self.source
                .schema
                .headers()
                .map(|column| &column.name)
                .filter(|name| is_named(name)),
        );
        if !headers.is_empty() {
            return reject_at(
                insert.target.place,
                format!("Cannot insert into HEADER columns: {headers}"),
            );
        }
        self.row(insert, settings, now)
            .map_err(|error| insert_error(error, &insert.target))
    }

    /// Builds the record for the statement's values. A `ROWTIME` column overrides `timestamp`.
    fn row(
        &self,
        insert: &InsertValues,
        settings: &Settings,
        mut timestamp: i64,
    ) -> SqlResult<NewRecord> {
        let schema = &self.source.schema;
        let implicit: Vec<_> = schema
            .key()
            .chain(schema.value())
            .map(|column| Identifier::new(column.name.clone()))
            .collect();
        let names = if insert.columns.is_empty() {
            &implicit
        } else {
            &insert.columns
        };

        if names.len() != insert.values.len() {
            let names = join_commas(names.iter().map(|column| quoted(&column.name)));
            let values = join_commas(&insert.values);
            return Err(SqlError::new(format!(
                "Expected a value for each column. Expected Columns: [{names}]. Got [{values}]"
            )));
        }

        let mut key = vec![Value::Null; schema.key().count()];
        let mut value = vec![Value::Null; schema.value().count()];
        let mut seen = std::collections::HashSet::new();
        let mut meter = Meter::default();
        for (Identifier { name, place }, expression) in names.iter().zip(&insert.values) {
            if !seen.insert(name) {
                return reject_at(*place, format!("Column {} is named twice.", quoted(name)));
            }

            let mut resolve = |to| {
                resolve_constant(
                    expression,
                    name,
                    to,
                    "insert value",
                    &settings.functions,
                    &mut meter,
                )
                .map_err(|error| error.at(expression.place))
            };

            match schema.find_key(name).or(schema.find_value(name)) {
                Some((index, column)) if column.namespace == Namespace::Key => {
                    key[index] = resolve(&column.sql_type)?
                }
                Some((index, column)) => value[index] = resolve(&column.sql_type)?,
                None if &**name == ROWTIME => {
                    timestamp = resolve(&SqlType::BigInt)?.as_i64().unwrap_or(timestamp)
                }
                None if is_pseudo_column(name) => {
                    return reject_at(
                        *place,
                        format!("Inserting into column {} is not allowed.", quoted(name)),
                    );
                }
                None => {
                    return reject_at(
                        *place,
                        format!("Column name {} does not exist.", quoted(name)),
                    );
                }
            }
        }

        let missing = join_commas(
            schema
                .key()
                .map(|column| &column.name)
                .filter(|name| !seen.contains(name)),
        );

        if self.source.kind == SourceKind::Table && !missing.is_empty() {
            return Err(SqlError::new(format!(
                "Value for primary key column(s) {missing} is required for tables"
            )));
        }

        self.record(&key, &value, timestamp)
    }
}

fn insert_error(error: SqlError, target: &Identifier) -> SqlError {
    error
        .prefixed(format_args!(
            "Failed to insert values into '{}'. ",
            target.name
        ))
        .at(target.place)
}
