//! The AVRO, PROTOBUF, JSON_SR and PROTOBUF_NOSR formats. Like ksqlDB, they convert rows through
//! Connect's data model, so bytes and schemas match Connect's converters.

mod from_columns;
mod layouts;
mod physical;
mod reading;
mod to_columns;
mod writing;

pub(crate) use self::from_columns::{DEFAULT_PRECISION, generate_schema};
pub use self::from_columns::{message_name, options_of, unregistered_schema};
pub(crate) use self::layouts::{LenientJsonSrCodec, ProtobufNoSrCodec, RegistryCodec};
pub use self::physical::SchemaCodec;
pub(crate) use self::to_columns::sql_type;
