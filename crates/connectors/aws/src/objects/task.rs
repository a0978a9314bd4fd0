//! Buffers each partition's records, and writes all its open objects when a rotation rule fires.
//!
//! Invariant: offsets are committed only at a rotation, so a replay starts at one. If the rules
//! depend only on the records, the replay rewrites identical objects under the same names.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use jiff::Timestamp;
use ottla_connect_api::{
    Config, ConnectError, Context, Data, ErrorKind, PutProgress, Rejection, Result, SchemaRef,
    SinkOffsets, SinkRecord, SinkTask, TopicPartition,
};
use ottla_connector_kit::bad_records::{OnBadRecord, null_value_error, record_skipped_tombstone};
use ottla_connector_kit::time_slice;

use super::format::{Format, is_same_schema};
use super::layout::Layout;
use super::projection::project;
use super::spool::Spool;
use super::store::{Content, Store, run_blocking};

/// The memory limit for all of a task's open objects. The excess spills to temporary files.
const MAX_MEMORY_BYTES: usize = 16 << 20;
/// Forces a rotation at this size, to stay far below S3's limit of 10,000 parts.
const MAX_OPEN_BYTES: u64 = 4 << 30;
/// The default number of open objects in a partition that forces a rotation.
const MAX_OPEN_OBJECTS: usize = 1000;

/// The records of a partition since its last rotation.
struct OpenPartition {
    spool: Spool,
    first_offset: i64,
    last_offset: i64,
    records: usize,
    bytes: u64,
    schema: Option<SchemaRef>,
    first_time_ms: i64,
    /// When the scheduled rotation is due.
    due_ms: i64,
}

pub(super) struct ObjectTask {
    context: Context,
    store: Box<dyn Store>,
    format: Format,
    layout: Layout,
    flush_size: usize,
    interval_ms: Option<i64>,
    schedule_ms: Option<i64>,
    rotates_per_period: bool,
    max_objects: usize,
    projects: bool,
    skips_nulls: bool,
    checks_existing: bool,
    time_slice: Duration,
    on_bad: OnBadRecord,
    /// The first offset of the records that a failed rotation has dropped.
    dropped: Option<(TopicPartition, i64)>,
    open: BTreeMap<TopicPartition, OpenPartition>,
    progress: PutProgress,
    rotations: u64,
    memory_bytes: usize,
}

impl ObjectTask {
    pub(super) fn new(
        config: &Config,
        store: Box<dyn Store>,
        format: Format,
        layout: Layout,
        context: Context,
    ) -> ObjectTask {
        let positive = |key| Some(config.integer(key)).filter(|number| *number > 0);
        let interval_ms = positive("rotate.interval.ms");
        ObjectTask {
            flush_size: config.count("flush.size"),
            interval_ms,
            schedule_ms: positive("rotate.schedule.interval.ms"),
            rotates_per_period: interval_ms.is_some()
                && layout.is_time_based()
                && config.boolean("rotate.file.on.partition.change"),
            max_objects: positive("partitioner.max.open.files")
                .map_or(MAX_OPEN_OBJECTS, |number| number as usize),
            projects: config.string("schema.compatibility") != "NONE",
            skips_nulls: config.string("behavior.on.null.values") == "ignore",
            checks_existing: config.boolean("enable.conditional.writes"),
            time_slice: time_slice::max_put_duration(config),
            on_bad: OnBadRecord::new(config, "fail"),
            dropped: None,
            open: BTreeMap::new(),
            progress: PutProgress::default(),
            rotations: 0,
            memory_bytes: 0,
            context,
            store,
            format,
            layout,
        }
    }

    /// Buffers a record. A `Data` error leaves the state unchanged. `bytes` is scratch space.
    async fn add(&mut self, given: &SinkRecord, now_ms: i64, bytes: &mut Vec<u8>) -> Result<()> {
        let data = &given.record.value;
        let partition = &*given.origin.partition;
        let offset = given.origin.offset;

        if data.value.is_null() {
            return self
                .skips_nulls
                .then(|| record_skipped_tombstone(given, None, &self.context))
                .ok_or_else(|| null_value_error("ignore"));
        }

        let time_ms = if self.layout.is_time_based() || self.interval_ms.is_some() {
            self.layout.time_of(given, now_ms)?
        } else {
            now_ms
        };
        let folder = self.layout.folder(given, time_ms)?;

        let must_rotate_first = |open: &OpenPartition| {
            let is_new_object = !open.spool.has(&folder);
            offset <= open.last_offset
                || self.interval_ms.is_some_and(|interval_ms| {
                    time_ms.saturating_sub(open.first_time_ms) >= interval_ms
                })
                || (is_new_object
                    && (self.rotates_per_period || open.spool.object_count() >= self.max_objects))
        };

        let continued = self
            .open
            .get(partition)
            .filter(|open| !must_rotate_first(open));
        let projected = continued
            .filter(|open| self.projects && !is_same_schema(&open.schema, &data.schema))
            .and_then(|open| {
                let schema = open.schema.as_ref()?;
                Some(Data::new(
                    schema.clone(),
                    project(&data.value, data.schema.as_ref()?, schema, false)?,
                ))
            });

        let data = projected.as_ref().unwrap_or(data);
        bytes.clear();
        self.format.write(data, bytes)?;
        if !continued.is_some_and(|open| is_same_schema(&open.schema, &data.schema)) {
            self.rotate(partition).await?;
        }

        if !self.open.contains_key(partition) {
            let scheduled = self
                .schedule_ms
                .map(|interval_ms| self.layout.next_rotation_ms(now_ms, interval_ms));
            let elapsed = self
                .interval_ms
                .filter(|_| self.layout.uses_wallclock())
                .map(|interval_ms| now_ms.saturating_add(interval_ms));
            let due_ms = scheduled
                .into_iter()
                .chain(elapsed)
                .min()
                .unwrap_or(i64::MAX);
            let spool = Spool::default();
            let schema = data.schema.clone();

            let open = OpenPartition {
                spool,
                first_offset: offset,
                last_offset: offset,
                records: 0,
                bytes: 0,
                schema,
                first_time_ms: time_ms,
                due_ms,
            };
            self.open.insert(partition.clone(), open);
        }

        let open = self.open.get_mut(partition).expect("it was just added");
        self.memory_bytes += open.spool.append(folder, offset, bytes);
        open.last_offset = offset;
        open.records += 1;
        open.bytes += bytes.len() as u64;
        if open.records >= self.flush_size || open.bytes >= MAX_OPEN_BYTES {
            self.rotate(partition).await?;
        }

        while self.memory_bytes > MAX_MEMORY_BYTES {
            self.spill().await?;
        }

        Ok(())
    }

    /// Spills the partition that uses the most memory.
    async fn spill(&mut self) -> Result<()> {
        let open = self
            .open
            .values_mut()
            .max_by_key(|open| open.spool.memory_bytes())
            .expect("the memory is that of open partitions");
        let mut spool = std::mem::take(&mut open.spool);
        let directory = self.store.scratch();
        self.memory_bytes -= spool.memory_bytes();
        let doing = format!(
            "Cannot keep records in a temporary file in {}",
            directory.display()
        );
        open.spool = run_blocking(move || spool.spill(&directory).map(|()| spool))
            .await
            .map_err(|error| error.context(doing))?;
        Ok(())
    }

    /// Writes a partition's open objects. An error loses the buffered records, so the task must
    /// fail and re-read them after a restart.
    async fn rotate(&mut self, partition: &TopicPartition) -> Result<()> {
        let Some(OpenPartition {
            spool,
            schema,
            first_offset,
            ..
        }) = self.open.remove(partition)
        else {
            return Ok(());
        };

        self.dropped = Some((partition.clone(), first_offset));
        self.memory_bytes -= spool.memory_bytes();
        self.rotations += 1;

        for (folder, first_offset, content) in spool.into_objects() {
            let name = self.layout.name(&folder, partition, first_offset);
            let written = self.write(&name, &schema, content).await;
            let fatal = |error: ConnectError| {
                if error.restarts_slowly() {
                    error
                } else {
                    ConnectError::failed(error)
                }
            };
            written.map_err(|error| {
                fatal(error).context(format!("Cannot write {}", self.store.describe(&name)))
            })?;
        }

        self.dropped = None;
        Ok(())
    }

    /// Writes an object. With `checks_existing`, fails if one of that name starts with other bytes.
    async fn write(
        &mut self,
        name: &str,
        schema: &Option<SchemaRef>,
        records: Content,
    ) -> Result<()> {
        let (mut content, compared_bytes) = self.format.finish(schema, records)?;
        let stored = if self.checks_existing {
            self.store.beginning(name, 2 * compared_bytes).await?
        } else {
            Default::default()
        };

        if !stored.is_empty() {
            let existing = self.format.decompressed(Box::new(Cursor::new(stored)));
            let mut old = Vec::new();
            let mut new = Vec::new();

            // Decompressing a truncated object fails, but only after yielding the available bytes.
            let _ = existing.take(compared_bytes as u64).read_to_end(&mut old);

            (new, content) = run_blocking(move || {
                content
                    .by_ref()
                    .take(compared_bytes as u64)
                    .read_to_end(&mut new)
                    .map(|_| (new, content))
            })
            .await?;

            let has_same_start =
                !old.is_empty() && (old.starts_with(&new) || new.starts_with(&old));
            if !has_same_start {
                return Err(ConnectError::failed(
                    "it exists, and holds other records. If the topic was made again or the config \
                     has changed, choose another topics.dir. To replace such objects, set \
                     enable.conditional.writes=false",
                ));
            }
            content = Box::new(Cursor::new(new).chain(content));
        }

        self.store
            .write(name, self.format.compressed(content))
            .await
    }
}

#[async_trait]
impl SinkTask for ObjectTask {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let now_ms = Timestamp::now().as_millisecond();
        let began = Instant::now();
        self.progress = PutProgress::default();
        let mut due: Vec<_> = self
            .open
            .iter()
            .filter(|(_, open)| open.due_ms <= now_ms)
            .map(|(key, open)| (open.due_ms, key.clone()))
            .collect();
        due.sort();

        for (_, partition) in &due {
            self.rotate(partition).await?;
            // A schedule makes all partitions due at once. The next call rotates the rest.
            if began.elapsed() >= self.time_slice {
                break;
            }
        }

        let mut bytes = Vec::new();
        let rotations_before = self.rotations;
        for (index, record) in records.iter().enumerate() {
            // One poll may cause hundreds of rotations. Let the worker commit and poll.
            if self.rotations > rotations_before && began.elapsed() >= self.time_slice {
                self.progress.resume_after = Some(Duration::ZERO);
                return Err(ConnectError::retriable("the time slice has ended"));
            }

            match self.add(record, now_ms, &mut bytes).await {
                Err(error) if error.kind() == ErrorKind::Data => {
                    self.progress.rejections.push(Rejection {
                        index,
                        error: error.with_slow_restart(),
                    })
                }
                added => added?,
            }

            self.progress.done.push(true);

            // The next task starts at a bad record, so nothing after it may be written.
            if let Some(rejection) = self
                .progress
                .rejections
                .first()
                .filter(|_| self.on_bad == OnBadRecord::Fail)
            {
                return Err(ConnectError::failed(&rejection.error));
            }
        }

        Ok(std::mem::take(&mut self.progress.rejections))
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        Some(std::mem::take(&mut self.progress))
    }

    async fn pre_commit(&mut self, mut current: SinkOffsets) -> Result<SinkOffsets> {
        // Do not commit past records that are still buffered, or that a failed rotation lost.
        let open = self
            .open
            .iter()
            .map(|(partition, open)| (partition, open.first_offset));
        for (partition, first_offset) in open.chain(
            self.dropped
                .iter()
                .map(|(partition, offset)| (partition, *offset)),
        ) {
            if let Some(offset) = current.get_mut(partition) {
                *offset = first_offset.min(*offset);
            }
        }
        Ok(current)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        for partition in partitions {
            self.memory_bytes -= self
                .open
                .remove(partition)
                .map_or(0, |open| open.spool.memory_bytes());
        }
        Ok(())
    }
}
