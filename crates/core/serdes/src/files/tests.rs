//! Tests of loading schema files in realistic encodings and folder layouts.

use std::fs;
use std::path::PathBuf;

use ottla_schema::compatibility::Policy;
use ottla_schema::{CodecOptions, SchemaType};
use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{SchemaFile, Side, load_schema};
use crate::entities::References;
use crate::local::LocalSchema;

struct TempTree(TempDir);

impl TempTree {
    /// Saves the files as PowerShell does: in UTF-16, with a byte order mark and CRLF.
    fn from_files(files: &[(&str, impl ToString)]) -> TempTree {
        let tree = TempTree(tempfile::tempdir().unwrap());
        files
            .iter()
            .for_each(|(name, text)| tree.write(name, &text.to_string()));
        tree
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        fs::write(
            self.path(name),
            saved
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<u8>>(),
        )
        .unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn paths(&self, names: &[&str]) -> Vec<PathBuf> {
        names.iter().map(|name| self.path(name)).collect()
    }

    fn load(&self, name: &str, includes: &[&str]) -> Result<LocalSchema, String> {
        load_schema(
            &self.path(name),
            None,
            &self.paths(includes),
            References::default(),
        )
        .map_err(|error| error.to_string())
    }

    fn imports(&self, name: &str, includes: &[&str]) -> Result<Vec<String>, String> {
        Ok(self
            .load(name, includes)?
            .dependencies()
            .into_iter()
            .map(|dependency| dependency.name)
            .collect())
    }

    /// Loads the new and the old version with the same include folders.
    fn sides(&self, names: [&str; 2], includes: &[&str]) -> [Side; 2] {
        let [new, old] = names.map(|name| SchemaFile::read(&self.path(name), None).unwrap());
        [(&new, &old), (&old, &new)]
            .map(|(file, other)| Side::load(file, &self.paths(includes), &[other]).unwrap())
    }
}

fn record(name: &str, field_type: &str) -> String {
    format!(
        r#"{{"type": "record", "name": "{name}", "namespace": "shop", "fields": [{{"name": "f", "type": {field_type}}}]}}"#
    )
}

fn accepts_record(schema: &LocalSchema, value: &Value) -> bool {
    let codec = schema
        .parsed
        .codec(&CodecOptions {
            validate: true,
            ..CodecOptions::default()
        })
        .unwrap();
    codec.encode(&value.to_string(), &mut Vec::new()).is_ok()
}

#[test]
fn the_format_is_detected_from_content_if_the_extension_is_ambiguous() {
    use SchemaType::{Avro, Json, Protobuf};

    let order = record("Order", r#""int""#);
    let proto = "// An order.\nsyntax = \"proto3\"; message M {}";
    for (name, text, expected) in [
        ("a.json", order.clone(), (Avro, true)),
        ("a.json", format!("// An order.\n{order}"), (Avro, true)),
        ("a.txt", format!("/* An order. */ {order}"), (Avro, true)),
        (
            "a.json",
            format!(r#"{{"type": "array", "items": {order}}}"#),
            (Avro, true),
        ),
        (
            "a.json",
            r#"{"type": "array", "items": ["null", "string"]}"#.to_owned(),
            (Avro, true),
        ),
        (
            "a.json",
            r#"{"type": "string", "logicalType": "uuid"}"#.to_owned(),
            (Avro, true),
        ),
        ("a.json", r#"{"type": "string"}"#.to_owned(), (Json, true)),
        (
            "a.json",
            r#"{"type": "array", "items": {"type": "string"}}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"type": "object", "schema": "public"}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"title": "Suit", "enum": [1]}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"$schema": "http://json-schema.org/draft-07/schema#"}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"enum": ["a"], "javaType": "x"}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"required": ["a"], "version": 1}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"maxLength": 3, "schema": "v1"}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"items": {"type": "string"}, "javaType": "x"}"#.to_owned(),
            (Json, false),
        ),
        ("a.json", r#"{"title": "t"}"#.to_owned(), (Json, true)),
        (
            "a.json",
            r#"{"$id": "urn:a", "definitions": {"a": {}}}"#.to_owned(),
            (Json, true),
        ),
        (
            "a.json",
            r#"{"$id": "urn:a", "format": "date"}"#.to_owned(),
            (Json, false),
        ),
        (
            "a.json",
            r#"{"openapi": "3.0.0", "type": "object"}"#.to_owned(),
            (Json, false),
        ),
        ("a.json", "{}".to_owned(), (Json, true)),
        ("a", proto.to_owned(), (Protobuf, true)),
        ("a.json", json!({"schema": order}).to_string(), (Avro, true)),
        (
            "a.avsc",
            json!({"schema": order, "id": 1, "subject": "a", "references": []}).to_string(),
            (Avro, false),
        ),
        (
            "a.json",
            json!({"schema": proto, "schemaType": "PROTOBUF"}).to_string(),
            (Protobuf, false),
        ),
    ] {
        let tree = TempTree::from_files(&[(name, &text)]);
        let file = SchemaFile::read(&tree.path(name), None).unwrap();
        assert_eq!(
            (
                tree.load(name, &[]).unwrap().parsed.schema_type(),
                file.is_guessed
            ),
            expected,
            "{text}"
        );
    }
}

#[test]
fn a_data_file_is_not_mistaken_for_a_schema() {
    for text in [
        "17",
        r#"{"id": 1, "items": [{"sku": 1}], "required": true, "minimum": "low"}"#,
        r#"{"id": 1, "title": "Dune", "description": "A book"}"#,
        r#"{"type": "order", "items": [{"sku": 1}], "format": "pdf"}"#,
        r#"{"type": "Feature", "properties": {"name": "Oslo"}}"#,
        r#"{"type": "Feature", "properties": {}}"#,
        r#"{"$id": "1", "name": "Ada", "required": []}"#,
        r#"{"info": {}, "definitions": {"a": {"type": "string"}}}"#,
        r#"{"$schema": "./order.schema.json", "id": 1}"#,
        r#"{"schema": {"type": "struct"}, "payload": {}}"#,
        "{\"id\": 1}\n{\"id\": 2}",
    ] {
        let tree = TempTree::from_files(&[("a.json", text)]);
        assert!(
            tree.load("a.json", &[])
                .unwrap_err()
                .contains("so it is not a schema"),
            "{text}"
        );
    }

    assert!(
        SchemaFile::read(
            &TempTree::from_files(&[("a.json", r#"{"id": 1}"#)]).path("a.json"),
            Some(SchemaType::Json)
        )
        .is_ok()
    );
}

#[test]
fn an_api_description_is_rejected_with_a_working_hint() {
    let named = json!({"NAME": {"type": "integer"}});
    let draft = "http://json-schema.org/draft-07/schema#";
    for (name, api) in [
        ("Swagger", json!({"swagger": "2.0", "definitions": named})),
        (
            "OpenAPI",
            json!({"openapi": "3.1.0", "$schema": draft, "components": {"schemas": named}}),
        ),
        (
            "AsyncAPI",
            json!({"asyncapi": "3.0.0", "components": {"schemas": named}}),
        ),
    ] {
        let tree = TempTree::from_files(&[("api.json", api)]);
        let refusal = tree.load("api.json", &[]).unwrap_err();
        assert!(
            refusal.contains(&format!("describes an API in {name}")),
            "{refusal}"
        );
        tree.write("a.json", refusal.split_once("beside it: ").unwrap().1);
        let schema = tree.load("a.json", &[]).unwrap();
        assert!(
            accepts_record(&schema, &json!(1)) && !accepts_record(&schema, &json!("a")),
            "{name}"
        );
    }
}

#[test]
fn no_field_of_a_saved_request_is_silently_dropped() {
    for (more, problem) in [
        (
            json!({"ruleSet": {"domainRules": [{"name": "hide"}]}}),
            "has a ruleSet, which ottla does not run",
        ),
        (
            json!({"references": [{"name": "A", "subject": "a", "version": 2}]}),
            "refers to version 2 of 'a'",
        ),
        (json!({"schemaType": "XML"}), "needs AVRO, PROTOBUF or JSON"),
    ] {
        let mut request = more;
        request["schema"] = "\"int\"".into();
        assert!(
            TempTree::from_files(&[("a.json", request)])
                .load("a.json", &[])
                .unwrap_err()
                .contains(problem)
        );
    }

    let saved = json!({"schemaType": "JSON", "schema": r#"{"type": "integer"}"#});
    let tree = TempTree::from_files(&[("a.json", json!({"$ref": "b.json"})), ("b.json", saved)]);
    assert!(
        tree.load("a.json", &[])
            .unwrap_err()
            .contains("which cannot be imported")
    );
}

#[test]
fn an_import_may_have_a_member_called_schema() {
    let definitions = json!({"schema": "v1", "count": {"type": "integer"}});
    let schema = TempTree::from_files(&[
        ("a.json", json!({"$ref": "b.json#/count"})),
        ("b.json", definitions),
    ])
    .load("a.json", &[])
    .unwrap();
    assert!(accepts_record(&schema, &json!(1)) && !accepts_record(&schema, &json!("a")));
}

#[test]
fn an_avro_type_is_found_in_the_file_that_defines_it() {
    let address = record("Address", r#""string""#);
    let tree = TempTree::from_files(&[
        (
            "order.json",
            record("Order", r#"["Customer", "shop.Address"]"#),
        ),
        (
            "c.avsc",
            format!("// With a comment.\n{}", record("Customer", r#""Address""#)),
        ),
        ("a1.avsc", address.clone()),
        ("copy.avsc", address),
        ("below/Address.avsc", record("Address", r#""long""#)),
        ("broken.avsc", "{".to_owned()),
    ]);

    assert_eq!(
        tree.imports("order.json", &[]).unwrap(),
        ["shop.Address", "shop.Customer"]
    );

    tree.write("a2.avsc", &record("Address", r#""int""#));
    assert!(
        tree.imports("order.json", &[])
            .unwrap_err()
            .ends_with("a2.avsc define; call only the right file Address.avsc")
    );

    // The fix suggested in the error must work even if an earlier file has identical content.
    tree.write("address.avsc", &record("Address", r#""int""#));
    assert!(
        tree.load("order.json", &[]).unwrap().dependencies()[0]
            .text
            .contains(r#""int""#)
    );
}

#[test]
fn an_avro_type_is_found_in_a_subfolder() {
    let money = |of: &str| record("Money", of);
    let tree = TempTree::from_files(&[
        ("shop/order.avsc", record("Order", r#""Money""#)),
        ("types/com/shop/Money.avsc", money(r#""long""#)),
        ("types/.git/Money.avsc", money(r#""int""#)),
    ]);
    #[cfg(unix)]
    std::os::unix::fs::symlink(tree.path("types"), tree.path("types/com/again")).unwrap();
    assert_eq!(
        tree.imports("shop/order.avsc", &["types"]).unwrap(),
        ["shop.Money"]
    );

    tree.write("types/old/Money.avsc", &money(r#""int""#));
    assert!(
        tree.imports("shop/order.avsc", &["types"])
            .unwrap_err()
            .contains("name the folder of the right one")
    );
    assert!(
        tree.load("shop/order.avsc", &["types", "types/com/shop"])
            .unwrap()
            .dependencies()[0]
            .text
            .contains("long")
    );
}

#[test]
fn following_the_search_limit_hint_resolves_the_type() {
    let tree = TempTree::from_files(&[
        ("order.avsc", record("Order", r#""Money""#)),
        ("types/Money.avsc", record("Money", r#""long""#)),
    ]);
    (0..200).for_each(|number| tree.write(&format!("logs/{number}"), ""));
    let refusal = tree.imports("order.avsc", &[]).unwrap_err();
    assert!(
        refusal.ends_with("entries; correct the name, or name its folder as an include folder"),
        "{refusal}"
    );
    assert_eq!(
        tree.imports("order.avsc", &["types"]).unwrap(),
        ["shop.Money"]
    );
}

#[test]
fn an_import_comes_only_from_the_named_folders() {
    let order = "syntax = \"proto3\";\nimport \"money.proto\";\nimport \
                 \"google/protobuf/any.proto\";\nmessage O { M m = 1; }";
    let tree = TempTree::from_files(&[
        ("shop/order.proto", order),
        ("common/money.proto", "syntax = \"proto3\";\nmessage M {}"),
        ("shop/order.json", r#"{"$ref": "../other.json"}"#),
        (
            "shop/url.json",
            r#"{"$ref": "https://example.com/%2e%2e/other.json"}"#,
        ),
        ("other.json", "{}"),
    ]);
    assert_eq!(
        tree.imports("shop/order.proto", &["common"]).unwrap(),
        ["money.proto"]
    );
    assert!(
        tree.imports("shop/order.proto", &[])
            .unwrap_err()
            .contains("needs money.proto, which is not in")
    );

    for name in ["shop/order.json", "shop/url.json"] {
        assert!(
            tree.imports(name, &[])
                .unwrap_err()
                .contains("other.json, which is not in")
        );
    }
}

#[test]
fn circular_imports_are_rejected() {
    let tree = TempTree::from_files(&[
        ("a.avsc", record("A", r#""B""#)),
        ("b.avsc", record("B", r#""A""#)),
    ]);
    assert!(
        tree.imports("a.avsc", &[])
            .unwrap_err()
            .contains("needs shop.A, which needs it in turn")
    );
}

#[test]
fn a_ref_leads_to_the_file_with_its_id() {
    let tree = TempTree::from_files(&[
        (
            "user.json",
            json!({"$id": "https://example.com/user.json", "const": "first"}),
        ),
        (
            "deep/down/any.json",
            json!({"$id": "https://example.com/v2/user.json", "const": "second"}),
        ),
        (
            "feed-1.json",
            json!({"$id": "https://example.com/feed-1.json", "const": "feed"}),
        ),
        (
            "bare.json",
            json!({"$id": "https://example.com/bare", "const": "bare"}),
        ),
        (
            "urn.json",
            json!({"$id": "urn:shop:money", "const": "money"}),
        ),
        ("v3/plain.json", json!({"const": "third"})),
        ("plain.json", json!({"const": "plain"})),
        ("my file.json", json!({"const": "mine"})),
    ]);

    let refer = |id: &str, reference: &str| {
        tree.write(
            "event.json",
            &json!({"$id": id, "allOf": [{"$ref": reference}]}).to_string(),
        );
        tree.load("event.json", &[])
    };

    for (id, reference, value) in [
        ("", "https://example.com/v2/user.json", "second"),
        ("", "https://example.com/user.json#", "first"),
        ("", "user.json", "first"),
        ("https://example.com/v2/event.json", "user.json", "second"),
        ("https://example.com/v2/event.json", "/user.json", "first"),
        ("https://example.com/event.json", "feed-1", "feed"),
        ("", "https://example.com/feed-1", "feed"),
        ("", "http://example.com/user.json", "first"),
        ("", "https://example.com/bare.json", "bare"),
        ("", "urn:shop:money", "money"),
        ("", "https://example.com/v3/plain.json", "third"),
        ("", "my%20file.json", "mine"),
        ("", "file://user.json", "first"),
        ("", "file:plain.json", "plain"),
    ] {
        let schema = refer(id, reference).unwrap();
        assert!(
            accepts_record(&schema, &json!(value)) && !accepts_record(&schema, &json!("other")),
            "{reference} in {id}"
        );
    }

    assert!(
        refer("", "https://example.com/v9/user.json")
            .unwrap_err()
            .contains("user.json has the $id https://example.com/user.json")
    );
    assert!(
        refer("", "https://example.com/v9/event.json")
            .unwrap_err()
            .contains("which is not in")
    );

    tree.write("twice.json", &json!({"$id": "urn:shop:money"}).to_string());
    assert!(
        refer("", "urn:shop:money")
            .unwrap_err()
            .contains("have that $id")
    );

    tree.write(
        "both.json",
        &json!({"anyOf": [{"$ref": "https://a.example/plain.json"}, {"$ref": "https://b.example/plain.json"}]}).to_string(),
    );
    assert!(
        tree.load("both.json", &[])
            .unwrap_err()
            .contains("stands for https://a.example/plain.json already")
    );
}

#[test]
fn a_file_may_refer_to_itself_by_its_name() {
    let node = json!({"properties": {"next": {"$ref": "node.json"}, "n": {"$ref": "./node.json#/definitions/n"}},
        "definitions": {"n": {"type": "integer"}}});
    let tree = TempTree::from_files(&[
        ("list/node.json", node),
        ("top.json", json!({"$ref": "list/node.json"})),
    ]);
    for name in ["list/node.json", "top.json"] {
        let schema = tree.load(name, &[]).unwrap();
        assert!(
            accepts_record(&schema, &json!({"next": {"n": 1}}))
                && !accepts_record(&schema, &json!({"next": {"n": "a"}}))
        );
    }
}

/// The test files, in three directories. Each file may reference any later file in the list.
const LAYOUT: [&str; 7] = [
    "top.json",
    "a/x.json",
    "b/x.json",
    "x.json",
    "a/id.json",
    "b/id.json",
    "id.json",
];

/// Returns a tree in which each schema requires its own file name, and the only valid record.
fn linked_schema_tree(edges: &[bool], has_ids: bool) -> (TempTree, Value) {
    let mut files = Vec::new();
    let mut records = vec![Value::Null; LAYOUT.len()];
    for (from, name) in LAYOUT.iter().enumerate().rev() {
        let mut schema = json!({"properties": {"name": {"const": name}}});
        if has_ids {
            schema["$id"] = format!("https://example.com/{name}").into();
        }

        records[from] = json!({"name": name});
        for to in (from + 1..LAYOUT.len()).filter(|to| edges[from * LAYOUT.len() + to]) {
            let reference = match name.split_once('/') {
                Some((folder, _)) => LAYOUT[to]
                    .strip_prefix(&format!("{folder}/"))
                    .map_or(format!("../{}", LAYOUT[to]), str::to_owned),
                None => LAYOUT[to].to_owned(),
            };
            schema["properties"][to.to_string()] = json!({"$ref": reference});
            records[from][to.to_string()] = records[to].clone();
        }
        files.push((*name, schema));
    }

    (TempTree::from_files(&files), records.swap_remove(0))
}

#[test]
fn two_folders_may_each_have_a_file_of_one_name() {
    let mut edges = [false; 49];
    for (from, to) in [(0, 1), (0, 2), (0, 6), (1, 4), (2, 5)] {
        edges[from * LAYOUT.len() + to] = true;
    }
    for has_ids in [false, true] {
        let (tree, mut record) = linked_schema_tree(&edges, has_ids);
        let schema = tree.load("top.json", &[]).unwrap();
        assert!(accepts_record(&schema, &record));
        record["2"]["5"]["name"] = "a/id.json".into();
        assert!(!accepts_record(&schema, &record));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_ref_leads_to_its_own_file_or_the_schema_is_refused(edges in prop::collection::vec(any::<bool>(), 49), has_ids: bool) {
        let (tree, record) = linked_schema_tree(&edges, has_ids);
        match tree.load("top.json", &[]) {
            Ok(schema) => prop_assert!(accepts_record(&schema, &record)),
            Err(error) => prop_assert!(error.contains("a registry would resolve the wrong file"), "{}", error),
        }
    }
}

/// Returns, for each format, the files of an order schema and the money schema that it imports.
fn order_schema_files(is_new: bool) -> [[(&'static str, String); 2]; 3] {
    let of = |old: &'static str| if is_new { "string" } else { old };
    [
        [
            (
                "shop/order.proto",
                r#"syntax = "proto3"; import "common/money.proto"; message O { M m = 1; }"#
                    .to_owned(),
            ),
            (
                "common/money.proto",
                format!(
                    r#"syntax = "proto3"; message M {{ {} cents = 1; }}"#,
                    of("int64")
                ),
            ),
        ],
        [
            ("shop/order.avsc", record("Order", r#""Money""#)),
            (
                "common/Money.avsc",
                record("Money", &format!("\"{}\"", of("long"))),
            ),
        ],
        [
            ("shop/order.json", json!({"$ref": "urn:money"}).to_string()),
            (
                "common/money.json",
                json!({"$id": "urn:money", "type": of("integer")}).to_string(),
            ),
        ],
    ]
}

fn two_version_tree(new: &str, old: &str) -> TempTree {
    let tree = TempTree(tempfile::tempdir().unwrap());
    for (root, is_new) in [(new, true), (old, false)] {
        order_schema_files(is_new)
            .iter()
            .flatten()
            .for_each(|(name, text)| tree.write(&format!("{root}/{name}"), text));
    }
    tree
}

#[test]
fn each_version_takes_its_imports_from_its_own_tree() {
    for (new, old, includes) in [
        ("new", "old", &["new"][..]),
        ("new", "old", &["old"]),
        ("new", "old", &["new", "old"]),
        ("new", "old", &["old", "new"]),
        (".", "released", &["."]),
        ("work/next", "work", &["work/next"]),
    ] {
        let tree = two_version_tree(new, old);
        for [(name, _), _] in order_schema_files(true) {
            let [new, old] = tree.sides(
                [&format!("{new}/{name}"), &format!("{old}/{name}")],
                includes,
            );
            assert_eq!(new.shared_with(&old), []);
            assert!(
                new.schema.dependencies()[0].text.contains("string"),
                "{name} with {includes:?}"
            );
            assert_ne!(
                new.schema
                    .parsed
                    .incompatibilities(&*old.schema.parsed, Policy::Strict)
                    .unwrap(),
                [],
                "{name} with {includes:?}"
            );
        }
    }
}

#[test]
fn a_shared_import_is_reported_with_its_counterpart() {
    let tree = two_version_tree("new", "old");
    fs::rename(tree.path("old/shop"), tree.path("old/store")).unwrap();
    let twins = |names: [&str; 2], includes: &[&str]| {
        let [new, old] = tree.sides(names, includes);
        new.shared_with(&old)
            .into_iter()
            .map(|shared| shared.twin)
            .collect::<Vec<_>>()
    };

    let twin = fs::canonicalize(tree.path("old/common/money.proto")).ok();
    assert_eq!(
        twins(["new/shop/order.proto", "old/store/order.proto"], &["new"]),
        [twin]
    );

    tree.write(
        "single/shop/order.proto",
        &order_schema_files(false)[0][0].1,
    );
    assert_eq!(
        twins(
            ["new/shop/order.proto", "single/shop/order.proto"],
            &["new"]
        ),
        [None]
    );

    ["new/order.avsc", "single/order.avsc"]
        .iter()
        .for_each(|name| tree.write(name, &order_schema_files(false)[1][0].1));
    tree.write("single/stray/Money.avsc", &record("Money", r#""int""#));
    assert_eq!(
        twins(["new/order.avsc", "single/order.avsc"], &["new/common"]),
        [None]
    );

    tree.write("other/shop/order.proto", &order_schema_files(false)[0][0].1);
    assert_eq!(
        twins(
            ["other/shop/order.proto", "single/shop/order.proto"],
            &["new"]
        ),
        [],
        "a library of both"
    );
}
