//! Tests of the Schema Registry formats, including registry failures.

use std::io::{Read, Write};
use std::net::TcpListener;

use super::*;
use crate::{
    ErrorCause, HttpRegistry, RegistryError, SchemaText, SchemaType, Wrapping, infer, property,
    schema_of,
};

pub(super) fn text(schema_type: SchemaType, text: &str) -> SchemaText {
    SchemaText {
        schema_type,
        text: text.into(),
        references: Vec::new(),
    }
}

fn registry_with(schema_type: SchemaType, schema: &str) -> Arc<MemoryRegistry> {
    let registry = Arc::new(MemoryRegistry::default());
    registry
        .import("t-value", &text(schema_type, schema), 7)
        .unwrap();
    registry
}

fn infer_columns(registry: &MemoryRegistry, spec: &FormatSpec) -> Result<String, String> {
    let found = infer(registry, Some("t"), Part::Value, spec).map_err(|error| error.message)?;
    Ok(crate::layout::format_columns(&found.columns))
}

const PARCEL_SCHEMA: &str = r#"{"type": "record", "name": "Parcel", "fields": [
    {"name": "grams", "type": "int", "default": 5}, {"name": "to", "type": ["null", "string"]}, {"name": "fee", "type": "float"}]}"#;

#[test]
fn the_schemas_of_columns_have_ksqldbs_names() {
    let own = |spec: &FormatSpec, schema| schema_of(spec, &columns(schema)).unwrap().unwrap().text;
    let avro = FormatSpec::new(Format::Avro).with(property::FULL_SCHEMA_NAME, "a.B");
    assert_eq!(
        &*own(&avro, "`c.d` INT, E ARRAY<STRUCT<>>"),
        concat!(
            r#"{"type":"record","name":"B","namespace":"a","fields":[{"name":"c_d","type":["null","int"],"default":null},"#,
            r#"{"name":"E","type":["null",{"type":"array","items":["null",{"type":"record","name":"B_E","fields":[],"#,
            r#""connect.name":"a.B_E"}]}],"default":null}],"connect.name":"a.B"}"#
        )
    );
    assert_eq!(
        &*own(&avro.with_wrapping(Some(Wrapping::Unwrap)), "A BIGINT"),
        "\"long\""
    );

    let optional =
        FormatSpec::new(Format::Protobuf).with(property::NULLABLE_REPRESENTATION, "optional");
    assert_eq!(
        &*own(&optional, "A INT"),
        "syntax = \"proto3\";\n\nmessage ConnectDefault1 {\n  optional int32 A = 1;\n}\n"
    );
}

#[test]
fn writer_registers_its_schema_and_writes_the_id() {
    let registry = Arc::default();
    let serde = serde_with(&FormatSpec::new(Format::Avro), "A INT, B STRING", &registry);
    assert_eq!(
        serialize_row(&serde, &[1.into(), Value::Null]),
        [0, 0, 0, 0, 1, 2, 2, 0]
    );
    assert_eq!(registry.subjects(""), Ok(vec!["t-value".to_owned()]));
}

#[test]
fn protobuf_keeps_a_null_only_with_a_nullable_representation() {
    for format in [Format::Protobuf, Format::ProtobufNoSr] {
        let plain = FormatSpec::new(format);
        let with = |word| plain.clone().with(property::NULLABLE_REPRESENTATION, word);
        for (spec, back) in [
            (plain.clone(), Value::Integer(0)),
            (with("optional"), Value::Null),
            (with("wrapper"), Value::Null),
        ] {
            let serde = serde_with(&spec, "A INT, B INT", &Arc::default());
            assert_eq!(
                read(&serde, serialize_row(&serde, &[Value::Null, 0.into()])),
                Ok(vec![back, 0.into()])
            );
        }
    }
}

#[test]
fn names_keep_their_case_only_with_a_schema_id() {
    let registry = registry_with(SchemaType::Avro, PARCEL_SCHEMA);
    let spec = FormatSpec::new(Format::Avro);
    assert_eq!(
        infer_columns(&registry, &spec).unwrap(),
        "[`GRAMS` INTEGER, `TO` STRING, `FEE` DOUBLE]"
    );
    assert_eq!(
        infer_columns(&registry, &spec.clone().with(property::SCHEMA_ID, "7")).unwrap(),
        "[`grams` INTEGER, `to` STRING, `fee` DOUBLE]"
    );
    assert_refused(
        infer_columns(&registry, &spec.clone().with(property::SCHEMA_ID, "8")),
        "does not exist in the Schema Registry",
    );
    assert_refused(
        infer_columns(&registry, &FormatSpec::new(Format::Protobuf)),
        "You may want to set VALUE_FORMAT to 'AVRO'",
    );

    let bare = registry_with(SchemaType::Avro, "\"string\"");
    assert_refused(infer_columns(&bare, &spec), "anonymous type");
    assert_eq!(
        infer_columns(&bare, &spec.with_wrapping(Some(Wrapping::Unwrap))).unwrap(),
        "[`ROWVAL` STRING]"
    );
}

#[test]
fn a_schema_id_gives_defaults_and_refuses_what_it_cannot_hold() {
    let registry = registry_with(SchemaType::Avro, PARCEL_SCHEMA);
    let spec = FormatSpec::new(Format::Avro).with(property::SCHEMA_ID, "7");
    let serde = serde_with(&spec, "`grams` INT, `fee` DOUBLE", &registry);
    let bytes = serialize_row(&serde, &[Value::Null, 0.5.into()]);
    assert_eq!(bytes, [0, 0, 0, 0, 7, 10, 0, 0, 0, 0, 0x3f]);
    assert_eq!(
        serde
            .to_bytes("t", &[1.into(), Value::Null])
            .unwrap_err()
            .fault,
        ErrorCause::Record
    );
    assert_refused(
        serde_with(&spec, "`grams` INT", &registry).to_bytes("t", &[1.into()]),
        "required Avro field: [fee]",
    );
    assert_refused(
        serde_with(&spec, "X INT", &registry).to_bytes("t", &[1.into()]),
        "misses field with name: X",
    );

    let reader = |schema| serde_with(&FormatSpec::new(Format::Avro), schema, &registry);
    assert_eq!(
        read(&reader("GRAMS BIGINT, FEE STRING, OTHER INT"), &bytes),
        Ok(vec![5i64.into(), "0.5".into(), Value::Null])
    );
    assert_eq!(read(&reader("`TO` INT"), &bytes), Ok(vec![Value::Null]));
    assert_refused(
        read(&reader("FEE INT"), &bytes),
        "Cannot deserialize type float32 as type INTEGER for path: ->FEE",
    );
}

#[test]
fn a_message_is_chosen_by_its_name() {
    let file = "syntax = \"proto3\"; package p; import \"google/protobuf/wrappers.proto\"; message \
                A { int32 a = 1; } message B { google.protobuf.StringValue b = 1; }";
    let registry = registry_with(SchemaType::Protobuf, file);
    let spec = FormatSpec::new(Format::Protobuf)
        .with(property::UNWRAP_PRIMITIVES, "true")
        .with(property::FULL_SCHEMA_NAME, "p.B");
    let found = infer(&*registry, Some("t"), Part::Value, &spec).unwrap();
    assert_eq!(found.columns, columns("B STRING"));
    assert_refused(found.require_one_definition(Part::Value), "- p.A\n- p.B\n");
    let serde =
        Serde::for_insert(&spec, Part::Value, &found.columns, "t", "T", Some(registry)).unwrap();
    assert_eq!(
        serialize_row(&serde, &["x".into()]),
        [0, 0, 0, 0, 7, 2, 2, 10, 3, 10, 1, b'x']
    );
}

#[test]
fn a_record_without_a_path_is_read_if_its_schema_has_one_message() {
    let read_by = |messages: &str| {
        let registry = registry_with(
            SchemaType::Protobuf,
            &format!("syntax = \"proto3\"; message A {{ string a = 1; }} {messages}"),
        );
        read(
            &serde_with(&FormatSpec::new(Format::Protobuf), "A STRING", &registry),
            b"\0\0\0\0\x07\x0a\x02hi",
        )
    };
    assert_eq!(read_by(""), Ok(vec!["hi".into()]));
    assert_refused(read_by("message B {}"), "does not say which");
}

#[test]
fn inserted_key_is_serialized_like_existing_keys() {
    let registry = Arc::new(MemoryRegistry::default());
    registry
        .import("t-key", &text(SchemaType::Avro, r#"["null", "int"]"#), 3)
        .unwrap();

    let spec = FormatSpec::new(Format::Avro).with_wrapping(Some(Wrapping::Unwrap));
    let writer = |schema| {
        Serde::for_insert(
            &spec,
            Part::Key,
            &columns(schema),
            "t",
            "T",
            Some(registry.clone()),
        )
    };
    assert_eq!(
        serialize_row(&writer("K INT KEY").unwrap(), &[1.into()]),
        [0, 0, 0, 0, 3, 2, 2]
    );
    assert_refused(
        writer("K STRING KEY").map(drop),
        "would overwrite existing key schema",
    );
}

#[test]
fn json_with_a_recursive_schema_is_read_by_its_columns() {
    let registry = registry_with(
        SchemaType::Json,
        r##"{"type": "object", "properties": {"next": {"$ref": "#"}}}"##,
    );
    let serde = serde_with(&FormatSpec::new(Format::JsonSr), "A INT", &registry);
    assert_eq!(read(&serde, b"\0\0\0\0\x07{\"a\": 1}"), Ok(vec![1.into()]));
}

#[test]
fn json_with_a_schema_may_be_followed_by_a_window() {
    let registry = registry_with(
        SchemaType::Json,
        r#"{"type": "object", "properties": {"A": {"type": "integer"}}}"#,
    );
    let serde = serde_with(&FormatSpec::new(Format::JsonSr), "A BIGINT", &registry);
    for start in [0, 1_700_000_000_000_i64] {
        let followed = |json: &str| {
            read(
                &serde,
                [b"\0\0\0\0\x07", json.as_bytes(), &start.to_be_bytes()].concat(),
            )
        };
        assert_eq!(followed(r#"{"A": 1}"#), Ok(vec![1_i64.into()]));
        assert_refused(followed(r#"{"A": 1"#), "not JSON");
    }
}

/// Returns how a read error is classified after this registry response.
fn error_cause_for_response(status: &'static str, body: &'static str) -> ErrorCause {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            request.extend(byte);
        }
        write!(stream, "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    });

    let properties = [
        ("ksql.schema.registry.url", &*url),
        ("ksql.schema.registry.max.retries", "0"),
    ];
    let registry = HttpRegistry::from_server_properties(
        &properties
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    );
    let serde = Serde::new(
        &FormatSpec::new(Format::Avro),
        Part::Value,
        &columns("A INT"),
        Some(Arc::new(registry.unwrap().unwrap())),
    );
    let serde = serde.unwrap();
    let fault = serde.read("t", &[0, 0, 0, 0, 1, 0]).unwrap_err().fault;

    server.join().unwrap();
    assert_eq!(
        serde.read("t", &[0, 0, 0, 0, 1, 0]).unwrap_err().fault,
        fault,
        "the answer is remembered as what it was"
    );

    fault
}

#[test]
fn record_is_skippable_only_if_its_schema_id_is_unknown() {
    assert_eq!(
        error_cause_for_response(
            "404 Not Found",
            r#"{"error_code": 40403, "message": "Schema 1 not found"}"#
        ),
        ErrorCause::Record
    );
    assert_eq!(
        error_cause_for_response("404 Not Found", "<html>a proxy</html>"),
        ErrorCause::Setup
    );
    assert_eq!(
        error_cause_for_response("401 Unauthorized", "{}"),
        ErrorCause::Setup
    );
    assert_eq!(
        error_cause_for_response("503 Service Unavailable", "{}"),
        ErrorCause::RegistryDown
    );

    let alone = Serde::new(
        &FormatSpec::new(Format::Avro),
        Part::Value,
        &columns("A INT"),
        None,
    )
    .unwrap();
    assert_eq!(
        alone.read("t", &[0, 0, 0, 0, 1, 0]).unwrap_err().fault,
        ErrorCause::Setup
    );
    assert_eq!(
        alone.read("t", b"{}").unwrap_err().fault,
        ErrorCause::Record
    );
}

#[test]
fn the_registry_in_memory_gives_one_schema_one_id() {
    let registry = registry_with(SchemaType::Avro, "\"int\"");
    assert_eq!(
        registry.register("u-value", &text(SchemaType::Avro, r#"{"type": "int"}"#)),
        Ok(7)
    );
    assert_eq!(
        registry.register("u-value", &text(SchemaType::Avro, "\"long\"")),
        Ok(1)
    );
    assert!(matches!(
        registry.import("v-value", &text(SchemaType::Avro, "\"long\""), 7),
        Err(RegistryError::Refused(_))
    ));

    registry.delete_subject("u-value", true).unwrap();
    assert_eq!(
        [7, 1].map(|id| registry
            .schema(crate::SchemaId::Id(id), None)
            .unwrap()
            .is_some()),
        [true, false]
    );
}
