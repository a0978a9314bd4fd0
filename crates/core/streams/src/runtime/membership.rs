//! A thread's streams group membership: heartbeat requests and responses.
//!
//! Heartbeats run on an I/O thread, so that slow closures cannot stop them. They share a
//! [`MemberLink`] with the thread that runs the tasks.
//!
//! Invariants: a task is reported as revoked only after it is committed and closed. A member that
//! lost its tasks rejoins only after dropping them all. Until then it commits with its old epoch,
//! which the coordinator rejects.
//!
//! Brokers derive the partition count of a repartition topic from the inputs, and reject the topic
//! once an input has grown. The members then pin the existing counts in their topology, which
//! replaces the group. They do so no earlier, because Java and older releases could not join.
//!
//! Differs: the member verifies its assignment after a failed heartbeat. Kafka's coordinator sends
//! each assignment only once, so Java's member never learns of the tasks in a lost response.
//!
//! Source: `StreamsGroupHeartbeatRequestManager`, `StreamsMembershipManager`; KIP-1071.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::consumer::ConsumerGroupMetadata;
use ottla_client_core::{
    ApiError, ClientError, ErrorCode, HeartbeatOutcome, HeartbeatProtocol, Heartbeats,
    MemberAction, WakeReason, classify_heartbeat_error,
};
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::{
    Endpoint, KeyValue, TaskIds,
};
use ottla_wire::protocol::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, streams_group_heartbeat_response,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::application::Application;
use super::fault::client_error;
use super::status::TaskId;
use super::{patterns, topology_change};
use crate::error::StreamsError;

const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;

/// The minimum heartbeat interval while waiting for an assignment.
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for a non-streams group with the same id to become empty. Exceeds the default
/// session timeout of 45 s.
const OTHER_GROUP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the metadata may take to show that an input has grown.
const GROWTH_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_SUPPORTED: &str = "the brokers do not serve streams groups, which need ottla, or Kafka \
                             4.2 or later with streams.version=1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tasks {
    pub(super) active: BTreeSet<TaskId>,
    pub(super) standby: BTreeSet<TaskId>,
}

/// Whether a member's topology has the partition counts of its repartition topics.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pinning {
    Off,
    /// The group has rejected the topology without them, perhaps because it has them.
    Tried,
    /// The group cannot run without them.
    Required,
}

/// The state that a member shares with its heartbeat task.
pub(super) struct MemberLink {
    group_id: String,
    member_id: String,
    state: Mutex<LinkState>,
    pub(super) wake_member: Arc<Notify>,
    wake_heartbeats: Notify,
    /// Signaled when the member may have missed an assignment.
    must_check: Notify,
}

pub(super) struct LinkState {
    /// The latest member epoch from the coordinator. Retained after the member is fenced.
    epoch: i32,
    /// The target assignment; `None` until the group has one.
    pub(super) target: Option<Tasks>,
    owned: Tasks,
    /// Why the member lost its tasks. Heartbeats pause until it has dropped them.
    pub(super) lost: Option<String>,
    must_rejoin: bool,
    pinning: Pinning,
    /// When the member last polled this state.
    pub(super) seen_at: Instant,
}

impl MemberLink {
    pub(super) fn new(group_id: String, member_id: String, wake_member: Arc<Notify>) -> MemberLink {
        let state = LinkState {
            epoch: 0,
            target: None,
            owned: Tasks::default(),
            lost: None,
            must_rejoin: false,
            pinning: Pinning::Off,
            seen_at: Instant::now(),
        };
        MemberLink {
            group_id,
            member_id,
            state: Mutex::new(state),
            wake_member,
            wake_heartbeats: Notify::new(),
            must_check: Notify::new(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock()
    }

    pub(super) fn member(&self) -> ConsumerGroupMetadata {
        let generation_id = self.state().epoch;
        ConsumerGroupMetadata {
            generation_id,
            member_id: self.member_id.clone(),
            ..ConsumerGroupMetadata::new(&self.group_id)
        }
    }

    /// Reports the tasks that the member has now.
    pub(super) fn own(&self, tasks: Tasks) {
        self.state().owned = tasks;
        self.wake_heartbeats.notify_one();
    }

    /// Joins again, after the member has dropped all tasks and ended its transaction.
    pub(super) fn rejoin(&self) {
        let mut state = self.state();
        state.target = None;
        state.lost = None;
        state.owned = Tasks::default();
        state.must_rejoin = true;
        state.seen_at = Instant::now();
        self.wake_heartbeats.notify_one();
    }
}

struct Membership {
    app: Arc<Application>,
    link: Arc<MemberLink>,
    /// The member epoch, which is 0 while joining.
    epoch: i32,
    /// The tasks in the last heartbeat; `None` if the coordinator may not know them.
    reported: Option<Tasks>,
    /// Whether the member last joined with pinned partition counts.
    is_pinned: bool,
    /// Whether the last heartbeat failed. The coordinator may still have processed it.
    has_failed: bool,
    endpoints_epoch: i32,
    /// When the member started waiting for an assignment.
    waits_since: Option<Instant>,
    /// The code of the problem that blocks the group, and when it began.
    problem: Option<(i16, Instant)>,
    /// The last warning logged, used to suppress duplicates.
    warned: String,
    /// Set when the group's topology differs from this member's.
    has_other_topology: Arc<AtomicBool>,
}

/// Sends heartbeats until `leave` completes, then leaves the group.
pub(super) async fn run(app: Arc<Application>, link: Arc<MemberLink>, leave: impl Future) {
    let has_other_topology = Arc::<AtomicBool>::default();
    let membership = Membership {
        app: Arc::clone(&app),
        link: Arc::clone(&link),
        epoch: 0,
        reported: None,
        is_pinned: false,
        has_failed: false,
        endpoints_epoch: -1,
        waits_since: None,
        problem: None,
        warned: String::new(),
        has_other_topology: Arc::clone(&has_other_topology),
    };

    let mut heartbeats = Heartbeats::new(app.cluster.clone(), app.id.clone(), membership);
    let stay = async {
        let mut is_sure = false;
        loop {
            heartbeats.work().await;
            if !has_other_topology.swap(false, Ordering::Relaxed) {
                break;
            }

            let pinning = match link.state().pinning {
                Pinning::Off if patterns::can_pin(&app) => Pinning::Tried,
                Pinning::Off | Pinning::Tried => Pinning::Off,
                Pinning::Required => Pinning::Required,
            };
            link.state().pinning = pinning;
            if pinning == Pinning::Tried {
                continue;
            }

            let others_will_leave = pinning == Pinning::Required;
            let replacing = topology_change::replace_group(&app, is_sure, others_will_leave);
            if let Err(error) = replacing.await {
                app.fail(error);
                break;
            }
            is_sure = !is_sure;
            tokio::time::sleep(MIN_HEARTBEAT_INTERVAL).await;
        }
        std::future::pending::<()>().await;
    };

    tokio::select! {
        () = stay => {}
        () = check_assignments(&app, &link) => {}
        _ = leave => {}
    }
    heartbeats.leave().await;
}

/// Rejoins for a full assignment unless describing the group shows none was missed. Never returns.
async fn check_assignments(app: &Application, link: &MemberLink) {
    let ids = |tasks: &BTreeMap<String, Vec<i32>>| task_set(tasks.iter());
    loop {
        link.must_check.notified().await;
        let described = app
            .admin
            .describe_streams_groups(std::slice::from_ref(&app.id))
            .await;
        let member = described
            .into_values()
            .flatten()
            .flat_map(|group| group.members)
            .find(|member| member.member_id == link.member_id);
        let assigned = member.map(|member| Tasks {
            active: ids(&member.assignment.active),
            standby: ids(&member.assignment.standby),
        });
        let mut state = link.state();

        if state.lost.is_none()
            && !state.must_rejoin
            && assigned != Some(state.target.clone().unwrap_or_default())
        {
            state.lost = Some(
                "a heartbeat has failed, and the member may have missed an assignment".to_owned(),
            );
            link.wake_member.notify_one();
        }
    }
}

impl HeartbeatProtocol for Membership {
    type Request = StreamsGroupHeartbeatRequest;
    type Response = StreamsGroupHeartbeatResponse;
    type Subscription = Tasks;

    const WORKS_DURING_HEARTBEAT: bool = false;
    const REJOINS_AT_ONCE: bool = false;

    async fn wait_to_join(&mut self) -> WakeReason {
        while self.link.state().lost.is_some() {
            self.link.wake_heartbeats.notified().await;
        }

        self.is_pinned = self.link.state().pinning != Pinning::Off;
        if self.is_pinned
            && let Err(error) = patterns::refresh_partitions(&self.app).await
        {
            self.app.fail(error);
        }
        WakeReason::Join
    }

    fn turn(&mut self) -> MemberAction<Tasks> {
        let mut state = self.link.state();
        if std::mem::take(&mut state.must_rejoin) {
            self.epoch = 0;
            self.reported = None;
        }
        if state.seen_at.elapsed() > self.app.config.max_poll_interval {
            tracing::warn!(
                application = self.app.id,
                "a thread was busy for longer than max.poll.interval.ms: it leaves the group"
            );
            return MemberAction::Leave;
        }

        // All tasks are revoked first, so they are committed by now.
        let must_pin = state.pinning == Pinning::Required && !self.is_pinned;
        if must_pin && state.owned == Tasks::default() {
            tracing::warn!(
                application = self.app.id,
                "the topics' partition counts have changed: rejoining the group with those of the \
                 existing repartition topics"
            );
            return MemberAction::Leave;
        }

        MemberAction::Stay {
            has_changes: self.reported.as_ref() != Some(&state.owned),
            subscription: state.owned.clone(),
        }
    }

    fn next_turn(&self, _: Instant) -> Option<Instant> {
        None
    }

    async fn changed(&mut self) {
        self.link.wake_heartbeats.notified().await;
    }

    /// Builds the next heartbeat. At epoch 0 it is a join, which also describes the member.
    fn heartbeat(&mut self, owned: Tasks) -> StreamsGroupHeartbeatRequest {
        // Always include the owned tasks. Otherwise the coordinator fences a member that missed the
        // response with its new epoch.
        let mut request = StreamsGroupHeartbeatRequest {
            active_tasks: Some(task_ids(&owned.active)),
            standby_tasks: Some(task_ids(&owned.standby)),
            warmup_tasks: Some(Vec::new()),
            ..self.request(self.epoch)
        };
        self.reported = Some(owned);

        if self.epoch == 0 {
            let config = &self.app.config;

            // A new tag forces a write, so a zombie coordinator cannot serve stale offsets.
            let tag = (
                "ottla.join".to_owned(),
                format!("{:x}", Random::from_entropy().next_u64()),
            );
            let tags = config.client_tags.clone().into_iter().chain([tag]);

            request.client_tags = Some(
                tags.map(|(key, value)| KeyValue {
                    key,
                    value,
                    ..Default::default()
                })
                .collect(),
            );

            request.topology = Some(patterns::group_topology(&self.app, self.is_pinned));
            request.rebalance_timeout_ms =
                i32::try_from(config.max_poll_interval.as_millis()).unwrap_or(i32::MAX);
            request.process_id = Some(self.app.directory.process_id.to_string());
            request.rack_id = config
                .input
                .string("client.rack")
                .filter(|rack| !rack.trim().is_empty())
                .map(str::to_owned);
            request.user_endpoint = config.server.as_ref().map(|server| Endpoint {
                host: server.host.clone(),
                port: server.port,
                ..Default::default()
            });
            request.endpoint_information_epoch = -1;
        }

        request
    }

    fn final_request(&self) -> StreamsGroupHeartbeatRequest {
        self.request(-1)
    }

    /// Applies a heartbeat response, and passes a changed assignment to the member.
    fn answered(&mut self, response: StreamsGroupHeartbeatResponse) -> HeartbeatOutcome {
        if response.error_code != 0 {
            self.reported = None;
            self.has_failed = true;
            return self.handle_error(
                ErrorCode::from_code(response.error_code),
                response.error_message,
            );
        }

        self.epoch = response.member_epoch;
        self.endpoints_epoch = response.endpoint_information_epoch;
        if let Some(endpoints) = &response.partitions_by_user_endpoint {
            self.app.learn_endpoints(endpoints);
        }

        let interval =
            Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0));
        let has_status = |code: i8| {
            response
                .status
                .iter()
                .flatten()
                .any(|status| status.status_code == code)
        };

        let has_topic_problem = [
            MISSING_SOURCE_TOPICS,
            MISSING_INTERNAL_TOPICS,
            INCORRECTLY_PARTITIONED_TOPICS,
        ]
        .into_iter()
        .any(has_status);

        let is_pending = has_topic_problem || has_status(ASSIGNMENT_DELAYED);
        self.handle_status(&response, interval);

        let mut state = self.link.state();
        state.epoch = self.epoch;

        // The response is stale if the member has dropped its tasks meanwhile.
        if !state.must_rejoin {
            let tasks = |ids: &[streams_group_heartbeat_response::TaskIds]| {
                task_set(ids.iter().map(|ids| (&ids.subtopology_id, &ids.partitions)))
            };
            let assigned = response
                .active_tasks
                .as_ref()
                .zip(response.standby_tasks.as_ref());
            let assigned = assigned.map(|(active, standby)| Tasks {
                active: tasks(active),
                standby: tasks(standby),
            });
            let target = assigned.or(state.target.clone()).unwrap_or_default();
            // While the assignment is pending, an empty one counts as none.
            let target = Some(target).filter(|target| !is_pending || *target != Tasks::default());

            if state.target != target {
                state.target = target;
                self.link.wake_member.notify_one();
            }
        }

        if std::mem::take(&mut self.has_failed) && response.active_tasks.is_none() {
            self.link.must_check.notify_one();
        }

        let is_waiting = is_pending
            || state
                .target
                .as_ref()
                .is_none_or(|target| target.active.is_empty());
        self.waits_since = is_waiting.then(|| self.waits_since.unwrap_or_else(Instant::now));

        // Back off as the wait grows, since the member may never be assigned tasks.
        let pause = self
            .waits_since
            .map_or(interval, |since| interval.min(since.elapsed() / 20));
        HeartbeatOutcome::Fine(pause.max(MIN_HEARTBEAT_INTERVAL))
    }

    fn unanswered(&mut self, error: ClientError) -> ClientError {
        self.reported = None;
        self.has_failed = true;
        if error.is_unsupported_version() {
            return ApiError::new(
                ErrorCode::UnsupportedVersion,
                Some(NOT_SUPPORTED.to_owned()),
            )
            .into();
        }
        // The first FindCoordinator request has to wait for `__consumer_offsets` to be created.
        if error.recovery().is_retriable()
            && self
                .has_problem_persisted(ErrorCode::NetworkException.code(), Duration::from_secs(3))
        {
            self.warn(format!(
                "the group's coordinator cannot be reached, and the application keeps trying: \
                 {error}"
            ));
        }
        error
    }

    fn on_lost(&mut self) {
        self.epoch = 0;
        self.reported = None;
        self.link.state().lost = Some("the member is no longer in the group".to_owned());
        self.link.wake_member.notify_one();
    }

    fn on_fenced(&mut self) {
        self.on_lost();
    }

    fn on_error(&mut self, error: ClientError) {
        let topics: Vec<&str> = self.app.topics(false).collect();
        self.app.fail(client_error(
            format!("the group cannot use the topics {}", topics.join(", ")),
            &error,
        ));
    }

    /// Fails the application, unless a join was rejected for its topology, which `run` handles.
    fn on_fatal(&mut self, error: ClientError) {
        let is_topology = error.is(ErrorCode::StreamsInvalidTopologyEpoch)
            || (error.is(ErrorCode::InvalidRequest)
                && error
                    .to_string()
                    .contains("Topology updates are not supported"));
        if is_topology && self.epoch == 0 {
            self.has_other_topology.store(true, Ordering::Relaxed);
        } else {
            self.app.fail(client_error(
                format!("failed to join or stay in the group {}", self.app.id),
                &error,
            ));
        }
    }

    fn debug(message: &str, error: Option<&ClientError>) {
        tracing::debug!(error = error.map(tracing::field::display), "{message}");
    }
}

impl Membership {
    fn request(&self, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest {
            group_id: self.app.id.clone(),
            member_id: self.link.member_id.clone(),
            member_epoch,
            // Reset after a failure: a new coordinator restarts this epoch at 0, making it
            // ambiguous.
            endpoint_information_epoch: if self.has_failed {
                -1
            } else {
                self.endpoints_epoch
            },
            ..Default::default()
        }
    }

    fn handle_error(&mut self, code: ErrorCode, message: Option<String>) -> HeartbeatOutcome {
        match code {
            // The member was removed from the group, which was then deleted.
            ErrorCode::GroupIdNotFound if self.epoch > 0 => HeartbeatOutcome::Fenced,
            ErrorCode::GroupIdNotFound => {
                let cause =
                    "it is a group of consumers, or of Java's Streams with group.protocol=classic";
                if self.has_problem_persisted(code.code(), OTHER_GROUP_TIMEOUT) {
                    let message =
                        format!("{cause}; stop its members, or choose another application id");
                    return HeartbeatOutcome::Fatal(ApiError::new(code, Some(message)).into());
                }
                self.warn(format!(
                    "waiting for the members of the group to leave, because {cause}"
                ));
                HeartbeatOutcome::Retry
            }
            ErrorCode::UnknownServerError
                if !self.is_pinned
                    && patterns::can_pin(&self.app)
                    && self.may_have_grown_input() =>
            {
                HeartbeatOutcome::Retry
            }
            code => classify_heartbeat_error(code, message, &self.app.id, NOT_SUPPORTED),
        }
    }

    /// Checks whether a grown input explains an unexpected error, and if so prepares to pin. Kafka
    /// 4.3 fails instead of sending the status, if a member has an `application.server`.
    fn may_have_grown_input(&mut self) -> bool {
        if patterns::has_grown_input(&self.app) {
            let mut state = self.link.state();
            state.pinning = Pinning::Required;
            state.target = None;
            self.link.wake_member.notify_one();
            return true;
        }

        let app = Arc::clone(&self.app);
        tokio::spawn(async move {
            drop(timeout(GROWTH_CHECK_TIMEOUT, patterns::refresh_partitions(&app)).await);
        });
        !self.has_problem_persisted(ErrorCode::UnknownServerError.code(), GROWTH_CHECK_TIMEOUT)
    }

    /// Handles the heartbeat's status codes, failing the application on unrecoverable ones.
    fn handle_status(&mut self, response: &StreamsGroupHeartbeatResponse, interval: Duration) {
        let Some(status) = response
            .status
            .iter()
            .flatten()
            .filter(|status| status.status_code != ASSIGNMENT_DELAYED)
            .max_by_key(|status| status.status_code)
        else {
            self.problem = None;
            self.app.status().stalls.group_warning = None;
            return self.warned.clear();
        };

        let detail = &status.status_detail;
        // The offset keeps status codes apart from the error codes that `problem` also holds.
        let code = i16::from(status.status_code) + 1000;

        let (max_wait, advice) = match status.status_code {
            MISSING_SOURCE_TOPICS if self.app.patterns.request_refresh() => (
                patterns::MISSING_TOPIC_GRACE.max(2 * interval),
                "Create them, and start the application again.",
            ),
            MISSING_SOURCE_TOPICS => (
                2 * interval,
                "Create them, and start the application again.",
            ),
            MISSING_INTERNAL_TOPICS if detail.contains("Unauthorized") => {
                (2 * interval, "Allow the application to create them.")
            }
            MISSING_INTERNAL_TOPICS => (
                self.app.config.task_timeout.max(2 * interval),
                "The brokers have not created them.",
            ),
            INCORRECTLY_PARTITIONED_TOPICS if !self.is_pinned && patterns::can_pin(&self.app) => {
                self.link.state().pinning = Pinning::Required;
                return;
            }
            INCORRECTLY_PARTITIONED_TOPICS => (
                Duration::ZERO,
                "Topics that are joined need the same number of partitions. If an input topic has \
                 grown, reset the application with kafka-streams-application-reset.",
            ),
            SHUTDOWN_APPLICATION => (Duration::ZERO, "See the log of that member."),
            _ => return self.warn(detail.clone()),
        };

        if self.has_problem_persisted(code, max_wait) {
            self.app.fail(StreamsError::Cluster(format!(
                "{} {advice}",
                detail.trim_end()
            )));
        } else if status.status_code == MISSING_SOURCE_TOPICS
            || self.has_problem_persisted(code, interval)
        {
            self.warn(format!("waiting: {detail}"));
        }
    }

    /// Records an error code, and returns whether it has persisted for at least `time`.
    fn has_problem_persisted(&mut self, code: i16, time: Duration) -> bool {
        let since = self
            .problem
            .filter(|(known, _)| *known == code)
            .map_or_else(Instant::now, |(_, since)| since);
        self.problem = Some((code, since));
        since.elapsed() >= time
    }

    fn warn(&mut self, warning: String) {
        if self.warned != warning {
            tracing::warn!(application = self.app.id, "{warning}");
            self.app.status().stalls.group_warning = Some(warning.clone());
            self.warned = warning;
        }
    }
}

/// Converts (sub-topology id, partitions) pairs to task ids.
fn task_set<'a>(partitions: impl Iterator<Item = (&'a String, &'a Vec<i32>)>) -> BTreeSet<TaskId> {
    let known = partitions.filter_map(|(subtopology, partitions)| {
        Some((subtopology.parse::<usize>().ok()?, partitions))
    });
    known
        .flat_map(|(subtopology, partitions)| {
            partitions
                .iter()
                .map(move |partition| TaskId::new(subtopology, *partition))
        })
        .collect()
}

fn task_ids(tasks: &BTreeSet<TaskId>) -> Vec<TaskIds> {
    let mut partitions: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for task in tasks {
        partitions
            .entry(task.subtopology)
            .or_default()
            .push(task.partition);
    }
    partitions
        .into_iter()
        .map(|(id, partitions)| TaskIds {
            subtopology_id: id.to_string(),
            partitions,
            ..Default::default()
        })
        .collect()
}
