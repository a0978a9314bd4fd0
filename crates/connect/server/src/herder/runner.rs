//! Executes the schedule. It never waits for a connector, so a hung one delays no other.

use std::sync::Arc;

use ottla_connect_core::storage::{ConfigState, Job};
use ottla_connect_rest::bodies::TargetState;
use ottla_connect_worker::{SourceGate, TaskId};

use super::core::Core;
use super::fencing::FencingGate;
use super::schedule::{JobAction, Schedule};

impl Core {
    /// Applies `change` to the schedule, then starts and stops jobs accordingly.
    pub(super) fn reschedule(self: &Arc<Core>, change: &mut dyn FnMut(&mut Schedule)) {
        self.schedule.send_modify(|schedule| {
            change(schedule);
            let configs = self.configs.snapshot();
            for step in schedule.plan(&configs) {
                match step {
                    JobAction::Start(job) => {
                        self.start(&job, &configs, schedule.target_state(&job))
                    }
                    JobAction::Stop(job) => self.stop(job),
                    JobAction::SetTargetState(job, state) => {
                        self.worker
                            .set_target_state(&job.connector, job.task, state)
                    }
                }
            }
        });
    }

    /// Applies the latest configs, and waits until no chosen local job is still stopping.
    pub(super) async fn settle(self: &Arc<Core>, is_chosen: &(dyn Fn(&Job) -> bool + Sync)) {
        self.reschedule(&mut |_| {});
        let _ = self
            .schedule
            .subscribe()
            .wait_for(|schedule| !schedule.stopping().any(is_chosen))
            .await;
    }

    fn start(self: &Arc<Core>, job: &Job, configs: &ConfigState, state: TargetState) {
        let connector = &configs.connectors[&job.connector];
        let Some(task) = job.task else {
            return self
                .worker
                .start_connector(&job.connector, connector.config.clone(), state);
        };

        let needs_fencing = self.worker.config().exactly_once() && self.is_source(connector);
        let gate = needs_fencing.then(|| {
            Arc::new(FencingGate::new(
                self,
                job.clone(),
                connector.tasks_revision,
            )) as Arc<dyn SourceGate>
        });

        let config = connector.tasks[task as usize].clone();
        self.worker.start_task(
            &TaskId::new(&job.connector, task),
            connector.config_of_tasks().clone(),
            config,
            state,
            gate,
        );
    }

    /// Stops a job in the background, then tells the schedule, which may start it again.
    fn stop(self: &Arc<Core>, job: Job) {
        let core = Arc::clone(self);
        tokio::spawn(async move {
            match job.task {
                Some(task) => {
                    core.worker
                        .stop_tasks(&[TaskId::new(&job.connector, task)])
                        .await
                }
                None => {
                    core.worker
                        .stop_connectors(std::slice::from_ref(&job.connector))
                        .await
                }
            }

            core.reschedule(&mut |schedule| {
                let is_restarted = schedule.stopped(&job);
                if is_restarted {
                    core.reports.restarting(&job);
                }
                if is_restarted
                    || !core
                        .configs
                        .snapshot()
                        .connectors
                        .contains_key(&job.connector)
                {
                    core.worker.clear_crashes(&job.connector);
                }
            });
        });
    }
}
