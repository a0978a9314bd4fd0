//! Tests of Protobuf compatibility checks.

use super::{parse, try_parse};
use crate::compatibility::Policy;
use crate::{Incompatibility, Schema};

fn findings(reader: &dyn Schema, writer: &dyn Schema) -> String {
    let found = reader.incompatibilities(writer, Policy::Strict).unwrap();
    found
        .iter()
        .map(|finding| format!("{} {}", finding.kind, finding.field))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn each_change_has_the_expected_compatibility() {
    let entry = "repeated AEntry a = 1; message AEntry { option map_entry = true; optional string \
                 key = 1; optional int32 value = 2; }";
    for (old, new, expected) in [
        (
            "optional int32 a = 1;",
            "optional uint64 b = 1; optional string c = 2;",
            "",
        ),
        (
            "optional int32 a = 1;",
            "optional E a = 1; enum E { X = 0; }",
            "",
        ),
        ("optional string a = 1;", "repeated bytes a = 1;", ""),
        (
            "optional int32 a = 1;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "",
        ),
        ("oneof o { int32 a = 1; int32 b = 2; }", "", ""),
        (entry, "map<string, int64> a = 1;", ""),
        (
            entry,
            "map<string, string> a = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.a",
        ),
        (
            "optional int32 a = 1;",
            "optional sint32 a = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.a",
        ),
        (
            "optional int32 a = 1;",
            "repeated int32 a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED M.a",
        ),
        (
            "optional int32 a = 1;",
            "optional M a = 1;",
            "FIELD_KIND_CHANGED M.a",
        ),
        (
            "optional M a = 1;",
            "optional N a = 1; message N {}",
            "FIELD_NAMED_TYPE_CHANGED M.a",
        ),
        ("message N {}", "", "MESSAGE_REMOVED M.N"),
        (
            "required int32 a = 1;",
            "required int32 b = 2;",
            "REQUIRED_FIELD_REMOVED M.a, REQUIRED_FIELD_ADDED M.b",
        ),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof p { int32 a = 1; }",
            "ONEOF_FIELD_REMOVED M.b",
        ),
        (
            "optional int32 a = 1; optional int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o",
        ),
        (
            "optional int32 a = 1; oneof o { int32 b = 2; }",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF M.o",
        ),
    ] {
        let [reader, writer] = [new, old].map(|body| parse(&format!("message M {{ {body} }}")));
        assert_eq!(findings(&*reader, &*writer), expected, "{old} -> {new}");
    }

    assert_eq!(
        findings(&*parse("package a;"), &*parse("package b;")),
        "PACKAGE_CHANGED package"
    );
}

#[test]
fn a_changed_import_is_reported_at_the_import_and_the_field() {
    let [reader, writer] = ["string", "int32"].map(|kind| {
        let customer = format!(
            "package crm; message Customer {{ optional {kind} id = 4; optional Customer parent = \
             5; }}"
        );
        try_parse(
            "message Order { optional crm.Customer buyer = 1; }",
            &[("crm.proto", &customer)],
        )
        .unwrap()
    });
    assert_eq!(
        findings(&*reader, &*writer),
        "FIELD_SCALAR_KIND_CHANGED Customer.id, FIELD_NAMED_TYPE_CHANGED Order.buyer"
    );

    let first = &reader.incompatibilities(&*writer, Policy::Strict).unwrap()[0];
    assert_eq!(
        first.reason,
        "the reader expects string, and the writer writes int32"
    );
    assert_eq!(
        first
            .message
            .replace(Incompatibility::READER, "new")
            .replace(Incompatibility::WRITER, "old"),
        "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The kind of a SCALAR field at \
         path '#/Customer/4' in the new schema does not match its kind in the old schema\"}"
    );
}
