//! The MySQL CDC task: takes a snapshot if needed, streams the binlog, and reconnects.
//!
//! The reader runs in the background, at most two batches ahead of the worker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_connect_api::{
    ConnectError, Discrepancy, ErrorKind, Result, SourceBatch, SourceTask, async_trait,
};
use ottla_connector_capture::incremental::Snapshots;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinHandle;

use super::config::Settings;
use super::dump::StartPosition;
use super::offset::Offset;
use super::output::Output;
use super::resume::locate;
use super::schemas::Schemas;
use super::server::{Server, ServerInfo};
use super::snapshot::Snapshot;
use super::stream::Stream;
use super::watch::report_unlogged_tables;

const POLL_WAIT: Duration = Duration::from_millis(400);
/// A connection that lasts this long counts as successful, even without any change.
const STABLE_AFTER: Duration = Duration::from_secs(10);

pub(super) struct Task {
    batches: Receiver<Result<SourceBatch>>,
    reader: JoinHandle<()>,
}

impl Task {
    pub(super) fn start(
        settings: Settings,
        offset: Option<Offset>,
        snapshots: Snapshots,
    ) -> Result<Task> {
        let settings = Arc::new(settings);
        let (sender, batches) = channel(1);
        let output = Output::new(&settings, offset, snapshots, sender.clone())?;
        let reader = Reader {
            wants_snapshot: settings.snapshot_mode() == "always",
            is_in_snapshot: false,
            is_streaming: false,
            settings,
            output,
        };
        Ok(Task {
            batches,
            reader: tokio::spawn(reader.run(sender)),
        })
    }
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        match tokio::time::timeout(POLL_WAIT, self.batches.recv()).await {
            Ok(batch) => batch.unwrap_or_else(|| {
                Err(ConnectError::failed(
                    "the binlog reader exited unexpectedly",
                ))
            }),
            Err(_) => Ok(SourceBatch::default()),
        }
    }

    async fn stop(&mut self) {
        self.reader.abort();
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

struct Reader {
    settings: Arc<Settings>,
    output: Output,
    /// Whether to take a snapshot regardless of the stored offset.
    wants_snapshot: bool,
    is_in_snapshot: bool,
    is_streaming: bool,
}

impl Reader {
    /// Reads until the task stops, reconnecting after retriable errors.
    async fn run(mut self, sender: Sender<Result<SourceBatch>>) {
        loop {
            let began = Instant::now();
            let before = self.output.offset.clone();
            let Err(error) = self.attempt().await else {
                return sender.closed().await;
            };

            self.output.records.clear();

            // An unfinished snapshot needs a task restart, which aborts its open transaction and
            // backs off longer before emitting duplicates.
            let is_unfinished = self.is_in_snapshot;
            let error = match error.kind() {
                ErrorKind::Retriable if !is_unfinished => error,
                ErrorKind::Config => return drop(sender.send(Err(error)).await),
                _ => return drop(sender.send(Err(ConnectError::failed(error))).await),
            };
            let has_worked =
                self.output.offset != before || self.is_streaming && began.elapsed() > STABLE_AFTER;

            if has_worked
                && !self.is_in_snapshot
                && self.settings.config.boolean("connect.keep.alive")
            {
                self.settings
                    .context
                    .warn(&format!("{error}; connecting again"));
            } else if sender.send(Err(error)).await.is_err() || sender.reserve().await.is_err() {
                return;
            }
        }
    }

    /// Runs one connection attempt. Returns `Ok` only if the task has finished its work.
    async fn attempt(&mut self) -> Result<()> {
        let settings = self.settings.clone();
        let stored = self.output.offset.clone().filter(|_| !self.wants_snapshot);
        let mode = settings.snapshot_mode();
        self.is_streaming = false;
        if mode == "initial_only" && stored.as_ref().is_some_and(|offset| !offset.is_in_snapshot) {
            return Ok(());
        }

        if mode == "recovery" && stored.is_none() {
            return Err(ConnectError::config(
                "snapshot.mode=recovery needs an offset, and the connector has none: use initial \
                 or no_data",
            ));
        }

        let mut server = Server::connect(&settings).await?;
        let facts = server.facts().await?;
        facts.check(&settings)?;
        if mode != "initial_only" {
            report_unlogged_tables(&settings, &facts, &mut server, &self.output.events).await?;
        }

        let mut resumed = None;
        if let Some(offset) = stored.as_ref().filter(|_| mode != "initial_only") {
            match locate(&settings, &facts, &mut server, offset).await? {
                Ok(start) => {
                    let mut schemas = Schemas::open(&settings, &facts, Some(&start.offset)).await?;
                    schemas
                        .complete(&mut server, &start, &self.output.events)
                        .await?;
                    schemas
                        .report_added_tables(&mut server, &start.offset, &self.output.events)
                        .await?;
                    resumed = Some((schemas, start));
                }
                Err(reason) => {
                    let problem = format!(
                        "the server {} cannot continue at {offset}: {reason}",
                        settings.options
                    );
                    if mode != "when_needed" && !offset.is_in_snapshot {
                        let suggested_fix = "Set snapshot.mode=when_needed, or remove the \
                                             connector's offset, to take a new snapshot";
                        return Err(ConnectError::failed(format!("{problem}. {suggested_fix}")));
                    }
                    settings
                        .context
                        .warn(&format!("{problem}. A new snapshot follows"));
                }
            }
        }

        if resumed.is_none() && self.output.offset.is_some() {
            self.note_skipped_binlog(&facts, &mut server).await?;
        }

        server.close().await;
        let (schemas, start) = match resumed {
            Some((schemas, start)) if !start.offset.is_in_snapshot => (schemas, start),
            interrupted => Box::pin(self.snapshot(&facts, interrupted)).await?,
        };
        if mode == "initial_only" {
            return Ok(());
        }

        self.is_streaming = true;
        Box::pin(Stream::run(
            &settings,
            &facts,
            schemas,
            start,
            &mut self.output,
        ))
        .await
    }

    /// Records in the ledger that a new snapshot replaces the binlog after the stored offset.
    async fn note_skipped_binlog(&self, facts: &ServerInfo, server: &mut Server) -> Result<()> {
        let tables = server.captured_tables(&self.settings, facts).await?;
        let problem = "a new snapshot has replaced a part of the binlog, so rows that were deleted \
                       meanwhile have no events";
        for table in &tables {
            self.output.events.note(&Discrepancy::new(
                "missed-deletes",
                table,
                problem,
                self.output.events.refill_advice(table),
            ));
        }
        Ok(())
    }

    /// After an `interrupted` snapshot, streaming starts at that snapshot's position. Otherwise a
    /// row that it emitted and that was deleted since would stay in the topic.
    async fn snapshot(
        &mut self,
        facts: &Arc<ServerInfo>,
        interrupted: Option<(Schemas, StartPosition)>,
    ) -> Result<(Schemas, StartPosition)> {
        let (mut schemas, start) = match interrupted {
            Some((schemas, start)) => (schemas, Some(start)),
            None => (Schemas::open(&self.settings, facts, None).await?, None),
        };
        let snapshot = Snapshot::begin(&self.settings, facts).await?;
        tracing::info!(
            "taking a snapshot of {} at {}",
            self.settings.options,
            snapshot.start.offset
        );
        self.is_in_snapshot = true;

        let mut start = match start {
            Some(start) => start,
            None => {
                schemas
                    .define(&snapshot.start.offset, &snapshot.statements)
                    .await?;
                schemas.store_table_lists(&snapshot.start.offset).await?;
                snapshot.describe(&mut self.output).await?;
                snapshot.start.clone()
            }
        };

        // Without offsets the snapshot is a single transaction, so a crash leaves no partial
        // snapshot.
        let unfinished = (!self.settings.context.exactly_once).then(|| Offset {
            is_in_snapshot: true,
            ..start.offset.clone()
        });

        if unfinished.is_some() {
            // The worker stores an initial offset immediately only if it comes without records.
            self.output.flush(None).await?;
            self.output.send(unfinished.as_ref()).await?;
            self.wants_snapshot = false;
        }

        snapshot.read(&mut self.output, unfinished.as_ref()).await?;
        if unfinished.is_none() {
            // Store the initial offset at once: with `no_data`, no snapshot could make up for
            // losing it.
            self.output.flush(None).await?;
        }

        start.offset.is_in_snapshot = false;
        self.output.send(Some(&start.offset)).await?;
        self.wants_snapshot = false;
        self.is_in_snapshot = false;
        Ok((schemas, start))
    }
}
