//! The processors and stores of an application, which a member sends on request so that tools can
//! show them (KIP-1331). Source: `StreamsGroupTopologyDescriptionManager`,
//! `InMemoryTopologyDescriptionPlugin`.
//!
//! Differs: Kafka persists the fact that its plugin has a description, and so never requests it
//! again even if a restart clears the plugin. Here the description is only in memory, and every new
//! coordinator requests it.

use std::collections::HashSet;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::streams_group_describe_response::{
    TopologyDescription, TopologyDescriptionGlobalStore, TopologyDescriptionNode,
    TopologyDescriptionSubtopology,
};
use ottla_wire::protocol::messages::streams_group_topology_description_update_request as sent;

use super::StreamsError;
use crate::timers::Now;

const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

const INITIAL_BACKOFF_MS: u64 = 30_000;
const MAX_BACKOFF_MS: u64 = 3_600_000;
/// The memory limit for a group's topology description, enough for about 10,000 processors.
const MAX_BYTES: usize = 4 << 20;

/// A group's topology description, or when to request it again.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Description {
    pub(super) stored: Option<TopologyDescription>,
    next_request_ms: u64,
    backoff_ms: u64,
}

impl Description {
    /// Returns whether to request the description now. Backs off, as members may never send it.
    pub(super) fn should_request(&mut self, now: Now) -> bool {
        let is_due = self.stored.is_none() && now.monotonic_ms >= self.next_request_ms;
        if is_due {
            self.backoff_ms = (self.backoff_ms * 2).clamp(INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
            self.next_request_ms = now.monotonic_ms + self.backoff_ms;
        }
        is_due
    }

    pub(super) fn store(
        &mut self,
        description: sent::TopologyDescription,
    ) -> Result<(), StreamsError> {
        if size_bytes(&description) > MAX_BYTES {
            return Err(invalid(&format!(
                "The topology description needs more than {MAX_BYTES} bytes."
            )));
        }

        let mut stored = TopologyDescription::default();
        for subtopology in description.subtopologies {
            let nodes = subtopology
                .nodes
                .into_iter()
                .map(normalize_node)
                .collect::<Result<_, _>>()?;
            stored.subtopologies.push(TopologyDescriptionSubtopology {
                subtopology_id: subtopology.subtopology_id,
                nodes,
                ..Default::default()
            });
        }

        for store in description.global_stores {
            let source = normalize_node(store.source)?;
            let processor = normalize_node(store.processor)?;
            if (source.node_type, processor.node_type) != (SOURCE, PROCESSOR) {
                return Err(invalid(
                    "Global store must be composed of a source and a processor node.",
                ));
            }
            stored.global_stores.push(TopologyDescriptionGlobalStore {
                source,
                processor,
                ..Default::default()
            });
        }

        self.stored = Some(stored);
        Ok(())
    }
}

fn invalid(message: &str) -> StreamsError {
    StreamsError::new(ErrorCode::InvalidRequest, message)
}

/// Converts a topology node, dropping fields that do not apply to its type.
fn normalize_node(
    sent: sent::TopologyDescriptionNode,
) -> Result<TopologyDescriptionNode, StreamsError> {
    let successors = distinct(&sent.successors);
    let mut node = TopologyDescriptionNode {
        name: sent.name,
        node_type: sent.node_type,
        successors,
        ..Default::default()
    };
    match sent.node_type {
        SOURCE => node.source_topics = distinct(&sent.source_topics),
        PROCESSOR => node.stores = distinct(&sent.stores),
        SINK => node.sink_topic = sent.sink_topic,
        other => return Err(invalid(&format!("Unknown topology node type: {other}"))),
    }
    Ok(node)
}

fn distinct(names: &[String]) -> Vec<String> {
    let mut seen = HashSet::new();
    names
        .iter()
        .filter(|name| seen.insert(name.as_str()))
        .cloned()
        .collect()
}

/// Estimates the memory that a description needs.
fn size_bytes(description: &sent::TopologyDescription) -> usize {
    let node_bytes = |node: &sent::TopologyDescriptionNode| {
        let names = node
            .source_topics
            .iter()
            .chain(&node.stores)
            .chain(&node.successors)
            .chain(&node.sink_topic);
        let names_bytes: usize = names.map(|name| size_of::<String>() + name.len()).sum();
        size_of_val(node) + node.name.len() + names_bytes
    };

    let mut total = 0;
    for subtopology in &description.subtopologies {
        total += size_of_val(subtopology) + subtopology.subtopology_id.len();
        total += subtopology.nodes.iter().map(node_bytes).sum::<usize>();
    }
    for store in &description.global_stores {
        total += node_bytes(&store.source) + node_bytes(&store.processor);
    }
    total
}
