//! Avro for serde types.
//!
//! Invariant: `apache_avro` sees only the program's own schema, and only bytes that [`resolution`]
//! has written for it. By itself it would allocate by the lengths that a record claims, ignore the
//! aliases of fields, and choose among the records of a union by their shape and not their name.

pub(crate) mod names;
pub(crate) mod resolution;
mod types;

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use ottla_schema::Schema;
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
