//! Finds JSON fields that the inferred columns omit. This also applies to JSON Schema records,
//! which may have additional properties.

use std::collections::HashSet;

use ottla_data::json::DIALECT;
use ottla_java::json::{Json, Parser};
use ottla_sql::Source;
use ottla_sql_formats::{Format, FormatSpec};
use ottla_sql_language::{Column, Field, SqlType, is_system_column};

use crate::reading::Record;

/// The magic byte and the schema id.
const SCHEMA_ID_BYTES: usize = 5;

pub(crate) struct Coverage {
    key: Option<Shape>,
    value: Option<Shape>,
}

/// The part of a key or value that the columns cover.
struct Shape {
    sql_type: SqlType,
    /// The length of the wire format prefix before the JSON.
    prefix: usize,
}

impl Shape {
    fn new<'a>(spec: &FormatSpec, columns: impl Iterator<Item = &'a Column>) -> Option<Shape> {
        let prefix = match spec.format {
            Format::Json => 0,
            Format::JsonSr => SCHEMA_ID_BYTES,
            _ => return None,
        };
        let mut fields = columns.map(|column| Field::new(column.name.clone(), column.sql_type.clone()));
        let sql_type = if spec.is_unwrapped() { fields.next()?.sql_type } else { SqlType::Struct(fields.collect()) };
        Some(Shape { sql_type, prefix })
    }
}

impl Coverage {
    pub(crate) fn from_source(source: &Source) -> Coverage {
        Coverage {
            key: Shape::new(&source.key_format, source.schema.key()),
            value: Shape::new(&source.value_format, source.schema.value()),
        }
    }

    /// Covers only registry formats. The plain JSON reader detects unknown fields itself.
    pub(crate) fn from_registry_formats(source: &Source) -> Coverage {
        let Coverage { key, value } = Coverage::from_source(source);
        Coverage { key: key.filter(|shape| shape.prefix > 0), value: value.filter(|shape| shape.prefix > 0) }
    }

    pub(crate) fn missed(&self, record: &Record<'_>) -> Option<String> {
        [(&self.key, record.key), (&self.value, record.value)].into_iter().find_map(|(shape, bytes)| {
            let (shape, bytes) = (shape.as_ref()?, bytes?);
            find_uncovered_field(&json(bytes.get(shape.prefix..)?)?, &shape.sql_type)
        })
    }
}

/// Whether a field represents a `oneOf` branch rather than a JSON property.
fn is_one_of_branch(field: &Field) -> bool {
    ["IO.CONFLUENT.CONNECT.JSON.ONEOF.FIELD.", "CONNECT_UNION_FIELD_"]
        .iter()
        .any(|start| field.name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start)))
}

fn find_uncovered_field(node: &Json<'_>, sql_type: &SqlType) -> Option<String> {
    match (node, sql_type) {
        (Json::Array(items), SqlType::Array(item)) => items.iter().find_map(|node| find_uncovered_field(node, item)),
        (Json::Object(members), SqlType::Map(_, value)) => members.iter().find_map(|(_, node)| find_uncovered_field(node, value)),
        (Json::Object(members), SqlType::Struct(fields)) if !fields.first().is_some_and(is_one_of_branch) => {
            let mut taken = HashSet::new();
            members.iter().find_map(|(name, node)| match sql_type.field(name).or_else(|| sql_type.field(&name.to_uppercase())) {
                Some((index, field)) if taken.insert(index) => find_uncovered_field(node, field),
                _ => (!is_system_column(name)).then(|| name.to_string()),
            })
        }
        _ => None,
    }
}

fn json(bytes: &[u8]) -> Option<Json<'_>> {
    Parser::new(str::from_utf8(bytes).ok()?, DIALECT).value().ok()
}
