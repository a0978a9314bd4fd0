//! Decodes the records of undeclared topics with the decoder of `ottla consume`.
//!
//! `avro`, `protobuf` and `json_schema` describe the JSON that it prints as a tree of `node`s.
//! `evolution` adapts that tree to the newest version of its schema, and `rewrite` the JSON.

mod avro;
mod evolution;
mod json_schema;
mod node;
mod protobuf;
mod rewrite;
mod schemas;

pub(crate) use self::schemas::{TopicSchemas, parse_frame};
