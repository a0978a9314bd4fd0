//! Tests of Protobuf canonical text, normalization, descriptors and validation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::DescriptorPool;

use super::{compiled_file, parse, proto3, try_parse};
use crate::protobuf::{built_in, defines_message, descriptor_text, imports, is_built_in};
use crate::{CodecOptions, SchemaType, Strictness};

const ORDER: &str = include_str!("compiled/order.proto");

#[test]
fn the_canonical_text_has_a_fixed_layout() {
    let expected = "syntax = \"proto3\";\npackage shop;\n\noption go_package = \"shop/pb\";\n\nmessage Order {\n  \
        reserved 9 to 11, 7;\n\n  \
        map<string, State> by_shop = 3;\n  optional Line first = 1 [\n    deprecated = true,\n    json_name = \"one\"\n  ];\n\n  \
        message Line {\n    string sku = 1;\n  \n    oneof price {\n      int64 cents = 2;\n    }\n  }\n}\nenum State {\n  NEW = 0;\n}\n";
    assert_eq!(parse(ORDER).canonical(), expected);
    assert_eq!(
        parse(&format!("\u{feff}{}", ORDER.replace('\n', "\r\n"))).canonical(),
        expected
    );
    assert_eq!(parse(ORDER).name().as_deref(), Some("shop.Order"));
    assert!(parse(ORDER).has_top_level_field("first") && !parse(ORDER).has_top_level_field("sku"));
}

#[test]
fn a_compiled_file_has_the_normal_form_of_its_source() {
    let compiled = descriptor_text(&compiled_file(include_bytes!("compiled/order.binpb"))).unwrap();
    assert!(
        compiled.contains("  repeated .shop.Order.ByShopEntry by_shop = 3;\n"),
        "{compiled}"
    );
    assert!(compiled.contains("option map_entry = true;"), "{compiled}");
    let normal = parse(ORDER).normalized().unwrap();
    assert!(
        normal.contains(
            "  reserved 7;\n  reserved 9 to 11;\n\n  optional .shop.Order.Line first = 1 ["
        ),
        "{normal}"
    );
    assert_eq!(parse(&compiled).normalized().unwrap(), normal);
}

#[test]
fn a_descriptor_in_base64_keeps_its_json_names() {
    let file = compiled_file(include_bytes!("compiled/json_name.binpb"));
    let schema = parse(&STANDARD.encode(file.encode_to_vec()));
    assert_eq!(
        schema.canonical(),
        "syntax = \"proto3\";\n\nmessage A {\n  int32 a_b = 1 [json_name = \"aB\"];\n}\n"
    );
}

#[test]
fn a_message_is_found_in_source_text_and_in_a_descriptor() {
    let source = "syntax = 'proto3'; package a.b; message C { message D {} } // message E {}";
    let descriptor = parse(source).formatted("SERIALIZED").unwrap();
    for text in [source, descriptor.as_str()] {
        for name in ["a.b.C", "a.b.C.D"] {
            assert!(defines_message(text, name), "{name}");
        }
        for name in ["C", "a.b", "a.b.D", "a.b.E"] {
            assert!(!defines_message(text, name), "{name}");
        }
    }
}

#[test]
fn the_serialized_format_is_a_descriptor_that_others_can_load() {
    let mut pool = DescriptorPool::new();
    pool.decode_file_descriptor_proto(
        &STANDARD
            .decode(parse(ORDER).formatted("SERIALIZED").unwrap())
            .unwrap()[..],
    )
    .unwrap();
    let order = pool.get_message_by_name("shop.Order").unwrap();
    assert_eq!(order.parent_file().name(), "default");
    assert!(order.get_field(3).unwrap().is_map());
    assert_eq!(order.get_field(1).unwrap().json_name(), "one");
    assert_eq!(order.reserved_ranges().collect::<Vec<_>>(), [9..12, 7..8]);
}

#[test]
fn only_the_custom_options_of_confluent_survive_a_descriptor() {
    let schema = proto3(
        "message A { string a = 1 [(mine) = 1, (confluent.field_meta).tags = 'PII', \
         (confluent.field_meta).doc = 'd']; }",
    );
    let again = parse(&schema.formatted("serialized").unwrap());
    assert!(
        again.canonical().contains("1 [(confluent.field_meta) = {\n    doc: \"d\",\n    tags: [\n      \"PII\"\n    ]\n  }];"),
        "{again:?}"
    );
    let bare = schema.formatted("ignore_extensions").unwrap();
    assert!(bare.contains("PII") && !bare.contains("mine"), "{bare}");
}

#[test]
fn the_normal_form_merges_options_and_rounds_numbers() {
    let schema = parse(
        "syntax = 'proto2'; package p; option (o).n = 0x10; option (o).all = 1.23456; option (o).all = 010;
         message O { optional int32 n = 1; repeated double all = 2; } extend google.protobuf.FileOptions { optional O o = 5000; }",
    );
    let normal = schema.normalized().unwrap();
    assert!(
        normal.starts_with(
            "package p;\n\noption (p.o) = {\n  all: [\n    1.235,\n    8\n  ],\n  n: 16\n};\n"
        ),
        "{normal}"
    );
}

/// Normalizes a field with these custom options, which are declared in another package.
fn normalize_field_options(options: &str) -> String {
    let rules = "package v; extend google.protobuf.FieldOptions { optional Rules rules = 50000; }
        message Rules { optional Text text = 1; message Text { optional int32 min = 1; optional int32 max = 2; repeated int32 in = 3; } }
        extend Rules.Text { optional bool iso = 100; optional Rules.Text more = 101; }";
    let schema = try_parse(
        &format!("syntax = 'proto3'; message M {{ string a = 1 [{options}]; }} message Rules {{}}"),
        &[("v.proto", rules)],
    );
    let schema = schema.unwrap();
    assert_eq!(
        try_parse(schema.canonical(), &[("v.proto", rules)])
            .unwrap()
            .canonical(),
        schema.canonical()
    );

    let normal: String = schema.normalized().unwrap().split_whitespace().collect();
    normal
        .split_once("a=1[")
        .unwrap()
        .1
        .split_once("];")
        .unwrap()
        .0
        .to_owned()
}

#[test]
fn the_parts_of_an_imported_option_become_one_message() {
    for (options, expected) in [
        (
            "(v.rules).text.min = 1, (v.rules).text.max = 3",
            "(v.rules)={text:{max:3,min:1}}",
        ),
        (
            "(v.rules).text.in = 1, (v.rules).text.in = 3",
            "(v.rules)={text:{in:[1,3]}}",
        ),
        (
            "(v.rules).text.(v.iso) = true",
            "(v.rules)={text:{[v.iso]:true}}",
        ),
        (
            "(v.rules).text.(v.more).min = 1, (v.rules).text.(.v.more).max = 3",
            "(v.rules)={text:{[v.more]:{max:3,min:1}}}",
        ),
    ] {
        assert_eq!(normalize_field_options(options), expected);
    }
}

#[test]
fn a_parse_error_reports_its_location() {
    for (text, expected) in [
        (
            "message A {\n  string a = 1;\n}",
            "line 2, column 9: expected 'optional', 'required' or 'repeated' but found string",
        ),
        (
            "syntax = 'proto3'; message A { required int32 a = 1; }",
            "proto3 has no required fields",
        ),
        (
            "syntax = 'proto3'; message A { B b = 1; }",
            "Could not resolve type: B (in A.b)",
        ),
        ("message A { map<float, int32> a = 1; }", "and not float"),
        ("message A {} enum A {}", "A is already defined"),
        ("message A {", "expected '}' but the text ends"),
        ("Cv8B", "not a FileDescriptorProto"),
    ] {
        let error = try_parse(text, &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_stored_schema_may_have_unresolved_types() {
    assert!(
        crate::parse(
            SchemaType::Protobuf,
            "message A { optional B b = 1; }",
            &[],
            Strictness::Stored
        )
        .is_ok()
    );
}

#[test]
fn an_import_is_a_dependency_or_built_in() {
    let text = "import 'a/./b.proto'; import public 'google/type/money.proto'; message A { \
                optional b.B b = 1; }";
    assert_eq!(
        imports(text).unwrap(),
        ["a/b.proto", "google/type/money.proto"]
    );
    assert!(try_parse(text, &[]).is_err());
    assert!(try_parse(text, &[("a/b.proto", "package b; message B {}")]).is_ok());
    assert!(built_in::files().iter().all(|(path, _)| is_built_in(path)));
    assert!(
        !is_built_in("google/protobuf/compiler/plugin.proto")
            && !is_built_in("google/api/http.proto")
    );
}

#[test]
fn a_lone_public_import_uses_the_imported_messages() {
    let schema = proto3("import public 'google/type/money.proto';");
    assert_eq!(schema.name().as_deref(), Some("google.type.Money"));
    assert_eq!(
        schema
            .codec(&CodecOptions::default())
            .unwrap()
            .message_path(),
        [0]
    );
}
