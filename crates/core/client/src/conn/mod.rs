//! One TCP connection to a broker, with request pipelining.
//!
//! A writer task sends frames in [`Connection::start`] order; a reader task matches responses to
//! requests by correlation id. A new connection performs the TLS handshake, ApiVersions and SASL
//! authentication, as its [`Credentials`] require. Requests use the highest common version. A
//! request timeout closes the connection, because all later responses would be late too.
//!
//! Invariants:
//!
//! - Requests are sent in the order in which `start` was called, and none is sent while the broker
//!   throttles this connection.
//! - The time limit of a request holds even if its caller stops waiting for the response.
//! - When a connection closes, every pending and every later request gets the reason.
//! - No response makes the reader allocate more than a megabyte beyond the bytes that have arrived.
//!
//! Sources: `NetworkClient`, `InFlightRequests`; KIP-35, KIP-511 (ApiVersions), KIP-219
//! (throttling).

mod buffer_pool;
mod errors;
mod frames;
pub(crate) mod login;
mod tls;
mod writer;

use std::collections::HashMap;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use bytes::{Bytes, BytesMut};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::lookup_map::LookupMap;
use ottla_wire::common::random::Random;
use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::config::{ClientConfig, SETUP_TIMEOUT};
pub use super::credentials::Credentials;
pub use errors::{
    AuthenticationError, ConnectError, ConnectFailure, ConnectFailures, Disconnect, RequestError,
};
use frames::{read_frames, write_frames};
use login::Session;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{
    Chunk, DecodeError, EncodeError, Message, Reader, Request, VersionRange,
};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{Frame, encode_request};
use ottla_wire::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use writer::Writer;

use super::guard::ChangeGuard;
use super::liveness::{Liveness, OVERDUE_AFTER, next_report};
use super::metadata::Broker;

/// The first correlation id. Its bytes are CRLF CRLF, so that a line-based server such as HTTP
/// rejects the first request at once instead of waiting for a line end until a timeout.
const FIRST_CORRELATION_ID: i32 = 0x0d0a_0d0a;

/// The version of a connection's first ApiVersions request. Version 5 adds no information, and
/// would cost a second round trip with every broker before Kafka 4.4.
const NEGOTIATION_VERSION: i16 = 4;

/// The pauses after throttled logins. Brokers limit the logins per second, so shorter ones would
/// only use up the limit.
const LOGIN_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(2));

/// The name that this client sends to brokers (KIP-511).
pub(super) const SOFTWARE_NAME: &str = "ottla";

/// The settings of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    pub client_id: String,
    /// The timeout for establishing the connection, including all handshakes.
    pub setup_timeout: Duration,
    /// The time limit from sending a request to its response.
    pub request_timeout: Duration,
    /// `None` lets the operating system size the socket's buffers.
    pub send_buffer: Option<u32>,
    pub receive_buffer: Option<u32>,
    /// A longer response closes the connection.
    pub max_response_bytes: usize,
}

impl ConnectionOptions {
    pub fn new(config: &ClientConfig, client_id: &str) -> ConnectionOptions {
        // Unless configured, use the kernel's buffer sizes, which exceed Kafka's defaults.
        let buffer = |key: &str| {
            config
                .is_set(key)
                .then(|| config.int(key))
                .and_then(|size| u32::try_from(size).ok())
        };
        ConnectionOptions {
            client_id: config.client_id(client_id),
            setup_timeout: match config.is_set("socket.connection.setup.timeout.ms") {
                true => config.millis("socket.connection.setup.timeout.ms"),
                false => SETUP_TIMEOUT,
            },
            request_timeout: config.millis("request.timeout.ms"),
            send_buffer: buffer("send.buffer.bytes"),
            receive_buffer: buffer("receive.buffer.bytes"),
            max_response_bytes: 512 << 20,
        }
    }
}

/// The APIs and features that a broker announces.
#[derive(Clone, Debug, Default)]
pub struct ServedApis {
    ranges: LookupMap<i16, VersionRange>,
    /// Finalized feature levels, for example of `metadata.version`.
    pub finalized_features: HashMap<String, i16>,
    /// The finalized features epoch, which increases with each change; -1 if unknown.
    pub finalized_features_epoch: i64,
}

impl ServedApis {
    fn from_response(response: &ApiVersionsResponse) -> ServedApis {
        ServedApis {
            ranges: response
                .api_keys
                .iter()
                .map(|api| {
                    (
                        api.api_key,
                        VersionRange::new(api.min_version, api.max_version),
                    )
                })
                .collect(),
            finalized_features: response
                .finalized_features
                .iter()
                .map(|feature| (feature.name.clone(), feature.max_version_level))
                .collect(),
            finalized_features_epoch: response.finalized_features_epoch,
        }
    }

    pub fn range(&self, key: ApiKey) -> Option<VersionRange> {
        self.ranges.get(&key.code()).copied()
    }

    /// Returns the broker's supported version ranges, by API key.
    pub fn ranges(&self) -> impl Iterator<Item = (i16, VersionRange)> {
        self.ranges.iter().map(|(key, range)| (*key, *range))
    }

    pub fn serves(&self, key: ApiKey) -> bool {
        self.range(key).is_some()
    }

    /// Returns the highest version of `key` that is within `ours` and that the broker supports.
    pub fn highest_common(&self, key: ApiKey, ours: VersionRange) -> Option<i16> {
        highest_common_version(ours, self.range(key)?)
    }
}

fn highest_common_version(ours: VersionRange, theirs: VersionRange) -> Option<i16> {
    let highest = ours.max.min(theirs.max);
    (highest >= ours.min.max(theirs.min)).then_some(highest)
}

type ResponseBytes = Result<Bytes, Disconnect>;

/// A type-erased request, so that the sending code is compiled once for all APIs.
struct EncodedRequest {
    api: ApiKey,
    version: i16,
    frame: Result<Frame, EncodeError>,
}

struct OutgoingRequest {
    chunks: Vec<Bytes>,
    /// For requests without a response: notified when the operating system has taken the frame.
    written: Option<oneshot::Sender<ResponseBytes>>,
}

struct State {
    next_correlation_id: i32,
    pending: LookupMap<i32, oneshot::Sender<ResponseBytes>>,
    /// When a request was last queued or a response last arrived.
    last_used: Instant,
    answered_at: Instant,
    /// When the connection was closed because the broker did not respond.
    timed_out_at: Option<Instant>,
    responses: u64,
    /// Nothing is sent before this moment (KIP-219).
    throttled_until: Option<Instant>,
    closed: Option<Disconnect>,
}

/// The state that the handle and both tasks share.
struct Shared {
    /// The host name under which `peer` was reached.
    host: String,
    peer: SocketAddr,
    options: ConnectionOptions,
    credentials: Credentials,
    state: Mutex<State>,
    shutdown: watch::Sender<bool>,
    /// The broker, and where to report it when it is overdue. Only set for a pooled connection.
    liveness: OnceLock<(Broker, Arc<Liveness>)>,
}

impl Shared {
    /// Encodes a request with a placeholder for its correlation id. The id is only known under the
    /// lock, and encoding takes too long to do it there.
    fn encode<R: Request>(&self, request: &R, version: i16) -> EncodedRequest {
        EncodedRequest {
            api: R::KEY,
            version,
            frame: encode_request(0, Some(&self.options.client_id), request, version),
        }
    }

    /// Assigns a correlation id and registers the request. The receiver gets the response or,
    /// without `has_answer`, empty bytes once the request is written.
    fn prepare(
        &self,
        request: EncodedRequest,
        has_answer: bool,
    ) -> Result<(OutgoingRequest, oneshot::Receiver<ResponseBytes>), RequestError> {
        let EncodedRequest {
            api,
            version,
            frame,
        } = request;
        let mut chunks = frame
            .and_then(frame_chunks)
            .map_err(|error| RequestError::Encode {
                api,
                version,
                error,
            })?;

        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        if let Some(reason) = &state.closed {
            return Err(RequestError::Disconnected {
                peer: self.peer,
                reason: reason.clone(),
            });
        }

        let correlation_id = state.next_correlation_id;
        state.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        state.last_used = Instant::now();
        if let Some(first) = chunks.first_mut() {
            set_correlation_id(first, correlation_id);
        }

        let written = if has_answer {
            state.pending.insert(correlation_id, sender);
            None
        } else {
            Some(sender)
        };
        Ok((OutgoingRequest { chunks, written }, receiver))
    }

    /// Waits until the connection has ended, and returns the reason.
    async fn ended(&self) -> Disconnect {
        // Cannot fail, because `self` owns the sender.
        let _ = self.shutdown.subscribe().wait_for(|stopped| *stopped).await;
        self.state()
            .closed
            .clone()
            .unwrap_or(Disconnect::ClosedHere)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn throttled_until(&self) -> Option<Instant> {
        self.state()
            .throttled_until
            .filter(|until| *until > Instant::now())
    }

    /// Pauses sending for `duration`, without shortening an earlier throttle.
    fn throttle(&self, duration: Duration) {
        let until = Instant::now() + duration;
        let mut state = self.state();
        state.throttled_until = Some(
            state
                .throttled_until
                .map_or(until, |earlier| earlier.max(until)),
        );
    }

    /// Returns when the connection was last used; now, if a request is in flight.
    fn idle_since(&self) -> Instant {
        let state = self.state();
        if state.pending.is_empty() {
            state.last_used
        } else {
            Instant::now()
        }
    }

    /// Reports the broker as overdue, unless it is still working off earlier requests.
    fn report_if_silent(&self) {
        let silence = self.state().answered_at.elapsed();
        if silence >= OVERDUE_AFTER
            && let Some((broker, liveness)) = self.liveness.get()
        {
            liveness.report_overdue(broker);
        }
    }

    fn close_if_idle(&self, max_idle: Duration) {
        if self.idle_since().elapsed() >= max_idle {
            self.close(Disconnect::ClosedHere);
        }
    }

    /// Closes the connection. If it is already closed, keeps the original reason.
    fn close(&self, reason: Disconnect) {
        let pending = {
            let mut state = self.state();
            if state.closed.is_some() {
                return;
            }
            state.closed = Some(reason.clone());
            let is_silent = matches!(
                reason,
                Disconnect::RequestTimedOut | Disconnect::LeftCluster
            );
            state.timed_out_at = is_silent.then(Instant::now);
            std::mem::take(&mut state.pending)
        };
        for sender in pending.into_values() {
            // Ignore a send error: it only means that the caller has stopped waiting.
            let _ = sender.send(Err(reason.clone()));
        }
        self.shutdown.send_replace(true);
    }
}

struct Handle {
    shared: Arc<Shared>,
    outgoing: mpsc::UnboundedSender<OutgoingRequest>,
    served: ServedApis,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close(Disconnect::ClosedHere);
    }
}

/// A handle to a connection, which closes when the last handle is dropped.
#[derive(Clone)]
pub struct Connection {
    handle: Arc<Handle>,
    /// The time limit for all requests through this handle.
    deadline: Option<Instant>,
    /// Checked before each request that modifies the cluster.
    guard: Option<ChangeGuard>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.handle.shared.peer)
            .field("closed", &self.closed())
            .finish()
    }
}

/// A request that has been queued or sent.
#[must_use = "the response is lost unless it is awaited"]
pub struct Pending<R: Request> {
    call: PendingCall,
    request: PhantomData<fn() -> R>,
}

impl<R: Request> Drop for Pending<R> {
    fn drop(&mut self) {
        self.call.abandon();
    }
}

/// The non-generic part of [`Pending`].
struct PendingCall {
    connection: Connection,
    /// `None` after the request has ended.
    receiver: Option<oneshot::Receiver<ResponseBytes>>,
    api: ApiKey,
    version: i16,
    overdue_at: Instant,
    deadline: Instant,
    timeout: Duration,
    has_answer: bool,
}

impl PendingCall {
    /// Waits for the response and returns its body, or `None` for a request without a response.
    async fn body(&mut self) -> Result<Option<Bytes>, RequestError> {
        let peer = self.connection.handle.shared.peer;
        let Some(receiver) = &mut self.receiver else {
            return Err(RequestError::Disconnected {
                peer,
                reason: Disconnect::ClosedHere,
            });
        };

        let mut report_at = self.overdue_at;
        let outcome = loop {
            match timeout_at(report_at.min(self.deadline), &mut *receiver).await {
                Err(_) if report_at < self.deadline => {
                    self.connection.handle.shared.report_if_silent();
                    report_at = next_report(self.overdue_at);
                }
                outcome => break outcome,
            }
        };
        self.receiver = None;

        let answer = match outcome {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(self.connection.closed().unwrap_or(Disconnect::ClosedHere)),
            Err(_) => {
                self.connection
                    .handle
                    .shared
                    .close(Disconnect::RequestTimedOut);
                return Err(RequestError::TimedOut {
                    peer,
                    api: self.api,
                    timeout: self.timeout,
                });
            }
        };

        let bytes = answer.map_err(|reason| RequestError::Disconnected { peer, reason })?;
        if !self.has_answer {
            return Ok(None);
        }

        response_body(bytes, self.api, self.version)
            .map(Some)
            .map_err(|error| self.reject(error))
    }

    /// Closes the connection after a response that cannot be decoded, and returns the error.
    fn reject(&self, error: DecodeError) -> RequestError {
        self.connection.handle.shared.close(Disconnect::NotKafka);
        RequestError::Decode {
            peer: self.connection.peer(),
            api: self.api,
            error,
        }
    }

    fn maybe_throttle(&self, throttle_time_ms: i32) {
        if let Ok(millis @ 1..) = u64::try_from(throttle_time_ms)
            && self.version >= first_throttled_version(self.api)
        {
            tracing::debug!(
                peer = %self.connection.peer(),
                api = self.api.name(),
                millis,
                "throttled"
            );
            self.connection
                .handle
                .shared
                .throttle(Duration::from_millis(millis));
        }
    }

    fn abandon(&mut self) {
        if let Some(receiver) = self.receiver.take() {
            close_if_unanswered(&self.connection.handle.shared, receiver, self.deadline);
        }
    }
}

/// Enforces the timeout of an abandoned request, so that a dead connection cannot block later ones.
fn close_if_unanswered(
    shared: &Arc<Shared>,
    response: oneshot::Receiver<ResponseBytes>,
    deadline: Instant,
) {
    let shared = Arc::clone(shared);
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(async move {
            if timeout_at(deadline, response).await.is_err() {
                shared.close(Disconnect::RequestTimedOut);
            }
        })),
        // Without a runtime there is no timer to enforce the timeout.
        Err(_) => shared.close(Disconnect::ClosedHere),
    }
}

impl<R: Request> Pending<R> {
    /// Returns the version in which the request is sent.
    pub fn version(&self) -> i16 {
        self.call.version
    }

    /// Declares that the broker may hold the request for `wait`, so that it is overdue that much
    /// later.
    pub(crate) fn long_poll(mut self, wait: Duration) -> Pending<R> {
        self.call.overdue_at += wait;
        self
    }

    /// Returns the response. For a request without one, returns a default value as soon as the
    /// operating system has taken the request.
    pub async fn answer(mut self) -> Result<R::Response, RequestError> {
        let Some(body) = self.call.body().await? else {
            return Ok(R::Response::default());
        };
        match R::Response::from_bytes(body, self.call.version) {
            Ok(response) => {
                self.call.maybe_throttle(response.throttle_time_ms());
                Ok(response)
            }
            Err(error) => Err(self.call.reject(error)),
        }
    }
}

/// Returns the first version of an API at which the client has to wait for the throttle time
/// itself; in older versions the broker has already waited (KIP-219).
///
/// Source: `shouldClientThrottle` of each response.
fn first_throttled_version(api: ApiKey) -> i16 {
    match api {
        ApiKey::Fetch => 8,
        ApiKey::Metadata | ApiKey::Produce => 6,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 4,
        ApiKey::CreateTopics | ApiKey::JoinGroup | ApiKey::ListOffsets => 3,
        ApiKey::ApiVersions
        | ApiKey::DeleteTopics
        | ApiKey::DescribeConfigs
        | ApiKey::DescribeGroups
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::ListGroups
        | ApiKey::SyncGroup => 2,
        ApiKey::AddOffsetsToTxn
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AlterConfigs
        | ApiKey::AlterReplicaLogDirs
        | ApiKey::CreateAcls
        | ApiKey::CreateDelegationToken
        | ApiKey::CreatePartitions
        | ApiKey::DeleteAcls
        | ApiKey::DeleteGroups
        | ApiKey::DeleteRecords
        | ApiKey::DescribeAcls
        | ApiKey::DescribeDelegationToken
        | ApiKey::DescribeLogDirs
        | ApiKey::EndTxn
        | ApiKey::ExpireDelegationToken
        | ApiKey::InitProducerId
        | ApiKey::RenewDelegationToken
        | ApiKey::TxnOffsetCommit => 1,
        ApiKey::AlterPartitionReassignments
        | ApiKey::AlterUserScramCredentials
        | ApiKey::BrokerHeartbeat
        | ApiKey::BrokerRegistration
        | ApiKey::DescribeTopicPartitions
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::ElectLeaders
        | ApiKey::IncrementalAlterConfigs
        | ApiKey::ListPartitionReassignments
        | ApiKey::OffsetDelete
        | ApiKey::UnregisterBroker => 0,
        // In the other responses the throttle time is only informative.
        _ => i16::MAX,
    }
}

/// Decodes the body of a response whose correlation id has been read.
fn decode_response<R: Request>(bytes: Bytes, version: i16) -> Result<R::Response, DecodeError> {
    R::Response::from_bytes(response_body(bytes, R::KEY, version)?, version)
}

/// Skips the rest of the header of a response whose correlation id has been read.
fn response_body(bytes: Bytes, api: ApiKey, version: i16) -> Result<Bytes, DecodeError> {
    let mut reader = Reader::new(bytes);
    if api.response_header_version(version) >= 1 {
        reader.tagged_fields(&mut Default::default(), |_, _| Ok(false))?;
    }
    Ok(reader.into_rest())
}

impl Connection {
    /// Connects to a PLAINTEXT listener and negotiates versions.
    pub async fn connect(
        address: SocketAddr,
        options: &ConnectionOptions,
    ) -> Result<Connection, ConnectError> {
        Connection::connect_as(&Credentials::default(), "", address, options).await
    }

    /// Connects to any listener. `host` is the name that its certificate must have. A
    /// throttled login is retried within the setup timeout.
    pub async fn connect_as(
        credentials: &Credentials,
        host: &str,
        address: SocketAddr,
        options: &ConnectionOptions,
    ) -> Result<Connection, ConnectError> {
        let limit = options.setup_timeout;
        let mut last_error = ConnectError::TimedOut(limit);
        let attempts = async {
            let mut failures = 0;
            loop {
                match Connection::set_up(credentials, host, address, options).await {
                    Err(error) if error.is_throttled() => last_error = error,
                    outcome => return outcome,
                }

                let pause = LOGIN_BACKOFF.spread(failures, &mut Random::from_entropy());
                tokio::time::sleep(pause).await;
                failures += 1;
            }
        };

        let outcome = timeout(limit, attempts).await;
        outcome.unwrap_or(Err(last_error))
    }

    pub(crate) fn host(&self) -> &str {
        &self.handle.shared.host
    }

    /// Connects, runs the TLS, ApiVersions and SASL handshakes, and starts the two tasks.
    async fn set_up(
        credentials: &Credentials,
        host: &str,
        peer: SocketAddr,
        options: &ConnectionOptions,
    ) -> Result<Connection, ConnectError> {
        let stream = open(peer, options)
            .await
            .map_err(|error| ConnectError::Io(io_error_text(&error)))?;
        let (read_half, write_half) = tls::handshake(credentials, stream, host)
            .await?
            .into_split();

        let state = State {
            next_correlation_id: FIRST_CORRELATION_ID,
            pending: LookupMap::default(),
            last_used: Instant::now(),
            answered_at: Instant::now(),
            timed_out_at: None,
            responses: 0,
            throttled_until: None,
            closed: None,
        };

        let options = options.clone();
        let shutdown = watch::Sender::new(false);
        let shared = Arc::new(Shared {
            host: host.to_owned(),
            peer,
            options,
            credentials: credentials.clone(),
            state: Mutex::new(state),
            shutdown,
            liveness: OnceLock::new(),
        });

        let (outgoing, queue) = mpsc::unbounded_channel();
        tokio::spawn(read_frames(read_half, Arc::clone(&shared)));
        let mut writer = Writer {
            socket: write_half,
            shared: Arc::clone(&shared),
        };

        // If the set-up fails from here on, dropping the handle ends the reader.
        let mut handle = Handle {
            shared,
            outgoing,
            served: ServedApis::default(),
        };
        handle.served = negotiate(&mut writer).await?;

        let session = match &credentials.mechanism {
            Some(mechanism) => {
                Some(Session::begin(&mut writer, mechanism, host, &handle.served).await?)
            }
            None => None,
        };
        tokio::spawn(write_frames(writer, queue, session));
        Ok(Connection {
            handle: Arc::new(handle),
            deadline: None,
            guard: None,
        })
    }

    /// Binds the connection to a call's deadline; `None` removes it.
    pub(super) fn until(mut self, deadline: Option<Instant>) -> Connection {
        self.deadline = deadline;
        self
    }

    /// Attaches a guard that can reject requests that modify the cluster.
    pub(super) fn guarded(mut self, guard: Option<ChangeGuard>) -> Connection {
        self.guard = guard;
        self
    }

    /// Waits for the connection to close, closing it after `max_idle` of inactivity or when
    /// `broker` leaves the cluster. The future does not keep the connection open. Returns true if
    /// the peer or the network caused the end.
    pub(super) fn watch_close(
        &self,
        max_idle: Option<Duration>,
        broker: &Broker,
        liveness: &Arc<Liveness>,
    ) -> impl Future<Output = bool> + Send + use<> {
        let departure = liveness.departure(broker.id);
        let watched = (broker.clone(), Arc::clone(liveness));
        // If several brokers have one address, the connection stays with the first.
        let _ = self.handle.shared.liveness.set(watched);

        let mut stopped = self.handle.shared.shutdown.subscribe();
        let shared = Arc::downgrade(&self.handle.shared);
        async move {
            let mut departure = std::pin::pin!(departure);
            loop {
                let idle_at = match (shared.upgrade(), max_idle) {
                    (None, _) => return false,
                    (Some(shared), Some(max_idle)) => shared.idle_since().checked_add(max_idle),
                    (Some(_), None) => None,
                };
                let idle = async {
                    match idle_at {
                        Some(at) => sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };

                tokio::select! {
                    _ = stopped.wait_for(|stopped| *stopped) => {
                        return shared.upgrade().is_some_and(|shared| {
                            shared.state().closed != Some(Disconnect::ClosedHere)
                        });
                    }
                    () = &mut departure => {
                        if let Some(shared) = shared.upgrade() {
                            shared.close(Disconnect::LeftCluster);
                        }
                        return true;
                    }
                    () = idle => {
                        if let (Some(shared), Some(max_idle)) = (shared.upgrade(), max_idle) {
                            shared.close_if_idle(max_idle);
                        }
                    }
                }
            }
        }
    }

    /// Returns the broker's address.
    pub fn peer(&self) -> SocketAddr {
        self.handle.shared.peer
    }

    /// Returns the APIs and features that the broker announced.
    pub fn served(&self) -> &ServedApis {
        &self.handle.served
    }

    /// Returns why the connection ended, if it has.
    pub fn closed(&self) -> Option<Disconnect> {
        self.handle.shared.state().closed.clone()
    }

    pub fn is_closed(&self) -> bool {
        self.handle.shared.state().closed.is_some()
    }

    /// Returns when the connection was closed because the broker did not respond, if it was.
    pub(super) fn timed_out_at(&self) -> Option<Instant> {
        self.handle.shared.state().timed_out_at
    }

    pub(super) fn has_answered_since(&self, moment: Instant) -> bool {
        self.handle.shared.state().answered_at > moment
    }

    /// Returns when the broker's throttling ends; queued requests wait until then.
    pub fn throttled_until(&self) -> Option<Instant> {
        self.handle.shared.throttled_until()
    }

    /// Returns the number of requests that have no response yet.
    pub fn in_flight(&self) -> usize {
        self.handle.shared.state().pending.len()
    }

    /// Closes the connection and fails all pending requests.
    pub fn close(&self) {
        self.handle.shared.close(Disconnect::ClosedHere);
    }

    /// Returns the version in which a request would be sent.
    pub fn version_of<R: Request>(&self) -> Result<i16, RequestError> {
        self.version_up_to::<R>(i16::MAX)
    }

    /// Like [`Connection::version_of`], but capped at `max`. A `max` above
    /// [`ApiKey::default_versions`] opts in to that version.
    pub fn version_up_to<R: Request>(&self, max: i16) -> Result<i16, RequestError> {
        self.common_version(R::KEY, max)
    }

    fn common_version(&self, api: ApiKey, max: i16) -> Result<i16, RequestError> {
        let mut ours = api.default_versions();
        if max <= api.versions().max {
            ours.max = max;
        }
        let theirs = self.handle.served.range(api);
        let common = theirs.and_then(|theirs| highest_common_version(ours, theirs));
        common.ok_or_else(|| RequestError::UnsupportedVersion {
            peer: self.peer(),
            api,
            ours,
            theirs,
        })
    }

    /// Sends a request in the highest common version, and waits up to `request.timeout.ms`.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, RequestError> {
        self.start(request)?.answer().await
    }

    /// As [`Connection::send`], in a version that the caller chose.
    pub async fn send_at<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, RequestError> {
        self.start_at(
            request,
            version,
            self.handle.shared.options.request_timeout,
            true,
        )?
        .answer()
        .await
    }

    /// Like [`Connection::send`], but with a custom timeout, for long-polling requests.
    pub async fn send_within<R: Request>(
        &self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, RequestError> {
        self.start_at(request, self.version_of::<R>()?, limit, true)?
            .answer()
            .await
    }

    /// Queues a request. Requests are sent in the order of these calls.
    pub fn start<R: Request>(&self, request: &R) -> Result<Pending<R>, RequestError> {
        self.start_at(
            request,
            self.version_of::<R>()?,
            self.handle.shared.options.request_timeout,
            true,
        )
    }

    /// Queues a request in a version that the caller chose: the result of
    /// [`Connection::version_of`] or a lower one. `has_answer` is false for a Produce request with
    /// `acks=0`, to which the broker does not respond.
    pub fn start_at<R: Request>(
        &self,
        request: &R,
        version: i16,
        limit: Duration,
        has_answer: bool,
    ) -> Result<Pending<R>, RequestError> {
        if let Some(guard) = &self.guard
            && let Err(reason) = guard.check(request, version)
        {
            return Err(RequestError::Guarded {
                api: R::KEY,
                reason,
            });
        }
        let call = self.queue(
            self.handle.shared.encode(request, version),
            limit,
            has_answer,
        )?;
        Ok(Pending {
            call,
            request: PhantomData,
        })
    }

    fn queue(
        &self,
        request: EncodedRequest,
        limit: Duration,
        has_answer: bool,
    ) -> Result<PendingCall, RequestError> {
        let api = request.api;
        let version = request.version;
        let (outgoing, receiver) = self.handle.shared.prepare(request, has_answer)?;
        // Ignore a send error: the connection has closed, which already fails the request.
        let _ = self.handle.outgoing.send(outgoing);
        // The request timeout starts after any throttling ends. The call's deadline still applies.
        let sent_at = self.throttled_until().unwrap_or_else(Instant::now);
        let request_deadline = sent_at + limit;
        let deadline = self.deadline.map_or(request_deadline, |call_deadline| {
            call_deadline.min(request_deadline)
        });
        Ok(PendingCall {
            connection: self.clone(),
            receiver: Some(receiver),
            api,
            version,
            overdue_at: sent_at + OVERDUE_AFTER,
            deadline,
            timeout: limit.min(deadline.saturating_duration_since(Instant::now())),
            has_answer,
        })
    }
}

/// Returns a frame's chunks. All are in memory, because a client sends no file regions.
fn frame_chunks(frame: Frame) -> Result<Vec<Bytes>, EncodeError> {
    let pieces = frame.chunks.into_iter().map(|chunk| match chunk {
        Chunk::Bytes(bytes) => Ok(bytes),
        Chunk::File(slice) => Err(EncodeError::TooLong(slice.len)),
    });
    pieces.collect()
}

/// Writes the correlation id into an encoded request. It follows the length (4 bytes), the API key
/// and the version (2 each).
fn set_correlation_id(frame: &mut Bytes, id: i32) {
    let mut bytes = std::mem::take(frame)
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    if let Some(place) = bytes.get_mut(8..12) {
        place.copy_from_slice(&id.to_be_bytes());
    }
    *frame = bytes.freeze();
}

async fn open(address: SocketAddr, options: &ConnectionOptions) -> io::Result<TcpStream> {
    let socket = ottla_sys::sockets::socket_for(address)?;
    if let Some(size) = options.send_buffer {
        socket.set_send_buffer_size(size)?;
    }
    if let Some(size) = options.receive_buffer {
        socket.set_recv_buffer_size(size)?;
    }
    socket.set_keepalive(true)?;
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns the text of an I/O error without the operating system's error number.
pub(super) fn io_error_text(error: &io::Error) -> String {
    let known = errors::SOCKET_ERRORS
        .iter()
        .find(|(kind, _)| *kind == error.kind());
    if let Some((_, text)) = known {
        return (*text).to_owned();
    }

    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// Builds an ApiVersions request with this client's software name and version.
pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: SOFTWARE_NAME.to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    }
}

/// Asks the broker which APIs it serves. A broker that does not know the version of the ApiVersions
/// request responds with an error in version 0, which since Kafka 2.4 contains the versions that it
/// supports.
async fn negotiate(writer: &mut Writer) -> Result<ServedApis, ConnectError> {
    let request = api_versions_request();
    let mut version = NEGOTIATION_VERSION;
    loop {
        let bytes = writer.call(&request, version).await?;
        let code = Reader::new(bytes.clone())
            .i16()
            .map_err(ConnectError::Malformed)?;
        let unsupported = ErrorCode::from_code(code) == ErrorCode::UnsupportedVersion;
        let read_as = if unsupported { 0 } else { version };
        let response = decode_response::<ApiVersionsRequest>(bytes, read_as)
            .map_err(ConnectError::Malformed)?;
        let served = ServedApis::from_response(&response);

        match ErrorCode::from_code(code) {
            ErrorCode::None => return Ok(served),
            ErrorCode::UnsupportedVersion if version > 0 => {
                let common =
                    served.highest_common(ApiKey::ApiVersions, ApiVersionsRequest::VERSIONS);
                version = common.filter(|common| *common < version).unwrap_or(0);
            }
            code => return Err(ConnectError::Refused(code)),
        }
    }
}
