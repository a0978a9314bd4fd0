//! Sends offset commits in the order in which callers, auto-commit and rebalances requested them.
//!
//! Invariants: a commit is only retried if a caller waits for it, and later commits wait until it
//! has finished. So the retry of an old commit can never move a committed offset back. A commit
//! belongs to the member that requested it, and a position to the topic that it was read from;
//! neither carries over to a rejoined member or a recreated topic.
//!
//! Source: `ConsumerCoordinator` (`commitOffsetsAsync`, `commitOffsetsSync`,
//! `OffsetCommitResponseHandler`), `CommitRequestManager`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::OffsetCommitRequest;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::state::{Member, Position, Positions, State};
use super::{Consumer, ConsumerError, OffsetAndMetadata, Shared};
use crate::cluster::{AutoCreate, CoordinatorKind, Topics};
use crate::committed::offset_commit_topics_by_id;
use crate::conn::Pending;
use crate::error::ClientError;
use crate::pool::Use;
use crate::retry::{Attempts, Recovery};

/// The last version that identifies topics by name.
const MAX_TOPIC_NAME_VERSION: i16 = 9;

type CommitResult = Result<(), ConsumerError>;

pub(super) struct Commit {
    positions: Positions,
    requested_at: Instant,
    /// `None` if the consumer's partitions were assigned manually.
    member: Option<Member>,
    /// See [`State::losses`].
    losses: u64,
    /// See [`State::incarnation`].
    incarnation: u64,
    /// How long the commit is retried; `None` if it is sent once.
    limit: Option<Duration>,
    /// `None` for a periodic auto-commit, which no caller awaits.
    done: Option<oneshot::Sender<CommitResult>>,
}

impl Shared {
    /// Queues a commit for the group member in `state`, which the caller has locked.
    fn queue_commit(
        &self,
        state: &State,
        positions: Positions,
        limit: Option<Duration>,
        done: Option<oneshot::Sender<CommitResult>>,
    ) {
        let commit = Commit {
            positions,
            requested_at: Instant::now(),
            member: state
                .subscription
                .is_group_managed()
                .then(|| state.member.clone()),
            losses: state.losses,
            incarnation: state.incarnation,
            limit,
            done,
        };

        let refused = match &commit.member {
            _ if self.settings.group_id.is_none() => Some(ConsumerError::NoGroup),
            Some(member) if member.generation < 0 && !commit.positions.is_empty() => {
                Some(ConsumerError::CommitFailed)
            }
            _ => None,
        };
        match refused {
            Some(error) => {
                if let Some(done) = commit.done {
                    drop(done.send(Err(error)));
                }
            }
            // Sending fails only after the consumer has closed, which drops `done` too.
            None => drop(self.commits.send(commit)),
        }
    }

    /// Waits for earlier commits, then commits `positions`, retrying for up to `limit`.
    pub(super) async fn commit(
        &self,
        positions: impl FnOnce(&State) -> Positions,
        limit: Duration,
    ) -> CommitResult {
        let (done, outcome) = oneshot::channel();
        {
            let state = self.state();
            self.queue_commit(&state, positions(&state), Some(limit), Some(done));
        }
        await_commit_within(limit, outcome).await
    }

    /// Queues a commit of the positions if `auto.commit.interval.ms` has passed.
    pub(super) fn auto_commit_if_due(&self) {
        let Some(interval) = self.settings.auto_commit_interval else {
            return;
        };

        let mut state = self.state();
        let now = Instant::now();
        let due = *state.next_auto_commit.get_or_insert(now + interval);
        if due > now || state.auto_committing || state.is_waiting_to_join() {
            return;
        }

        state.next_auto_commit = Some(now + interval);
        let positions = state.positions();
        if !positions.is_empty() {
            state.auto_committing = true;
            self.queue_commit(&state, positions, None, None);
        }
    }

    fn on_auto_commit_result(&self, outcome: &CommitResult) {
        let mut state = self.state();
        state.auto_committing = false;
        match outcome {
            Ok(()) => {}
            Err(ConsumerError::Client(error)) if error.recovery().is_retriable() => {
                tracing::debug!(%error, "an automatic commit failed: the next one is due soon");
                state.next_auto_commit = Some(Instant::now() + self.cluster.backoff().pause(0));
            }
            Err(error) => tracing::warn!(%error, "an automatic commit failed"),
        }
    }
}

impl State {
    fn check_commit_of_positions(&mut self) -> CommitResult {
        self.check_usable()?;
        if self.has_lost {
            return Err(ConsumerError::CommitFailed);
        }

        if std::mem::take(&mut self.should_explain_store) {
            tracing::warn!(
                "with enable.auto.offset.store=false nothing is committed until store_offset is \
                 called"
            );
        }
        Ok(())
    }
}

async fn await_commit(outcome: oneshot::Receiver<CommitResult>) -> CommitResult {
    outcome
        .await
        .unwrap_or_else(|_| Err(ClientError::Closed("consumer").into()))
}

/// Awaits a retried commit. The commit enforces `limit` itself, with a more specific error, so this
/// timeout only matters while it is queued behind another one.
async fn await_commit_within(
    limit: Duration,
    outcome: oneshot::Receiver<CommitResult>,
) -> CommitResult {
    timeout(limit + Duration::from_millis(50), await_commit(outcome))
        .await
        .unwrap_or_else(|_| Err(timeout_error(limit, None)))
}

fn timeout_error(limit: Duration, last: Option<ClientError>) -> ConsumerError {
    ClientError::TimedOut {
        call: "commit",
        timeout: limit,
        last: last.map(Box::new),
    }
    .into()
}

impl Consumer {
    /// Commits the positions, or the stored offsets with `enable.auto.offset.store=false`. Retries
    /// for up to `default.api.timeout.ms`. Fails if the partitions were lost since the last poll.
    pub async fn commit_sync(&self) -> Result<(), ConsumerError> {
        self.shared.state().check_commit_of_positions()?;
        self.shared
            .commit(State::positions, self.shared.cluster.call_timeout())
            .await
    }

    /// As [`Consumer::commit_sync`], with the given offsets.
    pub async fn commit_sync_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
    ) -> Result<(), ConsumerError> {
        {
            let mut state = self.shared.state();
            state.check_usable()?;
            state.should_explain_store = false;
            // The next commit of the stored offsets must not undo this one.
            for (partition, offset) in offsets {
                if let Some(assigned) = state.partition_mut(partition) {
                    assigned.store(offset.clone());
                }
            }
        }

        let positions = |state: &State| {
            let positions = offsets.iter().map(|(partition, offset)| {
                let topic_id = state
                    .assigned()
                    .get(partition)
                    .map(|assigned| assigned.topic_id)
                    .unwrap_or_default();
                let position = Position {
                    offset: offset.clone(),
                    topic_id,
                };
                (partition.clone(), position)
            });
            positions.collect::<Positions>()
        };

        self.shared
            .commit(positions, self.shared.cluster.call_timeout())
            .await
    }

    /// Commits the current positions in the background. Does not retry, because a later commit may
    /// supersede this one. The result can be awaited or dropped.
    pub fn commit_async(&self) -> JoinHandle<Result<(), ConsumerError>> {
        let (done, outcome) = oneshot::channel();
        {
            let mut state = self.shared.state();
            if let Err(error) = state.check_commit_of_positions() {
                drop(done.send(Err(error)));
            } else {
                self.shared
                    .queue_commit(&state, state.positions(), None, Some(done));
            }
        }

        tokio::spawn(async move {
            let outcome = await_commit(outcome).await;
            if let Err(error) = &outcome {
                tracing::warn!(%error, "a commit failed");
            }
            outcome
        })
    }
}

/// Sends the queued commits until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>, queue: mpsc::UnboundedReceiver<Commit>) {
    let mut committer = Committer {
        shared: Arc::clone(&shared),
        queue,
        sent: JoinSet::new(),
        unreachable: None,
    };

    tokio::select! {
        biased;
        () = shared.closed() => {}
        () = committer.work() => {}
        () = commit_between_polls(&shared) => {}
    }
}

/// Commits stored offsets when they are due. Unlike positions, they are safe to commit at any time.
async fn commit_between_polls(shared: &Shared) {
    const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

    while shared.settings.commits_stored_offsets
        && let Some(interval) = shared.settings.auto_commit_interval
    {
        sleep((interval / 4).max(MIN_CHECK_INTERVAL)).await;
        shared.auto_commit_if_due();
    }
    std::future::pending().await
}

struct Committer {
    shared: Arc<Shared>,
    queue: mpsc::UnboundedReceiver<Commit>,
    /// The in-flight commits that are not retried.
    sent: JoinSet<()>,
    /// The last failed coordinator lookup. It also applies to commits queued before that time.
    unreachable: Option<(Instant, ClientError)>,
}

impl Committer {
    async fn work(&mut self) {
        while let Some(mut commit) = self.queue.recv().await {
            // Remove the tasks of the commits that have finished.
            while self.sent.try_join_next().is_some() {}

            // Only a commit with a time limit and a waiting caller is retried.
            match (commit.limit, commit.done.take()) {
                (Some(limit), Some(mut done)) => tokio::select! {
                    biased;
                    // The caller has stopped waiting.
                    () = done.closed() => {}
                    outcome = self.send_with_retries(&commit, limit) => drop(done.send(outcome)),
                },
                (_, done) => {
                    commit.done = done;
                    self.send_once(commit).await;
                }
            }
        }
    }

    /// Sends a commit without retries. The next commit does not wait for its response.
    async fn send_once(&mut self, commit: Commit) {
        if commit.positions.is_empty() {
            return commit.finish(&self.shared, Ok(()));
        }

        // Commits queued before the coordinator proved unreachable fail without another attempt.
        if let Some((at, error)) = &self.unreachable
            && commit.requested_at <= *at
        {
            return commit.finish(&self.shared, Err(error.clone().into()));
        }

        match commit.start(&self.shared).await {
            Ok(pending) => {
                let shared = Arc::clone(&self.shared);
                self.sent.spawn(async move {
                    let outcome = commit.await_response(pending).await;
                    if let Err(ConsumerError::Client(error)) = &outcome {
                        forget_lost_coordinator(&shared, error);
                    }
                    commit.finish(&shared, outcome);
                });
            }
            Err(error) => {
                if let ConsumerError::Client(error) = &error
                    && forget_lost_coordinator(&self.shared, error)
                {
                    self.unreachable = Some((Instant::now(), error.clone()));
                }
                commit.finish(&self.shared, Err(error));
            }
        }
    }

    /// Sends a commit until it succeeds, fails permanently or `limit` has passed since its request.
    async fn send_with_retries(&mut self, commit: &Commit, limit: Duration) -> CommitResult {
        let deadline = commit.requested_at + limit;
        // Earlier commits have to get their responses first.
        let earlier = async { while self.sent.join_next().await.is_some() {} };
        if timeout_at(deadline, earlier).await.is_err() {
            return Err(timeout_error(limit, None));
        }
        if commit.positions.is_empty() {
            return Ok(());
        }

        let shared = &self.shared;
        let mut attempts = Attempts::new(
            "commit",
            deadline.saturating_duration_since(Instant::now()),
            shared.cluster.backoff(),
        );
        let mut last_error = None;
        while Instant::now() < deadline {
            let attempt = async { commit.await_response(commit.start(shared).await?).await };
            let error = match timeout_at(deadline, attempt).await {
                Ok(Err(ConsumerError::Client(error))) => error,
                Ok(outcome) => return outcome,
                Err(_) => break,
            };

            if error.is(ErrorCode::StaleMemberEpoch) {
                if !commit.is_by_current_member(shared) {
                    return Err(ConsumerError::CommitFailed);
                }
                // Back off until the next heartbeat response delivers the new member epoch.
                sleep(shared.cluster.backoff().pause(attempts.failures())).await;
                last_error = Some(error);
                continue;
            }

            let unknown_topic =
                error.is(ErrorCode::UnknownTopicOrPartition) || error.is(ErrorCode::UnknownTopicId);
            // Do not retry: a rebalance cannot finish until the caller polls again, and a deleted
            // topic does not come back.
            if error.is(ErrorCode::RebalanceInProgress)
                || (unknown_topic && commit.is_obsolete(shared).await)
            {
                return Err(error.into());
            }

            match attempts.pause(error.clone()).await {
                Ok(()) => drop(forget_lost_coordinator(shared, &error)),
                Err(ClientError::TimedOut { .. }) => return Err(timeout_error(limit, Some(error))),
                Err(error) => return Err(error.into()),
            }
            last_error = Some(error);
        }
        Err(timeout_error(limit, last_error))
    }
}

/// Invalidates the coordinator and returns true if it has moved or is unreachable.
fn forget_lost_coordinator(shared: &Shared, error: &ClientError) -> bool {
    let unanswered = error
        .code()
        .is_none_or(|code| code == ErrorCode::RequestTimedOut)
        && error.recovery().is_retriable();
    let is_elsewhere = unanswered || error.recovery() == Recovery::FindCoordinator;

    if let Some(group) = &shared.settings.group_id
        && is_elsewhere
    {
        shared
            .cluster
            .forget_coordinator(CoordinatorKind::Group, group);
    }
    is_elsewhere
}

impl Commit {
    fn finish(self, shared: &Shared, outcome: CommitResult) {
        match self.done {
            Some(done) => drop(done.send(outcome)),
            None => shared.on_auto_commit_result(&outcome),
        }
    }

    /// Returns whether the commit still belongs to the current member. With KIP-848 a member's
    /// epoch increases with its group, and the positions remain its own until a partition is
    /// removed.
    fn is_by_current_member(&self, shared: &Shared) -> bool {
        let state = shared.state();
        let is_same = self
            .member
            .as_ref()
            .is_some_and(|member| member.id == state.member.id);
        shared.settings.by_consumer_protocol
            && is_same
            && state.member.generation >= 0
            && state.losses == self.losses
    }

    /// Returns the identity to commit with, with the latest epoch if it is still the same member.
    fn member(&self, shared: &Shared) -> Option<Member> {
        if self.is_by_current_member(shared) {
            Some(shared.state().member.clone())
        } else {
            self.member.clone()
        }
    }

    /// Finds the coordinator and sends the commit.
    async fn start(&self, shared: &Shared) -> Result<Pending<OffsetCommitRequest>, ConsumerError> {
        let group = shared
            .settings
            .group_id
            .as_deref()
            .ok_or(ConsumerError::NoGroup)?;
        let coordinator = shared
            .cluster
            .coordinator(CoordinatorKind::Group, group)
            .await?;
        let connection = shared.cluster.connection(coordinator, Use::General).await?;

        let by_name = self
            .positions
            .values()
            .any(|position| position.topic_id.is_zero());
        let max_version = if by_name {
            MAX_TOPIC_NAME_VERSION
        } else {
            i16::MAX
        };
        let version = connection
            .version_up_to::<OffsetCommitRequest>(max_version)
            .map_err(ClientError::from)?;

        let metadata = shared.cluster.metadata();
        if metadata.incarnation != self.incarnation {
            return Err(ConsumerError::CommitFailed);
        }

        // Leave out the positions of recreated topics. With topic ids in the request, the
        // coordinator detects these itself.
        let is_current = |partition: &TopicPartition, position: &Position| {
            let known = metadata
                .topic(&partition.topic)
                .map(|topic| topic.id)
                .filter(|id| !id.is_zero());
            version > MAX_TOPIC_NAME_VERSION
                || position.topic_id.is_zero()
                || known.is_none_or(|id| id == position.topic_id)
        };
        let positions = self
            .positions
            .iter()
            .filter(|(partition, position)| is_current(partition, position))
            .map(|(partition, position)| (partition, position.topic_id, &position.offset));
        let topics = offset_commit_topics_by_id(positions);
        if topics.is_empty() {
            return Err(ClientError::from(ErrorCode::UnknownTopicId).into());
        }

        let member = self.member(shared);
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            generation_id_or_member_epoch: member.as_ref().map_or(-1, |member| member.generation),
            member_id: member
                .as_ref()
                .map(|member| member.id.clone())
                .unwrap_or_default(),
            group_instance_id: member
                .as_ref()
                .and(shared.settings.group_instance_id.clone()),
            topics,
            ..Default::default()
        };
        Ok(connection
            .start_at(&request, version, shared.cluster.request_timeout(), true)
            .map_err(ClientError::from)?)
    }

    /// Waits for the response. An error that is not retriable takes precedence over the others.
    async fn await_response(&self, pending: Pending<OffsetCommitRequest>) -> CommitResult {
        let response = pending.answer().await.map_err(ClientError::from)?;

        let mut retriable = None;
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            match ErrorCode::from_code(partition.error_code) {
                ErrorCode::None => {}
                ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
                    if self.member.is_some() =>
                {
                    return Err(ConsumerError::CommitFailed);
                }
                ErrorCode::StaleMemberEpoch if self.limit.is_none() => {
                    return Err(ConsumerError::CommitFailed);
                }
                code => {
                    let error = ClientError::from(code);
                    if !error.recovery().is_retriable() {
                        return Err(error.into());
                    }
                    retriable = Some(error);
                }
            }
        }
        retriable.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns whether a topic of these positions was deleted. Asks the cluster, because the
    /// coordinator may not know a new topic yet.
    async fn is_obsolete(&self, shared: &Shared) -> bool {
        let mut names: Vec<String> = self
            .positions
            .keys()
            .map(|partition| partition.topic.clone())
            .collect();
        names.dedup();

        let refresh = shared
            .cluster
            .refresh(Topics::Named(&names), AutoCreate::Never);
        if refresh.await.is_err() {
            return false;
        }

        let metadata = shared.cluster.metadata();
        self.positions.iter().any(|(partition, position)| {
            let Some(topic) = metadata.topic(&partition.topic) else {
                return true;
            };
            !position.topic_id.is_zero() && !topic.id.is_zero() && topic.id != position.topic_id
        })
    }
}
