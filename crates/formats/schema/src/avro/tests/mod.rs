//! Tests Avro support through the public traits.

mod compatibility;
mod records;
mod resolver;
mod schemas;

use std::sync::Arc;

use crate::{Schema, SchemaError, SchemaType, Strictness};

fn to_double_quotes(text: &str) -> String {
    text.replace('\'', "\"")
}

fn try_parse(text: &str, strictness: Strictness) -> Result<Arc<dyn Schema>, SchemaError> {
    crate::parse(SchemaType::Avro, &to_double_quotes(text), &[], strictness)
}

fn schema(text: &str) -> Arc<dyn Schema> {
    try_parse(text, Strictness::New).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// Returns a record schema with 2^`levels` copies of `leaf`. `extra` is appended to each field.
fn exponential_schema(levels: usize, leaf: &str, extra: &str) -> String {
    (1..=levels).fold(record("T0", leaf), |inner, level| {
        record(
            &format!("T{level}"),
            &format!(
                "{{'name':'a','type':{inner}{extra}}},{{'name':'b','type':'T{}'{extra}}}",
                level - 1
            ),
        )
    })
}
