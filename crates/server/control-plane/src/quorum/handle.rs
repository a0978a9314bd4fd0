//! The handle for submitting requests to the controller.
//!
//! If another node is the active controller, `controller_link/` sends a client's request there in
//! an Envelope. Otherwise the request goes to the quorum thread as an `Operation`, and `active.rs`
//! passes it to `Controller::execute`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::description::QuorumDescription;
use super::history::History;
use super::messages::RaftMessage;
use super::metrics_recorder::{MetricsRecorder, QuorumMetrics};
use super::snapshot_files::SnapshotFiles;
use crate::controller_link::link::ControllerLink;
pub use crate::controller_link::link::QuorumLeader;
#[cfg(test)]
use crate::controller_link::link::connection_options;
use ottla_server_common::request_context::RequestContext;

use crate::controller_link::heartbeat_trigger;
#[cfg(test)]
use ottla_client_core::nodes::NodeConnections;
use ottla_client_core::nodes::Purpose;
use ottla_controller::PartitionChangeQuota;
use ottla_controller::balancer::{BalancerOutcome, BalancerStep};
use ottla_controller::operation::{
    AlterClientQuotasOperation, EndedBroker, Operation, OperationResponse,
};
use ottla_controller::refusal::Refuse;
use ottla_controller::tokens::TokenSweep;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Message as _, Request, VersionRange};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

/// The heartbeat interval during a controlled shutdown.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a request on a controller listener waits for its change to be published.
const PUBLICATION_TIMEOUT: Duration = Duration::from_secs(1);

/// An operation queued for the controller.
pub(super) struct SubmittedOperation {
    pub(super) operation: Operation,
    /// The principal and address of the client, for the log. `None` for this node's own requests.
    pub(super) requester: Option<String>,
    /// The quota of the client that sent the request, or `None` if it has no quota.
    pub(super) quota: Option<PartitionChangeQuota>,
    /// The monotonic time (ms) after which the operation is rejected instead of started.
    pub(super) deadline_ms: Option<u64>,
    /// Whether the response waits until the operation's records are also published on this node.
    pub(super) awaits_publication: bool,
    /// Receives the response when the operation's records are committed.
    pub(super) reply: oneshot::Sender<Result<OperationResponse, ErrorCode>>,
}

/// A message to the quorum's thread.
pub(super) enum Message {
    Operation(SubmittedOperation),
    Describe(oneshot::Sender<QuorumDescription>),
    Raft(RaftMessage),
    /// Another process runs as this controller, so this one must stop.
    SecondProcess,
    /// Closes the log and ends the thread.
    Close(oneshot::Sender<()>),
}

/// Sends requests to the active controller, in this process or in another. A handle is cheap to
/// clone. Every method returns when its changes have been committed, which means synced to the
/// disks of a majority of the voters. Changes that clients ask for are then also published on this
/// node, so that the next request sees them. If the controller refuses a request, because the node
/// stops or the request has waited for too long, the method returns an ordinary response with an
/// error code.
#[derive(Clone)]
pub struct ControllerHandle {
    /// The quorum thread exits when the last handle is dropped, so its own tasks must not own one.
    pub(super) sender: Arc<mpsc::Sender<Message>>,
    pub(super) snapshots: SnapshotFiles,
    /// The finalized kraft.version, which is not part of the metadata image.
    pub(super) kraft_version: Arc<AtomicI16>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) broker_epoch: Arc<AtomicI64>,
    pub(super) link: ControllerLink,
    pub(super) failure: watch::Receiver<Option<String>>,
    pub(super) refused_leaders: Arc<AtomicU64>,
    pub(super) awaits_voters: Arc<AtomicBool>,
    /// Owned by the quorum thread, so that a handle does not keep the log's files open.
    pub(super) history: Weak<History>,
    pub(super) measuring: Arc<MetricsRecorder>,
}

impl std::fmt::Debug for ControllerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerHandle").finish_non_exhaustive()
    }
}

struct RoutedResponse<R> {
    response: R,
    /// Whether the active controller is another node.
    is_remote: bool,
}

impl ControllerHandle {
    /// Returns a handle that forwards requests with the principal and address of `ctx`'s client.
    pub fn on_behalf_of(&self, ctx: &RequestContext) -> ControllerHandle {
        let mut handle = self.clone();
        handle.link.client = Some(Arc::new(ctx.clone()));
        handle
    }

    /// Returns a handle that fails after `time_limit` and reconnects after `response_limit`.
    pub(crate) fn with_timeouts(
        &self,
        time_limit: Duration,
        response_limit: Duration,
    ) -> ControllerHandle {
        let mut handle = self.clone();
        handle.link.time_limit = time_limit;
        handle.link.response_limit = response_limit;
        handle
    }

    /// Executes `operation` on the local controller. Fails with NOT_CONTROLLER if it is inactive.
    async fn submit(
        &self,
        operation: Operation,
        quota: Option<PartitionChangeQuota>,
    ) -> Result<OperationResponse, ErrorCode> {
        let (reply, response) = oneshot::channel();
        let deadline_ms = operation
            .timeout_ms()
            .map(|timeout_ms| self.clock.monotonic_ms().saturating_add(timeout_ms));

        // Publishers can block on the local broker's disks. Skip that wait for other nodes, and for
        // the changes that route around a hung broker.
        let is_urgent = matches!(
            operation,
            Operation::AlterPartition(_)
                | Operation::AllocateProducerIds(_)
                | Operation::EndSession(_)
        );
        let awaits_publication = self.link.may_forward() && !is_urgent;
        let requester = self.link.client.as_ref().map(|client| {
            let principal = client.principal.to_string();
            let address = client.client_address.ip();
            format!("{principal:.300} from {}", address.to_canonical())
        });

        let submitted = SubmittedOperation {
            operation,
            requester,
            quota,
            deadline_ms,
            awaits_publication,
            reply,
        };

        self.sender
            .send(Message::Operation(submitted))
            .map_err(|_| ErrorCode::BrokerNotAvailable)?;
        response.await.unwrap_or(Err(ErrorCode::BrokerNotAvailable))
    }

    /// Sends `request` to the active controller and waits for the response. The controller in this
    /// process receives it as `operation(request)`.
    async fn send_to_controller<Q>(
        &self,
        request: Q,
        quota: Option<PartitionChangeQuota>,
        operation: impl Fn(Q) -> Operation,
    ) -> RoutedResponse<Q::Response>
    where
        Q: Refuse,
        Q::Response: TryFrom<OperationResponse>,
    {
        let quota = quota.map(|quota| Arc::new(Mutex::new(quota)));
        let first = operation(request.clone());
        let mut search = self
            .link
            .search(first.timeout_ms().map(Duration::from_millis));
        let mut next = Some(first);

        loop {
            if let Some(response) = self.link.forward(&request, &mut search).await {
                return RoutedResponse {
                    response,
                    is_remote: true,
                };
            }

            let operation = next.take().unwrap_or_else(|| operation(request.clone()));
            let response = self
                .submit(operation, quota.as_ref().map(share_quota))
                .await;

            // This node has become the leader but is not active yet, or it has lost the leadership.
            let is_inactive = response == Err(ErrorCode::NotController);
            if !is_inactive || !self.link.may_forward() || !search.wait().await {
                return RoutedResponse {
                    response: response_or_refusal(response, &request),
                    is_remote: false,
                };
            }
        }
    }

    /// Sends an internal request that originates from this node.
    async fn request<Q>(&self, request: Q) -> Q::Response
    where
        Q: Refuse + Into<Operation>,
        Q::Response: TryFrom<OperationResponse>,
    {
        self.send_to_controller(request, None, Into::into)
            .await
            .response
    }

    /// Sends a request that changes the metadata for a client. When the function returns, the
    /// change is published on this node, so that the client's next request sees it.
    pub async fn change<Q>(
        &self,
        request: Q,
        quota: Option<PartitionChangeQuota>,
        operation: impl Fn(Q) -> Operation,
    ) -> Q::Response
    where
        Q: Refuse,
        Q::Response: TryFrom<OperationResponse>,
    {
        let RoutedResponse {
            response,
            is_remote,
        } = self.send_to_controller(request, quota, operation).await;
        let mut has_succeeded = false;
        response.each_error_code(&mut |code| has_succeeded |= code == ErrorCode::None.code());
        // With `may_forward`, `submit` has already waited until a local change was published.
        match (has_succeeded, is_remote, self.link.may_forward()) {
            (true, true, true) => self.link.catch_up().await,
            (true, false, false) => {
                drop(tokio::time::timeout(PUBLICATION_TIMEOUT, self.wait_until_published()).await)
            }
            _ => {}
        }
        response
    }

    /// Waits until this node has published all currently committed metadata. Returns false if the
    /// committed offset cannot be determined.
    pub async fn wait_until_caught_up(&self) -> bool {
        let confirmed = async {
            let is_leader = self.leader().borrow().id == self.node_id();
            let answer = if is_leader {
                None
            } else {
                Some(self.link.read_committed().await)
            };
            // Without Describe permission on the cluster, fall back to the last fetched high
            // watermark.
            if matches!(answer, None | Some(ErrorCode::ClusterAuthorizationFailed)) {
                self.wait_until_published().await;
                return self.is_caught_up();
            }
            answer == Some(ErrorCode::None)
        };
        tokio::time::timeout(Duration::from_secs(10), confirmed)
            .await
            .unwrap_or(false)
    }

    /// Waits until this node has published up to its local high watermark.
    async fn wait_until_published(&self) {
        let Some(quorum) = self.describe_quorum().await else {
            return;
        };
        let _ = self
            .link
            .published_offset
            .clone()
            .wait_for(|&offset| offset + 1 >= quorum.high_watermark)
            .await;
    }

    /// Forwards `request` to the active controller. Returns `None` if that is this node.
    pub async fn forward<Q: Refuse>(&self, request: &Q) -> Option<Q::Response> {
        self.link
            .forward(request, &mut self.link.search(None))
            .await
    }

    /// Waits briefly for background controller work; see [`ControllerLink::wait_briefly`].
    pub async fn wait_briefly(&self, done: impl Future<Output = ()>) {
        self.link.wait_briefly(done).await;
    }

    /// Returns the remote active controller's supported versions of an API, if known.
    pub fn versions_at_controller(&self, key: ApiKey) -> Option<VersionRange> {
        self.link.versions_at_controller(key)
    }

    /// Creates topics. The controller refuses duplicate names and the metadata topic; the caller
    /// has checked that the client may create the topics. As in Kafka, the response lists
    /// duplicates and refused topics after the others.
    pub async fn create_topics(
        &self,
        request: CreateTopicsRequest,
        quota: Option<PartitionChangeQuota>,
    ) -> CreateTopicsResponse {
        self.change(request, quota, Into::into).await
    }

    /// Deletes topics by name, by ID or by both. The caller has checked `delete.topic.enable`.
    pub async fn delete_topics(
        &self,
        request: DeleteTopicsRequest,
        quota: Option<PartitionChangeQuota>,
    ) -> DeleteTopicsResponse {
        self.change(request, quota, Into::into).await
    }

    pub async fn create_partitions(
        &self,
        request: CreatePartitionsRequest,
        quota: Option<PartitionChangeQuota>,
    ) -> CreatePartitionsResponse {
        self.change(request, quota, Into::into).await
    }

    /// Alters topic, broker, group and client metrics configs. The caller handles broker loggers.
    pub async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        self.change(request, None, Into::into).await
    }

    /// Incrementally alters configs. The caller handles broker loggers.
    pub async fn incremental_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn create_acls(&self, request: CreateAclsRequest) -> CreateAclsResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn delete_acls(&self, request: DeleteAclsRequest) -> DeleteAclsResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn elect_leaders(&self, request: ElectLeadersRequest) -> ElectLeadersResponse {
        self.change(request, None, Into::into).await
    }

    /// Changes client quotas. For `unresolvable`, see [`AlterClientQuotasOperation`].
    pub async fn alter_client_quotas(
        &self,
        request: AlterClientQuotasRequest,
        unresolvable: BTreeSet<String>,
    ) -> AlterClientQuotasResponse {
        let operation = |request| {
            AlterClientQuotasOperation {
                request,
                unresolvable: unresolvable.clone(),
            }
            .into()
        };
        self.change(request, None, operation).await
    }

    pub async fn alter_user_scram_credentials(
        &self,
        request: AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn alter_partition_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn update_features(&self, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
        self.change(request, None, Into::into).await
    }

    pub async fn unregister_broker(
        &self,
        request: UnregisterBrokerRequest,
    ) -> UnregisterBrokerResponse {
        self.change(request, None, Into::into).await
    }

    /// Returns the next block of producer IDs for the broker that the request names.
    pub async fn allocate_producer_ids(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> AllocateProducerIdsResponse {
        self.request(request).await
    }

    /// Sends a partition leader's ISR change request.
    pub async fn alter_partition(&self, request: AlterPartitionRequest) -> AlterPartitionResponse {
        self.request(request).await
    }

    pub async fn assign_replicas_to_directories(
        &self,
        request: AssignReplicasToDirsRequest,
    ) -> AssignReplicasToDirsResponse {
        self.request(request).await
    }

    /// Reports the directories of this broker's replicas, as `(topic, partition, directory)`.
    pub async fn assign_directories(
        &self,
        replicas: &[(Uuid, i32, Uuid)],
    ) -> AssignReplicasToDirsResponse {
        let request = heartbeat_trigger::directories_request(
            (self.link.node_id, self.broker_epoch()),
            replicas,
        );
        self.assign_replicas_to_directories(request).await
    }

    pub async fn register_controller(
        &self,
        request: ControllerRegistrationRequest,
    ) -> ControllerRegistrationResponse {
        self.request(request).await
    }

    pub async fn register_broker(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        self.request(request).await
    }

    pub async fn heartbeat(&self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        self.request(request).await
    }

    /// Notifies the local controller that a broker process has exited.
    pub async fn end_session(&self, ended: EndedBroker) -> ErrorCode {
        let response = self.submit(ended.into(), None).await;
        response
            .and_then(|response| {
                response
                    .try_into()
                    .map_err(|_| ErrorCode::UnknownServerError)
            })
            .unwrap_or_else(|code| code)
    }

    /// Applies a balancer step locally. Never forwarded: each controller has its own balancer.
    pub async fn balance(&self, step: BalancerStep) -> Result<BalancerOutcome, ErrorCode> {
        self.submit(step.into(), None)
            .await?
            .try_into()
            .map_err(|_| ErrorCode::UnknownServerError)
    }

    /// Sends a long-poll request to a controller over a dedicated connection.
    pub async fn poll<Q: Request>(
        &self,
        (host, port): &(String, u16),
        request: &Q,
    ) -> Option<Q::Response> {
        let purpose = Purpose::Coordination(ApiKey::DescribeLogDirs);
        self.link
            .connections
            .call(purpose, (host, *port), request, self.link.response_limit)
            .await
            .ok()
    }

    /// Removes a batch of expired tokens if the local controller is active. Returns the count.
    pub async fn sweep_tokens(&self) -> usize {
        let response = self
            .submit(
                TokenSweep {
                    now_ms: self.clock.now_ms(),
                }
                .into(),
                None,
            )
            .await;
        response.map_or(0, |response| response.try_into().unwrap_or(0))
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.link.node_id
    }

    /// Returns the local broker's epoch (its registration offset), or -1 before it registers.
    pub fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::SeqCst)
    }

    pub(crate) fn set_broker_epoch(&self, broker_epoch: i64) {
        self.broker_epoch.store(broker_epoch, Ordering::SeqCst);
    }

    /// Builds a heartbeat that reports only the local broker's metadata offset.
    pub(crate) fn heartbeat_request(&self) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: self.link.node_id,
            broker_epoch: self.broker_epoch(),
            current_metadata_offset: *self.link.published_offset.borrow(),
            ..Default::default()
        }
    }

    /// Reports log directories that can no longer be used. Their replicas stop leading partitions.
    pub async fn report_offline_directories(
        &self,
        directories: Vec<Uuid>,
    ) -> BrokerHeartbeatResponse {
        self.heartbeat(BrokerHeartbeatRequest {
            offline_log_dirs: directories,
            ..self.heartbeat_request()
        })
        .await
    }

    /// Moves leadership away from this broker and fences it. On return, all active brokers have
    /// seen the change, so the logs can be closed.
    pub async fn controlled_shutdown(&self) -> Result<(), ErrorCode> {
        let mut pause = Duration::ZERO;
        loop {
            let request = BrokerHeartbeatRequest {
                want_shut_down: true,
                ..self.heartbeat_request()
            };
            let response = self.heartbeat(request).await;
            ErrorCode::from_code(response.error_code).into_result()?;
            if response.should_shut_down {
                return Ok(());
            }
            // A single-broker cluster completes the shutdown on the second heartbeat.
            tokio::time::sleep(pause).await;
            pause = SHUTDOWN_POLL_INTERVAL;
        }
    }

    /// Returns a channel with the current leader of the metadata quorum.
    pub fn leader(&self) -> watch::Receiver<QuorumLeader> {
        self.link.leader.clone()
    }

    /// Returns whether the controller has failed and cannot continue.
    pub fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Returns whether this node is empty and waits to hear from the other voters.
    pub(crate) fn awaits_voters(&self) -> bool {
        self.awaits_voters.load(Ordering::Relaxed)
    }

    /// Returns how many quorum leaders this node has rejected for lacking committed metadata.
    pub fn refused_leaders(&self) -> u64 {
        self.refused_leaders.load(Ordering::Relaxed)
    }

    pub fn measures(&self) -> QuorumMetrics {
        self.measuring.read()
    }

    /// Returns whether this node leads a majority or recently reached the high watermark.
    pub fn is_caught_up(&self) -> bool {
        self.measuring.is_caught_up(self.clock.monotonic_ms())
    }

    /// Waits for a fatal controller error, such as a disk failure or an unknown record, and returns
    /// its message. The node must then stop. Never returns after a normal close.
    pub async fn failed(&self) -> String {
        let mut failure = self.failure.clone();
        let reason = failure
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Returns the state of the quorum, or `None` if the controller has stopped.
    pub async fn describe_quorum(&self) -> Option<QuorumDescription> {
        let (reply, answer) = oneshot::channel();
        self.sender.send(Message::Describe(reply)).ok()?;
        answer.await.ok()
    }

    /// Makes this controller fail and refuse to start again, because another process has its id.
    pub fn fail_as_second_process(&self) {
        let _ = self.sender.send(Message::SecondProcess);
    }

    /// Closes the metadata log and waits for the quorum thread. Later operations are rejected.
    pub async fn close(&self) {
        let (reply, closed) = oneshot::channel();
        if self.sender.send(Message::Close(reply)).is_ok() {
            let _ = closed.await;
        }
    }
}

#[cfg(test)]
impl ControllerHandle {
    pub(crate) fn with_remote_controller(
        node_id: i32,
        leader: watch::Receiver<QuorumLeader>,
        published_offset: watch::Receiver<i64>,
    ) -> ControllerHandle {
        let connections = Arc::new(NodeConnections::new(connection_options(node_id)));
        ControllerHandle {
            sender: Arc::new(mpsc::channel().0),
            snapshots: SnapshotFiles::new(Default::default()),
            kraft_version: Arc::default(),
            clock: ottla_wire::common::clock::SystemClock::shared(),
            broker_epoch: Arc::new(AtomicI64::new(-1)),
            link: ControllerLink::new(node_id, leader, connections, published_offset, None),
            failure: watch::channel(None).1,
            refused_leaders: Arc::default(),
            awaits_voters: Arc::default(),
            history: Weak::new(),
            measuring: Arc::default(),
        }
    }
}

/// Returns a shared handle to the quota, so that retries can reuse it.
fn share_quota(quota: &Arc<Mutex<PartitionChangeQuota>>) -> PartitionChangeQuota {
    let quota = Arc::clone(quota);
    Box::new(move |partitions| {
        let mut quota = quota.lock();
        (*quota)(partitions)
    })
}

/// Converts an operation's result into a response to `request`, or an error response.
fn response_or_refusal<Q: Refuse>(
    response: Result<OperationResponse, ErrorCode>,
    request: &Q,
) -> Q::Response
where
    Q::Response: TryFrom<OperationResponse>,
{
    // The conversion cannot fail, because each operation has a matching response type.
    let response = response.and_then(|response| {
        response
            .try_into()
            .map_err(|_| ErrorCode::UnknownServerError)
    });
    response.unwrap_or_else(|code| request.refuse(code))
}
