//! Tests through the traits of the crate, and what they share.

mod compatibility;
mod limits;
mod properties;
mod records;
mod texts;

use std::sync::Arc;

use crate::{CodecOptions, Dependency, Schema, SchemaError, SchemaType, Strictness};

fn try_parse(text: &str, dependencies: &[(&str, &str)]) -> Result<Arc<dyn Schema>, SchemaError> {
    let dependencies: Vec<_> = dependencies.iter().map(|&(name, text)| Dependency { name: name.to_owned(), text: text.into() }).collect();
    crate::parse(SchemaType::Protobuf, text, &dependencies, Strictness::New)
}

fn parse(text: &str) -> Arc<dyn Schema> {
    try_parse(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn proto3(declarations: &str) -> Arc<dyn Schema> {
    parse(&format!("syntax = \"proto3\"; {declarations}"))
}

/// Encodes JSON and decodes it again.
fn round_trip(schema: &dyn Schema, json: &str) -> Result<String, String> {
    let codec = schema.codec(&CodecOptions::default()).unwrap();
    let (mut bytes, mut text) = (Vec::new(), Vec::new());
    codec.encode(json, &mut bytes).and_then(|()| codec.decode(&[], &bytes, &mut text)).map_err(|error| error.0)?;
    Ok(String::from_utf8(text).unwrap())
}
