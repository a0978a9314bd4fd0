//! Tests the REST router against an in-memory topic.

mod memory;
mod model;
mod tags;
mod topic;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use serde_json::{Value, json};

use self::memory::{Registry, Topic, numbered_schema, send};
use crate::store::{SearchLimits, Settings};

/// The schemas used in `conversation.txt`. A name that is a prefix of another must come later.
const SCHEMAS: [(&str, &str); 5] = [
    (
        "$AB",
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int","default":0}]}"#,
    ),
    (
        "$A",
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#,
    ),
    (
        "$SPACED_A",
        r#"{ "name": "R", "type": "record", "fields": [ {"name": "a", "type": {"type": "int"}} ] }"#,
    ),
    (
        "$REQUIRED_B",
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int"}]}"#,
    ),
    (
        "$OUTER",
        r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#,
    ),
];

/// Returns whether the response contains `expected`. Objects may have extra fields.
fn matches_expected(answer: &Value, expected: &Value) -> bool {
    match (answer, expected) {
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .all(|(name, value)| matches_expected(&answer[name], value)),
        (Value::Array(all), Value::Array(wanted)) => {
            all.len() == wanted.len() && all.iter().zip(wanted).all(|(a, b)| matches_expected(a, b))
        }
        _ => answer == expected,
    }
}

/// Runs the scripted requests. `next` picks the instance that receives each request.
async fn run_script(mut next: impl FnMut() -> Registry) {
    for line in include_str!("conversation.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let expanded = SCHEMAS.iter().fold(line.to_owned(), |line, (name, text)| {
            line.replace(name, &json!(text).to_string())
        });
        let (request, expected) = expanded.split_once(" =>").unwrap();
        let expected = if expected.is_empty() {
            Value::Null
        } else {
            serde_json::from_str(expected).unwrap()
        };
        let answer = next().ask(request).await;
        assert!(
            matches_expected(&answer, &expected),
            "{line}\nbut the answer is {answer}"
        );
    }
}

#[tokio::test]
async fn scripted_requests_alternate_between_leader_and_follower() {
    for first in 0..2 {
        let leader = Registry::start(Topic::from_records(&[]));
        let mut instances = [leader.follower(), leader].into_iter().cycle().skip(first);
        run_script(|| instances.next().unwrap()).await;
    }
}

#[tokio::test]
async fn compactions_and_restarts_do_not_change_responses() {
    let mut topic = Topic::from_records(&[]);
    run_script(|| {
        topic = topic.compacted();
        Registry::start(topic.clone())
    })
    .await;
}

#[tokio::test]
async fn responses_have_confluents_order_of_fields() {
    let registry = Registry::start(Topic::from_records(&[]));
    let schema =
        r#""guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","schemaType":"AVRO","schema":"\"int\"""#;
    for (request, start, end) in [
        (
            r#"POST /subjects/s/versions {"schema":"\"int\""}"#,
            r#""id":1,"version":1,"#,
            "",
        ),
        (
            r#"POST /subjects/s {"schema":"\"int\""}"#,
            r#""subject":"s","version":1,"id":1,"#,
            "",
        ),
        (
            "GET /subjects/s/versions/1",
            r#""subject":"s","version":1,"id":1,"#,
            r#","ts":1000,"deleted":false"#,
        ),
        (
            "GET /schemas/ids/1",
            r#""subject":"s","version":1,"#,
            r#","ts":1000,"deleted":false"#,
        ),
        (
            "GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32",
            "",
            r#","ts":1000,"deleted":false"#,
        ),
    ] {
        assert_eq!(
            registry.text(request).await,
            format!("{{{start}{schema}{end}}}")
        );
    }

    let refusal = registry
        .text(r#"POST /subjects/s/versions {"schema":"\"string\""}"#)
        .await;
    assert!(
        refusal.contains("in the new schema does not match with the old schema"),
        "{refusal}"
    );
    assert!(refusal.ends_with(r#"{oldSchemaVersion: 1}, {oldSchema: '\"int\"'}, {validateFields: 'false', compatibility: 'BACKWARD'}]"}"#));
}

#[tokio::test]
async fn the_subjects_of_an_id_have_confluents_order() {
    let registry = Registry::start(Topic::from_records(&[]));
    for subject in ["a1", "b1", "c1"] {
        registry.register(subject, 0).await;
    }
    assert_eq!(
        registry.ask("GET /schemas/ids/1/subjects").await,
        json!(["a1", "c1", "b1"])
    );
}

#[tokio::test]
async fn media_types_are_negotiated() {
    let registry = Registry::start(Topic::from_records(&[]));
    let v1 = "application/vnd.schemaregistry.v1+json";
    for (header, value, status, media_type) in [
        ("accept", "application/json, */*", 200, v1),
        (
            "accept",
            "application/json, */*;q=0.5",
            200,
            "application/json",
        ),
        ("accept", "text/html, *; q=.2, */*; q=.2", 200, v1),
        ("accept", "text/html", 406, v1),
        ("content-type", "application/json; charset=UTF-8", 200, v1),
        ("content-type", "text/plain", 415, v1),
    ] {
        let response = send(
            &registry.router,
            hyper::Request::put("/config")
                .header(header, value)
                .body(Bytes::from("{}"))
                .unwrap(),
        )
        .await;
        assert_eq!(
            (
                response.status().as_u16(),
                response.headers()["content-type"].to_str().unwrap()
            ),
            (status, media_type),
            "{value}"
        );
    }
}

#[tokio::test]
async fn options_lists_the_methods() {
    assert_eq!(
        Registry::start(Topic::from_records(&[]))
            .text("OPTIONS /subjects")
            .await,
        "HEAD, GET, OPTIONS"
    );
}

#[tokio::test]
async fn the_global_context_inherits_from_the_top_level() {
    let registry = Registry::start(Topic::from_records(&[]));
    registry
        .ask(r#"PUT /config {"compatibility":"NONE","normalize":true}"#)
        .await;
    let config = registry
        .ask("GET /config/:.__GLOBAL:?defaultToGlobal=true")
        .await;
    assert_eq!(
        config,
        json!({"normalize": true, "compatibilityLevel": "BACKWARD"})
    );
}

#[tokio::test]
async fn validate_fields_requires_protobuf_imports() {
    let registry = Registry::start(Topic::from_records(&[]));
    let register = |subject: &str, text: &str, references: Value| {
        let body = json!({"schemaType": "PROTOBUF", "schema": format!("syntax = \"proto3\"; {text}"), "references": references});
        format!("POST /subjects/{subject}/versions {body}")
    };
    let references = json!([{"name": "d.proto", "subject": "d", "version": 1}]);
    let message = "message M { map<string, D> d = 1; }";
    registry
        .ask(&register("d", "message D {}", json!([])))
        .await;
    assert_eq!(
        registry
            .ask(&register("lenient", message, references.clone()))
            .await["id"],
        2
    );

    registry.ask(r#"PUT /config {"validateFields":true}"#).await;
    assert_eq!(
        registry
            .ask(&register("s", message, references.clone()))
            .await,
        42201
    );
    assert_eq!(
        registry
            .ask(&register(
                "s",
                &format!("import \"d.proto\"; {message}"),
                references
            ))
            .await["id"],
        3
    );
    assert_eq!(
        registry
            .ask(&register("e", "enum E { A = 0; }", json!([])))
            .await["id"],
        4
    );
}

#[tokio::test]
async fn rules_are_merged_inherited_and_validated() {
    let registry = Registry::start(Topic::from_records(&[]));
    let rules = |name: &str, mode: &str| json!({"domainRules": [{"name": name, "type": "CEL", "mode": mode}]});
    let register = |rules: Value| {
        format!(
            "POST /subjects/s/versions {}",
            json!({"schema": numbered_schema(0), "ruleSet": rules})
        )
    };
    registry
        .ask(&format!(
            "PUT /config/s {}",
            json!({"overrideRuleSet": rules("last", "READ")})
        ))
        .await;
    assert_eq!(
        registry.ask(&register(rules("own", "UPGRADE"))).await,
        42210
    );

    let both = json!({"ruleSet": {"domainRules": [{"name": "own", "kind": "TRANSFORM"}, {"name": "last"}]}});
    assert!(matches_expected(
        &registry.ask(&register(rules("own", "WRITE"))).await,
        &both
    ));
    assert!(matches_expected(&registry.register("s", 1).await, &both));
    assert!(matches_expected(
        &registry.ask("GET /schemas?ruleType=CEL").await,
        &json!([both, both])
    ));
    assert_eq!(
        registry.ask("GET /schemas?ruleType=ENCRYPT").await,
        json!([])
    );
}

#[tokio::test]
async fn a_follower_catches_up_unless_it_has_the_id_and_forwards_once() {
    let leader = Registry::start(Topic::from_records(&[]));
    let follower = leader.follower();
    leader.register("s", 0).await;
    for _ in 0..2 {
        assert_eq!(
            follower.ask("GET /schemas/ids/1").await["schema"],
            numbered_schema(0)
        );
        assert_eq!(follower.instance.catch_ups.load(Ordering::Relaxed), 1);
    }
    // This subject's id 1 is in a different context from the id 1 that the follower has.
    leader.register(":.c:t", 1).await;
    assert_eq!(
        follower.ask("GET /schemas/ids/1?subject=t").await["schema"],
        numbered_schema(1)
    );
    assert_eq!(follower.follower().register("s", 2).await, 50004);
}

#[tokio::test]
async fn registrations_at_the_same_time_get_one_id_for_each_schema() {
    let registry = Registry::start(Topic::from_records(&[]));
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..24 {
        let registry = registry.clone();
        tasks.spawn(async move {
            (
                number % 8,
                registry.register("s", number % 8).await["id"]
                    .as_i64()
                    .unwrap(),
            )
        });
    }

    let pairs: BTreeSet<_> = tasks.join_all().await.into_iter().collect();
    assert_eq!(
        (
            pairs.len(),
            pairs
                .iter()
                .map(|(_, id)| id)
                .collect::<BTreeSet<_>>()
                .len()
        ),
        (8, 8)
    );
    assert_eq!(registry.topic.lines().len(), 8);
}

#[tokio::test]
async fn an_import_does_not_replace_a_live_version() {
    let registry = Registry::start(Topic::from_records(&[]));
    registry.register("s", 0).await;
    registry
        .ask(r#"PUT /mode/s?force=true {"mode":"IMPORT"}"#)
        .await;
    assert_eq!(
        registry
            .ask(r#"POST /subjects/s/versions {"schema":"\"int\"","id":2,"version":1}"#)
            .await,
        42205
    );
    assert_eq!(
        registry.ask("GET /schemas/ids/1").await["schema"],
        numbered_schema(0)
    );
}

#[tokio::test]
async fn settings_take_effect() {
    let subject_search = SearchLimits { default: 1, max: 2 };
    let settings = Settings {
        mode_mutability: false,
        reject_empty_subject: true,
        subject_search,
        ..Settings::default()
    };
    let registry = Registry::start_with(Topic::from_records(&[]), settings, None);
    for subject in ["a", "b", "c"] {
        registry.register(subject, 0).await;
    }

    assert_eq!(registry.register(":.c:", 0).await, 42208);
    assert_eq!(
        registry.ask(r#"PUT /mode {"mode":"READONLY"}"#).await,
        42205
    );
    assert_eq!(
        registry.ask("GET /subjects?limit=2").await,
        json!(["a", "b"])
    );
    assert_eq!(registry.ask("GET /subjects?limit=3").await, json!(["a"]));
}

#[tokio::test]
async fn apicurios_paths_point_to_confluents_serializers() {
    let registry = Registry::start(Topic::from_records(&[]));
    let text = registry.text("GET /apis/registry/v3/groups").await;
    assert!(
        text.contains("404") && text.contains("Confluent's serializers"),
        "{text}"
    );
}

#[tokio::test]
async fn unsupported_features_are_rejected_by_name() {
    let registry = Registry::start(Topic::from_records(&[]));
    for (request, name) in [
        ("POST /associations {}", "associations"),
        ("GET /dek-registry/v1/keks", "encryption"),
        ("GET /exporters", "exporters"),
        (
            r#"PUT /config {"compatibilityPolicy":"logical"}"#,
            "LOGICAL",
        ),
    ] {
        let text = registry.text(request).await;
        assert!(
            text.contains("42205") && text.contains(name),
            "{request}: {text}"
        );
    }
}
