//! Avro: `text` generates schemas, `types` maps them to Connect, and `binary` converts records.
//!
//! Source: `AvroData`, for the schema names and properties that other tools expect.

mod binary;
mod node;
pub(super) mod plan;
pub(crate) mod standalone;
pub(super) mod text;
mod types;

const NAMESPACE: &str = "io.confluent.connect.avro";
const SCHEMALESS_RECORD: &str = "io.confluent.connect.avro.Anything";
const DEFAULT_NAME: &str = "io.confluent.connect.avro.ConnectDefault";
const UNION: &str = "io.confluent.connect.avro.Union";
const ENUM: &str = "io.confluent.connect.avro.Enum";
const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
/// Marks a default that belongs to the field instead of its type.
const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
const FIXED_SIZE: &str = "connect.fixed.size";
const PRECISION: &str = "connect.decimal.precision";
const DEFAULT_PRECISION: i64 = 64;
/// The field names of the Avro record that wraps a schemaless value.
const SCHEMALESS_FIELDS: [&str; 9] = [
    "boolean", "bytes", "double", "float", "int", "long", "string", "array", "map",
];
