//! The command topic, the statement log shared by all servers with the same service id.
//!
//! Invariant: a server reads the whole topic before writing, so it never appends to a topic with
//! records that it cannot parse.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ottla_client_core::admin::NewTopic;
use ottla_client_core::{
    CompactedTopic, ErrorCode, Producer, ProducerRecord, ReadError, ReadPosition,
    create_synced_topic, service_replicas,
};
use ottla_resource_limits::run_blocking;
use ottla_sql::Engine;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchHeader, Record};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use crate::api_error::{ApiError, BAD_STATEMENT, CATCH_UP_TIMEOUT, Result, SERVER_ERROR};
use crate::config::Config;
use crate::kafka::Kafka;
use crate::ledger::{Action, Entry, EntryOutcome, FORMAT_VERSION, Ledger};

const FETCH_MAX_WAIT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// The next offset to read.
    pub(crate) offset: i64,
    /// The error from the last fetch, if it failed.
    pub(crate) problem: Option<String>,
    /// Whether the reader has stopped permanently. `problem` holds the error.
    pub(crate) is_broken: bool,
}

pub(crate) struct CommandTopic {
    topic: CompactedTopic,
    producer: Producer,
    timeout: Duration,
    ledger: Mutex<Ledger>,
    pub(crate) progress: watch::Sender<Progress>,
    /// Serializes this server's writes, so that conflicts arise only with other servers.
    pub(crate) writing: tokio::sync::Mutex<()>,
}

impl CommandTopic {
    /// Finds or creates the topic, and reads it to its end.
    pub(crate) async fn load(
        kafka: &Kafka,
        config: &Config,
        engine: Engine,
    ) -> anyhow::Result<(CommandTopic, ReadPosition)> {
        let name = config.command_topic();
        let cannot_open = || format!("cannot open the command topic {name}");

        // Check before reading the topic, so a concurrently started query does not look orphaned.
        let leftover = find_orphaned_resource(kafka, config)
            .await
            .with_context(cannot_open)?;
        let was_deleted = |leftover| {
            let prefix = config.query_prefix();
            anyhow!(
                "the command topic {name} is gone or empty, but {leftover} remains from earlier \
                 queries, and new queries would inherit that state; restore the topic, choose \
                 another ksql.service.id, or delete the groups and topics that begin with {prefix}"
            )
        };

        if kafka
            .describe(&name)
            .await
            .with_context(cannot_open)?
            .is_none()
        {
            if let Some(leftover) = leftover {
                return Err(was_deleted(leftover));
            }
            create(kafka, config).await.with_context(cannot_open)?;
        }

        let topic = CompactedTopic::open(
            kafka.cluster(),
            NewTopic {
                name: name.clone(),
                ..Default::default()
            },
        )
        .await
        .with_context(cannot_open)?;

        if topic.partitions != 1 {
            bail!(
                "the command topic {name} has {} partitions, and must have one; choose another \
                 ksql.service.id",
                topic.partitions
            );
        }

        let producer = kafka.producer(config.command_timeout)?;
        let ledger = Mutex::new(Ledger::new(engine));
        let commands = CommandTopic {
            topic,
            producer,
            timeout: config.command_timeout,
            ledger,
            progress: Default::default(),
            writing: Default::default(),
        };

        let mut position = ReadPosition::default();
        let mut attempts = kafka.cluster().attempts("reading");
        while !position.is_at_end() {
            match commands.read(&mut position, Duration::ZERO).await {
                Ok(()) => attempts = kafka.cluster().attempts("reading"),
                Err(ReadError::Unavailable(error)) => {
                    attempts.pause(error).await.with_context(cannot_open)?
                }
                Err(broken) => bail!("the command topic {name} {broken}"),
            }
        }

        if position.start() > 0 {
            bail!(
                "the command topic {name} has lost the statements before offset {}; restore it, or \
                 choose another ksql.service.id",
                position.start()
            );
        }

        if commands.ledger().is_terminated {
            bail!("this service was terminated; to start over, delete the topic {name}");
        }
        if let Some(leftover) = leftover.filter(|_| position.offset() == 0) {
            return Err(was_deleted(leftover));
        }

        check_retention(kafka, &name).await?;
        commands
            .progress
            .send_modify(|progress| progress.offset = position.offset());
        Ok((commands, position))
    }

    pub(crate) fn name(&self) -> &str {
        &self.topic.partition.topic
    }

    pub(crate) fn topic_id(&self) -> Uuid {
        self.topic.id
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Reads the next records of the topic into the ledger, and warns of any that are not
    /// statements.
    async fn read(
        &self,
        position: &mut ReadPosition,
        wait: Duration,
    ) -> std::result::Result<(), ReadError> {
        let mut taken = Ok(());
        let strays_before = self.ledger().strays;

        let mut take = |_: &BatchHeader, records: &[Record]| {
            if taken.is_ok() {
                let take = |record: &Record| {
                    self.ledger()
                        .take(record.offset, record.value.as_deref().unwrap_or_default())
                };
                taken = run_blocking(|| records.iter().try_for_each(take));
            }
        };
        self.topic.read(position, wait, &mut take).await?;

        if let count @ 1.. = self.ledger().strays - strays_before {
            warn!(
                "Skipped {count} records of the command topic {} that are not statements; only \
                 servers should write to it",
                self.name()
            );
        }

        taken.map_err(ReadError::Broken)
    }

    /// Tails the topic until it is unusable. Calls `changed` before waking waiting writers.
    pub(crate) async fn follow(&self, mut position: ReadPosition, changed: impl Fn(&Ledger)) {
        let name = self.name();
        let mut failures = 0_u32;
        loop {
            let counted = self.ledger().counted;
            let read = self
                .read(
                    &mut position,
                    if failures == 0 {
                        FETCH_MAX_WAIT
                    } else {
                        Duration::ZERO
                    },
                )
                .await;

            if self.ledger().counted != counted {
                changed(&self.ledger());
            }

            let (problem, is_broken) = match read {
                Ok(()) if position.start() > 0 => (
                    Some(format!(
                        "The command topic {name} has lost its first statements"
                    )),
                    true,
                ),
                Ok(()) => (None, false),
                Err(ReadError::Unavailable(error))
                    if error.is(ErrorCode::UnknownTopicOrPartition) =>
                {
                    (
                        Some(format!("The command topic {name} does not exist any more")),
                        false,
                    )
                }
                Err(ReadError::Unavailable(error)) => (
                    Some(format!("Cannot read the command topic {name}: {error}")),
                    false,
                ),
                Err(broken) => (Some(format!("The command topic {name} {broken}")), true),
            };

            match &problem {
                Some(problem) if is_broken => error!(
                    "{problem}. Queries keep running, but this server accepts no more changes"
                ),
                // Warn on the third failure in a row: the first is often just a leader change.
                Some(problem) if failures == 2 && !self.ledger().is_terminated => {
                    warn!("{problem}")
                }
                None if failures > 2 => info!("Resumed reading the command topic {name}"),
                _ => {}
            }

            failures = if problem.is_some() {
                failures.saturating_add(1)
            } else {
                0
            };
            self.progress.send_replace(Progress {
                offset: position.offset(),
                problem,
                is_broken,
            });
            if is_broken {
                return;
            }

            if failures > 0 {
                sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Waits until the reader has passed the record at `offset`.
    pub(crate) async fn await_offset(&self, offset: i64) -> Result<()> {
        let mut progress = self.progress.subscribe();
        let _ = timeout(
            self.timeout,
            progress.wait_for(|progress| progress.offset > offset || progress.is_broken),
        )
        .await;

        match &*self.progress.borrow() {
            Progress {
                problem: Some(problem),
                is_broken: true,
                ..
            } => Err(degraded_error(problem)),
            Progress { offset: next, .. } if *next > offset => Ok(()),
            _ => Err(ApiError::new(
                CATCH_UP_TIMEOUT,
                format!(
                    "Timed out while waiting for a previous command to execute. command sequence \
                     number: {offset}"
                ),
            )),
        }
    }

    /// Waits until this server has read to the topic's current end.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        let mut attempts = self.producer.cluster().attempts("reading");
        loop {
            let offset = self.progress.borrow().offset;
            match self.topic.end(offset).await {
                Ok(end) => return self.await_offset(end - 1).await,
                Err(ReadError::Unavailable(error))
                    if error.is(ErrorCode::UnknownTopicOrPartition) =>
                {
                    return Err(degraded_error(&format!(
                        "The command topic {} does not exist any more",
                        self.name()
                    )));
                }
                Err(ReadError::Unavailable(error)) => {
                    attempts.pause(error).await.map_err(|error| {
                        ApiError::new(
                            CATCH_UP_TIMEOUT,
                            format!("Cannot read the command topic: {error}"),
                        )
                    })?;
                }
                Err(broken) => {
                    return Err(degraded_error(&format!(
                        "The command topic {} {broken}",
                        self.name()
                    )));
                }
            }
        }
    }

    /// Appends an entry that was planned after `follows` accepted entries.
    ///
    /// On [`CATCH_UP_TIMEOUT`] the outcome is unknown. Any other error means it was not applied.
    pub(crate) async fn write(
        &self,
        key: &str,
        follows: u64,
        action: Action,
    ) -> Result<EntryOutcome> {
        let token = Uuid::random(&mut Random::from_entropy()).to_string();
        let value = serde_json::to_vec(&Entry {
            ottla: FORMAT_VERSION,
            follows,
            token: token.clone(),
            action,
        });
        let key = serde_json::Value::from(key).to_string();
        let value = value.map_err(|error| ApiError::new(SERVER_ERROR, error))?;
        let record = ProducerRecord {
            topic: self.name(),
            partition: Some(0),
            key: Some(key.as_bytes()),
            value: Some(&value),
            ..Default::default()
        };

        let too_large = |error| {
            ApiError::new(
                BAD_STATEMENT,
                format!("The statement is too large for the command topic: {error}"),
            )
        };
        self.producer.check_size(&record).map_err(too_large)?;

        let unwritten = |error| {
            ApiError::new(
                SERVER_ERROR,
                format!("Could not write the statement into the command topic: {error}"),
            )
        };

        let read = match self
            .producer
            .send(record)
            .await
            .map_err(unwritten)?
            .wait()
            .await
        {
            Ok(written) => self.await_offset(written.offset.unwrap_or(0)).await,
            Err(error) if error.is(ErrorCode::MessageTooLarge) => return Err(too_large(error)),
            Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => {
                return Err(unwritten(error));
            }
            Err(error) => self.catch_up().await.and(Err(unwritten(error))),
        };

        // Even a failed send may have been written, so only the ledger knows the outcome.
        self.ledger().outcome_of(&token).ok_or_else(|| {
            let cause = read.err().map_or_else(
                || "Failed to read the statement back from the command topic".to_owned(),
                |error| error.message,
            );
            ApiError::new(
                CATCH_UP_TIMEOUT,
                format!(
                    "{}. The statement may still take effect: check before retrying.",
                    cause.trim_end_matches('.')
                ),
            )
        })
    }
}

fn degraded_error(problem: &str) -> ApiError {
    ApiError::new(
        SERVER_ERROR,
        format!(
            "{problem}. The server is DEGRADED: its queries keep running, but it accepts no \
             changes."
        ),
    )
}

/// Returns any existing consumer group or internal topic of this service's queries.
async fn find_orphaned_resource(kafka: &Kafka, config: &Config) -> anyhow::Result<Option<String>> {
    let prefix = config.query_prefix();
    let groups = kafka
        .groups()
        .await?
        .into_iter()
        .map(|group| ("group", group));
    let topics = kafka
        .admin
        .list_topics()
        .await?
        .into_iter()
        .map(|topic| ("topic", topic.name));
    Ok(groups
        .chain(topics)
        .find(|(_, name)| name.starts_with(&prefix))
        .map(|(kind, name)| format!("the {kind} {name}")))
}

/// Creates the command topic with unlimited retention, unless it exists.
async fn create(kafka: &Kafka, config: &Config) -> anyhow::Result<()> {
    let name = config.command_topic();
    let replicas = service_replicas(&kafka.admin, &name, config.command_replicas).await?;
    let mut configs = config.command_configs.clone();
    let for_ever = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("unclean.leader.election.enable", "false"),
    ];
    configs.extend(for_ever.map(|(key, value)| (key.to_owned(), value.to_owned())));

    let topic = NewTopic {
        name: name.clone(),
        num_partitions: Some(1),
        replication_factor: Some(replicas),
        configs,
        ..Default::default()
    };

    match create_synced_topic(&kafka.admin, topic).await {
        Err(error) if !error.is(ErrorCode::TopicAlreadyExists) => Err(error.into()),
        _ => {
            kafka.await_creation(&name).await;
            Ok(())
        }
    }
}

/// Rejects an existing command topic whose config would lose statements.
async fn check_retention(kafka: &Kafka, name: &str) -> anyhow::Result<()> {
    let resources = [ottla_client_core::admin::ConfigResource::topic(name)];
    let entries: Vec<_> = kafka
        .admin
        .describe_configs(&resources, None, false, false)
        .await
        .into_values()
        .flatten()
        .flatten()
        .collect();

    for (key, needed) in [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
    ] {
        if let Some(value) = entries
            .iter()
            .find(|entry| entry.name == key)
            .and_then(|entry| entry.value.as_ref())
            .filter(|value| *value != needed)
        {
            bail!(
                "the command topic {name} has {key}={value}, and would lose statements; set \
                 {key}={needed} with kafka-configs"
            );
        }
    }

    Ok(())
}
