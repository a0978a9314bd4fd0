//! Authorization for the four APIs that describe groups. A client needs DESCRIBE on a group, and on
//! every topic that the description names. Source: `KafkaApis.handleConsumerGroupDescribe`.

use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::{Access, Resource};

pub trait GroupDescription {
    fn denied(group_id: String) -> Self;

    /// Returns the description with everything removed that the client is not authorized to see.
    fn shown(self, access: Access<'_>, with_operations: bool) -> Self;
}

/// Returns error entries for unauthorized groups, followed by `describe`'s results for the rest.
pub async fn describe_authorized<G: GroupDescription, F: Future<Output = Vec<G>>>(
    access: Access<'_>,
    mut group_ids: Vec<String>,
    with_operations: bool,
    describe: impl FnOnce(Vec<String>) -> F,
) -> Vec<G> {
    let denied = access.take_denied(Describe, &mut group_ids, |id| Resource::group(id));
    let shown = describe(group_ids)
        .await
        .into_iter()
        .map(|group| group.shown(access, with_operations));
    denied.into_iter().map(G::denied).chain(shown).collect()
}

/// Implements [`GroupDescription`] for a response module. If the response names topics, also takes
/// a function that lists them and Kafka's error message for an unauthorized topic.
macro_rules! description {
    ($response:ident $(, $topics:ident, $text:expr)?) => {
        impl GroupDescription for $response::DescribedGroup {
            fn denied(group_id: String) -> Self {
                Self {
                    group_id,
                    error_code: ErrorCode::GroupAuthorizationFailed.code(),
                    ..Default::default()
                }
            }

            fn shown(mut self, access: Access<'_>, with_operations: bool) -> Self {
                $(
                    let visible = access.check_topics(Describe, $topics(&self));
                    if let Err(error) = visible {
                        return Self {
                            error_code: error.code(),
                            error_message: Some($text.to_owned()),
                            ..Self::denied(self.group_id)
                        };
                    }
                )?
                if with_operations && self.error_code == ErrorCode::None.code() {
                    self.authorized_operations = access.operations(Resource::group(&self.group_id));
                }
                self
            }
        }
    };
}

const HIDDEN_ASSIGNMENT: &str =
    "The group has described topic(s) that the client is not authorized to describe.";
const HIDDEN_TOPOLOGY: &str =
    "The described group uses topics that the client is not authorized to describe.";

description!(describe_groups_response);
description!(
    consumer_group_describe_response,
    consumer_topics,
    HIDDEN_ASSIGNMENT
);
description!(
    share_group_describe_response,
    share_topics,
    HIDDEN_ASSIGNMENT
);
description!(
    streams_group_describe_response,
    streams_topics,
    HIDDEN_TOPOLOGY
);

fn consumer_topics(
    group: &consumer_group_describe_response::DescribedGroup,
) -> impl Iterator<Item = &String> {
    let assignments = group
        .members
        .iter()
        .flat_map(|member| [&member.assignment, &member.target_assignment]);
    assignments
        .flat_map(|assignment| &assignment.topic_partitions)
        .map(|topic| &topic.topic_name)
}

fn share_topics(
    group: &share_group_describe_response::DescribedGroup,
) -> impl Iterator<Item = &String> {
    group
        .members
        .iter()
        .flat_map(|member| &member.assignment.topic_partitions)
        .map(|topic| &topic.topic_name)
}

/// Returns every topic that the group's topology names.
fn streams_topics(
    group: &streams_group_describe_response::DescribedGroup,
) -> impl Iterator<Item = &String> {
    group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten())
        .flat_map(|part| {
            let internal = part
                .repartition_source_topics
                .iter()
                .chain(&part.state_changelog_topics)
                .map(|topic| &topic.name);
            part.source_topics
                .iter()
                .chain(&part.repartition_sink_topics)
                .chain(internal)
        })
}
