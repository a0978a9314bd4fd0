//! Extracts the row and primary key fields from a sink record.
//!
//! Source: `FieldsMetadata`.
//!
//! Differs: Java requires a schema. Here a schemaless object can be written to an existing table.

use std::borrow::Cow;
use std::sync::LazyLock;

use ottla_connect_api::{ConnectError, Origin, Record, Result, Schema, SinkRecord, Type, Value};
use ottla_connector_datum::{REMOVED_FIELD, WHOLE_DOCUMENT};
use ottla_data::java_text::exact_text;

use super::config::{Flavor, Operation, PkMode, Settings};
use super::event::{Event, Kind};
use crate::driver::Table;

/// The events of a trigger, as bits of PostgreSQL's `tgtype`.
pub(super) const ON_INSERT: u8 = 4;
pub(super) const ON_DELETE: u8 = 8;
pub(super) const ON_UPDATE: u8 = 16;

/// The schema parameter in which `column.propagate.source.type` keeps the original name.
const COLUMN_NAME: &str = "__debezium.source.column.name";

pub(super) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) schema: Option<&'a Schema>,
    pub(super) value: Cow<'a, Value>,
    /// Whether the value was null and has been replaced by the schema's default.
    pub(super) was_null: bool,
}

impl<'a> Entry<'a> {
    pub(super) fn new(name: &'a str, schema: Option<&'a Schema>, value: &'a Value) -> Entry<'a> {
        Entry {
            name,
            schema,
            value: Cow::Borrowed(value),
            was_null: false,
        }
    }
}

pub(super) struct Change<'a> {
    pub(super) operation: Operation,
    /// The fields of the primary key come first.
    pub(super) entries: Vec<Entry<'a>>,
    pub(super) key_count: usize,
    pub(super) is_captured: bool,
    /// Also true for CDC rows that only their headers identify, such as those without a schema.
    pub(super) is_from_cdc: bool,
    /// Whether the source's log lacks the rows that a cascade changes.
    pub(super) is_from_mysql: bool,
    /// The events whose triggers the change may fire.
    pub(super) events: u8,
    /// Whether the row is a whole document, so that columns without a field must be cleared.
    pub(super) is_whole: bool,
    /// The fields that this update has removed from the document, if its event names them.
    pub(super) removed: Vec<&'a str>,
    /// Whether the document's own `id` field is shadowed by the key's `id` column.
    pub(super) hides_id: bool,
    pub(super) origin: &'a Origin,
}

impl<'a> Change<'a> {
    pub(super) fn from_record(
        sunk: &'a SinkRecord,
        event: &Event<'a>,
        settings: &'a Settings,
    ) -> Result<Change<'a>> {
        let header_values = |key: &'static str| {
            let named = sunk
                .record
                .headers
                .iter()
                .filter(move |header| header.key == key);
            named.map(|header| &header.data.value)
        };
        let is_whole = header_values(WHOLE_DOCUMENT).next().is_some();
        let connector = event.source.and_then(|source| source.get("connector"));
        let is_from_mysql = header_values("__debezium.context.connectorName")
            .chain(connector)
            .any(|name| matches!(name.as_str(), Some("mysql" | "mariadb")));
        let trigger_events = match event.kind {
            Kind::Row if event.source.is_some() => ON_INSERT,
            Kind::Row => ON_INSERT | ON_UPDATE,
            Kind::Update if settings.operation == Operation::Insert => ON_INSERT,
            Kind::Update => ON_UPDATE,
            _ => ON_DELETE,
        };

        let is_from_cdc = event.is_captured
            || sunk
                .record
                .headers
                .iter()
                .any(|header| header.key.starts_with("__debezium."));

        let change = |operation, entries, key_count| {
            Ok(Change {
                operation,
                entries,
                key_count,
                is_captured: event.is_captured,
                is_from_cdc,
                is_from_mysql,
                events: trigger_events,
                is_whole,
                removed: header_values(REMOVED_FIELD)
                    .filter_map(Value::as_str)
                    .collect(),
                hides_id: false,
                origin: &sunk.origin,
            })
        };

        if event.kind == Kind::Truncate {
            return change(Operation::Truncate, Vec::new(), 0);
        } else if event.kind == Kind::Tombstone && !settings.deletes {
            return Err(ConnectError::data(
                "the record has no value; set delete.enabled=true, or drop tombstones with the \
                 Filter transform",
            ));
        }

        let record = &sunk.record;
        let row = KeyOrValue {
            name: "value",
            value: event.row,
            schema: event.schema,
        };

        let mut entries = match settings.pk_mode {
            PkMode::None => Vec::new(),
            PkMode::Kafka => kafka_coordinates(sunk, settings),
            PkMode::RecordKey => KeyOrValue {
                name: "key",
                value: &record.key.value,
                schema: record.key.schema.as_deref(),
            }
            .key(record, settings)?,
            PkMode::RecordValue => row.key(record, settings)?,
            PkMode::RecordHeader => headers(record, settings)?,
        };

        if let Some(entry) = entries.iter().find(|entry| entry.value.is_null()) {
            return Err(ConnectError::data(format!(
                "the field {} of the primary key is null",
                entry.name
            )));
        }

        let key_count = entries.len();
        if matches!(event.kind, Kind::Delete | Kind::Tombstone) {
            return change(Operation::Delete, entries, key_count);
        }

        let fields =
            match (row.fields(settings)?, &settings.string_column) {
                (Some(fields), _) => fields,
                (None, Some(column)) if row.schema.is_some() && row.value.as_str().is_some() => {
                    vec![Entry::new(column, row.schema, row.value)]
                }
                (None, _) => return Err(row.shape_error(
                    "the value has no fields; check value.converter, or wrap it with HoistField",
                )),
            };

        let hides_id = is_whole
            && settings.fields.includes(&record.topic, "id")
            && have_different_ids(&entries, &fields);

        for mut field in fields {
            if settings.fields.includes(&record.topic, field.name)
                && !entries[..key_count]
                    .iter()
                    .any(|key| key.name == field.name)
            {
                let named = field
                    .schema
                    .filter(|_| settings.original == Flavor::Debezium)
                    .and_then(|schema| schema.parameters.get(COLUMN_NAME));
                field.name = named.map_or(field.name, String::as_str);
                entries.push(field);
            }
        }

        if entries.is_empty() {
            return Err(row.shape_error(&format!(
                "the value has no field to write; check {}",
                settings.words.field_list
            )));
        }

        Ok(Change {
            hides_id,
            ..change(settings.operation, entries, key_count)?
        })
    }

    /// Returns whether this is a CDC row with a value for every column that can be written.
    pub(super) fn has_all_columns(&self, table: &Table, settings: &Settings) -> bool {
        let is_given = |name: &str| {
            self.entries.iter().any(|entry| {
                entry.name.eq_ignore_ascii_case(name) && !settings.placeholder.matches(&entry.value)
            })
        };
        self.is_from_cdc
            && table
                .columns
                .iter()
                .all(|column| column.is_computed || is_given(&column.name))
    }
}

/// Detects a clash between a document's `id` field and `ExtractNewDocumentState`'s key field `id`.
fn have_different_ids(keys: &[Entry], fields: &[Entry]) -> bool {
    fn id_of(entries: &[Entry]) -> Option<String> {
        entries
            .iter()
            .find(|entry| entry.name == "id" && !entry.value.is_null())
            .map(|entry| exact_text(&entry.value))
    }
    id_of(keys)
        .zip(id_of(fields))
        .is_some_and(|(key, own)| key != own)
}

struct KeyOrValue<'a> {
    name: &'static str,
    value: &'a Value,
    schema: Option<&'a Schema>,
}

impl<'a> KeyOrValue<'a> {
    /// With a schema, later records would fail too, so the error must not be skippable.
    fn shape_error(&self, message: &str) -> ConnectError {
        if self.schema.is_some() {
            ConnectError::failed(message)
        } else {
            ConnectError::data(message)
        }
    }

    /// Returns the fields of a struct or the entries of a map. Other values have none.
    fn fields(&self, settings: &Settings) -> Result<Option<Vec<Entry<'a>>>> {
        match self.value {
            Value::Struct(fields) => {
                let entries =
                    fields
                        .schema()
                        .fields()
                        .iter()
                        .zip(fields.values())
                        .map(|(field, value)| {
                            let default = field.schema.default.as_ref().filter(|default| {
                                settings.uses_defaults && value.is_null() && !default.is_null()
                            });
                            Entry {
                                was_null: default.is_some(),
                                ..Entry::new(
                                    &field.name,
                                    Some(&field.schema),
                                    default.unwrap_or(value),
                                )
                            }
                        });

                Ok(Some(entries.collect()))
            }
            Value::Map(pairs) => {
                let entry = |(name, value): &'a (Value, Value)| match name.as_str() {
                    Some(name) => Ok(Entry::new(name, None, value)),
                    None => Err(self.shape_error(
                        "the keys of the map are not strings, so they name no columns",
                    )),
                };
                pairs.iter().map(entry).collect::<Result<_>>().map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the primary key fields in this key or value.
    fn key(&self, record: &Record, settings: &'a Settings) -> Result<Vec<Entry<'a>>> {
        let part = self.name;
        let pk_mode = settings.words.pk_mode;
        let pk_fields = settings.words.pk_fields;

        if self.value.is_null() {
            return Err(ConnectError::data(format!(
                "the record has no {part}, which {pk_mode}=record_{part} needs"
            )));
        }

        let Some(mut fields) = self.fields(settings)? else {
            return match (&settings.pk_fields[..], settings.pk_mode) {
                ([name], PkMode::RecordKey) => Ok(vec![Entry::new(name, self.schema, self.value)]),
                (_, PkMode::RecordKey) => Err(ConnectError::config(format!(
                    "the key is a single value, so {pk_fields} must name exactly one column"
                ))),
                _ => Err(self.shape_error(&format!(
                    "the value has no fields, which {pk_mode}=record_value needs; check \
                     value.converter"
                ))),
            };
        };

        if fields.is_empty() {
            return Err(self.shape_error(&format!(
                "the {part} is empty, so the row has no primary key"
            )));
        }

        if !settings.pk_fields.is_empty() {
            return select_key_fields(fields, settings).map_err(|name| {
                self.shape_error(&format!(
                    "the {part} has no field {name}, which {pk_fields} names"
                ))
            });
        }

        if settings.original == Flavor::Debezium {
            let is_wanted = |field: &Entry| settings.fields.includes(&record.topic, field.name);
            let list = settings.words.field_list;

            // Debezium would drop the field from the key, and so merge distinct rows.
            if let Some(field) = fields
                .iter()
                .find(|field| !is_wanted(field))
                .filter(|_| settings.pk_mode == PkMode::RecordKey)
            {
                return Err(self.shape_error(&format!(
                    "{list} leaves out {} of the key; name the key's columns in {pk_fields}",
                    field.name
                )));
            }
            fields.retain(is_wanted);
        }

        Ok(fields)
    }
}

/// Selects the configured key fields. The error is the name of a missing one.
fn select_key_fields<'a>(
    mut fields: Vec<Entry<'a>>,
    settings: &'a Settings,
) -> Result<Vec<Entry<'a>>, &'a str> {
    let take = |name: &'a String| match fields.iter().position(|field| field.name == name) {
        Some(index) => Ok(fields.swap_remove(index)),
        None => Err(name.as_str()),
    };
    settings.pk_fields.iter().map(take).collect()
}

/// Returns the primary key fields for `primary.key.mode=record_header`.
fn headers<'a>(record: &'a Record, settings: &'a Settings) -> Result<Vec<Entry<'a>>> {
    let user_headers = record
        .headers
        .iter()
        .filter(|header| header.key != WHOLE_DOCUMENT && header.key != REMOVED_FIELD);
    let all: Vec<Entry> = user_headers
        .map(|header| {
            Entry::new(
                &header.key,
                header.data.schema.as_deref(),
                &header.data.value,
            )
        })
        .collect();

    if all.is_empty() {
        Err(ConnectError::data(
            "the record has no headers, which primary.key.mode=record_header needs",
        ))
    } else if settings.pk_fields.is_empty() {
        Ok(all)
    } else {
        select_key_fields(all, settings).map_err(|name| {
            ConnectError::data(format!(
                "the record has no header {name}, which primary.key.fields names"
            ))
        })
    }
}

/// Uses the original topic, partition and offset, which stay unique if topics are merged.
fn kafka_coordinates<'a>(record: &SinkRecord, settings: &'a Settings) -> Vec<Entry<'a>> {
    static SCHEMAS: LazyLock<[Schema; 3]> =
        LazyLock::new(|| [Type::String, Type::Int32, Type::Int64].map(Schema::new));
    let origin = &record.origin;
    let values = [
        Value::String(origin.partition.topic.to_string()),
        origin.partition.partition.into(),
        origin.offset.into(),
    ];
    let entries = settings.pk_fields.iter().zip(&*SCHEMAS).zip(values);
    entries
        .map(|((name, schema), value)| Entry {
            name,
            schema: Some(schema),
            value: Cow::Owned(value),
            was_null: false,
        })
        .collect()
}
