//! The herder keeps the configs and statuses of connectors, and decides what its worker runs.

mod answers;
mod error;
mod leader_client;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::internal::BoxFuture;
use ottla_connect_api::{JsonMap, Properties};

pub(crate) use self::answers::{ConnectorInfo, ConnectorStateInfo, Health};
pub(crate) use self::error::HerderError;
pub(crate) use self::leader_client::{LeaderCall, LeaderClient, LeaderRequest, Signature};
use crate::config::WorkerConfig;
use crate::plugins::Plugins;
use crate::storage::Status;
use crate::worker::TargetState;

type Result<T> = std::result::Result<T, HerderError>;

/// Sets the level of a logger in this process.
pub(crate) type SetLogLevel = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// What a herder needs from the program around it.
pub(crate) struct Surroundings {
    /// What statuses call the worker, such as `host:8083`.
    pub(crate) worker_id: String,
    /// The URL that the worker advertises, such as `http://host:8083/`.
    pub(crate) url: String,
    /// Without one, a follower cannot store task configs or fence tasks.
    pub(crate) leader_client: Option<Arc<dyn LeaderClient>>,
    pub(crate) set_log_level: SetLogLevel,
}

/// Callers limit the time of a request, and may drop it at any moment. A request that comes before
/// the herder is ready waits for that.
pub(crate) struct Herder {}

impl Herder {
    /// Returns at once; [`Herder::run`] does the work.
    pub(crate) fn standalone(config: Arc<WorkerConfig>, plugins: Arc<Plugins>, surroundings: Surroundings) -> Arc<Herder> {
        todo!()
    }

    /// Returns at once; [`Herder::run`] does the work. It reads `group.id`, the topics and the rest
    /// of `DistributedConfig` from the worker's config, and fails if they contradict each other.
    pub(crate) fn distributed(config: Arc<WorkerConfig>, plugins: Arc<Plugins>, surroundings: Surroundings) -> anyhow::Result<Arc<Herder>> {
        todo!()
    }

    /// Starts the worker, and works until `stop` returns. Then it stops all connectors and tasks, and leaves the group. It
    /// fails if the worker cannot start, as with a config topic of two partitions.
    pub(crate) fn run<'a>(self: &'a Arc<Herder>, stop: BoxFuture<'a, ()>) -> BoxFuture<'a, anyhow::Result<()>> {
        todo!()
    }

    /// Waits until the herder has started. A distributed one has then joined its group.
    pub(crate) async fn ready(&self) {
        todo!()
    }

    pub(crate) fn health(&self) -> Health {
        todo!()
    }

    /// Returns the names in their order.
    pub(crate) async fn connectors(&self) -> Result<Vec<String>> {
        todo!()
    }

    pub(crate) async fn connector_info(&self, name: &str) -> Result<ConnectorInfo> {
        todo!()
    }

    /// Returns the config of each task, in the order of their numbers.
    pub(crate) async fn task_configs(&self, name: &str) -> Result<Vec<Properties>> {
        todo!()
    }

    pub(crate) async fn connector_status(&self, name: &str) -> Result<ConnectorStateInfo> {
        todo!()
    }

    pub(crate) async fn task_status(&self, name: &str, task: u32) -> Result<Status> {
        todo!()
    }

    /// Restores hidden secrets, validates and stores a config, which has the key `name`. Returns whether the connector is new.
    pub(crate) async fn put_connector_config(
        &self,
        name: &str,
        config: Properties,
        initial_state: Option<TargetState>,
        allow_replace: bool,
    ) -> Result<(bool, ConnectorInfo)> {
        todo!()
    }

    /// `None` removes a key.
    pub(crate) async fn patch_connector_config(&self, name: &str, patch: BTreeMap<String, Option<String>>) -> Result<ConnectorInfo> {
        todo!()
    }

    pub(crate) async fn delete_connector(&self, name: &str) -> Result<()> {
        todo!()
    }

    /// Pauses, resumes or stops a connector.
    pub(crate) async fn set_target_state(&self, name: &str, state: TargetState) -> Result<()> {
        todo!()
    }

    /// Restarts the connector, but not its tasks.
    pub(crate) async fn restart_connector(&self, name: &str) -> Result<()> {
        todo!()
    }

    pub(crate) async fn restart_connector_and_tasks(
        &self,
        name: &str,
        include_tasks: bool,
        only_failed: bool,
    ) -> Result<ConnectorStateInfo> {
        todo!()
    }

    pub(crate) async fn restart_task(&self, name: &str, task: u32) -> Result<()> {
        todo!()
    }

    /// Is `Forbidden` with `topic.tracking.enable=false`.
    pub(crate) async fn active_topics(&self, name: &str) -> Result<Vec<String>> {
        todo!()
    }

    /// Is also `Forbidden` with `topic.tracking.allow.reset=false`.
    pub(crate) async fn reset_active_topics(&self, name: &str) -> Result<()> {
        todo!()
    }

    /// Returns each partition with its offset, as REST shows them.
    pub(crate) async fn offsets(&self, name: &str) -> Result<Vec<(JsonMap, JsonMap)>> {
        todo!()
    }

    /// Alters these offsets, or with `None` resets all. Returns the message for the user.
    pub(crate) async fn modify_offsets(&self, name: &str, offsets: Option<Vec<(JsonMap, Option<JsonMap>)>>) -> Result<String> {
        todo!()
    }

    /// Makes every worker, this one too, call its [`SetLogLevel`]. The caller has checked the level.
    pub(crate) async fn set_cluster_log_level(&self, logger: &str, level: &str) -> Result<()> {
        todo!()
    }

    /// Handles what another worker's [`LeaderClient`] has sent. `body` is as it arrived.
    pub(crate) async fn handle_leader_call(&self, call: LeaderCall, name: &str, body: &[u8], signature: Option<Signature>) -> Result<()> {
        todo!()
    }
}
