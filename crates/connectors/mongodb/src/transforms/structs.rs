//! Converts a document to a struct, with a schema inferred from that document alone.
//!
//! Source: `MongoDataConverter`.
//!
//! Differs: an array may mix nulls with other values, and narrow numbers with wider ones. Its
//! documents may differ at any depth. Debezium fails for each of these.

use indexmap::IndexMap;
use mongodb::bson::{Bson, DateTime, Document, doc};
use ottla_connect_api::{
    Bytes, ConnectError, Discrepancy, Field, Result, Schema, SchemaRef, Struct, Type, Value,
};
use ottla_connector_capture::NameAdjustment;

/// The size limit for a document's schema names and struct values. They can grow quadratically,
/// because each document in an array gets the fields of all the others.
const MAX_BYTES: usize = 128 << 20;
const MIXED_ARRAY: &str = "an array has values of different types; ExtractNewDocumentState takes \
                           it with array.encoding=document";
const KEEP_JSON_HINT: &str = "read the JSON in the event's after, without the transform";

#[derive(Clone, Copy)]
pub(super) struct StructConverter {
    /// Whether an array becomes a struct with the fields `_0`, `_1` and so on.
    pub(super) numbers_items: bool,
    pub(super) adjustment: NameAdjustment,
}

impl StructConverter {
    /// Returns a document's fields and their values. The names of inner structs begin with `name`.
    pub(super) fn convert(
        self,
        document: Document,
        name: &str,
        table: &str,
        losses: &mut Vec<Discrepancy>,
    ) -> Result<(Vec<Field>, Vec<Value>)> {
        let mut fields = IndexMap::<_, _, std::hash::RandomState>::default();
        let mut values = Vec::new();
        let mut budget = SizeBudget(MAX_BYTES);
        for (field_name, value) in document {
            let in_field =
                |error: ConnectError| error.context(format!("the field {field_name} of {table}"));
            let mut record_loss = |kind: &'static str, problem: &str| {
                let loss = Discrepancy::new(kind, table, problem, KEEP_JSON_HINT)
                    .in_column(field_name.as_str());
                if losses.last() != Some(&loss) {
                    losses.push(loss);
                }
            };

            let adjusted = self.adjustment.field(&field_name);
            let value = self.plain(value, &mut record_loss).map_err(in_field)?;
            let mut shape = InferredType::Null;
            shape.widen(&value).map_err(in_field)?;
            let schema = shape
                .schema(&format!("{name}.{adjusted}"), &mut budget)
                .map_err(in_field)?;
            values.push(convert(value, &schema, &mut budget).map_err(in_field)?);
            if fields.insert(adjusted, schema).is_some() {
                return Err(in_field(name_collision_error()));
            }
        }

        Ok((
            fields
                .into_iter()
                .map(|(name, schema)| Field::new(name, schema))
                .collect(),
            values,
        ))
    }

    /// Converts a value to the types that [`InferredType`] supports, and adjusts field names.
    fn plain(self, value: Bson, lose: &mut dyn FnMut(&'static str, &str)) -> Result<Bson> {
        Ok(match value {
            Bson::ObjectId(id) => id.to_hex().into(),
            Bson::Decimal128(number) => number.to_string().into(),
            Bson::JavaScriptCode(text) | Bson::Symbol(text) => text.into(),
            Bson::JavaScriptCodeWithScope(code) => {
                self.plain(doc! {"code": code.code, "scope": code.scope}.into(), lose)?
            }
            Bson::Timestamp(time) => {
                if time.increment != 0 {
                    lose(
                        "dropped-increment",
                        "a timestamp of BSON has become a time in seconds, without its increment",
                    );
                }
                DateTime::from_millis(i64::from(time.time) * 1000).into()
            }
            Bson::MinKey | Bson::MaxKey | Bson::Undefined | Bson::DbPointer(_) => {
                lose(
                    "unconvertible-value",
                    "a struct cannot hold MinKey, MaxKey, undefined or a DBPointer, so it has null \
                     in its place",
                );
                Bson::Null
            }
            Bson::Array(items) if self.numbers_items => {
                let numbered = items
                    .into_iter()
                    .enumerate()
                    .map(|(index, item)| Ok((format!("_{index}"), self.plain(item, lose)?)));
                Bson::Document(numbered.collect::<Result<_>>()?)
            }
            Bson::Array(items) => Bson::Array(
                items
                    .into_iter()
                    .map(|item| self.plain(item, lose))
                    .collect::<Result<_>>()?,
            ),
            Bson::Document(document) => {
                let mut plain = Document::new();
                for (name, value) in document {
                    let replaced =
                        plain.insert(self.adjustment.field(&name), self.plain(value, lose)?);
                    if replaced.is_some() {
                        return Err(name_collision_error());
                    }
                }
                plain.into()
            }
            other => other,
        })
    }
}

fn name_collision_error() -> ConnectError {
    ConnectError::data("two fields get the same name; set field.name.adjustment.mode=avro_unicode")
}

struct SizeBudget(usize);

impl SizeBudget {
    fn spend(&mut self, bytes: usize) -> Result<()> {
        let too_large = || {
            ConnectError::data(format!(
                "its struct would take more than {} MB; {KEEP_JSON_HINT}",
                MAX_BYTES >> 20
            ))
        };
        self.0 = self.0.checked_sub(bytes).ok_or_else(too_large)?;
        Ok(())
    }
}

/// The inferred type of all values at one path of a document.
#[derive(PartialEq)]
enum InferredType {
    Null,
    Scalar(Type),
    Time,
    Regex,
    Array(Box<InferredType>),
    Struct(IndexMap<String, InferredType, std::hash::RandomState>),
}

impl InferredType {
    fn from_bson(value: &Bson) -> InferredType {
        match value {
            Bson::Boolean(_) => InferredType::Scalar(Type::Boolean),
            Bson::Int32(_) => InferredType::Scalar(Type::Int32),
            Bson::Int64(_) => InferredType::Scalar(Type::Int64),
            Bson::Double(_) => InferredType::Scalar(Type::Float64),
            Bson::String(_) => InferredType::Scalar(Type::String),
            Bson::Binary(_) => InferredType::Scalar(Type::Bytes),
            Bson::DateTime(_) => InferredType::Time,
            Bson::RegularExpression(_) => InferredType::Regex,
            Bson::Array(_) => InferredType::Array(Box::new(InferredType::Null)),
            Bson::Document(_) => InferredType::Struct(IndexMap::default()),
            _ => InferredType::Null,
        }
    }

    /// Widens this type to also fit `value`. Fails if the two are incompatible.
    fn widen(&mut self, value: &Bson) -> Result<()> {
        if matches!(
            (&*self, value),
            (InferredType::Null, _)
                | (
                    InferredType::Scalar(Type::Int32),
                    Bson::Int64(_) | Bson::Double(_)
                )
                | (InferredType::Scalar(Type::Int64), Bson::Double(_))
        ) {
            *self = InferredType::from_bson(value);
        }

        match (self, value) {
            (_, Bson::Null)
            | (
                InferredType::Scalar(Type::Int64 | Type::Float64),
                Bson::Int32(_) | Bson::Int64(_),
            ) => Ok(()),
            (InferredType::Array(shape), Bson::Array(items)) => {
                items.iter().try_for_each(|item| shape.widen(item))
            }
            (InferredType::Struct(fields), Bson::Document(document)) => {
                document.iter().try_for_each(|(name, value)| {
                    fields
                        .entry(name.clone())
                        .or_insert(InferredType::Null)
                        .widen(value)
                })
            }
            (shape, _) if *shape == InferredType::from_bson(value) => Ok(()),
            _ => Err(ConnectError::data(MIXED_ARRAY)),
        }
    }

    fn schema(self, name: &str, budget: &mut SizeBudget) -> Result<SchemaRef> {
        budget.spend(name.len())?;
        let text = || Schema::shared(Type::String, true);
        let schema = match self {
            InferredType::Null => return Ok(text()),
            InferredType::Scalar(ty) => return Ok(Schema::shared(ty, true)),
            InferredType::Time => Schema::timestamp(),
            InferredType::Regex => Schema::structure(vec![
                Field::new("regex", text()),
                Field::new("options", text()),
            ])
            .with_name("io.debezium.mongodb.regex"),
            InferredType::Array(items) => Schema::new(Type::Array(items.schema(name, budget)?)),
            InferredType::Struct(fields) if fields.is_empty() => Schema::structure(Vec::new()),
            InferredType::Struct(fields) => {
                let field = |(own, shape): (String, InferredType)| {
                    Ok(Field::new(
                        &own,
                        shape.schema(&format!("{name}.{own}"), budget)?,
                    ))
                };
                Schema::structure(fields.into_iter().map(field).collect::<Result<_>>()?)
                    .with_name(name)
            }
        };

        Ok(schema.with_optional(true).into())
    }
}

fn convert(value: Bson, schema: &SchemaRef, budget: &mut SizeBudget) -> Result<Value> {
    Ok(match (value, &schema.ty) {
        (Bson::Boolean(value), _) => value.into(),
        (Bson::Int32(number), Type::Int64) => i64::from(number).into(),
        (Bson::Int32(number), Type::Float64) => f64::from(number).into(),
        (Bson::Int32(number), _) => number.into(),
        // A double holds integers exactly only up to 2^53.
        (Bson::Int64(number), Type::Float64) if number.unsigned_abs() > 1 << 53 => {
            return Err(ConnectError::data(MIXED_ARRAY));
        }
        (Bson::Int64(number), Type::Float64) => (number as f64).into(),
        (Bson::Int64(number), _) => number.into(),
        (Bson::Double(number), _) => number.into(),
        (Bson::String(text), _) => text.into(),
        (Bson::Binary(binary), _) => Bytes::from(binary.bytes).into(),
        (Bson::DateTime(moment), _) => Value::Timestamp(moment.timestamp_millis()),
        (Bson::RegularExpression(regex), _) => Struct::new(
            schema.clone(),
            vec![regex.pattern.as_str().into(), regex.options.as_str().into()],
        )
        .into(),
        (Bson::Array(items), Type::Array(inner)) => Value::Array(
            items
                .into_iter()
                .map(|item| convert(item, inner, budget))
                .collect::<Result<_>>()?,
        ),
        (Bson::Document(mut document), Type::Struct(fields)) => {
            budget.spend(
                fields
                    .iter()
                    .map(|field| size_of::<Value>() + field.name.len())
                    .sum(),
            )?;

            let mut value = |field: &Field| {
                convert(
                    document
                        .get_mut(&field.name)
                        .map(std::mem::take)
                        .unwrap_or_default(),
                    &field.schema,
                    budget,
                )
            };

            Struct::new(
                schema.clone(),
                fields.iter().map(&mut value).collect::<Result<_>>()?,
            )
            .into()
        }
        _ => Value::Null,
    })
}
