//! Builds the MongoDB write statement for a sink record.
//!
//! Invariant: record data never acts as an operator. Filters compare with `$eq`, and a `$` field
//! name is a data error wherever MongoDB would interpret it.

use mongodb::bson::oid::ObjectId;
use mongodb::bson::{Bson, DateTime, Document, Timestamp, doc};
use ottla_connect_api::{Config, ConnectError, Data, Discrepancy, Result, SinkRecord, Value};

use crate::connection::simple_name;
use crate::documents::{document, has_long_integer};

pub(crate) const ID_STRATEGY: &str = "document.id.strategy";
pub(crate) const WRITE_STRATEGY: &str = "writemodel.strategy";
pub(crate) const DELETES: &str = "delete.on.null.values";
pub(crate) const OVERWRITES: &str = "document.id.strategy.overwrite.existing";
pub(crate) const KEY_FIELDS: &str = "document.id.strategy.partial.key.projection.list";
pub(crate) const VALUE_FIELDS: &str = "document.id.strategy.partial.value.projection.list";

#[derive(Clone, Copy, PartialEq)]
enum IdStrategy {
    Generated,
    Coordinates,
    FullKey,
    InKey,
    InValue,
    PartialKey,
    PartialValue,
}

const ID_STRATEGIES: [(&str, IdStrategy); 7] = [
    ("BsonOidStrategy", IdStrategy::Generated),
    ("KafkaMetaDataStrategy", IdStrategy::Coordinates),
    ("FullKeyStrategy", IdStrategy::FullKey),
    ("ProvidedInKeyStrategy", IdStrategy::InKey),
    ("ProvidedInValueStrategy", IdStrategy::InValue),
    ("PartialKeyStrategy", IdStrategy::PartialKey),
    ("PartialValueStrategy", IdStrategy::PartialValue),
];

#[derive(Clone, Copy, PartialEq)]
enum WriteModel {
    Replace,
    Insert,
    Update,
    UpdateWithTimes,
    ReplaceByBusinessKey,
}

const WRITE_MODELS: [(&str, WriteModel); 6] = [
    ("DefaultWriteModelStrategy", WriteModel::Replace),
    ("ReplaceOneDefaultStrategy", WriteModel::Replace),
    ("InsertOneDefaultStrategy", WriteModel::Insert),
    ("UpdateOneDefaultStrategy", WriteModel::Update),
    ("UpdateOneTimestampsStrategy", WriteModel::UpdateWithTimes),
    (
        "ReplaceOneBusinessKeyStrategy",
        WriteModel::ReplaceByBusinessKey,
    ),
];

/// A command name, and the name of the field that holds its statements.
pub(crate) type Command = (&'static str, &'static str);

pub(crate) struct Strategy {
    id: IdStrategy,
    model: WriteModel,
    overwrites: bool,
    deletes: bool,
    /// The fields of a partial key or value.
    fields: Vec<String>,
}

/// A way in which the stored document differs from its record.
pub(crate) enum Change {
    RoundedInteger,
    ReplacedId,
    OtherId,
    NestedField(String),
    FilledTimestamp(String),
}

impl Change {
    pub(crate) fn in_collection(self, table: &str) -> Discrepancy {
        let new = |kind, problem: &str, suggested_fix: &str| {
            Discrepancy::new(kind, table, problem, suggested_fix)
        };
        match self {
            Change::RoundedInteger => new(
                "rounded-integer",
                "an integer above 64 bits has become a double",
                "write it as $numberDecimal",
            ),
            Change::ReplacedId => new(
                "replaced-null-id",
                &format!("a null _id was replaced by that of {ID_STRATEGY}"),
                "give each value an _id, or none",
            ),
            Change::OtherId => new(
                "undeletable-document",
                "a document has kept its value's _id, and its tombstone would delete the one that \
                 the key gives",
                &format!(
                    "set {OVERWRITES}=true, or use ProvidedInKeyStrategy if the key has the _id"
                ),
            ),
            Change::NestedField(name) => new(
                "dotted-field",
                "an update has taken the dots in its name for a path",
                "use ReplaceOneDefaultStrategy",
            )
            .in_column(name),
            Change::FilledTimestamp(name) => new(
                "empty-timestamp",
                "MongoDB replaces a timestamp of zero with the present",
                "use UpdateOneDefaultStrategy",
            )
            .in_column(name),
        }
    }
}

/// A config key and its error message.
type Problem = (&'static str, String);

fn parse_choice<T: Copy>(
    config: &Config,
    key: &'static str,
    all: &[(&str, T)],
) -> Result<T, Problem> {
    let found = all
        .iter()
        .find(|(name, _)| *name == simple_name(config.string(key)))
        .map(|(_, choice)| *choice);
    found.ok_or_else(|| {
        (
            key,
            format!(
                "{key} must be one of: {}",
                all.iter()
                    .map(|(name, _)| *name)
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
        )
    })
}

impl Strategy {
    pub(crate) fn new(config: &Config) -> Result<Strategy, Problem> {
        let id = parse_choice(config, ID_STRATEGY, &ID_STRATEGIES)?;
        let model = parse_choice(config, WRITE_STRATEGY, &WRITE_MODELS)?;
        let list = if id == IdStrategy::PartialKey {
            KEY_FIELDS
        } else {
            VALUE_FIELDS
        };
        let fields = config.list(list).to_vec();
        let deletes = config.boolean(DELETES);

        if matches!(id, IdStrategy::PartialKey | IdStrategy::PartialValue)
            && (fields.is_empty() || fields.iter().any(|field| field.contains(['.', '*'])))
        {
            return Err((list, format!("{list} must name fields of the top level")));
        }

        if deletes
            && !matches!(
                id,
                IdStrategy::FullKey | IdStrategy::InKey | IdStrategy::PartialKey
            )
        {
            return Err((
                DELETES,
                format!(
                    "{DELETES} needs a {ID_STRATEGY} that reads the key, such as \
                     ProvidedInKeyStrategy"
                ),
            ));
        }

        if model == WriteModel::ReplaceByBusinessKey
            && config.boolean(OVERWRITES)
            && matches!(id, IdStrategy::Generated | IdStrategy::Coordinates)
        {
            return Err((
                ID_STRATEGY,
                format!(
                    "a business key needs a {ID_STRATEGY} that reads fields, such as \
                     PartialValueStrategy"
                ),
            ));
        }

        Ok(Strategy {
            id,
            model,
            overwrites: config.boolean(OVERWRITES),
            deletes,
            fields,
        })
    }

    /// Computes a document's `_id` according to the id strategy.
    fn id(&self, record: &SinkRecord, value: &Document) -> Result<Bson> {
        let key = || to_document(&record.record.key).map_err(|error| error.context("the key"));
        let source = if matches!(self.id, IdStrategy::InKey | IdStrategy::PartialKey) {
            &record.record.key
        } else {
            &record.record.value
        };

        let field = |from: &Document, name: &str| {
            let found = from
                .get(name)
                .filter(|found| **found != Bson::Null)
                .cloned();
            let message = || format!("the field {name} is missing, which {ID_STRATEGY} needs");
            found.ok_or_else(|| {
                if schema_lacks_field(source, name) {
                    ConnectError::failed(message())
                } else {
                    ConnectError::data(message())
                }
            })
        };

        // As in the Java connector, the fields keep the document's order.
        let part = |from: &Document| {
            self.fields
                .iter()
                .try_for_each(|name| field(from, name).map(drop))?;
            Ok(Bson::Document(
                from.iter()
                    .filter(|(name, _)| self.fields.contains(name))
                    .map(|(name, value)| (name.clone(), value.clone()))
                    .collect(),
            ))
        };

        match self.id {
            IdStrategy::Generated => Ok(ObjectId::new().into()),
            // Use the original coordinates, because offsets would collide if a transform merges
            // topics.
            IdStrategy::Coordinates => {
                let origin = &record.origin;
                Ok(format!(
                    "{}#{}#{}",
                    origin.partition.topic, origin.partition.partition, origin.offset
                )
                .into())
            }
            IdStrategy::FullKey => key().map(Bson::Document),
            IdStrategy::InKey => field(&key()?, "_id"),
            IdStrategy::InValue => field(value, "_id"),
            IdStrategy::PartialKey => part(&key()?),
            IdStrategy::PartialValue => part(value),
        }
    }

    fn filter(&self, id: Bson) -> Result<Document> {
        match (self.model, id) {
            (WriteModel::ReplaceByBusinessKey, Bson::Document(key)) if !key.is_empty() => {
                Ok(reject_operator_fields(key)?
                    .into_iter()
                    .map(|(name, value)| (name, doc! {"$eq": value}.into()))
                    .collect())
            }
            (WriteModel::ReplaceByBusinessKey, _) => Err(ConnectError::data(format!(
                "_id is not a business key; see {ID_STRATEGY} and {OVERWRITES}"
            ))),
            (_, id) => Ok(doc! {"_id": {"$eq": id}}),
        }
    }

    /// Returns the ways in which the stored document will differ from a value.
    fn changes(&self, record: &SinkRecord, value: &Document, id: &Bson) -> Vec<Change> {
        let mut changes = Vec::new();
        let is_rounded = |data: &Data| data.value.as_str().is_some_and(has_long_integer);
        let reads_key = matches!(
            self.id,
            IdStrategy::FullKey | IdStrategy::InKey | IdStrategy::PartialKey
        );
        if is_rounded(&record.record.value) || (reads_key && is_rounded(&record.record.key)) {
            changes.push(Change::RoundedInteger);
        }

        if value.get("_id") == Some(&Bson::Null) && !self.overwrites {
            changes.push(Change::ReplacedId);
        }

        if self.deletes
            && !self.overwrites
            && self
                .id(record, value)
                .is_ok_and(|of_key| !is_same_id(&of_key, id))
        {
            changes.push(Change::OtherId);
        }

        let sets_fields = matches!(self.model, WriteModel::Update | WriteModel::UpdateWithTimes);
        for (name, value) in value.iter().filter(|(name, _)| *name != "_id") {
            match value {
                _ if sets_fields && name.contains('.') => {
                    changes.push(Change::NestedField(name.clone()))
                }
                Bson::Timestamp(Timestamp {
                    time: 0,
                    increment: 0,
                }) if !sets_fields => changes.push(Change::FilledTimestamp(name.clone())),
                _ => {}
            }
        }

        changes
    }

    /// Returns the statement for a record, unless it is a tombstone that deletes nothing.
    pub(crate) fn statement(
        &self,
        record: &SinkRecord,
        changes: &mut Vec<Change>,
    ) -> Result<Option<(Command, Document)>> {
        if record.record.value.value == Value::Null {
            let delete = || {
                Ok((
                    ("delete", "deletes"),
                    doc! {"q": self.filter(self.id(record, &Document::new())?)?, "limit": 1},
                ))
            };
            return self.deletes.then(delete).transpose();
        }

        let mut value = reject_operator_fields(
            to_document(&record.record.value).map_err(|error| error.context("the value"))?,
        )?;

        // MongoDB accepts null as an id, so all records without one would share a document.
        let id = match value
            .get("_id")
            .filter(|id| !self.overwrites && **id != Bson::Null)
        {
            Some(id) => id.clone(),
            None if self.model == WriteModel::ReplaceByBusinessKey
                && matches!(self.id, IdStrategy::Generated | IdStrategy::Coordinates)
                && schema_lacks_field(&record.record.value, "_id") =>
            {
                return Err(ConnectError::failed(format!(
                    "the values have no business key in _id; see {ID_STRATEGY}"
                )));
            }
            None => self.id(record, &value)?,
        };
        *changes = self.changes(record, &value, &id);

        value.remove("_id");
        let update = match self.model {
            WriteModel::Insert => {
                return Ok(Some((
                    ("insert", "documents"),
                    [("_id".to_owned(), id)].into_iter().chain(value).collect(),
                )));
            }
            WriteModel::Replace | WriteModel::ReplaceByBusinessKey => value,
            WriteModel::Update => doc! {"$set": value},
            WriteModel::UpdateWithTimes => {
                let now = DateTime::now();
                value.insert("_modifiedTS", now);
                doc! {"$set": value, "$setOnInsert": {"_insertedTS": now}}
            }
        };

        Ok(Some((
            ("update", "updates"),
            doc! {"q": self.filter(id)?, "u": update, "upsert": true},
        )))
    }
}

/// Compares numbers by value as MongoDB does, since key and value may use different types.
fn is_same_id(left: &Bson, right: &Bson) -> bool {
    match (left, right) {
        (Bson::Int32(narrow), Bson::Int64(wide)) | (Bson::Int64(wide), Bson::Int32(narrow)) => {
            i64::from(*narrow) == *wide
        }
        (Bson::Document(left), Bson::Document(right)) => {
            left.keys().eq(right.keys())
                && left
                    .values()
                    .zip(right.values())
                    .all(|(left, right)| is_same_id(left, right))
        }
        _ => left == right,
    }
}

/// A non-document schema causes a fatal error, because all later records would fail too.
fn to_document(data: &Data) -> Result<Document> {
    let may_be_one = matches!(
        data.value,
        Value::Null | Value::String(_) | Value::Bytes(_) | Value::Map(_) | Value::Struct(_)
    );
    document(&data.value).map_err(|error| {
        if may_be_one || data.schema.is_none() {
            error
        } else {
            ConnectError::failed(error)
        }
    })
}

fn schema_lacks_field(data: &Data, field: &str) -> bool {
    matches!(&data.value, Value::Struct(own) if own.schema().index_of(field).is_none())
}

fn reject_operator_fields(document: Document) -> Result<Document> {
    match document.keys().find(|name| name.starts_with('$')) {
        Some(name) => Err(ConnectError::data(format!(
            "MongoDB would treat the field {name} as an operator"
        ))),
        None => Ok(document),
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ErrorKind, Field, Schema, SchemaRef, Struct, Type};

    use super::*;

    #[test]
    fn an_unsuitable_schema_is_not_a_data_error() {
        let kind = |data: Data| to_document(&data).unwrap_err().kind();
        assert_eq!(
            kind(Data::new(Schema::shared(Type::Int32, true), 7)),
            ErrorKind::Failed
        );
        assert_eq!(
            kind(Data::new(Schema::shared(Type::String, true), "{")),
            ErrorKind::Data
        );
        assert_eq!(kind(Data::schemaless(7)), ErrorKind::Data);

        let schema: SchemaRef =
            Schema::structure(vec![Field::new("id", Schema::new(Type::Int32))]).into();
        let data = Data::new(schema.clone(), Struct::new(schema, vec![1.into()]));
        assert_eq!(
            (
                schema_lacks_field(&data, "_id"),
                schema_lacks_field(&data, "id")
            ),
            (true, false)
        );
    }
}
