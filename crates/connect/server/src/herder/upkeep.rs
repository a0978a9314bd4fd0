//! What a herder does besides requests. Each loop compares what is with what should be, so it also
//! mends what a failure or another worker has left half done.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use ottla_client::retry::Backoff;
use ottla_connect_api::Properties;
use ottla_connect_core::config::Resolved;
use ottla_connect_core::storage::{ConfigState, Job, Notice, StatusRecord};
use ottla_connect_rest::bodies::TargetState;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::warn;

use super::core::Core;
use super::error::{HerderError, Result};
use super::leader_client::LeaderCall;

/// Statuses that are on their way get this long to arrive, before they count as overwritten.
const TIDY_PAUSE: Duration = Duration::from_millis(500);
const LEAD_PAUSE: Duration = Duration::from_secs(1);

impl Core {
    /// Starts and stops jobs as the configs change. Returns only if the config topic is damaged.
    pub(super) async fn follow_configs(self: &Arc<Core>, mut notices: mpsc::UnboundedReceiver<Notice>) -> anyhow::Error {
        let mut configs = self.configs.subscribe();
        loop {
            self.reschedule(&mut |_| {});
            tokio::select! {
                _ = configs.changed() => {}
                Some(notice) = notices.recv() => match notice {
                    Notice::Restart(request) => {
                        let plan = self.restart_plan(&request);
                        self.reschedule(&mut |schedule| plan.iter().for_each(|job| _ = schedule.restart(job)));
                    }
                    Notice::LogLevel { logger, level } => (self.surroundings.set_log_level)(&logger, &level),
                    Notice::LostRecords => {
                        let topic = self.worker.config().internal_topic("config").name;
                        return anyhow::anyhow!(
                            "the topic {topic} has lost records, or was deleted and created again; start this worker again, and create \
                             the connectors that are missing"
                        );
                    }
                },
            }
        }
    }

    /// Has the task configs stored that the connectors on this worker want.
    pub(super) async fn publish_task_configs(self: Arc<Core>) {
        let (mut reported, mut configs) = (self.reports.task_configs.subscribe(), self.configs.subscribe());
        let (mut busy, mut publishing) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            let names: Vec<String> = reported.borrow_and_update().keys().cloned().collect();
            for name in names {
                if !busy.contains(&name) && self.unpublished(&name).is_some() {
                    busy.insert(name.clone());
                    publishing.push(self.publish(name));
                }
            }
            tokio::select! {
                _ = reported.changed() => {}
                _ = configs.changed() => {}
                Some(name) = publishing.next() => drop(busy.take(&name)),
            }
        }
    }

    fn unpublished(&self, name: &str) -> Option<Arc<[Properties]>> {
        let (configs, job) = (self.configs.snapshot(), Job::connector(name));
        // The report of a connector that runs with an older config is gone before the next starts.
        let is_current = self.schedule.borrow().runs(&job, configs.revision_of(&job));
        let wanted = self.reports.task_configs.borrow().get(name).cloned();
        wanted.filter(|wanted| is_current && (configs.needs_task_configs(name, wanted) || self.has_old_secrets(&configs, name)))
    }

    /// Returns whether a connector's tasks have to start again, because its secrets are newer.
    fn has_old_secrets(&self, configs: &ConfigState, name: &str) -> bool {
        let stored = configs.connectors.get(name).filter(|_| configs.target_state(name) == TargetState::Started);
        stored.is_some_and(|stored| self.reports.applied_secrets().have_changed(name, stored.tasks_revision))
    }

    /// Notes the secrets with which tasks start. Each worker does, because it may get their connector.
    pub(super) async fn note_secrets(self: Arc<Core>) {
        let mut changes = self.configs.subscribe();
        loop {
            let configs = {
                // With the lock held first, no note can be newer than these configs.
                let mut applied = self.reports.applied_secrets();
                let configs = self.configs.snapshot();
                applied.keep_current(|name| configs.connectors.get(name).map(|stored| stored.tasks_revision));
                configs
            };
            for (name, stored) in configs.connectors.iter().filter(|(_, stored)| !stored.tasks.is_empty()) {
                if self.reports.applied_secrets().is_noted(name) || !stored.config.values().any(|value| value.contains("${")) {
                    continue;
                }
                let resolved = Resolved::new(self.worker.config(), &stored.config).await.and_then(Resolved::complete);
                let fingerprint = resolved.ok().map(|resolved| resolved.fingerprint());
                self.reports.applied_secrets().note(name, stored.tasks_revision, fingerprint);
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    async fn publish(&self, name: String) -> String {
        let (backoff, mut attempts) = (Backoff::new(Duration::from_millis(100), Duration::from_secs(10)), 0);
        while let Some(wanted) = self.unpublished(&name) {
            let stored = self.store_task_configs(&name, &wanted).await;
            if self.unpublished(&name).is_none() {
                break;
            }
            // The first attempts often meet a leader that is just going or coming.
            if let (Err(error), 2..) = (stored, attempts) {
                let message = format!("cannot store the task configs of {name}: {error}");
                warn!("{message}; trying again");
                if !self.worker.config().like_kafka() {
                    self.reports.set_last_error(&Job::connector(&name), message);
                }
            }
            sleep(backoff.pause(attempts)).await;
            attempts = attempts.saturating_add(1);
        }
        name
    }

    async fn store_task_configs(&self, name: &str, configs: &[Properties]) -> Result<()> {
        match self.write_task_configs(name, configs).await {
            Err(HerderError::Forward { url, .. }) => {
                self.call_leader(&url, LeaderCall::TaskConfigs, name, json!(configs).to_string().into()).await
            }
            written => written,
        }
    }

    /// Restores the statuses of this worker's jobs. The leader removes those of deleted jobs.
    pub(super) async fn tidy_statuses(self: Arc<Core>) {
        let (mut statuses, mut configs, mut membership) =
            (self.statuses.subscribe(), self.configs.subscribe(), self.membership.subscribe());
        loop {
            sleep(TIDY_PAUSE).await;
            let (is_member, leads) = {
                let group = membership.borrow_and_update();
                (group.is_member(), group.term().is_some())
            };
            statuses.mark_unchanged();
            if is_member {
                self.reports.repair();
            }
            if leads {
                self.forget_deleted();
                self.forget_late_entries();
            }
            tokio::select! {
                _ = statuses.changed() => {}
                _ = configs.changed() => {}
                _ = membership.changed() => {}
            }
        }
    }

    pub(super) fn forget_deleted(&self) {
        let (statuses, configs) = (self.statuses.read(), self.configs.snapshot());
        let jobs: Vec<_> = statuses.jobs.keys().filter(|job| configs.revision_of(job).is_none()).cloned().collect();
        let connectors: Vec<_> = statuses.topics.keys().filter(|name| !configs.connectors.contains_key(*name)).cloned().collect();
        drop(statuses);
        jobs.into_iter().for_each(|job| self.statuses.put(StatusRecord::Job(job, None)));
        connectors.iter().for_each(|name| self.statuses.reset_topics(name));
    }

    /// Removes what a task on another worker has stored after its connector was deleted.
    fn forget_late_entries(&self) {
        let (statuses, configs) = (self.statuses.read(), self.configs.snapshot());
        let deleted = statuses.ledgers.keys().chain(statuses.snapshots.keys()).filter(|name| !configs.connectors.contains_key(*name));
        let removals: Vec<_> = deleted.flat_map(|name| statuses.removals(name)).collect();
        drop(statuses);
        removals.into_iter().for_each(|record| self.statuses.put(record));
    }

    /// Does [`Core::lead`] after each rebalance that makes this worker the leader, and when a key is
    /// due.
    pub(super) async fn keep_leading(self: Arc<Core>) {
        let mut membership = self.membership.subscribe();
        loop {
            let leads = {
                let group = membership.borrow_and_update();
                group.term().is_some() && !group.is_rebalancing
            };
            let pause = match if leads { self.lead().await } else { Ok(Duration::MAX) } {
                Ok(pause) => pause,
                Err(HerderError::Failed(error)) => {
                    warn!("{error}; trying again");
                    LEAD_PAUSE
                }
                Err(_) => LEAD_PAUSE,
            };
            tokio::select! {
                _ = membership.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }
}
