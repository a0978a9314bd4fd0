//! Sets up an application, and starts it.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ottla_client_core::admin::{
    AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_client_core::{Admin, ClientKind, is_property_of};
use ottla_sys::signals::{Listener, Stop};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::{properties, topic_name};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing_subscriber::EnvFilter;

use super::application::{Application, MemberStatus, Mode, Status};
use super::config::{self, ClientConfigs, Config, OffsetReset, Properties};
use super::directory::Directory;
use super::fault::client_error;
use super::group_topology::group_topology;
use super::handle::RunningStreams;
use super::matched::Patterns;
#[cfg(feature = "metrics")]
use super::metrics::MetricsPort;
use super::offset_file::OffsetFile;
use super::pool::{Pool, StreamsPool};
use super::state::TaskState;
use super::status::StreamsState;
use super::supervisor::supervise;
use super::watch::watch_inputs;
use crate::error::{Stage, StreamsError};
use crate::host::Host;
use crate::plan::Plan;
use crate::settings::{Failure, Handler, Response, Settings};
use crate::topology::Topology;

/// The `state.dir` subfolder for groupless applications. It is not a valid application id.
const GROUPLESS_STATE_DIR: &str = "without a group";

/// An application that has not started yet: a topology, an id and properties.
///
/// All processes with the same id share the work. A wrong topology, property or file is reported by
/// [`run`](Self::run) or [`start`](Self::start).
#[must_use]
#[doc(alias = "StreamsConfig")]
pub struct Streams {
    id: String,
    /// The plan, or the first setup error.
    plan: Result<Arc<Plan>, StreamsError>,
    properties: Properties,
    handlers: Vec<(Stage, Handler)>,
    offset_resets: BTreeMap<String, OffsetReset>,
    mode: Mode,
    pool: Option<Arc<Pool>>,
    host: Option<Arc<dyn Host>>,
    #[cfg(feature = "metrics")]
    metrics_listener: Option<String>,
}

/// Attaches a [`Host`] to an application.
pub fn hosted(streams: Streams, host: Arc<dyn Host>) -> Streams {
    Streams {
        host: Some(host),
        ..streams
    }
}

impl Streams {
    /// Creates an application. `id` is the group id and the prefix of internal topic names.
    pub fn new(id: impl Into<String>, topology: impl FnOnce(&Topology)) -> Streams {
        let id = id.into();
        let plan = Topology::build(&id, topology);
        Streams {
            id,
            plan,
            properties: Properties::new(),
            handlers: Vec::new(),
            offset_resets: BTreeMap::new(),
            mode: Mode::Grouped,
            pool: None,
            host: None,
            #[cfg(feature = "metrics")]
            metrics_listener: None,
        }
    }

    /// Sets `bootstrap.servers`.
    pub fn bootstrap(self, servers: impl Into<String>) -> Streams {
        self.property("bootstrap.servers", servers.into())
    }

    /// Sets a property of Kafka Streams or of its clients. The last value wins.
    pub fn property(mut self, name: impl Into<String>, value: impl ToString) -> Streams {
        self.properties.insert(name.into(), value.to_string());
        self
    }

    /// Loads properties from a file.
    pub fn properties(mut self, file: impl AsRef<Path>) -> Streams {
        let file = file.as_ref();
        let bytes = std::fs::read(file).map_err(|error| error.to_string());
        match bytes.and_then(|bytes| properties::read(&bytes).map_err(|error| error.to_string())) {
            Ok(read) => {
                read.warnings
                    .iter()
                    .for_each(|warning| tracing::warn!("{}: {warning}", file.display()));
                self.properties.extend(read.properties);
            }
            Err(cause) => {
                self.plan = self.plan.and(Err(StreamsError::Config(format!(
                    "cannot read {}: {cause}",
                    file.display()
                ))))
            }
        }
        self
    }

    /// Sets the error handler for this stage.
    pub fn on_error(
        mut self,
        stage: Stage,
        handler: impl Fn(&Failure<'_>) -> Response + Send + Sync + 'static,
    ) -> Streams {
        self.handlers.push((stage, Arc::new(handler)));
        self
    }

    /// Overrides `auto.offset.reset` for one input topic.
    pub fn offset_reset(mut self, topic: impl Into<String>, reset: OffsetReset) -> Streams {
        self.offset_resets.insert(topic.into(), reset);
        self
    }

    /// Runs on the threads and connections of a pool, whose properties are the defaults.
    pub fn pool(mut self, pool: &StreamsPool) -> Streams {
        self.pool = Some(Arc::clone(&pool.0));
        self
    }

    /// Serves `/metrics` for Prometheus, and the probes `/health`, `/serving` and `/ready`, at this
    /// `HOST:PORT` until the application ends. The port has neither TLS nor authentication.
    #[cfg(feature = "metrics")]
    pub fn metrics_listener(mut self, address: impl Into<String>) -> Streams {
        self.metrics_listener = Some(address.into());
        self
    }

    /// Reads all partitions in this process, and leaves no group, offset, internal topic or file
    /// behind. It starts where `auto.offset.reset` says, and fails instead of repeating a record.
    pub fn without_group(mut self) -> Streams {
        self.mode = Mode::Alone;
        self
    }

    /// Like [`without_group`](Self::without_group), but stops at the inputs' initial end offsets.
    pub fn until_end(mut self) -> Streams {
        self.mode = Mode::UntilEnd;
        self
    }

    /// Runs until Ctrl-C, SIGTERM or a failure. A second signal ends it without a last commit.
    ///
    /// If no `tracing` subscriber is installed, logs to stderr, filtered by `RUST_LOG`.
    pub async fn run(self) -> Result<(), StreamsError> {
        let filter = EnvFilter::try_from_default_env()
            .unwrap_or_else(|_| EnvFilter::new("warn,ottla_streams_core=info"));
        let log = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_target(false)
            .with_ansi(std::io::stderr().is_terminal());
        drop(log.with_writer(std::io::stderr).try_init());

        let mut signals = Listener::new(&[Stop::Interrupt, Stop::Terminate]).map_err(|error| {
            StreamsError::Unavailable(format!("cannot listen for signals: {error}"))
        })?;
        let running = tokio::select! {
            running = self.start() => running?,
            _ = signals.recv() => return Ok(()),
        };
        tokio::select! {
            outcome = running.ended() => return outcome,
            _ = signals.recv() => {}
        }

        tokio::select! {
            outcome = running.stop() => outcome,
            _ = signals.recv() => Err(StreamsError::Unavailable(
                "stopped without waiting for the last commit".to_owned(),
            )),
        }
    }

    /// Checks the properties, connects, and starts the application on threads of its own or of its
    /// pool. It returns before the application has tasks; see [`RunningStreams::running`].
    pub async fn start(self) -> Result<RunningStreams, StreamsError> {
        // The future is large, so keep it off the caller's stack.
        Box::pin(self.launch()).await
    }

    async fn launch(self) -> Result<RunningStreams, StreamsError> {
        let merged_properties = self.merged_properties()?;
        #[cfg(feature = "metrics")]
        let metrics_listener = self.metrics_listener.clone();

        let Streams {
            id,
            plan,
            handlers,
            offset_resets,
            mode,
            pool,
            host,
            ..
        } = self;

        let plan = plan?;
        let mut settings = Settings {
            logged: mode == Mode::Grouped,
            ..Settings::default()
        };
        config::check_names(&merged_properties, &mut settings)?;
        handlers
            .into_iter()
            .for_each(|(stage, handler)| *settings.handler(stage) = handler);

        check_named_topics(&plan, offset_resets.keys(), &settings)?;

        let own_clients = ClientConfigs::default();
        let mut config = Config::new(
            &id,
            &merged_properties,
            pool.as_ref().map_or(&own_clients, |pool| &pool.clients),
        )?;
        settings.is_log_exact = config.exactly_once;

        // Allow for earlier records' uncommitted changes, up to a quarter of the state memory.
        settings.max_held_bytes = host.as_ref().map_or(usize::MAX, |host| {
            let (_, limit_bytes) = host.memory_limit();
            limit_bytes.saturating_add(config.memory_bytes / 4)
        });
        settings.host = host;

        let subtopologies = &plan.description.subtopologies;
        let workers = match mode {
            _ if subtopologies.iter().all(|subtopology| subtopology.global) => 0,
            Mode::Grouped => config.threads,
            Mode::Alone | Mode::UntilEnd => 1,
        };
        config.threads = workers.max(1);

        let has_global = subtopologies.iter().any(|subtopology| subtopology.global);
        let members = workers + usize::from(has_global);
        if members == 0 {
            return Err(StreamsError::Topology("it reads no topic".to_owned()));
        }

        if has_global && workers > 0 {
            config.memory_bytes /= 2;
        }

        let directory = Directory::lock(
            &config.state_dir,
            if mode == Mode::Grouped {
                &id
            } else {
                GROUPLESS_STATE_DIR
            },
        );

        let directory = directory.map_err(|error| state_dir_error(&config.state_dir, &error))?;
        let pool = match pool {
            Some(pool) => pool,
            None => Pool::connect(merged_properties, own_clients, &id, members).await?,
        };
        #[cfg(feature = "metrics")]
        let metrics_port = match metrics_listener {
            Some(address) => Some(MetricsPort::bind(&pool, address).await?),
            None => None,
        };
        let admin = Admin::new(pool.cluster.clone());
        let global = directory.claim("global").filter(|_| has_global);
        let description = Arc::clone(&plan.description);
        let memory_bytes = config.memory_bytes;
        let group = (mode == Mode::Grouped)
            .then(|| (admin.clone(), id.clone(), config.group_configs.clone()));

        let prepared = pool.io().spawn(async move {
            if let Some((admin, id, configs)) = group {
                configure_group(&admin, &id, &configs).await?;
            }
            let Some(claim) = global else { return Ok(None) };
            let open = move || {
                TaskState::open(description, claim, memory_bytes, mode == Mode::Grouped)
                    .map(Arc::new)
                    .map(Some)
            };
            tokio::task::spawn_blocking(open)
                .await
                .map_err(|error| StreamsError::State(error.to_string()))?
        });

        let global = prepared
            .await
            .map_err(|error| StreamsError::State(error.to_string()))??;
        let is_paused = settings
            .host
            .as_ref()
            .is_some_and(|host| host.starts_paused());

        let app = Arc::new(Application {
            group_topology: group_topology(&plan.description, &config),
            patterns: Patterns::default(),
            offset_file: OffsetFile::open(directory.offsets_path()),
            settings: Arc::new(settings),
            cluster: pool.cluster.clone(),
            clock: SystemClock::shared(),
            awaits_global: AtomicBool::new(has_global),
            is_paused: AtomicBool::new(is_paused),
            parked: Mutex::default(),
            changing_topology: tokio::sync::Mutex::default(),
            retentions: tokio::sync::OnceCell::new(),
            wakes: (0..members).map(|_| Arc::default()).collect(),
            status: Mutex::new(Status {
                members: (0..members).map(|_| MemberStatus::default()).collect(),
                ..Status::default()
            }),
            state: watch::Sender::new(StreamsState::Rebalancing),
            ending: watch::Sender::default(),
            id,
            mode,
            plan,
            config,
            offset_resets,
            admin,
            directory,
            global,
            pool,
        });

        let mut background_tasks = JoinSet::new();
        background_tasks.spawn_on(watch_inputs(Arc::clone(&app)), app.pool.io());

        #[cfg(feature = "metrics")]
        if let Some(port) = metrics_port {
            background_tasks.spawn_on(port.serve(Arc::clone(&app)), app.pool.io());
        }

        app.pool
            .spawn_work(None, supervise(Arc::clone(&app), workers, background_tasks));
        Ok(RunningStreams(app))
    }

    /// Deletes the application's local state, except directories in use by running processes. The
    /// next start restores it from the changelogs.
    pub fn clean_up(&self) -> Result<(), StreamsError> {
        let root = config::state_dir(&self.merged_properties()?)?;
        Directory::remove_all(&root, &self.id).map_err(|error| state_dir_error(&root, &error))
    }

    /// Merges the application's properties over the pool's defaults.
    fn merged_properties(&self) -> Result<Properties, StreamsError> {
        topic_name::validate(&self.id).map_err(|cause| {
            StreamsError::Config(format!(
                "the application id must be valid in a topic name: {cause}"
            ))
        })?;

        let Some(pool) = &self.pool else {
            return Ok(self.properties.clone());
        };
        for (key, value) in &self.properties {
            let is_shared = key.starts_with("admin.")
                || (is_property_of(ClientKind::Admin, key)
                    && !["client.id", "retries"].contains(&&**key));
            if is_shared && pool.properties.get(key) != Some(value) {
                return Err(StreamsError::Config(format!(
                    "{key} belongs to the connections that the pool shares: set it there"
                )));
            }
        }

        Ok(pool
            .properties
            .clone()
            .into_iter()
            .chain(self.properties.clone())
            .collect())
    }
}

/// Checks that offset resets name inputs, and that the dead letter topic is not an input.
fn check_named_topics<'a>(
    plan: &Plan,
    mut reset_topics: impl Iterator<Item = &'a String>,
    settings: &Settings,
) -> Result<(), StreamsError> {
    let subtopologies = &plan.description.subtopologies;
    let is_read = |topic: &String| {
        subtopologies.iter().any(|subtopology| {
            !subtopology.global && subtopology.inputs.iter().any(|input| input.name == *topic)
        })
    };

    if let Some(topic) =
        reset_topics.find(|topic| !is_read(topic) && !plan.description.is_matched(topic))
    {
        return Err(StreamsError::Config(format!(
            "offset_reset names {topic}, which no stream or table reads"
        )));
    }

    let is_input = |topic: &&String| {
        subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.inputs)
            .any(|input| input.name == **topic)
    };

    if let Some(topic) = settings
        .dead_letter_topic
        .as_ref()
        .filter(|topic| is_input(topic) || plan.description.is_matched(topic))
    {
        let problem = "which the application reads, so a record could fail for ever; choose \
                       another topic";
        return Err(StreamsError::Config(format!(
            "errors.dead.letter.queue.topic.name is {topic}, {problem}"
        )));
    }

    Ok(())
}

fn state_dir_error(root: &Path, error: &std::io::Error) -> StreamsError {
    StreamsError::State(format!(
        "cannot keep state in {}: {error}; set state.dir to another directory",
        root.display()
    ))
}

/// Sets group configs, and briefly waits for them to take effect on the brokers.
async fn configure_group(
    admin: &Admin,
    group: &str,
    configs: &Properties,
) -> Result<(), StreamsError> {
    let resource = ConfigResource::new(ConfigResourceType::Group, group);
    let keys: Vec<String> = configs.keys().cloned().collect();
    let are_set = async || {
        let described = admin
            .describe_configs(std::slice::from_ref(&resource), Some(&keys), false, false)
            .await;
        let entries: Vec<_> = described.into_values().flatten().flatten().collect();
        configs.iter().all(|(key, value)| {
            entries
                .iter()
                .any(|entry| entry.name == *key && entry.value.as_ref() == Some(value))
        })
    };
    if configs.is_empty() || are_set().await {
        return Ok(());
    }

    let set = |(name, value): (&String, &String)| AlterConfigOp {
        name: name.clone(),
        type_: AlterConfigOpType::Set,
        value: Some(value.clone()),
    };
    let changes = BTreeMap::from([(resource.clone(), configs.iter().map(set).collect())]);
    let altered: Result<(), _> = admin
        .incremental_alter_configs(&changes, false)
        .await
        .into_values()
        .collect();
    altered.map_err(|error| {
        client_error(
            format_args!("cannot set {} for the group {group}", keys.join(", ")),
            &error,
        )
    })?;

    for _ in 0..50 {
        if are_set().await {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    Ok(())
}
