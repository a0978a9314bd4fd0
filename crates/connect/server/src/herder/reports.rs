//! Takes what the worker reports, and turns it into statuses.
//!
//! Source: the listener methods of `AbstractHerder`.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use ottla_connect_api::Properties;
use ottla_connect_core::storage::{ConfigStore, Discovery, Job, LastError, State, Status, StatusRecord, StatusStore};
use ottla_connect_worker::{Report, RunState, StatusListener, TaskId};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::internal::sync::Mutex;
use tokio::sync::watch;

use super::applied_secrets::AppliedSecrets;
use super::membership::Membership;

pub(super) struct Reports {
    worker_id: String,
    configs: Arc<ConfigStore>,
    statuses: Arc<StatusStore>,
    membership: watch::Receiver<Membership>,
    /// The statuses of the jobs that run here. The lock also keeps their writes in order.
    own: Mutex<BTreeMap<Job, Status>>,
    /// What each connector that runs here wants for its tasks.
    pub(super) task_configs: watch::Sender<BTreeMap<String, Arc<[Properties]>>>,
    applied_secrets: Mutex<AppliedSecrets>,
}

impl Reports {
    pub(super) fn new(
        worker_id: String,
        configs: Arc<ConfigStore>,
        statuses: Arc<StatusStore>,
        membership: watch::Receiver<Membership>,
    ) -> Reports {
        let (own, task_configs, applied_secrets) = Default::default();
        Reports { worker_id, configs, statuses, membership, own, task_configs, applied_secrets }
    }

    pub(super) fn applied_secrets(&self) -> MutexGuard<'_, AppliedSecrets> {
        self.applied_secrets.lock()
    }

    fn status(&self, state: State, trace: Option<String>, last_error: Option<LastError>) -> Status {
        let (generation, version) = (self.membership.borrow().generation, Some(env!("CARGO_PKG_VERSION").to_owned()));
        Status { state, trace, worker_id: self.worker_id.clone(), generation, version, last_error }
    }

    fn report(&self, job: Job, report: Report) {
        let state = match report.state {
            RunState::Unassigned => State::Unassigned,
            RunState::Running => State::Running,
            RunState::Paused => State::Paused,
            RunState::Stopped => State::Stopped,
            RunState::Failed => State::Failed,
        };
        let (status, configs, mut own) = (self.status(state, report.trace, report.last_error), self.configs.snapshot(), self.own.lock());
        match state {
            State::Unassigned => own.remove(&job),
            _ => own.insert(job.clone(), status.clone()),
        };
        if configs.revision_of(&job).is_none() {
            if !configs.connectors.contains_key(&job.connector) {
                self.statuses.reset_topics(&job.connector);
            }
            return self.statuses.put(StatusRecord::Job(job, None));
        }
        // A worker that was thrown out of the group learns so by failures, and then stops its jobs.
        let may_be_stale = state == State::Unassigned || !self.membership.borrow().is_member();
        if !(may_be_stale && self.statuses.read().is_outdated(&job, &status)) {
            self.statuses.put(StatusRecord::Job(job, Some(status)));
        }
    }

    pub(super) fn restarting(&self, job: &Job) {
        self.statuses.put(StatusRecord::Job(job.clone(), Some(self.status(State::Restarting, None, None))));
    }

    /// Shows a trouble of the herder's in the status of a job that runs here.
    pub(super) fn set_last_error(&self, job: &Job, message: String) {
        if let Some(status) = self.own.lock().get_mut(job) {
            status.last_error = Some(LastError { message, timestamp: SystemClock::new().now_ms() });
            self.statuses.put(StatusRecord::Job(job.clone(), Some(status.clone())));
        }
    }

    /// Writes again the statuses of this worker's jobs that a late write of another has replaced.
    pub(super) fn repair(&self) {
        let (configs, generation) = (self.configs.snapshot(), self.membership.borrow().generation);
        for (job, status) in self.own.lock().iter_mut().filter(|(job, _)| configs.revision_of(job).is_some()) {
            if self.statuses.read().jobs.get(job) != Some(status) {
                status.generation = generation;
                self.statuses.put(StatusRecord::Job(job.clone(), Some(status.clone())));
            }
        }
    }
}

impl StatusListener for Reports {
    fn on_connector(&self, connector: &str, report: Report) {
        if matches!(report.state, RunState::Unassigned | RunState::Paused | RunState::Stopped) {
            self.task_configs.send_if_modified(|configs| configs.remove(connector).is_some());
        }
        self.report(Job::connector(connector), report);
    }

    fn on_task(&self, task: &TaskId, report: Report) {
        self.report(Job::task(&task.connector, task.task), report);
    }

    fn on_topic(&self, task: &TaskId, topic: &str) {
        if !self.statuses.read().topics.get(&task.connector).is_some_and(|topics| topics.contains(topic)) {
            let discovery = Some(Discovery { task: task.task, timestamp: SystemClock::new().now_ms() });
            self.statuses.put(StatusRecord::Topic { connector: task.connector.clone(), topic: topic.to_owned(), discovery });
        }
    }

    fn on_secrets(&self, connector: &str, fingerprint: u64) {
        let mut applied = self.applied_secrets();
        if let Some(stored) = self.configs.snapshot().connectors.get(connector) {
            applied.compare(connector, stored.revision, stored.tasks_revision, fingerprint);
        }
    }

    fn on_task_configs(&self, connector: &str, configs: Vec<Properties>) {
        self.task_configs.send_modify(|all| drop(all.insert(connector.to_owned(), configs.into())));
    }
}
