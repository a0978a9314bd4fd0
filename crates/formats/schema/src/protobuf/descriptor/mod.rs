//! Converts between the syntax tree and a serialized `FileDescriptorProto`.
//!
//! Numeric literals here are field numbers from `google/protobuf/descriptor.proto`. The generated
//! types are unsuitable because they drop custom options such as `confluent.field_meta`.

mod fields;
mod options;
mod reader;
mod writer;

pub(super) use self::reader::{drop_default_json_names, read};
pub(super) use self::writer::write;

const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;
