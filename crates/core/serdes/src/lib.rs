//! The Schema Registry client, and the encoding of records with schemas. `ottla-serdes` exports the
//! part of it that programs use.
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

// Used by the broker.
pub mod validation;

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

// For the tools and the services. `ottla-serdes` does not export these.
pub use self::avro::resolve_avro;
pub use self::cache::Cache;
pub use self::config::{
    RULES_DISABLED, RegistryConfig, URL, USER_INFO, is_auth_property, is_credential,
    is_registry_property, registry_properties, uses_oauth,
};
pub use self::decoder::{
    Decoded, Decoder, Envelope, Reader as RecordReader, unknown_fields_notice,
};
pub use self::encoder::Encoder;
pub use self::entities::{
    CompatibilityResult, Reference, References, RegisteredSchema, ResolvedSchema, SchemaText,
    Version,
};
pub use self::error::BoxedFuture;
pub use self::files::{SchemaFile, SharedFile, Side, load_schema};
pub use self::local::{LocalSchema, PublishMode};
pub use self::notices::{Notice, Notices};
pub use self::registry::{ChangeGuard, Registry};
pub use self::rules::{
    DISABLE_RULES_HINT, NoWriteRules, Rule, has_metadata, warn_about_read_rules,
};
pub use self::subject::{strategy_of_class, subject_name};
pub use self::url::RegistryUrl;
pub use self::wire::{Frame, Framed, IdLocation, Part, SchemaId};
pub use self::writers::{WriterSchemaCache, fetch as fetch_writer, warn_about_other_topic};
