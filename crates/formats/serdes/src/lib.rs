//! Serializers for Avro, Protobuf and JSON Schema, and a Schema Registry client.
//!
//! A [`Serializer`] converts Rust values to record bytes tagged with the registry id of their
//! [`Schema`], and a [`Deserializer`] converts them back. Both use a [`RegistryClient`] and are
//! wire-compatible with Confluent's clients. Applications use this crate as `ottla::serdes`. See
//! `src/guide/serializers.md` for examples.
//!
//! Invariant: records and schemas are untrusted. They cannot make a deserializer exceed the memory,
//! stack and request limits in `src/guide/serializers.md`.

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
mod oauth;
mod registry;
mod rules;
mod subject;
mod transport;
mod url;
mod wire;
mod writers;

/// Re-exports the prost versions used by [`Serializer::protobuf`] and [`Schema::from_descriptor`].
pub use {prost, prost_reflect};

pub use self::client::RegistryClient;
pub use self::deserializer::Deserializer;
pub use self::error::SerdesError;
pub use self::schema::Schema;
pub use self::serializer::{SchemaChoice, Serialized, Serializer};
pub use self::subject::SubjectNameStrategy;
