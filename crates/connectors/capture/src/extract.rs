//! `ExtractNewRecordState`, which unwraps a change event into a plain row.
//!
//! Source: `ExtractNewRecordState`, `DefaultDeleteHandlingStrategy`.
//!
//! Differs: Debezium's two removed delete-handling keys still work, unless the new one is set.

use ottla_connect_api::ConfigType::{Boolean, List, String as Text};
use ottla_connect_api::{
    Config, ConfigKey, ConnectError, Data, Discrepancy, Field, Header, Origin, Record, Result,
    Schema, SchemaRef, Struct, Transformation, Type, Value, is_envelope, table_or_topic_name,
};
use ottla_connect_converters::schema_cache::SchemaCache;

const DELETE_MODE_KEY: &str = "delete.tombstone.handling.mode";
const DROP_FIELDS_HINT: &str = "drop fields with ReplaceField";

pub const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        DELETE_MODE_KEY,
        Text,
        "What becomes of a delete and of its tombstone.",
    )
    .default("tombstone")
    .one_of(&[
        "drop",
        "tombstone",
        "rewrite",
        "rewrite-with-tombstone",
        "delete-to-tombstone",
    ]),
    ConfigKey::new("delete.handling.mode", Text, "The older key for deletes.")
        .default("drop")
        .one_of(&["drop", "rewrite", "none"]),
    ConfigKey::new("drop.tombstones", Boolean, "The older key for tombstones.").default("true"),
    ConfigKey::new(
        "add.fields",
        List,
        "Fields of the event to add to the row, such as op, table or source.lsn:position.",
    ),
    ConfigKey::new(
        "add.fields.prefix",
        Text,
        "Begins the names of those fields.",
    )
    .default("__"),
    ConfigKey::new(
        "add.headers",
        List,
        "Fields of the event to add as headers.",
    ),
    ConfigKey::new(
        "add.headers.prefix",
        Text,
        "Begins the names of those headers.",
    )
    .default("__"),
    ConfigKey::new(
        "route.by.field",
        Text,
        "A column whose value is the record's topic.",
    ),
    ConfigKey::new(
        "replace.null.with.default",
        Boolean,
        "Whether rewriting gives a null its field's default.",
    )
    .default("true"),
    ConfigKey::new(
        "drop.fields.header.name",
        Text,
        "A header that lists fields to drop.",
    )
    .fixed(DROP_FIELDS_HINT),
    ConfigKey::new(
        "drop.fields.from.key",
        Boolean,
        "Drops them from the key too.",
    )
    .default("false")
    .fixed(DROP_FIELDS_HINT),
    ConfigKey::new(
        "drop.fields.keep.schema.compatible",
        Boolean,
        "Drops only optional ones.",
    )
    .default("true")
    .fixed(DROP_FIELDS_HINT),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DeleteMode {
    Drop,
    /// A delete becomes a null value with the row's schema.
    Null,
    Tombstone,
    /// The value is the old row, and every row gets a `__deleted` flag.
    Rewrite,
}

impl DeleteMode {
    /// Returns the delete handling mode, and whether tombstones are kept.
    pub fn from_config(config: &Config) -> (DeleteMode, bool) {
        let uses_legacy_keys = !config.is_set(DELETE_MODE_KEY)
            && (config.is_set("delete.handling.mode") || config.is_set("drop.tombstones"));
        let mode = config.string(if uses_legacy_keys {
            "delete.handling.mode"
        } else {
            DELETE_MODE_KEY
        });
        let deletes = match mode {
            "drop" => DeleteMode::Drop,
            "tombstone" | "none" => DeleteMode::Null,
            "delete-to-tombstone" => DeleteMode::Tombstone,
            _ => DeleteMode::Rewrite,
        };

        (
            deletes,
            if uses_legacy_keys {
                !config.boolean("drop.tombstones")
            } else {
                mode == "rewrite-with-tombstone"
            },
        )
    }
}

/// An entry of `add.fields` or `add.headers`.
pub struct FieldReference {
    block: Option<String>,
    pub field: String,
    pub name: String,
}

impl FieldReference {
    /// Parses a list of `[BLOCK.]FIELD[:NAME]` entries. A missing block is inferred from the field.
    pub fn parse_list(config: &Config, key: &str) -> Vec<FieldReference> {
        let prefix = config.string(&format!("{key}.prefix"));
        let parse = |entry: &String| {
            let (path, name) = entry
                .split_once(':')
                .map_or((entry.as_str(), entry.replace('.', "_")), |(path, name)| {
                    (path, name.to_owned())
                });

            let (block, field) = match path.split_once('.') {
                Some((block, field)) => (Some(block), field),
                None if ["op", "ts_ms", "ts_us", "ts_ns"].contains(&path) => (None, path),
                None if ["id", "total_order", "data_collection_order"].contains(&path) => {
                    (Some("transaction"), path)
                }
                None => (Some("source"), path),
            };

            FieldReference {
                block: block.map(str::to_owned),
                field: field.to_owned(),
                name: format!("{prefix}{name}"),
            }
        };

        config
            .list(key)
            .iter()
            .filter(|entry| !entry.is_empty())
            .map(parse)
            .collect()
    }

    /// Locates the field in its block, or else at the envelope's top level. Its schema is made
    /// optional.
    pub fn find(&self, envelope: &Schema) -> Option<EnvelopeField> {
        let inner = self.block.as_ref().and_then(|block| {
            let outer = envelope.index_of(block)?;
            Some((
                outer,
                Some(envelope.fields()[outer].schema.index_of(&self.field)?),
            ))
        });
        let (outer, inner) = inner.or_else(|| Some((envelope.index_of(&self.field)?, None)))?;
        let schema = &envelope.fields()[outer].schema;
        let mut schema =
            Schema::clone(inner.map_or(schema, |inner| &schema.fields()[inner].schema));
        schema.optional = true;
        schema.default = None;
        Some(EnvelopeField {
            outer,
            inner,
            field: Field::new(&self.name, schema),
        })
    }
}

pub struct EnvelopeField {
    outer: usize,
    inner: Option<usize>,
    pub field: Field,
}

impl EnvelopeField {
    pub fn value(&self, envelope: &[Value]) -> Value {
        match (self.inner, &envelope[self.outer]) {
            (None, value) => value.clone(),
            (Some(inner), Value::Struct(block)) => {
                block.values().get(inner).cloned().unwrap_or_default()
            }
            _ => Value::Null,
        }
    }
}

/// The field indexes and output schema derived from an envelope schema.
struct EnvelopeLayout {
    before: usize,
    after: usize,
    row: SchemaRef,
    fields: Vec<EnvelopeField>,
    headers: Vec<EnvelopeField>,
}

pub(crate) struct ExtractNewRecordState {
    deletes: DeleteMode,
    keeps_tombstones: bool,
    replaces_nulls: bool,
    fields: Vec<FieldReference>,
    headers: Vec<FieldReference>,
    route: Option<String>,
    layouts: SchemaCache<EnvelopeLayout>,
    discrepancies: Vec<Discrepancy>,
}

impl ExtractNewRecordState {
    pub(crate) fn new(config: &Config) -> ExtractNewRecordState {
        let (deletes, keeps_tombstones) = DeleteMode::from_config(config);
        ExtractNewRecordState {
            deletes,
            keeps_tombstones,
            replaces_nulls: deletes == DeleteMode::Rewrite
                && config.boolean("replace.null.with.default"),
            fields: FieldReference::parse_list(config, "add.fields"),
            headers: FieldReference::parse_list(config, "add.headers"),
            route: config.optional("route.by.field").map(str::to_owned),
            layouts: SchemaCache::default(),
            discrepancies: Vec::new(),
        }
    }
}

/// Locates the rows and the added fields in an envelope schema, and builds the output schema.
fn layout(
    envelope: &Schema,
    deletes: DeleteMode,
    fields: &[FieldReference],
    headers: &[FieldReference],
) -> Result<EnvelopeLayout> {
    let place = |name| {
        envelope
            .index_of(name)
            .ok_or_else(|| ConnectError::data(format!("the change event has no field {name}")))
    };
    let find = |references: &[FieldReference]| {
        references
            .iter()
            .filter_map(|reference| reference.find(envelope))
            .collect::<Vec<_>>()
    };
    let before = place("before")?;
    let after = place("after")?;
    let fields = find(fields);

    let mut row = Schema::clone(&envelope.fields()[after].schema).with_optional(false);
    let mut all = row.fields().to_vec();
    if all != envelope.fields()[before].schema.fields() {
        return Err(ConnectError::data(
            "before and after of the change event have different fields",
        ));
    }

    let deleted = (deletes == DeleteMode::Rewrite)
        .then(|| Field::new("__deleted", Schema::shared(Type::String, true)));
    for added in deleted
        .into_iter()
        .chain(fields.iter().map(|found| found.field.clone()))
    {
        if all.iter().any(|field| field.name == added.name) {
            return Err(ConnectError::config(format!(
                "the row has a field {} already: rename it in add.fields",
                added.name
            )));
        }
        all.push(added);
    }

    row.ty = Type::Struct(all);
    Ok(EnvelopeLayout {
        before,
        after,
        row: row.into(),
        fields,
        headers: find(headers),
    })
}

impl Transformation for ExtractNewRecordState {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        let (schema, mut envelope) = match std::mem::take(&mut record.value.value) {
            Value::Struct(event) if is_envelope(event.schema()) => {
                (event.schema().clone(), event.into_values())
            }
            Value::Null => {
                let delete = |reference: &FieldReference| Header {
                    key: reference.name.clone(),
                    data: Data::new(Schema::shared(Type::String, false), "d"),
                };
                record.headers.extend(
                    self.headers
                        .iter()
                        .filter(|reference| reference.field == "op")
                        .map(delete),
                );
                return Ok(self.keeps_tombstones.then_some(record));
            }
            other => {
                record.value.value = other;
                return Ok(Some(record));
            }
        };

        let layout = self.layouts.get(&schema, || {
            layout(&schema, self.deletes, &self.fields, &self.headers)
        })?;
        let header = |reference: &EnvelopeField| Header {
            key: reference.field.name.clone(),
            data: Data::new(reference.field.schema.clone(), reference.value(&envelope)),
        };
        record.headers.extend(layout.headers.iter().map(header));

        let added: Vec<Value> = layout
            .fields
            .iter()
            .map(|found| found.value(&envelope))
            .collect();

        let is_delete = envelope[layout.after].is_null();
        let row_index = if is_delete {
            layout.before
        } else {
            layout.after
        };
        let Value::Struct(row) = std::mem::take(&mut envelope[row_index]) else {
            // A truncate has neither row. A delete without its old row still has its key.
            let op = schema
                .index_of("op")
                .and_then(|place| envelope[place].as_str());
            record.value = match self.deletes {
                _ if op == Some("t") => {
                    let table = table_or_topic_name(
                        &Struct::new(schema.clone(), envelope.clone()).into(),
                        &record.topic,
                    );
                    let problem = "ExtractNewRecordState has dropped a truncate, so the copy keeps \
                                   the rows before it";
                    let suggested_fix = "delete them there, or use \
                                         io.debezium.connector.jdbc.JdbcSinkConnector with \
                                         truncate.enabled=true";
                    self.discrepancies.push(Discrepancy::new(
                        "dropped-truncate",
                        table,
                        problem,
                        suggested_fix,
                    ));
                    return Ok(None);
                }
                _ if op != Some("d") => return Ok(None),
                DeleteMode::Drop => return Ok(None),
                DeleteMode::Null => {
                    Data::new(schema.fields()[layout.after].schema.clone(), Value::Null)
                }
                DeleteMode::Tombstone | DeleteMode::Rewrite => Data::default(),
            };

            return Ok(Some(record));
        };

        if let Some(column) = &self.route {
            match row.get(column) {
                Some(Value::String(topic)) if !topic.trim().is_empty() => {
                    record.topic = topic.as_str().into()
                }
                Some(Value::String(_) | Value::Null) => {}
                _ => {
                    return Err(ConnectError::config(format!(
                        "the rows of {} have no text column {column} for route.by.field",
                        record.topic
                    )));
                }
            }
        }

        record.value = match self.deletes {
            DeleteMode::Drop if is_delete => return Ok(None),
            DeleteMode::Tombstone if is_delete => Data::default(),
            DeleteMode::Null if is_delete => Data::new(row.schema().clone(), Value::Null),
            deletes => {
                let mut values = row.into_values();
                for (value, field) in values
                    .iter_mut()
                    .zip(layout.row.fields())
                    .filter(|(value, _)| self.replaces_nulls && value.is_null())
                {
                    *value = field.schema.default.clone().unwrap_or_default();
                }

                // `__deleted` comes before the fields of `add.fields`, as in `layout`.
                values.extend(
                    (deletes == DeleteMode::Rewrite)
                        .then(|| is_delete.to_string().into())
                        .into_iter()
                        .chain(added),
                );
                Data::new(layout.row.clone(), Struct::new(layout.row.clone(), values))
            }
        };

        Ok(Some(record))
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        std::mem::take(&mut self.discrepancies)
    }
}
