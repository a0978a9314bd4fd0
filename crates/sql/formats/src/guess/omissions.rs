//! Compares the schemas of a topic's records with its guessed columns.

use std::collections::HashSet;

use ottla_schema::limits;
use ottla_serdes::internal::{Framed, Part, SchemaId};
use ottla_sql_language::{Column, Field, Namespace, SqlType};

use super::from_schema;
use crate::format::{Format, FormatSpec};
use crate::registered::SchemaCodec;
use crate::registry::{SchemaRegistry, subject};

/// Limits on the schemas compared per topic, and on the differences reported.
const MAX_SCHEMAS: usize = 1_000;
const MAX_OMISSIONS: usize = 3;

/// Finds fields in the records' writer schemas that the inferred columns lack.
#[derive(Default)]
pub struct OmittedFieldFinder {
    /// The schemas checked so far: (is key, id, Protobuf message indexes).
    seen: HashSet<(bool, SchemaId, Vec<i32>)>,
    told: usize,
}

impl OmittedFieldFinder {
    /// Returns an omitted field, at most once per schema and for a limited number of schemas.
    pub fn find(
        &mut self,
        topic: &str,
        (part, bytes): (Part, &[u8]),
        spec: &FormatSpec,
        columns: &[Column],
        registry: &dyn SchemaRegistry,
    ) -> Option<String> {
        let (format, is_key) = (spec.format, part == Part::Key);
        if !format.uses_registry() || self.told >= MAX_OMISSIONS || self.seen.len() >= MAX_SCHEMAS {
            return None;
        }
        let (frame, mut buffer) = (Framed::read(part, &[], bytes)?, [0; limits::DEPTH]);
        let path = if format == Format::Protobuf { frame.message(&mut buffer).ok()?.0.to_vec() } else { Vec::new() };
        if !self.seen.insert((is_key, frame.id, path)) {
            return None;
        }
        let stored = registry.schema(frame.id, Some(&subject(topic, part))).ok()??;
        let own = from_schema(&stored, SchemaCodec::message_of(&stored, &frame), part).ok()?;
        let namespace = if is_key { Namespace::Key } else { Namespace::Value };
        let whole = |columns: &[Column]| {
            let of_part = columns.iter().filter(|column| column.namespace == namespace);
            SqlType::Struct(of_part.map(|column| Field::new(column.name.clone(), column.sql_type.clone())).collect())
        };
        find_omitted_field(&whole(&own.columns), &whole(&spec.as_written(columns))).inspect(|_| self.told += 1)
    }
}

fn find_omitted_field(own: &SqlType, shown: &SqlType) -> Option<String> {
    match (own, shown) {
        (SqlType::Array(own), SqlType::Array(shown)) | (SqlType::Map(_, own), SqlType::Map(_, shown)) => find_omitted_field(own, shown),
        (SqlType::Struct(fields), SqlType::Struct(others)) => {
            fields.iter().find_map(|field| match others.iter().find(|other| other.name.eq_ignore_ascii_case(&field.name)) {
                Some(other) => find_omitted_field(&field.sql_type, &other.sql_type).map(|inner| format!("{}->{inner}", field.name)),
                None => Some(field.name.to_string()),
            })
        }
        _ => None,
    }
}
