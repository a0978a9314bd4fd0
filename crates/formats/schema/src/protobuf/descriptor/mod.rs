//! Converts between a tree and the bytes of a `FileDescriptorProto`.
//!
//! The numbers in this module are the fields of `google/protobuf/descriptor.proto`. Its generated
//! types would not do: they drop `confluent.field_meta` and the other extensions of options.

mod fields;
mod options;
mod reader;
mod writer;

pub(super) use self::reader::{drop_default_json_names, read};
pub(super) use self::writer::write;

const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;
