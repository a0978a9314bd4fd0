//! Converts a record to its action and document lines in a bulk request.

use std::sync::Arc;

use ottla_connect_api::{ConnectError, Data, Origin, Record, Result, SinkRecord, Value};
use ottla_connector_kit::bad_records::{null_value_error, shape_error};

use crate::document::check_shape;
use crate::settings::{IdStrategy, Settings};

/// A longer id would fail the whole request.
const MAX_ID_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Index,
    /// Adds a document to a data stream.
    Create,
    Update,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    None,
    /// The write succeeds unless the document has a higher version.
    Offset(i64),
    /// The write succeeds only if the document has a lower version.
    Header(i64),
}

/// The index and the id of a document.
pub(crate) type DocumentKey = (Arc<str>, String);

#[derive(Clone)]
pub(crate) struct Operation {
    pub(crate) action: Action,
    /// The id is empty if the server chooses it.
    pub(crate) address: DocumentKey,
    pub(crate) id_strategy: IdStrategy,
    pub(crate) version: Version,
    pub(crate) document: Vec<u8>,
    /// In an upsert, the JSON pointers of the columns whose type is JSON.
    pub(crate) json_columns: Vec<String>,
    pub(crate) origin: Origin,
    pub(crate) timestamp: Option<i64>,
    /// The record's index in its `put`.
    pub(crate) place: usize,
}

impl Operation {
    /// Returns `None` for a record that needs no operation. The caller adds the document.
    pub(crate) fn new(
        settings: &Settings,
        index: Arc<str>,
        given: &SinkRecord,
        place: usize,
    ) -> Result<Option<Operation>> {
        let SinkRecord { record, origin } = given;
        let ids = settings.id_strategy(&record.topic);
        let action = match (&record.value.value, settings.on_null.as_str()) {
            (Value::Null, "fail") => return Err(null_value_error("ignore or delete")),
            (Value::Null, "delete") if ids == IdStrategy::Key && !record.key.value.is_null() => {
                Action::Delete
            }
            (Value::Null, _) => return Ok(None),
            _ if settings.is_stream => Action::Create,
            _ if settings.upserts => Action::Update,
            _ => Action::Index,
        };

        let id = match ids {
            IdStrategy::Key => id_of_key(&record.key)?,
            IdStrategy::Position => id_of_position(origin),
            IdStrategy::ByServer => String::new(),
        };
        let version = match &settings.version_header {
            _ if ids != IdStrategy::Key || settings.upserts || settings.is_stream => Version::None,
            Some(header) => Version::Header(version_from_header(record, header)?),
            None => Version::Offset(origin.offset),
        };
        if action != Action::Delete {
            check_shape(settings, record)?;
        }

        Ok(Some(Operation {
            action,
            address: (index, id),
            id_strategy: ids,
            version,
            document: Vec::new(),
            json_columns: Vec::new(),
            origin: origin.clone(),
            timestamp: record.timestamp,
            place,
        }))
    }

    /// Returns the operation for a data stream in which another event has the configured id.
    pub(crate) fn with_fallback_id(&self) -> Operation {
        let mut operation = self.clone();
        let timestamp = self.timestamp.unwrap_or(-1);
        operation.address.1 = format!("{}+{timestamp}", id_of_position(&self.origin));
        operation
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let string = |out: &mut Vec<u8>, before: &str, text: &str| {
            out.extend_from_slice(before.as_bytes());
            serde_json::to_writer(out, text).expect("a vector takes any write");
        };

        let (opening, before, after) = match self.action {
            Action::Index => (r#"{"index":{"_index":"#, "}}\n", "\n"),
            Action::Create => (r#"{"create":{"_index":"#, "}}\n", "\n"),
            Action::Update => (
                r#"{"update":{"_index":"#,
                ",\"retry_on_conflict\":3}}\n{\"doc_as_upsert\":true,\"doc\":",
                "}\n",
            ),
            Action::Delete => (r#"{"delete":{"_index":"#, "}}\n", ""),
        };
        let (index, id) = &self.address;
        string(out, opening, index);
        if !id.is_empty() {
            string(out, r#","_id":"#, id);
        }

        match self.version {
            Version::None => {}
            Version::Offset(number) => {
                out.extend(format!(r#","version":{number},"version_type":"external_gte""#).bytes())
            }
            Version::Header(number) => {
                out.extend(format!(r#","version":{number},"version_type":"external""#).bytes())
            }
        }

        for part in [before.as_bytes(), &self.document, after.as_bytes()] {
            out.extend_from_slice(part);
        }
    }
}

/// Uses the original topic, because topics merged by a transform would have colliding offsets.
fn id_of_position(origin: &Origin) -> String {
    format!(
        "{}+{}+{}",
        origin.partition.topic, origin.partition.partition, origin.offset
    )
}

fn id_of_key(data: &Data) -> Result<String> {
    let bad_value = |what: &str| {
        Err(ConnectError::data(format!(
            "the key is the document's id, but it {what}"
        )))
    };
    let bad_shape = |what: &str| {
        Err(shape_error(
            data,
            format!("the key is the document's id, but it {what}"),
        ))
    };
    let key = &data.value;

    match key {
        Value::Null => bad_value("is null; set key.ignore=true, or make a key with ValueToKey"),
        Value::String(text) if text.is_empty() => bad_value("is empty"),
        Value::String(text) if text.len() > MAX_ID_BYTES => {
            bad_value(&format!("is longer than {MAX_ID_BYTES} bytes"))
        }
        Value::String(text) => Ok(text.clone()),
        Value::Struct(_) | Value::Map(_) => {
            bad_shape("has fields; choose one with ExtractField$Key, or set key.ignore=true")
        }
        _ => key.as_i64().map_or_else(
            || bad_shape("is neither a string nor an integer; check key.converter"),
            |number| Ok(number.to_string()),
        ),
    }
}

fn version_from_header(record: &Record, name: &str) -> Result<i64> {
    let version = record
        .headers
        .iter()
        .rfind(|header| header.key == name)
        .and_then(|header| match &header.data.value {
            Value::Bytes(bytes) => str::from_utf8(bytes).ok()?.parse().ok(),
            value => value.to_string().parse().ok(),
        });
    version.filter(|version| *version >= 0).ok_or_else(|| {
        ConnectError::data(format!("the record has no header {name} with a version"))
    })
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ErrorKind, Field, Schema, SchemaRef, Struct, TopicPartition, Type};

    use super::*;
    use crate::document::Writer;
    use crate::forms::Encoding;
    use crate::mapping::mapping;
    use crate::settings::from_pairs;

    fn lines(pairs: &[(&str, &str)], key: impl Into<Value>, value: Data) -> Result<String> {
        let mut record = Record::new("renamed", Data::schemaless(key), value);
        record.timestamp = Some(99);
        let given = SinkRecord {
            record,
            origin: Origin::new(TopicPartition::new("t", 1), 7),
        };
        let mut out = Vec::new();
        let settings = from_pairs(pairs).unwrap();
        if let Some(mut operation) = Operation::new(&settings, "i".into(), &given, 0)? {
            if operation.action != Action::Delete {
                operation.document = Writer::new(&settings, &given.record, "i")
                    .document(&Encoding::Plain, None)?
                    .0;
            }
            operation.write(&mut out);
        }
        Ok(String::from_utf8(out).unwrap())
    }

    fn object() -> Data {
        Data::schemaless(Value::Map(vec![("a".into(), "x\ny".into())]))
    }

    #[test]
    fn each_action_has_its_lines_and_a_key_stays_a_string() {
        assert_eq!(
            lines(&[], "k\"}\n", object()).unwrap(),
            "{\"index\":{\"_index\":\"i\",\"_id\":\"k\\\"}\\n\",\"version\":7,\"version_type\":\"external_gte\"}}\n{\"a\":\"x\\ny\"}\n"
        );

        let stream = [
            ("key.ignore", "true"),
            ("data.stream.type", "logs"),
            ("data.stream.dataset", "d"),
        ];
        assert_eq!(
            lines(&stream, 1, object()).unwrap(),
            "{\"create\":{\"_index\":\"i\",\"_id\":\"t+1+7\"}}\n{\"a\":\"x\\ny\",\"@timestamp\":99}\n"
        );

        let deleting = [
            ("write.method", "UPSERT"),
            ("behavior.on.null.values", "delete"),
        ];
        assert_eq!(
            lines(&deleting, 1, Data::default()).unwrap(),
            "{\"delete\":{\"_index\":\"i\",\"_id\":\"1\"}}\n"
        );
        assert_eq!(lines(&deleting, Value::Null, Data::default()).unwrap(), "");
    }

    #[test]
    fn a_record_that_would_fail_the_bulk_request_is_rejected_alone() {
        let long = "k".repeat(513);
        for (key, value) in [
            ("", object()),
            (&long, object()),
            ("k", Data::schemaless("{}")),
            ("k", Data::default()),
        ] {
            assert_eq!(lines(&[], key, value).unwrap_err().kind(), ErrorKind::Data);
        }
    }

    #[test]
    fn a_document_fits_the_mapping_of_its_schema() {
        let int = Schema::shared(Type::Int32, false);
        let fields = vec![
            Field::new("day", Schema::date()),
            Field::new("m", Schema::new(Type::Map(int.clone(), int))),
        ];
        let schema: SchemaRef = Schema::structure(fields).into();
        let value = Struct::new(
            schema.clone(),
            vec![Value::Date(1), Value::Map(vec![(1.into(), 2.into())])],
        );
        assert!(
            lines(&[], 1, Data::new(schema.clone(), value))
                .unwrap()
                .ends_with("{\"day\":86400000,\"m\":[{\"key\":1,\"value\":2}]}\n")
        );
        assert_eq!(
            mapping(&schema, true).to_string(),
            r#"{"properties":{"day":{"type":"date"},"m":{"properties":{"key":{"type":"integer"},"value":{"type":"integer"}}}}}"#
        );
    }

    #[test]
    fn a_wrong_converter_or_a_key_with_fields_is_not_a_bad_record() {
        let text = Data::new(Schema::shared(Type::String, true), "{}");
        assert_eq!(lines(&[], "k", text).unwrap_err().kind(), ErrorKind::Failed);
        let schema: SchemaRef =
            Schema::structure(vec![Field::new("id", Schema::new(Type::Int32))]).into();
        let key = Data::new(schema.clone(), Struct::new(schema, vec![1.into()]));
        assert_eq!(id_of_key(&key).unwrap_err().kind(), ErrorKind::Failed);
    }
}
