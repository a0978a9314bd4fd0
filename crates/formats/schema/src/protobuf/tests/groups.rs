//! Tests of group detection in descriptor-derived schema text, which does not mark groups.

use super::{decode_to_json, encode_json, parse, plain_json_codec};

/// The protoc output for `package p; message M { optional group MyG = 1 { optional int32 q = 1; }
/// repeated group R = 2 { optional int32 q = 1; } }`.
const DESCRIPTOR: &str = "CgdnLnByb3RvEgFwIl0KAU0SGgoDbXlnGAEgASgKMggucC5NLk15R1IDbXlnEhQKAXIYAiADKAoyBi5wLk0uUlIBchoTCgNNeUcSDAoBcRgBIAEoBVIBcRoRCgFSEgwKAXEYASABKAVSAXE=";

#[test]
fn a_possible_group_field_causes_an_error_or_a_warning() {
    let compiled = parse(DESCRIPTOR);
    let record = [0x0b, 8, 1, 0x0c];
    assert_eq!(
        encode_json(&*plain_json_codec(&*compiled), r#"{"myg":{"q":1}}"#).unwrap(),
        record
    );
    assert_eq!(plain_json_codec(&*compiled).write_warning(), None);

    let codec = plain_json_codec(&*parse(compiled.canonical()));
    assert!(
        encode_json(&*codec, r#"{"myg":{"q":1}}"#)
            .unwrap_err()
            .starts_with("M.myg: the field looks like a group")
    );
    assert!(
        codec
            .write_warning()
            .unwrap()
            .contains("declares M.r with 'group'")
    );
    assert_eq!(encode_json(&*codec, r#"{"myg":null}"#).unwrap(), [0; 0]);
    assert_eq!(
        decode_to_json(&*codec, &record).unwrap(),
        r#"{"myg":{"q":1},"r":[]}"#
    );
}

#[test]
fn a_field_that_cannot_have_been_a_group_is_written() {
    for text in [
        "message M { optional MyG myg = 1; message MyG {} }",
        "message M { optional .MyG myg = 1; } message MyG {}",
        "message M { optional .M.MyG my_g = 1 [json_name = 'myg']; message MyG {} }",
        "syntax = 'proto3'; message M { .M.MyG myg = 1; message MyG {} }",
        "edition = '2023'; message M { .M.MyG myg = 1; message MyG {} }",
        "message M { optional M myg = 1; } message Unused { optional .Unused.R r = 1; message R {} \
         }",
    ] {
        let codec = plain_json_codec(&*parse(text));
        assert_eq!(
            (encode_json(&*codec, r#"{"myg":{}}"#), codec.write_warning()),
            (Ok(vec![0x0a, 0]), None),
            "{text}"
        );
    }
}
