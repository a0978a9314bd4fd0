//! Tests of Protobuf editions and features. The expected bytes come from Google's Python library.

use super::{decode_to_json, encode_json, parse, plain_json_codec, try_parse};
use crate::compatibility::Policy;
use crate::protobuf::{imports, is_built_in};

fn edition(declarations: &str) -> String {
    format!("edition = '2023'; {declarations}")
}

#[test]
fn features_control_encoding_for_source_and_descriptor() {
    let delimited = "option features.message_encoding = DELIMITED;";
    for (declarations, json, bytes) in [
        ("message M { int32 a = 1; int32 b = 2; }", r#"{"a":0}"#, &[8, 0][..]),
        ("message M { int32 a = 1 [features.field_presence = IMPLICIT]; }", r#"{"a":0}"#, &[]),
        (
            "option features = { field_presence: IMPLICIT };
             message M { int32 a = 1; int32 b = 2 [features.field_presence = EXPLICIT]; oneof o { int32 c = 3; } }",
            r#"{"a":0,"b":0,"c":0}"#,
            &[0x10, 0, 0x18, 0],
        ),
        (
            "message M { repeated int32 a = 1; repeated int32 b = 2 \
             [features.repeated_field_encoding = EXPANDED]; }",
            r#"{"a":[1,2],"b":[1,2]}"#,
            &[0x0a, 2, 1, 2, 0x10, 1, 0x10, 2],
        ),
        ("message M { repeated M m = 2 [features.message_encoding = DELIMITED]; }", r#"{"m":[{"m":[]}]}"#, &[0x13, 0x14]),
        (
            &format!("{delimited} message M {{ map<bool, N> m = 1; E e = 2; }} message N {{ N n = \
                      1; }} enum E {{ A = 0; }}"),
            r#"{"m":{"false":{"n":{}}},"e":7}"#,
            &[0x0a, 6, 8, 0, 0x12, 2, 0x0b, 0x0c, 0x10, 7],
        ),
        (&format!("{delimited} message M {{ extensions 2; }} extend M {{ M x = 2; }}"), r#"{"[x]":{}}"#, &[0x13, 0x14]),
    ] {
        let text = parse(&edition(declarations));
        let compiled = parse(&text.formatted("serialized").unwrap());
        for schema in [parse(text.canonical()), parse(&text.normalized().unwrap()), parse(compiled.canonical())] {
            let codec = plain_json_codec(&*schema);
            assert_eq!(encode_json(&*codec, json).as_deref(), Ok(bytes), "{schema:?}");
            assert_eq!(decode_to_json(&*codec, bytes).as_deref(), Ok(json), "{schema:?}");
        }
    }
}

#[test]
fn a_descriptor_of_an_edition_has_the_text_that_confluents_registry_gives_it() {
    let descriptor = "Cgd4LnByb3RvIj8KAU0SDAoBYRgBIAEoBVIBYRIZCgFuGAIgASgLMgQuTS5OQgWqAQIoAlIBbhoRCgFOEgwKAXgYASABKAVSAXhiCGVkaXRpb25zcOgH";
    let text = parse(descriptor).canonical().to_owned();
    assert!(
        text.starts_with("\nmessage M {\n  optional int32 a = 1 [json_name = \"a\"];\n  optional .M.N n = 2 [\n    features = {"),
        "{text}"
    );
    assert_eq!(
        encode_json(&*plain_json_codec(&*parse(&text)), r#"{"a":1,"n":{"x":7}}"#).unwrap(),
        [8, 1, 0x13, 8, 7, 0x14]
    );
}

#[test]
fn required_fields_and_closed_enums_refuse_values() {
    let message = "message M { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; E e = 2; }";
    let codec = plain_json_codec(&*parse(&edition(&format!(
        "{message} enum E {{ option features.enum_type = CLOSED; A = 1; }}"
    ))));
    assert_eq!(
        encode_json(&*codec, "{}").unwrap_err(),
        "M.a: the required field is missing"
    );
    assert_eq!(
        decode_to_json(&*codec, &[]).unwrap_err(),
        "M.a: the required field is missing"
    );
    assert_eq!(
        encode_json(&*codec, r#"{"a":0,"e":2}"#).unwrap_err(),
        "M.e: expected one of A but found 2"
    );
}

#[test]
fn the_canonical_text_keeps_what_edition_2024_adds() {
    let text = "edition = \"2024\";\n\nimport option \"google/protobuf/cpp_features.proto\";\n\n\
        option features.(pb.cpp).string_type = VIEW;\n\n\
        export message M {\n  reserved 2, gone;\n\n  local a = 1;\n\n  local enum E {\n    A = 0;\n  }\n}\nmessage local {}\n";
    assert_eq!(parse(text).canonical(), text);
    assert!(
        parse(text)
            .normalized()
            .unwrap()
            .starts_with("edition = \"2024\";")
    );
    assert!(matches!(&imports(text).unwrap()[..], [only] if is_built_in(only)));
}

#[test]
fn syntax_that_editions_lack_is_rejected() {
    for (text, expected) in [
        (
            "edition = '2031';".to_owned(),
            "the edition must be \"2023\" or \"2024\"",
        ),
        (
            "syntax = '2023';".to_owned(),
            "the syntax must be \"proto2\" or \"proto3\"",
        ),
        (
            edition("message M { optional int32 a = 1; }"),
            "editions have no label 'optional'",
        ),
        (
            edition("message M { repeated group G = 1 {} }"),
            "editions have no groups",
        ),
        (edition("message M { reserved 'a'; }"), "without quotes"),
        (edition("export message M {}"), "but found export"),
        (
            edition("option features.field_presence = MAYBE;"),
            "features.field_presence is \"MAYBE\"; use one of EXPLICIT,",
        ),
        (
            edition("message M { int32 a = 1 [features = { byte_order: BIG }]; }"),
            "have no feature byte_order",
        ),
    ] {
        let error = try_parse(&text, &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn features_that_break_readers_are_incompatible() {
    let kinds = |reader: &str, writer: &str| -> Vec<&'static str> {
        let [reader, writer] =
            [reader, writer].map(|fields| parse(&edition(&format!("message M {{ {fields} }}"))));
        reader
            .incompatibilities(&*writer, Policy::Strict)
            .unwrap()
            .iter()
            .map(|found| found.kind)
            .collect()
    };
    let delimited = "M m = 1 [features.message_encoding = DELIMITED];";
    let required = "M m = 1 [features.field_presence = LEGACY_REQUIRED];";
    assert_eq!(kinds(delimited, "M m = 1;"), ["FIELD_KIND_CHANGED"]);
    assert_eq!(kinds(required, ""), ["REQUIRED_FIELD_ADDED"]);
    assert_eq!(kinds("", required), ["REQUIRED_FIELD_REMOVED"]);
    assert!(kinds(delimited, delimited).is_empty());
}
