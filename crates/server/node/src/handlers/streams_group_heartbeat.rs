//! StreamsGroupHeartbeat, versions 0 and 1: a member of a streams group (KIP-1071) joins with its
//! topology, stays alive, learns its tasks, and leaves. The broker creates missing internal topics
//! on its behalf. Source: `KafkaApis.handleStreamsGroupHeartbeat`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::group::streams::StatusCode;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::acls::AclOperation::{Create, Describe, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::Topology;
use ottla_wire::protocol::messages::streams_group_heartbeat_response::Status;
use ottla_wire::protocol::messages::{
    CreateTopicsRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

/// The maximum number of topic creation errors listed in a heartbeat's status.
const MAX_SHOWN_ERRORS: usize = 3;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let failed = |error: ErrorCode, message: String| StreamsGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: Some(message),
        ..Default::default()
    };

    if !broker.groups.is_streams_protocol_enabled() {
        return failed(
            ErrorCode::UnsupportedVersion,
            ErrorCode::UnsupportedVersion.message().to_owned(),
        );
    }

    let access = broker.access(ctx);
    let denied = |error: ErrorCode| StreamsGroupHeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if let Err(error) = access.check(Read, Resource::group(&request.group_id)) {
        return denied(error);
    }

    if let Some(topology) = &request.topology
        && let Err(message) = check_names(topology)
    {
        return failed(ErrorCode::StreamsInvalidTopology, message);
    }

    if let Err(error) = access.check_topics(Describe, request.topology.iter().flat_map(topics_of)) {
        return denied(error);
    }

    let group_id = request.group_id.clone();
    let answer = broker.groups.streams_group_heartbeat(ctx, request).await;
    let mut response = answer.response;
    if !answer.topics_to_create.is_empty() {
        create_topics(
            broker,
            ctx,
            &group_id,
            answer.topics_to_create,
            &mut response,
        );
    }

    response
}

/// Starts creating the internal topics if authorized for all, and reports why they are missing.
fn create_topics(
    broker: &Broker,
    ctx: &RequestContext,
    group_id: &str,
    topics: Vec<CreatableTopic>,
    response: &mut StreamsGroupHeartbeatResponse,
) {
    let mut names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let status_code = StatusCode::MissingInternalTopics as i8;
    let missing_topics_status = response
        .status
        .iter_mut()
        .flatten()
        .find(|status| status.status_code == status_code);
    let mut denied = broker
        .access(ctx)
        .with_cluster_override(Create)
        .take_denied(Create, &mut names, |name| Resource::topic(name));

    // Members supply the topic configs, which could request a topic restore, so check them.
    let restores = topics
        .iter()
        .filter(|topic| super::create_topics::is_restore(topic) && names.contains(&topic.name));
    denied.extend(restores.map(|topic| topic.name.clone()));

    if !denied.is_empty() {
        let status_detail = format!("Unauthorized to CREATE on topics {}.", denied.join(", "));
        match missing_topics_status {
            Some(status) => status.status_detail += &format!("; {status_detail}"),
            None => response.status.get_or_insert_default().push(Status {
                status_code,
                status_detail,
                ..Default::default()
            }),
        }
        return;
    }

    // Cache errors for two heartbeats: enough to reach every member, yet retry soon.
    let keep_ms =
        u64::try_from(broker.groups.streams_heartbeat_interval_ms(group_id)).unwrap_or(0) * 2;
    let topics = CreateTopicsRequest {
        topics,
        timeout_ms: broker.config().request_timeout_ms,
        ..Default::default()
    };
    broker
        .streams_topics
        .create(ctx, broker.quotas.topic_creation(ctx), topics, keep_ms);

    let errors = broker.streams_topics.errors(&names);
    if let Some(status) = missing_topics_status
        && !errors.is_empty()
    {
        let mut shown = errors
            .iter()
            .take(MAX_SHOWN_ERRORS)
            .map(|(name, text)| format!("{name} ({text})"))
            .collect::<Vec<_>>()
            .join(", ");
        if errors.len() > MAX_SHOWN_ERRORS {
            shown += &format!(" and {} more", errors.len() - MAX_SHOWN_ERRORS);
        }
        status.status_detail += &format!("; Creation failed: {shown}.");
    }
}

/// Returns the topology's distinct topics, in order of appearance.
fn topics_of(topology: &Topology) -> Vec<&str> {
    let mut names: Vec<&str> = Vec::new();
    for subtopology in &topology.subtopologies {
        names.extend(subtopology.source_topics.iter().map(String::as_str));
        names.extend(
            subtopology
                .repartition_sink_topics
                .iter()
                .map(String::as_str),
        );
        names.extend(
            subtopology
                .repartition_source_topics
                .iter()
                .map(|topic| topic.name.as_str()),
        );
        names.extend(
            subtopology
                .state_changelog_topics
                .iter()
                .map(|topic| topic.name.as_str()),
        );
    }

    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    names
}

/// Rejects a topology that uses Kafka's internal topics or invalid topic names.
fn check_names(topology: &Topology) -> Result<(), String> {
    let names = topics_of(topology);
    let names_where = |predicate: &dyn Fn(&str) -> bool| {
        names
            .iter()
            .copied()
            .filter(|name| predicate(name))
            .collect::<Vec<_>>()
    };

    let internal = names_where(&topic_name::is_internal);
    if !internal.is_empty() {
        return Err(format!(
            "Use of Kafka internal topics {} in a Kafka Streams topology is prohibited.",
            internal.join(",")
        ));
    }

    let invalid = names_where(&|name| topic_name::validate(name).is_err());
    if !invalid.is_empty() {
        return Err(format!(
            "Topic names {} are not valid topic names.",
            invalid.join(",")
        ));
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::streams_group_heartbeat_request::Subtopology;

    #[test]
    fn the_error_lists_internal_and_invalid_topics() {
        let topology = |names: &[&str]| Topology {
            subtopologies: vec![Subtopology {
                source_topics: names.iter().map(|name| (*name).to_owned()).collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(check_names(&topology(&["a", "b"])), Ok(()));

        let text = "Use of Kafka internal topics __consumer_offsets in a Kafka Streams topology is \
                    prohibited.";
        assert_eq!(
            check_names(&topology(&[
                "a b",
                "__consumer_offsets",
                "__consumer_offsets"
            ])),
            Err(text.to_owned())
        );
        assert_eq!(
            check_names(&topology(&["a b", "c", "d/e"])),
            Err("Topic names a b,d/e are not valid topic names.".to_owned())
        );
    }
}
