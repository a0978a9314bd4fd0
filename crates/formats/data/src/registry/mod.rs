//! Converts values to and from the Schema Registry formats: Avro, Protobuf and JSON Schema.
//!
//! Each format generates schema text from a [`Schema`], and builds a [`ValueCodec`] from registered
//! schema text to read and write records. Registry requests are left to the caller.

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

/// Generates the schema text to register. Pass `None` for schemaless values.
pub fn text(schema_type: SchemaType, schema: Option<&Schema>, options: Options) -> Result<String> {
    match schema_type {
        SchemaType::Avro => avro::text::generate_schema(schema, options),
        SchemaType::Json => json_schema::text::generate_schema(schema, options),
        SchemaType::Protobuf => protobuf::text::generate_schema(schema, options),
    }
}

/// Builds the record codec for a schema. `path` holds the Protobuf message indexes.
pub fn build_codec(
    parsed: &dyn ottla_schema::Schema,
    dependencies: &[Dependency],
    path: &[i32],
    options: Options,
) -> Result<Box<dyn ValueCodec>> {
    match parsed.schema_type() {
        SchemaType::Avro => avro::plan::build_codec(parsed, options),
        SchemaType::Json => json_schema::build_codec(parsed, dependencies, options),
        SchemaType::Protobuf => protobuf::plan::plan(parsed, path, options),
    }
}
