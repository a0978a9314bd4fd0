//! Tests hazard detection on schema changes that pass the registry's compatibility check.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{Direction, collect_tags, find_in_change, find_in_schema};
use crate::compatibility::Policy;
use crate::{Dependency, Schema, SchemaType, Strictness};

fn parse(schema_type: SchemaType, text: &str) -> Arc<dyn Schema> {
    crate::parse(schema_type, text, &[], Strictness::New)
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn record(fields: Value) -> Arc<dyn Schema> {
    parse(
        SchemaType::Avro,
        &json!({"type": "record", "name": "R", "fields": fields}).to_string(),
    )
}

fn proto(declarations: &str) -> Arc<dyn Schema> {
    parse(
        SchemaType::Protobuf,
        &format!("syntax = \"proto3\"; {declarations}"),
    )
}

fn json_schema(schema: &Value) -> Arc<dyn Schema> {
    parse(SchemaType::Json, &schema.to_string())
}

/// Lists each hazard's kind and field, using the new schema as the reader.
#[track_caller]
fn list_hazards(old: &dyn Schema, new: &dyn Schema) -> String {
    assert_eq!(new.incompatibilities(old, Policy::Strict).unwrap(), []);
    assert_eq!(
        find_in_change(new, new, Direction::Backward, Policy::Strict).unwrap(),
        []
    );
    let hazards = find_in_change(new, old, Direction::Backward, Policy::Strict).unwrap();
    hazards
        .iter()
        .map(|hazard| format!("{} {}", hazard.kind, hazard.field))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn avro_semantic_changes_are_found_at_any_nesting() {
    let decimal = |precision: u8, scale: u8| json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale});
    let logical = |of: &str, name: &str| json!({"type": of, "logicalType": name});
    let debezium =
        |name: &str| json!({"type": "long", "connect.name": format!("io.debezium.time.{name}")});
    let suits =
        |symbols: &[&str]| json!({"type": "enum", "name": "E", "symbols": symbols, "default": "A"});
    let millis = logical("long", "timestamp-millis");

    let changes = [
        (decimal(9, 4), decimal(9, 2), "DECIMAL_SCALE_CHANGED"),
        (decimal(9, 2), decimal(5, 2), "DECIMAL_PRECISION_NARROWED"),
        (decimal(5, 2), decimal(9, 2), ""),
        (decimal(9, 2), json!("string"), "LOGICAL_TYPE_CHANGED"),
        (
            millis.clone(),
            logical("long", "timestamp-micros"),
            "LOGICAL_TYPE_CHANGED",
        ),
        (
            millis.clone(),
            logical("long", "local-timestamp-millis"),
            "LOGICAL_TYPE_CHANGED",
        ),
        (
            logical("int", "date"),
            millis.clone(),
            "LOGICAL_TYPE_CHANGED",
        ),
        (json!("long"), millis, "LOGICAL_TYPE_CHANGED"),
        (
            debezium("Timestamp"),
            debezium("MicroTimestamp"),
            "LOGICAL_TYPE_CHANGED",
        ),
        (logical("string", "uuid"), json!("string"), ""),
        (json!("long"), json!("double"), "LOSSY_PROMOTION"),
        (json!("bytes"), json!("string"), "LOSSY_PROMOTION"),
        (json!("int"), json!("long"), ""),
        (suits(&["A", "B"]), suits(&["A"]), "ENUM_SYMBOL_REMOVED"),
        (suits(&["A"]), suits(&["B", "A"]), ""),
    ];

    type WrapFn = fn(&Value) -> Value;

    let places: [(WrapFn, &str); 4] = [
        (Value::clone, "R.a"),
        (|of| json!(["null", of]), "R.a"),
        (
            |of| json!({"type": "map", "values": {"type": "array", "items": of}}),
            "R.a[][]",
        ),
        (
            |of| json!(["null", {"type": "record", "name": "In", "fields": [{"name": "b", "type": of}, {"name": "r", "type": "R"}]}]),
            "In.b",
        ),
    ];

    for (old, new, kind) in &changes {
        for (wrap, field) in places {
            let [old, new] = [old, new].map(|of| record(json!([{"name": "a", "type": wrap(of)}])));
            assert_eq!(
                list_hazards(&*old, &*new),
                if kind.is_empty() {
                    String::new()
                } else {
                    format!("{kind} {field}")
                },
                "{}",
                new.canonical()
            );
        }
    }
}

#[test]
fn an_avro_field_keeps_its_values_under_a_new_name_only_with_an_alias() {
    let old = record(json!([{"name": "mail", "type": "string"}]));
    assert_eq!(
        list_hazards(
            &*old,
            &*record(json!([{"name": "email", "type": ["null", "string"], "default": null}]))
        ),
        "FIELD_RENAMED R.email"
    );
    assert_eq!(
        list_hazards(
            &*old,
            &*record(json!([{"name": "email", "type": "string", "aliases": ["mail"]}]))
        ),
        ""
    );
    assert_eq!(
        list_hazards(
            &*old,
            &*record(
                json!([{"name": "note", "type": "string", "default": ""}, {"name": "mail", "type": "string"}])
            )
        ),
        ""
    );
}

#[test]
fn an_avro_field_that_is_renamed_and_moved_is_found() {
    let fields = |fields: &[(&str, &str)]| {
        record(
            fields
                .iter()
                .map(|(name, of)| json!({"name": name, "type": ["null", of], "default": null}))
                .collect(),
        )
    };

    let old = fields(&[("mail", "string"), ("id", "long")]);
    assert_eq!(
        list_hazards(&*old, &*fields(&[("id", "long"), ("email", "string")])),
        "FIELD_RENAMED R.email"
    );
    assert_eq!(
        list_hazards(&*old, &*fields(&[("key", "long"), ("email", "string")])),
        "FIELD_RENAMED R.key, FIELD_RENAMED R.email"
    );
    assert_eq!(
        list_hazards(&*old, &*fields(&[("id", "long"), ("age", "int")])),
        ""
    );

    // Each removed field is paired with one new field, preferably the one at its position.
    assert_eq!(
        list_hazards(
            &*old,
            &*fields(&[("count", "long"), ("key", "long"), ("mail", "string")])
        ),
        "FIELD_RENAMED R.key"
    );
}

#[test]
fn an_unrelated_avro_field_is_not_reported_as_moved() {
    let array = |of: &str| json!({"type": "array", "items": of});
    let millis = json!({"type": "long", "logicalType": "timestamp-millis"});
    for (gone, added, expected) in [
        (millis.clone(), json!("long"), ""),
        (millis.clone(), millis, "FIELD_RENAMED R.added"),
        (array("string"), array("int"), ""),
        (array("string"), array("string"), "FIELD_RENAMED R.added"),
    ] {
        let old = record(json!([{"name": "gone", "type": gone}, {"name": "id", "type": "int"}]));
        let new = record(
            json!([{"name": "id", "type": "int"}, {"name": "added", "type": ["null", added], "default": null}]),
        );
        assert_eq!(list_hazards(&*old, &*new), expected, "{}", new.canonical());
    }
}

#[test]
fn new_enum_symbols_are_safe_for_an_older_reader() {
    let suits = |symbols: &[&str]| {
        record(
            json!([{"name": "a", "type": {"type": "enum", "name": "E", "symbols": symbols, "default": "A"}}]),
        )
    };
    assert_eq!(
        find_in_change(
            &*suits(&["A"]),
            &*suits(&["A", "B"]),
            Direction::Forward,
            Policy::Strict
        )
        .unwrap(),
        []
    );
}

#[test]
fn a_protobuf_number_that_changes_its_meaning_is_found() {
    for (old, new, expected) in [
        (
            "string a = 1; string b = 2;",
            "string a = 2; string b = 1;",
            "FIELD_NUMBER_CHANGED M.a, FIELD_NUMBER_CHANGED M.b",
        ),
        ("string a = 1;", "string a = 3;", "FIELD_NUMBER_CHANGED M.a"),
        ("string a = 1;", "string renamed = 1; int32 added = 2;", ""),
        (
            "int64 cents = 1;",
            "bool is_paid = 1;",
            "FIELD_NUMBER_REUSED M.is_paid",
        ),
        (
            "reserved 2 to 4;",
            "string a = 3;",
            "RESERVED_NUMBER_USED M.a",
        ),
        ("int64 a = 1;", "int32 a = 1;", "TYPE_NARROWED M.a"),
        (
            "map<string, int32> a = 1;",
            "map<string, uint64> a = 1;",
            "TYPE_NARROWED M.a",
        ),
        ("bytes a = 1;", "string a = 1;", "TYPE_NARROWED M.a"),
        (
            "uint32 a = 1; string b = 2;",
            "int64 a = 1; bytes b = 2;",
            "",
        ),
        (
            "repeated string a = 1;",
            "string a = 1;",
            "REPEATED_TO_SINGLE M.a",
        ),
        (
            "enum E { A = 0; B = 1; C = 2; }",
            "enum E { A = 0; B = 2; }",
            "ENUM_NUMBER_CHANGED E.B",
        ),
        (
            "enum E { A = 0; B = 1; }",
            "enum E { A = 0; }",
            "ENUM_SYMBOL_REMOVED E.B",
        ),
        (
            "message N { M m = 1; sint64 a = 2; }",
            "message N { M m = 1; sint32 a = 2; }",
            "TYPE_NARROWED N.a",
        ),
    ] {
        let [old, new] = [old, new].map(|fields| proto(&format!("message M {{ {fields} }}")));
        assert_eq!(list_hazards(&*old, &*new), expected, "{}", new.canonical());
    }
}

#[test]
fn a_changed_meaning_of_an_unset_protobuf_field_is_found() {
    let proto2 = "syntax = 'proto2';";
    let edition = "edition = '2023';";
    for (head, old, new, expected) in [
        (
            proto2,
            "optional int32 a = 1 [default = 1];",
            "optional int32 a = 1 [default = 2];",
            "DEFAULT_CHANGED M.a",
        ),
        (
            proto2,
            "optional string a = 1 [default = '1'];",
            "optional string a = 1 [default = '1.0'];",
            "DEFAULT_CHANGED M.a",
        ),
        (
            proto2,
            "optional double a = 1 [default = 1];",
            "optional double a = 1 [default = 1.0];",
            "",
        ),
        (
            proto2,
            "optional bool a = 1 [default = false];",
            "optional int32 a = 1;",
            "",
        ),
        (
            proto2,
            "optional string a = 1 [default = ''];",
            "optional string a = 1;",
            "",
        ),
        (
            proto2,
            "enum E { A = 1; B = 2; } optional E a = 1;",
            "enum E { B = 2; A = 1; } optional E a = 1;",
            "DEFAULT_CHANGED M.a",
        ),
        (
            proto2,
            "enum E { A = 1; B = 2; } optional E a = 1;",
            "enum E { B = 2; A = 1; } optional E a = 1 [default = A];",
            "",
        ),
        (
            proto2,
            "optional string a = 1;",
            "required string a = 1;",
            "REQUIRED_ADDED M.a",
        ),
        (
            edition,
            "int32 a = 1;",
            "int32 a = 1 [features.field_presence = LEGACY_REQUIRED];",
            "REQUIRED_ADDED M.a",
        ),
    ] {
        let [old, new] = [old, new].map(|fields| {
            parse(
                SchemaType::Protobuf,
                &format!("{head} message M {{ {fields} }}"),
            )
        });
        assert_eq!(list_hazards(&*old, &*new), expected, "{}", new.canonical());
    }
}

#[test]
fn a_protobuf_group_differs_from_a_length_prefixed_message() {
    let group = "optional group G = 1 {}";
    let message = "optional N g = 1;";

    // A registry prints an editions descriptor with its features but no `edition` statement.
    let delimited = "optional N g = 1 [features.message_encoding = DELIMITED];";
    let all_delimited = "option features.message_encoding = DELIMITED;";
    for (one, other, expected) in [
        (group, message, "ENCODING_CHANGED M.g"),
        (
            "oneof o { group G = 1 {} }",
            message,
            "ENCODING_CHANGED M.g",
        ),
        (delimited, message, "ENCODING_CHANGED M.g"),
        (group, delimited, ""),
        (
            &format!("{all_delimited} optional string g = 1; map<int32, N> m = 2;"),
            "optional string g = 1; map<int32, N> m = 2;",
            "",
        ),
    ] {
        let [one, other] = [one, other].map(|fields| {
            parse(
                SchemaType::Protobuf,
                &format!("message M {{ {fields} }} message N {{}}"),
            )
        });
        assert_eq!(
            [list_hazards(&*one, &*other), list_hazards(&*other, &*one)],
            [expected; 2],
            "{}",
            one.canonical()
        );
    }
}

#[test]
fn a_protobuf_import_is_searched_too() {
    let [old, new] = [
        "int64 units = 1; int64 nanos = 2;",
        "int64 units = 2; int64 nanos = 1;",
    ]
    .map(|fields| {
        let money = Dependency {
            name: "m.proto".to_owned(),
            text: format!("syntax = \"proto3\"; message Money {{ {fields} }}").into(),
        };
        let text = "syntax = \"proto3\"; import \"m.proto\"; message M { Money total = 1; }";
        crate::parse(SchemaType::Protobuf, text, &[money], Strictness::New).unwrap()
    });
    assert_eq!(
        list_hazards(&*old, &*new),
        "FIELD_NUMBER_CHANGED Money.units, FIELD_NUMBER_CHANGED Money.nanos"
    );
}

#[test]
fn an_invalid_field_number_is_reported_for_a_single_schema() {
    for (declarations, expected) in [
        (
            "message M { message N { string a = 1; oneof o { string b = 1; } } }",
            &["NUMBER_USED_TWICE"][..],
        ),
        (
            "message M { reserved 1; string a = 1; }",
            &["RESERVED_NUMBER_USED"],
        ),
        ("enum E { A = 0; B = 0; }", &["NUMBER_USED_TWICE"]),
        ("enum E { option allow_alias = true; A = 0; B = 0; }", &[]),
    ] {
        assert_eq!(
            find_in_schema(&*proto(declarations))
                .unwrap()
                .iter()
                .map(|hazard| hazard.kind)
                .collect::<Vec<_>>(),
            expected
        );
    }
}

#[test]
fn tightened_json_constraints_that_the_registry_misses_are_reported() {
    let nullable = |of: &str| json!({"oneOf": [{"type": "null"}, {"type": of}]});
    let closed = |names: Value| json!({"properties": names, "additionalProperties": false});
    let titled = |values: &[u8]| json!({"oneOf": values.iter().map(|value| json!({"const": value, "title": "t"})).collect::<Vec<_>>()});
    let or_null =
        |one: u8, other: u8| json!({"oneOf": [{"type": "null"}, {"const": one}, {"const": other}]});

    let changes = [
        (
            json!({"type": "string"}),
            json!({"type": "integer"}),
            "TYPE_CHANGED a",
        ),
        (
            json!({"type": "integer"}),
            json!({"type": ["number", "null"]}),
            "",
        ),
        (nullable("string"), nullable("integer"), "TYPE_CHANGED a"),
        (
            nullable("string"),
            json!({"type": "string"}),
            "TYPE_CHANGED a",
        ),
        (
            nullable("string"),
            json!({"oneOf": [{"type": "string"}]}),
            "TYPE_CHANGED a",
        ),
        (
            json!({"type": "string"}),
            nullable("integer"),
            "TYPE_CHANGED a",
        ),
        (
            json!({"enum": ["x"]}),
            json!({"type": "integer"}),
            "TYPE_CHANGED a",
        ),
        (json!({"enum": [1, null]}), nullable("integer"), ""),
        (nullable("integer"), json!({"type": ["number", "null"]}), ""),
        (
            json!({"required": ["x"]}),
            json!({"required": ["x", "y"]}),
            "REQUIRED_ADDED a.y",
        ),
        (
            json!({"enum": [1, 2]}),
            json!({"const": 1}),
            "ENUM_NARROWED a",
        ),
        (titled(&[1, 2, 3]), titled(&[1, 2]), "ENUM_NARROWED a"),
        (
            json!({"enum": [1, 2, 3]}),
            titled(&[1, 2]),
            "ENUM_NARROWED a",
        ),
        (
            titled(&[1, 2, 3]),
            json!({"enum": [1, 2]}),
            "ENUM_NARROWED a",
        ),
        (or_null(1, 2), or_null(1, 3), "ENUM_NARROWED a"),
        (or_null(1, 2), titled(&[1, 2]), "ENUM_NARROWED a"),
        (titled(&[1, 2]), or_null(2, 1), ""),
        (json!({"type": "null"}), or_null(1, 2), ""),
        (titled(&[1, 2]), titled(&[3, 2, 1]), ""),
        (json!({"enum": [1, 2]}), titled(&[1, 2]), ""),
        (titled(&[1, 2]), json!({"enum": [1, 2]}), ""),
        (
            json!({"maxLength": 5}),
            json!({"maxLength": 3}),
            "CONSTRAINT_CHANGED a",
        ),
        (
            json!({"maxLength": 3, "minLength": 2}),
            json!({"maxLength": 5}),
            "",
        ),
        (
            json!({}),
            json!({"minLength": 0, "minItems": 0, "minProperties": 0, "pattern": ".*"}),
            "",
        ),
        (json!({}), json!({"minLength": 1}), "CONSTRAINT_ADDED a"),
        (json!({}), json!({"minimum": 0}), "CONSTRAINT_ADDED a"),
        (
            json!({"exclusiveMinimum": 1, "exclusiveMaximum": 5}),
            json!({"minimum": 1, "maximum": 5}),
            "",
        ),
        (
            json!({"minimum": 1, "maximum": 5}),
            json!({"exclusiveMinimum": 0, "exclusiveMaximum": 6}),
            "",
        ),
        (
            json!({"exclusiveMinimum": 1}),
            json!({"minimum": 2}),
            "CONSTRAINT_ADDED a",
        ),
        (
            json!({"minimum": 1}),
            json!({"exclusiveMinimum": 1}),
            "CONSTRAINT_ADDED a",
        ),
        (
            json!({"maximum": 5}),
            json!({"exclusiveMaximum": 5}),
            "CONSTRAINT_ADDED a",
        ),
        (json!({"type": "integer"}), json!({"multipleOf": 1}), ""),
        (
            json!({"type": "number"}),
            json!({"multipleOf": 1}),
            "CONSTRAINT_ADDED a",
        ),
        (
            json!({"type": "string"}),
            json!({"type": "string", "pattern": "^a"}),
            "CONSTRAINT_ADDED a",
        ),
        (
            json!({"type": "string"}),
            json!({"type": ["string", "integer"], "minimum": 1}),
            "",
        ),
        (
            json!({"format": "date"}),
            json!({"format": "date-time"}),
            "CONSTRAINT_CHANGED a",
        ),
        (
            json!({"items": {"type": "number"}}),
            json!({"items": {"type": "integer"}}),
            "TYPE_CHANGED a[]",
        ),
        (
            json!({"type": "array"}),
            json!({"items": {"type": "integer"}}),
            "TYPE_CHANGED a[]",
        ),
        (
            json!({"type": "array"}),
            json!({"items": {"title": "any"}, "additionalItems": false}),
            "",
        ),
        (nullable("array"), json!({"items": true}), ""),
        (
            json!({"oneOf": [{"items": {"type": "null"}}]}),
            json!({"items": {"type": "null"}}),
            "",
        ),
        (
            json!({"items": [{}]}),
            json!({"items": [{}, {"minimum": 1}]}),
            "CONSTRAINT_ADDED a[1]",
        ),
        (
            json!({"items": [{}]}),
            json!({"items": [{}], "additionalItems": false}),
            "CONSTRAINT_ADDED a[]",
        ),
        (
            json!({"items": [{}], "maxItems": 1}),
            json!({"items": [{}], "additionalItems": false}),
            "",
        ),
        (
            json!({"items": {"minimum": 1}}),
            json!({"items": [{"minimum": 1}]}),
            "",
        ),
        (
            json!({"items": [{}], "additionalItems": {"minimum": 1}}),
            json!({"items": {"minimum": 1}}),
            "CONSTRAINT_ADDED a[]",
        ),
        (
            json!({}),
            json!({"additionalProperties": {"type": "null"}}),
            "TYPE_CHANGED a[]",
        ),
        (
            json!({}),
            json!({"not": {"const": 1}}),
            "CONSTRAINT_ADDED a",
        ),
        (
            json!({"type": "string"}),
            json!({"not": {"type": "null"}}),
            "",
        ),
        (
            json!({"not": {"const": 1}}),
            json!({"not": {"enum": [1, 2]}}),
            "CONSTRAINT_CHANGED a",
        ),
        (
            json!({"not": {"enum": [1, 2]}}),
            json!({"not": {"const": 1}}),
            "",
        ),
        (
            json!({"not": {"required": ["x", "y"]}}),
            json!({"not": {"required": ["x"]}}),
            "CONSTRAINT_CHANGED a.y",
        ),
        (
            json!({"not": {"properties": {"x": {"const": 1}}}}),
            json!({"not": {"properties": {}}}),
            "CONSTRAINT_CHANGED a.x",
        ),
        (
            json!({"not": {"not": {"maximum": 2}}}),
            json!({"not": {"not": {"maximum": 1}}}),
            "CONSTRAINT_CHANGED a",
        ),
        (
            json!({"not": {"not": {"maximum": 1}}}),
            json!({"not": {"not": {"maximum": 2}}}),
            "",
        ),
        (
            json!({"dependencies": {"x": ["y"]}}),
            json!({"dependencies": {"x": ["y", "z"]}}),
            "REQUIRED_ADDED a.z",
        ),
        (
            json!({}),
            json!({"dependentRequired": {"x": ["y"]}}),
            "REQUIRED_ADDED a.y",
        ),
        (
            json!({}),
            json!({"dependentSchemas": {"x": {"required": ["y"]}}}),
            "REQUIRED_ADDED a.y",
        ),
        (
            json!({"dependencies": {"x": ["y"]}}),
            json!({"dependentSchemas": {"x": {"required": ["y"]}}}),
            "",
        ),
        (
            json!({"required": ["y"]}),
            json!({"dependencies": {"x": ["y"]}}),
            "",
        ),
        (
            closed(json!({"y": {}})),
            json!({"dependencies": {"x": ["y"]}}),
            "",
        ),
        (
            closed(json!({"x": {}, "y": {}})),
            closed(json!({"x": {}})),
            "PROPERTY_FORBIDDEN a.y",
        ),
        (
            json!({"oneOf": [{"type": "null"}, {"maximum": 2}]}),
            json!({"oneOf": [{"maximum": 1}, {"type": "null"}]}),
            "CONSTRAINT_CHANGED a",
        ),
    ];

    let places: [fn(&Value) -> Value; 3] = [
        |of| json!({"properties": {"a": {"$ref": "#/definitions/b"}}, "definitions": {"b": {"$ref": "#/definitions/c"}, "c": of}}),
        |of| json!({"if": {"required": ["k"]}, "then": {"properties": {"a": of}}}),
        |of| json!({"type": "object", "if": {"required": ["k"]}, "else": {"allOf": [{"properties": {"a": of}}]}}),
    ];

    for (old, new, expected) in &changes {
        for wrap in places {
            assert_eq!(
                list_hazards(&*json_schema(&wrap(old)), &*json_schema(&wrap(new))),
                *expected,
                "{}",
                wrap(new)
            );
        }
    }
}

#[test]
fn moving_a_constraint_into_a_branch_is_safe() {
    let schema = |kind: &str, always: &[&str], then: &[&str]| {
        json_schema(
            &json!({"required": always, "if": {"properties": {"kind": {"const": kind}}}, "then": {"required": then}}),
        )
    };
    assert_eq!(
        list_hazards(&*schema("a", &[], &["x"]), &*schema("a", &[], &["x", "y"])),
        "REQUIRED_ADDED y"
    );
    assert_eq!(
        list_hazards(
            &*schema("a", &["y"], &["x"]),
            &*schema("a", &[], &["x", "y"])
        ),
        ""
    );
    assert_eq!(
        list_hazards(&*schema("a", &[], &["x"]), &*schema("b", &[], &["x"])),
        "CONDITION_CHANGED "
    );
}

#[test]
fn refs_under_the_not_keyword_resolve_per_version() {
    let refusing = |values: &[u8]| {
        let definitions = json!({"a": {"$ref": "#/definitions/b"}, "b": {"enum": values}});
        json_schema(&json!({"not": {"$ref": "#/definitions/a"}, "definitions": definitions}))
    };
    assert_eq!(
        list_hazards(&*refusing(&[1]), &*refusing(&[1, 2])),
        "CONSTRAINT_CHANGED "
    );
    assert_eq!(list_hazards(&*refusing(&[1, 2]), &*refusing(&[1])), "");
}

#[test]
fn tags_are_read_in_every_format() {
    let schemas = [
        record(
            json!([{"name": "card", "type": "string", "confluent:tags": ["PII"]}, {"name": "n", "type": "int"}]),
        ),
        proto("message R { string card = 1 [(confluent.field_meta).tags = 'PII']; int32 n = 2; }"),
        proto(
            "message R { string card = 1 [(confluent.field_meta) = { tags: ['PII'] }]; int32 n = \
             2; }",
        ),
        json_schema(
            &json!({"properties": {"R": {"properties": {"card": {"oneOf": [{"confluent:tags": ["PII"]}]}, "n": {}}}}}),
        ),
    ];

    for schema in schemas {
        let tags = collect_tags(&*schema).unwrap();
        assert!(
            tags["R.card"].iter().eq(["PII"]) && tags["R.n"].is_empty(),
            "{tags:?}"
        );
    }
}

#[test]
fn a_protobuf_tag_belongs_to_one_field_and_to_confluents_option() {
    let item =
        |option: &str| format!("message Item {{ string card = 1 [({option}).tags = 'PII']; }}");
    let text = format!(
        "package p; message A {{ {} }} message B {{ {} }}",
        item("confluent.field_meta"),
        item("my.confluent.field_meta")
    );
    let tags = collect_tags(&*proto(&text)).unwrap();
    assert!(
        tags["p.A.Item.card"].iter().eq(["PII"]) && tags["p.B.Item.card"].is_empty(),
        "{tags:?}"
    );
}

fn any_json_schema() -> impl Strategy<Value = Value> {
    let leaves = vec![
        json!(true),
        json!(false),
        json!({"$ref": "#"}),
        json!({"type": ["string", "null"], "maxLength": 3, "format": "date"}),
        json!({"type": "integer", "multipleOf": 2}),
        json!({"enum": [1, "a"]}),
        json!({"required": ["a"], "additionalProperties": false}),
    ];
    prop::sample::select(leaves).prop_recursive(4, 24, 2, |inner| {
        (inner.clone(), inner, 0..6).prop_map(|(a, b, shape)| match shape {
            0 => json!({"properties": {"a": a, "b": b}, "additionalProperties": false}),
            1 => json!({"allOf": [a, b]}),
            2 => json!({"oneOf": [a, b]}),
            3 => json!({"if": a, "then": b, "else": a}),
            4 => json!({"items": [a], "contains": b}),
            _ => json!({"items": a, "dependencies": {"a": b}}),
        })
    })
}

proptest! {
    #[test]
    fn an_unchanged_json_schema_has_no_hazards_and_searches_terminate(one in any_json_schema(), other in any_json_schema()) {
        let (schema, other) = (json_schema(&one), json_schema(&other));
        prop_assert_eq!(find_in_change(&*schema, &*schema, Direction::Backward, Policy::Strict), Ok(Vec::new()), "{}", one);
        prop_assert!(find_in_change(&*schema, &*other, Direction::Backward, Policy::Strict).is_ok());
    }
}
