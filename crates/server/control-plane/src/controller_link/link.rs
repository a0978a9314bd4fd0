//! Sends requests to a remote active controller. Sources: `ForwardingManager`,
//! `NodeToControllerRequestThread`.
//!
//! A request is retried until its deadline after NOT_CONTROLLER, a disconnect or a leader change.
//! As in Kafka, it may thus execute twice: a client can get TOPIC_ALREADY_EXISTS for a topic that
//! its own request created.
//!
//! Invariant: a connection closes when a response is overdue, even if nobody waits for it any more.
//! All later requests would queue behind it.

use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::conn::{Connection, ConnectionOptions, RequestError};
use ottla_client_core::nodes::{NodeConnections, NodeError, Purpose};
use ottla_client_core::outage_log::OutageLog;
use ottla_controller::refusal::Refuse;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_server_common::runtimes::within;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Message, Request, VersionRange};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{DescribeQuorumRequest, describe_quorum_request};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::brief_wait::WaitCircuitBreaker;
use super::envelope;

/// The retry deadline for requests that specify no timeout. Source: `BrokerServer`.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a leader change before retrying.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// The timeout for connecting to a controller.
const SETUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The response size limit. Exceeding it closes the connection.
const MAX_RESPONSE_BYTES: usize = 100 << 20;
/// A connection without a response for this long is closed (`controller.socket.timeout.ms`).
const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to keep waiting for the old leader's response after a leader change.
const OLD_LEADER_GRACE: Duration = Duration::from_millis(500);
/// The maximum time that a response waits for its change to be published locally.
const METADATA_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader of the metadata quorum, which is the active controller, as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumLeader {
    /// The leader's node id, or -1 if unknown.
    pub id: i32,
    pub epoch: i32,
    /// The leader's first controller listener. `None` if the leader is unknown or this node, and
    /// until a leader has responded to this node's first fetch.
    pub address: Option<(String, u16)>,
}

/// Why a request to the active controller got no response.
#[derive(Debug)]
enum SendError {
    /// A retriable failure.
    Lost(String),
    Refused(ErrorCode),
}

impl From<NodeError> for SendError {
    fn from(error: NodeError) -> SendError {
        match error {
            NodeError::Request(
                RequestError::UnsupportedVersion { .. } | RequestError::Encode { .. },
            ) => SendError::Refused(ErrorCode::UnsupportedVersion),
            NodeError::Request(RequestError::Decode { .. } | RequestError::Guarded { .. }) => {
                SendError::Refused(ErrorCode::UnknownServerError)
            }
            error => SendError::Lost(error.to_string()),
        }
    }
}

fn log_lost_request(api: ApiKey, leader: i32, reason: &str) {
    tracing::debug!(
        api = api.name(),
        leader,
        reason,
        "the controller did not answer, trying again"
    );
}

/// Returns the settings of this node's connections to controllers.
pub fn connection_options(node_id: i32) -> ConnectionOptions {
    ConnectionOptions {
        client_id: format!("broker-{node_id}"),
        setup_timeout: SETUP_TIMEOUT,
        request_timeout: SOCKET_TIMEOUT,
        send_buffer: None,
        receive_buffer: None,
        max_response_bytes: MAX_RESPONSE_BYTES,
    }
}

/// The channel to the active controller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ControllerLink {
    pub(crate) node_id: i32,
    pub(crate) leader: watch::Receiver<QuorumLeader>,
    pub(crate) connections: Arc<NodeConnections>,
    /// The runtime that drives the connection for heartbeats, whichever task opens it.
    cluster_runtime: Option<Handle>,
    /// The last connection to an active controller in another process.
    last_connection: Arc<Mutex<Option<Connection>>>,
    /// A quorum epoch, and the recent failures of requests to its leader.
    outages: Arc<Mutex<(i32, OutageLog)>>,
    wait_breaker: Arc<WaitCircuitBreaker>,
    /// The offset of the last record that this node has published.
    pub(crate) published_offset: watch::Receiver<i64>,
    /// The retry deadline for requests that specify no timeout.
    pub time_limit: Duration,
    /// How long to wait for a response before retrying on a new connection.
    pub(crate) response_limit: Duration,
    /// The context of the forwarded client request, or `None` for this node's own requests.
    pub(crate) client: Option<Arc<RequestContext>>,
}

/// Tracks controller discovery across the retries of one request.
pub(crate) struct LeaderSearch {
    leader: watch::Receiver<QuorumLeader>,
    deadline: Instant,
}

impl LeaderSearch {
    /// Waits briefly for a leader change. Returns false on timeout or if the quorum has stopped.
    pub(crate) async fn wait(&mut self) -> bool {
        let left = self.deadline.saturating_duration_since(Instant::now());
        !left.is_zero()
            && !matches!(
                timeout(RETRY_BACKOFF.min(left), self.leader.changed()).await,
                Ok(Err(_))
            )
    }
}

impl ControllerLink {
    pub(crate) fn new(
        node_id: i32,
        leader: watch::Receiver<QuorumLeader>,
        connections: Arc<NodeConnections>,
        published_offset: watch::Receiver<i64>,
        cluster_runtime: Option<Handle>,
    ) -> ControllerLink {
        ControllerLink {
            node_id,
            leader,
            connections,
            cluster_runtime,
            last_connection: Arc::default(),
            outages: Arc::default(),
            wait_breaker: Arc::default(),
            published_offset,
            time_limit: DEFAULT_REQUEST_TIMEOUT,
            response_limit: SOCKET_TIMEOUT,
            client: None,
        }
    }

    /// Returns whether the request may be forwarded. Requests received on a controller listener are
    /// not, because their senders discover the active controller themselves.
    pub(crate) fn may_forward(&self) -> bool {
        self.client
            .as_ref()
            .is_none_or(|client| client.listener_kind == ListenerKind::Broker)
    }

    pub(crate) fn search(&self, time_limit: Option<Duration>) -> LeaderSearch {
        LeaderSearch {
            leader: self.leader.clone(),
            deadline: Instant::now() + time_limit.unwrap_or(self.time_limit),
        }
    }

    /// Waits a limited time for background work of the controller; see [`WaitCircuitBreaker`].
    pub(crate) async fn wait_briefly(&self, done: impl Future<Output = ()>) {
        let is_away = || {
            let leader = self.leader.borrow().id;
            leader < 0 || (leader != self.node_id && self.wait_breaker.is_unreachable())
        };
        self.wait_breaker.wait(is_away, done).await;
    }

    /// Returns the active controller's response, or `None` if this node is the active controller.
    pub(crate) async fn forward<Q: Refuse>(
        &self,
        request: &Q,
        search: &mut LeaderSearch,
    ) -> Option<Q::Response> {
        loop {
            let leader = search.leader.borrow_and_update().clone();
            if leader.id == self.node_id {
                return None;
            }
            if !self.may_forward() {
                return Some(request.refuse(ErrorCode::NotController));
            }

            if let Some((host, port)) = &leader.address {
                let answered = self
                    .send_to_leader((host, *port), request, &leader, search.deadline)
                    .await;
                self.log_send_result(&leader, (host, *port), answered.as_ref().err());
                self.wait_breaker
                    .set_unreachable(matches!(answered, Err(SendError::Lost(_))));
                match answered {
                    Ok(response) => return Some(response),
                    Err(SendError::Refused(code)) => return Some(request.refuse(code)),
                    Err(SendError::Lost(reason)) => log_lost_request(Q::KEY, leader.id, &reason),
                }
            }

            if !search.wait().await {
                return Some(request.refuse(ErrorCode::RequestTimedOut));
            }
        }
    }

    /// Logs persistent failures to use the active controller, and the recovery.
    fn log_send_result(
        &self,
        asked: &QuorumLeader,
        address: (&str, u16),
        failure: Option<&SendError>,
    ) {
        // Do not log failures that a client sees itself, or those of a replaced controller.
        if self.client.is_some() || *self.leader.borrow() != *asked {
            return;
        }
        let mut outages_of_epoch = self.outages.lock();
        if outages_of_epoch.0 != asked.epoch {
            *outages_of_epoch = (asked.epoch, OutageLog::default());
        }
        let cause = match failure {
            None => return outages_of_epoch.1.succeeded(address),
            Some(SendError::Lost(reason)) => reason.as_str(),
            Some(SendError::Refused(code)) => code.name(),
        };
        outages_of_epoch.1.failed(
            address,
            format!(
                "this node cannot work with the active controller, node {}: {cause}",
                asked.id
            ),
        );
    }

    /// Sends a request to the leader `asked`. A `NOT_CONTROLLER` error anywhere in the response
    /// counts as a lost request.
    async fn send_to_leader<Q: Request>(
        &self,
        address: (&str, u16),
        request: &Q,
        asked: &QuorumLeader,
        deadline: Instant,
    ) -> Result<Q::Response, SendError> {
        // If the caller is cancelled, keep the shared connection open until the response times out.
        let response = tokio::select! {
            biased;
            response = self.exchange(address, request) => response?,
            reason = self.wait_for_abort(asked, deadline) => return Err(reason),
        };
        let mut is_active = true;
        response.each_error_code(&mut |code| is_active &= code != ErrorCode::NotController.code());
        if is_active {
            Ok(response)
        } else {
            Err(SendError::Lost(
                "it is not the active controller".to_owned(),
            ))
        }
    }

    /// Waits for the deadline or a leader change, and returns it as an error.
    async fn wait_for_abort(&self, asked: &QuorumLeader, deadline: Instant) -> SendError {
        let mut leader = self.leader.clone();
        let replaced = async {
            if leader.wait_for(|now| now != asked).await.is_err() {
                std::future::pending::<()>().await;
            }
            sleep(OLD_LEADER_GRACE).await;
        };
        tokio::select! {
            biased;
            () = sleep_until(deadline) => SendError::Refused(ErrorCode::RequestTimedOut),
            () = replaced => SendError::Lost("the quorum leader changed".to_owned()),
        }
    }

    /// Picks a connection, so that slow requests do not delay heartbeats or internal ones.
    fn connection_purpose(&self, api: ApiKey) -> Purpose {
        match api {
            ApiKey::BrokerRegistration | ApiKey::BrokerHeartbeat => Purpose::Heartbeats,
            _ if self.client.is_none() => Purpose::Coordination(api),
            _ => Purpose::Changes,
        }
    }

    async fn connect(
        &self,
        api: ApiKey,
        (host, port): (&str, u16),
    ) -> Result<Connection, SendError> {
        let purpose = self.connection_purpose(api);
        let runtime = match (&self.cluster_runtime, purpose) {
            (Some(runtime), Purpose::Heartbeats) => runtime.clone(),
            _ => Handle::current(),
        };
        let connection = within(&runtime, self.connections.connection(purpose, host, port))
            .await
            .map_err(NodeError::from)?;
        *self.last_connection.lock() = Some(connection.clone());
        Ok(connection)
    }

    /// Sends a request and awaits the response. If it is for a client, it is wrapped in an
    /// Envelope.
    async fn exchange<Q: Request>(
        &self,
        address: (&str, u16),
        request: &Q,
    ) -> Result<Q::Response, SendError> {
        let connection = self.connect(Q::KEY, address).await?;
        let Some(client) = &self.client else {
            return Ok(connection
                .send_within(request, self.response_limit)
                .await
                .map_err(NodeError::from)?);
        };

        // Forward at the client's version. Derived requests use the highest common version.
        let version = match client.api == Q::KEY {
            true => client.api_version,
            false => connection.version_of::<Q>().map_err(NodeError::from)?,
        };
        let wrapped = envelope::wrap_request(client, request, version)
            .map_err(|_| SendError::Refused(ErrorCode::UnknownServerError))?;
        let response = connection
            .send_within(&wrapped, self.response_limit)
            .await
            .map_err(NodeError::from)?;
        envelope::decode_response::<Q>(response, version).map_err(|code| match code {
            ErrorCode::NotController => {
                SendError::Lost("it is not the active controller".to_owned())
            }
            code => SendError::Refused(code),
        })
    }

    /// Returns the remote controller's supported versions of an API, if known.
    pub(crate) fn versions_at_controller(&self, key: ApiKey) -> Option<VersionRange> {
        let connection = self.last_connection.lock();
        let connection = connection
            .as_ref()
            .filter(|_| self.leader.borrow().id != self.node_id)?;
        Some(
            connection
                .served()
                .range(key)
                .unwrap_or(VersionRange::new(0, -1)),
        )
    }

    /// Waits until this node has published all committed metadata, for read-your-writes
    /// consistency.
    pub(crate) async fn catch_up(&self) {
        if timeout(METADATA_CATCH_UP_TIMEOUT, self.read_committed())
            .await
            .is_err()
        {
            tracing::warn!(
                "this node lags behind the active controller; a client may not see its own change \
                 yet"
            );
        }
    }

    /// Fetches the controller's committed offset, and waits until it is published locally.
    pub(crate) async fn read_committed(&self) -> ErrorCode {
        let leader = self.leader.borrow().clone();
        let Some((host, port)) = &leader.address else {
            return ErrorCode::NotController;
        };

        let partition = describe_quorum_request::PartitionData {
            partition_index: 0,
            ..Default::default()
        };
        let topic = describe_quorum_request::TopicData {
            topic_name: CLUSTER_METADATA.to_owned(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = DescribeQuorumRequest {
            topics: vec![topic],
            ..Default::default()
        };

        let Ok(response) = self
            .connections
            .call(
                Purpose::Changes,
                (host, *port),
                &request,
                self.response_limit,
            )
            .await
        else {
            return ErrorCode::NetworkException;
        };

        let partition = response
            .topics
            .first()
            .and_then(|topic| topic.partitions.first());
        let Some(partition) = partition else {
            return ErrorCode::from_code(response.error_code);
        };

        let mut published = self.published_offset.clone();
        let is_published = partition.high_watermark >= 0
            && published
                .wait_for(|&offset| offset + 1 >= partition.high_watermark)
                .await
                .is_ok();

        if is_published {
            ErrorCode::from_code(partition.error_code)
        } else {
            ErrorCode::NotController
        }
    }
}
