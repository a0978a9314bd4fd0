//! A worker's group membership: rebalance callbacks and leader-side assignment.
//!
//! Invariant: a worker joins only after the jobs that it no longer holds have stopped.
//!
//! Source: `WorkerCoordinator`, `DistributedHerder.handleRebalanceCompleted`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::{
    BoxFuture, ClientError, ErrorCode, Group, GroupProtocol, JoinInterruption, NextStep,
};
use ottla_connect_core::storage::Job;
use ottla_wire::protocol::codec::EncodeError;
use ottla_wire::protocol::messages::JoinGroupResponse;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::assignor::{Assignor, Members, ReservedJobs};
use super::lease::Lease;
use super::protocol::{Assignment, Protocol, WorkerState};
use crate::herder::core::{CONFIG_TIMEOUT, Core};
use crate::herder::membership::Leader;
use crate::herder::schedule::Schedule;
use crate::herder::settings::{ClusterSettings, NO_URL};

/// The backoff before rejoining after a rejection or a failed assignment.
const REJOIN_BACKOFF: Duration = Duration::from_secs(1);

pub(in crate::herder) struct Member<'a> {
    core: &'a Arc<Core>,
    settings: &'a ClusterSettings,
    lease: &'a Lease<'a>,
    assignor: Assignor,
    began: Instant,
    protocol: Option<Protocol>,
    state: WorkerState,
    joined_at: Instant,
    term: u64,
    /// The job owners computed as leader, held until the assignment arrives.
    owners: BTreeMap<Job, String>,
    /// When the delay of the last assignment ends.
    rejoin_at: Option<Instant>,
    is_behind: bool,
    /// Why the coordinator rejected the last join.
    pub(in crate::herder) refusal: Option<String>,
}

impl<'a> Member<'a> {
    pub(in crate::herder) fn new(
        core: &'a Arc<Core>,
        settings: &'a ClusterSettings,
        lease: &'a Lease<'a>,
    ) -> Member<'a> {
        Member {
            core,
            settings,
            lease,
            assignor: Assignor::new(settings.max_delay),
            began: Instant::now(),
            protocol: None,
            state: WorkerState::default(),
            joined_at: Instant::now(),
            term: 0,
            owners: BTreeMap::new(),
            rejoin_at: None,
            is_behind: false,
            refusal: None,
        }
    }

    /// Reads the config topic up to `revision`, and returns whether that succeeded. Reaching the
    /// end also counts, because compaction may have removed the last records.
    async fn catch_up(&self, revision: i64) -> bool {
        if self.core.configs.snapshot().revision >= revision {
            return true;
        }
        let Ok(configs) = self.core.latest_configs(self.settings.sync_timeout).await else {
            return false;
        };
        if configs.revision < revision {
            warn!(
                "another worker of the group {} has read configs beyond the end of this worker's \
                 config topic; if their config.storage.topic differs, some connectors will not \
                 run, so give them the same one, or each its own group.id",
                self.settings.group.group_id
            );
        }
        true
    }

    /// As the leader, computes each member's encoded assignment.
    async fn assign(
        &mut self,
        response: &JoinGroupResponse,
    ) -> Result<Vec<(String, Bytes)>, EncodeError> {
        let protocol = Protocol::from_name(response.protocol_name.as_deref().unwrap_or_default());
        let mut members = Members::new();
        for member in &response.members {
            match WorkerState::decode(member.metadata.clone()) {
                Ok(state) => drop(members.insert(member.member_id.clone(), state)),
                Err(error) => warn!(
                    "the member {} gets no work, because its metadata cannot be read: {error}",
                    member.member_id
                ),
            }
        }

        let urls: BTreeSet<&str> = members.values().map(|state| state.url.as_str()).collect();
        if urls.len() < members.len() && self.core.context.leader_client.is_some() {
            warn!(
                "two workers advertise the same URL, so they cannot reach each other; give each \
                 its own listeners or rest.advertised.host.name"
            );
        }

        let newest_revision = members
            .values()
            .map(|state| state.revision)
            .max()
            .unwrap_or(0);
        let is_failed = !self.catch_up(newest_revision).await;
        let configs = self.core.configs.snapshot();

        // Only the leader stores task configs and fences tasks, and followers need REST for that.
        let lacks_ports = urls.contains(NO_URL);
        let exactly_once = self.core.worker.config().exactly_once();
        let is_reserved = |job: &Job| lacks_ports && (job.task.is_none() || exactly_once);
        let reserved = ReservedJobs {
            member: &response.leader,
            jobs: &is_reserved,
        };

        let mut assignments = match is_failed {
            true => BTreeMap::new(),
            false => self.assignor.assign_with_reserved(
                &reserved,
                protocol,
                &configs.jobs(),
                &members,
                self.began.elapsed(),
            ),
        };

        self.owners.clear();
        for (id, state) in &members {
            let assigned = assignments
                .get(id)
                .into_iter()
                .flat_map(|assignment| &assignment.assigned);
            self.owners.extend(
                state
                    .held
                    .iter()
                    .chain(assigned)
                    .map(|job| (job.clone(), state.url.clone())),
            );
        }

        let leader = &response.leader;
        let leader_url = &self.core.context.url;
        let revision = configs.revision.max(newest_revision);
        let encode = |id: &String| {
            let jobs = assignments.remove(id).unwrap_or_default();
            let assignment = Assignment {
                is_failed,
                leader: leader.clone(),
                leader_url: leader_url.clone(),
                revision,
                ..jobs
            };
            Ok((id.clone(), assignment.encode(protocol)?))
        };

        response
            .members
            .iter()
            .map(|member| &member.member_id)
            .map(encode)
            .collect()
    }

    /// Applies this worker's assignment. An error means that it must rejoin or leave the group.
    async fn accept(
        &mut self,
        generation: i32,
        protocol: Protocol,
        assignment: Assignment,
    ) -> Result<(), JoinInterruption> {
        let Assignment {
            is_failed,
            leader,
            leader_url,
            revision,
            assigned,
            revoked,
            delay,
        } = assignment;

        self.lease.renew(self.joined_at);

        // The group may just have switched to the eager protocol, while members still held jobs.
        let revoked = if protocol == Protocol::Eager {
            &self.state.held - &assigned
        } else {
            revoked
        };
        self.core
            .reschedule(&mut |schedule| schedule.revoke(&revoked));

        if !self.catch_up(revision).await {
            self.is_behind = true;
            self.lease
                .give_up("this worker cannot read the config topic within worker.sync.timeout.ms");
            return Err(NextStep::Leave("taking too long to read the log").into());
        }

        if is_failed {
            sleep(REJOIN_BACKOFF).await;
            return Err(NextStep::Join.into());
        }

        self.protocol = Some(protocol);
        self.refusal = None;

        self.core.membership.send_modify(|group| {
            let (own_id, _) = &group.member;
            let leader = if leader == *own_id {
                let was_leader = matches!(group.leader, Leader::This { .. });
                if !was_leader {
                    self.term += 1;
                }
                Leader::This { term: self.term }
            } else {
                self.assignor = Assignor::new(self.settings.max_delay);
                self.owners.clear();
                Leader::Other {
                    url: leader_url.clone(),
                }
            };

            let previous = std::mem::replace(&mut group.leader, leader);
            if previous != group.leader {
                info!(
                    "the leader of the group {} is {leader_url}",
                    self.settings.group.group_id
                );
            }

            group.is_rebalancing = false;
            group.generation = generation;
            group.owners = std::mem::take(&mut self.owners);
        });

        // If the process was suspended since the join, its assignment may be stale.
        if !self.core.membership.borrow().is_member() {
            return Err(NextStep::Join.into());
        }

        if !(assigned.is_empty() && revoked.is_empty()) {
            info!(
                "generation {generation}: {} connectors and tasks assigned to this worker, {} \
                 revoked",
                assigned.len(),
                revoked.len()
            );
        }

        // Startup scripts wait for these Kafka log lines.
        info!("Joined group at generation {generation}");
        info!("Starting connectors and tasks using config offset {revision}");
        self.core
            .reschedule(&mut |schedule| schedule.assign(assigned.clone(), revision));
        info!("Finished starting connectors and tasks");
        self.rejoin_at = (!delay.is_zero()).then(|| Instant::now() + delay);

        if self.rejoin_at.is_some() {
            info!(
                "a worker has left; delaying reassignment of its connectors and tasks by {} ms",
                delay.as_millis()
            );
            let wake = Arc::clone(&self.lease.wake);
            tokio::spawn(async move {
                sleep(delay).await;
                wake.notify_one();
            });
        }

        // Rejoin after a revocation, so that the leader can reassign the stopped jobs.
        if revoked.is_empty() {
            Ok(())
        } else {
            Err(NextStep::Join.into())
        }
    }
}

fn to_client_error(error: EncodeError) -> ClientError {
    ClientError::Api(ottla_client_core::ApiError::new(
        ErrorCode::InvalidRequest,
        Some(error.to_string()),
    ))
}

impl GroupProtocol for Member<'_> {
    fn protocol_type(&self) -> &'static str {
        "connect"
    }

    fn wait_to_join(&mut self) -> BoxFuture<'_, NextStep> {
        Box::pin(async move {
            if std::mem::take(&mut self.is_behind) {
                sleep(self.settings.unsync_backoff).await;
                // Wait until the configs are readable, to avoid triggering repeated rebalances.
                while self.core.latest_configs(CONFIG_TIMEOUT).await.is_err() {
                    sleep(REJOIN_BACKOFF).await;
                }
            }
            match (&self.refusal, self.protocol) {
                // A rejection at startup means a misconfiguration.
                (Some(_), None) => return NextStep::End,
                (Some(_), Some(_)) => sleep(REJOIN_BACKOFF).await,
                (None, _) => {}
            }
            NextStep::Join
        })
    }

    fn on_join_prepare<'a>(
        &'a mut self,
        _group: &'a mut Group,
    ) -> BoxFuture<'a, Result<(), NextStep>> {
        Box::pin(async move {
            self.core
                .membership
                .send_modify(|group| group.is_rebalancing = true);
            if self.protocol == Some(Protocol::Eager) {
                self.core.reschedule(&mut Schedule::revoke_all);
            }
            self.lease.must_rejoin.store(false, Ordering::Release);
            let revision = self.core.configs.snapshot().revision;
            let held = self.core.schedule.borrow().held();
            self.state = WorkerState {
                url: self.core.context.url.clone(),
                revision,
                held,
            };
            self.core.settle(&|_| true).await;
            Ok(())
        })
    }

    fn metadata(&self, _group: &Group) -> Result<Vec<(String, Bytes)>, ClientError> {
        let offered = Protocol::ALL
            .into_iter()
            .filter(|protocol| *protocol <= self.settings.protocol);
        offered
            .map(|protocol| {
                Ok((
                    protocol.name().to_owned(),
                    self.state.encode(protocol).map_err(to_client_error)?,
                ))
            })
            .collect()
    }

    fn on_joined(&mut self) {
        self.joined_at = Instant::now();
    }

    fn on_leader_elected<'a>(
        &'a mut self,
        _group: &'a mut Group,
        response: &'a JoinGroupResponse,
    ) -> BoxFuture<'a, Result<Vec<(String, Bytes)>, JoinInterruption>> {
        Box::pin(async move { Ok(self.assign(response).await.map_err(to_client_error)?) })
    }

    fn on_join_complete<'a>(
        &'a mut self,
        group: &'a mut Group,
        name: &'a str,
        assignment: Bytes,
    ) -> BoxFuture<'a, Result<(), JoinInterruption>> {
        Box::pin(async move {
            match Assignment::decode(assignment) {
                Ok(assignment) => {
                    self.accept(group.generation(), Protocol::from_name(name), assignment)
                        .await
                }
                Err(error) => {
                    warn!("the leader's assignment cannot be read: {error}");
                    sleep(REJOIN_BACKOFF).await;
                    Err(NextStep::Join.into())
                }
            }
        })
    }

    fn check(&mut self, _group: &mut Group) -> Option<NextStep> {
        let configs = self.core.configs.snapshot();
        let is_due = self.rejoin_at.is_some_and(|due| due <= Instant::now())
            || self.lease.must_rejoin.load(Ordering::Acquire);
        (is_due || self.core.schedule.borrow().needs_rebalance(&configs)).then_some(NextStep::Join)
    }

    fn wake(&self) -> &Notify {
        &self.lease.wake
    }

    fn on_lost(&mut self) {
        self.assignor = Assignor::new(self.settings.max_delay);
        self.lease.give_up("this worker was removed from the group");
    }

    fn on_member_changed(&mut self, member_id: &str, generation: i32) {
        self.core
            .membership
            .send_modify(|group| group.member = (member_id.to_owned(), generation));
    }

    fn on_error(&mut self, error: ClientError) {
        let advice = match error.code() {
            Some(ErrorCode::GroupAuthorizationFailed) => "; allow this user Read on the group",
            Some(ErrorCode::InconsistentGroupProtocol) => {
                "; other programs use the group, so choose another group.id"
            }
            Some(ErrorCode::InvalidSessionTimeout) => "; change session.timeout.ms",
            _ => "",
        };
        let refusal = format!(
            "cannot join the group {}: {}{advice}",
            self.settings.group.group_id,
            error.to_string().trim_end_matches('.')
        );
        if self.protocol.is_some() && self.refusal.as_ref() != Some(&refusal) {
            error!("{refusal}");
        }
        self.refusal = Some(refusal);
    }
}
