//! Converts values to and from the Schema Registry formats: Avro, Protobuf and JSON Schema.
//!
//! Each format makes the text of a schema from a [`Schema`], and a [`ValueCodec`] from a registered text.
//! The plan reads and writes records. The caller talks to the registry.

mod avro;
mod fuzz;
mod json_schema;
mod model;
mod options;
mod protobuf;
#[cfg(test)]
mod tests;

use ottla_schema::{Dependency, SchemaType};

pub use self::avro::standalone::AvroWriter;
pub use self::fuzz::fuzz_registry;
pub use self::model::{ValueCodec, WarnFn};
pub use self::options::Options;
use crate::{Result, Schema};

/// Returns the text to register for a schema, or for values without one.
pub fn text(schema_type: SchemaType, schema: Option<&Schema>, options: Options) -> Result<String> {
    match schema_type {
        SchemaType::Avro => avro::text::generate_schema(schema, options),
        SchemaType::Json => json_schema::text::generate_schema(schema, options),
        SchemaType::Protobuf => protobuf::text::generate_schema(schema, options),
    }
}

/// Returns the reader and writer of a schema's records. `path` holds the indexes of a Protobuf message.
pub fn build_codec(parsed: &dyn ottla_schema::Schema, dependencies: &[Dependency], path: &[i32], options: Options) -> Result<Box<dyn ValueCodec>> {
    match parsed.schema_type() {
        SchemaType::Avro => avro::plan::build_codec(parsed, options),
        SchemaType::Json => json_schema::build_codec(parsed, dependencies, options),
        SchemaType::Protobuf => protobuf::plan::plan(parsed, path, options),
    }
}
