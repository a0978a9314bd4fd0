//! The state shared by a running application's threads and its handle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{Admin, Cluster};
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::Topology;
use ottla_wire::protocol::messages::streams_group_heartbeat_response::{
    EndpointToPartitions, TopicPartition,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::config::{Config, OffsetReset};
use super::directory::Directory;
use super::fault::client_error;
use super::first_start::InitialPartitionCounts;
use super::matched::Patterns;
use super::offset_file::OffsetFile;
use super::pool::Pool;
use super::recent_drops::RecentDrops;
use super::stalls::{Restarts, Stalls};
use super::state::TaskState;
use super::status::{Endpoint, StreamsState, TaskId, TaskRole, TaskStatus};
use crate::byte_store::ByteStore;
use crate::description::{Changelog, Description};
use crate::error::StreamsError;
use crate::plan::Plan;
use crate::settings::{Counters, Settings};

/// The timeout for a member's final commit.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// How an application gets its tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Grouped,
    /// Runs all tasks without a group, and stores nothing in the cluster.
    Alone,
    /// Like `Alone`, but stops at the end offsets captured at startup.
    UntilEnd,
}

#[derive(Clone, Default)]
pub(super) struct ShutdownState {
    pub(super) is_stopping: bool,
    pub(super) error: Option<StreamsError>,
}

#[derive(Default)]
pub(super) struct MemberStatus {
    /// The member's active tasks. `None` while it has no assignment.
    pub(super) assigned: Option<BTreeSet<TaskId>>,
    pub(super) is_running: bool,
    pub(super) tasks: Vec<TaskStatus>,
    /// Lost tasks, kept until the next assignment so that their lag is still reported.
    pub(super) dropped: Vec<TaskStatus>,
    /// Set while the member is in a restart loop.
    pub(super) restarts: Option<Restarts>,
    /// The queryable state of the member's tasks.
    pub(super) leases: BTreeMap<TaskId, Arc<dyn ByteStore>>,
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) members: Vec<MemberStatus>,
    pub(super) counters: Counters,
    pub(super) recent_drops: RecentDrops,
    /// The number of partitions of each topic, as last seen.
    pub(super) partitions: BTreeMap<String, usize>,
    pub(super) first_start: InitialPartitionCounts,
    /// The active and the standby tasks at each `application.server`.
    pub(super) endpoints: Vec<(Endpoint, BTreeSet<TaskId>, BTreeSet<TaskId>)>,
    /// The inputs' latest known end offsets. A task knows only those of its last fetch.
    pub(super) ends: BTreeMap<ottla_client_core::TopicPartition, i64>,
    pub(super) stalls: Stalls,
    /// The number of times that a thread has restarted from its last commit.
    #[cfg_attr(
        not(feature = "metrics"),
        allow(dead_code, reason = "only the metrics show it")
    )]
    pub(super) restarts: u64,
    #[cfg_attr(
        not(feature = "metrics"),
        allow(dead_code, reason = "only the metrics show it")
    )]
    pub(super) committed_at_ms: Option<i64>,
    /// Whether a global table's topic was truncated, losing records that the local state has.
    pub(super) is_global_truncated: bool,
}

impl Status {
    /// Returns all members' tasks, including lost ones if `with_dropped`.
    pub(super) fn tasks(&self, with_dropped: bool) -> Vec<TaskStatus> {
        let all = self.members.iter().flat_map(|member| {
            member
                .tasks
                .iter()
                .chain(member.dropped.iter().filter(|_| with_dropped))
        });
        let mut tasks: Vec<TaskStatus> = all.cloned().collect();

        for task in tasks
            .iter_mut()
            .filter(|task| matches!(task.role, TaskRole::Active | TaskRole::Global))
        {
            for input in &mut task.inputs {
                let end = self.ends.get(&ottla_client_core::TopicPartition::new(
                    &input.topic,
                    task.id.partition,
                ));
                input.end_offset = input.end_offset.max(end.copied().unwrap_or(0));
            }
        }

        tasks.sort_by_key(|task| task.id);
        tasks
    }

    /// Returns why the application makes no progress.
    pub(super) fn stall(&self) -> Option<String> {
        self.stalls.cause(
            self.members
                .iter()
                .filter_map(|member| member.restarts.as_ref()),
        )
    }
}

pub(super) struct Application {
    pub(super) id: String,
    pub(super) mode: Mode,
    pub(super) plan: Arc<Plan>,
    pub(super) settings: Arc<Settings>,
    pub(super) config: Config,
    pub(super) offset_resets: BTreeMap<String, OffsetReset>,
    /// The topology to send to the group, before `patterns::group_topology` expands patterns.
    pub(super) group_topology: Topology,
    pub(super) patterns: Patterns,
    pub(super) cluster: Cluster,
    pub(super) admin: Admin,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) directory: Arc<Directory>,
    pub(super) offset_file: OffsetFile,
    /// The state of all global tables, if there are any.
    pub(super) global: Option<Arc<TaskState>>,
    pub(super) awaits_global: AtomicBool,
    pub(super) is_paused: AtomicBool,
    /// The state of recently closed tasks, kept open because they are often reassigned here.
    pub(super) parked: Mutex<BTreeMap<TaskId, (Arc<TaskState>, Instant)>>,
    pub(super) changing_topology: tokio::sync::Mutex<()>,
    /// The `retention.ms` of each changelog with time-based retention, by store index. Set once the
    /// internal topics have been checked.
    pub(super) retentions: tokio::sync::OnceCell<BTreeMap<usize, i64>>,
    /// One wake-up signal per member.
    pub(super) wakes: Vec<Arc<Notify>>,
    pub(super) status: Mutex<Status>,
    pub(super) state: watch::Sender<StreamsState>,
    pub(super) ending: watch::Sender<ShutdownState>,
    pub(super) pool: Arc<Pool>,
}

impl Application {
    pub(super) fn description(&self) -> &Description {
        &self.plan.description
    }

    /// Returns the global tables' topics, or the other tasks' named inputs and changelogs.
    pub(super) fn topics(&self, global: bool) -> impl Iterator<Item = &str> {
        let description = self.description();
        let is_grouped = self.mode == Mode::Grouped;
        description
            .subtopologies
            .iter()
            .filter(move |subtopology| subtopology.global == global)
            .flat_map(move |subtopology| {
                let inputs = subtopology
                    .inputs
                    .iter()
                    .filter(move |input| input.is_fixed() && (is_grouped || !input.internal));
                inputs
                    .map(|input| input.name.as_str())
                    .chain(subtopology.stores.iter().filter_map(move |store| {
                        match &description.stores[*store].changelog {
                            Changelog::Own(topic) if is_grouped && !global => Some(topic.as_str()),
                            _ => None,
                        }
                    }))
            })
    }

    pub(super) async fn list_offsets(
        &self,
        partitions: impl IntoIterator<Item = (ottla_client_core::TopicPartition, OffsetSpec)>,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<ottla_client_core::TopicPartition, i64>, StreamsError> {
        let specs: BTreeMap<_, _> = partitions.into_iter().collect();
        if specs.is_empty() {
            return Ok(BTreeMap::new());
        }
        let listed = self
            .admin
            .list_offsets(&specs, isolation)
            .await
            .into_iter()
            .map(|(partition, listed)| match listed {
                Ok(listed) => Ok((partition, listed.offset)),
                Err(error) => Err(client_error(
                    format_args!("cannot list the offsets of {partition}"),
                    &error,
                )),
            });
        listed.collect()
    }

    pub(super) fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    pub(super) fn parked(&self) -> MutexGuard<'_, BTreeMap<TaskId, (Arc<TaskState>, Instant)>> {
        self.parked.lock()
    }

    /// Keeps the state of a closed task for its next start.
    pub(super) fn park(&self, id: TaskId, state: Arc<TaskState>) {
        if !self.description().subtopologies[id.subtopology].global {
            state.revoke_leases();
            self.parked().insert(id, (state, Instant::now()));
        }
    }

    /// Writes and closes the state that has been parked for `time`.
    pub(super) fn close_parked(&self, time: Duration) -> Result<(), StreamsError> {
        let closed: Vec<_> = self
            .parked()
            .extract_if(.., |_, (_, since)| since.elapsed() >= time)
            .collect();
        closed
            .into_iter()
            .map(|(_, (state, _))| state.close())
            .fold(Ok(()), Result::and)
    }

    /// Stores a member's status, and derives the application's state from all members.
    pub(super) fn publish(&self, member: usize, mut published: MemberStatus, counters: Counters) {
        let mut status = self.status();
        // Remember the last tasks of a member that has none for now.
        if published.tasks.is_empty() && (published.assigned.is_none() || !published.is_running) {
            let before = std::mem::take(&mut status.members[member]);
            published.dropped = if before.tasks.is_empty() {
                before.dropped
            } else {
                before.tasks
            };
        }

        status.members[member] = published;
        status.counters += counters;
        status.recent_drops.add(Instant::now(), counters);
        let state = match &status.members {
            members if members.iter().any(|member| member.assigned.is_none()) => {
                StreamsState::Rebalancing
            }
            members if members.iter().all(|member| member.is_running) => StreamsState::Running,
            _ => StreamsState::Restoring,
        };
        self.state
            .send_if_modified(|known| std::mem::replace(known, state) != state);
    }

    pub(super) fn current_state(&self) -> StreamsState {
        let state = *self.state.borrow();
        let has_ended = matches!(state, StreamsState::Stopped | StreamsState::Failed);
        if !has_ended && self.status().stall().is_some() {
            StreamsState::Stalled
        } else {
            state
        }
    }

    /// Stores the active and standby tasks of each endpoint in the group.
    pub(super) fn learn_endpoints(&self, endpoints: &[EndpointToPartitions]) {
        let tasks = |topics: &[TopicPartition]| {
            let mut tasks = BTreeSet::new();
            for topic in topics {
                let reader = self
                    .description()
                    .subtopologies
                    .iter()
                    .position(|subtopology| {
                        subtopology
                            .inputs
                            .iter()
                            .any(|input| input.name == topic.topic)
                    });
                tasks.extend(
                    topic
                        .partitions
                        .iter()
                        .filter_map(|partition| Some(TaskId::new(reader?, *partition))),
                );
            }

            tasks
        };

        let known = endpoints.iter().map(|member| {
            let endpoint = Endpoint {
                host: member.user_endpoint.host.clone(),
                port: member.user_endpoint.port,
            };
            (
                endpoint,
                tasks(&member.active_partitions),
                tasks(&member.standby_partitions),
            )
        });
        self.status().endpoints = known.collect();
    }

    pub(super) fn wake_members(&self) {
        self.wakes.iter().for_each(|wake| wake.notify_one());
    }

    /// Returns whether non-global tasks may process records.
    pub(super) fn may_process(&self) -> bool {
        !self.awaits_global.load(Ordering::SeqCst) && !self.is_paused.load(Ordering::SeqCst)
    }

    /// Signals the members to commit and shut down.
    pub(super) fn stop(&self) {
        self.ending.send_modify(|ending| ending.is_stopping = true);
        self.wake_members();
    }

    /// Aborts the members without committing. Only the first error is kept.
    pub(super) fn fail(&self, error: StreamsError) {
        self.ending.send_modify(|ending| {
            ending.error.get_or_insert_with(|| {
                tracing::error!(application = self.id, "{error}");
                error
            });
        });
    }

    /// Waits until the members must abort: on an error, or `STOP_TIMEOUT` after a request to stop.
    pub(super) async fn aborted(&self) {
        let mut ending = self.ending.subscribe();
        drop(
            ending
                .wait_for(|ending| ending.is_stopping || ending.error.is_some())
                .await,
        );

        if tokio::time::timeout(
            STOP_TIMEOUT,
            ending.wait_for(|ending| ending.error.is_some()),
        )
        .await
        .is_err()
        {
            let message = format!(
                "the final commit took more than {} s; uncommitted records will be reprocessed on \
                 restart",
                STOP_TIMEOUT.as_secs()
            );
            self.fail(StreamsError::Unavailable(message));
        }
    }
}
