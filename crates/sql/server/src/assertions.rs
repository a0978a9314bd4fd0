//! ASSERT TOPIC and ASSERT SCHEMA, which let migrations wait for a topic or schema.

use std::time::Duration;

use ottla_service::caller::Caller;
use ottla_sql_formats::SchemaId;
use ottla_sql_language::ast::{Interval, Properties};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::api_error::{ASSERTION_FAILED, ApiError, BAD_STATEMENT, Result, SERVER_ERROR, blocking};
use crate::node::Node;

const MAX_WAIT: Duration = Duration::from_secs(600);

/// Polls until `objection` returns `None`, or the timeout expires.
async fn poll_until_ok<F: Future<Output = Result<Option<String>>>>(
    node: &Node,
    wait: Option<Interval>,
    objection: impl Fn() -> F,
) -> Result<()> {
    let wait = wait.map_or(node.config.assert_timeout, |wait| {
        Duration::from_millis(wait.millis().unsigned_abs())
    });
    if wait > MAX_WAIT {
        return Err(ApiError::new(
            BAD_STATEMENT,
            "The TIMEOUT of an assertion may be 10 MINUTES at most.",
        ));
    }
    let deadline = Instant::now() + wait;
    while let Some(objection) = objection().await? {
        if Instant::now() >= deadline || *node.stopping.borrow() {
            return Err(ApiError::new(ASSERTION_FAILED, objection));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

pub(crate) async fn assert_topic(
    node: &Node,
    topic: &str,
    exists: bool,
    properties: &Properties,
    wait: Option<Interval>,
) -> Result<Value> {
    if let Some(other) = properties.0.iter().find(|property| {
        !matches!(&*property.name, "PARTITIONS" | "REPLICAS") || property.value.as_i64().is_none()
    }) {
        return Err(ApiError::new(
            BAD_STATEMENT,
            format!(
                "Cannot assert {}: only PARTITIONS and REPLICAS, each with a whole number.",
                other.name
            ),
        ));
    }

    // Returns why the assertion does not hold yet, or `None` if it holds.
    let objection = || async {
        let found = match node
            .kafka
            .describe(topic)
            .await
            .map_err(|error| ApiError::new(SERVER_ERROR, error))?
        {
            Some(_) if !exists => return Ok(Some(format!("Topic {topic} exists"))),
            None => return Ok(exists.then(|| format!("Topic {topic} does not exist"))),
            Some(found) => found.partitions,
        };

        let actual = [
            ("PARTITIONS", found.len()),
            (
                "REPLICAS",
                found
                    .first()
                    .map_or(0, |partition| partition.replicas.len()),
            ),
        ];

        Ok(actual.into_iter().find_map(|(name, actual)| {
            let expected = properties
                .get(name)?
                .value
                .as_i64()
                .filter(|expected| *expected != actual as i64)?;
            Some(format!(
                "Mismatched configuration for topic {topic}: For config {}, expected {expected} \
                 got {actual}",
                name.to_lowercase()
            ))
        }))
    };
    poll_until_ok(node, wait, objection).await?;
    Ok(json!({ "@type": "assert_topic", "topicName": topic, "exists": exists }))
}

pub(crate) async fn assert_schema(
    node: &Node,
    caller: &Caller,
    subject: Option<String>,
    id: Option<i32>,
    exists: bool,
    wait: Option<Interval>,
) -> Result<Value> {
    let registry = node.registry_of(caller)?.ok_or_else(|| {
        ApiError::new(
            BAD_STATEMENT,
            "ASSERT SCHEMA needs ksql.schema.registry.url.",
        )
    })?;
    let named = subject
        .iter()
        .map(|subject| format!(" subject name {subject}"))
        .chain(id.map(|id| format!(" id {id}")))
        .collect::<String>();

    let objection = || {
        let registry = registry.clone();
        let subject = subject.clone();
        let objection = format!(
            "Schema with{named} {}",
            if exists { "does not exist" } else { "exists" }
        );

        blocking(move || {
            let found = match id {
                Some(id) => registry.schema(SchemaId::Id(id), subject.as_deref()),
                None => registry.latest(&subject.unwrap_or_default()),
            };
            let is_registered = found
                .map_err(|error| ApiError::new(SERVER_ERROR, error))?
                .is_some();
            Ok((is_registered != exists).then_some(objection))
        })
    };
    poll_until_ok(node, wait, objection).await?;
    Ok(json!({ "@type": "assert_schema", "subject": subject, "id": id, "exists": exists }))
}
