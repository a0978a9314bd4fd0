//! Tests of plain JSON output, compared with that of Confluent's tools.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use prost::Message as _;
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};

use super::{compiled_file, decode_to_json, encode_json, parse, plain_json_codec, proto3};
use crate::CodecOptions;

#[test]
fn only_confluent_style_json_adds_defaults_escapes_and_hides_fields() {
    for (text, bytes, own, confluents) in [
        (
            "message M { optional string s = 1; }",
            &b"\x0a\x06'=&<>\n"[..],
            r#"{"s":"'=&<>\n"}"#,
            r#"{"s":"\u0027\u003d\u0026\u003c\u003e\n"}"#,
        ),
        (
            "message M { optional E e = 1; repeated E r = 2; } enum E { CANCEL = 1; }",
            b"",
            r#"{"r":[]}"#,
            r#"{"e":"CANCEL","r":[]}"#,
        ),
        (
            "syntax = 'proto3'; message M { int32 a = 1; optional int32 b = 2; }",
            b"",
            r#"{"a":0}"#,
            r#"{"a":0}"#,
        ),
        (
            "package p; message M { extensions 2; } message N { extend M { optional int32 x = 2; } \
             }",
            b"\x10\0",
            r#"{"[p.N.x]":0}"#,
            "{}",
        ),
        (
            "message M { oneof o { group Big_One = 1 { optional int32 x = 1; } } }",
            b"\x0b\x08\x07\x0c",
            r#"{"bigOne":{"x":7}}"#,
            "{}",
        ),
    ] {
        let schema = parse(text);
        assert_eq!(
            decode_to_json(&*plain_json_codec(&*schema), bytes).as_deref(),
            Ok(own)
        );
        assert_eq!(
            encode_json(&*plain_json_codec(&*schema), own).as_deref(),
            Ok(bytes)
        );
        assert_eq!(
            decode_to_json(&*schema.codec(&CodecOptions::default()).unwrap(), bytes).as_deref(),
            Ok(confluents)
        );
    }
}

#[test]
fn unknown_fields_are_counted_at_every_level() {
    // Two extensions with the same number are ambiguous.
    let schema = parse(
        "message M { optional M m = 1; } extend M { optional int32 a = 2; optional bool b = 2; }",
    );
    let bytes = [0x10, 1, 0x0a, 4, 0x1b, 8, 1, 0x1c];
    let mut json = Vec::new();
    assert_eq!(
        plain_json_codec(&*schema).decode_counting(&[], &bytes, &mut json),
        Ok(2)
    );
    assert_eq!(json, br#"{"m":{}}"#);
}

#[test]
fn an_any_of_an_unknown_type_keeps_its_bytes() {
    let schema = proto3("message M { string id = 1; google.protobuf.Any data = 2; }");
    let bytes = b"\x0a\x01x\x12\x0c\x0a\x06t/a.Bc\x12\x02\x08\x01";
    let json = r#"{"id":"x","data":{"@type":"t/a.Bc","@value":"CAE="}}"#;
    assert_eq!(
        decode_to_json(&*plain_json_codec(&*schema), bytes).unwrap(),
        json
    );
    assert_eq!(
        encode_json(&*plain_json_codec(&*schema), json).unwrap(),
        bytes
    );
    assert!(
        decode_to_json(&*schema.codec(&CodecOptions::default()).unwrap(), bytes)
            .unwrap_err()
            .contains("\"t/a.Bc\"")
    );
    assert!(
        encode_json(
            &*plain_json_codec(&*schema),
            r#"{"data":{"@type":"t/a.Bc","@value":"","n":1}}"#
        )
        .unwrap_err()
        .contains("nothing else")
    );
}

#[test]
fn a_group_is_read_with_the_text_of_its_descriptor() {
    let file = compiled_file(include_bytes!("compiled/group.binpb"));
    let descriptor = parse(&STANDARD.encode(file.encode_to_vec()));
    let bytes = [0x0b, 8, 7, 0x0c];
    let json = r#"{"g":{"x":7}}"#;
    assert_eq!(
        encode_json(&*plain_json_codec(&*descriptor), json).unwrap(),
        bytes
    );
    assert_eq!(
        decode_to_json(&*plain_json_codec(&*parse(descriptor.canonical())), &bytes).unwrap(),
        json
    );
}

#[test]
fn built_in_files_support_editions() {
    let codec = plain_json_codec(&*proto3(
        "message M { google.protobuf.Api api = 1; google.protobuf.FeatureSet set = 2; }",
    ));
    let json = decode_to_json(&*codec, b"\x0a\x03\x42\x01e\x12\x02\x20\x02").unwrap();
    assert!(
        json.ends_with(r#""edition":"e"},"set":{"utf8Validation":"VERIFY"}}"#),
        "{json}"
    );
}

#[test]
fn a_wrong_wire_type_is_reported() {
    let error = decode_to_json(
        &*plain_json_codec(&*proto3("message M { M m = 1; string s = 2; }")),
        &[0x0a, 2, 0x10, 1],
    )
    .unwrap_err();
    assert_eq!(
        error,
        "M.m.s: the record has a varint here, which is not the wire type of the field"
    );
}

const PROTO2: &str = include_str!("compiled/fields.proto");
const EDITION: &str = "edition = '2024'; enum E { Z = 0; A = 1; B = -1; } extend M { sint64 x = 100; }
    message M {
      int32 a = 1 [default = 7]; uint64 b = 2; sfixed32 c = 3; string d = 4; bytes e = 5; E f = 6; repeated sint32 g = 7;
      repeated fixed64 h = 8 [features.repeated_field_encoding = EXPANDED]; I i = 9 [features.message_encoding = DELIMITED];
      repeated M j = 10; oneof o { bool k = 11; M l = 12; } float n = 13; extensions 100; message I { M m = 1; } }";

/// Generates JSON records that are valid for both schemas. Null represents an unset field.
fn record() -> impl Strategy<Value = Value> {
    let integers = (
        any::<Option<i32>>(),
        any::<Option<u64>>(),
        any::<Option<i32>>(),
        any::<Option<i64>>(),
    );
    let lists = (vec(any::<i32>(), 0..3), vec(any::<u64>(), 0..3));
    let others = (
        any::<Option<String>>(),
        any::<Option<Vec<u8>>>(),
        option::of(select(&["A", "B"][..])),
        any::<Option<bool>>(),
    );

    let flat = (integers, lists, others, any::<Option<i8>>()).prop_map(|((a, b, c, x), (g, h), (d, e, f, k), n)| {
        let b = b.map(|b| b.to_string());
        let x = x.map(|x| x.to_string());
        let e = e.map(|e| STANDARD.encode(e));
        let h: Vec<String> = h.iter().map(u64::to_string).collect();
        let n = n.map(|n| f64::from(n) / 4.0);
        json!({"a": a, "b": b, "c": c, "d": d, "e": e, "f": f, "g": g, "h": h, "j": [], "k": k, "n": n, "[x]": x})
    });

    let nested = flat.prop_recursive(3, 12, 4, |inner| {
        (
            inner.clone(),
            option::of(inner.clone()),
            vec(inner.clone(), 0..3),
            option::of(inner),
        )
            .prop_map(|(mut own, i, j, l)| {
                own["i"] = i.map_or(Value::Null, |m| json!({ "m": m }));
                own["j"] = j.into();
                if let Some(l) = l {
                    own["k"] = Value::Null;
                    own["l"] = l;
                }
                own
            })
    });

    nested.prop_map(without_nulls)
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(members) => members
            .into_iter()
            .filter(|member| !member.1.is_null())
            .map(|(key, own)| (key, without_nulls(own)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn records_round_trip_through_json_and_match_another_library(first in record(), second in record()) {
        let file = compiled_file(include_bytes!("compiled/fields.binpb"));
        let foreign = file.parent_pool().get_message_by_name("M").unwrap();
        let rewritten = |bytes: &[u8]| DynamicMessage::decode(foreign.clone(), bytes).unwrap().encode_to_vec();
        for text in [PROTO2, EDITION] {
            let codec = plain_json_codec(&*parse(text));
            let bytes = encode_json(&*codec, &first.to_string()).unwrap();
            let json = decode_to_json(&*codec, &bytes).unwrap();
            prop_assert_eq!(&serde_json::from_str::<Value>(&json).unwrap(), &first);
            prop_assert_eq!(&rewritten(&bytes), &bytes);

            // Concatenated records are merged: messages are combined and other values replaced.
            let other = encode_json(&*codec, &second.to_string()).unwrap();
            let merged = [&bytes[..], &other, &bytes].concat();
            prop_assert_eq!(encode_json(&*codec, &decode_to_json(&*codec, &merged).unwrap()).unwrap(), rewritten(&merged));
        }
    }
}
