//! The three formats without a converter around them, for SQL, which asks the registry itself.

use ottla_connect_api::{Result, Schema};
use ottla_schema::{Dependency, SchemaType};

pub use super::model::Plan;
use super::model::{Format, Registered};
pub use super::options::Options;
use super::{avro, json_schema, protobuf};

fn format(schema_type: SchemaType) -> &'static Format {
    match schema_type {
        SchemaType::Avro => &avro::FORMAT,
        SchemaType::Json => &json_schema::FORMAT,
        SchemaType::Protobuf => &protobuf::FORMAT,
    }
}

/// Returns the text to register for Connect's schema.
pub fn text(schema_type: SchemaType, schema: &Schema, options: Options) -> Result<String> {
    (format(schema_type).text)(Some(schema), options)
}

/// Returns the reader and writer of a schema's records. `path` holds the indexes of a Protobuf message.
pub fn plan(parsed: &dyn ottla_schema::Schema, dependencies: &[Dependency], path: &[i32], options: Options) -> Result<Box<dyn Plan>> {
    (format(parsed.schema_type()).plan)(&Registered { parsed, dependencies, path }, options)
}
