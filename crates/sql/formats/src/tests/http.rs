//! Tests of the HTTP registry client against canned responses.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use ottla_schema::SchemaType;

use crate::{
    ErrorCause, Format, FormatSpec, HttpRegistry, Part, RegistryError, SchemaRegistry, SchemaText,
    Serde,
};

fn mock_registry(answers: &[(u16, &'static str)]) -> HttpRegistry {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let answers = answers.to_vec();
    let registry =
        HttpRegistry::from_url(&format!("http://{}", listener.local_addr().unwrap())).unwrap();

    std::thread::spawn(move || {
        for (status, body) in answers {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let head: Vec<_> = stream
                .by_ref()
                .lines()
                .map(|line| line.unwrap().to_lowercase())
                .take_while(|line| !line.is_empty())
                .collect();
            let length = head
                .iter()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream
                .read_exact(&mut vec![0; length.unwrap_or(0)])
                .unwrap();
            write!(
                stream.get_mut(),
                "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
    });

    registry
}

fn check(answers: &[(u16, &'static str)]) -> Result<(), RegistryError> {
    mock_registry(answers).check(
        "t-value",
        &SchemaText {
            schema_type: SchemaType::Avro,
            text: r#""int""#.into(),
            references: Vec::new(),
        },
    )
}

#[test]
fn a_check_refuses_an_incompatible_schema_unless_the_subject_has_it() {
    let incompatible = (
        200,
        r#"{"is_compatible": false, "messages": ["TYPE_MISMATCH"]}"#,
    );
    assert_eq!(check(&[(200, r#"{"is_compatible": true}"#)]), Ok(()));
    assert_eq!(
        check(&[
            incompatible,
            (
                200,
                r#"{"subject": "t-value", "id": 1, "version": 1, "schema": "\"int\""}"#
            )
        ]),
        Ok(())
    );

    let refusal = check(&[
        incompatible,
        (
            404,
            r#"{"error_code": 40403, "message": "Schema not found"}"#,
        ),
    ]);
    assert!(
        matches!(&refusal, Err(RegistryError::Refused(reason)) if reason.contains("TYPE_MISMATCH")),
        "{refusal:?}"
    );
}

#[test]
fn write_rule_stops_the_query_without_skipping_rows() {
    let plain = (200, r#"{"id": 1, "version": 1, "schema": "\"int\""}"#);
    let ruled = (
        200,
        r#"{"id": 1, "version": 1, "schema": "\"int\"", "ruleSet": {"domainRules": [{"name": "hide"}]}}"#,
    );
    let config = (200, "{}");
    let overriding = (
        200,
        r#"{"overrideRuleSet": {"domainRules": [{"name": "hide"}]}}"#,
    );
    let unknown = (
        404,
        r#"{"error_code": 40403, "message": "Schema not found"}"#,
    );

    // The client fetches the config and latest version. If there is a rule, it looks the schema up
    // instead of registering. After registering, it fetches both again, then the id.
    for answers in [
        &[overriding, plain, unknown][..],
        &[config, ruled, unknown],
        &[config, plain, plain, config, plain, ruled],
    ] {
        let registry = std::sync::Arc::new(mock_registry(answers));
        let serde = Serde::new(
            &FormatSpec::new(Format::Avro),
            Part::Value,
            &super::columns("A INT"),
            Some(registry),
        )
        .unwrap();
        let refusal = serde.to_bytes("t", &[1.into()]).unwrap_err();
        assert!(
            refusal.fault == ErrorCause::Setup && refusal.message.contains("the rule 'hide'"),
            "{refusal:?}"
        );
    }
}

#[test]
fn stream_may_use_an_existing_version_with_a_write_rule() {
    let ruled = (
        200,
        r#"{"id": 7, "version": 1, "schema": "\"int\"", "ruleSet": {"domainRules": [{"name": "hide"}]}}"#,
    );
    let schema = SchemaText {
        schema_type: SchemaType::Avro,
        text: r#""int""#.into(),
        references: Vec::new(),
    };
    assert_eq!(
        mock_registry(&[(200, "{}"), ruled, ruled]).register("t-value", &schema),
        Ok(7)
    );
}

#[test]
fn uint64_sign_overflow_warns_once() {
    let version = (
        200,
        r#"{"id": 1, "version": 1, "schemaType": "PROTOBUF", "schema": "message M { optional uint64 n = 1; }"}"#,
    );

    // Expected requests: the schema by id (reader, then writer), followed by the rules.
    let client = mock_registry(&[version, version, (200, "{}"), version, version])
        .client()
        .clone();
    let registry = std::sync::Arc::new(HttpRegistry::from(client));
    let spec = FormatSpec::new(Format::Protobuf).with(crate::property::SCHEMA_ID, "1");
    let serde = Serde::new(
        &spec,
        Part::Value,
        &super::columns("`n` BIGINT"),
        Some(registry.clone()),
    )
    .unwrap();

    let record = b"\0\0\0\0\x01\0\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    for _ in 0..2 {
        assert_eq!(
            super::serialize_row(&serde, &super::read(&serde, record).unwrap()),
            record
        );
    }

    let [read, written] = &registry.notices()[..] else {
        panic!("two notices")
    };
    assert!(
        read.starts_with("with schema 1, M.n has a value of 2^63 or more"),
        "{read}"
    );
    assert!(
        written.starts_with("with schema 1, M.n has no sign"),
        "{written}"
    );
}

#[test]
fn read_rule_notice_is_queued_except_in_a_server() {
    let ruled = (
        200,
        r#"{"schema": "\"int\"", "ruleSet": {"domainRules": [{"name": "hide"}]}}"#,
    );
    let of_server = mock_registry(&[ruled; 4]);
    let of_question = HttpRegistry::from(of_server.client().clone());
    for (registry, waiting) in [(of_server, 0), (of_question, 1)] {
        assert!(
            [1, 1]
                .iter()
                .all(|id| registry.schema(crate::SchemaId::Id(*id), None).is_ok())
        );
        assert_eq!(registry.notices().len(), waiting);
    }
}
