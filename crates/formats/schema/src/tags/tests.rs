//! Tests [`find_tags`] and [`edit_tags`] for Avro, Protobuf and JSON Schema.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::SchemaType::{Avro, Json, Protobuf};
use crate::{Dependency, SchemaType, Strictness, edit_tags, find_tags};

fn parse(schema_type: SchemaType, text: &str) -> Arc<dyn Schema> {
    crate::parse(schema_type, text, &[], Strictness::New).unwrap()
}

/// Reads entries such as `field Order.id A B`.
fn parse_tag_entries(entries: &[&str]) -> Vec<EntityTags> {
    let read = |entry: &&str| {
        let words: Vec<&str> = entry.split(' ').collect();
        let entity = json!({"entityType": format!("sr_{}", words[0]), "entityPath": words[1]});
        EntityTags::from_json(&json!({"schemaEntity": entity, "tags": words[2..]})).unwrap()
    };
    entries.iter().map(read).collect()
}

fn edit(schema: &dyn Schema, added: &[&str], removed: &[&str]) -> Arc<dyn Schema> {
    parse(
        schema.schema_type(),
        &edit_tags(
            schema,
            &parse_tag_entries(added),
            &parse_tag_entries(removed),
        )
        .unwrap(),
    )
}

fn assert_unmatched(schema: &dyn Schema, entries: &[&str]) {
    for entry in entries {
        let refusal = edit_tags(schema, &[], &parse_tag_entries(&[entry]))
            .expect_err(entry)
            .to_string();
        assert!(refusal.starts_with("No matching path"), "{refusal}");
    }
}

#[test]
fn avro_tags_go_to_records_and_fields_at_any_depth() {
    let text = |[order, id, line, card]: [&str; 4]| {
        let line = format!(
            r#"{{"type":"record","name":"Line","namespace":"b","fields":[{{"name":"card","type":"string"{card}}}]{line}}}"#
        );
        let lines = format!(
            r#"{{"name":"lines","type":["null",{{"type":"map","values":{{"type":"array","items":{line}}}}}]}}"#
        );
        format!(
            r#"{{"type":"record","name":"Order","namespace":"a","fields":[{{"name":"id","type":"double","default":1.5{id}}},{lines}]{order}}}"#
        )
    };

    let plain = parse(Avro, &text([""; 4]));
    let added = [
        "field Line.card C",
        "record .a.Order Z A",
        "record b.Line L",
        "field a.Order.id I gone",
        "field b.Line.card D",
    ];

    let edited = edit(&*plain, &added, &["field Order.id gone"]);
    let properties = [r#""Z","A""#, r#""I""#, r#""L""#, r#""C","D""#]
        .map(|tags| format!(r#","confluent:tags":[{tags}]"#));
    assert_eq!(
        edited.canonical(),
        text(properties.each_ref().map(String::as_str))
    );

    let all = [
        "record a.Order Z A",
        "field a.Order.id I",
        "record b.Line L",
        "field b.Line.card C D",
    ];
    assert_eq!(find_tags(&*edited).unwrap(), parse_tag_entries(&all));
    assert_eq!(edit(&*edited, &[], &all).canonical(), plain.canonical());
    assert_unmatched(
        &*plain,
        &[
            "record a.Line",
            "field Order",
            "field Order.card",
            "record Order.id",
            "field ",
        ],
    );
}

#[test]
fn an_avro_record_of_a_reference_has_tags_that_cannot_be_edited() {
    let text = r#"{"type":"record","name":"Card","fields":[],"confluent:tags":["PII"]}"#;
    let schema = crate::parse(
        Avro,
        r#"["Card"]"#,
        &[Dependency {
            name: "Card".into(),
            text: text.into(),
        }],
        Strictness::New,
    )
    .unwrap();
    assert_eq!(
        find_tags(&*schema).unwrap(),
        parse_tag_entries(&["record Card PII"])
    );
    assert_unmatched(&*schema, &["record Card"]);
}

#[test]
fn tags_that_are_not_a_list_are_not_overwritten() {
    let avro = parse(
        Avro,
        r#"{"type":"record","name":"object","fields":[],"confluent:tags":"PII"}"#,
    );
    for schema in [
        avro,
        parse(Json, r#"{"type":"object","confluent:tags":"PII"}"#),
    ] {
        assert!(
            edit_tags(&*schema, &parse_tag_entries(&["record object A"]), &[])
                .unwrap_err()
                .to_string()
                .contains("not a list")
        );
    }
}

#[test]
fn protobuf_tags_merge_into_existing_options() {
    let schema = parse(
        Protobuf,
        r#"syntax = "proto3"; package p; message Order {
            string id = 1 [(confluent.field_meta).doc = "d", (confluent.field_meta).tags = "A", (confluent.field_meta).tags = "B"];
            oneof pay { string card = 2; string iban = 3 [(confluent.field_meta).tags = "X"]; }
            message Line {}
        }"#,
    );

    let added = [
        "field .Order.id C A",
        "field Order.pay.card P",
        "field Order.card Q",
        "record Order.Line L",
    ];
    let edited = edit(
        &*schema,
        &added,
        &["field Order.id B", "field Order.iban X"],
    );
    let expected = r#"syntax = "proto3"; package p; message Order {
        string id = 1 [(confluent.field_meta) = { doc: "d", tags: ["A", "C"] }];
        oneof pay { string card = 2 [(confluent.field_meta) = { tags: ["P", "Q"] }]; string iban = 3; }
        message Line { option (confluent.message_meta) = { tags: ["L"] }; }
    }"#;
    assert_eq!(edited.canonical(), parse(Protobuf, expected).canonical());
    assert_eq!(
        find_tags(&*edited).unwrap(),
        parse_tag_entries(&[
            "field Order.card P Q",
            "field Order.id A C",
            "record Order.Line L"
        ])
    );

    assert_unmatched(
        &*schema,
        &[
            "record p.Order",
            "field Order",
            "field Order.pay.id",
            "record Order.id",
            "field Order.Line.id",
        ],
    );
}

#[test]
fn other_protobuf_options_keep_their_meaning() {
    let message = |options: &str| {
        parse(
            Protobuf,
            &format!(r#"syntax = "proto3"; message M {{ string a = 1 [{options}]; }}"#),
        )
    };
    let repeated = "(r) = 1, (r) = 2, (v).text.min = 1, (v).text.max = 3";
    let edited = edit(
        &*message(&format!(
            "deprecated = true, {repeated}, (w).a = 1, (w).b = 2"
        )),
        &["field M.a T"],
        &[],
    );

    let text: String = edited.canonical().split_whitespace().collect();
    for option in [
        "deprecated=true",
        "(r)=1,(r)=2",
        "(v).text.min=1,(v).text.max=3",
        "(w)={a:1,b:2}",
        r#"{tags:["T"]}"#,
    ] {
        assert!(text.contains(option), "{text}");
    }
}

#[test]
fn json_tag_paths_number_members_by_kind_and_content() {
    let object = |name: &str| json!({"type": "object", "properties": {name: {"type": "string"}}});
    let conditional = json!({"properties": {"c": {}}, "if": object("i"), "else": object("e")});
    let schema = json!({
        "type": "object",
        "properties": {
            "one": {"oneOf": [{"type": "string"}, object("z"), {"$ref": "#/definitions/a.b"}, object("y"), {"type": "null"}]},
            "list": {"type": "array", "items": {"not": object("n")}},
            "maybe": {"type": ["object", "null"], "properties": {"m.m": {}}},
            "when": conditional,
            "both": {"type": "object", "properties": {"own": {}}, "allOf": [object("q"), object("p")]},
            "never": false,
        },
        "definitions": {"a.b": object("d")},
    });

    let plain = parse(Json, &schema.to_string());

    // The last column is the path that `find_tags` returns, if it differs.
    for (entry, pointer, listed) in [
        ("record object", "", ""),
        ("field object.one", "/properties/one", ""),
        (
            "field object.one.oneof.1.object.y",
            "/properties/one/oneOf/3/properties/y",
            "",
        ),
        (
            "record object.one.oneof.2.object",
            "/properties/one/oneOf/1",
            "",
        ),
        (
            "field object.list.array.not.object.n",
            "/properties/list/items/not/properties/n",
            "",
        ),
        (
            "field object.maybe.anyof.1.object.m.m",
            "/properties/maybe/properties/m.m",
            "",
        ),
        (
            "field object.maybe.object.m.m",
            "/properties/maybe/properties/m.m",
            "field object.maybe.anyof.1.object.m.m",
        ),
        (
            "field object.when.allof.0.conditional.else.object.e",
            "/properties/when/else/properties/e",
            "",
        ),
        (
            "field object.when.allof.1.object.c",
            "/properties/when/properties/c",
            "",
        ),
        (
            "field object.both.allof.1.object.own",
            "/properties/both/properties/own",
            "",
        ),
        (
            "field object.both.allof.1.object.q",
            "/properties/both/allOf/0/properties/q",
            "field object.both.allof.0.allof.1.object.q",
        ),
        (
            "field object.definitions.a.b.object.d",
            "/definitions/a.b/properties/d",
            "",
        ),
    ] {
        let mut expected = schema.clone();
        expected.pointer_mut(pointer).unwrap()[TAGS_PROPERTY] = json!(["T"]);
        let edited = edit(&*plain, &[&format!("{entry} T")], &[]);
        assert_eq!(edited.canonical(), expected.to_string(), "{entry}");
        let listed = format!("{} T", if listed.is_empty() { entry } else { listed });
        assert_eq!(find_tags(&*edited).unwrap(), parse_tag_entries(&[&listed]));
        assert_eq!(
            edit(&*edited, &[], &[&listed]).canonical(),
            plain.canonical()
        );
    }

    assert_unmatched(
        &*plain,
        &[
            "field object",
            "field object.never",
            "record object.one.oneof.9.object",
            "field object.x",
            "record array",
        ],
    );
}

#[test]
#[ignore = "slow"]
fn paths_cannot_outgrow_the_limits() {
    let properties: Value = (0..9_000)
        .map(|at| (at.to_string(), json!({TAGS_PROPERTY: ["T"]})))
        .collect();
    let schema = parse(
        Json,
        &json!({"properties": {"x".repeat(1_000): {"properties": properties}}}).to_string(),
    );
    assert!(matches!(find_tags(&*schema), Err(SchemaError::TooLarge(_))));
    let cycle =
        parse(Json, &json!({"title": "x".repeat(100_000), "oneOf": vec![json!({"$ref": "#", TAGS_PROPERTY: ["T"]}); 300]}).to_string());
    assert!(
        find_tags(&*cycle)
            .unwrap_err()
            .to_string()
            .contains("steps")
    );
}

/// Generates JSON Schemas, each with and without tags.
fn json_schemas() -> impl Strategy<Value = (Value, Value)> {
    let leaves = prop::sample::select(vec![
        json!({}),
        json!({"type": "null"}),
        json!({"$ref": "#"}),
        json!({"enum": [1], "minimum": 0}),
    ]);

    leaves.prop_map(|leaf| (leaf.clone(), leaf)).prop_recursive(4, 20, 2, |inner| {
        (inner.clone(), inner, 0..7, "[A-Z]{3}").prop_map(|(a, b, shape, tag)| {
            let build = |a: Value, b: Value, tag: Option<&str>| {
                let field = tag.map_or(json!({}), |tag| json!({TAGS_PROPERTY: [tag]}));
                match shape {
                    0 => json!({"properties": {"f": field, "definitions": a}, "$defs": {"d": b}}),
                    1 => json!({"oneOf": [a, b], "type": ["null", "object"], "properties": {"f": field}}),
                    2 => json!({"allOf": [a, b], "properties": {"g": field}}),
                    3 => json!({"not": a, "items": b}),
                    4 => json!({"if": a, "then": b}),
                    5 => json!({"anyOf": [a, b], "type": ["object", "array"]}),
                    _ => json!({"anyOf": [a], "definitions": {"d": b}}),
                }
            };
            (build(a.0, b.0, Some(&tag)), build(a.1, b.1, None))
        })
    })
}

proptest! {
    #[test]
    fn reapplying_found_tags_restores_the_schema((mut with, mut without) in json_schemas(), is_modern: bool) {
        for schema in [&mut with, &mut without].into_iter().filter(|_| is_modern) {
            schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        }
        let found = find_tags(&*parse(Json, &with.to_string())).unwrap();
        prop_assert_eq!(edit_tags(&*parse(Json, &without.to_string()), &found, &[]).unwrap(), with.to_string());
    }

    #[test]
    fn any_text_survives_as_a_tag(tag in "(?s).{0,8}") {
        for (schema_type, text) in
            [(Avro, r#"{"type":"record","name":"object","fields":[]}"#), (Json, r#"{"type":"object"}"#), (Protobuf, "message object {}")]
        {
            let added = [EntityTags { entity: Entity::Record, path: "object".to_owned(), tags: vec![tag.clone()] }];
            let edited = edit_tags(&*parse(schema_type, text), &added, &[]).unwrap();
            prop_assert_eq!(&find_tags(&*parse(schema_type, &edited)).unwrap(), &added);
        }
    }
}
