//! Serializers for Avro, Protobuf and JSON Schema, with a client of the Schema Registry.
//!
//! A [`Serializer`] turns a program's values into the bytes of a record, which name their [`Schema`]
//! by its id in a registry. A [`Deserializer`] turns them back. Both reach the registry through a
//! [`RegistryClient`], and write and read what Confluent's clients do. Programs use this crate as
//! `ottla::serdes`; `docs/rust/serializers.md` has examples.
//!
//! Invariant: records and their schemas are untrusted. Neither can make a deserializer use more
//! memory, stack or requests than the limits on that page allow.

// The public API.
mod client;
mod deserializer;
mod schema;
mod serializer;

// Used by the CLI tools.
mod decoder;
mod encoder;
#[doc(hidden)]
pub mod internal;

// Used by the broker.
mod validation;

// Shared code.
mod avro;
mod cache;
mod config;
mod entities;
mod error;
mod files;
mod local;
mod notices;
mod registry;
mod rules;
mod subject;
mod transport;
mod url;
mod wire;
mod writers;

/// The version of prost that [`Serializer::protobuf`] and [`Schema::from_descriptor`] take.
pub use {prost, prost_reflect};

pub use self::client::RegistryClient;
pub use self::deserializer::Deserializer;
pub use self::error::SerdesError;
pub use self::schema::Schema;
pub use self::serializer::{SchemaChoice, Serialized, Serializer};
pub use self::subject::SubjectNameStrategy;
