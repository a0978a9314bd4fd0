//! Tests how the converters handle Schema Registry responses.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use ottla_connect_api::{
    Bytes, Data, ErrorKind, Field, Properties, Schema, SchemaRef, Struct, Type, Value,
};
use ottla_schema::SchemaType;

/// Returns the URL of a registry that answers every request with this version.
fn start_mock_registry(version: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(std::io::Result::ok) {
            BufReader::new(&stream)
                .lines()
                .map_while(std::io::Result::ok)
                .take_while(|line| !line.is_empty())
                .for_each(drop);
            let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close";
            let _ = write!(
                stream,
                "{head}\r\nContent-Length: {}\r\n\r\n{version}",
                version.len()
            );
        }
    });
    url
}

#[tokio::test]
async fn latest_version_selects_the_protobuf_message_by_name() {
    let text =
        r#"syntax = "proto3"; message Paid { int64 id = 1; } message Refunded { int64 id = 1; }"#;
    let version = serde_json::json!({"subject": "t-value", "id": 1, "version": 1, "schemaType": "PROTOBUF", "schema": text});
    let url = start_mock_registry(version.to_string());
    let settings = [
        ("schema.registry.url", url.as_str()),
        ("auto.register.schemas", "false"),
        ("use.latest.version", "true"),
    ];
    let properties: Properties = settings
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    let config = super::options::protobuf()
        .parse(&properties)
        .expect("a config");
    let mut converter =
        super::converter::new(SchemaType::Protobuf, &config, false).expect("a converter");

    for (name, expected) in [
        ("Paid", vec![0u8, 8, 7]),
        ("Refunded", vec![2, 2, 8, 7]),
        ("Paid", vec![0, 8, 7]),
    ] {
        let schema = SchemaRef::new(
            Schema::structure(vec![Field::new("id", Schema::new(Type::Int64))]).with_name(name),
        );
        let data = Data::new(schema.clone(), Struct::new(schema, vec![Value::Int64(7)]));
        let bytes = converter
            .encode("t", &data, &mut Vec::new())
            .await
            .expect("written")
            .expect("bytes");
        assert_eq!(bytes[5..].to_vec(), expected, "{name}");
    }
}

#[tokio::test]
async fn a_rule_fails_a_source_and_warns_a_sink_once_unless_rules_are_disabled() {
    let rules = serde_json::json!({"domainRules": [{"name": "hide", "type": "ENCRYPT"}]});
    let url = start_mock_registry(
        serde_json::json!({"id": 1, "version": 1, "schema": "\"string\"", "ruleSet": rules})
            .to_string(),
    );

    for (disabled, expected, warnings) in
        [("false", Err(ErrorKind::Failed), 1), ("true", Ok(()), 0)]
    {
        let settings = [
            ("schema.registry.url", url.as_str()),
            ("auto.register.schemas", "false"),
            ("use.latest.version", "true"),
            ("rule.executors._default_.disabled", disabled),
        ];
        let config = super::options::avro().parse(
            &settings
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        );
        let mut converter =
            super::converter::new(SchemaType::Avro, &config.expect("a config"), false)
                .expect("a converter");
        let written = converter
            .encode(
                "t",
                &Data::new(Schema::new(Type::String), "secret"),
                &mut Vec::new(),
            )
            .await;

        assert_eq!(written.map(drop).map_err(|error| error.kind()), expected);
        for (topic, count) in [("t", warnings), ("u", 0)] {
            converter
                .decode(topic, Some(&Bytes::from_static(b"\0\0\0\0\x01\x02a")), &[])
                .await
                .expect("read");
            assert_eq!(
                converter
                    .take_warnings()
                    .iter()
                    .filter(|text| text.contains("'hide' (ENCRYPT) for readers"))
                    .count(),
                count
            );
        }
    }
}

#[tokio::test]
async fn a_null_read_as_its_default_is_recorded_in_the_ledger() {
    let text = r#"{"type": "object", "properties": {"n": {"oneOf": [{"type": "null"}, {"type": "integer", "default": 7}]}}}"#;
    let url = start_mock_registry(
        serde_json::json!({"id": 1, "version": 1, "schemaType": "JSON", "schema": text})
            .to_string(),
    );

    for (keeps_nulls, given, read, entries) in [
        ("false", "null", Some(7), 1),
        ("false", "7", Some(7), 0),
        ("true", "null", None, 0),
    ] {
        let settings = [
            ("schema.registry.url", url.as_str()),
            ("ignore.default.for.nullables", keeps_nulls),
        ];
        let properties: Properties = settings
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        let config = super::options::json_schema()
            .parse(&properties)
            .expect("a config");
        let mut converter =
            super::converter::new(SchemaType::Json, &config, false).expect("a converter");

        let data = converter
            .decode(
                "t",
                Some(&Bytes::from(format!("\0\0\0\0\x01{{\"n\": {given}}}"))),
                &[],
            )
            .await
            .expect("read");
        assert_eq!(
            (
                data.value.get("n").and_then(Value::as_i64),
                converter.take_discrepancies().len()
            ),
            (read, entries),
            "{given}"
        );
    }
}

#[tokio::test]
async fn the_ledger_has_the_nulls_and_types_that_protobuf_loses() {
    let text = r#"syntax = "proto3"; message Row { int32 plain = 1; optional int32 kept = 2; int32 day = 3; }"#;
    let url = start_mock_registry(
        serde_json::json!({"id": 1, "version": 1, "schemaType": "PROTOBUF", "schema": text})
            .to_string(),
    );
    let settings = [
        ("schema.registry.url", url.as_str()),
        ("auto.register.schemas", "false"),
        ("use.latest.version", "true"),
    ];
    let config = super::options::protobuf().parse(
        &settings
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
    );
    let mut converter =
        super::converter::new(SchemaType::Protobuf, &config.expect("a config"), false)
            .expect("a converter");

    let int = Schema::shared(Type::Int32, true);
    let day = Schema::new(Type::Int32).with_name("io.debezium.time.Date");
    let schema = SchemaRef::new(Schema::structure(vec![
        Field::new("plain", int.clone()),
        Field::new("kept", int),
        Field::new("day", day),
    ]));
    let data = Data::new(
        schema.clone(),
        Struct::new(schema, vec![Value::Null, Value::Null, Value::Int32(1)]),
    );
    converter
        .encode("t", &data, &mut Vec::new())
        .await
        .expect("written");
    assert_eq!(
        Vec::from_iter(
            converter
                .take_discrepancies()
                .into_iter()
                .filter_map(|discrepancy| discrepancy.column)
        ),
        ["plain", "day"]
    );
}
