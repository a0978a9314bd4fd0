//! Pins a change to the cluster id and topic ids of its preview, since topics can be recreated.
//!
//! A preview returns the ids in `pinned`, and the browser sends them back to apply the change.

use std::collections::BTreeSet;

use ottla_wire::common::topic_name;
use serde_json::{Map, Value};

use crate::call::ApiCall;
use crate::problem::{Cause, Problem, Result};

/// The placeholder id for a topic that does not exist or that the user may not see.
const NO_TOPIC_ID: &str = "none";

fn stale_preview_error(what: String) -> Problem {
    Cause::NotFound
        .because(what)
        .advise("nothing was changed; look at a new preview")
}

/// Identifies the cluster by both profile and cluster id, because neither is unique by itself.
async fn cluster_identity(call: &ApiCall) -> Result<String> {
    let id = call
        .admin()
        .await?
        .cluster()
        .metadata()
        .cluster_id
        .clone()
        .unwrap_or_default();
    Ok(format!("{} {id}", call.clients().settings.name()))
}

/// Returns each topic's id by name. An invalid, missing or unauthorized topic gets `NO_TOPIC_ID`.
async fn fetch_topic_ids(
    call: &ApiCall,
    names: impl Iterator<Item = &String>,
) -> Result<Map<String, Value>> {
    let mut ids: Map<String, Value> = names
        .map(|name| (name.clone(), NO_TOPIC_ID.into()))
        .collect();
    let valid: Vec<String> = ids
        .keys()
        .filter(|name| topic_name::validate(name).is_ok())
        .cloned()
        .collect();
    if valid.is_empty() {
        return Ok(ids);
    }

    for (name, described) in call.admin().await?.describe_topics(&valid).await {
        match described.map_err(Problem::from) {
            Ok(topic) => ids[&name] = topic.topic_id.to_string().into(),
            Err(Problem {
                cause: Cause::NotFound | Cause::Denied,
                ..
            }) => {}
            Err(problem) => return Err(problem),
        }
    }

    Ok(ids)
}

/// Stores the cluster's identity and the ids of `topics` in `pinned`, which a preview returns to
/// the browser. The change is later refused if the cluster or one of these topics was replaced.
pub(crate) async fn add(
    call: &ApiCall,
    topics: &BTreeSet<String>,
    pinned: &mut Value,
) -> Result<()> {
    let mut found = fetch_topic_ids(
        call,
        topics.iter().filter(|name| call.first_id(name).is_none()),
    )
    .await?;
    found.extend(
        topics
            .iter()
            .filter_map(|name| Some((name.clone(), call.first_id(name)?.into()))),
    );
    pinned["cluster"] = cluster_identity(call).await?.into();
    pinned["topics"] = found.into();
    Ok(())
}

pub(crate) async fn check_cluster(call: &ApiCall) -> Result<()> {
    match call.body["pinned"].get("cluster") {
        Some(shown) if *shown != cluster_identity(call).await? => Err(stale_preview_error(
            "the preview was of another cluster".to_owned(),
        )),
        _ => Ok(()),
    }
}

/// Checks that all `topics` were previewed, and that no previewed topic's id has changed.
pub(crate) async fn check_topics(call: &ApiCall, topics: &BTreeSet<String>) -> Result<()> {
    let Some(previewed) = call.body["pinned"]["topics"].as_object() else {
        return Ok(());
    };
    if let Some(other) = topics.iter().find(|name| !previewed.contains_key(*name)) {
        return Err(stale_preview_error(format!(
            "the change would now touch topic '{other}', which its preview did not"
        )));
    }

    match fetch_topic_ids(call, previewed.keys())
        .await?
        .iter()
        .find(|(name, id)| previewed[*name] != **id)
    {
        Some((name, _)) if previewed[name] == NO_TOPIC_ID => Err(stale_preview_error(format!(
            "topic '{name}' was created after the preview"
        ))),
        Some((name, _)) => Err(stale_preview_error(format!(
            "the topic '{name}' of the preview was deleted, and may have been recreated"
        ))),
        None => Ok(()),
    }
}
