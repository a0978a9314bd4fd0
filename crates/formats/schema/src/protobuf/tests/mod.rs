//! Protobuf tests through the crate's traits, and their shared helpers.

mod compatibility;
mod editions;
mod groups;
mod limits;
mod plain;
mod properties;
mod records;
mod texts;

use std::sync::Arc;

use prost_reflect::{DescriptorPool, FileDescriptor};

use crate::{Codec, CodecOptions, Dependency, Schema, SchemaError, SchemaType, Strictness};

fn try_parse(text: &str, dependencies: &[(&str, &str)]) -> Result<Arc<dyn Schema>, SchemaError> {
    let dependencies: Vec<_> = dependencies
        .iter()
        .map(|&(name, text)| Dependency {
            name: name.to_owned(),
            text: text.into(),
        })
        .collect();
    crate::parse(SchemaType::Protobuf, text, &dependencies, Strictness::New)
}

fn parse(text: &str) -> Arc<dyn Schema> {
    try_parse(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn proto3(declarations: &str) -> Arc<dyn Schema> {
    parse(&format!("syntax = \"proto3\"; {declarations}"))
}

/// Loads a file that was compiled with `protoc -o NAME.binpb NAME.proto` in the folder `compiled`.
fn compiled_file(descriptor_set: &[u8]) -> FileDescriptor {
    let pool = DescriptorPool::decode(descriptor_set).unwrap();
    pool.files().next().unwrap()
}

fn plain_json_codec(schema: &dyn Schema) -> Box<dyn Codec> {
    schema
        .codec(&CodecOptions {
            plain_json: true,
            ..CodecOptions::default()
        })
        .unwrap()
}

fn encode_json(codec: &dyn Codec, json: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    codec
        .encode(json, &mut bytes)
        .map(|()| bytes)
        .map_err(|error| error.0)
}

fn decode_to_json(codec: &dyn Codec, bytes: &[u8]) -> Result<String, String> {
    let mut text = Vec::new();
    codec
        .decode(&[], bytes, &mut text)
        .map(|()| String::from_utf8(text).unwrap())
        .map_err(|error| error.0)
}

/// Encodes JSON and decodes it again, as Confluent's tools do.
fn round_trip(schema: &dyn Schema, json: &str) -> Result<String, String> {
    let codec = schema.codec(&CodecOptions::default()).unwrap();
    decode_to_json(&*codec, &encode_json(&*codec, json)?)
}
