//! Maps the cells of binlog rows to column names and types.
//!
//! Invariant: column names come from the binlog if available. The schema history is used only if
//! its column types match the binlog's.

use ottla_connect_api::{ConnectError, Result, Value};
use ottla_connector_capture::{Column, Events, Table, TableId};

use super::binlog::{Cell, MapColumn, StorageType, TableMap};
use super::charset::Charset;
use super::ddl::Parsed;
use super::definition::{ColumnDefinition, Index, Kind, PRIMARY, TableDefinition};
use super::server::ServerInfo;
use super::values::{Converter, ValueModes};

pub(super) struct Layout {
    pub(super) table: Table,
    pub(super) converters: Vec<Converter>,
}

impl Layout {
    pub(super) fn new(
        id: &TableId,
        definition: &TableDefinition,
        forms: ValueModes,
        events: &mut Events,
    ) -> Result<Layout> {
        if definition.is_versioned {
            return Err(ConnectError::config(format!(
                "{id} has system versioning, which is not supported: put it into table.exclude.list"
            )));
        }

        let converters: Vec<_> = definition
            .columns
            .iter()
            .map(|column| Converter::new(column.clone(), forms))
            .collect();
        let column = |Converter { column, schema, .. }: &Converter| Column {
            name: column.name.clone(),
            schema: Some(schema.clone()),
            type_name: column.type_name.clone(),
            length: column.length.map(i64::from),
            scale: column.scale.map(|scale| scale as i32),
        };

        let table = events.table(
            id.clone(),
            &converters.iter().map(column).collect::<Vec<_>>(),
            &definition.key(),
        )?;

        match converters
            .iter()
            .enumerate()
            .find(|(place, converter)| converter.charset.is_none() && table.needs(*place))
        {
            Some((_, Converter { column, .. })) => Err(ConnectError::config(format!(
                "{id}.{} has the character set {}, which is not supported: put it into \
                 column.exclude.list",
                column.name,
                column.charset.as_deref().unwrap_or_default()
            ))),
            None => Ok(Layout { table, converters }),
        }
    }

    /// Extra trailing cells belong to hidden columns.
    pub(super) fn row(&self, cells: Vec<Cell<'_>>, events: &mut Events) -> Result<Vec<Value>> {
        let mut row = Vec::with_capacity(self.converters.len());
        for (place, (cell, converter)) in cells.into_iter().zip(&self.converters).enumerate() {
            let mut loss = None;
            let value = if self.table.needs(place) {
                converter.value(cell, &mut loss)
            } else {
                Ok(Value::Null)
            };
            if let (Some(loss), Ok(_)) = (loss, &value) {
                events.record(&loss.discrepancy(&self.table.id, &converter.column, events));
            }
            row.push(
                value.or_else(|reason| events.handle_unconvertible(&self.table, place, reason))?,
            );
        }
        Ok(row)
    }
}

/// Checks the history's definition against a table map without column names.
pub(super) fn check_against_table_map(
    known: &TableDefinition,
    map: &TableMap,
    facts: &ServerInfo,
) -> Parsed<TableDefinition> {
    // MariaDB adds a hidden hash column for each unique index too long for a B-tree.
    let is_text = |name: &String| {
        known.column_index(name).is_some_and(|place| {
            matches!(
                known.columns[place].kind,
                Kind::Text | Kind::Blob | Kind::VarChar | Kind::VarBinary | Kind::Json
            )
        })
    };

    let hashes = known
        .indexes
        .iter()
        .filter(|index| {
            facts.is_mariadb
                && index.is_unique
                && index.name != PRIMARY
                && index.columns.iter().any(is_text)
        })
        .count();

    let may_be_hashes = |extra: &[MapColumn]| {
        extra.len() <= hashes
            && extra
                .iter()
                .all(|column| column.stored == StorageType::Integer(8))
    };

    let has_expected_columns = known.is_versioned
        || map
            .columns
            .get(known.columns.len()..)
            .is_some_and(may_be_hashes);
    if !has_expected_columns {
        return Err(format!(
            "its rows have {} columns, and the schema history has {}",
            map.columns.len(),
            known.columns.len()
        ));
    }

    let mut table = known.clone();
    for (column, mapped) in table.columns.iter_mut().zip(&map.columns) {
        if !matches_storage_type(column, mapped.stored) {
            return Err(format!(
                "its column {} is not the {} that the schema history has",
                column.name, column.type_name
            ));
        }

        column.is_optional |= mapped.is_optional;

        // MySQL's table maps always have the charset, unlike its DDL for a temporary table's copy.
        if let Some(charset) = mapped
            .collation
            .and_then(|number| facts.charsets.get(&number))
            .filter(|_| column.kind.has_charset())
        {
            column.set_charset(charset);
        }
    }

    Ok(table)
}

/// Builds a definition from a table map with column names. Matching columns get missing details,
/// such as defaults, from the schema history.
pub(super) fn definition_from_table_map(
    known: Option<&TableDefinition>,
    map: &TableMap,
    facts: &ServerInfo,
) -> TableDefinition {
    let is_hash = |column: &&MapColumn| {
        facts.is_mariadb
            && column.name.starts_with("DB_ROW_HASH_")
            && column.stored == StorageType::Integer(8)
    };
    let hidden_hashes = map.columns.iter().rev().take_while(is_hash).count();
    let visible = &map.columns[..map.columns.len() - hidden_hashes];
    let mut table = TableDefinition {
        is_versioned: known.is_some_and(|known| known.is_versioned),
        ..TableDefinition::default()
    };

    for mapped in visible {
        let from_map = column(mapped, facts);
        let from_history = known
            .and_then(|known| Some(&known.columns[known.column_index(&mapped.name)?]))
            .filter(|known| matches_storage_type(known, mapped.stored));
        let agrees = |known: &&ColumnDefinition| match known.kind {
            Kind::Json | Kind::Uuid | Kind::Inet4 | Kind::Inet6 | Kind::Year | Kind::Vector => true,
            kind => {
                known.is_unsigned == from_map.is_unsigned
                    && kind.has_charset() == from_map.kind.has_charset()
            }
        };

        table.columns.push(match from_history.filter(agrees) {
            Some(from_history) => ColumnDefinition {
                is_optional: from_history.is_optional || from_map.is_optional,
                charset: from_map.charset.filter(|name| {
                    from_history.kind.has_charset()
                        || from_history.kind == Kind::Json && !name.starts_with("utf8")
                }),
                name: from_map.name,
                labels: from_map.labels,
                has_exact_labels: true,
                ..from_history.clone()
            },
            None => ColumnDefinition {
                has_exact_labels: true,
                ..from_map
            },
        });
    }

    // The server may also report a unique index on NOT NULL columns as the primary key.
    let key = map
        .primary_key
        .iter()
        .map(|place| map.columns[*place].name.clone())
        .collect::<Vec<_>>();
    table.indexes.extend((!key.is_empty()).then(|| Index {
        name: PRIMARY.to_owned(),
        columns: key,
        is_unique: true,
    }));

    // Prefix and hash indexes are not reported as primary, but snapshots use them as the key.
    if let Some(known) = known {
        table.indexes.extend(
            known
                .indexes
                .iter()
                .filter(|index| index.is_unique && index.name != PRIMARY)
                .cloned(),
        );
    }

    table
}

fn column(mapped: &MapColumn, facts: &ServerInfo) -> ColumnDefinition {
    let charset = mapped.collation.map(|number| {
        facts
            .charsets
            .get(&number)
            .map_or("unknown", String::as_str)
    });
    let is_binary = charset == Some("binary");

    let (kind, type_name, length) = match mapped.stored {
        StorageType::Integer(1) => (Kind::TinyInt, "TINYINT", None),
        StorageType::Integer(2) => (Kind::SmallInt, "SMALLINT", None),
        StorageType::Integer(3) => (Kind::MediumInt, "MEDIUMINT", None),
        StorageType::Integer(4) => (Kind::Int, "INT", None),
        StorageType::Integer(_) => (Kind::BigInt, "BIGINT", None),
        StorageType::Float => (Kind::Float, "FLOAT", None),
        StorageType::Double => (Kind::Double, "DOUBLE", None),
        StorageType::Decimal(precision, _) => (Kind::Decimal, "DECIMAL", Some(precision.into())),
        StorageType::Bit(bits) => (Kind::Bit, "BIT", Some(bits.into())),
        StorageType::Year => (Kind::Year, "YEAR", None),
        StorageType::Date => (Kind::Date, "DATE", None),
        StorageType::Time(digits) => (Kind::Time, "TIME", digits.map(u32::from)),
        StorageType::DateTime(digits) => (Kind::DateTime, "DATETIME", digits.map(u32::from)),
        StorageType::Timestamp(digits) => (Kind::Timestamp, "TIMESTAMP", digits.map(u32::from)),
        StorageType::Char(bytes) if is_binary => (Kind::Binary, "BINARY", Some(bytes.into())),
        StorageType::Char(_) => (Kind::Char, "CHAR", None),
        StorageType::VarChar(_) => (
            Kind::VarChar,
            if is_binary { "VARBINARY" } else { "VARCHAR" },
            None,
        ),
        StorageType::Blob(_) => (Kind::Text, if is_binary { "BLOB" } else { "TEXT" }, None),
        StorageType::Enum(_) => (Kind::Enum, "ENUM", None),
        StorageType::Set(_) => (Kind::Set, "SET", None),
        StorageType::Json(_) => (Kind::Json, "JSON", None),
        StorageType::Geometry(_) if mapped.is_point => (Kind::Point, "POINT", None),
        StorageType::Geometry(_) => (Kind::Geometry, "GEOMETRY", None),
        StorageType::Vector(_) => (Kind::Vector, "VECTOR", None),
    };

    let mut column = ColumnDefinition::new(mapped.name.clone(), kind, type_name);
    column.length = length;
    column.is_optional = mapped.is_optional;
    column.is_unsigned = mapped.is_unsigned && kind != Kind::Year;
    column
        .type_name
        .push_str(if column.is_unsigned { " UNSIGNED" } else { "" });
    if let StorageType::Decimal(_, scale) = mapped.stored {
        column.scale = Some(scale.into());
    }

    if let Some(charset) = charset.filter(|_| kind.has_charset()) {
        column.set_charset(charset);
        column.labels = mapped
            .labels
            .iter()
            .map(|label| {
                Charset::from_name(charset)
                    .unwrap_or(Charset::Utf8)
                    .decode(label)
            })
            .collect();
    }

    column
}

/// Returns whether a column with this definition is stored as `stored` in the binlog.
fn matches_storage_type(column: &ColumnDefinition, stored: StorageType) -> bool {
    let length = column.length.unwrap_or(0);
    match (column.kind, stored) {
        (Kind::Decimal, StorageType::Decimal(precision, scale)) => {
            (length, column.scale) == (precision.into(), Some(scale.into()))
        }
        (Kind::Bit, StorageType::Bit(bits)) => length == u32::from(bits),
        (Kind::Time, StorageType::Time(digits))
        | (Kind::DateTime, StorageType::DateTime(digits))
        | (Kind::Timestamp, StorageType::Timestamp(digits)) => {
            length == u32::from(digits.unwrap_or(0))
        }
        (Kind::TinyInt | Kind::Boolean, StorageType::Integer(1))
        | (Kind::SmallInt, StorageType::Integer(2))
        | (Kind::MediumInt, StorageType::Integer(3))
        | (Kind::Int, StorageType::Integer(4))
        | (Kind::BigInt, StorageType::Integer(8))
        | (Kind::Float | Kind::Real, StorageType::Float)
        | (Kind::Double | Kind::Real, StorageType::Double)
        | (Kind::Year, StorageType::Year)
        | (Kind::Date, StorageType::Date)
        | (
            Kind::Char | Kind::Binary | Kind::Uuid | Kind::Inet4 | Kind::Inet6,
            StorageType::Char(_),
        )
        | (Kind::VarChar | Kind::VarBinary | Kind::Vector, StorageType::VarChar(_))
        | (Kind::Text | Kind::Blob | Kind::Json, StorageType::Blob(_))
        | (Kind::Enum, StorageType::Enum(_))
        | (Kind::Set, StorageType::Set(_))
        | (Kind::Json, StorageType::Json(_))
        | (Kind::Point | Kind::Geometry, StorageType::Geometry(_))
        | (Kind::Vector, StorageType::Vector(_)) => true,
        // The server converts a VARCHAR longer than 65,535 bytes to TEXT.
        (Kind::VarChar | Kind::VarBinary, StorageType::Blob(_)) => length > 16_383,
        _ => false,
    }
}
