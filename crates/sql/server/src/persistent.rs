//! Supervises the persistent queries: starts, restarts and stops their Streams applications.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_resource_limits::{Jobs, Quarantine, run_blocking};
use ottla_service::cluster_users::ClusterUsers;
use ottla_sql::{Engine, PersistentQuery, ProcessingLog, Properties, SCHEMA_MISMATCH_KEY, Source};
use ottla_sql_formats::SchemaRegistry;
use ottla_streams_core::{
    Counters, OffsetReset, RunningStreams, Streams, StreamsError, StreamsPool, StreamsState,
    hosted, recent_drops_of, stall_of,
};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use crate::api_error::ApiError;
use crate::budgets::{FileDemand, FilePermits};
use crate::config::Config;
use crate::confinement::QueryGuard;
use crate::kafka::Kafka;
use crate::retries::RestartPolicy;
use crate::{first_offsets, group_session, leftovers, owners};

/// Group configs that avoid the three-second delay before a new group's first assignment.
const GROUP_DEFAULTS: [(&str, &str); 2] = [
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
];
/// How long a stopping query may keep emitting the rows of its current record.
const LAST_RECORD_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct QueryEnv {
    pub(crate) config: Arc<Config>,
    pub(crate) kafka: Kafka,
    pub(crate) registry: Option<Arc<dyn SchemaRegistry>>,
    pub(crate) pool: StreamsPool,
    pub(crate) log: ProcessingLog,
    /// The cluster's users, if they log in to this server.
    pub(crate) users: Option<Arc<ClusterUsers>>,
    /// This server's advertised `HOST:PORT`.
    pub(crate) address: Option<String>,
    /// The command topic's id. `None` in headless mode.
    command_topic: Option<Uuid>,
    /// Keyed by application id.
    jobs: Jobs,
}

impl QueryEnv {
    pub(crate) fn new(
        config: Arc<Config>,
        kafka: Kafka,
        registry: Option<Arc<dyn SchemaRegistry>>,
        pool: StreamsPool,
        log: ProcessingLog,
        address: Option<String>,
        command_topic: Option<Uuid>,
    ) -> QueryEnv {
        let jobs = Jobs::new(
            config
                .streams
                .get("state.dir")
                .map(|path| Path::new(path.trim())),
            format!("sql {}", kafka.cluster_id),
        );
        QueryEnv {
            config,
            kafka,
            registry,
            pool,
            log,
            users: None,
            address,
            command_topic,
            jobs,
        }
    }

    /// Counts a query's stateful tasks. Metadata errors are left for its start to report.
    pub(crate) async fn stateful_tasks(
        &self,
        max_stateful_tasks: usize,
        sources: &[Arc<Source>],
    ) -> usize {
        let mut partitions = 1;
        for source in sources.iter().filter(|_| max_stateful_tasks > 0) {
            partitions = partitions.max(
                self.kafka
                    .describe(&source.topic)
                    .await
                    .ok()
                    .flatten()
                    .map_or(0, |topic| topic.partitions.len()),
            );
        }
        max_stateful_tasks * partitions
    }

    pub(crate) async fn reserve_files(
        &self,
        files: &mut FilePermits,
        query: &PersistentQuery,
    ) -> Result<(), ApiError> {
        let stateful_tasks = self
            .stateful_tasks(query.max_stateful_tasks(), &query.sources)
            .await;
        let threads: usize = self
            .config
            .streams
            .get("num.stream.threads")
            .and_then(|count| count.trim().parse().ok())
            .unwrap_or(1);
        // Each thread has a consumer and a producer, and with state also a restore consumer.
        let clients = threads * if stateful_tasks > 0 { 3 } else { 2 };
        self.config.budgets.reserve_files(
            files,
            &FileDemand {
                clients,
                brokers: self.kafka.brokers(),
                stateful_tasks,
            },
        )
    }

    /// Applies the shared pool, `properties` and the offset reset policy of each source topic.
    pub(crate) fn configure_app(
        &self,
        streams: Streams,
        properties: Properties,
        sources: &[Arc<Source>],
        from_beginning: impl Fn(&str) -> bool,
    ) -> Streams {
        let streams = properties
            .into_iter()
            .fold(streams.pool(&self.pool), |streams, (name, value)| {
                streams.property(name, value)
            });
        let reset = |topic: &str| {
            if from_beginning(topic) {
                OffsetReset::Earliest
            } else {
                OffsetReset::Latest
            }
        };
        sources.iter().fold(streams, |streams, source| {
            streams.offset_reset(&source.topic, reset(&source.topic))
        })
    }

    fn application(&self, query: &PersistentQuery) -> Streams {
        let mut properties: Properties = GROUP_DEFAULTS
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        properties.extend(query.streams_properties());
        properties.extend(
            self.address
                .clone()
                .map(|address| ("application.server".to_owned(), address)),
        );
        let streams = Streams::new(&query.application_id, |app| query.build(app, &self.log));
        // If start offsets were stored, any partition missing from them was added later.
        let has_ends = first_offsets::stored_offsets(query).is_some();
        self.configure_app(streams, properties, &query.sources, |topic| {
            has_ends || query.from_beginning(topic)
        })
    }

    pub(crate) async fn remove_state(&self, application: &str) {
        self.jobs.clear_crashes(application);
        let streams = Streams::new(application, |_| {}).pool(&self.pool);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || streams.clean_up()).await {
            warn!("Could not delete the state of {application}: {error}");
        }
    }

    /// Deletes an application's local state and its resources in the cluster.
    pub(crate) async fn remove(&self, application: &str, declared: &BTreeSet<String>) {
        self.remove_state(application).await;
        leftovers::remove(&self.kafka, self.registry.clone(), application, declared).await;
    }
}

pub(crate) fn declared_topics(engine: &Engine) -> Arc<BTreeSet<String>> {
    Arc::new(
        engine
            .sources()
            .map(|source| source.topic.clone())
            .collect(),
    )
}

#[derive(Clone)]
enum DesiredState {
    Run {
        query: Arc<PersistentQuery>,
        is_paused: bool,
    },
    /// Stop the query because the server is shutting down.
    Stop,
    /// Terminate the query and clean up, but keep these topics.
    Retire(Arc<BTreeSet<String>>),
}

#[derive(Clone, Default)]
pub(crate) struct QueryStatus {
    /// The running application. `None` before startup and while waiting to restart.
    pub(crate) streams: Option<Arc<RunningStreams>>,
    /// The last failures with their times, oldest first.
    pub(crate) errors: VecDeque<(i64, StreamsError)>,
    pub(crate) failures: u64,
    /// Why the query is paused although no statement has paused it.
    pub(crate) denial: Option<String>,
    /// The version of the query that was last started.
    started: Option<Arc<PersistentQuery>>,
    /// Counters accumulated before the latest restart.
    earlier: Counters,
    has_failed: bool,
    is_paused: bool,
    has_ended: bool,
}

impl QueryStatus {
    /// Returns the query state, using ksqlDB's state names.
    pub(crate) fn state(&self) -> &'static str {
        let is_well = !self.has_failed
            || self
                .streams
                .as_ref()
                .is_some_and(|streams| streams.state() == StreamsState::Running);
        match (self.is_paused || self.denial.is_some(), is_well) {
            (true, _) => "PAUSED",
            (false, true) if self.stall().is_some() => "UNRESPONSIVE",
            (false, true) => "RUNNING",
            (false, false) => "ERROR",
        }
    }

    /// Returns the reason if the query is stalled but has not failed.
    pub(crate) fn stall(&self) -> Option<String> {
        stall_of(self.streams.as_ref()?)
    }

    /// Returns the records that were dropped or skipped in the last minute, by reason.
    pub(crate) fn recent_drops(&self) -> Vec<(&'static str, u64)> {
        self.streams
            .as_deref()
            .map(recent_drops_of)
            .unwrap_or_default()
    }

    pub(crate) fn counters(&self) -> Counters {
        let mut counters = self.earlier;
        counters += self
            .streams
            .as_ref()
            .map(|streams| streams.counters())
            .unwrap_or_default();
        counters
    }
}

struct SupervisedQuery {
    desired: watch::Sender<DesiredState>,
    seen: watch::Receiver<QueryStatus>,
    resumes: u64,
}

pub(crate) struct QuerySupervisor {
    pub(crate) query_env: Arc<QueryEnv>,
    runs: Mutex<BTreeMap<String, SupervisedQuery>>,
    /// The supervisor tasks. Dropping the set aborts all queries.
    tasks: Mutex<JoinSet<()>>,
}

impl QuerySupervisor {
    pub(crate) fn new(query_env: QueryEnv) -> QuerySupervisor {
        QuerySupervisor {
            query_env: Arc::new(query_env),
            runs: Mutex::default(),
            tasks: Mutex::default(),
        }
    }

    /// Runs `desired_queries` (query, is paused, resume count) and terminates all others.
    pub(crate) fn reconcile(
        &self,
        desired_queries: Vec<(Arc<PersistentQuery>, bool, u64)>,
        declared: &Arc<BTreeSet<String>>,
    ) {
        let (mut runs, mut tasks) = (self.runs.lock(), self.tasks.lock());
        // Reap the finished supervisors.
        while tasks.try_join_next().is_some() {}
        runs.retain(|_, run| !run.seen.borrow().has_ended);
        let ids: BTreeSet<_> = desired_queries
            .iter()
            .map(|(query, ..)| &query.id)
            .collect();
        runs.iter()
            .filter(|(id, _)| !ids.contains(id))
            .for_each(|(_, run)| {
                _ = run
                    .desired
                    .send_replace(DesiredState::Retire(Arc::clone(declared)))
            });

        for (query, is_paused, resumes) in &desired_queries {
            let desired = DesiredState::Run {
                query: Arc::clone(query),
                is_paused: *is_paused,
            };
            let Some(run) = runs.get_mut(&query.id) else {
                let (desired, desired_rx) = watch::channel(desired);
                let (status_sender, seen) = watch::channel(QueryStatus::default());
                tasks.spawn(supervise(
                    Arc::clone(&self.query_env),
                    query.application_id.clone(),
                    desired_rx,
                    status_sender,
                ));

                runs.insert(
                    query.id.clone(),
                    SupervisedQuery {
                        desired,
                        seen,
                        resumes: *resumes,
                    },
                );
                continue;
            };

            let is_resumed = std::mem::replace(&mut run.resumes, *resumes) != *resumes;
            if is_resumed {
                self.query_env.jobs.clear_crashes(&query.application_id);
            }

            let is_unchanged = || match &*run.desired.borrow() {
                DesiredState::Run {
                    query: known,
                    is_paused: was_paused,
                } => Arc::ptr_eq(known, query) && was_paused == is_paused,
                _ => false,
            };
            if is_resumed || !is_unchanged() {
                run.desired.send_replace(desired);
            }
        }
    }

    /// Finishes the clean-up after a query that was terminated before this server started.
    pub(crate) fn remove_later(&self, application: String, declared: Arc<BTreeSet<String>>) {
        let query_env = Arc::clone(&self.query_env);
        self.tasks
            .lock()
            .spawn(async move { query_env.remove(&application, &declared).await });
    }

    pub(crate) fn seen(&self, id: &str) -> QueryStatus {
        self.runs
            .lock()
            .get(id)
            .map(|run| run.seen.borrow().clone())
            .unwrap_or_default()
    }

    /// Returns the Streams application, if it is running exactly this version of the query.
    pub(crate) fn streams(&self, query: &Arc<PersistentQuery>) -> Option<Arc<RunningStreams>> {
        let runs = self.runs.lock();
        let seen = runs.get(&query.id)?.seen.borrow();
        seen.streams.clone().filter(|_| {
            seen.started
                .as_ref()
                .is_some_and(|started| Arc::ptr_eq(started, query))
        })
    }

    async fn await_status(
        &self,
        id: &str,
        test: impl FnMut(&QueryStatus) -> bool,
    ) -> Option<QueryStatus> {
        let mut seen = self.runs.lock().get(id)?.seen.clone();
        seen.wait_for(test).await.ok().map(|seen| seen.clone())
    }

    /// Waits for the query to start, so that a startup error reaches the client.
    pub(crate) async fn await_start(
        &self,
        query: &Arc<PersistentQuery>,
        within: Duration,
    ) -> Result<(), StreamsError> {
        let is_tried = |seen: &QueryStatus| {
            seen.started
                .as_ref()
                .is_some_and(|started| Arc::ptr_eq(started, query))
        };
        let started = async {
            match self.await_status(&query.id, is_tried).await {
                Some(QueryStatus {
                    streams: Some(streams),
                    ..
                }) => streams.running().await,
                seen => seen
                    .and_then(|mut seen| seen.errors.pop_back())
                    .map_or(Ok(()), |(_, error)| Err(error)),
            }
        };
        timeout(within, started).await.unwrap_or(Ok(()))
    }

    pub(crate) async fn await_pause(&self, id: &str, is_paused: bool) {
        self.await_status(id, |seen| seen.is_paused == is_paused)
            .await;
    }

    /// Waits until the query has stopped producing on this server.
    pub(crate) async fn await_end(&self, id: &str) {
        self.await_status(id, |seen| seen.has_ended).await;
    }

    /// Waits for the cleanup of terminated queries. No other query may be running.
    pub(crate) async fn await_removals(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        while tasks.join_next().await.is_some() {}
    }

    /// Lets all queries commit and leave their groups.
    pub(crate) async fn stop(&self) {
        let ids: Vec<_> = self
            .runs
            .lock()
            .iter()
            .map(|(id, run)| (id.clone(), run.desired.send_replace(DesiredState::Stop)).0)
            .collect();
        for id in ids {
            self.await_end(&id).await;
        }
        self.abort();
    }

    pub(crate) fn abort(&self) {
        self.tasks.lock().abort_all();
        self.runs.lock().clear();
    }
}

/// Runs a query in its desired state, and restarts it with a backoff after failures.
async fn supervise(
    query_env: Arc<QueryEnv>,
    application: String,
    mut desired_rx: watch::Receiver<DesiredState>,
    seen: watch::Sender<QueryStatus>,
) {
    let mut files = FilePermits::default();
    let config = &query_env.config;
    let backoff = Backoff::new(config.first_retry, config.longest_retry);
    let mut failures = 0;
    let mut retries = RestartPolicy::default();

    loop {
        let desired = desired_rx.borrow_and_update().clone();
        let DesiredState::Run { query, is_paused } = desired else {
            seen.send_modify(|seen| seen.has_ended = true);
            if let DesiredState::Retire(declared) = desired {
                query_env.remove(&application, &declared).await;
            }
            return;
        };

        seen.send_modify(|seen| seen.is_paused = is_paused);
        let job = query_env.jobs.job(&application, &query.statement);
        if let Some(reason) = job.quarantine() {
            quarantine(&query_env, &query, &reason, &seen);
            if desired_rx.changed().await.is_err() {
                return;
            }
            continue;
        }

        let began = Instant::now();
        let confinement = QueryGuard::new(config, &query.statement, Some(job.clone()));
        let outcome = run_query_once(
            &query_env,
            &query,
            (&confinement, &mut files),
            &mut desired_rx,
            &seen,
        )
        .await;

        job.stopped();
        seen.send_modify(|seen| {
            seen.denial = None;
            seen.earlier = seen.counters();
            seen.streams = None;
            seen.has_failed = outcome.is_err();
        });

        let Err(failure) = outcome else { continue };
        if began.elapsed() > config.longest_retry {
            failures = 0;
        }

        let stops_restarting = retries.should_stop_restarting(
            &failure,
            began.elapsed(),
            confinement.restart_would_duplicate(),
        );
        let pause = (!stops_restarting).then(|| backoff.exact(failures));

        let failure = match pause {
            Some(pause) => {
                error!(
                    "The query {} has failed, and starts again in {pause:?}: {failure}",
                    query.id
                );
                failure
            }
            None if failure.to_string().contains(SCHEMA_MISMATCH_KEY) => {
                error!("The query {} has stopped: {failure}", query.id);
                failure
            }
            None => {
                let why = "It does not start again by itself, because each try would write the \
                           same rows again";
                let how = if query_env.address.is_some() {
                    format!("RESUME {}; or a restart", query.id)
                } else {
                    "A restart".to_owned()
                };
                let message = format!(
                    "{}. {why}. {how} of the server starts it.",
                    failure.to_string().trim_end_matches('.')
                );
                error!("The query {} has failed: {message}", query.id);
                StreamsError::State(message)
            }
        };

        seen.send_modify(|seen| {
            seen.errors
                .push_back((query_env.kafka.clock.now_ms(), failure));
            seen.errors
                .drain(..seen.errors.len().saturating_sub(config.kept_errors));
            seen.failures += 1;
            seen.started = Some(Arc::clone(&query));
        });

        tokio::select! {
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => failures += 1,
            changed = desired_rx.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Logs and publishes that the query is not started because of `reason`, and how to resume it.
fn quarantine(
    query_env: &QueryEnv,
    query: &Arc<PersistentQuery>,
    reason: &Quarantine,
    seen: &watch::Sender<QueryStatus>,
) {
    let id = &query.id;
    let folder = reason.folder.display();
    let advice = match query_env.address {
        Some(_) => format!("send RESUME {id};"),
        None => format!("delete {folder} and start the server again"),
    };
    let message = format!("The query {id} does not run: {reason}. Remove the cause, and {advice}");
    error!("{message}");
    seen.send_modify(|seen| {
        seen.errors = [(query_env.kafka.clock.now_ms(), StreamsError::State(message))].into();
        seen.has_failed = true;
        seen.started = Some(Arc::clone(query));
    });
}

/// Runs one version of a query until it fails or its desired state changes.
async fn run_query_once(
    query_env: &QueryEnv,
    query: &Arc<PersistentQuery>,
    (confinement, files): (&Arc<QueryGuard>, &mut FilePermits),
    desired_rx: &mut watch::Receiver<DesiredState>,
    seen: &watch::Sender<QueryStatus>,
) -> Result<(), StreamsError> {
    // Stored and headless queries were not checked when they were submitted.
    crate::permissions::check_sources(&query_env.kafka, &query.sources)
        .await
        .map_err(|error| StreamsError::Unavailable(error.message))?;
    query_env
        .reserve_files(files, query)
        .await
        .map_err(|refusal| StreamsError::Unavailable(refusal.message))?;

    group_session::shorten(&query_env.kafka.admin, query).await;

    // Check before the first record, or each restart would let some through.
    let users = query_env.users.as_deref();
    let mut denial = owners::denial(users, query).await.map_err(|error| {
        StreamsError::Unavailable(format!("cannot check the owner's permissions: {error}"))
    })?;
    confinement.set_start_offsets(
        first_offsets::stored_offsets(query)
            .cloned()
            .unwrap_or_default(),
    );
    confinement.set_command_topic_id(query_env.command_topic);
    confinement.forbid_sink_auto_create(query.sink.as_deref());

    let streams = Arc::new(
        hosted(
            run_blocking(|| query_env.application(query)),
            confinement.clone(),
        )
        .start()
        .await?,
    );

    info!("Started the query {}", query.id);
    loop {
        let is_paused = match &*desired_rx.borrow_and_update() {
            DesiredState::Run {
                query: desired_query,
                is_paused,
            } if Arc::ptr_eq(desired_query, query) => *is_paused,
            _ => break,
        };

        if let Some(reason) = &denial {
            warn!("{reason}");
        }

        if is_paused || denial.is_some() {
            streams.pause()
        } else {
            streams.resume()
        }

        seen.send_modify(|seen| {
            seen.denial.clone_from(&denial);
            seen.streams = Some(Arc::clone(&streams));
            seen.started = Some(Arc::clone(query));
            seen.is_paused = is_paused;
        });

        // Clears the failure once the application runs. It never completes.
        let recovers = async {
            if streams.running().await.is_ok() {
                seen.send_modify(|seen| seen.has_failed = false);
            }
            std::future::pending().await
        };
        let checking = owners::changed_denial(users, query, denial.clone());

        tokio::select! {
            changed = checking => denial = changed,
            ended = streams.ended() => {
                let stopped = StreamsError::State("the application has stopped".to_owned());
                return ended.and(Err(stopped));
            }
            () = recovers => {}
            changed = desired_rx.changed() => if changed.is_err() {
                return Err(StreamsError::State("the server has shut down".to_owned()));
            },
        }
    }

    let giving_up = async {
        sleep(LAST_RECORD_WAIT).await;
        confinement.give_up();
        std::future::pending().await
    };
    let stopped = tokio::select! {
        stopped = streams.stop() => stopped,
        never = giving_up => never,
    };

    if let Err(error) = stopped {
        warn!(
            "The query {} failed to commit while stopping: {error}",
            query.id
        );
    }

    Ok(())
}
