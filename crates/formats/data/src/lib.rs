//! Kafka Connect's data model (values and schemas) and its conversion to and from Avro, Protobuf
//! and JSON. Connect and SQL both read and write their records through this crate.
//!
//! `ottla_schema` implements the wire formats. This crate maps values onto them.
//!
//! The crate `ottla` re-exports the types at this root as `ottla::connect`. The modules are
//! internal and may change in any release.
//!
//! Source: `org.apache.kafka.connect.data`.

mod data;
mod decimal;
mod error;
pub mod java_text;
pub mod json;
pub mod maps;
pub mod registry;
mod schema;
pub mod validation;
mod value;

pub use bigdecimal::BigDecimal;
pub use bytes::Bytes;
pub use data::Data;
pub use error::{ConnectError, ErrorKind, Result};
pub use schema::{Field, Logical, Schema, SchemaRef, Type};
pub use value::{Struct, Value};

type JsonMap = serde_json::Map<String, serde_json::Value>;
