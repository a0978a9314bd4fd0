//! Decides what this worker starts and stops, from the configs and the jobs that it holds. It is
//! pure.
//!
//! Invariant: a task starts with new configs only after the connector's old tasks have stopped,
//! because the new ones may divide the work differently. On this worker the schedule sees to that.
//! On the others a rebalance does: a worker stops its outdated tasks before it joins.

use std::collections::BTreeMap;

use crate::storage::{ConfigState, Job, Jobs, Revision};
use crate::worker::TargetState;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Start(Job),
    /// [`Schedule::stopped`] must follow.
    Stop(Job),
    /// Applies to the connector and its tasks.
    SetTargetState(String, TargetState),
}

/// A job that the worker has been told to start.
struct Slot {
    revision: Revision,
    target_state: TargetState,
    is_stopping: bool,
    must_restart: bool,
}

pub(super) struct Schedule {
    /// `None` for a standalone worker, which runs all jobs.
    held: Option<Jobs>,
    /// The revision of the configs that the last assignment was made for.
    assigned_at: Revision,
    slots: BTreeMap<Job, Slot>,
}

impl Schedule {
    pub(super) fn standalone() -> Schedule {
        Schedule { held: None, assigned_at: Revision::MAX, slots: BTreeMap::new() }
    }

    pub(super) fn distributed() -> Schedule {
        Schedule { held: Some(Jobs::new()), assigned_at: 0, slots: BTreeMap::new() }
    }

    pub(super) fn held(&self) -> Jobs {
        self.held.clone().unwrap_or_default()
    }

    /// The caller must have read the configs up to `revision`.
    pub(super) fn assign(&mut self, jobs: Jobs, revision: Revision) {
        self.held.get_or_insert_default().extend(jobs);
        self.assigned_at = revision;
    }

    pub(super) fn revoke(&mut self, jobs: &Jobs) {
        self.held.get_or_insert_default().retain(|job| !jobs.contains(job));
    }

    pub(super) fn revoke_all(&mut self) {
        self.held = Some(Jobs::new());
    }

    pub(super) fn needs_rebalance(&self, configs: &ConfigState) -> bool {
        configs.rebalance_revision > self.assigned_at
    }

    /// Returns whether the job runs here with the config of this revision, and is not told to stop.
    pub(super) fn runs(&self, job: &Job, revision: Option<Revision>) -> bool {
        self.slots.get(job).is_some_and(|slot| !slot.is_stopping && Some(slot.revision) == revision)
    }

    /// Returns whether the job is this worker's. One that has not started yet needs no restart.
    pub(super) fn restart(&mut self, job: &Job) -> bool {
        if let Some(slot) = self.slots.get_mut(job) {
            slot.must_restart = true;
        }
        self.held.as_ref().is_none_or(|held| held.contains(job))
    }

    pub(super) fn stopping(&self) -> impl Iterator<Item = &Job> {
        self.slots.iter().filter(|(_, slot)| slot.is_stopping).map(|(job, _)| job)
    }

    /// Returns whether the job was stopped for a restart that a user has asked for.
    pub(super) fn stopped(&mut self, job: &Job) -> bool {
        self.slots.remove(job).is_some_and(|slot| slot.must_restart)
    }

    pub(super) fn plan(&mut self, configs: &ConfigState) -> Vec<Step> {
        let mut wanted = self.held.clone().unwrap_or_else(|| configs.jobs());
        wanted.retain(|job| job.task.is_none() || configs.target_state(&job.connector) != TargetState::Stopped);
        let mut steps = Vec::new();
        for (job, slot) in self.slots.iter_mut().filter(|(_, slot)| !slot.is_stopping) {
            let target_state = configs.target_state(&job.connector);
            if slot.must_restart || !wanted.contains(job) || configs.revision_of(job) != Some(slot.revision) {
                slot.is_stopping = true;
                steps.push(Step::Stop(job.clone()));
            } else if std::mem::replace(&mut slot.target_state, target_state) != target_state {
                steps.push(Step::SetTargetState(job.connector.clone(), target_state));
            }
        }
        steps.dedup();
        for job in wanted {
            let Some(revision) = configs.revision_of(&job).filter(|_| !self.slots.contains_key(&job)) else { continue };
            // The tasks here all have one revision, because none starts beside an outdated one.
            let mut tasks = self.slots.range(Job::all_of(&job.connector)).filter(|(job, _)| job.task.is_some());
            if job.task.is_none() || (revision <= self.assigned_at && tasks.next().is_none_or(|(_, slot)| slot.revision == revision)) {
                let slot = Slot { revision, target_state: configs.target_state(&job.connector), is_stopping: false, must_restart: false };
                self.slots.insert(job.clone(), slot);
                steps.push(Step::Start(job));
            }
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::ConfigRecord;
    use crate::storage::test_log::{TestLog, config, task_records};

    #[test]
    fn a_task_that_hangs_in_its_stop_delays_only_its_own_connector() {
        let (mut log, mut schedule) = (TestLog::default(), Schedule::standalone());
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1), config(1)]));
        assert_eq!(schedule.plan(&log.read()).len(), 3);
        log.append(task_records("a", &[config(2)]));
        assert_eq!(schedule.plan(&log.read()), [Step::Stop(Job::task("a", 0)), Step::Stop(Job::task("a", 1))]);
        schedule.stopped(&Job::task("a", 0));
        log.append([ConfigRecord::Connector("b".into(), Some(config(0)))]);
        assert_eq!(schedule.plan(&log.read()), [Step::Start(Job::connector("b"))]);
        schedule.stopped(&Job::task("a", 1));
        assert_eq!(schedule.plan(&log.read()), [Step::Start(Job::task("a", 0))]);
    }

    #[test]
    fn new_task_configs_wait_for_a_rebalance() {
        let (mut log, mut schedule) = (TestLog::default(), Schedule::distributed());
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1)]));
        schedule.assign([Job::task("a", 0)].into(), log.end());
        assert_eq!(schedule.plan(&log.read()), [Step::Start(Job::task("a", 0))]);
        log.append(task_records("a", &[config(2)]));
        assert_eq!(schedule.plan(&log.read()), [Step::Stop(Job::task("a", 0))]);
        schedule.stopped(&Job::task("a", 0));
        assert!(schedule.plan(&log.read()).is_empty() && schedule.needs_rebalance(&log.read()));
        schedule.assign(Jobs::new(), log.end());
        assert_eq!(schedule.plan(&log.read()), [Step::Start(Job::task("a", 0))]);
    }
}
