//! The producer of one thread, and its transactions.
//!
//! Records stay in a `journal` until they are committed, for `recovery` from a rejection.
//!
//! Invariant: any error closes the writer. Its replacement reuses the transactional id, so
//! initializing it resolves any in-doubt transaction.
//! Invariant: only regular outputs may be skipped, never changelog or dead-letter records.
//!
//! Source: `StreamsProducer`, `RecordCollectorImpl`.

mod journal;
mod recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::pool::Use;
use ottla_client_core::{ClientConfig, ClientError, ErrorCode, Producer, discard_on_drop};
use ottla_wire::common::escape;
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, record_size};
use parking_lot::{Mutex, MutexGuard};

use self::journal::{Entry, Journal, SendState};
use super::application::Application;
use super::config::Properties;
use super::fault::client_error;
use super::membership::MemberLink;
use super::status::TaskId;
use super::topic_rules::{Rejection, TopicRules, Violation};
use super::topology_change::Offsets;
use super::work::OpenTask;
use super::{internal_topics, offsets};
use crate::description::{Changelog, StoreKind};
use crate::error::StreamsError;
use crate::record::{Destination, Origin, Output, Outputs};

/// The timeout for aborting the open transaction on close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The size of the end and start timestamps appended to a session's changelog key.
const SESSION_SUFFIX_BYTES: usize = 16;
/// The journal size that forces a commit or flush, so that it can be emptied.
const JOURNAL_BYTES: usize = 16 << 20;

type Tasks = BTreeMap<TaskId, OpenTask>;
/// The result of a producer call. An error includes the operation that failed.
type ProducerResult = Result<(), (String, ClientError)>;
/// The undelivered records, by journal index.
type Failures = Vec<(usize, ClientError)>;

struct OutputTopic {
    destination: Destination,
    name: String,
    is_internal: bool,
    rules: TopicRules,
}

impl OutputTopic {
    /// Fetches the topic's configs. Returns false if they are unavailable.
    async fn read_rules(&mut self, app: &Application) -> bool {
        let configs = internal_topics::configs_for_writing(app, &self.name, self.is_internal).await;
        self.rules = TopicRules::from_configs(configs.as_ref().unwrap_or(&Properties::new()));
        configs.is_some()
    }

    /// Handles a rejected record: an output is skipped if its handler allows, a dead-letter record
    /// loses the offending part, and anything else is an error.
    fn refuse(
        &self,
        work: &mut OpenTask,
        entry: &mut Entry,
        output: &Output<'_>,
        refusal: &Rejection,
    ) -> Result<(), StreamsError> {
        let topic = &self.name;
        let error = refusal.error(&self.name, self.is_internal, output.key);
        let Origin {
            topic: source,
            offset,
        } = output.origin;
        let origin = match offset {
            ..0 => String::new(),
            _ => format!(
                " for the record at offset {offset} of {source}-{}",
                work.id.partition
            ),
        };

        match output.destination {
            Destination::DeadLetters if entry.strip_rejected_part(refusal.flaw) => {
                if refusal.flaw != Violation::Time {
                    tracing::warn!(
                        "writing the dead-letter record{origin} to {topic} without its value. {}",
                        escape::line(&refusal.cause)
                    );
                }
                Ok(())
            }
            Destination::DeadLetters | Destination::Changelog(_) => Err(client_error(
                format_args!("cannot write to {topic}{origin}"),
                &error,
            )),
            _ => {
                entry.state = SendState::Skipped;
                work.task.refused(topic, output, error.into())
            }
        }
    }
}

pub(super) struct Writer {
    app: Arc<Application>,
    thread: usize,
    producer: Producer,
    is_compressed: bool,
    /// `None` without transactions.
    transactional_id: Option<String>,
    is_in_transaction: bool,
    topics: Vec<OutputTopic>,
    journal: Journal,
    failures: Arc<Mutex<Failures>>,
    /// The tasks whose production handler ran after a send, and may have added dead-letter records.
    asked: BTreeSet<TaskId>,
    /// Whether non-transactional output was written since the last offset commit.
    has_uncommitted_results: bool,
}

impl Writer {
    /// Creates the producer. Transactions commit group offsets, so they require membership.
    pub(super) async fn start(
        app: &Arc<Application>,
        thread: usize,
        link: Option<&MemberLink>,
    ) -> Result<Writer, StreamsError> {
        let is_transactional = app.config.exactly_once && link.is_some();
        let transactional_id =
            is_transactional.then(|| format!("{}-{}-{thread}", app.id, app.directory.process_id));
        let mut config = ClientConfig::clone(&app.config.producer);
        if let Some(id) = &transactional_id {
            config = config
                .or_default("transactional.id", id)
                .map_err(|error| StreamsError::Config(error.to_string()))?;
        }

        let cluster = app.cluster.with_own_connections(
            Use::General,
            &config,
            &format!("{}-{thread}-producer", app.id),
        );
        let producer = Producer::start(&config, cluster, AutoCreate::Never, Arc::clone(&app.clock));
        let producer = producer.map_err(|error| client_error("cannot start a producer", &error))?;
        let producer = discard_on_drop(producer);
        let failures = Arc::<Mutex<Failures>>::default();
        let listener_failures = Arc::clone(&failures);
        producer.set_failure_listener(Arc::new(move |tag, error| {
            listener_failures.lock().push((tag as usize, error));
        }));

        if let Some(id) = &transactional_id {
            producer.init_transactions().await.map_err(|error| {
                client_error(format_args!("cannot use the transactional id {id}"), &error)
            })?;
        }

        Ok(Writer {
            app: Arc::clone(app),
            thread,
            producer,
            is_compressed: config.string("compression.type") != Some("none"),
            transactional_id,
            is_in_transaction: false,
            topics: Vec::new(),
            journal: Journal::default(),
            failures,
            asked: BTreeSet::new(),
            has_uncommitted_results: false,
        })
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock()
    }

    /// Returns whether the open transaction should be committed to free memory.
    pub(super) fn is_full(&self) -> bool {
        self.journal.size_bytes > JOURNAL_BYTES
    }

    fn begin(&mut self) -> Result<(), ClientError> {
        if self.transactional_id.is_some() && !std::mem::replace(&mut self.is_in_transaction, true)
        {
            self.producer.begin_transaction()?;
        }
        Ok(())
    }

    /// Sends a task's outputs to the producer, except where `is_local` is true. Without
    /// transactions, changelog records are deferred until [`Writer::log`].
    pub(super) async fn send(
        &mut self,
        tasks: &mut Tasks,
        id: TaskId,
        is_local: &(dyn Fn(Destination) -> bool + Sync),
    ) -> Result<(), StreamsError> {
        let has_transactions = self.transactional_id.is_some();
        let is_deferred =
            |destination| !has_transactions && matches!(destination, Destination::Changelog(_));

        // Loop, because a rejected record may add a dead-letter record.
        while let Some(work) = tasks.get_mut(&id)
            && work.task.outputs().len() > 0
        {
            let spare = if work.task.is_behind() {
                self.journal.buffer_pool.pop()
            } else {
                None
            };
            let outputs = std::mem::replace(work.task.outputs(), spare.unwrap_or_default());

            for output in outputs.iter().filter(|_| !has_transactions) {
                if let Destination::Changelog(store) = output.destination {
                    work.unlogged.entry(store).or_default().append(&output);
                }
            }

            self.write(tasks, id, outputs, &|destination| {
                !is_local(destination) && !is_deferred(destination)
            })
            .await?;
        }

        Ok(())
    }

    /// Sends one store's deferred changelog records.
    pub(super) async fn log(
        &mut self,
        tasks: &mut Tasks,
        id: TaskId,
        store: usize,
    ) -> Result<(), StreamsError> {
        let Some(unlogged) = tasks
            .get_mut(&id)
            .and_then(|work| work.unlogged.remove(&store))
        else {
            return Ok(());
        };

        if self.app.description().stores[store].kind != StoreKind::Sessions {
            return self.write(tasks, id, unlogged, &|_| true).await;
        }

        let (target, _) = self.look_up(Destination::Changelog(store), None).await?;
        for (at, part) in order_session_updates(&unlogged, self.topics[target].rules.max_bytes)
            .into_iter()
            .enumerate()
        {
            if at > 0 {
                self.commit(tasks, None).await?;
            }
            self.write(tasks, id, part, &|_| true).await?;
        }

        Ok(())
    }

    /// Journals and sends the outputs whose destination passes `should_send`, and recovers from
    /// errors.
    async fn write(
        &mut self,
        tasks: &mut Tasks,
        id: TaskId,
        outputs: Outputs,
        should_send: &(dyn Fn(Destination) -> bool + Sync),
    ) -> Result<(), StreamsError> {
        let Some(work) = tasks.get_mut(&id) else {
            return Ok(());
        };

        let first = self.journal.entries.len();
        let entries = self.admit(work, &outputs, should_send).await?;
        if !entries.is_empty() {
            self.journal.size_bytes += outputs.size_bytes() + size_of_val(&entries[..]);
            self.journal.parts.push((id, outputs));
            self.journal.entries.extend(entries);
        }

        let attempt = self
            .send_unsent(tasks, first..self.journal.entries.len())
            .await;
        let must_empty = self.transactional_id.is_none() && self.is_full();
        if attempt.is_err() || must_empty || !self.failures().is_empty() {
            self.recover(tasks, attempt).await?;
        }

        if must_empty {
            self.empty_journal(tasks);
        }

        Ok(())
    }

    /// Validates outputs against topic configs before any is sent, so that a failing handler causes
    /// no duplicates. Returns the journal entries of the valid ones.
    async fn admit(
        &mut self,
        work: &mut OpenTask,
        outputs: &Outputs,
        is_selected: &(dyn Fn(Destination) -> bool + Sync),
    ) -> Result<Vec<Entry>, StreamsError> {
        // Caches each destination's topic index and partition count.
        let mut looked_up: Vec<(_, (usize, usize))> = Vec::new();
        let mut entries = Vec::with_capacity(outputs.len());
        let mut reloaded_topics = BTreeSet::new();

        // Cache missing topics, or the client would send a metadata request per record.
        let mut missing = BTreeSet::new();
        let mut now_ms = self.app.clock.now_ms();
        for (index, output) in outputs
            .iter()
            .enumerate()
            .filter(|(_, output)| is_selected(output.destination))
        {
            let address = (output.destination, output.chosen);
            let (target, partitions) = match looked_up.iter().find(|(other, _)| *other == address) {
                Some((_, found)) => *found,
                None => {
                    if let Some(topic) = output.chosen
                        && (missing.contains(topic) || self.is_missing(topic).await)
                    {
                        missing.insert(topic);
                        work.task.refused(
                            topic,
                            &output,
                            format!(
                                "cannot route a record to the topic {topic}, which does not exist; \
                                 create it"
                            )
                            .into(),
                        )?;
                        continue;
                    }

                    let found = self.look_up(output.destination, output.chosen).await?;
                    looked_up.push((address, found));
                    found
                }
            };

            let place = (self.journal.parts.len(), index);
            let partition = output.partition(partitions);
            let mut entry = Entry {
                place,
                target,
                partition,
                state: SendState::Unsent,
                has_own_time: true,
                has_own_value: true,
            };

            while entry.state == SendState::Unsent
                && let Some(refusal) = self.precheck(&entry, &output, now_ms)
            {
                if reloaded_topics.insert(target) {
                    // Reload the topic's configs, in case the limit has been raised.
                    self.topics[target].read_rules(&self.app).await;
                    now_ms = self.app.clock.now_ms();
                } else {
                    self.topics[target].refuse(work, &mut entry, &output, &refusal)?;
                }
            }

            if entry.state == SendState::Unsent {
                entries.push(entry);
            }
        }

        Ok(entries)
    }

    /// Predicts whether the producer or the topic would reject a record.
    fn precheck(&self, entry: &Entry, output: &Output<'_>, now_ms: i64) -> Option<Rejection> {
        let target = &self.topics[entry.target];
        let record = entry.record(&target.name, output);
        match self.producer.check_size(&record) {
            Ok(()) => target.rules.check(&record, now_ms, self.is_compressed),
            Err(error) => Some(Rejection {
                flaw: Violation::Size,
                cause: error.to_string(),
            }),
        }
    }

    /// Passes the journal's unsent entries in `range` to the producer, without awaiting delivery.
    async fn send_unsent(&mut self, tasks: &mut Tasks, range: Range<usize>) -> ProducerResult {
        for at in range {
            let entry = self.journal.entries[at];
            if entry.state != SendState::Unsent {
                continue;
            }

            self.begin()
                .map_err(|error| ("cannot begin a transaction".to_owned(), error))?;
            let topic = &self.topics[entry.target].name;
            let (task, output) = self.journal.output(&entry);
            let sent = self
                .producer
                .send_tagged(entry.record(topic, &output), at as u64)
                .await;
            let delivery = sent.map_err(|error| (format!("cannot write to {topic}"), error))?;

            if let Destination::Changelog(store) = output.destination
                && let Some(work) = tasks.get_mut(&task)
            {
                match work.logged.iter_mut().find(|(known, _)| *known == store) {
                    Some((_, last)) => *last = delivery,
                    None => work.logged.push((store, delivery)),
                }
            }
            self.journal.entries[at].state = SendState::Sent;
        }

        Ok(())
    }

    /// Dynamically routed topics are never auto-created, or bad data could create any number.
    async fn is_missing(&self, topic: &str) -> bool {
        self.app
            .cluster
            .topic(topic, AutoCreate::Never)
            .await
            .is_err_and(|error| error.is(ErrorCode::UnknownTopicOrPartition))
    }

    /// Returns the index of a destination's topic, and its number of partitions.
    async fn look_up(
        &mut self,
        destination: Destination,
        chosen: Option<&str>,
    ) -> Result<(usize, usize), StreamsError> {
        let app = &self.app;
        let description = self.app.description();

        // Like in Java, output topics may be auto-created, but internal topics may not.
        let (name, is_internal) = match destination {
            Destination::Sink(sink) => (
                chosen.unwrap_or(&description.sinks[sink].name),
                description.sinks[sink].internal,
            ),
            Destination::DeadLetters => (
                app.settings
                    .dead_letter_topic
                    .as_deref()
                    .unwrap_or_default(),
                false,
            ),
            Destination::Changelog(store) => match &description.stores[store].changelog {
                Changelog::Own(topic) | Changelog::Source(topic) => (topic.as_str(), true),
                Changelog::None => ("", true),
            },
        };

        let index = self
            .topics
            .iter()
            .position(|known| known.destination == destination && known.name == name)
            .unwrap_or(self.topics.len());
        let is_new = index == self.topics.len();
        if is_new {
            app.status().stalls.note_output(self.thread, name, None);
        }

        let host = app
            .settings
            .host
            .as_ref()
            .filter(|_| matches!(destination, Destination::Sink(_)));
        let cleanup_policy = host.and_then(|host| host.output_policy());
        let must_exist = is_internal || chosen.is_some() || cleanup_policy.is_some();

        let topic = app
            .cluster
            .topic(
                name,
                if must_exist {
                    AutoCreate::Never
                } else {
                    AutoCreate::Allowed
                },
            )
            .await;

        let topic = topic.map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if !is_internal => {
                let suggested_fix = match cleanup_policy {
                    Some(cleanup_policy) => format!(
                        "create it with as many partitions as it had, and with \
                         cleanup.policy={cleanup_policy}"
                    ),
                    None => "create it, and start the application again".to_owned(),
                };
                StreamsError::Cluster(format!(
                    "the output topic {name} does not exist; {suggested_fix}"
                ))
            }
            Some(ErrorCode::UnknownTopicOrPartition) => {
                StreamsError::Unavailable(format!("the internal topic {name} does not exist"))
            }
            _ => client_error(format_args!("cannot write to {name}"), &error),
        })?;

        if is_new {
            app.status()
                .stalls
                .note_output(self.thread, name, Some(topic.id));
            let mut target = OutputTopic {
                destination,
                name: name.to_owned(),
                is_internal,
                rules: TopicRules::from_configs(&Properties::new()),
            };
            target.read_rules(app).await;
            self.topics.push(target);
        }

        Ok((index, topic.partitions.len()))
    }

    /// Commits everything sent, with the offsets if there is a group.
    pub(super) async fn commit(
        &mut self,
        tasks: &mut Tasks,
        group: Option<(&MemberLink, &Offsets)>,
    ) -> Result<(), StreamsError> {
        loop {
            while let Some(id) = self.asked.pop_first() {
                self.send(tasks, id, &|_| false).await?;
            }

            let attempt = match group {
                Some((link, offsets)) if self.transactional_id.is_some() => self
                    .commit_transaction(link, offsets)
                    .await
                    .map_err(|error| ("cannot commit".to_owned(), error)),
                _ => {
                    // The listener has the failures, which are handled below.
                    drop(self.producer.flush().await);
                    Ok(())
                }
            };
            if attempt.is_ok() && self.failures().is_empty() {
                break;
            }
            self.recover(tasks, attempt).await?;
        }

        self.empty_journal(tasks);
        match group {
            Some((link, offsets)) if self.transactional_id.is_none() => {
                offsets::commit(&self.app, link, offsets)
                    .await
                    .map_err(|error| client_error("cannot commit", &error))
            }
            _ => Ok(()),
        }
    }

    async fn commit_transaction(
        &mut self,
        link: &MemberLink,
        offsets: &Offsets,
    ) -> Result<(), ClientError> {
        self.begin()?;
        self.producer
            .send_offsets_to_transaction(offsets, &link.member())
            .await?;
        self.producer.commit_transaction().await?;
        self.is_in_transaction = false;
        Ok(())
    }

    fn note_results(&mut self) {
        self.has_uncommitted_results |=
            self.transactional_id.is_none() && self.journal.has_sent_results();
    }

    fn empty_journal(&mut self, tasks: &Tasks) {
        self.note_results();
        self.journal.clear(
            tasks
                .values()
                .any(|work| work.is_running() && work.task.is_behind()),
        );
    }

    pub(super) fn mark_results_committed(&mut self) {
        self.has_uncommitted_results = false;
    }

    /// Returns the root cause: a delivery failure if any, otherwise the error in `attempt`.
    async fn explain(&self, attempt: ProducerResult) -> StreamsError {
        // Flush briefly: the delivery callback may fire just after the transaction fails.
        drop(tokio::time::timeout(Duration::from_millis(100), self.producer.flush()).await);
        let undelivered = self.failures().first().cloned();
        match (undelivered, attempt) {
            (Some((at, error)), attempt) if attempt.is_ok() || !error.is_of_transaction() => {
                client_error(
                    format_args!(
                        "cannot write to {}",
                        self.topics[self.journal.entries[at].target].name
                    ),
                    &error,
                )
            }
            (_, Err((what, error))) => client_error(what, &error),
            (_, Ok(())) => StreamsError::Unavailable("a record was not delivered".to_owned()),
        }
    }

    /// Tries to abort any open transaction, with a short timeout.
    pub(super) async fn close(mut self) {
        if self.is_in_transaction {
            drop(tokio::time::timeout(CLOSE_TIMEOUT, self.producer.abort_transaction()).await);
        }
        // The listener has the failures.
        drop(self.producer.close(Duration::ZERO).await);
        self.app.status().stalls.forget_outputs(self.thread);
        // Only a broker's rejection proves that a record was not written.
        self.mark_failed_unsent(|error| matches!(error, ClientError::Api(_)));
        if let Some(host) = self
            .app
            .settings
            .host
            .as_ref()
            .filter(|_| self.has_uncommitted_results)
        {
            host.note_repeats();
        }
    }
}

/// Orders each key's merged sessions before the tombstones of the sessions they replace. Otherwise
/// a crash between the two writes would lose the merged data.
///
/// Brokers still accept records that follow a rejected one. So the output is split after any record
/// near the size `limit`, and each part must be delivered before the next.
fn order_session_updates(unlogged: &Outputs, limit: usize) -> Vec<Outputs> {
    let mut last = BTreeMap::new();
    for output in unlogged.iter() {
        last.insert(output.key.unwrap_or_default(), output);
    }

    let mut sorted = Vec::from_iter(last);
    sorted.sort_by_key(|&(key, output)| {
        (
            &key[..key.len().saturating_sub(SESSION_SUFFIX_BYTES)],
            output.value.is_none(),
        )
    });

    let mut parts = Vec::new();
    let mut part = Outputs::default();
    for (_, output) in sorted {
        part.append(&output);
        if BATCH_OVERHEAD + record_size(0, 0, output.key, output.value, output.headers)
            > limit - limit / 16
        {
            parts.push(std::mem::take(&mut part));
        }
    }

    parts.push(part);
    parts
}
