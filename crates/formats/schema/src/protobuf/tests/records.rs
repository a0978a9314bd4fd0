//! Tests that JSON conversion of Protobuf records matches Confluent's tools.

use super::{parse, proto3, round_trip};
use crate::{CodecOptions, SchemaType, Strictness};

fn round_trip_field(declaration: &str, json: &str) -> Result<String, String> {
    let schema = proto3(&format!(
        "message M {{ {declaration} v = 1; }} enum E {{ A = 0; B = 1; }} enum F {{ A = 0; }}"
    ));
    round_trip(&*schema, &format!("{{\"v\":{json}}}"))
        .map(|text| text[5..text.len() - 1].to_owned())
}

#[test]
fn values_are_printed_as_java_prints_them() {
    for (declaration, given, printed) in [
        ("int64", "9223372036854775807", r#""9223372036854775807""#),
        (
            "uint64",
            r#""1.8446744073709551615e19""#,
            r#""18446744073709551615""#,
        ),
        ("sint32", "-5.0", "-5"),
        (
            "repeated double",
            r#"[1, 1e10, "NaN", -0.0]"#,
            r#"[1.0,1.0E10,"NaN",-0.0]"#,
        ),
        ("float", "0.1", "0.1"),
        ("map<int32, E>", "{1: B, '2': 0}", r#"{"1":"B","2":"A"}"#),
        (
            "repeated string",
            r#"['a"b', 'it\'s']"#,
            r#"["a\"b","it\u0027s"]"#,
        ),
        ("string", r#""é=\n""#, r#""é\u003d\n""#),
        ("bytes", r#""-_8""#, r#""+/8=""#),
        ("repeated E", r#"["B", 0, 7]"#, r#"["B","A",7]"#),
        (
            "map<int32, string>",
            r#"{"3":"c","0":"","2":"b"}"#,
            r#"{"3":"c","0":"","2":"b"}"#,
        ),
        (
            "google.protobuf.Timestamp",
            r#""2024-05-01T12:00:00.5+02:00""#,
            r#""2024-05-01T10:00:00.500Z""#,
        ),
        ("google.protobuf.Duration", r#""-0.5s""#, r#""-0.500s""#),
        ("google.protobuf.FieldMask", r#""aB.c,d""#, r#""aB.c,d""#),
        ("google.protobuf.Int64Value", "0", r#""0""#),
        (
            "google.protobuf.Struct",
            r#"{"z":[1,null,{}],"a":false}"#,
            r#"{"z":[1.0,null,{}],"a":false}"#,
        ),
        (
            "google.protobuf.Any",
            r#"{"@type":"x/google.protobuf.Duration","value":"1s"}"#,
            r#"{"@type":"x/google.protobuf.Duration","value":"1s"}"#,
        ),
        (
            "google.protobuf.Any",
            r#"{"value":"1.5","@type":"x/google.type.Decimal"}"#,
            r#"{"@type":"x/google.type.Decimal","value":"1.5"}"#,
        ),
    ] {
        assert_eq!(
            round_trip_field(declaration, given).as_deref(),
            Ok(printed),
            "{declaration}"
        );
    }
}

#[test]
fn strings_are_parsed_like_java() {
    for line in include_str!("../../../../../../tests/golden/json/cases.jsonl")
        .lines()
        .filter(|line| line.starts_with(r#"["\""#))
    {
        let [text, needs, exact, ..]: [String; 5] = serde_json::from_str(line).unwrap();
        let read = round_trip_field("optional string", &text)
            .ok()
            .and_then(|printed| serde_json::from_str::<String>(&printed).ok());
        assert_eq!(
            read,
            needs
                .is_empty()
                .then(|| serde_json::from_str(&exact).unwrap()),
            "{line}"
        );
    }
}

#[test]
fn an_invalid_value_is_reported() {
    for (declaration, given, error) in [
        (
            "repeated int32",
            "[1, 2147483648]",
            "M.v[1]: expected a value of the type int32 but found 2147483648",
        ),
        (
            "int64",
            "1.5",
            "M.v: expected a value of the type int64 but found 1.5",
        ),
        (
            "int32",
            "1} {",
            "M: invalid JSON: expected the end of the text but found '{' at line 1, column 9",
        ),
        (
            "google.protobuf.Timestamp",
            r#""2024-05-01T12:00:00""#,
            r#"M.v: expected a time such as "2024-05-01T12:00:00Z" but found "2024-05-01T12:00:00""#,
        ),
        ("M", r#"{"w":1}"#, r#"M.v: M has no field "w""#),
        ("E", r#""C""#, r#"M.v: expected one of A, B but found "C""#),
        (
            "google.protobuf.Any",
            r#"{"@type":"x/N"}"#,
            r#"M.v: neither the schema nor its references define the type "x/N""#,
        ),
    ] {
        assert_eq!(round_trip_field(declaration, given), Err(error.to_owned()));
    }

    let schema = parse("message M { required int32 a = 1; oneof o { int32 b = 2; int32 c = 3; } }");
    assert_eq!(
        round_trip(&*schema, "{}").unwrap_err(),
        "M.a: the required field is missing"
    );
    assert_eq!(
        round_trip(&*schema, r#"{"a":0,"b":0,"c":0}"#).unwrap_err(),
        "M: b and c are both in the oneof o"
    );
}

#[test]
fn unset_fields_show_their_defaults_unless_they_have_presence() {
    let schema = proto3(
        "message M { repeated int32 c = 3; string a_a = 1; optional int32 d = 4; M e = 5; oneof o \
         { bool f = 6; } }",
    );
    assert_eq!(
        round_trip(&*schema, r#"{"e":null}"#).unwrap(),
        r#"{"aA":"","c":[]}"#
    );
    assert_eq!(
        round_trip(&*schema, r#"{"a_a":"x","d":0,"f":false}"#).unwrap(),
        r#"{"aA":"x","c":[],"d":0,"f":false}"#
    );
    assert_eq!(
        round_trip(
            &*parse("message M { optional int32 a = 1 [default = 0x10]; }"),
            "{}"
        )
        .unwrap(),
        r#"{"a":16}"#
    );
}

#[test]
fn clashing_json_names_fall_back_to_declared_names() {
    let schema = proto3("message A { int32 id_ = 1; int32 id = 2; int32 a_b = 3; }");
    assert_eq!(
        round_trip(&*schema, r#"{"id_":1,"id":2,"aB":3}"#).unwrap(),
        r#"{"id_":1,"id":2,"aB":3}"#
    );
}

#[test]
fn defaults_are_read_as_a_compiler_writes_them() {
    let fields = r"optional bytes a = 1 [default = '\\001\\x41\\n']; optional float b = 2 [default = -inf]; optional E c = 3 [default = B];";
    let text = format!("message M {{ {fields} optional E d = 4; }} enum E {{ A = 3; B = 0; }}");
    let schema = crate::parse(SchemaType::Protobuf, &text, &[], Strictness::Stored).unwrap();
    assert_eq!(
        round_trip(&*schema, "{}").unwrap(),
        r#"{"a":"AUEK","b":"-Infinity","c":"B","d":"A"}"#
    );
}

#[test]
fn a_schema_whose_records_would_be_ambiguous_has_no_codec() {
    for (members, expected) in [
        (
            "optional int32 a = 1; oneof o { int32 b = 1; }",
            "M uses the field number 1 for both a and b",
        ),
        (
            "optional int32 a = 1; optional group G = 1 {}",
            "M uses the field number 1 for both a and g",
        ),
        (
            "optional int32 a = 19000;",
            "M.a has the invalid field number 19000",
        ),
        (
            "optional int32 a = 0;",
            "M.a has the invalid field number 0",
        ),
        (
            "optional int32 a = 1; optional bool a = 2;",
            "the name \"a\" is empty or defined twice",
        ),
        (
            "optional int32 a = 1; message a {}",
            "the name \"a\" is empty or defined twice",
        ),
        (
            "optional int32 a = 1 [json_name = 'x']; optional bool x = 2;",
            "have the JSON name \"x\"",
        ),
        (
            "optional uint32 a = 1 [default = -1];",
            "the default of a is not a value of the type uint32",
        ),
        ("enum E {}", "the enum M.E has no constants"),
        (
            "enum E { A = 0; A = 1; }",
            "the name \"A\" is empty or defined twice",
        ),
    ] {
        let error = parse(&format!("message M {{ {members} }}"))
            .codec(&CodecOptions::default())
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains(expected), "{members}: {error}");
    }
}

#[test]
fn an_alias_is_printed_by_the_first_name() {
    let schema = proto3(
        "message M { repeated E e = 1; } enum E { option allow_alias = true; A = 0; B = 0; C = 1; \
         D = 1; F = 1; }",
    );
    assert_eq!(
        round_trip(&*schema, r#"{"e":["B","F"]}"#).unwrap(),
        r#"{"e":["A","C"]}"#
    );
}

#[test]
fn proto_syntax_controls_zero_values_and_packing() {
    for (syntax, label, expected) in [
        ("proto3", "", &[0x12, 2, 1, 2][..]),
        ("proto2", "optional", &[8, 0, 0x10, 1, 0x10, 2]),
    ] {
        let schema = parse(&format!(
            "syntax = '{syntax}'; message M {{ {label} int32 a = 1; repeated int32 b = 2; }}"
        ));
        let mut bytes = Vec::new();
        schema
            .codec(&CodecOptions::default())
            .unwrap()
            .encode(r#"{"b":[1,2],"a":0}"#, &mut bytes)
            .unwrap();
        assert_eq!(bytes, expected);
    }
}

#[test]
fn message_indexes_select_a_later_or_nested_message() {
    let schema = proto3(
        "package p; message A {} enum E { X = 0; } message B { map<bool, A> m = 1; message C { \
         int32 the_id = 1; } }",
    );
    let options = |name: &str| CodecOptions {
        message: Some(name.to_owned()),
        preserve_field_names: true,
        ..CodecOptions::default()
    };
    assert_eq!(
        schema.codec(&options("p.B.C")).unwrap().message_path(),
        [1, 0]
    );
    assert_eq!(
        schema.codec(&options("D")).err().unwrap().to_string(),
        "the schema has no message \"D\"; it has p.A, p.B"
    );

    let codec = schema.codec(&options("A")).unwrap();
    let mut text = Vec::new();
    codec.decode(&[1, 0], &[8, 7], &mut text).unwrap();
    assert_eq!(text, br#"{"the_id":7}"#);
    assert_eq!(
        codec.decode(&[1, 1], &[], &mut text).unwrap_err().0,
        "the schema has no message at the indexes [1, 1]"
    );
}
