//! The admin client, with the method names of Kafka's `Admin`.
//!
//! Every call retries after [retriable errors](super::retry), and times out after
//! `default.api.timeout.ms`, even if a request is in flight. A call about several items returns
//! [`Results`], in which each item succeeds or fails on its own. If the whole call fails, every
//! item has that error.
//!
//! Invariant: public methods start with `Admin::call`, so the timeout covers broker discovery.
//!
//! Source: `KafkaAdminClient` and the handlers in `admin/internals`.

pub(crate) mod acls;
mod api_versions;
pub(crate) mod cluster;
mod config_resources;
mod configs;
mod delegation_tokens;
mod elections;
mod features;
pub(crate) mod group_offsets;
mod groups;
mod log_dirs;
mod offsets;
mod producers;
mod quorum;
mod quotas;
mod raft_voters;
pub(crate) mod reassignments;
mod replicas;
mod scram;
mod share_groups;
mod streams_groups;
mod topics;
mod transactions;

use std::collections::BTreeMap;
use std::future::Future;

pub use super::committed::OffsetAndMetadata;
pub use acls::{AccessControlEntry, AclBinding, AclBindingFilter, ResourcePattern};
pub use cluster::{ClusterDescription, DescribedBroker, LogDirDescription, ReplicaInfo};
pub use configs::{
    AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigResourceType,
    ConfigSource, ConfigSynonym, ConfigType,
};
pub use delegation_tokens::{DelegationToken, KafkaPrincipal};
pub use elections::ElectionType;
pub use features::{FeatureMetadata, FeatureUpdate, FeatureVersions, UpgradeType};
pub use groups::{
    ClassicGroupDescription, ClassicMemberDescription, ConsumerGroupDescription, GroupListing,
    GroupState, GroupType, ListGroupsFilter, ListedGroups, MemberDescription, MemberToRemove,
};
pub use log_dirs::{ReplicaLogDirInfo, TopicPartitionReplica};
pub use offsets::{IsolationLevel, ListedOffset, OffsetSpec};
pub use producers::ProducerState;
pub use quorum::{QuorumInfo, QuorumListener, QuorumReplica};
pub use quotas::{ClientQuotaAlteration, ClientQuotaEntity, ClientQuotaFilter, ClientQuotaMatch};
pub use reassignments::PartitionReassignment;
pub use replicas::{ReplicaFetch, ReplicaRecords};
pub use scram::{ScramCredentialInfo, UserScramCredentialAlteration};
pub use share_groups::{ShareGroupDescription, ShareMemberDescription, SharePartitionOffset};
pub use streams_groups::{
    StreamsGroupDescription, StreamsMemberDescription, StreamsSubtopology, StreamsTasks,
    StreamsTopicInfo, StreamsTopology,
};
pub use topics::{
    CreatedTopic, NewPartitions, NewTopic, TopicDescription, TopicListing, TopicPartitionInfo,
};
pub use transactions::{
    AbortTransactionSpec, ListTransactionsFilter, TransactionDescription, TransactionListing,
    TransactionState,
};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::cluster::{Cluster, CoordinatorKind};
use super::config::ClientConfig;
use super::conn::Connection;
use super::error::{ApiError, ClientError};
use super::pool::Use;
use super::retry::{Attempts, Recovery};

/// A result for each item of a call.
pub type Results<K, T> = BTreeMap<K, Result<T, ClientError>>;

/// An admin client. Its clones share its connections.
#[derive(Clone)]
pub struct Admin {
    cluster: Cluster,
}

#[derive(Clone, Copy, Debug)]
enum RequestTarget {
    Broker(i32),
    AnyBroker,
    Controller,
}

/// The number of attempts for a partition, topic or broker missing from the metadata, so that a
/// recent change can propagate.
const UNKNOWN_ITEM_ATTEMPTS: u32 = 2;

/// An item of a batched call. Identifies the topic or coordinator to refresh before a retry.
trait BatchKey: Ord + Clone {
    fn topic(&self) -> Option<&str> {
        None
    }

    fn coordinator(&self) -> Option<(CoordinatorKind, &str)> {
        None
    }
}

impl BatchKey for TopicPartition {
    fn topic(&self) -> Option<&str> {
        Some(&self.topic)
    }
}

impl BatchKey for String {
    fn coordinator(&self) -> Option<(CoordinatorKind, &str)> {
        Some((CoordinatorKind::Group, self))
    }
}

impl Admin {
    /// Connects as [`Cluster::connect`] does.
    pub async fn connect(config: &ClientConfig) -> Result<Admin, ClientError> {
        Ok(Admin {
            cluster: Cluster::connect(config, "adminclient-1").await?,
        })
    }

    /// Returns an admin client that uses a cluster's connections.
    pub fn new(cluster: Cluster) -> Admin {
        Admin { cluster }
    }

    /// Returns the cluster, for requests that have no method here.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Closes all connections.
    pub fn close(&self) {
        self.cluster.close();
    }

    /// Returns a client that is bound to the deadline of one call. It cannot change a cluster that
    /// replaces the current one meanwhile.
    fn call(&self) -> Admin {
        Admin {
            cluster: self
                .cluster
                .pinned_to(self.cluster.incarnation())
                .until(Instant::now() + self.cluster.call_timeout()),
        }
    }

    /// Sends one request to the controller, rediscovering it on each retry. `build` receives the
    /// API version and the timeout in milliseconds. `code` extracts the top-level error.
    async fn call_controller<R: Request>(
        &self,
        call: &'static str,
        build: impl Fn(i16, i32) -> Result<R, ClientError>,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ClientError> {
        let build = &build;
        let code = &code;
        self.run_with_retries(call, || async move {
            let connection = self.cluster.controller().await?;
            let version = connection.version_of::<R>()?;
            let request = build(version, wire_millis(self.cluster.request_timeout()))?;
            let response = connection.send_at(&request, version).await?;
            match code(&response) {
                code @ (ErrorCode::NotController | ErrorCode::NotLeaderOrFollower) => {
                    Err(code.into())
                }
                _ => Ok(response),
            }
        })
        .await
    }

    /// Retries `attempt` until it succeeds, fails with a non-retriable error, or times out.
    async fn run_with_retries<T, F>(
        &self,
        call: &'static str,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut attempts = self.cluster.attempts(call);
        loop {
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => self.before_retry(&mut attempts, error).await?,
            }
        }
    }

    /// Backs off and recovers after a failed attempt. Fails if no retry is allowed.
    async fn before_retry(
        &self,
        attempts: &mut Attempts<'_>,
        error: ClientError,
    ) -> Result<(), ClientError> {
        if !self.should_retry(&error, attempts.failures()) {
            return Err(error);
        }
        attempts.pause(error.clone()).await?;
        self.cluster.recover(&error, None, None).await;
        Ok(())
    }

    /// Calls `round` repeatedly with the unfinished items until every item has a final result.
    /// Items missing from a round's results are retried too.
    async fn rounds<K: BatchKey, T, F>(
        &self,
        call: &'static str,
        items: impl IntoIterator<Item = K>,
        mut round: impl FnMut(Vec<K>) -> F,
    ) -> Results<K, T>
    where
        F: Future<Output = Results<K, T>>,
    {
        let mut attempts = self.cluster.attempts(call);
        let mut done = BTreeMap::new();
        let mut pending: Vec<K> = items.into_iter().collect();
        while !pending.is_empty() {
            let mut outcomes = round(pending.clone()).await;
            let mut to_retry = Vec::new();
            let mut last_error = ClientError::from(ErrorCode::UnknownServerError);
            for item in pending {
                match outcomes.remove(&item) {
                    None => to_retry.push(item),
                    Some(Err(error)) if self.should_retry(&error, attempts.failures()) => {
                        self.cluster
                            .recover(&error, item.topic(), item.coordinator())
                            .await;
                        last_error = error;
                        to_retry.push(item);
                    }
                    Some(outcome) => {
                        done.insert(item, outcome);
                    }
                }
            }

            pending = to_retry;
            if !pending.is_empty()
                && let Err(error) = attempts.pause(to_retriable(last_error)).await
            {
                done.extend(pending.drain(..).map(|item| (item, Err(error.clone()))));
            }
        }

        done
    }

    fn should_retry(&self, error: &ClientError, failures: u32) -> bool {
        match error {
            ClientError::Api(ApiError {
                code: ErrorCode::UnknownTopicOrPartition | ErrorCode::BrokerNotAvailable,
                ..
            }) => failures < UNKNOWN_ITEM_ATTEMPTS,
            error => error.recovery() != Recovery::Fatal,
        }
    }

    /// Sends requests to several targets concurrently, with independent retries, so that an offline
    /// broker does not delay the rest. `code` extracts the top-level error.
    async fn call_each_target<K: Send + 'static, R: Request>(
        &self,
        call: &'static str,
        requests: impl IntoIterator<Item = (K, RequestTarget, R)>,
        code: fn(&R::Response) -> ErrorCode,
    ) -> Vec<(K, Result<R::Response, ClientError>)> {
        let mut asking = JoinSet::new();
        for (key, target, request) in requests {
            let admin = self.clone();
            asking.spawn(async move {
                let attempt = || async {
                    let response = match target {
                        RequestTarget::Broker(broker) => {
                            admin.cluster.send_to(broker, &request).await?
                        }
                        RequestTarget::AnyBroker => admin.cluster.send_to_any(&request).await?,
                        RequestTarget::Controller => {
                            admin.cluster.send_to_controller(&request).await?
                        }
                    };
                    ApiError::check(code(&response).code(), None)?;
                    Ok(response)
                };
                (key, admin.run_with_retries(call, attempt).await)
            });
        }

        asking.join_all().await
    }

    /// Sends one request per broker concurrently. Returns each response with its API version.
    async fn send_to_brokers<R: Request, K>(
        &self,
        mut items: BTreeMap<i32, Vec<K>>,
        build: impl Fn(&Connection, &[K]) -> Result<(R, i16), ClientError>,
    ) -> Vec<(i32, Vec<K>, Result<(R::Response, i16), ClientError>)> {
        let mut connecting = JoinSet::new();
        for broker in items.keys() {
            self.begin_connecting(*broker, &mut connecting);
        }

        let mut started = Vec::new();

        // Send each request as soon as its broker connects, so that a slow broker delays no others.
        while let Some(connected) = connecting.join_next().await {
            let Ok((broker, connection)) = connected else {
                continue;
            };
            let Some(items) = items.remove(&broker) else {
                continue;
            };
            let pending = connection.and_then(|connection| {
                let (request, version) = build(&connection, &items)?;
                Ok(connection.start_at(&request, version, self.cluster.request_timeout(), true)?)
            });
            started.push((broker, items, pending));
        }

        let mut answers = Vec::new();
        for (broker, items, pending) in started {
            let answer = match pending {
                Ok(pending) => {
                    let version = pending.version();
                    pending
                        .answer()
                        .await
                        .map(|answer| (answer, version))
                        .map_err(ClientError::from)
                }
                Err(error) => Err(error),
            };
            answers.push((broker, items, answer));
        }

        answers
    }

    /// Spawns a task that connects to a broker. Non-generic, to avoid a copy per API.
    fn begin_connecting(
        &self,
        broker: i32,
        tasks: &mut JoinSet<(i32, Result<Connection, ClientError>)>,
    ) {
        let cluster = self.cluster.clone();
        tasks.spawn(async move { (broker, cluster.connection(broker, Use::General).await) });
    }

    /// Groups partitions by leader. Leaderless partitions are returned separately as errors.
    async fn by_leader<T>(
        &self,
        partitions: &[TopicPartition],
    ) -> (
        BTreeMap<i32, Vec<(TopicPartition, i32)>>,
        Results<TopicPartition, T>,
    ) {
        let mut leaders: BTreeMap<i32, Vec<(TopicPartition, i32)>> = BTreeMap::new();
        let mut failed = BTreeMap::new();
        let found = self.cluster.leaders(partitions).await;
        for (partition, outcome) in partitions.iter().zip(found) {
            match outcome {
                Ok((leader, epoch)) => leaders
                    .entry(leader)
                    .or_default()
                    .push((partition.clone(), epoch)),
                Err(error) => {
                    failed.insert(partition.clone(), Err(error));
                }
            }
        }
        (leaders, failed)
    }

    /// Groups items by coordinator. Failed lookups are returned separately as errors.
    async fn group_by_coordinator<K: BatchKey, T>(
        &self,
        items: &[K],
    ) -> (BTreeMap<i32, Vec<K>>, Results<K, T>) {
        let mut coordinators: BTreeMap<i32, Vec<K>> = BTreeMap::new();
        let mut failed = BTreeMap::new();
        // All items of a call have the same kind of coordinator.
        let Some((kind, _)) = items.first().and_then(K::coordinator) else {
            return (coordinators, failed);
        };

        let keys: Vec<&str> = items
            .iter()
            .filter_map(|item| Some(item.coordinator()?.1))
            .collect();
        for (item, outcome) in items
            .iter()
            .zip(self.cluster.coordinators(kind, &keys).await)
        {
            match outcome {
                Ok(coordinator) => coordinators
                    .entry(coordinator)
                    .or_default()
                    .push(item.clone()),
                Err(error) => {
                    failed.insert(item.clone(), Err(error));
                }
            }
        }

        (coordinators, failed)
    }

    /// Sends one batched request per coordinator. `read` extracts the results from a response.
    async fn send_to_coordinators<K: BatchKey, R: Request, T>(
        &self,
        call: &'static str,
        items: impl IntoIterator<Item = K>,
        request: impl Fn(&[K]) -> R,
        read: impl Fn(i32, R::Response) -> Results<K, T>,
    ) -> Results<K, T> {
        let request = &request;
        let read = &read;
        let round = |pending: Vec<K>| async move {
            let (coordinators, mut results) = self.group_by_coordinator(&pending).await;
            let build = |connection: &Connection, items: &[K]| {
                Ok((request(items), connection.version_of::<R>()?))
            };
            for (broker, items, answer) in self.send_to_brokers(coordinators, build).await {
                results.extend(match answer {
                    Ok((response, _)) => read(broker, response),
                    Err(error) => fail_all_items(items, &error),
                });
            }
            results
        };
        self.rounds(call, items, round).await
    }

    /// Sends a request to a group's coordinator, with retries. `code` extracts the top-level error.
    async fn call_coordinator<R: Request>(
        &self,
        call: &'static str,
        group: &str,
        build: impl Fn(&Connection) -> Result<(R, i16), ClientError>,
        code: impl Fn(&R::Response, i16) -> ErrorCode,
    ) -> Result<(R::Response, i16), ClientError> {
        let mut attempts = self.cluster.attempts(call);
        loop {
            let attempt = async {
                let broker = self
                    .cluster
                    .coordinator(CoordinatorKind::Group, group)
                    .await?;
                let connection = self.cluster.connection(broker, Use::General).await?;
                let (request, version) = build(&connection)?;
                let response = connection.send_at(&request, version).await?;
                match code(&response, version) {
                    ErrorCode::None => Ok((response, version)),
                    code => Err(ClientError::from(code)),
                }
            };

            match attempt.await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    attempts.pause(error.clone()).await?;
                    self.cluster
                        .recover(&error, None, Some((CoordinatorKind::Group, group)))
                        .await;
                }
            }
        }
    }
}

/// Makes `error` retriable, so that a retry forced by the caller still backs off.
fn to_retriable(error: ClientError) -> ClientError {
    if error.recovery().is_retriable() {
        error
    } else {
        ErrorCode::RequestTimedOut.into()
    }
}

fn fail_all_items<K: Ord, T>(
    items: impl IntoIterator<Item = K>,
    error: &ClientError,
) -> Results<K, T> {
    items
        .into_iter()
        .map(|item| (item, Err(error.clone())))
        .collect()
}

/// Returns a result per item. Items fail if the whole call failed or the response omits them.
fn per_item_results<K: Ord, T>(
    items: impl IntoIterator<Item = K>,
    outcome: Result<Results<K, T>, ClientError>,
) -> Results<K, T> {
    match outcome {
        Err(error) => fail_all_items(items, &error),
        Ok(mut results) => {
            for item in items {
                results.entry(item).or_insert_with(|| {
                    Err(ApiError::new(
                        ErrorCode::UnknownServerError,
                        Some(MISSING_FROM_RESPONSE.to_owned()),
                    )
                    .into())
                });
            }
            results
        }
    }
}

const MISSING_FROM_RESPONSE: &str = "The broker's response does not include this item.";

/// Returns the milliseconds for a `timeout_ms` field, which has 32 bits.
fn wire_millis(duration: std::time::Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Returns the bits of the authorized operations; `None` if they were not requested.
fn authorized_operations(bits: i32) -> Option<i32> {
    (bits != i32::MIN).then_some(bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_can_be_awaited_on_any_thread() {
        fn is_send<T: Send>(_: T) {}
        fn check(admin: &Admin) {
            is_send(admin.list_offsets(&BTreeMap::new(), IsolationLevel::ReadCommitted));
            is_send(admin.describe_consumer_groups(&[]));
            is_send(admin.list_group_offsets("g", None, true));
            is_send(admin.describe_transactions(&[]));
            is_send(admin.describe_client_quotas(&ClientQuotaFilter::default()));
            is_send(admin.describe_configs(&[], None, false, false));
            is_send(admin.describe_topics(&[]));
            is_send(admin.list_groups(&ListGroupsFilter::default()));
        }
        let _ = check;
    }
}
