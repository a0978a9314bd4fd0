//! Tests that a record of a changed schema is read, or stops its reader, and is never skipped.

use ottla_schema::{CodecOptions, Strictness};
use ottla_serdes_core::Frame;
use ottla_sql_language::{Field, SqlType};

use super::registered::text;
use super::*;
use crate::{ErrorCause, RecordError, SchemaType, widens};

/// Returns a registry with a schema whose field `a` is declared as `field`, and a record of it.
fn record(format: Format, field: &str, json: &str) -> (Arc<MemoryRegistry>, Vec<u8>) {
    let schema_type = format.schema_type().unwrap();
    let (schema, path): (_, &[i32]) = match schema_type {
        SchemaType::Avro => (
            format!(r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{field}}}]}}"#),
            &[],
        ),
        SchemaType::Json => (
            format!(r#"{{"type":"object","properties":{{"a":{field}}}}}"#),
            &[],
        ),
        SchemaType::Protobuf => (
            format!(r#"syntax = "proto3"; message R {{ {field} }}"#),
            &[0],
        ),
    };
    let registry = Arc::new(MemoryRegistry::default());
    registry
        .import("t-value", &text(schema_type, &schema), 7)
        .unwrap();

    let parsed = ottla_schema::parse(schema_type, &schema, &[], Strictness::New).unwrap();
    let mut bytes = Frame::new_prefix(7, path).prefix;
    parsed
        .codec(&CodecOptions::default())
        .unwrap()
        .encode(&format!(r#"{{"a":{json}}}"#), &mut bytes)
        .unwrap();
    (registry, bytes)
}

fn reader(format: Format, sql_type: &str, registry: &Arc<MemoryRegistry>) -> Serde {
    serde_with(&FormatSpec::new(format), &format!("A {sql_type}"), registry)
}

fn read_one(serde: &Serde, bytes: &[u8]) -> Result<Value, RecordError> {
    Ok(serde.read("t", bytes)?.unwrap().remove(0))
}

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}"#;
const NESTED: &str = r#"{"type":"array","items":{"type":"record","name":"N","fields":[
    {"name":"b","type":"long"},{"name":"c","type":"int"}]}}"#;
const INTEGER_OR_TEXT: &str = r#"{"oneOf":[{"type":"integer"},{"type":"string"}]}"#;

#[test]
fn values_that_fit_their_column_are_read() {
    use Format::{Avro, JsonSr, Protobuf};

    let seven = || Value::Integer(7);
    for (format, column, field, json, expected) in [
        (Avro, "INT", r#""long""#, "7", seven()),
        (Avro, "INT", r#""double""#, "7.0", seven()),
        (Avro, "BIGINT", r#""float""#, "7.0", Value::BigInt(7)),
        (Avro, "DOUBLE", r#""long""#, "7", Value::Double(7.0)),
        (Avro, "STRING", r#""bytes""#, r#""hi""#, "hi".into()),
        (
            Avro,
            "BYTES",
            r#""string""#,
            r#""hi""#,
            Value::Bytes("hi".into()),
        ),
        (Avro, "INT", r#"["int","string"]"#, r#"{"int":7}"#, seven()),
        (Avro, "INT", r#"["null","string"]"#, "null", Value::Null),
        (
            Avro,
            "DECIMAL(3,2)",
            DECIMAL,
            r#""\u0007""#,
            decimal("0.07"),
        ),
        (Protobuf, "INT", "int64 a = 1;", "7", seven()),
        (Protobuf, "INT", "uint32 a = 1;", "7", seven()),
        (Protobuf, "INT", "bool a = 1;", "true", Value::Integer(1)),
        (Protobuf, "BOOLEAN", "int32 a = 1;", "1", true.into()),
        (
            Protobuf,
            "INT",
            "oneof o { int32 a = 1; string b = 2; }",
            "7",
            seven(),
        ),
        (
            Protobuf,
            "STRING",
            "repeated string a = 1;",
            r#"["hi"]"#,
            "hi".into(),
        ),
        (
            Protobuf,
            "ARRAY<STRING>",
            "string a = 1;",
            r#""hi""#,
            Value::array(["hi".into()]),
        ),
        (
            JsonSr,
            "BIGINT",
            r#"{"type":"number"}"#,
            "7",
            Value::BigInt(7),
        ),
        (JsonSr, "INT", INTEGER_OR_TEXT, "7", seven()),
        (
            JsonSr,
            "INT",
            r#"{"type":["integer","string"]}"#,
            "7",
            seven(),
        ),
        (JsonSr, "INT", "{}", "7", seven()),
    ] {
        let (registry, bytes) = record(format, field, json);
        let value = read_one(&reader(format, column, &registry), &bytes);
        assert_eq!(value, Ok(expected), "{format} {field} as {column}");
    }
}

#[test]
fn any_other_value_stops_the_reader_and_names_a_type_that_reads_it() {
    use Format::{Avro, JsonSr, Protobuf};

    for (format, column, field, json, wider) in [
        (Avro, "INT", r#""long""#, "5000000000", "BIGINT"),
        (Avro, "BIGINT", r#""double""#, "7.5", "DOUBLE"),
        (Avro, "STRING", r#""bytes""#, r#""\u00ff""#, "BYTES"),
        (
            Avro,
            "INT",
            r#"["int","string"]"#,
            r#"{"string":"x"}"#,
            "STRING",
        ),
        (Avro, "DECIMAL(6,1)", DECIMAL, r#""\u0007""#, "DECIMAL(7,2)"),
        (
            Avro,
            "ARRAY<STRUCT<B INT, C INT>>",
            NESTED,
            r#"[{"b":5000000000,"c":1}]"#,
            "ARRAY<STRUCT<B BIGINT, C INT>>",
        ),
        (Protobuf, "INT", "uint32 a = 1;", "4000000000", "BIGINT"),
        (Protobuf, "BOOLEAN", "int32 a = 1;", "2", "INT"),
        (
            Protobuf,
            "INT",
            "enum E { X = 0; Y = 1; } E a = 1;",
            r#""Y""#,
            "STRING",
        ),
        (
            Protobuf,
            "STRING",
            "repeated string a = 1;",
            r#"["x","y"]"#,
            "ARRAY<STRING>",
        ),
        (JsonSr, "BIGINT", r#"{"type":"number"}"#, "7.5", "DOUBLE"),
        (JsonSr, "BIGINT", INTEGER_OR_TEXT, r#""x""#, "STRING"),
    ] {
        let case = format!("{format} {field} as {column}");
        let type_of = |text: &str| columns(&format!("A {text}")).remove(0).sql_type;
        let (registry, bytes) = record(format, field, json);
        let narrow = reader(format, column, &registry);

        let error = read_one(&narrow, &bytes).expect_err(&case);
        assert_eq!(error.fault, ErrorCause::Setup, "{case}");
        assert!(error.message.contains("path: ->A"), "{case}: {error}");
        assert_eq!(
            error.mismatch.unwrap().wider_type,
            Some(SqlType::Struct([Field::new("A", type_of(wider))].into())),
            "{case}"
        );

        assert!(widens(&type_of(column), &type_of(wider), format), "{case}");
        let value = read_one(&reader(format, wider, &registry), &bytes).expect(&case);
        assert!(!value.is_null(), "{case}");
        assert_eq!(
            read_one(&narrow.only(&[false]), &bytes),
            Ok(Value::Null),
            "an unused column stops nothing: {case}"
        );
    }
}

#[test]
fn a_value_that_no_wider_type_reads_still_stops_the_reader() {
    for (format, field, json) in [
        (Format::JsonSr, "{}", r#""x""#),
        (Format::Avro, NESTED, "[]"),
    ] {
        let (registry, bytes) = record(format, field, json);
        let error = read_one(&reader(format, "INT", &registry), &bytes).unwrap_err();
        assert_eq!(error.fault, ErrorCause::Setup, "{format}: {error}");
    }
}

#[test]
fn an_invalid_record_of_a_changed_schema_may_be_skipped() {
    let (registry, bytes) = record(Format::Avro, r#""long""#, "5000000000");
    let error = read_one(&reader(Format::Avro, "INT", &registry), &bytes[..7]).unwrap_err();
    assert!(error.is_skippable(), "{error}");
}
