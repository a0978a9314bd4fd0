//! Sends Raft requests to peers asynchronously, so the quorum thread never blocks on the network.
//!
//! One task per voter sends Vote, BeginQuorumEpoch and EndQuorumEpoch requests. A newer request
//! replaces any undelivered request. Source: Kafka's `RequestManager`, `KafkaNetworkChannel`.

mod raft_rpc;

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client_core::nodes::{NodeConnections, NodeError, Purpose};
use ottla_client_core::outage_log::OutageLog;
use ottla_log::raft::election::{VoteAnswer, VoteAsked};
use ottla_log::raft::fetching::FetchAsked;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::{ReplicaKey, VoterEndpoint};
use ottla_server_common::tasks::spawn_on;
use ottla_wire::protocol::codec::{Message as _, Request, TaggedFields};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{UpdateRaftVoterRequest, VoteRequest};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::handle::Message;
use super::history::{self, History};
use super::messages::{Address, NoResponseReason, PeerResponse, RaftMessage, ResponseBody};

/// The first version of Vote that supports pre-votes (KIP-996).
const PRE_VOTE_VERSION: i16 = 2;

/// The settings shared by all requests to peers.
pub(super) struct PeerOptions {
    pub(super) cluster_id: String,
    pub(super) history: Arc<History>,
    pub(super) local: ReplicaKey,
    /// This node's controller endpoint.
    pub(super) endpoint: VoterEndpoint,
    /// `controller.quorum.request.timeout.ms`.
    pub(super) request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub(super) retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes`.
    pub(super) fetch_max_bytes: i32,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub(super) fetch_snapshot_max_bytes: i32,
}

/// A Vote, BeginQuorumEpoch or EndQuorumEpoch request for a voter.
#[derive(Debug, Clone)]
pub(super) enum ElectionRequest {
    Vote(VoteAsked),
    /// BeginQuorumEpoch.
    Leading {
        epoch: i32,
    },
    /// EndQuorumEpoch.
    Resigned {
        epoch: i32,
        successors: Vec<ReplicaKey>,
    },
}

#[derive(Debug, Clone)]
struct PendingRequest {
    to: ReplicaKey,
    notice: ElectionRequest,
    /// The deadline for retrying the request.
    until: Instant,
}

/// Sends requests to peers and passes their responses to the quorum thread.
struct PeerChannel {
    options: PeerOptions,
    connections: Arc<NodeConnections>,
    /// Tracks peers that accept connections but time out or reject this node.
    failing_peers: OutageLog,
    thread: Weak<Sender<Message>>,
}

pub(super) struct Peers {
    runtime: Handle,
    line: Arc<PeerChannel>,
    /// Each voter's address and latest pending election request.
    deliveries: BTreeMap<i32, (Address, watch::Sender<Option<PendingRequest>>)>,
}

impl Peers {
    pub(super) fn new(
        runtime: Handle,
        options: PeerOptions,
        connections: Arc<NodeConnections>,
        thread: Weak<Sender<Message>>,
    ) -> Peers {
        Peers {
            runtime,
            line: Arc::new(PeerChannel {
                options,
                connections,
                failing_peers: OutageLog::default(),
                thread,
            }),
            deliveries: BTreeMap::new(),
        }
    }

    /// Sends a request to a voter, and retries for `retry_timeout` while it is unreachable.
    pub(super) fn notify(
        &mut self,
        to: ReplicaKey,
        address: Address,
        notice: ElectionRequest,
        retry_timeout: Duration,
    ) {
        // Start a delivery task for a new voter or a changed address.
        let is_known = self
            .deliveries
            .get(&to.id)
            .is_some_and(|(known, _)| *known == address);
        if !is_known {
            let (sender, receiver) = watch::channel(None);
            let delivery = run_delivery_loop(Arc::clone(&self.line), address.clone(), receiver);
            spawn_on(&self.runtime, delivery);
            self.deliveries.insert(to.id, (address, sender));
        }
        if let Some((_, deliveries)) = self.deliveries.get(&to.id) {
            deliveries.send_replace(Some(PendingRequest {
                to,
                notice,
                until: Instant::now() + retry_timeout,
            }));
        }
    }

    /// Sends a Fetch request. Its response is tagged with `number`.
    pub(super) fn fetch(
        &self,
        (host, port): Address,
        number: u64,
        asked: FetchAsked,
        high_watermark: Option<i64>,
    ) {
        let channel = Arc::clone(&self.line);
        spawn_on(&self.runtime, async move {
            let request = raft_rpc::fetch_request(&channel.options, &asked, high_watermark);
            let response = channel
                .exchange(Purpose::Metadata, (&host, port), &request, |response| {
                    &response.unknown_tagged_fields
                })
                .await;
            let history_id = response
                .as_ref()
                .ok()
                .and_then(|response| history::id_in(&response.unknown_tagged_fields));
            let (leader, answer) = match response {
                Ok(response) => raft_rpc::parse_fetch_response(response)
                    .map_or((None, Err(NoResponseReason::Lost)), |(leader, answer)| {
                        (leader, Ok(answer))
                    }),
                Err(reason) => (None, Err(reason)),
            };

            channel.tell(
                leader,
                ResponseBody::Fetch {
                    number,
                    asked,
                    answer,
                    history_id,
                },
            );
        });
    }

    /// Sends a FetchSnapshot request for the chunk at `position`. Its response is tagged with
    /// `number`.
    pub(super) fn fetch_snapshot(
        &self,
        (host, port): Address,
        number: u64,
        epoch: i32,
        id: SnapshotId,
        position: u64,
    ) {
        let channel = Arc::clone(&self.line);
        spawn_on(&self.runtime, async move {
            let request = raft_rpc::fetch_snapshot_request(&channel.options, epoch, id, position);
            let response = channel
                .call(Purpose::Metadata, (&host, port), &request)
                .await;
            let read = response.and_then(raft_rpc::parse_snapshot_response);
            let (leader, part) = read.map_or((None, None), |(leader, part)| (leader, Some(part)));
            channel.tell(leader, ResponseBody::SnapshotPart { number, part });
        });
    }

    /// Sends UpdateRaftVoter with this voter's directory id, endpoint and kraft.version range.
    pub(super) fn update_voter(&self, (host, port): Address, epoch: i32) {
        let channel = Arc::clone(&self.line);
        spawn_on(&self.runtime, async move {
            let Ok(connection) = channel
                .connections
                .connection(Purpose::Votes, &host, port)
                .await
            else {
                return;
            };

            let mut error = ErrorCode::UnsupportedVersion;
            if connection.version_of::<UpdateRaftVoterRequest>().is_ok() {
                let request = raft_rpc::update_voter_request(&channel.options, epoch);
                let Some(response) = channel.call(Purpose::Votes, (&host, port), &request).await
                else {
                    return;
                };
                error = ErrorCode::from_code(response.error_code);
            }

            match error {
                // A leader of an older release cannot upgrade kraft.version, and needs no report.
                ErrorCode::None | ErrorCode::UnsupportedVersion => {
                    channel.tell(None, ResponseBody::VoterUpdate { epoch })
                }
                _ => tracing::info!(
                    error = error.name(),
                    "the leader has not accepted this voter's address and directory yet"
                ),
            }
        });
    }

    /// Asks the leader to make this node a voter.
    pub(super) fn add_voter(&self, leader: Address) {
        self.send(leader, raft_rpc::add_voter_request(&self.line.options));
    }

    pub(super) fn remove_voter(&self, leader: Address, voter: ReplicaKey) {
        self.send(
            leader,
            raft_rpc::remove_voter_request(&self.line.options, voter),
        );
    }

    /// Sends a fire-and-forget request, and logs any error.
    fn send<R: Request + Send + Sync + 'static>(&self, (host, port): Address, request: R) {
        let channel = Arc::clone(&self.line);
        spawn_on(&self.runtime, async move {
            let response = channel.call(Purpose::Votes, (&host, port), &request).await;
            let mut error = ErrorCode::None;
            if let Some(response) = response {
                response.each_error_code(&mut |code| error = ErrorCode::from_code(code));
            }
            if error.is_error() {
                tracing::info!(
                    error = error.name(),
                    api = R::KEY.name(),
                    "the leader has not accepted the voter change yet"
                );
            }
        });
    }
}

/// Sends one voter's election requests sequentially.
async fn run_delivery_loop(
    channel: Arc<PeerChannel>,
    address: Address,
    mut deliveries: watch::Receiver<Option<PendingRequest>>,
) {
    while deliveries.changed().await.is_ok() {
        loop {
            let newest = deliveries.borrow_and_update().clone();
            let Some(PendingRequest { to, notice, until }) = newest else {
                break;
            };
            let is_answered = channel.notify(to, &address, &notice).await;
            if is_answered {
                break;
            }
            if Instant::now() >= until {
                if matches!(notice, ElectionRequest::Resigned { .. }) {
                    channel.tell(None, ResponseBody::Resignation(None));
                }
                break;
            }
            sleep(channel.options.retry_backoff).await;
        }
    }
}

impl PeerChannel {
    /// Sends an election request and forwards the response. Returns false if none arrived.
    async fn notify(&self, to: ReplicaKey, address: &Address, notice: &ElectionRequest) -> bool {
        let host = address.0.as_str();
        let port = address.1;
        let answered = match notice {
            ElectionRequest::Vote(asked) => self.ask_for_vote(to, (host, port), asked).await,
            ElectionRequest::Leading { epoch } => {
                let request = raft_rpc::begin_quorum_epoch_request(&self.options, to, *epoch);
                let response = self
                    .exchange(Purpose::Votes, (host, port), &request, |response| {
                        &response.unknown_tagged_fields
                    })
                    .await;
                let answer = response.ok().and_then(raft_rpc::parse_begin_epoch_response);
                answer.map(|(leader, answer)| (leader, ResponseBody::Announcement(answer)))
            }
            ElectionRequest::Resigned { epoch, successors } => {
                let request = raft_rpc::end_quorum_epoch_request(&self.options, *epoch, successors);
                let response = self
                    .exchange(Purpose::Votes, (host, port), &request, |response| {
                        &response.unknown_tagged_fields
                    })
                    .await;
                let answer = response.ok().and_then(raft_rpc::parse_end_epoch_response);
                answer.map(|(leader, answer)| (leader, ResponseBody::Resignation(Some(answer))))
            }
        };

        let is_answered = answered.is_some();
        if let Some((leader, content)) = answered {
            self.tell(leader, content);
        }

        is_answered
    }

    /// Sends a Vote request. Returns the leader that the response names, and the answer. `None` if
    /// there is no usable response.
    async fn ask_for_vote(
        &self,
        to: ReplicaKey,
        (host, port): (&str, u16),
        asked: &VoteAsked,
    ) -> Option<(Option<(i32, Address)>, ResponseBody)> {
        let connection = self
            .connections
            .connection(Purpose::Votes, host, port)
            .await
            .ok()?;

        let answer = |(leader, answer)| {
            let VoteAsked {
                epoch, pre_vote, ..
            } = *asked;
            (
                leader,
                ResponseBody::Vote {
                    from: to.id,
                    epoch,
                    pre_vote,
                    answer,
                },
            )
        };

        // An older version cannot express a pre-vote, so answer for the peer without sending.
        if asked.pre_vote
            && connection
                .version_of::<VoteRequest>()
                .is_ok_and(|version| version < PRE_VOTE_VERSION)
        {
            let unsupported = VoteAnswer {
                error: ErrorCode::UnsupportedVersion,
                epoch: -1,
                leader_id: None,
                granted: false,
            };
            return Some(answer((None, unsupported)));
        }

        let request = raft_rpc::vote_request(&self.options, to, asked);
        let answered = connection
            .send_within(&request, self.options.request_timeout)
            .await
            .map_err(NodeError::from);

        if answered.as_ref().is_ok_and(|response| {
            self.report_other_history((host, port), &response.unknown_tagged_fields)
        }) {
            return None;
        }

        self.log_peer_failure::<VoteRequest>((host, port), &answered);
        raft_rpc::parse_vote_response(answered.ok()?).map(answer)
    }

    async fn call<R: Request>(
        &self,
        purpose: Purpose,
        address: (&str, u16),
        request: &R,
    ) -> Option<R::Response> {
        let answered = self
            .connections
            .call(purpose, address, request, self.options.request_timeout)
            .await;
        self.log_peer_failure::<R>(address, &answered);
        answered.ok()
    }

    /// Sends a request that names this node's history, and discards a response from another one.
    async fn exchange<R: Request>(
        &self,
        purpose: Purpose,
        address: (&str, u16),
        request: &R,
        tagged_fields: fn(&R::Response) -> &TaggedFields,
    ) -> Result<R::Response, NoResponseReason> {
        let answered = self
            .connections
            .call(purpose, address, request, self.options.request_timeout)
            .await;
        if answered
            .as_ref()
            .is_ok_and(|response| self.report_other_history(address, tagged_fields(response)))
        {
            return Err(NoResponseReason::Lost);
        }

        self.log_peer_failure::<R>(address, &answered);
        answered.map_err(|error| match error {
            NodeError::Unreachable(failures) if failures.is_refused() => NoResponseReason::Refused,
            _ => NoResponseReason::Lost,
        })
    }

    /// Tells the quorum thread if a response is from another history, and returns whether it is.
    fn report_other_history(&self, (host, port): (&str, u16), response: &TaggedFields) -> bool {
        let differs = self.options.history.differs_from(response);
        if differs {
            let warning = format!(
                "this node cannot work with the controller at {host}:{port}: it has another \
                 metadata history"
            );
            self.failing_peers.failed((host, port), warning);
            self.tell(None, ResponseBody::OtherHistory((host.to_owned(), port)));
        }
        differs
    }

    /// Logs why requests to a reachable peer fail. Connection failures are logged elsewhere.
    fn log_peer_failure<R: Request>(
        &self,
        (host, port): (&str, u16),
        answered: &Result<R::Response, NodeError>,
    ) {
        let mut cause = None;
        match answered {
            Err(NodeError::Unreachable(_)) => return,
            Err(NodeError::Request(error)) => cause = Some(error.to_string()),
            Ok(response) => {
                response.each_error_code(&mut |code| match ErrorCode::from_code(code) {
                    ErrorCode::InconsistentClusterId => {
                        cause = Some("it has another cluster.id".to_owned())
                    }
                    ErrorCode::ClusterAuthorizationFailed => {
                        cause = Some("the peer denies this node CLUSTER_ACTION".to_owned())
                    }
                    ErrorCode::InvalidVoterKey => {
                        cause = Some(
                            "it has another node.id or directory than the voter at that address"
                                .to_owned(),
                        )
                    }
                    _ => {}
                })
            }
        }

        match cause {
            Some(cause) => self.failing_peers.failed(
                (host, port),
                format!("this node cannot work with the controller at {host}:{port}: {cause}"),
            ),
            None => self.failing_peers.succeeded((host, port)),
        }
    }

    fn tell(&self, leader: Option<(i32, Address)>, content: ResponseBody) {
        // Drop the response if the quorum thread has already exited.
        if let Some(thread) = self.thread.upgrade() {
            let _ = thread.send(Message::Raft(RaftMessage::Answer(PeerResponse {
                leader,
                content,
            })));
        }
    }
}
