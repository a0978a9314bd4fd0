//! Tests that input at the limits does not overflow the stack, and that larger input is rejected.

use super::{decode_to_json, encode_json, parse, plain_json_codec, proto3, round_trip, try_parse};
use crate::compatibility::Policy;
use crate::limits::DEPTH;
use crate::{CodecOptions, SchemaError};

fn nested_text(open: &str, core: &str, close: &str, depth: usize) -> String {
    format!("{}{core}{}", open.repeat(depth), close.repeat(depth))
}

fn wrap_in_field(number: u8, inner: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encode_length_delimiter(inner.len(), &mut bytes).unwrap();
    [&bytes, inner].concat()
}

#[test]
fn all_operations_handle_the_maximum_depth() {
    let option = format!("option (o) = {};", nested_text("{a:", "1", "}", DEPTH - 1));
    let schema = parse(&nested_text(
        "message M { optional M m = 1;",
        &option,
        "}",
        DEPTH,
    ));
    let again = parse(&schema.formatted("serialized").unwrap());
    assert_eq!(
        schema.incompatibilities(&*again, Policy::Strict).unwrap(),
        []
    );
    assert_eq!(round_trip(&*schema, "{}").unwrap(), "{}");
}

#[test]
fn too_deep_or_too_large_input_is_rejected() {
    let descriptor = wrap_in_field(
        4,
        &(0..DEPTH).fold(Vec::new(), |inner, _| wrap_in_field(3, &inner)),
    );
    for text in [
        nested_text("message M {", "", "}", DEPTH + 1),
        format!("option o = {};", "[".repeat(100_000)),
        format!("option (o){} = 1;", ".a".repeat(2 * DEPTH)),
        format!("message M {{ {} }}", "map<string,".repeat(100_000)),
        format!("message {} {{}}", "M".repeat(2_000)),
        format!(
            "message M {{ extensions 1{} [o = '{}']; }}",
            ",1".repeat(1_000),
            "x".repeat(1_000)
        ),
        format!(
            "option o = {};",
            nested_text("[", &"1,".repeat(50_000), "]", DEPTH - 1)
        ),
        format!("package p{}; message M {{}}", ".p".repeat(200)),
        nested_text("message a.b {", "", "}", DEPTH),
        format!(
            "message {0} {{}} extend {0} {{ {1} }}",
            "M".repeat(1_024),
            "optional bool a = 1;".repeat(32_000)
        ),
        base64::Engine::encode(&base64::engine::general_purpose::STANDARD, descriptor),
    ] {
        assert!(
            matches!(try_parse(&text, &[]), Err(SchemaError::TooLarge(_))),
            "{text:.60}"
        );
    }
}

#[test]
fn records_nest_up_to_the_limit() {
    let schema = proto3("message M { M m = 1; google.protobuf.Any a = 2; }");
    let deepest = nested_text("{\"m\":", "{}", "}", DEPTH - 1);
    assert_eq!(round_trip(&*schema, &deepest).unwrap(), deepest);
    assert!(
        round_trip(&*schema, &nested_text("{\"m\":", "{}", "}", DEPTH))
            .unwrap_err()
            .contains("nests more than")
    );

    // The nesting inside an `Any` adds to the depth of its enclosing messages.
    let chain = |core: Vec<u8>, depth| (0..depth).fold(core, |inner, _| wrap_in_field(1, &inner));
    let any = [
        wrap_in_field(1, b"x/M"),
        wrap_in_field(2, &chain(Vec::new(), 10 * DEPTH)),
    ]
    .concat();
    let codec = schema.codec(&CodecOptions::default()).unwrap();
    assert!(
        codec
            .decode(
                &[],
                &chain(wrap_in_field(2, &any), DEPTH - 2),
                &mut Vec::new()
            )
            .unwrap_err()
            .0
            .contains("nests more than")
    );
}

#[test]
fn a_change_is_found_behind_a_long_chain_of_shared_imports() {
    let [reader, writer] = ["string", "int32"].map(|kind| {
        let links: String = (0..500)
            .map(|at| format!("message M{at} {{ M{0} a = 1; M{0} b = 2; }}", at + 1))
            .collect();
        let chain = format!("syntax = 'proto3'; {links} message M500 {{ {kind} end = 1; }}");
        try_parse(
            "message Root { optional M0 first = 1; }",
            &[("chain.proto", &chain)],
        )
        .unwrap()
    });
    assert_eq!(
        reader.incompatibilities(&*writer, Policy::Strict).unwrap()[0].field,
        "M500.end"
    );
}

#[test]
fn map_type_copies_are_charged_before_allocation() {
    let entry = format!(
        "message E {{ option map_entry = true; optional string key = 1; optional {} value = 2; }}",
        "V".repeat(1_000)
    );
    let error = try_parse(
        &format!(
            "{entry} message M {{ {} }}",
            "repeated E e = 1;".repeat(10_000)
        ),
        &[],
    )
    .unwrap_err();
    assert!(error.to_string().contains("with full names"), "{error}");
}

#[test]
fn fields_that_are_not_set_cost_nothing() {
    let fields: String = (2..10_000)
        .map(|number| format!("M f{number} = {number};"))
        .collect();
    let schema = proto3(&format!(
        "message L {{ repeated M m = 1; }} message M {{ {fields} }}"
    ));
    let record = format!("{{\"m\":[{}{{\"f7\":{{}}}}]}}", "{},".repeat(20_000));
    assert!(round_trip(&*schema, &record).unwrap() == record);
}

#[test]
fn long_json_is_measured_before_it_is_buffered() {
    let fields: String = (1..=50)
        .map(|number| format!("int32 {}{number:02} = {number};", "f".repeat(1_000)))
        .collect();
    let codec = plain_json_codec(&*proto3(&format!(
        "message L {{ repeated M m = 1; }} message M {{ {fields} }}"
    )));
    let one = decode_to_json(&*codec, &[0x0a, 0]).unwrap();
    let item = &one[6..one.len() - 2];
    assert!(
        decode_to_json(&*codec, &[0x0a, 0].repeat(400)).unwrap()
            == format!("{{\"m\":[{}]}}", [item; 400].join(","))
    );

    let mut json = Vec::new();
    assert!(
        codec
            .decode(&[], &[0x0a, 0].repeat(400_000), &mut json)
            .unwrap_err()
            .0
            .contains("JSON has more than")
    );
    assert!(json.capacity() <= 32 << 20, "{}", json.capacity());
}

#[test]
fn nested_map_entries_count_toward_the_depth_limit() {
    let entry = "message E { option map_entry = true; string key = 1; repeated E value = 2; }";
    let codec = plain_json_codec(&*proto3(&format!(
        "message M {{ repeated E e = 2; }} {entry}"
    )));
    let record = (0..10 * DEPTH).fold(Vec::new(), |inner, _| wrap_in_field(2, &inner));
    assert!(
        decode_to_json(&*codec, &record)
            .unwrap_err()
            .contains("nests more than")
    );
    assert!(
        encode_json(&*codec, &nested_text("{\"e\":", "{}", "}", 10 * DEPTH))
            .unwrap_err()
            .contains("nests more than")
    );
}

#[test]
fn a_long_default_is_not_copied_for_each_value() {
    let schema = parse(&format!(
        "message M {{ optional string s = 1 [default = '{}']; }}",
        "x".repeat(5_000)
    ));
    assert!(matches!(
        schema.codec(&CodecOptions::default()),
        Err(SchemaError::TooLarge(_))
    ));
}

#[test]
fn a_redefined_value_may_hold_a_list() {
    let schema = proto3("package google.protobuf; message Value { repeated int32 a = 1; }");
    let mut json = Vec::new();
    schema
        .codec(&CodecOptions::default())
        .unwrap()
        .decode(&[], &[8, 1], &mut json)
        .unwrap();
    assert_eq!(json, b"[1]");
}
