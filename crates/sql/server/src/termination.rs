//! The route `/ksql/terminate`, which ends a service on all its servers.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_service::caller::{AclOperation, Caller};
use ottla_sql::Engine;
use ottla_sql_formats::{Part, subject};
use ottla_wire::common::pattern::Pattern;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api_error::{ApiError, BAD_REQUEST, Result, SERVER_ERROR, blocking};
use crate::ledger::{Action, EntryOutcome};
use crate::node::Node;
use crate::permissions;
use crate::session::read_body;

const COMMAND_ID: &str = "cluster/CLUSTER/terminate";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Arguments {
    delete_topic_list: Vec<String>,
}

/// Returns the matching sink topics, and which of their key and value have subjects.
fn topics_to_delete(engine: &Engine, patterns: &[Pattern]) -> Vec<(String, Vec<Part>)> {
    let user_topics: BTreeSet<_> = engine
        .sources()
        .filter(|source| !source.is_derived)
        .map(|source| &source.topic)
        .collect();
    let is_named = |topic: &str| {
        patterns
            .iter()
            .any(|pattern| pattern.is_match(topic).unwrap_or(false))
    };
    let sources = engine
        .sources()
        .filter(|source| !user_topics.contains(&source.topic) && is_named(&source.topic));

    let with_parts = sources.map(|source| {
        let parts = [
            (Part::Key, &source.key_format),
            (Part::Value, &source.value_format),
        ];
        (
            source.topic.clone(),
            parts
                .into_iter()
                .filter(|(_, spec)| spec.format.uses_registry())
                .map(|(part, _)| part)
                .collect(),
        )
    });

    with_parts.collect()
}

pub(crate) async fn terminate(node: &Arc<Node>, body: &[u8], caller: &Caller) -> Result<Value> {
    let Arguments { delete_topic_list } = read_body(body)?;
    let patterns = delete_topic_list.iter().map(|text| {
        Pattern::whole(text)
            .map_err(|_| ApiError::new(BAD_REQUEST, format!("Invalid pattern: {text}")))
    });
    let patterns: Vec<_> = patterns.collect::<Result<_>>()?;
    for (topic, _) in topics_to_delete(&node.view().engine, &patterns) {
        permissions::authorize_topic(caller, AclOperation::Delete, &topic)?;
    }

    // Holding this lock delays server shutdown.
    let _turn = node.commands.writing.lock().await;

    let offset = loop {
        node.commands.catch_up().await?;
        let follows = Some(node.commands.ledger())
            .filter(|ledger| !ledger.is_terminated)
            .map(|ledger| ledger.counted);
        let follows = follows.ok_or_else(|| {
            ApiError::new(BAD_REQUEST, "The service has been terminated already.")
        })?;

        if let EntryOutcome::Accepted { offset, .. } = node
            .commands
            .write(COMMAND_ID, follows, Action::Terminate {})
            .await?
        {
            break offset;
        }
    };

    node.persistent.await_removals().await;
    let failed = |error: &dyn std::fmt::Display| {
        ApiError::new(
            SERVER_ERROR,
            format!("The service was terminated, but cleanup failed: {error}"),
        )
    };

    for (topic, parts) in topics_to_delete(&node.view().engine, &patterns) {
        node.kafka
            .delete(&topic)
            .await
            .map_err(|error| failed(&error))?;
        let Some(registry) = node.registry_of(caller)? else {
            continue;
        };
        let delete = move || {
            Ok(parts
                .iter()
                .try_for_each(|part| registry.delete_subject(&subject(&topic, *part), false)))
        };
        blocking(delete).await?.map_err(|error| failed(&error))?;
    }

    node.kafka
        .delete(node.commands.name())
        .await
        .map_err(|error| failed(&error))?;
    Ok(json!([{
        "@type": "currentStatus",
        "statementText": "TERMINATE CLUSTER;",
        "commandId": COMMAND_ID,
        "commandSequenceNumber": offset,
        "warnings": [],
        "commandStatus": {
            "status": "SUCCESS",
            "message": "The KSQL cluster has been terminated",
            "queryId": null,
        },
    }]))
}
