//! Avro serialization for Rust types that implement serde's traits.
//!
//! Invariant: `apache_avro` only sees the application's schema and the output of a [`Resolver`]. On
//! its own, it would allocate based on untrusted lengths, ignore field aliases, and match union
//! records by structure instead of by name.

use std::sync::{Arc, Once};

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use ottla_schema::avro::types::Types;
use ottla_schema::avro::{ExtraFields, Resolver, types_of};
use ottla_schema::{Schema, SchemaType, Strictness, limits};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Result, SerdesError, invalid_record, invalid_schema};

pub(crate) struct RustTypeSchema {
    pub(crate) types: Arc<Types>,
    schema: apache_avro::Schema,
}

impl RustTypeSchema {
    pub(crate) fn new(schema: &dyn Schema) -> Result<RustTypeSchema> {
        // `apache_avro` has one process-wide depth limit, which includes the top-level value. It is
        // fixed on first use, which can be parsing a default. An application's own setting is kept.
        static RAISE_LIMIT: Once = Once::new();
        RAISE_LIMIT
            .call_once(|| _ = apache_avro::util::max_decode_recursion_depth(limits::DEPTH + 1));
        let text = schema.formatted("resolved").map_err(invalid_schema)?;
        Ok(RustTypeSchema {
            types: types(schema)?,
            schema: apache_avro::Schema::parse_str(&text).map_err(invalid_schema)?,
        })
    }

    pub(crate) fn write<T: Serialize>(&self, value: &T, out: &mut Vec<u8>) -> Result<()> {
        GenericDatumWriter::builder(&self.schema)
            .build()
            .map_err(invalid_schema)?
            .write_ser(out, value)
            .map(drop)
            .map_err(to_mismatch_error)
    }

    /// Reads a record that a [`Resolver`] has written for this schema.
    pub(crate) fn read<T: DeserializeOwned>(&self, mut resolved: &[u8]) -> Result<T> {
        let reader = GenericDatumReader::builder(&self.schema)
            .build()
            .map_err(invalid_schema)?;
        reader.read_deser(&mut resolved).map_err(to_mismatch_error)
    }
}

/// Resolves a record, for fuzzing. Neither schema may have references.
pub fn resolve_avro(writer: &str, reader: &str, data: &[u8]) -> Result<Vec<u8>> {
    let parse = |text| {
        types(
            &*ottla_schema::parse(SchemaType::Avro, text, &[], Strictness::Stored)
                .map_err(invalid_schema)?,
        )
    };
    let mut out = Vec::new();
    Resolver::new(&parse(writer)?, &parse(reader)?, ExtraFields::Drop)
        .resolve(data, &mut out)
        .map(|()| out)
        .map_err(invalid_record)
}

pub(crate) fn types(schema: &dyn Schema) -> Result<Arc<Types>> {
    types_of(schema)
        .cloned()
        .ok_or_else(|| invalid_schema("the schema is not an Avro schema"))
}

/// Converts an `apache_avro` error, omitting the schema dump in its message.
fn to_mismatch_error(error: apache_avro::Error) -> SerdesError {
    invalid_record(match error.details() {
        Details::DeserializeSchemaAware {
            value_type, value, ..
        }
        | Details::SerializeValueWithSchema {
            value_type, value, ..
        } => {
            format!("a Rust {value_type} does not fit the schema: {value}")
        }
        Details::SerializeRecordFieldWithSchema {
            field_name,
            record_schema,
            error,
        } => {
            format!("{}.{field_name}: {error}", record_schema.name)
        }
        _ => error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize)]
    struct Node {
        next: Option<Box<Node>>,
    }

    #[test]
    fn a_value_may_nest_100_levels_deep() {
        let text = r#"{"type": "record", "name": "Node", "fields": [{"name": "next", "type": ["null", "Node"], "default": null}]}"#;
        let own = RustTypeSchema::new(&*crate::Schema::avro(text).unwrap().local.parsed).unwrap();
        let list = |nodes: usize| {
            own.read::<Node>(&resolve_avro(
                text,
                text,
                &[vec![2; nodes - 1], vec![0]].concat(),
            )?)
        };
        assert_eq!(
            std::iter::successors(Some(&list(50).unwrap()), |node| node.next.as_deref()).count(),
            50
        );
        assert!([51, 499, 500].into_iter().all(|nodes| list(nodes).is_err()));
    }
}
