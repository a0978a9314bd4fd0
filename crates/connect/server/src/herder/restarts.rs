//! User-requested restarts of connectors and tasks.
//!
//! Source: `RestartRequest`, `RestartPlan`; KIP-745.

use std::sync::Arc;

use ottla_connect_core::storage::{ConfigRecord, Job, RestartRequest, State};

use super::Herder;
use super::core::Core;
use super::error::{HerderError, Result};
use super::leader::rebalance_error;
use super::responses::ConnectorStateInfo;

const NOT_LEADER_ERROR: &str = "Only the leader can process restart requests.";

fn should_restart(request: &RestartRequest, is_task: bool, state: State) -> bool {
    (request.include_tasks || !is_task) && (!request.only_failed || state == State::Failed)
}

impl Core {
    /// Returns the jobs to restart, across all workers.
    pub(super) fn restart_plan(&self, request: &RestartRequest) -> Vec<Job> {
        let statuses = self.statuses.read();
        let jobs = statuses
            .jobs
            .range(Job::connector_range(&request.connector));
        jobs.filter(|(job, status)| should_restart(request, job.task.is_some(), status.state))
            .map(|(job, _)| job.clone())
            .collect()
    }

    /// Restarts a local job. Only the leader knows the owner of a remote one.
    async fn restart(self: &Arc<Core>, job: Job) -> Result<()> {
        let configs = self.configs_including(&job.connector).await;
        if !configs.connectors.contains_key(&job.connector) {
            return Err(HerderError::unknown_connector(&job.connector));
        }
        if configs.revision_of(&job).is_none() {
            return Err(HerderError::NotFound(format!("Unknown task: {job}")));
        }

        let mut is_here = false;
        self.reschedule(&mut |schedule| is_here = schedule.restart(&job));
        if is_here {
            self.settle(&|stopping| *stopping == job).await;
            return Ok(());
        }

        self.require_leader(NOT_LEADER_ERROR).await?;
        let url = self
            .membership
            .borrow()
            .owners
            .get(&job)
            .filter(|url| **url != self.context.url)
            .cloned()
            .ok_or_else(rebalance_error)?;

        Err(HerderError::Forward {
            url,
            reason: "Cannot restart it since it is not assigned to this member",
        })
    }
}

impl Herder {
    /// Restarts the connector, but not its tasks.
    pub(crate) async fn restart_connector(&self, name: &str) -> Result<()> {
        self.core().await?.restart(Job::connector(name)).await
    }

    pub(crate) async fn restart_task(&self, name: &str, task: u32) -> Result<()> {
        self.core().await?.restart(Job::task(name, task)).await
    }

    /// Broadcasts the request, and returns the status with affected jobs marked `RESTARTING`.
    pub(crate) async fn restart_connector_and_tasks(
        &self,
        name: &str,
        include_tasks: bool,
        only_failed: bool,
    ) -> Result<ConnectorStateInfo> {
        let core = self.core().await?;
        let change = core.begin_change(NOT_LEADER_ERROR).await?;
        if !change.configs.connectors.contains_key(name) {
            return Err(HerderError::unknown_connector(name));
        }

        let status = core.connector_status(&change.configs, name);
        let mut info = status.ok_or_else(|| {
            HerderError::NotFound(format!("Status for connector {name} not found"))
        })?;
        let request = RestartRequest {
            connector: name.to_owned(),
            include_tasks,
            only_failed,
        };

        for (is_task, status) in info
            .tasks
            .iter_mut()
            .map(|(_, status)| (true, status))
            .chain([(false, &mut info.connector)])
        {
            if should_restart(&request, is_task, status.state) {
                status.state = State::Restarting;
            }
        }

        change
            .write(vec![vec![ConfigRecord::Restart(request)]])
            .await?;
        Ok(info)
    }
}
