//! Error responses for unauthorized requests, and for an inactive or stopping controller.
//!
//! Source: the `getErrorResponse` methods of Kafka's request classes.

mod broker_apis;

use std::collections::BTreeSet;

use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::acls;
use super::api_error::ApiError;

/// A request that can be rejected with an error response.
pub trait Refuse: Request {
    /// Returns a response with every error code field set to `code`.
    fn refuse(&self, code: ErrorCode) -> Self::Response;
}

pub fn text(code: ErrorCode) -> Option<String> {
    Some(code.message().to_owned())
}

impl Refuse for CreateTopicsRequest {
    fn refuse(&self, code: ErrorCode) -> CreateTopicsResponse {
        let topics = self
            .topics
            .iter()
            .map(|topic| create_topics_response::CreatableTopicResult {
                name: topic.name.clone(),
                error_code: code.code(),
                error_message: text(code),
                ..Default::default()
            });
        CreateTopicsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for DeleteTopicsRequest {
    fn refuse(&self, code: ErrorCode) -> DeleteTopicsResponse {
        let by_name = self
            .topic_names
            .iter()
            .map(|name| (Some(name.clone()), Default::default()));
        let by_state = self
            .topics
            .iter()
            .map(|topic| (topic.name.clone(), topic.topic_id));

        let responses = by_name.chain(by_state).map(|(name, topic_id)| {
            delete_topics_response::DeletableTopicResult {
                name,
                topic_id,
                error_code: code.code(),
                error_message: text(code),
                ..Default::default()
            }
        });

        DeleteTopicsResponse {
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for CreatePartitionsRequest {
    fn refuse(&self, code: ErrorCode) -> CreatePartitionsResponse {
        let results = self.topics.iter().map(|topic| {
            create_partitions_response::CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: code.code(),
                error_message: text(code),
                ..Default::default()
            }
        });
        CreatePartitionsResponse {
            results: results.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for AlterConfigsRequest {
    fn refuse(&self, code: ErrorCode) -> AlterConfigsResponse {
        let responses = self.resources.iter().map(|resource| {
            alter_configs_response::AlterConfigsResourceResponse {
                error_code: code.code(),
                error_message: text(code),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                ..Default::default()
            }
        });
        AlterConfigsResponse {
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for IncrementalAlterConfigsRequest {
    fn refuse(&self, code: ErrorCode) -> IncrementalAlterConfigsResponse {
        let responses = self.resources.iter().map(|resource| {
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code: code.code(),
                error_message: text(code),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                ..Default::default()
            }
        });
        IncrementalAlterConfigsResponse {
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for AlterClientQuotasRequest {
    fn refuse(&self, code: ErrorCode) -> AlterClientQuotasResponse {
        let entries = self
            .entries
            .iter()
            .map(|entry| alter_client_quotas_response::EntryData {
                error_code: code.code(),
                error_message: text(code),
                entity: entry
                    .entity
                    .iter()
                    .map(|part| alter_client_quotas_response::EntityData {
                        entity_type: part.entity_type.clone(),
                        entity_name: part.entity_name.clone(),
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            });

        AlterClientQuotasResponse {
            entries: entries.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for AlterUserScramCredentialsRequest {
    fn refuse(&self, code: ErrorCode) -> AlterUserScramCredentialsResponse {
        let users = self
            .deletions
            .iter()
            .map(|deletion| &deletion.name)
            .chain(self.upsertions.iter().map(|upsertion| &upsertion.name));
        let users: BTreeSet<&String> = users.collect::<BTreeSet<_>>();
        let results = users.into_iter().map(|user| {
            alter_user_scram_credentials_response::AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code: code.code(),
                error_message: text(code),
                ..Default::default()
            }
        });
        AlterUserScramCredentialsResponse {
            results: results.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for CreateAclsRequest {
    fn refuse(&self, code: ErrorCode) -> CreateAclsResponse {
        acls::reject_create_acls(self, ApiError::generic(code))
    }
}

impl Refuse for DeleteAclsRequest {
    fn refuse(&self, code: ErrorCode) -> DeleteAclsResponse {
        acls::reject_delete_acls(self, ApiError::generic(code))
    }
}

impl Refuse for ElectLeadersRequest {
    fn refuse(&self, code: ErrorCode) -> ElectLeadersResponse {
        use elect_leaders_response::*;

        let error_code = code.code();
        let partition = |&partition_id| PartitionResult {
            partition_id,
            error_code,
            error_message: text(code),
            ..Default::default()
        };

        let results = self
            .topic_partitions
            .iter()
            .flatten()
            .map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic.partitions.iter().map(partition).collect(),
                ..Default::default()
            });

        ElectLeadersResponse {
            error_code,
            replica_election_results: results.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for AlterPartitionReassignmentsRequest {
    fn refuse(&self, code: ErrorCode) -> AlterPartitionReassignmentsResponse {
        use alter_partition_reassignments_response::*;

        let error_code = code.code();
        let partition = |partition_index| ReassignablePartitionResponse {
            partition_index,
            error_code,
            error_message: text(code),
            ..Default::default()
        };

        let responses = self.topics.iter().map(|topic| ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|asked| partition(asked.partition_index))
                .collect(),
            ..Default::default()
        });

        AlterPartitionReassignmentsResponse {
            error_code,
            error_message: text(code),
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

/// Implements `Refuse` for responses with a top-level error code and an optional message.
macro_rules! refuse_at_the_top {
    ($($request:ident $response:ident $($text:ident)?),* $(,)?) => {
        $(
            impl Refuse for $request {
                fn refuse(&self, code: ErrorCode) -> $response {
                    $response {
                        error_code: code.code(),
                        $($text: text(code),)?
                        ..Default::default()
                    }
                }
            }
        )*
    };
}

pub(crate) use refuse_at_the_top;

refuse_at_the_top! {
    AddRaftVoterRequest AddRaftVoterResponse error_message,
    AllocateProducerIdsRequest AllocateProducerIdsResponse,
    AlterPartitionRequest AlterPartitionResponse,
    AssignReplicasToDirsRequest AssignReplicasToDirsResponse,
    BrokerHeartbeatRequest BrokerHeartbeatResponse,
    BrokerRegistrationRequest BrokerRegistrationResponse,
    ControllerRegistrationRequest ControllerRegistrationResponse,
    CreateDelegationTokenRequest CreateDelegationTokenResponse,
    DescribeQuorumRequest DescribeQuorumResponse error_message,
    ExpireDelegationTokenRequest ExpireDelegationTokenResponse,
    ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse error_message,
    RemoveRaftVoterRequest RemoveRaftVoterResponse error_message,
    RenewDelegationTokenRequest RenewDelegationTokenResponse,
    UnregisterBrokerRequest UnregisterBrokerResponse error_message,
    UnregisterControllerRequest UnregisterControllerResponse error_message,
    UpdateFeaturesRequest UpdateFeaturesResponse error_message,
}
