//! Stops a worker's jobs when the group may have given them to others.
//!
//! The member loop sends no heartbeats while it waits for a join or for a task to stop, but other
//! tasks keep running. So the lease sends its own heartbeats, and expires `session.timeout.ms`
//! after the last successful one.
//!
//! Source: `WorkerCoordinator.poll`, which revokes when it finds no coordinator.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::admin::MemberToRemove;
use ottla_client_core::cluster::CoordinatorKind;
use ottla_client_core::{Admin, ApiError, ClientError, Cluster, ErrorCode, GroupSettings};
use ottla_wire::protocol::messages::HeartbeatRequest;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use crate::herder::core::Core;
use crate::herder::membership::Leader;
use crate::herder::schedule::Schedule;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(in crate::herder) struct Lease<'a> {
    core: &'a Arc<Core>,
    cluster: Cluster,
    group: &'a GroupSettings,
    /// Set when the worker has dropped jobs that the leader still considers assigned to it.
    pub(super) must_rejoin: AtomicBool,
    pub(super) wake: Arc<Notify>,
}

impl<'a> Lease<'a> {
    pub(in crate::herder) fn new(
        core: &'a Arc<Core>,
        cluster: Cluster,
        group: &'a GroupSettings,
    ) -> Lease<'a> {
        Lease {
            core,
            cluster,
            group,
            must_rejoin: AtomicBool::new(false),
            wake: Arc::default(),
        }
    }

    /// Extends the lease, because the coordinator has accepted a request that was sent at `sent`.
    pub(super) fn renew(&self, sent: Instant) {
        self.core.membership.send_if_modified(|group| {
            group.lease = group.lease.max(Some(sent + self.group.session_timeout));
            false
        });
    }

    pub(super) fn give_up(&self, reason: &str) {
        self.core.membership.send_modify(|group| {
            if !matches!(group.leader, Leader::Unknown(_)) {
                warn!("{reason}, so it stops its connectors and tasks until it has joined again");
                group.leader = Leader::Unknown(reason.to_owned());
            }
        });
        self.core.reschedule(&mut Schedule::revoke_all);
        self.must_rejoin.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Keeps the lease alive until the future is dropped.
    pub(in crate::herder) async fn keep(&self) {
        tokio::join!(self.send_heartbeats(), self.watch());
    }

    /// Revokes all jobs when the lease expires, and wakes the member on config changes.
    async fn watch(&self) {
        let mut membership = self.core.membership.subscribe();
        let mut configs = self.core.configs.subscribe();
        loop {
            let end = {
                let group = membership.borrow_and_update();
                group
                    // An unknown leader means that the jobs have already been given up.
                    .lease
                    .filter(|_| !matches!(group.leader, Leader::Unknown(_)))
            };

            if end.is_some_and(|end| end <= Instant::now()) {
                self.give_up(
                    "this worker has not reached its group's coordinator within session.timeout.ms",
                );
                continue;
            }

            tokio::select! {
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => {}
                _ = membership.changed() => {}
                _ = configs.changed() => self.wake.notify_one(),
            }
        }
    }

    /// Sends heartbeats while this worker has a generation, and renews the lease on each reply that
    /// confirms its membership.
    async fn send_heartbeats(&self) {
        let mut pause = self.group.heartbeat_interval;
        loop {
            sleep(pause).await;
            let ((member_id, generation_id), sent) =
                (self.core.membership.borrow().member.clone(), Instant::now());
            pause = self.group.heartbeat_interval;
            if generation_id < 0 {
                continue;
            }

            let request = HeartbeatRequest {
                group_id: self.group.group_id.clone(),
                generation_id,
                member_id,
                ..Default::default()
            };

            // If the coordinator hangs, there must be time left to find its successor.
            match self
                .heartbeat(
                    &self.cluster.until(sent + self.group.session_timeout / 2),
                    &request,
                )
                .await
            {
                // This generation is over, so the lease is not renewed.
                Err(error)
                    if error.is(ErrorCode::IllegalGeneration)
                        || error.is(ErrorCode::UnknownMemberId) => {}
                Err(error) if !error.is(ErrorCode::RebalanceInProgress) => {
                    pause = pause.min(RETRY_PAUSE);
                    let coordinator = Some((CoordinatorKind::Group, request.group_id.as_str()));
                    self.cluster
                        .until(Instant::now() + self.group.heartbeat_interval)
                        .recover(&error, None, coordinator)
                        .await;
                }
                // Success, or a rebalance in progress: this worker is still a member.
                _ => self.renew(sent),
            }
        }
    }

    async fn heartbeat(
        &self,
        cluster: &Cluster,
        request: &HeartbeatRequest,
    ) -> Result<(), ClientError> {
        let coordinator = cluster
            .coordinator(CoordinatorKind::Group, &request.group_id)
            .await?;
        ApiError::check(
            cluster.send_to(coordinator, request).await?.error_code,
            None,
        )
    }

    /// Removes this worker's stale member after a crash, so joining need not await its session.
    ///
    /// The client id must contain this process's listen address, so another member with the same id
    /// and host must be dead. If it is alive after all, it loses its jobs and rejoins.
    pub(in crate::herder) async fn remove_predecessor(&self) {
        let admin = Admin::new(self.cluster.clone());
        let groups = [self.group.group_id.clone()];
        loop {
            sleep(RETRY_PAUSE).await;
            let (own_id, generation) = self.core.membership.borrow().member.clone();
            let has_joined = generation >= 0;
            if has_joined {
                return;
            }

            let Some(Ok(group)) = admin
                .describe_classic_groups(&groups)
                .await
                .remove(&groups[0])
            else {
                continue;
            };

            let Some(own) = group
                .members
                .iter()
                .find(|member| member.member_id == own_id)
            else {
                continue;
            };

            let earlier = group.members.iter().filter(|member| {
                member.member_id != own_id
                    && (&member.client_id, &member.host) == (&own.client_id, &own.host)
            });
            let earlier: Vec<_> = earlier
                .map(|member| MemberToRemove {
                    member_id: member.member_id.clone(),
                    group_instance_id: None,
                })
                .collect();

            if !earlier.is_empty()
                && admin
                    .remove_members_from_group(&groups[0], &earlier)
                    .await
                    .is_ok()
            {
                info!(
                    "replaced this worker's previous member in the group {}",
                    groups[0]
                );
            }
            return;
        }
    }
}
