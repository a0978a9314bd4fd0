//! Incremental snapshots for MySQL and MariaDB. This file is the stream side, `queries` reads
//! chunks concurrently, and `commits` waits until streamed changes are visible.

mod commits;
mod queries;

use std::sync::Arc;
use std::time::Instant;

use mysql_async::Value as Raw;
use ottla_connect_api::Result;
use ottla_connector_capture::incremental::{Chunks, ConvertedRows, Log};
use ottla_connector_capture::{Events, Snapshot, TableId, now_nanos};

use self::queries::ChunkReader;
use super::binlog::Cell;
use super::catalog::Catalog;
use super::config::Settings;
use super::definition::{ColumnDefinition, Kind, TableDefinition, same_name};
use super::dump::{Dump, NextEvent};
use super::gtid::GtidSet;
use super::layout::Layout;
use super::offset::Offset;
use super::output::{Output, Provenance};
use super::server::ServerInfo;
use super::snapshot::to_binlog_cell;
use super::transactions::{Action, Step};

pub(super) struct Incremental {
    chunks: Chunks<ChunkReader>,
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
}

#[derive(Clone, Copy)]
pub(super) struct StreamPosition<'a> {
    pub(super) offset: &'a Offset,
    /// See [`Dump::place`].
    pub(super) place: Option<(u64, u64)>,
    /// Whether the dump was requested by GTID and has not received a transaction yet.
    pub(super) is_seeking: bool,
}

impl StreamPosition<'_> {
    /// The server reports no position while it skips transactions that the reader already has.
    fn has_passed(&self, mark: &Offset) -> bool {
        let has_gtids = || {
            mark.gtids
                .as_ref()
                .zip(self.offset.gtids.as_ref())
                .is_some_and(|(all, read)| all.is_within(read))
        };
        self.place.is_some_and(|place| place >= mark.place()) || self.is_seeking && has_gtids()
    }
}

impl Incremental {
    pub(super) fn new(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
        output: &Output,
    ) -> Incremental {
        Incremental {
            chunks: Chunks::new(output.snapshots.clone()),
            settings: settings.clone(),
            facts: facts.clone(),
        }
    }

    /// Returns the next binlog step, using a short timeout while a chunk query is running.
    pub(super) async fn next(&mut self, dump: &mut Dump, output: &mut Output) -> Result<NextEvent> {
        let waits = output.records.is_empty();
        let next = match dump.next(false).await? {
            NextEvent::Idle if waits => match self.chunks.longest_wait(Instant::now()) {
                Some(limit) => tokio::time::timeout(limit, dump.next(true))
                    .await
                    .unwrap_or(Ok(NextEvent::Idle))?,
                None => dump.next(true).await?,
            },
            next => next,
        };

        if let NextEvent::Step(Step {
            action: Action::Statement(statement),
            ..
        }) = &next
        {
            statement
                .1
                .iter()
                .flat_map(|statement| statement.tables())
                .for_each(|table| output.events.redefine(table));
        }

        Ok(next)
    }

    /// Emits a chunk, if one is ready and the stream is between transactions.
    pub(super) async fn step(
        &mut self,
        progress: StreamPosition<'_>,
        catalog: &Catalog,
        output: &mut Output,
    ) -> Result<()> {
        if progress.place.is_none()
            || !self
                .chunks
                .is_due(Instant::now(), |mark| progress.has_passed(mark))
        {
            return Ok(());
        }

        let mut records = std::mem::take(&mut output.records);
        let mut stream = Stream {
            settings: &self.settings,
            facts: &self.facts,
            progress,
            catalog,
            output,
        };
        self.chunks.step(&mut stream, Instant::now(), &mut records);
        output.records = records;

        if output.snapshots.is_dirty() {
            output.send(Some(progress.offset)).await
        } else {
            Ok(())
        }
    }
}

struct Stream<'a> {
    settings: &'a Arc<Settings>,
    facts: &'a Arc<ServerInfo>,
    progress: StreamPosition<'a>,
    catalog: &'a Catalog,
    output: &'a mut Output,
}

impl Log for Stream<'_> {
    type Reader = ChunkReader;

    fn reader(&self) -> ChunkReader {
        ChunkReader::new(self.settings.clone(), self.facts.clone())
    }

    fn floor(&self) -> Option<GtidSet> {
        self.progress.offset.gtids.clone()
    }

    fn has_passed(&self, mark: &Offset) -> bool {
        self.progress.has_passed(mark)
    }

    fn events(&mut self) -> &mut Events {
        &mut self.output.events
    }

    fn convert(
        &mut self,
        id: &TableId,
        present: Arc<TableDefinition>,
        columns: &[usize],
        rows: Vec<Vec<Raw>>,
    ) -> Result<ConvertedRows> {
        // Prefer the history, as the stream does: it keeps details such as BOOLEAN.
        let known = self.catalog.table(id).ok().filter(|known| {
            known.columns.len() == present.columns.len()
                && known
                    .columns
                    .iter()
                    .zip(&present.columns)
                    .all(|(one, other)| columns_match(one, other))
        });

        let layout = Layout::new(
            id,
            known.as_ref().unwrap_or(&present),
            self.output.forms,
            &mut self.output.events,
        )?;
        let mut converted = Vec::with_capacity(rows.len());

        for row in rows {
            let mut cells: Vec<Cell<'_>> = present.columns.iter().map(|_| Cell::Null).collect();
            for (&column, value) in columns.iter().zip(row) {
                cells[column] = to_binlog_cell(value, present.columns[column].kind);
            }
            converted.push(layout.row(cells, &mut self.output.events)?);
        }

        let Offset { file, pos, .. } = self.progress.offset;
        let micros = now_nanos() / 1000;
        let snapshot = Snapshot::Incremental;
        let at = Provenance {
            micros,
            snapshot,
            server_id: 0,
            gtid: None,
            file,
            pos: *pos,
            row: 0,
            thread: None,
            query: None,
        };

        Ok(ConvertedRows {
            table: layout.table,
            rows: converted,
            source: self.output.source(&id.namespace, Some(&id.name), at),
        })
    }
}

/// Returns whether a column in the schema history matches the server's definition.
fn columns_match(known: &ColumnDefinition, shown: &ColumnDefinition) -> bool {
    let is_alias = matches!(
        (known.kind, shown.kind),
        (Kind::Boolean, Kind::TinyInt)
            | (Kind::Real, Kind::Double | Kind::Float)
            | (Kind::Json, Kind::Text)
    );
    let encoding = |column: &ColumnDefinition| {
        column
            .charset
            .as_deref()
            .map(|name| name.trim_end_matches("mb3").to_owned())
    };
    let is_same = known.kind == shown.kind
        && known.is_unsigned == shown.is_unsigned
        && encoding(known) == encoding(shown);
    same_name(&known.name, &shown.name) && (is_alias || is_same)
}
