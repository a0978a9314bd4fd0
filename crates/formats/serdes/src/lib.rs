//! Serializers for Avro, Protobuf and JSON Schema, and a Schema Registry client.
//!
//! A [`Serializer`] converts Rust values to record bytes tagged with the registry id of their
//! [`Schema`], and a [`Deserializer`] converts them back. Both use a [`RegistryClient`] and are
//! wire-compatible with Confluent's clients. Applications use this crate as `ottla::serdes`. See
//! `src/guide/serializers.md` for examples.

#[doc(inline)]
pub use ottla_serdes_core::{
    Deserializer, RegistryClient, Schema, SchemaChoice, SerdesError, Serialized, Serializer,
    SubjectNameStrategy,
};
// The versions that `Serializer::protobuf` and `Schema::from_descriptor` take.
pub use ottla_serdes_core::{prost, prost_reflect};
