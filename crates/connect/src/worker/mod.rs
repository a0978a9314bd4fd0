//! Runs the connectors and tasks that a herder gives it. (Signatures; the bodies follow.)

mod status;

pub(crate) use status::{LastError, Report, RunState, StatusListener, TargetState, TaskId};

/// Source partitions, or a sink's `{"kafka_topic":T,"kafka_partition":P}`, each with its offset
/// (a sink's is `{"kafka_offset":N}`). `None` removes the offset.
pub(crate) type OffsetChanges = Vec<(JsonMap, Option<JsonMap>)>;

/// What an exactly-once source task asks of its herder, at each start, also after a failure.
#[async_trait]
pub(crate) trait SourceGate: Send + Sync {
    /// Has the leader fence the connector's earlier tasks. It precedes `initTransactions`.
    async fn fence_zombies(&self) -> Result<()>;
    /// Fails if newer task configs exist, or the task is no longer this worker's. It follows
    /// `initTransactions`. An error of the kind `Config` means that the task is a zombie, which
    /// never restarts by itself. After any other error it does.
    async fn verify(&self) -> Result<()>;
}

pub(crate) struct Worker;

impl Worker {
    /// Opens the store of offsets: the file, or the topic, which it creates. In standalone mode it
    /// needs no broker.
    pub(crate) async fn start(config: Arc<WorkerConfig>, plugins: Arc<Plugins>, listener: Arc<dyn StatusListener>) -> Result<Arc<Worker>>;
    pub(crate) fn config(&self) -> &Arc<WorkerConfig>;
    pub(crate) fn plugins(&self) -> &Arc<Plugins>;

    /// Starts a connector, unless it runs here. All results, also failures, go to the listener.
    pub(crate) fn start_connector(&self, name: &str, config: Properties, target: TargetState);
    /// Starts a task, unless it runs here. `config` is the task's stored config.
    pub(crate) fn start_task(&self, id: &TaskId, connector_config: Properties, config: Properties, target: TargetState, gate: Option<Arc<dyn SourceGate>>);
    /// Applies to the connector and its tasks on this worker. `Stopped` pauses tasks; the herder stops them.
    pub(crate) fn set_target_state(&self, connector: &str, target: TargetState);
    /// These stop all at once, and wait `task.shutdown.graceful.timeout.ms` at most. Each that ran
    /// here has reported `Unassigned` when they return, and reports nothing afterwards.
    pub(crate) async fn stop_connectors(&self, names: &[String]);
    pub(crate) async fn stop_tasks(&self, ids: &[TaskId]);
    /// Stops everything.
    pub(crate) async fn stop(&self);
    /// These include what has failed.
    pub(crate) fn connector_names(&self) -> Vec<String>;
    pub(crate) fn task_ids(&self) -> Vec<TaskId>;

    pub(crate) async fn offsets(&self, connector: &str, config: &Properties) -> Result<Vec<(JsonMap, JsonMap)>>;
    /// `None` resets all. Returns the message for the user. An error of the kind `Config` is a bad
    /// request. The herder has checked that the connector is stopped, and has fenced its zombies.
    pub(crate) async fn modify_offsets(&self, connector: &str, config: &Properties, changes: Option<OffsetChanges>) -> Result<String>;
    /// Fences the producers of the tasks below `tasks`.
    pub(crate) async fn fence_zombies(&self, connector: &str, tasks: u32, config: &Properties) -> Result<()>;
}
