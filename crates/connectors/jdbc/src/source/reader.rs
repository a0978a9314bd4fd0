//! Polls a task's tables in the background, so that a slow query never blocks the worker.
//!
//! Source: `JdbcSourceTask`, `TableQuerier`.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;
use ottla_connect_api::{
    ConnectError, Context, Data, ErrorKind, Offsets, Record, Result, SourceBatch,
};
use ottla_connector_datum::time::Moment;
use tokio::sync::mpsc::Sender;
use tokio::time::Instant;

use super::batcher::{Batcher, RowBatch};
use super::config::Settings;
use super::position::{self, Position};
use super::query::{self, Query};
use super::rows::RowReader;
use crate::database::{Connection, Database, to_fatal_error};
use crate::dialect::TableId;
use crate::driver::Cell;

/// How long a query stays open while the task is not polled. It holds locks and row versions.
const IDLE_QUERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct PollTarget {
    table: Option<TableId>,
    topic: Arc<str>,
    /// The position after the rows delivered to the worker.
    position: Position,
    /// Whether only some of the rows at the next position have been delivered.
    is_midway: bool,
    starts_now: bool,
    due: Instant,
    failures: usize,
}

impl PollTarget {
    pub(super) fn new(
        table: Option<TableId>,
        settings: &Settings,
        offsets: &Offsets,
    ) -> Result<PollTarget> {
        let stored = position::find_stored_offset(offsets, table.as_ref())
            .map(Position::from_offset)
            .transpose()?
            .unwrap_or_default();
        let first_ms = settings
            .first_ms
            .filter(|_| settings.timestamps.is_some() && stored.timestamp.is_none());
        let timestamp = stored
            .timestamp
            .or(first_ms.map(|ms| Moment::Instant(SignedDuration::from_millis(ms))));

        Ok(PollTarget {
            topic: format!(
                "{}{}",
                settings.topic_prefix,
                table.as_ref().map_or("", TableId::name)
            )
            .into(),
            table,
            position: Position {
                timestamp,
                id: stored.id.or(settings.first_id),
            },
            is_midway: false,
            // `timestamp.initial=-1` means the current time.
            starts_now: first_ms == Some(-1),
            due: Instant::now(),
            failures: 0,
        })
    }
}

pub(super) struct Reader {
    pub(super) database: Database,
    pub(super) settings: Settings,
    pub(super) context: Context,
    pub(super) batches: Sender<Result<SourceBatch>>,
}

impl Reader {
    /// Polls until the task stops. A fatal error is sent to the task.
    pub(super) async fn run(self, mut inputs: Vec<PollTarget>) {
        let mut connection = None;

        // Initial offsets are stored immediately only if they precede all rows, so they go first.
        while let Some(input) = inputs
            .iter_mut()
            .min_by_key(|input| (!input.starts_now, input.due))
        {
            tokio::time::sleep_until(input.due).await;
            let only_starts = input.starts_now;
            let result = self.poll(input, &mut connection).await;
            if !only_starts || result.is_err() {
                input.due = Instant::now() + self.settings.interval;
            }

            let Err(error) = result else {
                input.failures = 0;
                continue;
            };

            connection = None;
            input.failures += 1;
            let error = if self.settings.is_masked {
                strip_quoted_values(error)
            } else {
                error
            };
            let error = error.context(format_args!(
                "cannot read {}",
                input
                    .table
                    .as_ref()
                    .map_or("the query".into(), TableId::to_string)
            ));

            let is_retriable = error.kind() == ErrorKind::Retriable;

            // A new query would repeat rows, so the task fails, which aborts its transaction.
            if !is_retriable
                || input.is_midway
                || self
                    .settings
                    .retries
                    .is_some_and(|most| input.failures > most)
            {
                let _ = self
                    .batches
                    .send(Err(if is_retriable {
                        ConnectError::failed(error)
                    } else {
                        to_fatal_error(error)
                    }))
                    .await;
                return;
            }

            self.context
                .warn(&format!("{error}; the next poll tries again"));
        }

        self.batches.closed().await;
    }

    async fn connect(&self) -> Result<Connection> {
        let mut connection = self.database.connect(&self.context).await?;
        if let Some(level) = &self.settings.isolation {
            connection.set_isolation(level).await?;
        }
        Ok(connection)
    }

    /// Returns the connection to `idle` if the query ran to completion.
    async fn poll(&self, input: &mut PollTarget, idle: &mut Option<Connection>) -> Result<()> {
        let settings = &self.settings;
        let mut connection = match Connection::reuse(idle).await {
            Some(connection) => connection,
            None => self.connect().await?,
        };

        if input.starts_now {
            // The offset is stored at once, or else a restart would skip the rows in between.
            let start = Position {
                timestamp: Some(query::now(&mut connection, settings.dialect).await?),
                ..input.position
            };
            input.starts_now = false;
            self.send(input, (Vec::new(), Some(start))).await;
            *idle = Some(connection);
            return Ok(());
        }

        let query = Query::from_position(
            input.position,
            input.table.as_ref(),
            settings,
            &mut connection,
        )
        .await?;

        let mut columns = connection.query(&query.sql).await?;
        // Drop the position columns that the query appends.
        columns.truncate(columns.len().saturating_sub(query.added()));

        for column in &mut columns {
            column.nullable = query
                .declared
                .iter()
                .find(|declared| declared.name == column.name)
                .is_none_or(|declared| declared.nullable);
        }

        let mut rows = RowReader::new(input.table.as_ref().map(TableId::name), columns, settings)?;
        let mut batcher = Batcher::new(settings.batch_rows);
        while let Some(mut row) = connection.next_row().await? {
            let position = query.take_position(&mut row)?;
            let size_bytes = row.iter().map(Cell::size_bytes).sum();

            let value =
                rows.read(row)
                    .map_err(|error| match position.to_offset(&settings.zone) {
                        offset if offset.is_empty() => error,
                        offset => {
                            error.context(format_args!("at {}", serde_json::Value::Object(offset)))
                        }
                    })?;

            let record = Record::new(input.topic.clone(), Data::default(), value);
            let Some(cut) = batcher.push(record, size_bytes, position) else {
                continue;
            };

            // If the task is not being polled, end the query at a position that the next one can
            // resume from.
            let has_position = cut.1.is_some();
            if has_position
                && tokio::time::timeout(IDLE_QUERY_TIMEOUT, self.batches.reserve())
                    .await
                    .is_err()
            {
                drop(connection);
                self.send(input, cut).await;
                return Ok(());
            }
            self.send(input, cut).await;
        }

        *idle = Some(connection);
        if let Some(cut) = batcher.finish() {
            self.send(input, cut).await;
        }

        Ok(())
    }

    async fn send(&self, input: &mut PollTarget, (records, position): RowBatch) {
        let mut batch = SourceBatch::default();
        batch.records = records;
        let partition = position::partition(input.table.as_ref());
        if !self.settings.is_bulk() {
            input.is_midway = position.is_none();
            if let Some(position) = position {
                input.position = position;
                batch
                    .offsets
                    .insert(partition, position.to_offset(&self.settings.zone));
            }
        } else if self.context.exactly_once {
            // The worker ends a transaction only after a batch that has an offset.
            batch
                .offsets
                .insert(partition, input.position.to_offset(&self.settings.zone));
        }
        // This fails only if the task has stopped, which also aborts this reader.
        let _ = self.batches.send(Ok(batch)).await;
    }
}

/// Masks everything between the outermost quotes, because server errors quote the query.
fn strip_quoted_values(error: ConnectError) -> ConnectError {
    const QUOTE_CHARS: [char; 2] = ['\'', '"'];
    let message = error.to_string();
    let Some((first, last)) = message
        .find(QUOTE_CHARS)
        .zip(message.rfind(QUOTE_CHARS))
        .filter(|(first, last)| first < last)
    else {
        return error;
    };
    let message = format!("{}[hidden]{}", &message[..first], &message[last + 1..]);
    match error.kind() {
        ErrorKind::Retriable => ConnectError::retriable(message),
        _ if error.restarts_slowly() => ConnectError::config(message).with_slow_restart(),
        ErrorKind::Config => ConnectError::config(message),
        _ => ConnectError::failed(message),
    }
}
