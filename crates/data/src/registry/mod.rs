//! Values in the three formats whose schemas a Schema Registry keeps.
//!
//! Each format makes the text of a schema from a [`Schema`], and a [`Plan`] from a registered text.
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
use self::model::{Format, Registered};
pub use self::model::{Plan, Tell};
pub use self::options::Options;
use crate::{Result, Schema};

fn format(schema_type: SchemaType) -> &'static Format {
    match schema_type {
        SchemaType::Avro => &avro::FORMAT,
        SchemaType::Json => &json_schema::FORMAT,
        SchemaType::Protobuf => &protobuf::FORMAT,
    }
}

/// Returns the text to register for a schema, or for values without one.
pub fn text(schema_type: SchemaType, schema: Option<&Schema>, options: Options) -> Result<String> {
    (format(schema_type).text)(schema, options)
}

/// Returns the reader and writer of a schema's records. `path` holds the indexes of a Protobuf message.
pub fn plan(parsed: &dyn ottla_schema::Schema, dependencies: &[Dependency], path: &[i32], options: Options) -> Result<Box<dyn Plan>> {
    (format(parsed.schema_type()).plan)(&Registered { parsed, dependencies, path }, options)
}
