//! Tests editing, propagating and finding tags. Requests go to a follower, which forwards writes.

use serde_json::{Value, json};

use super::matches_expected;
use super::memory::{Registry, Topic};

fn record(names: &[&str]) -> String {
    let fields: Value = names
        .iter()
        .map(|name| json!({"name": name, "type": "int", "default": 0}))
        .collect();
    json!({"type": "record", "name": "R", "fields": fields}).to_string()
}

fn field(path: &str, tags: &[&str]) -> Value {
    json!({"schemaEntity": {"entityPath": path, "entityType": "sr_field"}, "tags": tags})
}

/// Returns a follower of a registry whose subject `s` has one version with the fields `a` and `b`.
async fn start() -> Registry {
    let registry = Registry::start(Topic::from_records(&[])).follower();
    register(
        &registry,
        json!({"schema": record(&["a", "b"]), "metadata": {"properties": {"owner": "x"}}}),
    )
    .await;
    registry
}

async fn register(registry: &Registry, body: Value) -> Value {
    registry
        .ask(&format!("POST /subjects/s/versions {body}"))
        .await
}

async fn edit(registry: &Registry, version: &str, body: Value) -> Value {
    registry
        .ask(&format!("POST /subjects/s/versions/{version}/tags {body}"))
        .await
}

async fn latest_tags(registry: &Registry) -> Value {
    registry
        .ask("GET /subjects/s/versions/latest?findTags=*")
        .await["schemaTags"]
        .clone()
}

#[tokio::test]
async fn an_edit_registers_a_copy_of_a_version() {
    let registry = start().await;
    let a = field("R.a", &["PII", "OLD"]);
    let b = field("R.b", &["KEY"]);
    let answer = edit(
        &registry,
        "latest",
        json!({"tagsToAdd": [a, b], "newVersion": 2}),
    )
    .await;
    assert!(
        matches_expected(
            &answer,
            &json!({"id": 2, "version": 2, "metadata": {"properties": {"owner": "x", "confluent:version": "2"}}})
        ),
        "{answer}"
    );
    assert_eq!(latest_tags(&registry).await, json!([a, b]));
    assert_eq!(
        registry
            .ask("GET /schemas/ids/2?findTags=NONE&findTags=KEY")
            .await["schemaTags"],
        json!([b])
    );

    for request in [
        "GET /schemas/ids/2",
        "GET /schemas/ids/2?findTags=NONE",
        "GET /schemas/ids/1?findTags=*",
    ] {
        assert!(
            !registry.text(request).await.contains("schemaTags"),
            "{request}"
        );
    }

    let answer = edit(&registry, "2", json!({"tagsToRemove": [field("R.a", &["OLD"]), b], "metadata": {"properties": {"k": "v"}}})).await;
    assert_eq!(
        answer["metadata"],
        json!({"properties": {"confluent:version": "3", "k": "v"}})
    );
    assert_eq!(
        latest_tags(&registry).await,
        json!([field("R.a", &["PII"])])
    );

    let answer = edit(&registry, "1", json!({})).await;
    assert!(
        matches_expected(
            &answer,
            &json!({"version": 4, "schema": record(&["a", "b"]), "metadata": {"properties": {"owner": "x"}}})
        ),
        "{answer}"
    );
}

#[tokio::test]
async fn an_edit_is_refused_like_a_registration() {
    let registry = start().await;
    for (version, body, code) in [
        ("2", json!({}), 40402),
        ("0", json!({}), 42202),
        ("1", json!({"newVersion": 1}), 42201),
        ("1", json!({"tagsToAdd": [field("R.c", &["T"])]}), 42201),
        ("1", json!({"tagsToAdd": [{"tags": ["T"]}]}), 400),
        ("1", json!({"ruleSet": {}, "rulesToRemove": []}), 42210),
        (
            "1",
            json!({"rulesToMerge": {"domainRules": [{"name": "r", "type": "CEL", "mode": "UPGRADE"}]}}),
            42210,
        ),
    ] {
        assert_eq!(edit(&registry, version, body.clone()).await, code, "{body}");
    }

    assert_eq!(
        registry.ask("POST /subjects/t/versions/1/tags {}").await,
        40401
    );
    assert_eq!(
        registry
            .ask(r#"POST /subjects/s/versions?force=true {"schema":"\"int\""}"#)
            .await["version"],
        2
    );
    assert_eq!(edit(&registry, "1", json!({})).await, 40901);

    for mode in ["READONLY", "IMPORT"] {
        registry
            .ask(&format!("PUT /mode/s?force=true {}", json!({"mode": mode})))
            .await;
        assert_eq!(edit(&registry, "2", json!({})).await, 42205);
    }

    assert_eq!(
        registry.ask("GET /subjects/s/versions").await,
        json!([1, 2])
    );
}

#[tokio::test]
async fn an_edit_changes_the_latest_rules_by_name() {
    let registry = start().await;
    let rules = |names: &[&str]| json!({"domainRules": names.iter().map(|name| json!({"name": name, "type": "CEL"})).collect::<Value>()});
    for (body, expected) in [
        (
            json!({"rulesToMerge": rules(&["a", "b", "c"]), "rulesToRemove": ["x"]}),
            &["a", "b", "c"][..],
        ),
        (
            json!({"rulesToMerge": rules(&["d", "a"]), "rulesToRemove": ["b"]}),
            &["c", "d", "a"],
        ),
        (json!({}), &["c", "d", "a"]),
        (json!({"ruleSet": rules(&["e"])}), &["e"]),
    ] {
        let answer = edit(&registry, "1", body).await;
        assert!(
            matches_expected(&answer["ruleSet"], &rules(expected)),
            "{answer}"
        );
    }

    edit(&registry, "1", json!({"rulesToRemove": ["e"]})).await;
    assert_eq!(
        registry.ask("GET /subjects/s/versions/6").await["ruleSet"],
        json!({})
    );
}

#[tokio::test]
async fn a_registration_edits_and_propagates_tags() {
    let registry = Registry::start(Topic::from_records(&[])).follower();
    register(&registry, json!({"schema": record(&["a", "b"])})).await;
    let added = json!({"schema": record(&["a", "b"]), "schemaTagsToAdd": [field("R.a", &["PII", "X"])], "schemaTagsToRemove": [field("R.a", &["X"])]});
    assert_eq!(
        register(&registry, added).await["metadata"]["properties"]["confluent:version"],
        "2"
    );

    let propagating =
        |names: &[&str]| json!({"schema": record(names), "propagateSchemaTags": true});

    // Version 1 has the same text, but this request also propagates the tags.
    assert_eq!(
        register(&registry, propagating(&["a", "b"])).await["version"],
        2
    );

    for _ in 0..2 {
        assert_eq!(
            register(&registry, propagating(&["a", "c"])).await["version"],
            3
        );
    }

    assert_eq!(
        latest_tags(&registry).await,
        json!([field("R.a", &["PII"])])
    );

    let refusal = registry
        .text(&format!(
            "POST /subjects/s/versions {}",
            propagating(&["c"])
        ))
        .await;
    assert!(
        refusal.contains("42201")
            && refusal.contains("'R.a'")
            && refusal.contains("without propagateSchemaTags"),
        "{refusal}"
    );
    assert_eq!(
        register(
            &registry,
            json!({"schemaTagsToAdd": [field("R.a", &["T"])]})
        )
        .await,
        42201
    );
}

#[tokio::test]
async fn the_tags_of_a_reference_do_not_stop_the_propagation() {
    let registry = start().await;
    edit(
        &registry,
        "1",
        json!({"tagsToAdd": [field("R.a", &["PII"])]}),
    )
    .await;

    for (version, text) in [(1, r#"["R"]"#), (2, r#"["R","null"]"#)] {
        let body = json!({"schema": text, "references": [{"name": "R", "subject": "s", "version": 2}], "propagateSchemaTags": true});
        assert_eq!(
            registry
                .ask(&format!("POST /subjects/t/versions {body}"))
                .await["version"],
            version
        );
    }

    assert_eq!(
        registry
            .ask("GET /subjects/t/versions/2?findTags=PII")
            .await["schemaTags"],
        json!([field("R.a", &["PII"])])
    );
}

#[tokio::test]
async fn every_format_is_edited_in_a_context() {
    let registry = start().await;
    for (schema_type, text, path) in [
        ("PROTOBUF", "message M { optional int32 a = 1; }", "M.a"),
        ("JSON", r#"{"properties":{"a":{}}}"#, "object.a"),
    ] {
        let subject = format!("/contexts/c/subjects/{schema_type}");
        let tags = json!([field(path, &["PII"])]);
        registry
            .ask(&format!(
                "POST {subject}/versions {}",
                json!({"schemaType": schema_type, "schema": text})
            ))
            .await;
        assert_eq!(
            registry
                .ask(&format!(
                    "POST {subject}/versions/1/tags {}",
                    json!({"tagsToAdd": tags})
                ))
                .await["version"],
            2
        );
        assert_eq!(
            registry
                .ask(&format!("GET {subject}/versions/2?findTags=PII"))
                .await["schemaTags"],
            tags
        );
    }
}
