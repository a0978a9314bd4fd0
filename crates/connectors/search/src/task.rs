//! Writes the records of each `put`, and resolves version conflicts.
//!
//! A document's version is its record's offset. Conflicts occur in a replay, but also if a key
//! changed partition or the topic was re-created. These look alike at first, so the write is
//! deferred, and blocks its partition's commit. In a replay, a later record supersedes it.
//! Otherwise it is the key's latest value, and is written with the document's current version.
//!
//! The higher version may also come from a task that has taken over the partition. So a waiting
//! operation is written only after a successful commit, which proves ownership.
//!
//! A data stream has no versions; see `data_stream` for its conflicts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::Method;
use ottla_connect_api::{
    ConnectError, Discrepancy, ErrorKind, PutProgress, Rejection, Result, SchemaRef, SinkOffsets,
    SinkRecord, SinkTask, TopicPartition,
};
use ottla_connector_kit::bad_records::record_skipped_tombstone;
use ottla_connector_kit::url::escape;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout};

use crate::bulk::{self, Outcome};
use crate::cluster::{Cluster, response_error};
use crate::data_stream::find_new_events;
use crate::document::{Writer, has_placeholder};
use crate::forms::Encoding;
use crate::index;
use crate::operation::{Action, DocumentKey, Operation, Version};
use crate::settings::{IdStrategy, Settings};
use crate::upserts::{find_clearing_updates, repeat_after_clearing};

/// The maximum time that writes stay deferred while records keep arriving.
const MAX_WAIT: Duration = Duration::from_secs(10);
const MAX_WAITING_BYTES: usize = 32 << 20;
/// Bounds memory when topic names keep changing, as with daily topics.
const MAX_KNOWN_TOPICS: usize = 10_000;
const MAX_KNOWN_SCHEMAS: usize = 64;

struct KnownIndex {
    name: Arc<str>,
    is_prepared: bool,
    forms: Vec<(SchemaRef, Encoding)>,
}

impl KnownIndex {
    /// Returns how to encode values of `schema` for this index. Recent schemas are cached.
    async fn form(
        &mut self,
        cluster: &mut Cluster,
        schema: Option<&SchemaRef>,
        may_map: bool,
    ) -> Result<&Encoding> {
        let Some(schema) = schema else {
            return Ok(&Encoding::Plain);
        };
        if let Some(at) = self
            .forms
            .iter()
            .rposition(|(known, _)| Arc::ptr_eq(known, schema) || known == schema)
        {
            return Ok(&self.forms[at].1);
        }
        let encoding = index::resolve_encoding(cluster, &self.name, schema, may_map).await?;
        if self.forms.len() == MAX_KNOWN_SCHEMAS {
            self.forms.remove(0);
        }
        self.forms.push((schema.clone(), encoding));
        Ok(&self.forms[self.forms.len() - 1].1)
    }
}

#[derive(Default)]
struct PendingOperations {
    operations: Vec<Operation>,
    /// The index of each document's latest operation among the first `searched`.
    places: HashMap<DocumentKey, usize>,
    searched: usize,
}

impl PendingOperations {
    fn latest(&mut self, address: &DocumentKey) -> Option<&Operation> {
        self.places.extend(
            self.operations
                .iter()
                .enumerate()
                .skip(self.searched)
                .map(|(at, operation)| (operation.address.clone(), at)),
        );
        self.searched = self.operations.len();
        self.operations.get(*self.places.get(address)?)
    }
}

struct DeferredWrite {
    operation: Operation,
    /// Whether a commit has succeeded since the version conflict, which proves partition ownership.
    is_cleared: bool,
}

pub(crate) struct SearchTask {
    settings: Settings,
    cluster: Cluster,
    indexes: HashMap<Arc<str>, KnownIndex>,
    /// The latest conflicting operation of each document, updated to the document's version.
    waiting: HashMap<DocumentKey, DeferredWrite>,
    /// When the first write was deferred, and the bytes deferred since.
    wait: Option<(Instant, usize)>,
    progress: PutProgress,
}

impl SearchTask {
    pub(crate) fn new(settings: Settings, cluster: Cluster) -> SearchTask {
        SearchTask {
            settings,
            cluster,
            indexes: HashMap::new(),
            waiting: HashMap::new(),
            wait: None,
            progress: PutProgress::default(),
        }
    }

    /// Ensures that the index exists, then adds the record's operation.
    async fn add(
        &mut self,
        given: &SinkRecord,
        place: usize,
        pending: &mut PendingOperations,
    ) -> Result<()> {
        let settings = &self.settings;
        let cluster = &mut self.cluster;

        let record = &given.record;
        if !self.indexes.contains_key(&record.topic) {
            if self.indexes.len() == MAX_KNOWN_TOPICS {
                self.indexes.clear();
            }
            let name = index::name(&settings.naming, &record.topic)?.into();
            self.indexes.insert(
                record.topic.clone(),
                KnownIndex {
                    name,
                    is_prepared: false,
                    forms: Vec::new(),
                },
            );
        }

        let known = self
            .indexes
            .get_mut(&record.topic)
            .expect("it was just added");
        let Some(mut operation) = Operation::new(settings, known.name.clone(), given, place)?
        else {
            let advice = (!settings.is_stream)
                .then_some("set behavior.on.null.values=delete with keys as ids");
            record_skipped_tombstone(given, advice, &cluster.context);
            return Ok(());
        };

        let index = known.name.clone();
        let may_map = !settings.ignores_schema.includes(&record.topic);
        let add_context =
            |error: ConnectError| error.context(format!("Cannot prepare the index {index}"));
        if !known.is_prepared {
            index::ensure_index(
                cluster,
                settings,
                &index,
                record.value.schema.as_deref().filter(|_| may_map),
            )
            .await
            .map_err(add_context)?;
            // A delete has no schema to derive the mapping from.
            known.is_prepared = operation.action != Action::Delete;
        }

        if operation.action != Action::Delete {
            let form = known
                .form(cluster, record.value.schema.as_ref(), may_map)
                .await
                .map_err(add_context)?;

            let replaces =
                settings.id_strategy(&record.topic) == IdStrategy::Key && !settings.is_stream;
            // A placeholder stands for an unchanged value, which the document's previous version
            // has.
            let mut earlier = None;
            if replaces && has_placeholder(&record.value.value, &settings.placeholder) {
                let address = &operation.address;
                earlier = match pending
                    .latest(address)
                    .or_else(|| Some(&self.waiting.get(address)?.operation))
                {
                    Some(unwritten) => serde_json::from_slice(&unwritten.document).ok(),
                    None => fetch_document(cluster, address).await?,
                };
            }

            let (document, losses) =
                Writer::new(settings, record, &index).document(form, earlier.as_deref())?;
            losses
                .iter()
                .for_each(|loss| cluster.context.record(loss, &given.origin));
            operation.document = document;

            if let Some(schema) = record
                .value
                .schema
                .as_ref()
                .filter(|_| replaces && operation.action == Action::Update)
            {
                operation.json_columns = form.json_pointers(schema);
            }
        }

        pending.operations.push(operation);
        Ok(())
    }

    /// Returns how many operations fit in the next request.
    fn batch_length(&self, operations: &[Operation]) -> usize {
        const OVERHEAD_BYTES: usize = 100;

        let mut bytes = 0;
        let fits = |operation: &&Operation| {
            let (index, id) = &operation.address;
            bytes += operation.document.len() + index.len() + id.len() + OVERHEAD_BYTES;
            bytes <= self.settings.batch_bytes
        };
        operations
            .iter()
            .take(self.settings.batch_records)
            .take_while(fits)
            .count()
            .max(1)
    }

    /// Returns each operation's outcome, and the error that has left some of them pending.
    async fn write(&mut self, operations: &[Operation]) -> (Vec<Outcome>, Result<()>) {
        let mut outcomes = vec![Outcome::Pending; operations.len()];
        let limit = self.settings.batch_timeout;
        let timed_out = |_| {
            Err(ConnectError::failed(format!(
                "a batch was not written within flush.timeout.ms, {} ms",
                limit.as_millis()
            )))
        };
        let mut start = 0;
        let mut result = Ok(());

        while start < operations.len() && result.is_ok() {
            let end = start + self.batch_length(&operations[start..]);
            result = timeout(
                limit,
                bulk::write(
                    &mut self.cluster,
                    &operations[start..end],
                    &mut outcomes[start..end],
                ),
            )
            .await
            .unwrap_or_else(timed_out);
            start = end;
        }

        (outcomes, result)
    }

    /// Writes further operations, each of which completes the one at its position in `outcomes`.
    async fn complete(
        &mut self,
        further: Vec<(usize, Operation)>,
        outcomes: &mut [Outcome],
    ) -> Result<()> {
        let (positions, operations): (Vec<usize>, Vec<Operation>) = further.into_iter().unzip();
        let (further_outcomes, result) = self.write(&operations).await;

        positions
            .iter()
            .for_each(|at| outcomes[*at] = Outcome::Written);
        for (at, outcome) in positions.into_iter().zip(further_outcomes) {
            // A conflict on a fallback id is a replay.
            if matches!(outcome, Outcome::Pending | Outcome::Malformed(_)) {
                outcomes[at] = outcome;
            }
        }
        result
    }

    /// Queues an operation that had a version conflict, to be retried with the stored `version`.
    fn defer_write(&mut self, mut operation: Operation, version: Option<i64>) -> Result<()> {
        let unknown = || {
            ConnectError::failed(format!(
                "the index {} reports a conflict without a version",
                operation.address.0
            ))
        };
        operation.version = Version::Offset(version.ok_or_else(unknown)?);
        let (_, deferred_bytes) = self.wait.get_or_insert_with(|| (Instant::now(), 0));
        *deferred_bytes += operation.document.len();

        // Keep the flag, or a key that is updated in every poll would be deferred forever.
        let is_cleared = self.waiting.get(&operation.address).is_some_and(|waiting| {
            waiting.is_cleared && waiting.operation.version == operation.version
        });
        self.waiting.insert(
            operation.address.clone(),
            DeferredWrite {
                operation,
                is_cleared,
            },
        );

        Ok(())
    }

    /// Writes the waiting operations that were not superseded and that a commit has cleared.
    async fn flush_deferred(&mut self) -> Result<()> {
        // Keep the entries until they are written, so that commits stay blocked after a failure.
        let operations: Vec<Operation> = self
            .waiting
            .values()
            .filter(|waiting| waiting.is_cleared)
            .map(|waiting| waiting.operation.clone())
            .collect();
        if operations.is_empty() {
            return Ok(());
        }

        let (outcomes, result) = self.write(&operations).await;
        result?;
        let index = operations[0].address.0.clone();
        let count = operations.len();
        let uncleared_bytes: usize = self
            .waiting
            .values()
            .filter(|waiting| !waiting.is_cleared)
            .map(|waiting| waiting.operation.document.len())
            .sum();
        let has_uncleared = count < self.waiting.len();
        self.wait = has_uncleared.then(|| (Instant::now(), uncleared_bytes));

        for (operation, outcome) in operations.into_iter().zip(outcomes) {
            match outcome {
                Outcome::Pending => {}
                Outcome::Written => _ = self.waiting.remove(&operation.address),
                Outcome::Conflict { version, .. } => self.defer_write(operation, version)?,
                // The mapping has changed meanwhile. The next task rejects the record.
                Outcome::Malformed(message) => return Err(ConnectError::failed(message)),
            }
        }

        self.cluster.context.warn(&format!(
            "Wrote records over documents whose versions are higher than their offsets ({count}, \
             in {index} for one): keys have moved between partitions, a topic was made again, or a \
             replay is long"
        ));
        Ok(())
    }
}

/// Fetches a stored document. Returns `None` for an alias of several indexes.
async fn fetch_document(
    cluster: &mut Cluster,
    (index, id): &DocumentKey,
) -> Result<Option<Box<RawValue>>> {
    let reply = cluster
        .call(
            Method::GET,
            &format!("/{}/_doc/{}", escape(index), escape(id)),
            None,
        )
        .await?;
    if reply.status == 400 || reply.status == 404 {
        return Ok(None);
    }
    match serde_json::from_slice::<HashMap<String, Box<RawValue>>>(&reply.body) {
        Ok(mut parts) if reply.status.is_success() => Ok(parts.remove("_source")),
        _ => Err(response_error(&reply).context(format!(
            "Cannot read from {index} an unchanged large value that the event omits"
        ))),
    }
}

#[async_trait]
impl SinkTask for SearchTask {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let context = self.cluster.context.clone();
        let on_malformed = self.settings.on_malformed;
        let mut pending = PendingOperations::default();
        let mut rejections = Vec::new();
        let mut done = vec![true; records.len()];
        self.progress = PutProgress::default();

        for (place, record) in records.iter().enumerate() {
            match self.add(record, place, &mut pending).await {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::Data => rejections.extend(
                    self.settings
                        .on_invalid
                        .apply(records, place, error, &context),
                ),
                Err(error) => return Err(error),
            }
        }

        let operations = &pending.operations;
        let clearing = find_clearing_updates(&mut self.cluster, operations).await?;
        let (mut outcomes, mut result) = self.write(operations).await;

        // Also after an error, so that a restart does not repeat the records before it.
        let follow_ups = if self.settings.is_stream && self.settings.on_conflict.is_none() {
            find_new_events(&mut self.cluster, operations, &mut outcomes).await
        } else {
            Ok(repeat_after_clearing(clearing, operations, &outcomes))
        };
        result = result.and(match follow_ups {
            Ok(follow_ups) => self.complete(follow_ups, &mut outcomes).await,
            Err(error) => Err(error),
        });

        for (operation, outcome) in pending.operations.into_iter().zip(outcomes) {
            let (index, id) = &operation.address;
            let conflict = || {
                ConnectError::data(format!(
                    "the document {} of {index} exists, or has a higher version",
                    escaped_excerpt(id)
                ))
            };

            let skip = |suggested_fix: &str| {
                let problem = "a record was skipped, because its document exists or has a higher \
                               version, as in a replay";
                context.record(
                    &Discrepancy::new("version-conflict", index, problem, suggested_fix),
                    &operation.origin,
                );
            };

            match (outcome, self.settings.on_conflict.as_deref()) {
                (Outcome::Pending, _) => done[operation.place] = false,
                (Outcome::Written, _) if self.waiting.is_empty() => {}
                (Outcome::Written, _) => _ = self.waiting.remove(&operation.address),
                (Outcome::Malformed(message), _) => {
                    rejections.extend(on_malformed.apply(
                        records,
                        operation.place,
                        ConnectError::data(message),
                        &context,
                    ));
                }
                (Outcome::Conflict { .. }, Some("fail")) => {
                    (done[operation.place], result) =
                        (false, result.and(Err(ConnectError::failed(conflict()))))
                }
                (Outcome::Conflict { .. }, Some("report")) => rejections.push(Rejection {
                    index: operation.place,
                    error: conflict(),
                }),
                (Outcome::Conflict { version, .. }, None) => match operation.version {
                    Version::Offset(_) => self.defer_write(operation, version)?,
                    // An error has interrupted `find_new_events`.
                    Version::None if self.settings.is_stream && !id.is_empty() => {
                        done[operation.place] = false
                    }
                    // Only a time series index does this, because it derives ids from the contents.
                    Version::None => skip("give each event its own time or dimensions"),
                    // According to the user-supplied version, the record is outdated.
                    Version::Header(_) => {
                        skip("raise the version in external.version.header with each change")
                    }
                },
                (Outcome::Conflict { .. }, Some(behavior)) => {
                    if behavior == "warn" {
                        tracing::warn!("Skipped a record: {}", conflict());
                    }
                    skip(
                        "remove behavior.on.version.conflict, so that the sink tells replays from \
                         newer records",
                    );
                }
            }
        }

        self.progress = PutProgress::new(done, rejections);
        result?;

        let is_full =
            |bytes| bytes > MAX_WAITING_BYTES || self.waiting.len() >= self.settings.max_waiting;
        if self.waiting.is_empty() {
            self.wait = None;
        } else if records.is_empty()
            || self
                .wait
                .is_none_or(|(since, bytes)| since.elapsed() > MAX_WAIT || is_full(bytes))
        {
            self.flush_deferred().await?;
        }

        Ok(std::mem::take(&mut self.progress.rejections))
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        Some(std::mem::take(&mut self.progress))
    }

    async fn pre_commit(&mut self, mut current: SinkOffsets) -> Result<SinkOffsets> {
        for DeferredWrite {
            operation: Operation { origin, .. },
            ..
        } in self.waiting.values()
        {
            if let Some(offset) = current.get_mut(&*origin.partition) {
                *offset = origin.offset.min(*offset);
            }
        }
        Ok(current)
    }

    fn awaits_commit(&self) -> bool {
        self.waiting.values().any(|waiting| !waiting.is_cleared)
    }

    fn committed(&mut self) {
        for waiting in self.waiting.values_mut() {
            waiting.is_cleared = true;
        }
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.waiting
            .retain(|_, waiting| !partitions.contains(&waiting.operation.origin.partition));
        Ok(())
    }
}
