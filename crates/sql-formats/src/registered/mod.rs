//! AVRO, PROTOBUF, JSON_SR and PROTOBUF_NOSR. As in ksqlDB, a row passes through Connect's data, so
//! the bytes and the schemas are those of Connect's converters.

mod layouts;
mod own;
mod physical;
mod reading;
mod writing;

pub(crate) use self::layouts::{Registered, Unregistered};
pub(crate) use self::own::{DEFAULT_PRECISION, PRECISION, message_name, own_schema};
pub use self::own::{columns_as_struct, options_of};
pub use self::physical::Physical;
