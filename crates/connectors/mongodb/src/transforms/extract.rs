//! `ExtractNewDocumentState`, which converts a change event's document to a struct.
//!
//! Source: `ExtractNewDocumentState`, `DefaultDeleteHandlingStrategy`.
//!
//! Differs: headers mark whole documents and name removed fields, so that a sink can clear them. An
//! update is dropped if its document was deleted before the lookup.

use std::collections::HashMap;

use mongodb::bson::{Bson, Document, doc};
use ottla_connect_api::ConfigType::{Boolean, String as Text};
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConnectError, Data, Discrepancy, Header, Origin, Properties,
    Record, Result, Schema, Struct, Transformation, Type, Value, is_envelope,
};
use ottla_connector_capture::{
    DeleteMode, EXTRACT_KEYS, FieldReference, NameAdjustment, RecentSchemas,
};
use ottla_connector_datum::{REMOVED_FIELD, WHOLE_DOCUMENT};

use super::structs::StructConverter;
use super::{collection_of, delegate, document};
use crate::documents::parse;
use crate::headers::{DOCUMENT_GONE, flag};

const REWRITE_WITH_ID_KEY: &str = "delete.tombstone.handling.mode.rewrite-with-id";
const DELIMITER: &str = "flatten.struct.delimiter";
const NAME_ADJUSTMENT_KEY: &str = "field.name.adjustment.mode";

const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "array.encoding",
        Text,
        "Whether an array stays one, or becomes a struct that can mix types.",
    )
    .default("array")
    .one_of(&["array", "document"]),
    ConfigKey::new(
        "flatten.struct",
        Boolean,
        "Moves the fields of subdocuments to the top.",
    )
    .default("false"),
    ConfigKey::new(DELIMITER, Text, "Stands between the parts of their names.").default("_"),
    ConfigKey::new(
        REWRITE_WITH_ID_KEY,
        Boolean,
        "Whether a rewritten delete gets the key's _id.",
    )
    .default("false"),
    ConfigKey::new(
        NAME_ADJUSTMENT_KEY,
        Text,
        "Makes the names of fields fit Avro.",
    )
    .default("none")
    .one_of(NameAdjustment::NAMES),
    ConfigKey::new("route.by.field", Text, "Has no effect in Debezium.")
        .fixed("only ExtractNewRecordState routes by a field"),
];

pub(super) fn config_def() -> ConfigDef {
    ConfigDef::new(EXTRACT_KEYS).with_keys(KEYS)
}

pub(super) struct ExtractNewDocumentState {
    deletes: DeleteMode,
    keeps_tombstones: bool,
    adds_id: bool,
    structs: StructConverter,
    fields: Vec<FieldReference>,
    headers: Vec<FieldReference>,
    /// `Flatten`, and its delimiter.
    flatten: Option<(Box<dyn Transformation>, String)>,
    schemas: RecentSchemas,
    /// Per collection, whether the first id that formats as 24 hex digits was an ObjectId.
    has_object_ids: HashMap<String, bool>,
    discrepancies: Vec<Discrepancy>,
}

impl ExtractNewDocumentState {
    pub(super) fn new(config: &Config) -> Result<ExtractNewDocumentState> {
        let (deletes, keeps_tombstones) = DeleteMode::from_config(config);
        let delimiter = config.string(DELIMITER).to_owned();
        let properties = Properties::from([("delimiter".to_owned(), delimiter.clone())]);
        let flatten = || {
            delegate(
                &ottla_connect_transforms::plugins(),
                "org.apache.kafka.connect.transforms.Flatten$Value",
                &properties,
            )
        };

        Ok(ExtractNewDocumentState {
            deletes,
            keeps_tombstones,
            adds_id: config.boolean(REWRITE_WITH_ID_KEY),
            structs: StructConverter {
                numbers_items: config.string("array.encoding") == "document",
                adjustment: NameAdjustment::from_mode(config.string(NAME_ADJUSTMENT_KEY)),
            },
            fields: FieldReference::parse_list(config, "add.fields"),
            headers: FieldReference::parse_list(config, "add.headers"),
            flatten: if config.boolean("flatten.struct") {
                Some((flatten()?, delimiter))
            } else {
                None
            },
            schemas: RecentSchemas::default(),
            has_object_ids: HashMap::new(),
            discrepancies: Vec::new(),
        })
    }

    /// Returns the document for the output record, or `None` for a null value.
    fn state(
        &mut self,
        event: &Value,
        is_delete: bool,
        id: &Bson,
        table: &str,
    ) -> Result<Option<Document>> {
        let mut state = match document(event.get(if is_delete { "before" } else { "after" }))? {
            _ if is_delete && self.deletes != DeleteMode::Rewrite => return Ok(None),
            Some(whole) => whole,
            None if is_delete => Document::new(),
            None => self.partial(event, id, table)?,
        };
        if self.deletes == DeleteMode::Rewrite {
            state.insert("__deleted", is_delete);
            if self.adds_id {
                state.entry("_id").or_insert_with(|| id.clone());
            }
        }
        Ok(Some(state))
    }

    /// Returns the fields that an update has set, for an event that lacks the whole document.
    fn partial(&mut self, event: &Value, id: &Bson, table: &str) -> Result<Document> {
        let problem = "an update's event lacks the document, so ExtractNewDocumentState has passed \
                       on only the fields that it sets";
        let suggested_fix = "set capture.mode=change_streams_update_full, and see the source's \
                             ledger for documents that were missing";
        self.discrepancies.push(Discrepancy::new(
            "partial-document",
            table,
            problem,
            suggested_fix,
        ));

        let mut updated = document(
            event
                .get("updateDescription")
                .and_then(|update| update.get("updatedFields")),
        )?
        .unwrap_or_default();
        updated.entry("_id").or_insert_with(|| id.clone());
        Ok(match &self.flatten {
            Some((_, delimiter)) => updated
                .into_iter()
                .map(|(path, value)| (path.replace('.', delimiter), value))
                .collect(),
            None => updated,
        })
    }

    /// Returns a header for each field that an update has removed, with its name in the output.
    fn removed_fields(&self, event: &Value) -> Vec<Header> {
        let update = event.get("updateDescription");
        let Some(Value::Array(paths)) = update.and_then(|update| update.get("removedFields"))
        else {
            return Vec::new();
        };
        let delimiter = self
            .flatten
            .as_ref()
            .map_or(".", |(_, delimiter)| delimiter.as_str());
        let header = |path: &str| {
            let parts = path
                .split('.')
                .map(|part| self.structs.adjustment.field(part));
            Header {
                key: REMOVED_FIELD.to_owned(),
                data: Data::new(
                    Schema::shared(Type::String, false),
                    Vec::from_iter(parts).join(delimiter),
                ),
            }
        };
        paths.iter().filter_map(Value::as_str).map(header).collect()
    }

    /// Reports a collection that mixes ObjectIds and hex strings, whose keys can collide.
    fn check_id(&mut self, id: &Bson, table: &str) {
        let is_object_id = match id {
            Bson::ObjectId(_) => true,
            Bson::String(text)
                if text.len() == 24
                    && text
                        .bytes()
                        .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) =>
            {
                false
            }
            _ => return,
        };

        match self.has_object_ids.get(table) {
            None => drop(self.has_object_ids.insert(table.to_owned(), is_object_id)),
            Some(first) if *first == is_object_id => {}
            Some(_) => {
                let problem = "some ids are ObjectIds and others are strings of the same form, so \
                               two documents may share a key and a row";
                let suggested_fix =
                    "give all ids one type, or read the events without the transform";
                self.discrepancies.push(Discrepancy::new(
                    "ambiguous-id",
                    table,
                    problem,
                    suggested_fix,
                ));
            }
        }
    }

    fn key(&mut self, id: Bson, table: &str) -> Result<Data> {
        self.check_id(&id, table);
        // Debezium's key schema is unnamed, so Java prefixes nested struct names with "null".
        let (fields, values) =
            self.structs
                .convert(doc! {"id": id}, "null", table, &mut self.discrepancies)?;
        Ok(self.data(Schema::structure(fields), values))
    }

    /// Converts a document to the output value, and appends the fields of `add.fields`.
    fn value(&mut self, state: Document, event: &Struct, table: &str) -> Result<Data> {
        let name = event
            .schema()
            .name
            .as_deref()
            .and_then(|name| name.strip_suffix(".Envelope"))
            .unwrap_or_default();
        let name = name
            .split('.')
            .map(|part| self.structs.adjustment.schema(part))
            .collect::<Vec<_>>()
            .join(".");
        let (mut fields, mut values) =
            self.structs
                .convert(state, &name, table, &mut self.discrepancies)?;

        for found in self
            .fields
            .iter()
            .filter_map(|reference| reference.find(event.schema()))
        {
            if fields.iter().any(|field| field.name == found.field.name) {
                return Err(ConnectError::data(format!(
                    "a document of {table} has a field {} already: rename it in add.fields",
                    found.field.name
                )));
            }
            values.push(found.value(event.values()));
            fields.push(found.field);
        }

        Ok(self.data(Schema::structure(fields).with_name(name), values))
    }

    fn data(&mut self, schema: Schema, values: Vec<Value>) -> Data {
        let schema = self.schemas.share(schema.into());
        Data::new(schema.clone(), Struct::new(schema, values))
    }
}

fn id_text(key: &Value) -> Option<&str> {
    let is_key = match key {
        Value::Struct(key) => key
            .schema()
            .name
            .as_ref()
            .is_some_and(|name| name.ends_with(".Key")),
        _ => false,
    };
    key.get("id").filter(|_| is_key)?.as_str()
}

impl Transformation for ExtractNewDocumentState {
    fn apply(&mut self, mut record: Record, origin: Option<&Origin>) -> Result<Option<Record>> {
        let event = match (&record.value.value, id_text(&record.key.value)) {
            (Value::Struct(event), Some(_)) if is_envelope(event.schema()) => {
                std::mem::take(&mut record.value).value
            }
            (Value::Struct(event), None) if is_envelope(event.schema()) => {
                return Err(ConnectError::config(
                    "ExtractNewDocumentState needs the key of MongoDB's event with its schema; \
                     check key.converter",
                ));
            }
            (Value::Null, Some(_)) => Value::Null,
            _ => return Ok(Some(record)),
        };

        let id = parse(id_text(&record.key.value).unwrap_or_default())?;
        let table = collection_of(&event, &record.topic);
        // Anything but an envelope is a tombstone by now.
        let Value::Struct(envelope) = &event else {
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
            record.key = self.key(id, &table)?;
            record.value = Data::default();
            return Ok(self.keeps_tombstones.then_some(record));
        };

        let is_delete = event.get("op").and_then(Value::as_str) == Some("d");

        // The delete or tombstone that follows supersedes an update that has no document.
        let is_superseded = record
            .headers
            .iter()
            .any(|header| header.key == DOCUMENT_GONE);
        let drops_deletes = self.deletes == DeleteMode::Drop;
        let passes_deletion = !drops_deletes || self.keeps_tombstones;
        if is_delete && drops_deletes || is_superseded && passes_deletion {
            return Ok(None);
        }

        for found in self
            .headers
            .iter()
            .filter_map(|reference| reference.find(envelope.schema()))
        {
            record.headers.push(Header {
                data: Data::new(found.field.schema.clone(), found.value(envelope.values())),
                key: found.field.name,
            });
        }

        if event.get("after").is_some_and(|after| !after.is_null()) {
            record.headers.push(flag(WHOLE_DOCUMENT));
            record.headers.extend(self.removed_fields(&event));
        }

        if let Some(state) = self.state(&event, is_delete, &id, &table)? {
            record.value = self.value(state, envelope, &table)?;
        }

        record.key = self.key(id, &table)?;
        match &mut self.flatten {
            Some((flatten, _)) => flatten.apply(record, origin),
            None => Ok(Some(record)),
        }
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        std::mem::take(&mut self.discrepancies)
    }
}
