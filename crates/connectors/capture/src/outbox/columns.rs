//! Locates the configured columns of an outbox table, and reads their values.

use ottla_connect_api::{Config, ConnectError, Data, Field, Result, Schema, Struct, Type, Value};

pub(super) const ID: &str = "table.field.event.id";
pub(super) const KEY: &str = "table.field.event.key";
pub(super) const PAYLOAD: &str = "table.field.event.payload";
pub(super) const TIMESTAMP: &str = "table.field.event.timestamp";
pub(super) const VERSION: &str = "table.field.event.schema.version";
pub(super) const ROUTE: &str = "route.by.field";
pub(super) const PLACEMENT: &str = "table.fields.additional.placement";
pub(super) const ON_MISSING_KEY: &str = "table.field.additional.missing";
pub(super) const LEGACY_ON_MISSING_KEY: &str = "table.fields.additional.error.on.missing";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Placement {
    Header,
    Envelope,
    Partition,
}

/// An entry of `table.fields.additional.placement`.
struct AdditionalField {
    column: String,
    placement: Placement,
    alias: String,
}

impl AdditionalField {
    fn parse(entry: &str) -> Result<AdditionalField> {
        let invalid = || {
            ConnectError::config(format!(
                "{PLACEMENT} has {entry}: write COLUMN:header, envelope or partition[:ALIAS]"
            ))
        };
        let parts: Vec<_> = entry.split(':').map(str::trim).collect();
        let (column, placement, alias) = match parts[..] {
            ["", ..] => return Err(invalid()),
            [column, placement] | [column, placement, ""] => (column, placement, column),
            [column, placement, alias] => (column, placement, alias),
            _ => return Err(invalid()),
        };

        let placement = match placement.to_ascii_lowercase().as_str() {
            "header" => Placement::Header,
            "envelope" => Placement::Envelope,
            "partition" => Placement::Partition,
            _ => return Err(invalid()),
        };
        Ok(AdditionalField {
            column: column.to_owned(),
            placement,
            alias: alias.to_owned(),
        })
    }
}

pub(super) struct Layout {
    pub(super) id: usize,
    pub(super) key: Option<usize>,
    pub(super) payload: usize,
    pub(super) route: usize,
    pub(super) timestamp: Option<usize>,
    pub(super) version: Option<usize>,
    pub(super) partition: Option<usize>,
    pub(super) headers: Vec<(usize, String)>,
    /// The fields that follow the payload, if it goes into an envelope.
    pub(super) envelope: Option<Vec<(usize, Field)>>,
}

pub(super) struct Columns {
    config: Config,
    additional: Vec<AdditionalField>,
}

impl Columns {
    pub(super) fn new(config: &Config) -> Result<Columns> {
        let entries = config
            .list(PLACEMENT)
            .iter()
            .filter(|entry| !entry.is_empty());
        let additional = entries
            .map(|entry| AdditionalField::parse(entry))
            .collect::<Result<Vec<_>>>()?;
        let mut names = vec!["payload"];

        for AdditionalField { alias, .. } in additional
            .iter()
            .filter(|field| field.placement == Placement::Envelope)
        {
            if names.contains(&alias.as_str()) {
                return Err(ConnectError::config(format!(
                    "{PLACEMENT} gives the envelope a second field {alias}: choose another alias"
                )));
            }
            names.push(alias);
        }

        Ok(Columns {
            config: config.clone(),
            additional,
        })
    }

    /// A missing column affects every row of the table, so it is not a data error.
    pub(super) fn layout(&self, row: &Schema, table: &str) -> Result<Layout> {
        let config = &self.config;
        let find = |column: &str, key: &str| {
            let advice =
                "choose another column, or exclude the table from EventRouter with a predicate";
            row.index_of(column).ok_or_else(|| {
                ConnectError::config(format!(
                    "{table} has no column {column} for {key}: {advice}"
                ))
            })
        };

        let required = |key: &str| find(config.string(key), key);
        let optional = |key: &str| {
            config
                .optional(key)
                .map(|column| find(column, key))
                .transpose()
        };
        let has_envelope = self
            .additional
            .iter()
            .any(|field| field.placement == Placement::Envelope);

        let mut layout = Layout {
            payload: required(PAYLOAD)?,
            id: required(ID)?,
            key: optional(KEY)?,
            route: required(ROUTE)?,
            timestamp: optional(TIMESTAMP)?,
            version: if has_envelope {
                optional(VERSION)?
            } else {
                None
            },
            partition: None,
            headers: Vec::new(),
            envelope: has_envelope.then(Vec::new),
        };

        let ignores_missing = if config.is_set(ON_MISSING_KEY) {
            config.string(ON_MISSING_KEY) == "ignore"
        } else {
            !config.boolean(LEGACY_ON_MISSING_KEY)
        };

        for AdditionalField {
            column,
            placement,
            alias,
        } in self
            .additional
            .iter()
            .filter(|field| !ignores_missing || row.index_of(&field.column).is_some())
        {
            let place = find(column, PLACEMENT)?;
            match placement {
                Placement::Header => layout.headers.push((place, alias.clone())),
                Placement::Partition => layout.partition = Some(place),
                Placement::Envelope => {
                    layout
                        .envelope
                        .get_or_insert_default()
                        .push((place, Field::new(alias, row.fields()[place].schema.clone())));
                }
            }
        }

        layout.check_types(row, table).map(|()| layout)
    }
}

impl Layout {
    fn check_types(&self, row: &Schema, table: &str) -> Result<()> {
        let check =
            |place: Option<usize>, key: &str, wanted: &str, fits: fn(&Schema) -> bool| match place
                .map(|index| &row.fields()[index])
            {
                Some(field) if !fits(&field.schema) => Err(ConnectError::config(format!(
                    "{table}.{} is not {wanted}: name another column in {key}",
                    field.name
                ))),
                _ => Ok(()),
            };
        check(Some(self.route), ROUTE, "text", |schema| {
            schema.ty == Type::String
        })?;
        check(self.timestamp, TIMESTAMP, "a timestamp", |schema| {
            TimestampUnit::from_schema(schema).is_some()
        })?;
        check(self.version, VERSION, "an integer", is_integer)?;
        check(self.partition, PLACEMENT, "an integer", is_integer)
    }
}

fn is_integer(schema: &Schema) -> bool {
    matches!(
        schema.ty,
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64
    ) && schema.logical().is_none()
}

enum TimestampUnit {
    PerMilli(i64),
    Text,
}

impl TimestampUnit {
    fn from_schema(schema: &Schema) -> Option<TimestampUnit> {
        match schema.name.as_deref()? {
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => {
                Some(TimestampUnit::PerMilli(1))
            }
            "io.debezium.time.MicroTimestamp" => Some(TimestampUnit::PerMilli(1_000)),
            "io.debezium.time.NanoTimestamp" => Some(TimestampUnit::PerMilli(1_000_000)),
            "io.debezium.time.ZonedTimestamp" | "io.debezium.time.IsoTimestamp" => {
                Some(TimestampUnit::Text)
            }
            _ => None,
        }
    }
}

/// An outbox row, with its table name for error messages.
pub(super) struct Row<'a> {
    pub(super) fields: &'a Struct,
    pub(super) table: &'a str,
}

impl Row<'_> {
    pub(super) fn name(&self, place: usize) -> &str {
        &self.fields.schema().fields()[place].name
    }

    /// For a null, drops the column's default, which a converter would otherwise write.
    pub(super) fn data(&self, place: usize) -> Data {
        let schema = &self.fields.schema().fields()[place].schema;
        let value = self.fields.values()[place].clone();
        if value.is_null() && schema.default.is_some() {
            let mut schema = Schema::clone(schema);
            schema.default = None;
            return Data::new(schema, value);
        }
        Data::new(schema.clone(), value)
    }

    pub(super) fn route(&self, place: usize) -> Result<&str> {
        self.fields.values()[place]
            .as_str()
            .ok_or_else(|| self.column_error(place, "is null, so the row has no topic"))
    }

    /// Reads an integer column, such as the partition or the schema version.
    pub(super) fn number(&self, place: Option<usize>) -> Result<Option<i32>> {
        let Some((place, number)) =
            place.and_then(|place| Some((place, self.fields.values()[place].as_i64()?)))
        else {
            return Ok(None);
        };
        let number = i32::try_from(number).ok().filter(|number| *number >= 0);
        number
            .map(Some)
            .ok_or_else(|| self.column_error(place, "is not between 0 and 2147483647"))
    }

    /// Returns the timestamp in the column at `place`, or `None` if it is absent or null.
    pub(super) fn millis(&self, place: Option<usize>) -> Result<Option<i64>> {
        let Some(place) = place else { return Ok(None) };
        let millis = match (
            &self.fields.values()[place],
            TimestampUnit::from_schema(&self.fields.schema().fields()[place].schema),
        ) {
            (Value::Null, _) => return Ok(None),
            (
                Value::Int64(count) | Value::Timestamp(count),
                Some(TimestampUnit::PerMilli(units)),
            ) => Some(count.div_euclid(units)),
            (Value::String(text), Some(TimestampUnit::Text)) => text
                .parse::<jiff::Timestamp>()
                .ok()
                .map(jiff::Timestamp::as_millisecond),
            _ => None,
        };

        millis
            .filter(|millis| *millis >= 0)
            .map(Some)
            .ok_or_else(|| {
                self.column_error(place, "is not a valid record timestamp (1970 or later)")
            })
    }

    fn column_error(&self, place: usize, problem: &str) -> ConnectError {
        ConnectError::data(format!("{}.{} {problem}", self.table, self.name(place)))
    }
}
