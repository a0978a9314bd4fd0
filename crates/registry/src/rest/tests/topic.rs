//! Tests the records that the registry writes to and reads from the `_schemas` topic.

use proptest::prelude::*;
use serde_json::json;

use super::memory::{Registry, Topic};
use crate::store::{Counts, Settings, Store};

#[tokio::test]
async fn records_have_confluents_bytes() {
    let registry = Registry::start(Topic::from_records(&[]));
    for request in [
        r#"POST /subjects/:.c:s/versions {"schema":"\"int\"","metadata":{"properties":{"a":1}}}"#,
        r#"PUT /config {"compatibility":"full","normalize":true}"#,
        r#"PUT /mode/%F0%9F%98%80 {"mode":"readonly"}"#,
        "DELETE /subjects/:.c:s",
        "DELETE /subjects/:.c:s?permanent=true",
    ] {
        registry.ask(request).await;
    }

    let expected = [
        r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}"#,
        concat!(
            r#"{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schemaType":"AVRO","#,
            r#""metadata":{"properties":{"a":"1"}},"schema":"\"int\"","deleted":false}"#
        ),
        r#"{"keytype":"CONFIG","magic":0} {"normalize":true,"compatibilityLevel":"FULL"}"#,
        r#"{"keytype":"MODE","subject":"\uD83D\uDE00","magic":0} {"subject":"\uD83D\uDE00","mode":"READONLY"}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":":.c:s","magic":0} {"subject":":.c:s","version":1}"#,
        r#"{"keytype":"NOOP","magic":0,"highestIdOf":".c"} {"id":1}"#,
        r#"{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} null"#,
    ];
    assert_eq!(registry.topic.lines(), expected);
}

#[tokio::test]
async fn the_marker_of_a_restore_applies_to_every_context() {
    let registry = Registry::start(Topic::from_records(&[(
        r#"{"keytype":"NOOP","magic":0,"highestIdOf":"*"}"#,
        Some(r#"{"id":70}"#),
    )]));
    assert_eq!(
        registry
            .ask(r#"POST /subjects/:.c:s/versions {"schema":"\"int\""}"#)
            .await["id"],
        71
    );
    assert_eq!(registry.ask("GET /contexts").await, json!([".", ".c"]));
}

const KEY: &str = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
const VALUE: &str = r#"{"subject":"s","version":1,"id":21,"schema":"\"int\""}"#;

#[tokio::test]
async fn a_version_of_an_old_release_stays_deleted() {
    let registry = Registry::start(Topic::from_records(&[
        (
            r#"{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"}"#,
            Some(VALUE),
        ),
        (
            r#"{"subject":null,"magic":0,"keytype":"CONFIG"}"#,
            Some(r#"{"compatibilityLevel":"NONE"}"#),
        ),
    ]));
    assert_eq!(
        registry.ask("GET /config").await,
        json!({"compatibilityLevel": "NONE"})
    );
    assert_eq!(registry.ask("DELETE /subjects/s/versions/1").await, 1);
    assert_eq!(
        registry
            .ask("DELETE /subjects/s/versions/1?permanent=true")
            .await,
        1
    );

    let registry = Registry::start(registry.topic.compacted());
    assert_eq!(registry.ask("GET /subjects?deleted=true").await, json!([]));
    assert_eq!(registry.register("s", 0).await["id"], 22);
}

#[tokio::test]
async fn a_skipped_record_still_reserves_its_id_and_version() {
    let registry = Registry::start(Topic::from_records(&[
        (KEY, Some(VALUE)),
        (
            r#"{"keytype":"SCHEMA","subject":"t","version":1,"magic":1}"#,
            Some(r#"{"id":21,"schema":"\"long\""}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"u","version":4,"magic":1}"#,
            Some(r#"{"subject":"u","id":30,"schema":"{\"id\":99"#),
        ),
        (
            r#"{"keytype":"FUTURE","subject":":.c:v"}"#,
            Some(r#"{"id":7}"#),
        ),
        ("\u{0}", None),
    ]));

    assert_eq!(registry.instance.skipped.lock().len(), 4);
    assert_eq!(
        registry.instance.store.read().counts(),
        Counts {
            subjects: 1,
            versions: 1,
            schemas: 1
        }
    );
    assert_eq!(registry.text("GET /schemas/ids/21/schema").await, "\"int\"");

    let answer = registry.register("u", 0).await;
    assert_eq!((&answer["id"], &answer["version"]), (&json!(31), &json!(5)));
    assert_eq!(registry.register(":.c:v", 0).await["id"], 8);
}

#[tokio::test]
async fn the_next_write_reserves_an_id_deleted_by_another_registry() {
    let registry = Registry::start(Topic::from_records(&[
        (KEY, Some(VALUE)),
        (
            r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#,
            Some(r#"{"subject":"s","version":1}"#),
        ),
        (
            r#"{"keytype":"CLEAR_SUBJECT","subject":null,"magic":0}"#,
            Some("{}"),
        ),
        (KEY, None),
    ]));
    registry.ask("PUT /config {}").await;
    assert_eq!(
        Registry::start(registry.topic.compacted())
            .register("s", 0)
            .await["id"],
        22
    );
}

#[tokio::test]
async fn stored_associations_are_not_reported_as_absent() {
    let registry = Registry::start(Topic::from_records(&[(
        r#"{"keytype":"ASSOC","subject":"s","magic":0}"#,
        Some("{}"),
    )]));
    assert_eq!(
        registry.ask("GET /associations/resources/-/orders").await,
        42205
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_indexes_agree_after_any_records(
        records in prop::collection::vec(
            (
                r#"\{"keytype":"(SCHEMA|SCHEMA|DELETE_SUBJECT|CLEAR_SUBJECT|CONFIG|NOOP)","subject":(null|"(:[.*]c?:?)?[aé]?"),"version":(-1|1|2|2147483647)\}"#,
                prop::option::of(r#"\{"id":(-1|1|2|2147483647),"version":2,"schema":"[xy]"(,"references":\[\{"subject":"a","version":1\}\])?\}|.{0,9}"#),
            ),
            0..30,
        )
    ) {
        let mut store = Store::new(Settings::default());
        for (key, value) in &records {
            let _ = store.apply(key.as_bytes(), value.as_deref().map(str::as_bytes), 0, 0);
        }
        prop_assert_eq!(store.versions_in("").count(), store.counts().versions);
        for version in store.versions_in("") {
            let context = store.context_of(&version.subject).unwrap();
            prop_assert!(version.id <= context.highest_id && context.subject_version_with_id(version.id, &version.subject).is_some());
            prop_assert!(context.versions_holding_id(version.id).all(|holder| holder.content.text == version.content.text));
            prop_assert!(context.ids_of(version.guid).any(|(id, _)| id == version.id));
        }
    }
}
