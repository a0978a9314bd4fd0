//! The task shared by both sources. It optionally takes a snapshot, then tails a change stream.
//!
//! Invariant: the stream resumes from a token taken before the snapshot, even an interrupted one,
//! so concurrent changes are replayed after it. An expired token is never skipped silently,
//! regardless of `errors.tolerance`.

use std::time::{Duration, Instant};

use mongodb::bson::Document;
use ottla_connect_api::{
    ConnectError, Context, JsonMap, Record, Result, SourceBatch, SourceTask, Written, async_trait,
};

use crate::copy::{Copy, SnapshotDocument};
use crate::losses::LossRecorder;
use crate::rereads::SnapshotRequests;
use crate::scope::Namespace;
use crate::stream::{MAX_AWAIT_TIME, Stream, token_timestamp};

const BATCH_BYTES: usize = 4 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The behavior that differs between MongoDB's and Debezium's source.
pub(crate) trait Format: Send + 'static {
    fn partition(&self) -> JsonMap;

    fn offset(&self, token: &Document, is_copying: bool) -> Result<JsonMap>;

    /// Returns whether the changes of a collection in the scope become records.
    fn captures(&self, namespace: &Namespace) -> Result<bool>;

    /// Returns whether a database in the scope can contain captured collections.
    fn captures_database(&self, _name: &str) -> Result<bool> {
        Ok(true)
    }

    /// Returns whether the initial snapshot reads a captured collection.
    fn copies(&self, namespace: &Namespace) -> Result<bool>;

    /// Checks the configured names against the existing collections and views.
    fn check_names(&mut self, _collections: &[Namespace], _views: &[Namespace]) -> Result<()> {
        Ok(())
    }

    /// Rejects an ad hoc snapshot that would publish data that the stream filters out.
    fn check_reread(&self, _namespace: &Namespace) -> Result<()> {
        Ok(())
    }

    /// Warns if a full snapshot would publish data that the stream filters out.
    fn warn_of_copy(&mut self, _namespaces: &[Namespace]) {}

    /// Returns whether drop events are published as records.
    fn publishes_drops(&self) -> bool;

    fn copy_pipeline(&self, namespace: &Namespace) -> Result<Vec<Document>>;

    fn copied(&mut self, copied: SnapshotDocument, out: &mut Vec<Record>) -> Result<()>;

    fn changed(&mut self, event: Document, out: &mut Vec<Record>) -> Result<()>;

    fn heartbeat(&mut self) -> Option<Record> {
        None
    }
}

pub(crate) struct Plan {
    pub(crate) copies_first: bool,
    pub(crate) follows: bool,
    /// Whether a lost resume token triggers a new snapshot instead of a failure.
    pub(crate) recovers: bool,
    /// Whether to check for uncapturable collections. With a pipeline, the intent is unknown.
    pub(crate) checks_collections: bool,
    pub(crate) max_records: usize,
    pub(crate) copy_batch_size: Option<u32>,
}

pub(crate) struct Task<F> {
    format: F,
    plan: Plan,
    stream: Stream,
    copy: Option<Copy>,
    rereads: SnapshotRequests,
    losses: LossRecorder,
    is_transactional: bool,
    reported: Option<JsonMap>,
    next_check: Instant,
}

impl<F: Format> Task<F> {
    pub(crate) async fn start(
        format: F,
        plan: Plan,
        stream: Stream,
        context: Context,
    ) -> Result<Box<dyn SourceTask>> {
        let is_transactional = context.exactly_once;
        let rereads = SnapshotRequests::new(context.clone());
        let losses = LossRecorder(context);
        let mut task = Task {
            format,
            plan,
            stream,
            copy: None,
            rereads,
            losses,
            is_transactional,
            reported: None,
            next_check: Instant::now(),
        };

        let is_idle = !task.plan.copies_first && !task.plan.follows;
        if !is_idle && let Err(error) = task.stream.open().await {
            task.recover(error).await?;
        } else if task.plan.copies_first {
            task.copy_all().await?;
        }

        Ok(Box::new(task))
    }

    /// Propagates a stream error, unless a new snapshot recovers from it.
    async fn recover(&mut self, error: ConnectError) -> Result<()> {
        if !self.stream.has_lost_history {
            return Err(error);
        }
        self.losses.record_oplog_gap(&self.stream.request.scope);
        if !self.plan.recovers {
            return Err(error);
        }
        self.stream.restart_from_now().await?;
        self.copy_all().await
    }

    fn captures(&self, namespace: &Namespace) -> Result<bool> {
        Ok(self.stream.request.scope.includes(namespace) && self.format.captures(namespace)?)
    }

    /// Lists collections of one `type`. Skips excluded databases, where the user may lack
    /// permission.
    async fn list(&mut self, kind: &str) -> Result<Vec<Namespace>> {
        let scope = &self.stream.request.scope;
        let connection = &self.stream.connection;
        let databases = scope.databases(connection).await?;
        let mut found = Vec::new();
        for database in databases {
            let is_captured = self.format.captures_database(&database)?;
            if is_captured {
                found.extend(scope.list(connection, &database, kind).await?);
            }
        }
        Ok(found)
    }

    async fn copy_all(&mut self) -> Result<()> {
        let mut wanted = Vec::new();
        for namespace in self.list("collection").await? {
            if self.format.captures(&namespace)? && self.format.copies(&namespace)? {
                wanted.push(namespace);
            }
        }
        wanted.sort_by(|left, right| {
            (&left.collection, &left.database).cmp(&(&right.collection, &right.database))
        });
        self.format.warn_of_copy(&wanted);
        self.begin_copy(wanted).await
    }

    /// Closes the stream, and starts a snapshot of `namespaces` as of the stream's token.
    async fn begin_copy(&mut self, namespaces: Vec<Namespace>) -> Result<()> {
        let pipelines = namespaces
            .iter()
            .map(|namespace| self.format.copy_pipeline(namespace))
            .collect::<Result<Vec<_>>>()?;
        let collections = namespaces.into_iter().zip(pipelines).collect();
        let time = self.stream.token.as_ref().and_then(token_timestamp);
        self.stream.close();
        self.copy = Some(
            Copy::new(
                &self.stream.connection,
                collections,
                time,
                self.plan.copy_batch_size,
            )
            .await?,
        );
        Ok(())
    }

    /// Starts a requested snapshot of one collection.
    async fn begin_reread(&mut self, name: &str) -> Result<()> {
        let namespace = Namespace::parse(name)
            .ok_or_else(|| ConnectError::config("write its name as DATABASE.COLLECTION"))?;
        if !self.captures(&namespace)? {
            return Err(ConnectError::config(
                "the connector does not capture this collection",
            ));
        }

        if !self
            .stream
            .request
            .scope
            .list(&self.stream.connection, &namespace.database, "collection")
            .await?
            .contains(&namespace)
        {
            return Err(ConnectError::config(
                "MongoDB has no ordinary collection of this name",
            ));
        }

        self.format.check_reread(&namespace)?;
        self.begin_copy(vec![namespace]).await
    }

    /// Looks for selected collections that produce no change events.
    async fn check_collections(&mut self) -> Result<()> {
        self.next_check = Instant::now() + CHECK_INTERVAL;
        for namespace in self.list("timeseries").await? {
            if self.format.captures(&namespace)? {
                self.losses.time_series(&namespace);
            }
        }
        let collections = self.list("collection").await?;
        let views = self.list("view").await?;
        self.format.check_names(&collections, &views)
    }

    /// Records a drop or rename in the ledger, as it changes documents without events.
    fn check_event(&self, event: &Document) -> Result<()> {
        if !matches!(event.get_str("operationType"), Ok("drop" | "rename")) {
            return Ok(());
        }
        if let Some(old) = Namespace::from_event(event, "ns")
            && !self.format.publishes_drops()
            && self.captures(&old)?
        {
            self.losses.removed(&old, event);
        }
        if let Some(new) = Namespace::from_event(event, "to")
            && self.captures(&new)?
        {
            self.losses.replaced(&new, event);
        }
        Ok(())
    }

    /// Appends one snapshot document's records. Returns the bytes read, or `None` at the end.
    async fn step_copy(&mut self, mut copy: Copy, out: &mut Vec<Record>) -> Result<Option<usize>> {
        let copied = match copy.next().await {
            Ok(Some(copied)) => copied,
            Ok(None) => return Ok(None),
            Err(error) if self.rereads.is_running() => {
                self.rereads.fail(error.to_string());
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let bytes = copied.read.bytes;
        let is_last = copied.is_last;
        self.rereads.count();
        self.format.copied(copied, out)?;
        self.copy = (!is_last).then_some(copy);
        Ok((!is_last).then_some(bytes))
    }

    /// Appends the records of an event. It returns the bytes read, or `None` if there is no event.
    async fn step_stream(&mut self, out: &mut Vec<Record>) -> Result<Option<usize>> {
        if !self.plan.follows {
            tokio::time::sleep(MAX_AWAIT_TIME).await;
            return Ok(None);
        }
        match self.stream.next().await {
            Ok(None) => Ok(None),
            Ok(Some(read)) => {
                self.check_event(&read.document)?;
                self.format.changed(read.document, out)?;
                Ok(Some(read.bytes))
            }
            Err(error) => self.recover(error).await.map(|()| None),
        }
    }

    /// Returns the next batch, from the running snapshot or else from the stream.
    async fn records(&mut self) -> Result<Vec<Record>> {
        if self.plan.checks_collections
            && Instant::now() >= self.next_check
            && let Err(error) = self.check_collections().await
        {
            self.losses.0.warn(&format!(
                "cannot look for views and time series, whose documents would not arrive: {error}"
            ));
        }

        if self.copy.is_none()
            && let Some(name) = self.rereads.begin()
            && let Err(error) = self.begin_reread(&name).await
        {
            self.rereads.fail(error.to_string());
        }

        let mut records = Vec::new();
        let mut bytes = 0;
        let start = Instant::now();
        if self.copy.is_none() && self.plan.follows {
            records.extend(self.format.heartbeat());
        }

        loop {
            let read = match self.copy.take() {
                Some(copy) => self.step_copy(copy, &mut records).await?,
                None => self.step_stream(&mut records).await?,
            };
            bytes += read.unwrap_or(0);
            if read.is_none()
                || records.len() >= self.plan.max_records
                || bytes >= BATCH_BYTES
                || start.elapsed() >= MAX_AWAIT_TIME
            {
                return Ok(records);
            }
        }
    }
}

#[async_trait]
impl<F: Format> SourceTask for Task<F> {
    async fn poll(&mut self) -> Result<SourceBatch> {
        let mut batch = SourceBatch::default();

        // The first batch has only an offset. Otherwise a failure on the first records would leave
        // no stored offset, and the restarted task would skip them.
        if self.reported.is_some() || self.stream.token.is_none() {
            batch.records = self.records().await?;
        }

        if let Some(token) = &self.stream.token {
            let offset = self
                .format
                .offset(token, self.copy.is_some() && !self.rereads.is_running())?;

            // Snapshot batches carry no offset, so that the worker does not retry a failing
            // snapshot forever. With transactions they need one, to commit within the transaction
            // timeout.
            let needs_offset = self.copy.is_none() || self.is_transactional;
            if (needs_offset && !batch.records.is_empty())
                || self.reported.as_ref() != Some(&offset)
            {
                batch
                    .offsets
                    .insert(self.format.partition(), offset.clone());
                self.reported = Some(offset);
            }
        }

        self.rereads
            .polled(!batch.records.is_empty(), self.copy.is_some());
        Ok(batch)
    }

    async fn written(&mut self, _: &[Option<Written>]) -> Result<()> {
        self.rereads.written();
        Ok(())
    }
}
