//! The operations of the active controller, represented as data.
//!
//! An operation contains a request and no code. So it can be logged, replayed in a simulation, and
//! sent to another node. Only [`Controller::execute`] executes operations. Source: the write events
//! of Kafka's `QuorumController`, whose deadlines `ControllerApis` sets.

use std::collections::BTreeSet;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::balancer::{BalancerOutcome, BalancerStep};
use super::tokens::{TokenOperation, TokenSweep};
use super::{Controller, ControllerResult};

/// An AlterClientQuotas request with the results of its DNS lookups.
#[derive(Debug, Clone, PartialEq)]
pub struct AlterClientQuotasOperation {
    pub request: AlterClientQuotasRequest,
    /// The addresses in the request that are neither IP addresses nor known host names.
    pub unresolvable: BTreeSet<String>,
}

/// A broker whose process is known to have exited. Expiring its session immediately lets its
/// partitions fail over, and lets the restarted broker register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedBroker {
    pub broker_id: i32,
    /// The broker epoch of the exited process, or `None` if the broker is not running at all.
    pub broker_epoch: Option<i64>,
}

/// A background task that the controller runs periodically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodicTask {
    FenceStaleBroker,
    BalanceLeaders,
    ElectUncleanLeaders,
}

macro_rules! operations {
    ($($(#[$hidden:meta])? $name:ident($request:ty) -> $response:ty),* $(,)?) => {
        /// A request or task for the active controller to execute.
        #[derive(Debug, Clone, PartialEq)]
        #[non_exhaustive]
        pub enum Operation {
            $($(#[$hidden])? $name($request),)*
        }

        /// The response to the [`Operation`] of the same name.
        #[derive(Debug, Clone, PartialEq)]
        #[non_exhaustive]
        pub enum OperationResponse {
            $($(#[$hidden])? $name($response),)*
        }

        impl Operation {
            /// Returns the operation's name for logs. It is the name of Kafka's API, if there is
            /// one.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Operation::$name(_) => stringify!($name),)*
                }
            }
        }

        $(
            $(#[$hidden])?
            impl From<$request> for Operation {
                fn from(request: $request) -> Operation {
                    Operation::$name(request)
                }
            }

            /// If the response belongs to another operation, the error contains it unchanged.
            $(#[$hidden])?
            impl TryFrom<OperationResponse> for $response {
                type Error = OperationResponse;

                fn try_from(response: OperationResponse) -> Result<$response, OperationResponse> {
                    match response {
                        OperationResponse::$name(response) => Ok(response),
                        other => Err(other),
                    }
                }
            }
        )*
    };
}

operations! {
    AllocateProducerIds(AllocateProducerIdsRequest) -> AllocateProducerIdsResponse,
    AlterClientQuotas(AlterClientQuotasOperation) -> AlterClientQuotasResponse,
    AlterConfigs(AlterConfigsRequest) -> AlterConfigsResponse,
    AlterPartition(AlterPartitionRequest) -> AlterPartitionResponse,
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest)
        -> AlterPartitionReassignmentsResponse,
    AlterUserScramCredentials(AlterUserScramCredentialsRequest)
        -> AlterUserScramCredentialsResponse,
    AssignReplicasToDirs(AssignReplicasToDirsRequest) -> AssignReplicasToDirsResponse,
    Balance(BalancerStep) -> BalancerOutcome,
    BrokerHeartbeat(BrokerHeartbeatRequest) -> BrokerHeartbeatResponse,
    BrokerRegistration(BrokerRegistrationRequest) -> BrokerRegistrationResponse,
    ControllerRegistration(ControllerRegistrationRequest) -> ControllerRegistrationResponse,
    CreateAcls(CreateAclsRequest) -> CreateAclsResponse,
    CreateDelegationToken(TokenOperation<CreateDelegationTokenRequest>)
        -> CreateDelegationTokenResponse,
    CreatePartitions(CreatePartitionsRequest) -> CreatePartitionsResponse,
    CreateTopics(CreateTopicsRequest) -> CreateTopicsResponse,
    DeleteAcls(DeleteAclsRequest) -> DeleteAclsResponse,
    DeleteTopics(DeleteTopicsRequest) -> DeleteTopicsResponse,
    ElectLeaders(ElectLeadersRequest) -> ElectLeadersResponse,
    EndSession(EndedBroker) -> ErrorCode,
    ExpireDelegationToken(TokenOperation<ExpireDelegationTokenRequest>)
        -> ExpireDelegationTokenResponse,
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse,
    Periodic(PeriodicTask) -> bool,
    RenewDelegationToken(TokenOperation<RenewDelegationTokenRequest>)
        -> RenewDelegationTokenResponse,
    SweepTokens(TokenSweep) -> usize,
    UnregisterBroker(UnregisterBrokerRequest) -> UnregisterBrokerResponse,
    UnregisterController(UnregisterControllerRequest) -> UnregisterControllerResponse,
    UpdateFeatures(UpdateFeaturesRequest) -> UpdateFeaturesResponse,
}

impl Operation {
    /// Returns how long the operation may be queued in milliseconds, or `None` for no limit.
    ///
    /// Differs: a timeout of 0 means no limit. In Kafka such a request expires on arrival.
    pub fn timeout_ms(&self) -> Option<u64> {
        let timeout_ms = match self {
            Operation::AlterPartitionReassignments(request) => request.timeout_ms,
            Operation::CreatePartitions(request) => request.timeout_ms,
            Operation::CreateTopics(request) => request.timeout_ms,
            Operation::DeleteTopics(request) => request.timeout_ms,
            Operation::ElectLeaders(request) => request.timeout_ms,
            _ => return None,
        };
        u64::try_from(timeout_ms)
            .ok()
            .filter(|&timeout_ms| timeout_ms > 0)
    }
}

impl Controller {
    /// Executes `operation`. `quota` counts the partitions that the operation creates and deletes,
    /// and returns whether the client may do this. Clients without a quota use
    /// [`unlimited`](super::unlimited).
    pub fn execute(
        &mut self,
        operation: &Operation,
        quota: &mut dyn FnMut(usize) -> bool,
    ) -> ControllerResult<OperationResponse> {
        use OperationResponse as Response;

        match operation {
            Operation::AllocateProducerIds(request) => self
                .allocate_producer_ids(request)
                .map(Response::AllocateProducerIds),
            Operation::AlterClientQuotas(AlterClientQuotasOperation {
                request,
                unresolvable,
            }) => self
                .alter_client_quotas(request, unresolvable)
                .map(Response::AlterClientQuotas),
            Operation::AlterConfigs(request) => {
                self.alter_configs(request).map(Response::AlterConfigs)
            }
            Operation::AlterPartition(request) => {
                self.alter_partition(request).map(Response::AlterPartition)
            }
            Operation::AlterPartitionReassignments(request) => self
                .alter_partition_reassignments(request)
                .map(Response::AlterPartitionReassignments),
            Operation::AlterUserScramCredentials(request) => self
                .alter_user_scram_credentials(request)
                .map(Response::AlterUserScramCredentials),
            Operation::AssignReplicasToDirs(request) => self
                .assign_replicas_to_directories(request)
                .map(Response::AssignReplicasToDirs),
            Operation::Balance(step) => self.balance(step).map(Response::Balance),
            Operation::BrokerHeartbeat(request) => {
                self.heartbeat(request).map(Response::BrokerHeartbeat)
            }
            Operation::BrokerRegistration(request) => self
                .register_broker(request)
                .map(Response::BrokerRegistration),
            Operation::ControllerRegistration(request) => self
                .register_controller(request)
                .map(Response::ControllerRegistration),
            Operation::CreateAcls(request) => self.create_acls(request).map(Response::CreateAcls),
            Operation::CreateDelegationToken(operation) => self
                .create_token(operation)
                .map(Response::CreateDelegationToken),
            Operation::CreatePartitions(request) => self
                .create_partitions(request, quota)
                .map(Response::CreatePartitions),
            Operation::CreateTopics(request) => self
                .create_topics(request, quota)
                .map(Response::CreateTopics),
            Operation::DeleteAcls(request) => self.delete_acls(request).map(Response::DeleteAcls),
            Operation::DeleteTopics(request) => self
                .delete_topics(request, quota)
                .map(Response::DeleteTopics),
            Operation::ElectLeaders(request) => {
                self.elect_leaders(request).map(Response::ElectLeaders)
            }
            Operation::EndSession(ended) => self.end_session(*ended).map(Response::EndSession),
            Operation::ExpireDelegationToken(operation) => self
                .expire_token(operation)
                .map(Response::ExpireDelegationToken),
            Operation::IncrementalAlterConfigs(request) => self
                .incremental_alter_configs(request)
                .map(Response::IncrementalAlterConfigs),
            Operation::Periodic(task) => self.run_periodic(*task).map(Response::Periodic),
            Operation::RenewDelegationToken(operation) => self
                .renew_token(operation)
                .map(Response::RenewDelegationToken),
            Operation::SweepTokens(sweep) => self.sweep_tokens(*sweep).map(Response::SweepTokens),
            Operation::UnregisterBroker(request) => self
                .unregister_broker(request)
                .map(Response::UnregisterBroker),
            Operation::UnregisterController(request) => self
                .unregister_controller(request)
                .map(Response::UnregisterController),
            Operation::UpdateFeatures(request) => {
                self.update_features(request).map(Response::UpdateFeatures)
            }
        }
    }

    /// Runs one pass of `task`. The response is true if more work remains.
    fn run_periodic(&mut self, task: PeriodicTask) -> ControllerResult<bool> {
        match task {
            PeriodicTask::FenceStaleBroker => {
                self.fence_stale_broker().map(|fenced| fenced.is_some())
            }
            PeriodicTask::BalanceLeaders => self.balance_leaders(),
            PeriodicTask::ElectUncleanLeaders => self.elect_unclean_leaders(),
        }
    }
}
