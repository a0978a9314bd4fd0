//! A client of the Schema Registry, and serializers for Avro, Protobuf and JSON Schema.

mod avro_names;
mod cache;
mod config;
mod decoder;
mod encoder;
mod entities;
mod error;
mod files;
#[doc(hidden)]
pub mod internal;
mod local;
mod registry;
mod subject;
mod transport;
mod url;
mod wire;
mod writers;

pub use self::error::SerdesError;
pub use self::subject::SubjectNameStrategy;
