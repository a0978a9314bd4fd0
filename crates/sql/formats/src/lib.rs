//! The formats in which ottla's SQL reads and writes records. A [`FormatSpec`] says how a key or a
//! value is laid out, and a [`Serde`] reads and writes its columns. [`infer`] takes columns from a
//! [`SchemaRegistry`], [`schema_of`] makes the schema for columns, and [`guess`] looks at records.
//!
//! Invariant: only invalid records yield [`ErrorCause::Record`], so neither a Schema Registry
//! outage nor a new version of a schema makes a query skip records.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod decimals;
mod declared;
mod delimited;
mod error;
mod format;
mod guess;
mod inferred_type;
mod json;
mod kafka;
mod layout;
mod registered;
mod registry;
mod schemas;
mod serde;
#[cfg(test)]
mod tests;
mod widening;

pub use ottla_schema::SchemaType;
pub use ottla_serdes_core::{Part, Reference, SchemaId, SchemaText};

pub use self::error::{ErrorCause, RecordError, RegistryError, SchemaMismatch};
pub use self::format::{
    Format, FormatSpec, Wrapping, avro_key_schema_name, parse_delimiter, property,
};
pub use self::guess::{Projection, Sample, SchemaDrift, SchemaGuess, UsedFields, guess, is_blank};
pub use self::inferred_type::{InferredType, Member, StringContent};
pub use self::json::{RowBuffer, Transcoder, coerce};
pub use self::registry::{HttpRegistry, MemoryRegistry, SchemaRegistry, StoredSchema, subject};
pub use self::schemas::{InferredColumns, infer, schema_of};
pub use self::serde::{Serde, validate};
pub use self::widening::widens;

pub use crate::decimals::rescale_exact;
pub use crate::registered::{SchemaCodec, message_name, options_of, unregistered_schema};
