//! Decides which jobs this worker starts and stops, from its configs and assignment. No I/O.
//!
//! Invariant: a reconfigured task starts only after all the connector's old tasks have stopped,
//! because the work may be split differently. The schedule enforces this locally. Across workers,
//! each stops its outdated tasks before joining the rebalance.
//!
//! Invariant: a task neither starts nor resumes its work with a config that the user has replaced.
//!
//! Differs: Java's tasks keep the old config until the new one arrives, and meanwhile write their
//! backlog to the old destination, or without the new transforms.

use std::collections::BTreeMap;

use ottla_connect_api::Properties;
use ottla_connect_core::storage::{ConfigState, Job, Jobs, Revision};
use ottla_connect_rest::bodies::TargetState;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum JobAction {
    Start(Job),
    /// Stop the job. The caller must then call [`Schedule::stopped`].
    Stop(Job),
    SetTargetState(Job, TargetState),
}

struct StartedJob {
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
    slots: BTreeMap<Job, StartedJob>,
    announced: StartupConfigs,
}

/// Connector configs from the startup files that are not stored yet.
pub(crate) type StartupConfigs = BTreeMap<String, Properties>;

impl Schedule {
    pub(super) fn standalone() -> Schedule {
        Schedule {
            held: None,
            assigned_at: Revision::MAX,
            slots: BTreeMap::new(),
            announced: StartupConfigs::new(),
        }
    }

    pub(super) fn distributed() -> Schedule {
        Schedule {
            held: Some(Jobs::new()),
            assigned_at: 0,
            slots: BTreeMap::new(),
            announced: StartupConfigs::new(),
        }
    }

    pub(super) fn announce(&mut self, configs: StartupConfigs) {
        self.announced = configs;
    }

    pub(super) fn withdraw(&mut self, connector: &str) {
        self.announced.remove(connector);
    }

    pub(super) fn target_state(&self, job: &Job) -> TargetState {
        self.slots
            .get(job)
            .map_or(TargetState::Paused, |slot| slot.target_state)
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
        self.held
            .get_or_insert_default()
            .retain(|job| !jobs.contains(job));
    }

    pub(super) fn revoke_all(&mut self) {
        self.held = Some(Jobs::new());
    }

    pub(super) fn needs_rebalance(&self, configs: &ConfigState) -> bool {
        configs.rebalance_revision > self.assigned_at
    }

    /// Returns whether the job is running locally at this config revision and is not stopping.
    pub(super) fn runs(&self, job: &Job, revision: Option<Revision>) -> bool {
        self.slots
            .get(job)
            .is_some_and(|slot| !slot.is_stopping && Some(slot.revision) == revision)
    }

    /// Requests a restart if the job has started. Returns whether this worker owns the job.
    pub(super) fn restart(&mut self, job: &Job) -> bool {
        if let Some(slot) = self.slots.get_mut(job) {
            slot.must_restart = true;
        }
        self.held.as_ref().is_none_or(|held| held.contains(job))
    }

    pub(super) fn stopping(&self) -> impl Iterator<Item = &Job> {
        self.slots
            .iter()
            .filter(|(_, slot)| slot.is_stopping)
            .map(|(job, _)| job)
    }

    /// Marks a job as stopped. Returns whether the stop was part of a user-requested restart.
    pub(super) fn stopped(&mut self, job: &Job) -> bool {
        self.slots.remove(job).is_some_and(|slot| slot.must_restart)
    }

    /// Returns the actions that bring the started jobs in line with `configs` and the assignment,
    /// and records them as begun.
    pub(super) fn plan(&mut self, configs: &ConfigState) -> Vec<JobAction> {
        let mut wanted = self.held.clone().unwrap_or_else(|| configs.jobs());
        wanted.retain(|job| {
            job.task.is_none() || configs.target_state(&job.connector) != TargetState::Stopped
        });

        let mut steps = Vec::new();
        for (job, slot) in self.slots.iter_mut().filter(|(_, slot)| !slot.is_stopping) {
            let is_working = slot.target_state == TargetState::Started;
            let target_state = if is_working {
                configs.target_state(&job.connector)
            } else {
                initial_target_state(job, configs, &self.announced)
            };

            if slot.must_restart
                || !wanted.contains(job)
                || configs.revision_of(job) != Some(slot.revision)
            {
                slot.is_stopping = true;
                steps.push(JobAction::Stop(job.clone()));
            } else if std::mem::replace(&mut slot.target_state, target_state) != target_state {
                steps.push(JobAction::SetTargetState(job.clone(), target_state));
            }
        }

        for job in wanted {
            let Some(revision) = configs
                .revision_of(&job)
                .filter(|_| !self.slots.contains_key(&job))
            else {
                continue;
            };

            // All local tasks share one revision, because none starts while an outdated one runs.
            let mut tasks = self
                .slots
                .range(Job::connector_range(&job.connector))
                .filter(|(job, _)| job.task.is_some());

            let may_start = job.task.is_none()
                || (revision <= self.assigned_at
                    && tasks
                        .next()
                        .is_none_or(|(_, slot)| slot.revision == revision));
            if may_start {
                let slot = StartedJob {
                    revision,
                    target_state: initial_target_state(&job, configs, &self.announced),
                    is_stopping: false,
                    must_restart: false,
                };
                self.slots.insert(job.clone(), slot);
                steps.push(JobAction::Start(job));
            }
        }

        steps
    }
}

/// Returns the state in which a job starts. A task whose config is about to be replaced is paused.
fn initial_target_state(
    job: &Job,
    configs: &ConfigState,
    announced: &StartupConfigs,
) -> TargetState {
    let is_replaced = configs
        .connectors
        .get(&job.connector)
        .filter(|_| job.task.is_some())
        .is_some_and(|stored| {
            stored.has_outdated_tasks()
                || announced
                    .get(&job.connector)
                    .is_some_and(|config| *config != stored.config)
        });
    if is_replaced {
        TargetState::Paused
    } else {
        configs.target_state(&job.connector)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_connect_core::storage::ConfigRecord;
    use ottla_connect_core::storage::test_log::{TestLog, config, task_records};

    #[test]
    fn a_task_that_hangs_in_its_stop_delays_only_its_own_connector() {
        let mut log = TestLog::default();
        let mut schedule = Schedule::standalone();
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1), config(1)]));
        assert_eq!(schedule.plan(&log.read()).len(), 3);

        log.append(task_records("a", &[config(2)]));
        assert_eq!(
            schedule.plan(&log.read()),
            [
                JobAction::Stop(Job::task("a", 0)),
                JobAction::Stop(Job::task("a", 1))
            ]
        );

        schedule.stopped(&Job::task("a", 0));
        log.append([ConfigRecord::Connector("b".into(), Some(config(0)))]);
        assert_eq!(
            schedule.plan(&log.read()),
            [JobAction::Start(Job::connector("b"))]
        );

        schedule.stopped(&Job::task("a", 1));
        assert_eq!(
            schedule.plan(&log.read()),
            [JobAction::Start(Job::task("a", 0))]
        );
    }

    #[test]
    fn new_task_configs_wait_for_a_rebalance() {
        let mut log = TestLog::default();
        let mut schedule = Schedule::distributed();
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1)]));
        schedule.assign([Job::task("a", 0)].into(), log.end());
        assert_eq!(
            schedule.plan(&log.read()),
            [JobAction::Start(Job::task("a", 0))]
        );

        log.append(task_records("a", &[config(2)]));
        assert_eq!(
            schedule.plan(&log.read()),
            [JobAction::Stop(Job::task("a", 0))]
        );

        schedule.stopped(&Job::task("a", 0));
        assert!(schedule.plan(&log.read()).is_empty() && schedule.needs_rebalance(&log.read()));
        schedule.assign(Jobs::new(), log.end());
        assert_eq!(
            schedule.plan(&log.read()),
            [JobAction::Start(Job::task("a", 0))]
        );
    }

    #[test]
    fn a_task_does_not_start_or_resume_with_a_stale_config() {
        let mut log = TestLog::default();
        let mut schedule = Schedule::standalone();
        let task = Job::task("a", 0);
        let mut state_after = |schedule: &mut Schedule, records: Vec<ConfigRecord>| {
            log.append(records);
            for step in schedule.plan(&log.read()) {
                if let JobAction::Stop(job) = step {
                    schedule.stopped(&job);
                }
            }
            schedule.plan(&log.read());
            schedule.target_state(&task)
        };
        let connector = |config| ConfigRecord::Connector("a".into(), Some(config));
        let target = |state| vec![ConfigRecord::TargetState("a".into(), Some(state))];
        let tasks = |config| task_records("a", &[config]);
        let paused = TargetState::Paused;
        let started = TargetState::Started;

        schedule.announce([("a".to_owned(), config(9))].into());
        assert_eq!(
            state_after(
                &mut schedule,
                [vec![connector(config(0))], tasks(config(0))].concat()
            ),
            paused
        );
        schedule.withdraw("a");
        assert_eq!(state_after(&mut schedule, vec![]), started);
        assert_eq!(
            state_after(&mut schedule, vec![connector(config(1))]),
            started,
            "a task that works goes on"
        );
        state_after(&mut schedule, target(paused));
        assert_eq!(state_after(&mut schedule, target(started)), paused);
        assert_eq!(
            state_after(&mut schedule, vec![connector(config(0))]),
            started,
            "the user has gone back"
        );
        schedule.restart(&task);
        assert_eq!(
            state_after(&mut schedule, vec![connector(config(2))]),
            paused
        );
        assert_eq!(state_after(&mut schedule, tasks(config(2))), started);

        let of_class =
            |class: &str| Properties::from([("connector.class".to_owned(), class.to_owned())]);
        assert_eq!(
            state_after(
                &mut schedule,
                [vec![connector(of_class("new"))], tasks(of_class("old"))].concat()
            ),
            paused
        );
        assert_eq!(state_after(&mut schedule, tasks(of_class("new"))), started);
    }
}
