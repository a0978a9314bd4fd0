//! AVRO, PROTOBUF, JSON_SR and PROTOBUF_NOSR. As in ksqlDB, a row passes through Connect's data, so
//! the bytes and the schemas are those of Connect's converters.

mod layouts;
mod own;
mod physical;
mod reading;
mod writing;

pub(crate) use self::layouts::{Registered, Unchecked, Unregistered};
pub(crate) use self::own::{DEFAULT_PRECISION, PRECISION, own_schema};
pub use self::own::{message_name, options_of, unregistered_schema};
pub use self::physical::Physical;
