//! Randomized tests with interrupted writes, compactions and restarts.

use std::collections::BTreeMap;

use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use serde_json::Value;

use super::memory::{Registry, Topic, numbered_schema};

const SUBJECTS: [&str; 4] = ["a", "b", ":.c:a", ":.c:b"];
const LIST_ALL_REQUEST: &str = "GET /schemas?subjectPrefix=:*:&deleted=true";

fn schemas_by_id(versions: &Value) -> BTreeMap<(bool, i64), Value> {
    let mut ids = BTreeMap::new();
    for version in versions.as_array().unwrap() {
        let id = (
            version["subject"].as_str().unwrap().starts_with(':'),
            version["id"].as_i64().unwrap(),
        );
        assert_eq!(
            *ids.entry(id).or_insert_with(|| version["schema"].clone()),
            version["schema"],
            "two schemas have {id:?}"
        );
    }
    ids
}

#[test]
#[ignore = "slow"]
fn no_id_is_given_twice_or_lost_in_random_histories() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    histories::play(
        "no_id_is_given_twice_or_lost_in_random_histories",
        3,
        |seed| runtime.block_on(run_random_history(seed)),
    );
}

async fn run_random_history(seed: u64) {
    let mut random = Random::new(seed);
    let mut registry = Registry::start(Topic::from_records(&[]));
    let mut ever = BTreeMap::new();
    let mut before = BTreeMap::new();
    for step in 0..150 {
        let subject = SUBJECTS[random.below(4) as usize];
        let schema = numbered_schema(random.below(6));
        let version = 1 + random.below(4);
        let request = match random.below(12) {
            0..4 => format!("POST /subjects/{subject}/versions {{\"schema\":{schema}}}"),
            4 | 5 => format!("DELETE /subjects/{subject}"),
            6 | 7 => format!("DELETE /subjects/{subject}?permanent=true"),
            8 => format!(
                "DELETE /subjects/{subject}/versions/{version}?permanent={}",
                random.one_in(2)
            ),
            9 => format!("PUT /mode/{subject} {{\"mode\":\"IMPORT\"}}"),
            10 => format!("DELETE /mode/{subject}"),
            _ => {
                format!(
                    "POST /subjects/{subject}/versions {{\"schema\":{schema},\"id\":{},\"version\":{version}}}",
                    1000 * (step + 1)
                )
            }
        };
        *registry.topic.cut_after.lock() = random.one_in(4).then(|| random.below(3) as usize);
        let answer = registry.ask(&request).await;
        let place = format!("seed {seed}, step {step}: {request} => {answer}");
        assert_ne!(answer, 500, "{place}");

        let everything = registry.ask(LIST_ALL_REQUEST).await;
        let now = schemas_by_id(&everything);
        for (id, text) in &now {
            assert!(
                before.contains_key(id) || !ever.contains_key(id),
                "{id:?} came back; {place}"
            );
            assert_eq!(
                ever.entry(*id).or_insert_with(|| text.clone()),
                text,
                "{place}"
            );
        }
        if let Some(id) = answer["id"].as_i64() {
            assert_eq!(now[&(subject.starts_with(':'), id)], schema, "{place}");
        }
        let may_remove = ["permanent=true", "IMPORT", "\"id\""]
            .iter()
            .any(|word| request.contains(word));
        assert!(
            may_remove || before.keys().all(|id| now.contains_key(id)),
            "an id is lost; {place}"
        );
        before = now;

        if random.one_in(4) {
            registry = Registry::start(if random.one_in(4) {
                registry.topic
            } else {
                registry.topic.compacted()
            });
            assert_eq!(registry.ask(LIST_ALL_REQUEST).await, everything, "{place}");
            assert_eq!(*registry.instance.skipped.lock(), [""; 0], "{place}");
        }
    }
}
