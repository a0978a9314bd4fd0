//! Tests of decoding with a schema file, with stubbed registry responses.

use std::sync::Arc;

use ottla_schema::{SchemaType, Strictness};
use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::client::RegistryClient;

const ID: &[u8] = b"\0\0\0\0\x07";

fn schema(text: &str) -> Arc<dyn Schema> {
    match text.strip_prefix("proto ") {
        Some(text) => ottla_schema::parse(
            SchemaType::Protobuf,
            &format!("syntax = \"proto3\"; {text}"),
            &[],
            Strictness::Stored,
        ),
        None => ottla_schema::parse(SchemaType::Avro, text, &[], Strictness::Stored),
    }
    .unwrap()
}

fn record(fields: &[&str]) -> String {
    let fields: Vec<String> = fields
        .iter()
        .map(|name| format!(r#"{{"name": "{name}", "type": "int", "default": 9}}"#))
        .collect();
    format!(
        r#"{{"type": "record", "name": "R", "fields": [{}]}}"#,
        fields.join(",")
    )
}

fn local_decoder(file: &str) -> Decoder {
    Decoder::local(
        &*schema(file),
        Part::Value,
        CodecOptions {
            plain_json: true,
            ..CodecOptions::default()
        },
    )
    .unwrap()
}

/// Returns a decoder that has cached this response for schema id 7.
fn decoder_with_cached_id(file: &str, answer: Result<&str>) -> Decoder {
    let mut decoder = local_decoder(file);
    decoder.enable_id_lookup(&RegistryClient::new("http://registry.invalid").unwrap().0);
    assert_eq!(decoder.missing("t", &[], ID), Some(SchemaId::Id(7)));
    let SchemaSource::Local(reader) = &mut decoder.source else {
        unreachable!()
    };
    reader.cache_fetch_result(
        "t",
        SchemaId::Id(7),
        answer.map(|text| (schema(text), 1)),
        &decoder.notices,
    );
    decoder
}

fn decode_to_string(decoder: &Decoder, after_id: &[u8]) -> String {
    let mut out = Vec::new();
    let decoded = decoder.decode("t", &[], &[ID, after_id].concat(), &mut out);
    decoded.map_or_else(
        |error| error.to_string(),
        |_| String::from_utf8(out).unwrap(),
    )
}

fn warnings(decoder: &Decoder) -> Vec<String> {
    decoder
        .notices()
        .take()
        .into_iter()
        .map(|notice| notice.text)
        .collect()
}

#[test]
fn an_unframed_record_that_looks_framed_is_read_whole() {
    let decoder = local_decoder(
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"long"},{"name":"s","type":"string"}]}"#,
    );
    // The letter d also encodes the length 50, and 50 letters follow it.
    let note = format!("the d{}", "x".repeat(50));
    for prefix in [&b""[..], ID] {
        let mut out = Vec::new();
        decoder
            .decode(
                "t",
                &[],
                &[prefix, &[0, 110][..], note.as_bytes()].concat(),
                &mut out,
            )
            .unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            format!(r#"{{"a":0,"s":"{note}"}}"#)
        );
    }
}

#[test]
fn avro_fields_are_matched_with_the_writers_by_name() {
    let decoder = decoder_with_cached_id(
        &record(&["credit", "new", "debit"]),
        Ok(&record(&["debit", "gone", "credit"])),
    );
    assert_eq!(
        decode_to_string(&decoder, &[2, 10, 4]),
        r#"{"credit":2,"new":9,"debit":1}"#
    );
    assert_eq!(warnings(&decoder), [""; 0]);
    assert_eq!(
        decode_to_string(
            &decoder_with_cached_id(r#""bytes""#, Ok(r#""string""#)),
            b"\x04hi"
        ),
        r#""hi""#
    );
    assert_eq!(
        decode_to_string(
            &decoder_with_cached_id(r#""string""#, Ok(r#""bytes""#)),
            b"hi"
        ),
        r#""hi""#
    );
}

#[test]
fn an_incompatible_record_is_not_retried_as_unframed() {
    // The framed record would also be a valid unframed record of the file's schema.
    let six = record(&["a", "b", "c", "d", "e", "f"]);
    assert_eq!(
        decode_to_string(&decoder_with_cached_id(&six, Ok(r#""int""#)), &[2]),
        "schema 7: int cannot be read as R"
    );
    assert_eq!(
        decode_to_string(
            &decoder_with_cached_id(r#""int""#, Ok("proto message M {}")),
            &[0]
        ),
        "schema 7: the schema is of type PROTOBUF, and not AVRO"
    );
}

#[test]
fn an_id_that_cannot_be_checked_is_mentioned_once() {
    let unknown = SerdesError::Registry {
        status: 404,
        error_code: 40403,
        message: "no schema 7".to_owned(),
    };

    for (decoder, expected) in [
        (local_decoder(r#""int""#), "only a registry could compare"),
        (
            decoder_with_cached_id(r#""int""#, Err(unknown)),
            "as the writer schema: no schema 7",
        ),
        (
            decoder_with_cached_id(r#""int""#, Err(SerdesError::Unavailable("down".to_owned()))),
            "as the writer schema: down",
        ),
    ] {
        assert_eq!(
            [
                decode_to_string(&decoder, &[2]),
                decode_to_string(&decoder, &[4])
            ],
            ["1", "2"]
        );
        assert!(
            matches!(&warnings(&decoder)[..], [notice] if notice.contains(expected)),
            "{expected}"
        );
    }
}

#[test]
fn a_protobuf_message_is_found_in_the_file_by_its_name() {
    let [paid, refunded] = [
        "message Paid { int32 paid = 1; }",
        "message Refunded { int32 refunded = 1; }",
    ];
    let decoder = decoder_with_cached_id(
        &format!("proto {refunded} {paid}"),
        Ok(&format!(
            "proto package p; {paid} {refunded} message Lost {{}}"
        )),
    );
    assert_eq!(
        [
            decode_to_string(&decoder, &[0, 8, 1]),
            decode_to_string(&decoder, &[2, 2, 8, 1])
        ],
        [r#"{"paid":1}"#, r#"{"refunded":1}"#]
    );
    assert!(decode_to_string(&decoder, &[2, 4]).contains("the schema file has no message p.Lost"));
    assert!(
        matches!(&warnings(&decoder)[..], [notice] if notice.starts_with("schema 7 differs from the schema file"))
    );
}

const NESTED: &str = "proto message A { int32 a = 1; string s = 2; message B { message C { message \
                      D { int32 d = 1; } } } }";

#[test]
fn valid_message_indexes_win_and_missing_ones_mean_the_first_message() {
    let decoder = decoder_with_cached_id(NESTED, Ok(NESTED));
    assert_eq!(
        decode_to_string(&decoder, &[8, 0, 0, 0, 0, 8, 5]),
        r#"{"d":5}"#
    );
    assert_eq!(warnings(&decoder), [""; 0]);
    // These bytes also parse as four message indexes, which match no message in the schema.
    assert_eq!(
        decode_to_string(&decoder, b"\x08\x02\x12\x02hj"),
        r#"{"a":2,"s":"hj"}"#
    );
    assert_eq!(decode_to_string(&decoder, b""), r#"{"a":0,"s":""}"#);
    assert_eq!(warnings(&decoder), [""; 0]);
    assert!(decode_to_string(&decoder, &[2, 2, 8, 5]).contains("no message at"));
}

#[test]
fn a_record_whose_message_is_unknown_is_an_error() {
    const TWO: &str = "proto message A { int32 a = 1; } message Tx { int32 b = 1; }";
    const PARTS: &str = "proto message A { int32 a = 1; B b = 2; } message B {}";
    const LINES: &str = "proto message A { message L {} } message B { message L {} }";

    for (file, after_id, expected) in [
        (TWO, &b"\x08\x05"[..], "does not say which"),
        (PARTS, b"\x08\x05", r#"{"a":5"#),
        (TWO, b"\x04\x0a\x02Tx\x08\x05", r#"{"b":5}"#),
        (
            PARTS,
            b"\x0a\x0a\x08Shipment\x08",
            "Shipment, which the schema lacks",
        ),
        (LINES, b"\x03\x0a\x01L", "several messages L"),
    ] {
        let decoded = decode_to_string(&local_decoder(file), after_id);
        assert!(decoded.contains(expected), "{decoded}");

        // A registry's schema gives the same result.
        let reader = Reader::new(&*schema(file), &CodecOptions::default()).unwrap();
        let bytes = [ID, after_id].concat();
        let mut out = Vec::new();
        let result = reader.framed(&Framed::read(Part::Value, &[], &bytes).unwrap(), &mut out);
        assert_eq!(result.is_ok(), expected.starts_with('{'), "{result:?}");
    }
}

#[test]
fn the_records_of_glue_and_apicurio_have_the_data_that_was_written() {
    const GOLDEN: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/golden/serializers"
    );
    let golden = |name: &str| std::fs::read_to_string(format!("{GOLDEN}/{name}")).unwrap();
    let bytes_of = |hex: &Value| -> Vec<u8> {
        let digits = hex.as_str().unwrap();
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        (0..digits.len()).step_by(2).map(byte).collect()
    };

    let lines = ["glue.jsonl", "apicurio2.jsonl", "apicurio3.jsonl"]
        .map(golden)
        .concat();
    assert_eq!(lines.lines().count(), 48);
    for line in lines.lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let file = case["schema"].as_str().unwrap();
        let schema_type = match file {
            "shop.proto" => SchemaType::Protobuf,
            "order.avsc" => SchemaType::Avro,
            _ => SchemaType::Json,
        };
        let schema =
            ottla_schema::parse(schema_type, &golden(file), &[], Strictness::Stored).unwrap();
        let part = if case["isKey"] == true {
            Part::Key
        } else {
            Part::Value
        };
        let decoder = Decoder::local(&*schema, part, CodecOptions::default()).unwrap();

        let bytes = bytes_of(&case["bytes"]);
        let headers = case["headers"].as_object().unwrap().iter();
        let headers = Vec::from_iter(headers.map(|(key, value)| RecordHeader {
            key: key.clone().into(),
            value: Some(bytes_of(value).into()),
        }));
        let mut out = Vec::new();
        decoder.decode("t", &headers, &bytes, &mut out).expect(line);

        // Empty maps are shown too.
        let mut decoded: serde_json::Map<String, Value> = serde_json::from_slice(&out).expect(line);
        decoded.retain(|_, value| !value.is_object());
        assert_eq!(Value::from(decoded), case["data"], "{line}");

        if schema_type == SchemaType::Protobuf {
            let fields = Envelope::protobuf_fields(&bytes).unwrap_or(bytes);
            assert_eq!(fields, b"\x0a\x03o-1\x10\xfa\x01", "{line}");
        }
    }
}

#[test]
fn a_chosen_message_yields_to_a_name_that_the_file_has() {
    let file = schema("proto message A { int32 a = 1; } message B { int32 b = 1; }");
    let options = CodecOptions {
        message: Some("B".to_owned()),
        ..CodecOptions::default()
    };
    let decoder = Decoder::local(&*file, Part::Value, options).unwrap();

    assert_eq!(
        decode_to_string(&decoder, b"\x03\x0a\x01A\x08\x05"),
        r#"{"a":5}"#
    );
    assert_eq!(
        decode_to_string(&decoder, b"\x03\x0a\x01C\x08\x05"),
        r#"{"b":5}"#
    );
    assert_eq!(decode_to_string(&decoder, b"\x08\x05"), r#"{"b":5}"#);
}

#[test]
fn a_leftover_header_of_apicurio_yields_to_confluents_frame() {
    let decoder = local_decoder("proto message A { int32 a = 1; } message B { int32 b = 1; }");
    let headers = [RecordHeader {
        key: "apicurio.protobuf.type".into(),
        value: Some("Gone".into()),
    }];

    let mut out = Vec::new();
    assert!(decoder.decode("t", &headers, &[8, 5], &mut out).is_err());
    decoder
        .decode("t", &headers, &[ID, &[2, 2, 8, 5]].concat(), &mut out)
        .unwrap();
    assert_eq!(out, br#"{"b":5}"#);
}

#[test]
fn a_first_message_reads_the_same_with_and_without_its_path() {
    let decoder = local_decoder(NESTED);
    let codec = schema(NESTED).codec(&CodecOptions::default()).unwrap();
    proptest!(|(a in any::<i32>(), s in "[a-z\0\u{2}]{0,12}")| {
        let mut data = Vec::new();
        codec.encode(&serde_json::json!({"a": a, "s": s}).to_string(), &mut data).unwrap();
        prop_assert_eq!(decode_to_string(&decoder, &data), decode_to_string(&decoder, &[&[0], &data[..]].concat()));
    });
}

#[test]
fn a_schema_file_reads_the_frames_of_other_registries() {
    use std::io::Write;

    let glue = |compression: u8, data: &[u8]| [&[3, compression], &[7; 16][..], data].concat();
    let apicurio = |data: &[u8]| [&[0; 8][..], &[7], data].concat();
    let zlib = |data: &[u8]| {
        let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    };
    let json = |decoder: &Decoder, bytes: &[u8]| {
        let mut out = Vec::new();
        decoder.decode("t", &[], bytes, &mut out).ok()?;
        String::from_utf8(out).ok()
    };

    let avro = local_decoder(&record(&["a", "b"]));
    for bytes in [
        [&[0xc3, 1], &[7; 8][..], &[2, 4]].concat(),
        glue(0, &[2, 4]),
        glue(5, &zlib(&[2, 4])),
        apicurio(&[2, 4]),
    ] {
        assert_eq!(json(&avro, &bytes).as_deref(), Some(r#"{"a":1,"b":2}"#));
        assert_eq!(json(&avro, &bytes[..9]), None);
    }

    let protobuf = local_decoder("proto message Z { int32 z = 1; } message A { int32 a = 1; }");
    for bytes in [glue(0, b"\0\x08\x05"), apicurio(b"\x03\x0a\x01A\x08\x05")] {
        assert_eq!(json(&protobuf, &bytes).as_deref(), Some(r#"{"a":5}"#));
    }

    let repeated = [&[0][..], &[8, 5].repeat(9 << 20)].concat();
    assert_eq!(json(&protobuf, &glue(5, &zlib(&repeated))), None);
}

#[test]
fn a_glue_frame_that_is_also_valid_avro_is_read_as_a_frame() {
    let decoder = local_decoder(
        r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"},
            {"name": "b", "type": "int"}, {"name": "c", "type": "bytes"}]}"#,
    );

    // Without a frame, the UUID's first byte says that 18 bytes follow.
    for (uuid, start) in [
        (b"\x24aaaaa\x45a\x9aaaaaaaa", r#"{"a":1,"b":2,"#),
        (b"\x24aaaaaaaaaaaaaaa", r#"{"a":-2,"b":0,"#),
    ] {
        let bytes = [&[3, 0][..], &uuid[..], &[2, 4, 0][..]].concat();
        let mut out = Vec::new();
        decoder.decode("t", &[], &bytes, &mut out).unwrap();

        let json = String::from_utf8(out).unwrap();
        assert!(json.starts_with(start), "{json}");
    }
}
