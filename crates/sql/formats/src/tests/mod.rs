//! Tests of the formats through the interface of the crate.

mod agreement;
mod guesses;
mod http;
mod plain;
mod properties;
mod registered;
mod scans;
mod schema_changes;

use std::sync::Arc;

use ottla_sql_language::{Column, NoTypes, Row, SqlResult, Value, parse_schema};

use crate::{Format, FormatSpec, MemoryRegistry, Part, Sample, SchemaGuess, SchemaRegistry, Serde};

fn is_time(text: &str) -> bool {
    text.starts_with("20")
}

fn sample_of(part: Part, records: &[&[u8]]) -> Sample {
    let mut sample = Sample::new(part, is_time);
    records.iter().for_each(|bytes| sample.add(&[], bytes));
    sample
}

fn guess(
    topic: &str,
    part: Part,
    records: &[&[u8]],
    registry: Option<Arc<dyn SchemaRegistry>>,
) -> SqlResult<SchemaGuess> {
    crate::guess(topic, &mut sample_of(part, records), registry.as_ref())
}

fn columns(text: &str) -> Vec<Column> {
    parse_schema(text, &NoTypes).unwrap().columns
}

fn serde_with(spec: &FormatSpec, schema: &str, registry: &Arc<MemoryRegistry>) -> Serde {
    Serde::new(
        spec,
        Part::Value,
        &columns(schema),
        Some(registry.clone() as Arc<dyn SchemaRegistry>),
    )
    .unwrap()
}

fn serde(format: Format, schema: &str) -> Serde {
    serde_with(&FormatSpec::new(format), schema, &Arc::default())
}

fn read(serde: &Serde, bytes: impl AsRef<[u8]>) -> Result<Row, String> {
    serde
        .read("t", bytes.as_ref())
        .map(Option::unwrap)
        .map_err(|error| error.message)
}

fn serialize_row(serde: &Serde, row: &[Value]) -> Vec<u8> {
    serde.to_bytes("t", row).unwrap().unwrap()
}

fn decimal(text: &str) -> Value {
    crate::decimals::parse(text).unwrap().into()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, impl ToString>, part: &str) {
    let message = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(message.contains(part), "{message}");
}
