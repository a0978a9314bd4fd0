//! The thread that owns the metadata log, the Raft engine and, on the leader, the controller.
//!
//! "Committed" has the same meaning as in Raft: a majority of the voters has synced the record to
//! disk. If this node is the only voter, a record is committed when this node's fsync has returned.
//!
//! Invariant: a response is sent after its records and those of every earlier operation are
//! committed. Invariant: operations that wait at the same time share one fsync. Invariant: only an
//! append may fail because the disk is full. Its operation is then refused with
//! KAFKA_STORAGE_ERROR, and nothing has changed. After any other disk error the content of the disk
//! is unknown, so the node stops. Invariant: the thread waits for its own disk and for nothing
//! else, or the other voters would think that it is dead.

mod activation;
mod answering;
mod bootstrap;
mod following;
mod refusing;
mod search;
mod second_process;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_controller::operation::{Operation, OperationResponse};
use ottla_controller::unlimited;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::raft::control::control_batch;
use ottla_log::raft::election::VoteAsked;
use ottla_log::raft::engine::{Command, Engine, Event, LogEnd};
use ottla_log::raft::log::{RaftLog, RaftLogError};
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::raft::reconfiguration::VoterChangeRefusal;
use ottla_log::raft::snapshot::SnapshotPolicy;
use ottla_log::raft::state::EpochState;
use ottla_log::raft::voters::{ReplicaKey, VoterEndpoint, VoterSet};
use ottla_log::storage::fs;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::histogram::Histogram;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;
use tokio::sync::{oneshot, watch};

use self::answering::WaitingFetch;
use self::bootstrap::BootstrapWait;
use self::following::FetchState;
use super::active::{CommittedWork, ControllerParameters, ControllerState};
use super::committed_offset::CommittedOffset;
use super::description::QuorumDescription;
use super::event_log::QuorumEventLog;
use super::feed::{CommitNotification, MetadataFeed, WaitingResponse};
use super::handle::{Message, QuorumLeader};
use super::history::History;
use super::messages::{Address, RaftMessage};
use super::metadata_log::MetadataLog;
use super::metrics_recorder::MetricsRecorder;
use super::peers::{ElectionRequest, Peers};
use super::recovery::RecoveredMetadata;
use super::snapshot_files::SnapshotFiles;
use super::stored_state::QUORUM_STATE;
use super::{BrokerOptions, QuorumError, cleaning, sole_node};

/// The maximum number of operations that share one fsync.
const MAX_OPERATIONS_PER_COMMIT: usize = 256;
/// How often old snapshots are deleted.
const CLEANING_INTERVAL_MS: u64 = 60_000;
/// The timeout for each step of a leader's shutdown: replication, then EndQuorumEpoch.
const RESIGNATION_TIMEOUT_MS: u64 = 1000;

/// The destination for committed records. During startup they are published inline, so that the
/// node waits for them. Afterwards they are sent to the publisher thread.
enum FeedHandle {
    Starting(Box<MetadataFeed>),
    Running {
        sender: Sender<CommitNotification>,
        thread: JoinHandle<()>,
    },
    Closed,
}

struct ShutdownState {
    reply: oneshot::Sender<()>,
    /// The number of outstanding EndQuorumEpoch responses. `None` before resigning.
    unanswered: Option<usize>,
    deadline_ms: u64,
}

pub(super) struct QuorumThread {
    pub(super) node_id: i32,
    pub(super) clock: Arc<dyn Clock>,
    random: Random,
    engine: Engine,
    log: MetadataLog,
    committed_offset: CommittedOffset,
    pub(super) history: Arc<History>,
    feed: FeedHandle,
    pub(super) published_offset: watch::Receiver<i64>,
    snapshots: SnapshotFiles,
    policy: SnapshotPolicy,
    /// The directory of the log.
    dir: PathBuf,
    pub(super) leader: watch::Sender<QuorumLeader>,
    pub(super) kraft_version: Arc<AtomicI16>,
    pub(super) failure: watch::Sender<Option<String>>,
    /// The number of leaders that this node rejected for lacking committed records.
    pub(super) refused_leaders: Arc<AtomicU64>,
    pub(super) measuring: Arc<MetricsRecorder>,

    event_log: QuorumEventLog,
    controlling: ControllerState,
    controller: ControllerParameters,
    pub(super) broker_epoch: Arc<AtomicI64>,

    /// The peer connections. `None` outside a tokio runtime, which allows only a single-node
    /// quorum.
    peers: Option<Peers>,
    endpoint: VoterEndpoint,
    /// `controller.quorum.bootstrap.servers`.
    bootstrap_servers: Vec<Address>,
    /// `controller.quorum.voters`.
    static_voters: Option<VoterSet>,
    election_timeout: Duration,
    fetch_timeout_ms: u64,
    /// The initial backoff after a failed fetch (`controller.quorum.retry.backoff.ms`).
    retry_backoff_ms: u64,
    /// Whether the node has the controller role.
    is_controller: bool,
    auto_join: bool,
    /// The monotonic time (ms) of the next check of this node's entry in the voter set.
    next_vote_check_ms: u64,
    /// The number of pre-vote rounds since this node last had a leader.
    rounds_without_leader: u64,
    /// The id and address of the last leader that a peer reported.
    named_leader: Option<(i32, Address)>,
    /// Whether this process has led, or a leader has responded to one of its fetches.
    has_reached_leader: bool,
    /// The voters that turned out to have another history since this node last had a leader.
    voters_of_other_history: BTreeSet<i32>,
    /// For each voter that names this node as its leader although it does not lead: the epoch, and
    /// the number of such responses in a row.
    followers_of_own_id: BTreeMap<i32, (i32, u64)>,
    bootstrap_wait: Option<BootstrapWait>,
    /// Whether `bootstrap_wait` is set, for other threads.
    pub(super) awaits_voters: Arc<AtomicBool>,
    /// The monotonic time (ms) before which this node starts no election.
    first_candidacy_ms: u64,
    fetching: FetchState,
    waiting_fetches: Vec<WaitingFetch>,
    /// The pending voter change: its record's offset and its response channel.
    voter_change: Option<(i64, oneshot::Sender<Result<(), VoterChangeRefusal>>)>,

    /// The last high watermark sent to the publisher thread.
    published_high_watermark: i64,
    /// Publishing waits until this offset is committed, so that the first image is not stale.
    /// `None` until a leader has reported its high watermark.
    first_image_offset: Option<i64>,
    /// When a new leader stops waiting for the feed's image, in monotonic milliseconds.
    image_deadline_ms: Option<u64>,
    /// Sends messages to this thread.
    own_sender: Weak<Sender<Message>>,
    /// The quorum state to persist with the next commit.
    unwritten_state: Option<QuorumState>,
    next_cleaning_ms: u64,
    /// How long batches took to become durable.
    commit_times: Histogram,
    closing: Option<ShutdownState>,
}

/// A quorum that was opened but not started: the initial state of its thread.
pub(super) struct OpenedQuorum {
    pub(super) node_id: i32,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) random: Random,
    pub(super) engine: Engine,
    pub(super) log: MetadataLog,
    pub(super) committed_offset: CommittedOffset,
    pub(super) history: Arc<History>,
    /// The metadata built from committed records only.
    pub(super) metadata: RecoveredMetadata,
    pub(super) snapshots: SnapshotFiles,
    pub(super) policy: SnapshotPolicy,
    /// The directory of the log.
    pub(super) dir: PathBuf,
    pub(super) bytes_since_snapshot: u64,
    pub(super) controller: ControllerParameters,
    pub(super) endpoint: VoterEndpoint,
    pub(super) bootstrap_servers: Vec<Address>,
    pub(super) static_voters: Option<VoterSet>,
    pub(super) election_timeout: Duration,
    pub(super) fetch_timeout_ms: u64,
    pub(super) retry_backoff_ms: u64,
    pub(super) is_controller: bool,
    /// `controller.quorum.auto.join.enable`, which only controllers have.
    pub(super) auto_join: bool,
}

impl QuorumThread {
    pub(super) fn new(
        parts: OpenedQuorum,
        publishers: Vec<Arc<dyn Publisher>>,
        peers: Option<Peers>,
        thread: Weak<Sender<Message>>,
    ) -> QuorumThread {
        let now = parts.clock.monotonic_ms();
        let kraft_version = parts.engine.voters().kraft_version();

        let (publishing, published_offset) =
            watch::channel(parts.metadata.loader.image().provenance.offset);
        let feed = MetadataFeed {
            metadata: parts.metadata,
            log: parts.log.reader(),
            publishers,
            snapshots: parts.snapshots.clone(),
            policy: parts.policy,
            clock: Arc::clone(&parts.clock),
            thread: thread.clone(),
            published_offset: publishing,
            bytes_since_snapshot: parts.bytes_since_snapshot,
            last_snapshot_ms: now,
            next_snapshot_ms: now,
        };

        QuorumThread {
            node_id: parts.node_id,
            random: parts.random,
            engine: parts.engine,
            log: parts.log,
            committed_offset: parts.committed_offset,
            history: parts.history,
            feed: FeedHandle::Starting(Box::new(feed)),
            published_offset,
            snapshots: parts.snapshots,
            policy: parts.policy,
            dir: parts.dir,
            leader: watch::Sender::new(QuorumLeader {
                id: -1,
                epoch: -1,
                address: None,
            }),
            kraft_version: Arc::new(AtomicI16::new(kraft_version)),
            failure: watch::Sender::new(None),
            refused_leaders: Arc::default(),
            event_log: QuorumEventLog::default(),
            measuring: Arc::default(),
            controlling: ControllerState::No,
            controller: parts.controller,
            broker_epoch: Arc::new(AtomicI64::new(-1)),
            peers,
            endpoint: parts.endpoint,
            bootstrap_servers: parts.bootstrap_servers,
            static_voters: parts.static_voters,
            election_timeout: parts.election_timeout,
            fetch_timeout_ms: parts.fetch_timeout_ms,
            retry_backoff_ms: parts.retry_backoff_ms,
            is_controller: parts.is_controller,
            auto_join: parts.auto_join,
            next_vote_check_ms: now,
            rounds_without_leader: 0,
            named_leader: None,
            has_reached_leader: false,
            voters_of_other_history: BTreeSet::new(),
            followers_of_own_id: BTreeMap::new(),
            bootstrap_wait: None,
            awaits_voters: Arc::default(),
            first_candidacy_ms: 0,
            fetching: FetchState::default(),
            waiting_fetches: Vec::new(),
            voter_change: None,
            published_high_watermark: 0,
            first_image_offset: None,
            image_deadline_ms: None,
            own_sender: thread,
            unwritten_state: None,
            next_cleaning_ms: now + CLEANING_INTERVAL_MS,
            commit_times: Histogram::default(),
            closing: None,
            clock: parts.clock,
        }
    }

    /// Makes the only voter the leader, completes the log, registers the broker and unfences it.
    /// All of this is one commit, and the publishers get one image. No client sees the broker too
    /// early, because the node accepts connections only after all publishers have returned.
    pub(super) fn start_as_sole_voter(
        &mut self,
        broker: Option<BrokerOptions>,
    ) -> Result<(), QuorumError> {
        self.handle(Event::Tick)?;
        let (FeedHandle::Starting(feed), &ControllerState::Elected { epoch, .. }) =
            (&self.feed, &self.controlling)
        else {
            return Err(QuorumError::NotOnlyVoter {
                node_id: self.node_id,
            });
        };
        // With a single voter, the entire log is committed.
        let image = Arc::new(feed.metadata.loader.next().clone());
        let in_transaction = feed.metadata.loader.in_transaction();
        self.activate(epoch, image, in_transaction)?;
        if let Some(broker) = broker {
            self.register_broker(&broker)?;
        }
        self.commit()?;
        self.publish_leader();
        Ok(())
    }

    /// Registers this node's broker with the local controller, and sends its first heartbeat.
    fn register_broker(&mut self, broker: &BrokerOptions) -> Result<(), QuorumError> {
        let ControllerState::Active(active) = &mut self.controlling else {
            return Ok(());
        };

        // The broker's previous process is dead, so expire its session now.
        // Differs: a killed Kafka combined node waits for the session timeout.
        active.controller.expire_session(self.node_id);
        let registration = broker.registration_request(self.node_id);
        let response = active.execute(
            &registration.into(),
            &mut unlimited,
            usize::MAX,
            &mut self.log,
        )?;
        let OperationResponse::BrokerRegistration(response) = response else {
            unreachable!("the response type matches the operation")
        };

        let code = ErrorCode::from_code(response.error_code);
        if code.is_error() {
            return Err(QuorumError::RegistrationRefused { code });
        }

        self.broker_epoch
            .store(response.broker_epoch, Ordering::SeqCst);

        // Report the broker as caught up, which becomes true when the next commit publishes.
        let heartbeat = BrokerHeartbeatRequest {
            broker_id: self.node_id,
            broker_epoch: response.broker_epoch,
            current_metadata_offset: self.log.end_offset() - 1,
            cordoned_log_dirs: Some(Vec::new()),
            ..Default::default()
        };
        active
            .execute(&heartbeat.into(), &mut unlimited, usize::MAX, &mut self.log)
            .map(drop)
    }

    /// Serves operations until [`Message::Close`] arrives or no handle is left. If the caller is
    /// within a tokio runtime, the publishers run within it too.
    pub(super) fn run(mut self, messages: Receiver<Message>) {
        let served = self.start_feed().and_then(|()| self.serve(&messages));
        let published = self.close_feed();
        match served.and_then(|reply| published.map(|()| reply)) {
            Ok(reply) => {
                let closed = self.close_log();
                if let Err(error) = &closed {
                    tracing::error!(%error, "the metadata log could not be closed cleanly");
                }
                if let Some(reply) = reply {
                    let _ = reply.send(());
                }
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "the controller stops: its state cannot be trusted any more"
                );
                self.deactivate_controller(ErrorCode::UnknownServerError);
                report_fatal_error(&self.failure, &error);
            }
        }
    }

    fn close_log(&mut self) -> Result<(), QuorumError> {
        if !self.engine.is_only_voter() {
            // The log syncs the directory when it closes.
            self.committed_offset.sync()?;
        }
        Ok(self.log.close()?)
    }

    /// Moves metadata publishing to its own thread.
    fn start_feed(&mut self) -> Result<(), QuorumError> {
        let FeedHandle::Starting(mut feed) = std::mem::replace(&mut self.feed, FeedHandle::Closed)
        else {
            return Ok(());
        };

        let (sender, committed) = mpsc::channel();
        let failure = self.failure.clone();
        let runtime = tokio::runtime::Handle::try_current().ok();
        let run = move || {
            let _inside = runtime.as_ref().map(|runtime| runtime.enter());
            if let Err(error) = feed.run(&committed) {
                tracing::error!(%error, "the metadata cannot be published any more");
                report_fatal_error(&failure, &error);
            }
        };

        let thread = std::thread::Builder::new()
            .name("metadata-feed".to_owned())
            .spawn(run);
        let thread = thread.map_err(|error| {
            RaftLogError::Failed(format!(
                "cannot start the thread that publishes metadata: {error}"
            ))
        })?;
        self.feed = FeedHandle::Running { sender, thread };
        Ok(())
    }

    /// Waits until all committed records are published. Fails if the publisher thread panicked.
    fn close_feed(&mut self) -> Result<(), QuorumError> {
        let FeedHandle::Running { sender, thread } =
            std::mem::replace(&mut self.feed, FeedHandle::Closed)
        else {
            return Ok(());
        };
        drop(sender);
        thread.join().map_err(|_| QuorumError::FeedEnded)
    }

    /// Handles messages and commits until shutdown. Returns the channel on which to confirm the
    /// shutdown, or `None` if all handles were dropped.
    fn serve(
        &mut self,
        messages: &Receiver<Message>,
    ) -> Result<Option<oneshot::Sender<()>>, QuorumError> {
        loop {
            self.fetch_if_due();
            self.publish_leader();

            let wait = self
                .next_deadline_ms()
                .saturating_sub(self.clock.monotonic_ms());
            let mut message = match messages.recv_timeout(Duration::from_millis(wait)) {
                Ok(message) => Some(message),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
            };
            let mut taken = 0;
            while let Some(current) = message.take() {
                self.receive(current)?;
                taken += 1;
                if taken < MAX_OPERATIONS_PER_COMMIT && self.closing.is_none() {
                    message = messages.try_recv().ok();
                }
            }

            self.commit()?;
            if let Some(reply) = self.advance_shutdown()? {
                return Ok(Some(reply));
            }
            self.tick()?;
        }
    }

    /// Passes the voter set to the controller, which needs it for config and feature changes.
    fn maybe_update_voters(&mut self, operation: &Operation) {
        let needs_voters = matches!(
            operation,
            Operation::CreateTopics(_)
                | Operation::AlterConfigs(_)
                | Operation::IncrementalAlterConfigs(_)
                | Operation::UpdateFeatures(_)
        );
        if needs_voters && let ControllerState::Active(active) = &mut self.controlling {
            active.controller.set_other_voters(
                self.engine
                    .other_voters()
                    .iter()
                    .map(|voter| voter.id)
                    .collect(),
            );
        }
    }

    fn receive(&mut self, message: Message) -> Result<(), QuorumError> {
        if let Message::Operation(submitted) = &message {
            self.maybe_update_voters(&submitted.operation);
            self.maybe_upgrade_kraft_version(&submitted.operation)?;
        }

        match message {
            Message::Operation(submitted) => match &mut self.controlling {
                ControllerState::Active(active) if self.closing.is_none() => {
                    active.serve(submitted, &mut self.log)?;
                    self.appended()
                }
                _ => {
                    let _ = submitted.reply.send(Err(ErrorCode::NotController));
                    Ok(())
                }
            },
            Message::Describe(reply) => {
                let _ = reply.send(QuorumDescription::new(
                    &self.engine,
                    &*self.clock,
                    self.commit_times.read(),
                ));
                Ok(())
            }
            Message::Raft(RaftMessage::Request(request)) => self.answer(request),
            Message::Raft(RaftMessage::Answer(answer)) => self.handle_peer_response(answer),
            Message::Raft(RaftMessage::ImagePublished {
                epoch,
                image,
                in_transaction,
            }) => match self.controlling {
                ControllerState::Elected { epoch: current, .. } if current == epoch => {
                    self.activate(epoch, image, in_transaction)
                }
                _ => Ok(()),
            },
            Message::Raft(RaftMessage::SnapshotWritten) => {
                // An older snapshot may be deletable now.
                self.next_cleaning_ms = self.clock.monotonic_ms();
                self.refresh_snapshot_range()
            }
            Message::SecondProcess => Err(sole_node::write_second_process_marker(&self.dir).into()),
            Message::Close(reply) => {
                let deadline_ms = self.clock.monotonic_ms() + RESIGNATION_TIMEOUT_MS;
                self.closing = Some(ShutdownState {
                    reply,
                    unanswered: None,
                    deadline_ms,
                });
                Ok(())
            }
        }
    }

    /// Advances a shutdown. A leader waits until a majority has all its records, which its
    /// successor would otherwise truncate, and then resigns. Returns the reply channel when done.
    fn advance_shutdown(&mut self) -> Result<Option<oneshot::Sender<()>>, QuorumError> {
        let now = self.clock.monotonic_ms();
        let Some(closing) = &self.closing else {
            return Ok(None);
        };

        let is_late = now >= closing.deadline_ms;
        if closing.unanswered.is_none() {
            let is_leader = self.engine.is_leader();
            if is_leader && !is_late && self.engine.high_watermark() != Some(self.log.end_offset())
            {
                return Ok(None);
            }

            let others = self
                .engine
                .voters()
                .latest()
                .map_or(0, |voters| voters.len().saturating_sub(1));
            let unanswered = if is_leader { others } else { 0 };
            if unanswered > 0 {
                self.handle(Event::Resign)?;
            }

            if let Some(closing) = &mut self.closing {
                closing.unanswered = Some(unanswered);
                closing.deadline_ms = now + RESIGNATION_TIMEOUT_MS;
            }
        }

        let is_over = |closing: &mut ShutdownState| {
            closing.unanswered == Some(0) || now >= closing.deadline_ms
        };
        Ok(self.closing.take_if(is_over).map(|closing| closing.reply))
    }

    /// Returns the monotonic time at which the thread must wake up even without a message.
    fn next_deadline_ms(&self) -> u64 {
        let mut deadline = self
            .next_cleaning_ms
            .min(self.next_election_deadline_ms())
            .min(self.next_fetch_deadline_ms());
        if let ControllerState::Active(active) = &self.controlling
            && self.closing.is_none()
        {
            deadline = deadline.min(active.next_deadline_ms(self.has_followers()));
        }
        deadline = deadline.min(self.image_deadline_ms.unwrap_or(u64::MAX));
        if let Some(closing) = &self.closing {
            deadline = deadline.min(closing.deadline_ms);
        }
        self.waiting_fetches
            .iter()
            .map(|waiting| waiting.deadline_ms)
            .fold(deadline, u64::min)
    }

    /// Returns whether any other node replicates this leader's log.
    fn has_followers(&self) -> bool {
        let (EpochState::Leader(leadership), Some(voters)) =
            (self.engine.state(), self.engine.voters().latest())
        else {
            return false;
        };
        voters.len() > 1
            || leadership
                .observers(voters, self.clock.monotonic_ms())
                .next()
                .is_some()
    }

    /// Does the work that is due by time: Raft and controller timers, and log cleaning. Then
    /// commits.
    fn tick(&mut self) -> Result<(), QuorumError> {
        self.advance_bootstrap_wait();
        if self.may_tick_engine() {
            self.handle(Event::Tick)?;
        }

        let now = self.clock.monotonic_ms();
        self.load_image_on_timeout(now)?;

        let has_followers = self.has_followers();
        if let ControllerState::Active(active) = &mut self.controlling
            && self.closing.is_none()
        {
            active.tick(has_followers, &mut self.log)?;
        }

        if now >= self.next_cleaning_ms {
            self.next_cleaning_ms = now + CLEANING_INTERVAL_MS;
            self.history.store()?;
            cleaning::delete_old_snapshots(
                &self.policy,
                &self.snapshots,
                &mut self.log,
                self.clock.now_ms(),
            )?;
            self.log.remove_deleted_files()?;
            self.refresh_snapshot_range()?;
        }

        self.commit()
    }

    /// Notifies the Raft engine of the leader's new log end offset.
    fn appended(&mut self) -> Result<(), QuorumError> {
        let log_end = LogEnd {
            last_epoch: self.engine.epoch(),
            end_offset: self.log.end_offset(),
        };
        if self.engine.is_leader() && self.engine.log_end() != log_end {
            self.handle(Event::Appended(log_end))
        } else {
            Ok(())
        }
    }

    /// Syncs the log, then publishes the committed records and sends their responses.
    fn commit(&mut self) -> Result<(), QuorumError> {
        self.appended()?;

        // Serve fetches before the local fsync, so that followers sync in parallel.
        self.answer_waiting_fetches()?;

        let state = self.unwritten_state.take();
        if state.is_some() || !self.engine.is_flushed() {
            let state = state.map(|state| self.format_quorum_state(&state));
            let log = &mut self.log;
            let path = &self.dir.join(QUORUM_STATE);
            let persist = || {
                std::thread::scope(|scope| {
                    let persisted = state.map(|text| {
                        scope.spawn(move || fs::write_atomically(path, text.as_bytes()))
                    });
                    log.flush().map_err(QuorumError::from)?;
                    let persisted = persisted.map(|thread| {
                        thread
                            .join()
                            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                    });
                    persisted.transpose().map_err(QuorumError::from)
                })
            };
            self.commit_times.time(persist)?;

            let end_offset = self.log.end_offset();
            self.handle(Event::Flushed { end_offset })?;
            self.answer_waiting_fetches()?;
        }

        self.committed_offset
            .raise(self.engine.committed_offset())?;
        self.publish()
    }

    fn handle(&mut self, event: Event) -> Result<(), QuorumError> {
        self.event_log.record_leader_loss(&event);
        let commands = self.engine.handle(event, self.clock.monotonic_ms());
        self.measuring.sample_engine(&self.engine);
        self.execute_commands(commands)
    }

    /// Carries out the Raft engine's commands, in order.
    fn execute_commands(&mut self, commands: Vec<Command>) -> Result<(), QuorumError> {
        let mut commands = commands.into_iter().peekable();
        while let Some(command) = commands.next() {
            match command {
                // Skip a state that the next command overwrites.
                Command::Persist(_) if matches!(commands.peek(), Some(Command::Persist(_))) => {}
                // Differs: Kafka persists the state before the log. A single voter writes both
                // together, because it responds only when both are durable and can recover its
                // epoch from the log.
                Command::Persist(state) if self.engine.is_only_voter() => {
                    self.unwritten_state = Some(state)
                }
                Command::Persist(state) => self.persist(state)?,
                Command::AppendControl { epoch, records } => {
                    let batch =
                        control_batch(self.log.end_offset(), epoch, self.clock.now_ms(), &records)?;
                    self.log.append_as_leader(&batch, epoch)?;
                    if let ControllerState::Active(active) = &mut self.controlling {
                        active.controller.set_next_offset(self.log.end_offset());
                        active
                            .controller
                            .set_kraft_version(self.engine.voters().kraft_version());
                    }
                    self.appended()?;
                }
                Command::BecameLeader {
                    epoch,
                    epoch_start_offset,
                } => {
                    let cause = self.event_log.cause_of_election(self.node_id);
                    tracing::info!(
                        cause = cause.as_str(),
                        epoch,
                        epoch_start_offset,
                        "leading the metadata quorum"
                    );
                    self.note_working_leader();
                    self.controlling = ControllerState::Elected {
                        epoch,
                        epoch_start_offset,
                        is_image_awaited: false,
                    };
                }
                Command::LostLeadership { epoch } => {
                    tracing::info!(epoch, "no longer leading the metadata quorum");
                    self.deactivate_controller(ErrorCode::NotController);
                }
                Command::HighWatermark(offset) => {
                    self.log.note_high_watermark(offset);
                    if offset > 0 {
                        self.history.identify(&self.snapshots);
                    }
                }
                Command::FetchSnapshot(id) => self.begin_snapshot(id)?,
                Command::RequestVotes {
                    epoch,
                    pre_vote,
                    log_end,
                } => {
                    self.rounds_without_leader += u64::from(pre_vote);
                    let candidate = self.engine.local();
                    for voter in self.engine.other_voters() {
                        let asked = VoteAsked {
                            epoch,
                            candidate,
                            voter: Some(voter),
                            log_end,
                            pre_vote,
                        };
                        self.notify(voter, ElectionRequest::Vote(asked));
                    }
                }
                Command::AnnounceLeader { epoch, to } => {
                    to.into_iter()
                        .for_each(|voter| self.notify(voter, ElectionRequest::Leading { epoch }));
                }
                Command::AnnounceResignation { epoch, successors } => {
                    for voter in self.engine.other_voters() {
                        self.notify(
                            voter,
                            ElectionRequest::Resigned {
                                epoch,
                                successors: successors.clone(),
                            },
                        );
                    }
                }
            }
        }

        Ok(())
    }

    /// Records that this node was elected, or has fetched from the leader.
    fn note_working_leader(&mut self) {
        self.rounds_without_leader = 0;
        self.has_reached_leader = true;
        self.voters_of_other_history.clear();
    }

    /// Returns the address of a voter, or of the leader that a peer reported.
    fn address_of(&self, id: i32) -> Option<Address> {
        let named = self
            .named_leader
            .as_ref()
            .filter(|(leader, _)| *leader == id)
            .map(|(_, address)| address.clone());
        named.or_else(|| {
            let endpoint = self.engine.voters().latest()?.get(id)?.endpoints.first()?;
            Some((endpoint.host.clone(), endpoint.port))
        })
    }

    /// Sends an election request to a voter, if its address is known.
    fn notify(&mut self, voter: ReplicaKey, notice: ElectionRequest) {
        // Differs: Kafka ignores controller.quorum.voters once the voters are in the log. But only
        // a leader can fix a stale address there, so every second election tries the configured
        // address. This is safe, because a node with a different directory id rejects the request.
        let tries_configured_address =
            self.rounds_without_leader > 0 && self.rounds_without_leader.is_multiple_of(2);
        let configured = self
            .static_voters
            .as_ref()
            .filter(|_| tries_configured_address)
            .and_then(|voters| voters.get(voter.id)?.endpoints.first());
        let address = configured
            .map(|endpoint| (endpoint.host.clone(), endpoint.port))
            .or_else(|| self.address_of(voter.id));
        if let (Some(peers), Some(address)) = (&mut self.peers, address) {
            // An unanswered request is resent for this long, so a resignation is sent only once.
            let retry_timeout = if matches!(notice, ElectionRequest::Resigned { .. }) {
                Duration::ZERO
            } else {
                self.election_timeout
            };
            peers.notify(voter, address, notice, retry_timeout);
        }
    }

    /// Durably writes `quorum-state`, before any other node learns of its content.
    fn persist(&mut self, state: QuorumState) -> Result<(), QuorumError> {
        self.unwritten_state = None;
        // Sync the committed offset now, because a new leader may request a truncation.
        self.committed_offset
            .raise(self.engine.committed_offset())?;
        if state.leader_id.is_some() {
            self.committed_offset.sync()?;
        }
        match fs::write_atomically(
            &self.dir.join(QUORUM_STATE),
            self.format_quorum_state(&state).as_bytes(),
        ) {
            // A node without the controller role never votes. If it restarts with an outdated
            // file, it learns the epoch from its log and from the controllers.
            Err(error) if error.is_full() && !self.is_controller => {
                tracing::warn!(%error, "no space to store the new controller epoch, continuing \
                                        without it");
                Ok(())
            }
            written => Ok(written?),
        }
    }

    fn format_quorum_state(&self, state: &QuorumState) -> String {
        let voters = self.engine.voters();
        let ids: Vec<i32> = voters
            .latest()
            .map(|voters| voters.iter().map(|voter| voter.key.id).collect())
            .unwrap_or_default();
        state.to_text(voters.kraft_version(), ids.into_iter())
    }

    fn refresh_snapshot_range(&mut self) -> Result<(), QuorumError> {
        // An old local snapshot may have completed after the leader's snapshot was installed.
        self.snapshots.delete_before(self.log.start_offset())?;
        self.engine.set_snapshots(self.snapshots.range()?);
        Ok(())
    }

    /// Passes committed records and their pending responses to the publisher thread.
    fn publish(&mut self) -> Result<(), QuorumError> {
        self.event_log.tell(&self.engine);
        self.answer_voter_change();
        let Some(high_watermark) = self.engine.high_watermark() else {
            return Ok(());
        };

        // Unless it leads, a node waits until its first image would not be stale.
        if !self.engine.is_leader()
            && self
                .first_image_offset
                .is_none_or(|offset| high_watermark < offset)
        {
            return Ok(());
        }

        let CommittedWork {
            batches,
            mut responses,
            awaited_in,
        } = self.controlling.take_committed(high_watermark);
        responses
            .extract_if(.., |response| !response.awaits_publication)
            .for_each(WaitingResponse::send);
        if awaited_in.is_some() {
            self.await_image();
        }

        if high_watermark <= self.published_high_watermark
            && responses.is_empty()
            && awaited_in.is_none()
        {
            return Ok(());
        }

        self.published_high_watermark = high_watermark;
        let committed = CommitNotification {
            high_watermark,
            batches,
            responses,
            awaited_in,
        };

        match &mut self.feed {
            FeedHandle::Starting(feed) => feed.publish(committed),
            FeedHandle::Running { sender, .. } => {
                sender.send(committed).map_err(|_| QuorumError::FeedEnded)
            }
            FeedHandle::Closed => Err(QuorumError::FeedEnded),
        }
    }

    /// Publishes changes of the leader and the kraft.version to the rest of the node.
    fn publish_leader(&self) {
        self.kraft_version
            .store(self.engine.voters().kraft_version(), Ordering::Relaxed);
        // Report no leader after resigning, although the epoch's leader id is unchanged.
        let id = self
            .engine
            .leader_id()
            .filter(|_| !matches!(self.engine.state(), EpochState::Resigned { .. }));
        // The stored leader may now be of another history, where the broker must not register.
        let address = id
            .filter(|&id| id != self.node_id && self.has_reached_leader)
            .and_then(|id| self.address_of(id));
        let leader = QuorumLeader {
            id: id.unwrap_or(-1),
            epoch: self.engine.epoch(),
            address,
        };
        self.leader
            .send_if_modified(|known| std::mem::replace(known, leader.clone()) != leader);
    }
}

/// Stores the fatal error that stops the node. Only the first error is kept.
fn report_fatal_error(failure: &watch::Sender<Option<String>>, error: &QuorumError) {
    failure.send_if_modified(|reason| {
        let is_first = reason.is_none();
        reason.get_or_insert_with(|| error.to_string());
        is_first
    });
}
