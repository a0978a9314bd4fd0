//! The initial snapshot: reads all rows in one transaction, at the worker's pace.
//!
//! Only the last batch has an offset, so an interrupted snapshot starts over. With exactly-once,
//! consumers never see a partial one.
//!
//! Source: `RelationalSnapshotChangeEventSource`, `PostgresSnapshotChangeEventSource`.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_connect_api::{ConnectError, Discrepancy, Record, Result, Value};
use ottla_connector_capture::{Change, ChangePosition, Events, Snapshot, now_nanos};
use ottla_wire::common::escape;

use super::catalog::{self, PgTable, sql_name};
use super::changes::Changes;
use super::config::Settings;
use super::coverage::PublicationView;
use super::narrowing::PublicationFilter;
use super::outlet::BatchSender;
use super::pgoutput::{Cell, Tuple};
use super::position::{Lsn, Position};
use super::reader::Reader;
use super::session::{Session, literal};
use super::tables::{Provenance, TableVersion};
use crate::connection::quoted;

/// Reads all tables in the session's open transaction, which is consistent with `lsn`.
pub(super) async fn take(
    mut session: Session,
    lsn: Lsn,
    settings: &Settings,
    changes: &mut Changes,
    outlet: &BatchSender,
) -> Result<()> {
    let listed = catalog::tables(&mut session, settings).await?;
    let mut tables = Vec::new();
    let captured: Vec<_> = listed
        .iter()
        .filter(|table| table.is_captured)
        .map(|table| &table.id)
        .collect();
    settings
        .filter
        .check_queries(&captured, |warning| changes.events.warn_once(warning))?;

    let repeated = repeated_tables(&mut session, settings, &mut changes.events).await?;
    changes.events.place = ChangePosition::Snapshot;

    for table in listed {
        if table.is_captured
            && !repeated.contains(&table.oid)
            && settings.filter.snapshots(&table.id)?
        {
            tables.push((settings.filter.rank(&table.id)?, table));
        }
    }

    tables.sort_by_key(|(rank, _)| *rank);
    let timeout = settings.config.integer("snapshot.lock.timeout.ms");

    // Older servers accept only one statement per query on a replication connection.
    session
        .query(&format!("SET lock_timeout = {timeout}"))
        .await?;
    let next_xid = session
        .query_one("SELECT txid_snapshot_xmax(txid_current_snapshot())")
        .await?;

    // Selecting from a table holds its ACCESS SHARE lock until the transaction ends.
    if settings.config.string("snapshot.locking.mode") == "shared" {
        for (_, table) in &tables {
            session
                .query(&format!("SELECT FROM {} LIMIT 0", sql_name(&table.id)))
                .await
                .map_err(|error| add_table_context(error, table))?;
        }
    }

    let database = settings.database().to_owned();
    let micros = now_nanos() / 1000;
    let xid = Some(next_xid.number(0) as u32);
    let provenance = Provenance {
        database,
        micros,
        xid,
        ..Provenance::default()
    };

    let mut reading = SnapshotReader {
        session,
        lsn,
        provenance,
        settings,
        changes,
        outlet,
        held: None,
        records: Vec::new(),
        bytes: 0,
    };

    for (index, (_, table)) in tables.iter().enumerate() {
        reading
            .table(table, index == 0)
            .await
            .map_err(|error| add_table_context(error, table))?;
    }

    reading.release(|_| Snapshot::Last);
    reading.session.close().await;
    reading.changes.position = Position::from_lsn(lsn, micros);
    outlet
        .send(reading.records, Some(reading.changes.position))
        .await
}

/// Returns the tables whose rows and changes are captured under other names.
///
/// Differs: Debezium reads both a partitioned table and its partitions, leaving a stale topic.
async fn repeated_tables(
    session: &mut Session,
    settings: &Settings,
    events: &mut Events,
) -> Result<HashSet<i64>> {
    let streams = settings.config.string("snapshot.mode") != "initial_only";
    let Some(coverage) = PublicationView::read(session, settings)
        .await?
        .filter(|_| streams)
    else {
        return Ok(HashSet::new());
    };

    let mut repeated = HashSet::new();
    for (oid, receivers) in coverage.routed_elsewhere() {
        let Some(PgTable { id, .. }) = coverage.table(oid) else {
            continue;
        };

        let are_read = receivers
            .iter()
            .all(|receiver| settings.filter.snapshots(&receiver.id).unwrap_or(false));
        if are_read && settings.filter.query_override(id).is_none() {
            repeated.insert(oid);
        } else if settings.filter.snapshots(id)? {
            let problem = format!(
                "a snapshot reads it, but its changes come under other names, such as {}",
                receivers[0].id
            );
            let suggested_fix = "take the snapshot of those tables instead, or change the \
                                 publication's publish_via_partition_root";
            events.note(&Discrepancy::new(
                "changes-under-another-name",
                id,
                problem,
                suggested_fix,
            ));
        }
    }

    Ok(repeated)
}

fn add_table_context(error: ConnectError, table: &PgTable) -> ConnectError {
    error.context(escape::line(&format!("in the snapshot of {}", table.id)))
}

struct SnapshotReader<'a> {
    session: Session,
    lsn: Lsn,
    provenance: Provenance,
    settings: &'a Settings,
    changes: &'a mut Changes,
    outlet: &'a BatchSender,
    /// The latest row, held back until it is known whether it is the last.
    held: Option<(Arc<TableVersion>, Vec<Value>, Snapshot)>,
    records: Vec<Record>,
    bytes: usize,
}

impl SnapshotReader<'_> {
    /// Reads one table's rows. The last row stays in `held`. `is_first` marks the first table.
    async fn table(&mut self, listed: &PgTable, is_first: bool) -> Result<()> {
        let query_override = self.settings.filter.query_override(&listed.id);
        let published = match query_override {
            Some(_) => PublicationFilter::default(),
            None => PublicationFilter::read(&mut self.session, self.settings, listed.oid).await?,
        };
        let mut attributes = catalog::attributes(&mut self.session, listed.oid).await?;
        published.choose_key(&mut attributes);
        attributes.retain(|attribute| published.keeps(attribute));

        let types = catalog::types(&mut self.session, &attributes).await?;
        let mut captured = Arc::new(TableVersion::new(
            listed.id.clone(),
            attributes,
            types,
            &self.changes.forms,
            &mut self.changes.events,
        )?);

        // The user may lack the privilege to read the excluded columns.
        let needed: Vec<usize> = (0..captured.attributes.len())
            .filter(|&index| captured.table.needs(index))
            .collect();
        let columns: Vec<String> = needed
            .iter()
            .map(|&index| quoted(&captured.attributes[index].name))
            .collect();
        let filter = published.filter.as_deref().unwrap_or("true");
        let select = format!(
            "SELECT {} FROM {} WHERE {filter}",
            columns.join(", "),
            sql_name(&listed.id)
        );
        self.check_unchanged(listed).await?;

        self.session
            .begin(query_override.unwrap_or(&select))
            .await?;

        let mut attribute_indexes = Vec::new();
        let mut count = 0u64;
        loop {
            let frame = self.session.next().await?;
            // `T` is RowDescription, `D` is DataRow, and `Z` is ReadyForQuery.
            match frame.tag {
                b'T' => {
                    let names = Reader::new(&frame.body).row_description()?;
                    attribute_indexes = names
                        .iter()
                        .map(|name| {
                            captured
                                .attributes
                                .iter()
                                .position(|attribute| attribute.name == *name)
                        })
                        .collect();
                }
                b'D' => {
                    let mut cells = vec![Cell::Null; captured.attributes.len()];
                    for (place, text) in attribute_indexes
                        .iter()
                        .zip(Reader::new(&frame.body).data_row()?)
                    {
                        if let (Some(place), Some(text)) = (place, text) {
                            cells[*place] = Cell::Text(text);
                        }
                    }

                    let row = Tuple {
                        cells,
                        is_partial: false,
                    };

                    // A custom snapshot query may omit required columns.
                    if let Some(relaxed) = captured.with_optional_columns(
                        &row,
                        &self.changes.forms,
                        &mut self.changes.events,
                    )? {
                        captured = Arc::new(relaxed);
                    }

                    let row = captured.values(
                        &row.cells,
                        &self.changes.forms,
                        &mut self.changes.events,
                    )?;
                    // At this table's first row, the held row is the last one of an earlier table.
                    self.release(|mark| {
                        if count == 0 && mark != Snapshot::First {
                            Snapshot::LastInTable
                        } else {
                            mark
                        }
                    });

                    let mark = match count {
                        0 if is_first => Snapshot::First,
                        0 => Snapshot::FirstInTable,
                        _ => Snapshot::True,
                    };
                    self.held = Some((captured.clone(), row, mark));
                    count += 1;
                    self.bytes += frame.body.len();

                    if self.outlet.is_full(&self.records, self.bytes) && !self.records.is_empty() {
                        self.bytes = 0;
                        self.outlet
                            .send(std::mem::take(&mut self.records), None)
                            .await?;
                    }
                }
                b'Z' => break,
                _ => {}
            }
        }

        tracing::info!(
            "the snapshot has read {count} rows of {}",
            escape::line(&listed.id.to_string())
        );
        Ok(())
    }

    /// Locks a table against DDL, and fails if it was already altered. After a table rewrite, the
    /// snapshot's older transaction would see no rows.
    async fn check_unchanged(&mut self, listed: &PgTable) -> Result<()> {
        let name = sql_name(&listed.id);
        let oid = listed.oid;
        self.session
            .query(&format!("SELECT FROM {name} LIMIT 0"))
            .await?;
        let query = format!(
            "SELECT FROM pg_class WHERE oid = ANY ({oid}::oid || ARRAY(SELECT relid::oid \
             FROM pg_partition_tree({oid})))
               AND (relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid) \
               OR {}::regclass::oid <> {oid})",
            literal(&name)
        );
        if self.session.query(&query).await?.is_empty() {
            return Ok(());
        }
        Err(ConnectError::retriable(
            "the table was rewritten meanwhile, so the snapshot starts again; \
             snapshot.locking.mode=shared prevents that",
        ))
    }

    /// Emits the held row, if any, with the snapshot marker that `mark` derives from its own.
    fn release(&mut self, mark: impl FnOnce(Snapshot) -> Snapshot) {
        if let Some((captured, row, held_mark)) = self.held.take() {
            let source = self.provenance.source(
                &self.changes.events,
                Some(&captured.table.id),
                self.lsn,
                mark(held_mark),
            );
            self.changes.events.change(
                &captured.table,
                Change::Read(row),
                source,
                &mut self.records,
            );
        }
    }
}
