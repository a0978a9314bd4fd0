//! Batches records, and sends each batch to the task with the offset after it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_connect_api::{
    ConnectError, Field, JsonMap, Record, Result, Schema, SourceBatch, Type, Value,
};
use ottla_connector_capture::incremental::Snapshots;
use ottla_connector_capture::{DatabaseFlavor, Events, Snapshot, Source};
use tokio::sync::mpsc::Sender;

use super::catalog::Catalog;
use super::config::Settings;
use super::ddl::{Sql, Statement};
use super::offset::Offset;
use super::schema_changes::{SchemaChanges, table_changes};
use super::values::ValueModes;

const BATCH_BYTES: usize = 1 << 20;
/// The minimum interval between batches that have only an offset.
const OFFSET_INTERVAL: Duration = Duration::from_millis(500);

/// The fields of an event's `source`.
#[derive(Clone, Copy)]
pub(super) struct Provenance<'a> {
    pub(super) micros: i64,
    pub(super) snapshot: Snapshot,
    pub(super) server_id: u32,
    pub(super) gtid: Option<&'a str>,
    pub(super) file: &'a str,
    pub(super) pos: u64,
    pub(super) row: u64,
    pub(super) thread: Option<u32>,
    pub(super) query: Option<&'a str>,
}

pub(super) struct Output {
    settings: Arc<Settings>,
    pub(super) events: Events,
    pub(super) forms: ValueModes,
    schema_changes: Option<SchemaChanges>,
    pub(super) records: Vec<Record>,
    /// The approximate size of the buffered records' rows.
    pub(super) bytes: usize,
    max_records: usize,
    /// The last offset sent to the task, initially the stored offset.
    pub(super) offset: Option<Offset>,
    pub(super) snapshots: Snapshots,
    sent_at: Instant,
    sender: Sender<Result<SourceBatch>>,
}

pub(super) fn partition(prefix: &str) -> JsonMap {
    [("server".to_owned(), prefix.into())].into_iter().collect()
}

pub(super) fn events(settings: &Settings) -> Result<Events> {
    let fields = [
        ("table", Type::String, true),
        ("server_id", Type::Int64, false),
        ("gtid", Type::String, true),
        ("file", Type::String, false),
        ("pos", Type::Int64, false),
        ("row", Type::Int32, false),
        ("thread", Type::Int64, true),
        ("query", Type::String, true),
    ];

    let source_fields = fields
        .map(|(name, ty, optional)| Field::new(name, Schema::shared(ty, optional)))
        .into();
    Events::new(
        &settings.config,
        &settings.context,
        DatabaseFlavor {
            connector: settings.connector,
            source_fields,
            placeholder: Vec::new(),
        },
    )
}

impl Output {
    pub(super) fn new(
        settings: &Arc<Settings>,
        offset: Option<Offset>,
        snapshots: Snapshots,
        sender: Sender<Result<SourceBatch>>,
    ) -> Result<Output> {
        let config = &settings.config;
        let connector = settings.connector;
        let events = events(settings)?;
        let schema_changes = || {
            SchemaChanges::new(
                config.string("topic.prefix"),
                connector,
                events.source_schema(),
            )
        };

        Ok(Output {
            settings: settings.clone(),
            forms: ValueModes::new(config),
            schema_changes: config
                .boolean("include.schema.changes")
                .then(schema_changes),
            events,
            records: Vec::new(),
            bytes: 0,
            max_records: config.count("max.batch.size"),
            sent_at: Instant::now(),
            offset,
            snapshots,
            sender,
        })
    }

    pub(super) fn source(&self, database: &str, table: Option<&str>, at: Provenance<'_>) -> Value {
        let own: [Value; 8] = [
            table.into(),
            i64::from(at.server_id).into(),
            at.gtid.into(),
            at.file.into(),
            (at.pos as i64).into(),
            (at.row as i32).into(),
            at.thread.map(i64::from).into(),
            at.query.into(),
        ];
        self.events.source(
            Source {
                micros: at.micros,
                snapshot: at.snapshot,
                database,
                sequence: None,
            },
            own,
        )
    }

    /// Emits schema change events for a statement that `catalog` has already applied.
    pub(super) fn schema_change(
        &mut self,
        sql: &Sql,
        statement: &Statement,
        catalog: &Catalog,
        at: Provenance<'_>,
    ) -> Result<()> {
        let Some(schema_changes) = &self.schema_changes else {
            return Ok(());
        };

        let changes = table_changes(statement);
        let database = statement.database().unwrap_or(&sql.database);
        let first = self.records.len();

        if changes.is_empty() && (database.is_empty() || self.settings.tracks_database(database)?) {
            self.records.push(schema_changes.record(
                database,
                &sql.text,
                None,
                catalog,
                self.source(database, None, at),
            ));
        }

        for change in &changes {
            if self.settings.follows(change.table)?
                || change
                    .old_name
                    .map_or(Ok(false), |old| self.settings.follows(old))?
            {
                let database = &change.table.namespace;
                let source = self.source(&change.table.namespace, Some(&change.table.name), at);
                self.records.push(schema_changes.record(
                    database,
                    &sql.text,
                    Some(change),
                    catalog,
                    source,
                ));
            }
        }

        self.records[first..]
            .iter_mut()
            .for_each(|record| record.headers = self.events.headers().to_vec());
        self.bytes += sql.text.len() * changes.len();
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= self.max_records || self.bytes >= BATCH_BYTES
    }

    /// Sends the buffered records. If there are none, periodically sends just the new offset.
    pub(super) async fn flush(&mut self, offset: Option<&Offset>) -> Result<()> {
        if self.records.is_empty()
            && (offset.is_none()
                || self.sent_at.elapsed() < OFFSET_INTERVAL
                || offset == self.offset.as_ref())
        {
            self.bytes = 0;
            return Ok(());
        }
        self.send(offset).await
    }

    pub(super) async fn send(&mut self, offset: Option<&Offset>) -> Result<()> {
        let mut batch = SourceBatch::default();
        batch.records = std::mem::take(&mut self.records);
        self.bytes = 0;
        if let Some(offset) = offset {
            batch.offsets.insert(
                partition(self.settings.config.string("topic.prefix")),
                offset.to_map(),
            );
            self.offset = Some(offset.clone());
            self.sent_at = Instant::now();
        }
        self.snapshots.attach(&mut batch);
        self.sender
            .send(Ok(batch))
            .await
            .map_err(|_| ConnectError::failed("the task has stopped"))
    }
}
