//! Incremental snapshots for PostgreSQL. This file is the stream side, `queries` reads chunks
//! concurrently, and `commits` waits until streamed changes are visible.

mod commits;
mod queries;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use ottla_connect_api::{Record, Result, Value};
use ottla_connector_capture::incremental::{Chunks, ConvertedRows, Log, Snapshots};
use ottla_connector_capture::{Events, Snapshot, TableId, now_nanos};

use self::commits::Commits;
use self::queries::ChunkReader;
use super::catalog::{Attribute, Types};
use super::changes::Changes;
use super::config::Settings;
use super::pgoutput::{Cell, Tuple};
use super::position::Lsn;
use super::reader::Reader;
use super::session::Session;
use super::tables::{Provenance, TableVersion};

/// How long an idle stream waits before it looks for requests.
const IDLE_WAIT: Duration = Duration::from_millis(250);

pub(super) struct Incremental {
    /// `None` for a stream that only catches up before a full snapshot.
    chunks: Option<Chunks<ChunkReader>>,
    settings: Arc<Settings>,
    commits: Arc<Commits>,
    last_xid: Option<u32>,
}

impl Incremental {
    /// Call this after opening the slot, when no earlier task can be reading it.
    pub(super) async fn new(
        snapshots: Option<Snapshots>,
        settings: &Settings,
        session: &mut Session,
    ) -> Result<Incremental> {
        let commits = Arc::new(Commits::new(session).await?);
        Ok(Incremental {
            chunks: snapshots.map(Chunks::new),
            settings: Arc::new(settings.clone()),
            commits,
            last_xid: None,
        })
    }

    /// Called after each message. Returns whether to pause reading for [`Incremental::step`].
    pub(super) fn should_step(&mut self, changes: &Changes) -> bool {
        if let Some(xid) = changes.xid() {
            if self.last_xid.replace(xid) != Some(xid) {
                self.commits.add(xid);
            }
            return false;
        }
        let is_due = |chunks: &Chunks<ChunkReader>| {
            chunks.is_due(Instant::now(), |mark| changes.position.commit >= *mark)
        };
        self.chunks.as_ref().is_some_and(is_due)
    }

    pub(super) fn step(&mut self, changes: &mut Changes, out: &mut Vec<Record>) {
        if let (true, Some(chunks)) = (self.should_step(changes), &mut self.chunks) {
            chunks.step(
                &mut Stream {
                    settings: &self.settings,
                    commits: &self.commits,
                    changes,
                },
                Instant::now(),
                out,
            );
        }
    }

    pub(super) fn longest_wait(&self) -> Duration {
        self.chunks
            .as_ref()
            .and_then(|chunks| chunks.longest_wait(Instant::now()))
            .unwrap_or(IDLE_WAIT)
    }
}

struct Stream<'a> {
    settings: &'a Arc<Settings>,
    commits: &'a Arc<Commits>,
    changes: &'a mut Changes,
}

impl Log for Stream<'_> {
    type Reader = ChunkReader;

    fn reader(&self) -> ChunkReader {
        ChunkReader::new(self.settings.clone(), self.commits.clone())
    }

    /// No floor is needed, because the reader checks `commits` directly.
    fn floor(&self) {}

    fn has_passed(&self, mark: &Lsn) -> bool {
        self.changes.position.commit >= *mark
    }

    fn events(&mut self) -> &mut Events {
        &mut self.changes.events
    }

    fn convert(
        &mut self,
        id: &TableId,
        described: (Vec<Attribute>, Types),
        columns: &[usize],
        rows: Vec<BytesMut>,
    ) -> Result<ConvertedRows> {
        let Changes {
            events,
            forms,
            position,
            ..
        } = &mut *self.changes;
        let (attributes, types) = described;
        let mut captured = TableVersion::new(id.clone(), attributes, types, forms, events)?;
        let mut tuples = Vec::with_capacity(rows.len());

        for row in &rows {
            let mut cells = vec![Cell::Null; captured.attributes.len()];
            for (column, text) in columns.iter().zip(Reader::new(row).data_row()?) {
                cells[*column] = text.map_or(Cell::Null, Cell::Text);
            }
            let tuple = Tuple {
                cells,
                is_partial: false,
            };
            if let Some(relaxed) = captured.with_optional_columns(&tuple, forms, events)? {
                captured = relaxed;
            }
            tuples.push(tuple);
        }

        let rows = tuples
            .iter()
            .map(|tuple| captured.values(&tuple.cells, forms, events))
            .collect::<Result<_>>()?;
        let database = self.settings.database().to_owned();
        let micros = now_nanos() / 1000;
        let provenance = Provenance {
            database,
            micros,
            last_commit: Some(position.commit),
            ..Provenance::default()
        };
        let mut source =
            provenance.source(events, Some(id), position.commit, Snapshot::Incremental);

        // As in Debezium, only `sequence` has the LSN.
        if let (Some(place), Value::Struct(fields)) =
            (events.source_schema().index_of("lsn"), &mut source)
        {
            fields.values_mut()[place] = Value::Null;
        }

        Ok(ConvertedRows {
            table: captured.table,
            rows,
            source,
        })
    }
}
