//! Avro for serde types.
//!
//! Invariant: `apache_avro` sees only the program's own schema, and only bytes that [`resolution`]
//! has written for it. By itself it would allocate by the lengths that a record claims, ignore the
//! aliases of fields, and choose among the records of a union by their shape and not their name.

pub(crate) mod names;
pub(crate) mod resolution;
mod types;

use std::sync::Once;

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use ottla_schema::{Schema, limits};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::types::Types;
use crate::error::{Result, SerdesError, invalid_record, invalid_schema};

/// The schema of a program's own type.
pub(crate) struct OwnSchema {
    pub(crate) types: Types,
    schema: apache_avro::Schema,
}

impl OwnSchema {
    pub(crate) fn new(schema: &dyn Schema) -> Result<OwnSchema> {
        let text = whole_text(schema)?;
        Ok(OwnSchema { types: Types::parse(&text)?, schema: apache_avro::Schema::parse_str(&text).map_err(invalid_schema)? })
    }

    pub(crate) fn write<T: Serialize>(&self, value: &T, out: &mut Vec<u8>) -> Result<()> {
        GenericDatumWriter::builder(&self.schema).build().map_err(invalid_schema)?.write_ser(out, value).map(drop).map_err(mismatch)
    }

    /// Reads a record that [`resolution`] has written for this schema.
    pub(crate) fn read<T: DeserializeOwned>(&self, mut resolved: &[u8]) -> Result<T> {
        // The library has one limit for the process, which stays as it is if the program has set it.
        // It counts the value at the top, which the resolution does not.
        static RAISE_LIMIT: Once = Once::new();
        RAISE_LIMIT.call_once(|| _ = apache_avro::util::max_decode_recursion_depth(limits::DEPTH + 1));
        let reader = GenericDatumReader::builder(&self.schema).build().map_err(invalid_schema)?;
        reader.read_deser(&mut resolved).map_err(mismatch)
    }
}

/// Rewrites a record for the fuzzer. Both schemas refer to no other.
pub fn resolve_avro(writer: &str, reader: &str, data: &[u8]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    resolution::resolve(&Types::parse(writer)?, &Types::parse(reader)?, resolution::Surplus::Drop, data, &mut out).map(|()| out)
}

/// Returns the types of a schema and of those to which it refers.
pub(crate) fn types(schema: &dyn Schema) -> Result<Types> {
    Types::parse(&whole_text(schema)?)
}

fn whole_text(schema: &dyn Schema) -> Result<String> {
    schema.formatted("resolved").map_err(invalid_schema)
}

/// Leaves out the dump of the schema that the library's own messages have.
fn mismatch(error: apache_avro::Error) -> SerdesError {
    invalid_record(match error.details() {
        Details::DeserializeSchemaAware { value_type, value, .. } | Details::SerializeValueWithSchema { value_type, value, .. } => {
            format!("a Rust {value_type} does not fit the schema: {value}")
        }
        Details::SerializeRecordFieldWithSchema { field_name, record_schema, error } => {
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
    fn a_value_may_nest_as_deep_as_the_resolution_allows() {
        let text = r#"{"type": "record", "name": "Node", "fields": [{"name": "next", "type": ["null", "Node"]}]}"#;
        let own = OwnSchema::new(&*crate::Schema::avro(text).unwrap().local.parsed).unwrap();
        let list = |nodes: usize| resolve_avro(text, text, &[vec![2; nodes - 1], vec![0]].concat());
        let first: Node = own.read(&list(50).unwrap()).unwrap();
        assert_eq!(std::iter::successors(Some(&first), |node| node.next.as_deref()).count(), 50);
        assert!(list(51).is_err());
    }
}
