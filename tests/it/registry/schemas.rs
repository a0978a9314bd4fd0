//! Tests of `ottla schemas` against a real registry: output, exit codes and side effects.

use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::broker::Broker;
use test_support::programs::program;

use super::{Registry, start};

/// A simulated user: a working directory, and an environment that points to the registry.
struct User {
    folder: TempDir,
    url: String,
}

impl User {
    fn new(registry: &Registry) -> User {
        User {
            folder: tempfile::tempdir().unwrap(),
            url: registry.url.clone(),
        }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn ottla(&self) -> Command {
        let mut command = program("ottla");
        command
            .env_clear()
            .env("HOME", self.folder.path())
            .env("KAFKA_SCHEMA_REGISTRY_URL", &self.url);
        command.current_dir(self.folder.path()).stdin(Stdio::null());
        command
    }

    /// Runs `ottla schemas` and asserts its exit code. Returns stdout followed by stderr.
    #[track_caller]
    fn run(&self, line: &str, code: i32) -> String {
        let output = self
            .ottla()
            .arg("schemas")
            .args(line.split_whitespace())
            .output()
            .unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        said
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, words: &str) {
        let said = self.run(line, code);
        assert!(said.contains(words), "{line}: {said}");
    }

    #[track_caller]
    fn json(&self, line: &str, code: i32) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --output json"), code)).unwrap()
    }
}

/// Builds a record schema with string fields. A trailing `?` gives a field a default.
fn order(names: &[&str]) -> String {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "string", "default": ""}),
        None => json!({"name": name, "type": "string"}),
    };
    json!({"type": "record", "name": "Order", "fields": names.iter().map(field).collect::<Vec<_>>()}).to_string()
}

#[test]
fn schemas_are_registered_listed_shown_and_compared() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    user.write("one.avsc", &order(&["id"]));
    user.write("two.avsc", &order(&["id", "note?"]));
    user.says(
        "register one.avsc --subject orders-value --dry-run",
        0,
        "Would register one.avsc under the new subject",
    );
    assert_eq!(user.run("", 0), "");
    user.says(
        "register one.avsc --subject orders-value",
        0,
        "as version 1 of the new subject 'orders-value', with the id 1.",
    );
    user.says(
        "diff orders-value two.avsc",
        0,
        "--- version 1\n+++ two.avsc\n",
    );
    user.says(
        "register two.avsc --subject orders-value",
        0,
        "as version 2 of 'orders-value', with the id 2.",
    );
    user.says(
        "register one.avsc --subject orders-value",
        0,
        "is version 1 of 'orders-value' already",
    );

    assert_eq!(
        [
            user.run("", 0),
            user.run("list orders-value", 0),
            user.run("list --prefix x", 0)
        ],
        ["orders-value\n", "1\n2\n", ""]
    );
    let listed = user.json("list", 0);
    assert_eq!(
        (&listed[0]["version"], &listed[0]["schemaType"]),
        (&json!(2), &json!("AVRO"))
    );
    assert_eq!(user.run("show orders-value 1", 0), order(&["id"]) + "\n");
    for id in ["2", listed[0]["guid"].as_str().unwrap()] {
        assert_eq!(
            user.run(&format!("show --id {id}"), 0),
            order(&["id", "note?"]) + "\n"
        );
    }
    user.says("show orders", 1, "did you mean 'orders-value'?");
    user.says("show orders-value 3", 1, "it has versions 1, 2");
    user.says("show orders-value --version 1", 2, "without --version");
    assert!(
        user.run("diff orders-value", 0)
            .lines()
            .any(|line| line.starts_with('+') && line.contains("note"))
    );

    let complete = |line: &str| {
        String::from_utf8(
            user.ottla()
                .args(["complete", "fish"])
                .env("OTTLA_COMPLETE_LINE", line)
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap()
    };
    assert_eq!(
        [
            complete("ottla schemas show "),
            complete("ottla schemas check t")
        ],
        ["names\norders-value\t\n", "files\n"]
    );
    assert_eq!(
        complete("ottla schemas show orders-value "),
        "names\n1\t\n2\t\n"
    );
}

#[test]
fn check_reports_incompatible_fields_and_changes_nothing() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    registry.register("orders-value", "AVRO", &order(&["id"]));
    registry.register("orders-value", "AVRO", &order(&["id", "email?"]));
    user.write("new.avsc", &order(&["id", "email"]));
    let check = "check new.avsc --subject orders-value";
    assert_eq!(
        user.run(check, 0),
        "new.avsc is compatible with 'orders-value' (BACKWARD).\n"
    );
    let broken = "new.avsc is incompatible with 'orders-value' (BACKWARD_TRANSITIVE).\n\
                  Consumers that use new.avsc cannot read records written with version 1:\n  \
                  Order.email: version 1 lacks this field, and new.avsc has no default for it\n";
    assert_eq!(
        user.run(&format!("{check} --level backward_transitive"), 1),
        broken
    );

    assert_eq!(
        user.run("config orders-value --level BACKWARD_TRANSITIVE", 0),
        "BACKWARD_TRANSITIVE\n"
    );
    assert_eq!(user.run(check, 1), broken);
    assert_eq!(
        user.run(&format!("{check} --level NONE"), 1),
        broken,
        "the registry would refuse it"
    );
    assert_eq!(
        user.run("register new.avsc --subject orders-value", 1),
        broken
    );
    assert_eq!(
        user.json(check, 1)["incompatibilities"][0]["field"],
        "Order.email"
    );

    user.says(
        "check new.avsc --subject order-value",
        5,
        "did you mean 'orders-value'?",
    );
    user.says(
        "check new.avsc --subject order-value --allow-new",
        0,
        "the new subject",
    );
    user.says("check new.avsc", 2, "--subject");
    user.write("bad.avsc", "{");
    user.says("check bad.avsc --subject orders-value", 4, "bad.avsc");
    user.write("empty.proto", "// Nothing yet.");
    user.says(
        "check empty.proto --subject new --allow-new",
        4,
        "empty.proto contains no schema",
    );
    user.says(
        "check new.avsc --subject __GLOBAL --allow-new",
        2,
        "is not a valid subject name",
    );
    user.run("config orders-value --reset", 0);
    user.run("mode orders-value --set readonly", 0);
    user.says(check, 3, "is in the mode READONLY");
    assert_eq!(
        (
            registry.get("/subjects"),
            registry.get("/subjects/orders-value/versions")
        ),
        (json!(["orders-value"]), json!([1, 2]))
    );
}

#[test]
fn check_against_a_file_needs_no_registry() {
    let user = User {
        folder: tempfile::tempdir().unwrap(),
        url: "not a URL".to_owned(),
    };
    user.write("old.avsc", &order(&["id", "email"]));
    user.write("new.avsc", &order(&["id"]));
    user.run("check new.avsc --against old.avsc", 0);
    user.says(
        "check new.avsc --against old.avsc --level FULL",
        1,
        "Consumers that use old.avsc cannot read records written with new.avsc",
    );
    user.says("check new.avsc --against gone.avsc", 4, "gone.avsc");
    user.run("check new.avsc --subject orders-value", 3);

    user.write(
        "old.json",
        r#"{"type": "object", "properties": {"a\u001b[2J": {"type": "string"}}}"#,
    );
    user.write(
        "new.json",
        r#"{"type": "object", "properties": {"a\u001b[2J": {"type": "integer"}}}"#,
    );
    let said = user.run("check new.json --against old.json", 1);
    assert!(said.contains("[2J") && !said.contains('\u{1b}'), "{said}");
}

#[test]
fn imports_become_references_unless_the_file_breaks_consumers() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    let money = |fields: &str| {
        user.write(
            "money.proto",
            &format!("syntax = \"proto3\"; message Money {{ {fields} }}"),
        )
    };
    let order = |fields: &str| {
        user.write(
            "order.proto",
            &format!("syntax = \"proto3\"; import \"money.proto\"; message Order {{ {fields} }}"),
        )
    };
    money("int64 cents = 1;");

    order("Money total = 1;");
    user.says(
        "register order.proto --subject orders-value",
        0,
        "Registered the import money.proto.",
    );
    assert_eq!(
        user.json("show orders-value", 0)["references"],
        json!([{"name": "money.proto", "subject": "money.proto", "version": 1}])
    );

    user.says(
        "delete money.proto",
        1,
        "version 1 of 'orders-value' refers to version 1 of 'money.proto'",
    );

    money("int64 cents = 1; string currency = 2;");
    user.says(
        "check order.proto --subject orders-value",
        3,
        "once it has the new money.proto",
    );
    user.says(
        "check order.proto --subject orders-value --reference money.proto=money.proto@1",
        0,
        "already",
    );

    order("int32 total = 1; Money tax = 2;");
    user.says(
        "register order.proto --subject orders-value",
        1,
        "Order.total",
    );
    assert_eq!(registry.get("/subjects/money.proto/versions"), json!([1]));
}

#[test]
fn check_against_resolves_each_versions_imports_separately() {
    let user = User {
        folder: tempfile::tempdir().unwrap(),
        url: "not a URL".to_owned(),
    };
    let order =
        r#"syntax = "proto3"; import "common/money.proto"; message Order { Money total = 1; }"#;

    for (tree, kind) in [("v1", "int64"), ("v2", "string"), ("new", "string")] {
        user.write(&format!("{tree}/shop/order.proto"), order);
        user.write(
            &format!("{tree}/common/money.proto"),
            &format!("syntax = \"proto3\"; message Money {{ {kind} cents = 1; }}"),
        );
    }

    let check = "check new/shop/order.proto --include new";
    user.says(
        &format!("{check} --against v1/shop/order.proto"),
        1,
        "Money.cents",
    );
    user.run(&format!("{check} --against v2/shop/order.proto"), 0);

    let both = format!(
        "{check} --against v1/shop/order.proto --against v2/shop/order.proto --level \
         BACKWARD_TRANSITIVE"
    );
    for flags in ["", "--against-include v2 --against-include v1"] {
        let said = user.run(&format!("{both} {flags}"), 1);
        assert!(
            said.contains("written with v1/") && !said.contains("written with v2/"),
            "{said}"
        );
    }

    user.write("v1/store/order.proto", order);
    user.says(
        &format!("{check} --against v1/store/order.proto"),
        2,
        "--against-include",
    );
    user.says(
        &format!("{check} --against v1/store/order.proto --against-include v1"),
        1,
        "Money.cents",
    );
    user.write("single/shop/order.proto", order);
    user.says(
        &format!("{check} --against single/shop/order.proto"),
        0,
        "so a change there is not checked",
    );

    user.says(
        &format!("{check} --against single/shop/order.proto --strict --quiet"),
        1,
        "so a change there is not checked",
    );
    user.run(
        &format!("{check} --against single/shop/order.proto --strict --against-include v2"),
        0,
    );
    user.says(
        &format!("{check} --subject a --against-include v1"),
        2,
        "works only with --against",
    );
}

#[test]
fn other_include_folders_make_no_new_version() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    user.write(
        "tree/shop/order.json",
        r#"{"properties": {"total": {"$ref": "money.json"}}}"#,
    );
    user.write("tree/shop/money.json", r#"{"type": "integer"}"#);
    user.says(
        "register tree/shop/order.json --subject a --include tree",
        0,
        "Registered the import shop/money.json.",
    );
    user.says(
        "check tree/shop/order.json --subject a",
        0,
        "is version 1 of 'a' already",
    );

    user.says(
        "register tree/shop/order.json --subject a",
        0,
        "is version 1 of 'a' already",
    );
    assert_eq!(registry.get("/subjects"), json!(["a", "shop/money.json"]));
}

#[test]
fn a_saved_api_response_registers_the_schema_in_it() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    user.write(
        "money.proto",
        r#"syntax = "proto3"; message Money { int64 cents = 1; }"#,
    );
    user.write(
        "order.proto",
        r#"syntax = "proto3"; import "money.proto"; message Order { Money total = 1; }"#,
    );
    let id = user.json("register order.proto --subject a", 0)["id"].clone();
    user.write("saved/a.json", &user.json("show a", 0).to_string());
    assert_eq!(
        user.json("register saved/a.json --subject b --quiet", 0)["id"],
        id
    );
    user.says(
        "register saved/a.json --subject b --format avro",
        1,
        "has the schemaType PROTOBUF",
    );

    user.write(
        "request.json",
        &json!({"schema": order(&["id"])}).to_string(),
    );
    user.says(
        "register request.json --subject c",
        0,
        "treating request.json as AVRO",
    );
    user.write("sample.json", r#"{"id": "a"}"#);
    user.says("check sample.json --subject c", 4, "is not a schema");
}

#[test]
fn a_json_import_gets_one_subject_and_keeps_the_one_that_it_has() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    let properties =
        |a: &str, b: &str| json!({"properties": {"a": {"$ref": a}, "b": {"$ref": b}}}).to_string();
    user.write("top.json", &properties("a/x.json", "b/x.json"));

    for (folder, kind) in [("a", "string"), ("b", "integer")] {
        user.write(
            &format!("{folder}/x.json"),
            &properties("id.json", "id.json"),
        );
        user.write(
            &format!("{folder}/id.json"),
            &json!({"type": kind}).to_string(),
        );
    }

    user.run("register top.json --subject top", 0);
    user.says("register top.json --subject top", 0, "already");
    assert_eq!(
        registry.get("/subjects"),
        json!(["a/id.json", "a/x.json", "b/id.json", "b/x.json", "top"])
    );

    // The registry must resolve the references the same way as the tool.
    user.write("b/id.json", r#"{"type": "string"}"#);
    let found = user.json("diff top top.json", 0)["incompatibilities"].clone();
    assert!(
        found[0]["field"].as_str().unwrap().starts_with("b."),
        "{found}"
    );

    // Simulate an earlier release or another client that used the `$ref` as the subject.
    let common = |length: u8| {
        json!({"$id": "https://shop.example/common.json", "type": "string", "maxLength": length})
            .to_string()
    };
    registry.register("common.json", "JSON", &common(1));

    let schema = properties("common.json", "common.json");
    let references = json!([{"name": "common.json", "subject": "common.json", "version": 1}]);
    let request = json!({"schemaType": "JSON", "schema": schema, "references": references});
    assert_eq!(
        registry
            .call("POST", "/subjects/shop/versions", Some(&request))
            .0,
        200
    );

    user.write("shop/order.json", &schema);
    user.write("shop/common.json", &common(1));
    user.says(
        "register shop/order.json --subject shop",
        0,
        "is version 1 of 'shop' already",
    );
    user.write("shop/common.json", &common(2));
    user.says(
        "register shop/order.json --subject shop",
        0,
        "Registered the import common.json.",
    );
    user.write("bank/order.json", &schema);
    user.write(
        "bank/common.json",
        r#"{"$id": "https://bank.example/common.json", "type": "integer"}"#,
    );

    user.says(
        "register bank/order.json --subject bank",
        0,
        "Registered the import https://bank.example/common.json.",
    );
}

#[test]
fn two_projects_may_each_have_a_common_json_without_an_id() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    for (project, types, import) in [
        ("shop", json!("string"), "common.json"),
        ("bank", json!("integer"), "bank:common.json"),
        ("bank", json!(["integer", "null"]), "bank:common.json"),
        ("shop", json!(["string", "null"]), "common.json"),
    ] {
        user.write(
            &format!("{project}/order.json"),
            r#"{"properties": {"a": {"$ref": "common.json"}}}"#,
        );
        user.write(
            &format!("{project}/common.json"),
            &json!({"type": types}).to_string(),
        );
        let register = format!("register {project}/order.json --subject {project}");
        user.says(&register, 0, &format!("Registered the import {import}."));
        user.says(&register, 0, "already");
    }

    assert_eq!(
        registry.get("/subjects/common.json/versions"),
        json!([1, 2])
    );
}

#[test]
fn a_compatible_change_that_harms_records_is_a_warning_and_fails_with_strict() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    for (name, unit) in [
        ("old.avsc", "timestamp-millis"),
        ("new.avsc", "timestamp-micros"),
    ] {
        let fields = json!([{"name": "at", "type": {"type": "long", "logicalType": unit}}]);
        user.write(
            name,
            &json!({"type": "record", "name": "Order", "fields": fields}).to_string(),
        );
    }

    user.run("register old.avsc --subject a --strict", 0);
    for check in [
        "check new.avsc --subject a",
        "check new.avsc --against old.avsc --level FULL",
        "register new.avsc --subject a --dry-run",
    ] {
        user.says(check, 0, "warning: Order.at: ");
        user.says(&format!("{check} --strict"), 1, "which --strict refuses");
        let warnings = user.json(check, 0)["warnings"].clone();
        assert_eq!(
            (&warnings[0]["kind"], &warnings[1]),
            (&json!("LOGICAL_TYPE_CHANGED"), &Value::Null)
        );
    }

    assert_eq!(
        user.json("register new.avsc --subject a --strict", 1)["verdict"],
        "harmful"
    );

    user.says(
        "register new.avsc --subject a",
        0,
        "version 1 writes timestamp-millis, which new.avsc takes for timestamp-micros",
    );
    user.says(
        "check new.avsc --subject a --strict",
        0,
        "is version 2 of 'a' already",
    );
    user.write(
        "twice.proto",
        r#"syntax = "proto3"; message M { string a = 1; string b = 1; }"#,
    );
    user.says(
        "check twice.proto --subject b --allow-new --strict",
        1,
        "a has the number 1 too",
    );
}

#[test]
fn show_check_and_register_report_the_rules_of_a_schema() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    let tagged = order(&["card"]).replace(r#""string""#, r#""string","confluent:tags":["PII"]"#);
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD", "tags": ["PII"]});
    let request = json!({"schema": tagged, "ruleSet": {"domainRules": [rule]}, "metadata": {"properties": {"owner": "ada"}}});
    assert_eq!(
        registry
            .call("POST", "/subjects/a/versions", Some(&request))
            .0,
        200
    );
    let shown = user
        .ottla()
        .args(["schemas", "show", "a"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&shown.stdout), tagged + "\n");
    assert!(
        String::from_utf8_lossy(&shown.stderr).contains("has the rule hide (ENCRYPT) and metadata")
    );

    user.write("new.avsc", &order(&["card"]));
    user.says(
        "check new.avsc --subject a --strict",
        1,
        "Order.card: the rule hide (ENCRYPT) finds it by the tag PII",
    );
    user.write("saved.json", &user.json("show a", 0).to_string());
    user.says(
        "check new.avsc --against saved.json --strict",
        1,
        "the tag PII",
    );
    user.says("register saved.json --subject b", 1, "has a ruleSet");

    let mut saved = user.json("show a", 0);
    saved.as_object_mut().unwrap().remove("ruleSet");
    user.write("saved.json", &saved.to_string());
    user.says("register saved.json --subject b", 1, "has metadata");
}

#[test]
fn a_misplaced_level_or_mode_argument_suggests_the_right_command() {
    let user = User {
        folder: tempfile::tempdir().unwrap(),
        url: "not a URL".to_owned(),
    };
    for line in [
        "config --set FULL",
        "config a --set=full",
        "config a FULL",
        "mode a --level FULL",
        "config a --compatibility FULL",
    ] {
        user.says(line, 2, "'ottla schemas config SUBJECT --level FULL'");
    }
    user.says(
        "config --global --set READONLY",
        2,
        "'ottla schemas mode --global --set READONLY'",
    );
    user.says("config a --level FULL --force", 2, "does not take --force");
}

#[test]
fn a_hard_delete_needs_a_soft_delete_and_confirmation() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    registry.register("a", "AVRO", &order(&["id"]));
    registry.register("a", "AVRO", &order(&["id", "note?"]));
    registry.register("b", "AVRO", &order(&["id"]));
    user.says(
        "delete a --permanent --yes",
        1,
        "delete without --permanent first",
    );
    user.says(
        "delete a --dry-run",
        0,
        "Would soft delete versions 1, 2 of 'a'.",
    );

    user.says("delete a", 0, "Soft deleted versions 1, 2 of 'a'.");
    assert_eq!(
        [user.run("list", 0), user.run("list --deleted", 0)],
        ["b\n", "a\nb\n"]
    );

    user.says("delete a --permanent", 1, "add --yes");
    user.says("mode a --set IMPORT", 1, "--force");
    user.says(
        "delete a --permanent --dry-run",
        0,
        "because 'b' has it too\n  version 2: records with the id 2 become unreadable",
    );
    registry.get("/schemas/ids/2");
    user.says(
        "delete a --permanent --yes",
        0,
        "Destroyed versions 1, 2 of 'a'.",
    );
    assert_eq!(registry.call("GET", "/schemas/ids/2", None).0, 404);

    user.says("config --level NONE", 2, "--global");
    user.says("config bb --level NONE", 1, "has no subject 'bb'");
    assert_eq!(
        [
            user.run("config", 0),
            user.run("config --global --level FULL", 0),
            user.run("mode b", 0)
        ],
        ["BACKWARD\n", "FULL\n", "READWRITE\n"]
    );
    assert_eq!(
        user.json("config b", 0)["settings"]["compatibilityLevel"],
        "FULL"
    );
}

#[test]
fn a_subject_of_another_context_is_not_used_as_a_fallback() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    user.write("new.avsc", &order(&["id", "email"]));
    registry.register("a", "AVRO", &order(&["id"]));
    registry.register(":.staging:a", "AVRO", &order(&["id", "email"]));
    registry.register(":.staging:b", "AVRO", &order(&["id", "email"]));
    user.says("check new.avsc --subject a", 1, "Order.email");
    user.says("show b", 1, "has no subject 'b'");
    user.says(
        "register new.avsc --subject b",
        0,
        "Registered new.avsc as version 1",
    );
    assert_eq!(registry.get("/subjects/b/versions"), json!([1]));

    let staging = User {
        folder: user.folder,
        url: format!("{}/contexts/.staging", registry.url),
    };
    staging.says(
        "check new.avsc --subject a",
        0,
        "is version 1 of 'a' already",
    );
}

#[test]
fn imports_lie_in_the_context_of_their_schema_however_it_is_named() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    user.write(
        "order.proto",
        r#"syntax = "proto3"; import "money.proto"; message Order { Money total = 1; }"#,
    );
    user.write(
        "money.proto",
        r#"syntax = "proto3"; message Money { string text = 1; }"#,
    );
    assert_eq!(
        registry
            .call("PUT", "/config/far", Some(&json!({"alias": ":.staging:a"})))
            .0,
        200
    );

    user.says(
        "register order.proto --subject far",
        0,
        "Registered the import :.staging:money.proto.",
    );
    user.write(
        "money.proto",
        r#"syntax = "proto3"; message Money { int64 cents = 1; }"#,
    );
    user.run("register order.proto --subject a", 0);

    let staging = User {
        folder: user.folder,
        url: format!("{}/contexts/.staging", registry.url),
    };
    assert_eq!(staging.json("show :.:a", 0)["subject"], ":.:a");
    assert_eq!(
        staging.json("diff :.:a order.proto", 0)["incompatibilities"],
        json!([])
    );
}

#[test]
fn another_name_for_a_subject_gets_the_same_warnings() {
    let (_broker, registry) = start();
    let user = User::new(&registry);
    registry.register("a", "AVRO", &order(&["id"]));
    assert_eq!(
        registry
            .call("PUT", "/config/nick", Some(&json!({"alias": "a"})))
            .0,
        200
    );
    user.says("mode nick --set READONLY", 1, "is an alias of 'a'");
    user.says("delete nick", 0, "Soft deleted version 1 of 'a'.");
    user.says("delete nick --permanent --dry-run", 0, "become unreadable");
    user.says("mode :.:a --set IMPORT", 1, "--force");
    user.says("config :.: --level NONE", 2, "--global");
    user.says("register a.avsc --subject :.staging:", 2, "is a context");

    registry.register(":.staging:b", "AVRO", &order(&["id"]));
    let staging = User {
        folder: user.folder,
        url: format!("{}/contexts/.staging", registry.url),
    };
    staging.run("delete b", 0);
    staging.says("delete b --permanent --dry-run", 0, "become unreadable");
    staging.says("mode b --set IMPORT", 1, "--force");
    assert_eq!(staging.run("config", 0), "BACKWARD\n");

    let user = User::new(&registry);
    user.says("mode :.staging --set IMPORT", 1, "--force");
    user.says("mode :.__GLOBAL: --set IMPORT", 1, ":.staging:b");
    user.says("mode :.::.staging:b --set IMPORT", 2, "two contexts");
    user.run("mode :.stag --set IMPORT", 0);
    let global = User {
        folder: user.folder,
        url: format!("{}/contexts/.__GLOBAL", registry.url),
    };
    global.says("mode --global --set IMPORT --yes", 1, "--force");
    global.run("mode --global --set IMPORT --force", 0);
    registry.get("/subjects/:.staging:b/versions?deleted=true");
}

#[test]
fn a_subject_without_a_name_does_not_hide_the_others() {
    let (_broker, registry) = start();
    registry.register(":.:", "AVRO", &order(&["id"]));
    registry.register("a", "AVRO", &order(&["id"]));
    let listed = User::new(&registry).json("list", 0);
    assert_eq!(
        [&listed[0]["subject"], &listed[0]["id"], &listed[1]["id"]],
        [&json!(""), &Value::Null, &json!(1)]
    );
}

/// Returns a registry in which a referenced subject was deleted and registered again.
fn registry_with_history(broker: &Broker) -> Registry {
    let old = Registry::start(
        broker,
        &["kafkastore.topic=_old", "schema.registry.group.id=old"],
    );
    let record = |name: &str, field: &str| {
        json!({"type": "record", "name": name, "fields": [{"name": "a", "type": field}]})
            .to_string()
    };
    let change = |method: &str, path: &str, body: Option<Value>| {
        let (status, answer) = old.call(method, path, body.as_ref());
        assert_eq!(status, 200, "{method} {path}: {answer}");
    };

    for version in [1, 2] {
        old.register("place", "AVRO", &record("Place", "string"));
        let references = json!([{"name": "Place", "subject": "place", "version": version}]);
        let body = json!({"schema": record("Account", "Place"), "references": references});
        change("POST", "/subjects/accounts-value/versions", Some(body));
        if version == 1 {
            change("DELETE", "/subjects/accounts-value", None);
            change("DELETE", "/subjects/place", None);
        }
    }
    old.register(":.staging:orders-value", "AVRO", &order(&["id"]));
    let body = json!({"schema": order(&["total"]), "metadata": {"properties": {"owner": "shop"}}});
    change("POST", "/subjects/orders-value/versions", Some(body));

    let level = json!({"compatibility": "FULL"});
    change("PUT", "/config/orders-value", Some(level));
    for path in ["/mode/place", "/mode/:.staging:", "/mode"] {
        change("PUT", path, Some(json!({"mode": "READONLY"})));
    }
    old
}

fn all_versions(registry: &Registry) -> Value {
    let mut versions = registry.get("/schemas?deleted=true&subjectPrefix=:*:");
    for version in versions.as_array_mut().unwrap() {
        version.as_object_mut().unwrap().remove("ts");
    }
    versions
}

#[test]
fn a_migration_keeps_ids_versions_and_levels_and_can_be_repeated() {
    let (broker, new) = start();
    let old = registry_with_history(&broker);
    let user = User::new(&new);
    let migrate = format!("migrate {}", old.url);

    user.says(&format!("{migrate} --dry-run"), 0, "Would import 6 of 6");
    assert_eq!(all_versions(&new), json!([]));
    assert_eq!(user.json(&migrate, 0)["imported"], 6);
    assert_eq!(all_versions(&new), all_versions(&old));
    assert_eq!(user.run("config orders-value", 0), "FULL\n");
    assert_eq!(new.get("/mode/place")["mode"], "READONLY");

    assert_eq!(new.register("more-value", "AVRO", &order(&["more"])), 5);
    assert_eq!(new.register(":.staging:more", "AVRO", &order(&["more"])), 2);
    user.run("config orders-value --level NONE", 0);
    assert_eq!(user.json(&migrate, 0)["imported"], 0);
    assert_eq!(user.run("config orders-value", 0), "NONE\n");
    assert_eq!(user.run("mode", 0), "READWRITE\n");

    assert_eq!(old.call("DELETE", "/mode/:.staging:", None).0, 200);
    user.says(&migrate, 0, "still accepts schemas in :.staging:");
}

#[test]
fn a_failed_migration_stays_in_import_mode_until_it_is_completed() {
    let (broker, new) = start();
    let old = registry_with_history(&broker);
    let user = User::new(&new);
    user.write("saved.json", &all_versions(&old).to_string());
    assert_eq!(new.register("early-value", "AVRO", "\"int\""), 1);

    assert!(!user.run("migrate ann:sesame@old", 1).contains("sesame"));
    user.says("migrate saved.json", 1, "add --force");
    assert_eq!(user.run("mode", 0), "READWRITE\n");
    user.says("migrate saved.json --force", 1, "stays in IMPORT mode");
    assert_eq!(user.run("mode", 0), "IMPORT\n");

    user.run("delete early-value --yes", 0);
    user.run("delete early-value --permanent --yes", 0);
    user.says("migrate saved.json", 0, "All have the same ids");
    assert_eq!(all_versions(&new), all_versions(&old));
    assert_eq!(user.run("mode", 0), "READWRITE\n");
}
