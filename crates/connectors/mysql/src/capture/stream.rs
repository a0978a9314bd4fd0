//! Streams the binlog and converts its events to records.
//!
//! Invariant: between rows, resuming at `offset` yields exactly the records not yet produced.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use ottla_connect_api::{ConnectError, Discrepancy, Result};
use ottla_connector_capture::{Change, ChangePosition, Snapshot, TableId};
use ottla_wire::common::escape;

use super::binlog::{Decoded, GroupStart, Images, Operation, operation, row_bytes};
use super::cascades::Cascades;
use super::config::{Settings, is_system_database};
use super::ddl::{Parsed, Sql, Statement, parse};
use super::dump::{Dump, NextEvent, ReadMode, StartPosition, find_prepared_xa};
use super::gtid::Gtid;
use super::incremental::{Incremental, StreamPosition};
use super::layout::{Layout, check_against_table_map, definition_from_table_map};
use super::offset::Offset;
use super::output::{Output, Provenance, events};
use super::schemas::Schemas;
use super::server::{Server, ServerInfo};
use super::transactions::{Action, MappedTable, Rows, Step};
use super::unseen::UnloggedChanges;
use super::watch::watch;

/// How long a record may wait for its batch to fill while other tables keep the reader busy.
const LINGER: Duration = Duration::from_millis(100);
const INCOMPLETE_MODE_KEY: &str = "event.deserialization.failure.handling.mode";
const UNKNOWN_TABLE: &str = "inconsistent.schema.handling.mode";

#[derive(Default)]
struct Transaction {
    gtid: Option<(Gtid, String)>,
    micros: Option<i64>,
    thread: Option<u32>,
    is_begun: bool,
    /// Whether this transaction was already read from another server.
    is_known: bool,
}

pub(super) struct Stream<'a> {
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
    schemas: Schemas,
    output: &'a mut Output,
    offset: Offset,
    /// Whether `offset` has yet to be found in this server's files.
    is_seeking: bool,
    /// The name of the file that is being read.
    file: Arc<str>,
    /// The creation time of that file, in seconds.
    file_created: u64,
    transaction: Transaction,
    /// Cached row layouts. `None` for a table whose rows are skipped.
    layouts: HashMap<TableId, (Arc<MappedTable>, Option<Arc<Layout>>)>,
    unseen: UnloggedChanges,
    cascades: Arc<Cascades>,
    /// Whether the catalog has changed since `cascades` was built.
    has_stale_cascades: bool,
    /// The session for `heartbeat.action.query`.
    action: Option<Server>,
}

impl Stream<'_> {
    /// Streams until an error occurs, and emits all earlier records before returning it.
    pub(super) async fn run(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
        schemas: Schemas,
        start: StartPosition,
        output: &mut Output,
    ) -> Result<()> {
        let mut dump = Dump::open(settings, facts, &start, ReadMode::Follow).await?;
        tracing::info!(
            "reading the binlog of {} from {}",
            settings.options,
            start.offset
        );

        let mut stream = Stream {
            settings: settings.clone(),
            facts: facts.clone(),
            schemas,
            output,
            offset: start.offset,
            is_seeking: start.by_gtids,
            file: Default::default(),
            file_created: 0,
            transaction: Transaction::default(),
            layouts: HashMap::new(),
            unseen: UnloggedChanges::new(
                settings,
                facts.variable("explicit_defaults_for_timestamp") == "OFF",
            ),
            cascades: Arc::default(),
            has_stale_cascades: true,
            action: None,
        };

        let checks = Box::pin(watch(settings, facts, events(settings)?));
        let result = match select(pin!(stream.follow(&mut dump)), checks).await {
            Either::Left((result, _)) => result,
            Either::Right((never, _)) => match never {},
        };
        stream.output.send(Some(&stream.offset)).await.and(result)
    }

    async fn follow(&mut self, dump: &mut Dump) -> Result<()> {
        let mut flushed = Instant::now();
        let mut incremental = Incremental::new(&self.settings, &self.facts, self.output);
        loop {
            let progress = StreamPosition {
                offset: &self.offset,
                place: dump.place(),
                is_seeking: self.is_seeking,
            };
            incremental
                .step(progress, &self.schemas.catalog, self.output)
                .await?;

            let may_flush = match incremental.next(dump, self.output).await? {
                NextEvent::Step(step) => {
                    let is_close = matches!(step.action, Action::Close);
                    self.step(step, dump).await?;
                    // An offset cannot point between a standalone statement and its end marker.
                    (is_close || self.transaction.is_begun)
                        && (self.output.is_full() || flushed.elapsed() > LINGER)
                }
                NextEvent::Idle => true,
                NextEvent::End => {
                    return Err(ConnectError::retriable(
                        "the server closed the binlog connection",
                    ));
                }
                NextEvent::Refused(reason) => {
                    return Err(ConnectError::failed(format!(
                        "the server cannot send its binlog after {}: {reason}",
                        self.offset
                    )));
                }
            };

            if may_flush {
                self.recheck_suspect_tables().await?;
                self.heartbeat().await?;
                self.output.flush(Some(&self.offset)).await?;
                flushed = Instant::now();
            }
        }
    }

    async fn recheck_suspect_tables(&mut self) -> Result<()> {
        if Box::pin(
            self.schemas
                .recheck_suspect_tables(&self.offset, &self.output.events),
        )
        .await?
        {
            self.layouts.clear();
        }
        Ok(())
    }

    /// Runs before a transaction's first table, not per statement, as it scans all tables.
    async fn watch_cascades(&mut self, dump: &mut Dump) -> Result<()> {
        if std::mem::take(&mut self.has_stale_cascades) {
            self.cascades =
                Arc::new(Box::pin(self.schemas.cascades(&self.offset, &self.output.events)).await?);
            dump.watch(self.cascades.clone());
        }
        Ok(())
    }

    /// Emits a heartbeat if one is due, and then runs `heartbeat.action.query`.
    async fn heartbeat(&mut self) -> Result<()> {
        let Some(record) = self.output.events.heartbeat() else {
            return Ok(());
        };
        self.output.records.push(record);
        if let Some(query) = self.settings.config.optional("heartbeat.action.query") {
            let session = match self.action.take() {
                Some(session) => session,
                None => Server::connect(&self.settings).await?,
            };
            self.action
                .insert(session)
                .query(query)
                .await
                .map_err(|error| error.context("heartbeat.action.query"))?;
        }
        Ok(())
    }

    fn micros(&self, step: &Step) -> i64 {
        self.transaction
            .micros
            .unwrap_or(i64::from(step.seconds) * 1_000_000)
    }

    fn provenance<'a>(&'a self, step: &Step, row: u64, query: Option<&'a str>) -> Provenance<'a> {
        let gtid = self
            .transaction
            .gtid
            .as_ref()
            .map(|(_, text)| text.as_str());
        let thread = self.transaction.thread;
        let micros = self.micros(step);
        let server_id = step.server_id;
        let pos = step.pos;

        // Debezium's statement timestamps have only millisecond precision.
        let micros = if matches!(step.action, Action::Rows(_)) {
            micros
        } else {
            micros / 1000 * 1000
        };

        Provenance {
            micros,
            snapshot: Snapshot::False,
            server_id,
            gtid,
            file: &self.file,
            pos,
            row,
            thread,
            query,
        }
    }

    /// Returns false if a previous task already emitted this step's records.
    fn is_new(&self, step: &Step) -> bool {
        !self.transaction.is_begun || step.index >= self.offset.event
    }

    fn finish(&mut self, step: &Step) {
        if self.transaction.is_begun && self.is_new(step) {
            self.offset.event = step.index + 1;
            self.offset.row = 0;
        }
    }

    fn enter_file(&mut self) {
        let name = self.file.clone();
        let created = self.file_created;
        (
            self.offset.file,
            self.offset.file_created,
            self.offset.origin,
        ) = (
            name.to_string(),
            Some(created),
            Some(self.facts.origin.clone()),
        );
    }

    async fn step(&mut self, step: Step, dump: &mut Dump) -> Result<()> {
        match &mut self.output.events.place {
            ChangePosition::Binlog(file, pos) if Arc::ptr_eq(file, &self.file) => *pos = step.pos,
            place => *place = ChangePosition::Binlog(self.file.clone(), step.pos),
        }

        match &step.action {
            Action::File(name) => {
                self.file = name.as_str().into();
                self.file_created = step.seconds.into();
                if self.is_seeking {
                    return Ok(());
                }

                if *name != self.offset.file {
                    self.offset.pos = step.pos;
                    self.offset.event = 0;
                    self.offset.row = 0;
                } else if self
                    .offset
                    .file_created
                    .is_some_and(|created| created != self.file_created)
                {
                    return Err(ConnectError::retriable(
                        "the second connection reached a different server",
                    ));
                }
                self.enter_file();
            }
            Action::Open(opening) => {
                self.open(opening, &step);
                if opening.begins && !self.transaction.is_known {
                    self.watch_cascades(dump).await?;
                }
            }
            // Skip a transaction that was already read from another server.
            _ if self.transaction.is_known => self.unseen.forget_empty_tables(),
            Action::Close => self.close(&step),
            Action::Begin(thread) => {
                self.watch_cascades(dump).await?;
                self.transaction.is_begun = true;
                self.transaction.thread = *thread;

                let micros = self.micros(&step);
                let is_new = self.is_new(&step);
                let mut repeated = Vec::new();
                if self.output.events.has_transactions() {
                    let id = self.transaction.gtid.as_ref().map_or_else(
                        || format!("file={},pos={}", self.file, step.pos),
                        |(_, text)| text.clone(),
                    );
                    self.output.events.begin(
                        id,
                        micros,
                        if is_new {
                            &mut self.output.records
                        } else {
                            &mut repeated
                        },
                    );
                }

                self.finish(&step);
            }
            Action::Rows(rows) => self.rows(rows, &step).await?,
            Action::Cascade(cascade) if self.is_new(&step) => {
                let events = &self.output.events;
                let found = self.cascades.discrepancies(
                    cascade,
                    |table| self.unseen.may_have_rows(table),
                    events,
                )?;
                found
                    .iter()
                    .for_each(|discrepancy| events.record(discrepancy));
            }
            Action::Cascade(_) => {}
            Action::Statement(statement) => {
                Box::pin(self.statement(&statement.0, &statement.1, &step)).await?
            }
            Action::CommitXa(xid) => {
                self.watch_cascades(dump).await?;
                let found = Box::pin(find_prepared_xa(
                    &self.settings,
                    &self.facts,
                    &self.offset,
                    xid,
                    &self.cascades,
                ))
                .await?;

                if !dump.commit_prepared(found, xid) {
                    self.handle_missed_event(
                        &step,
                        None,
                        "commits an XA transaction whose rows have been purged",
                    )?;
                }
            }
            Action::Gap(reason) => self.handle_missed_event(&step, None, reason)?,
        }

        Ok(())
    }

    /// Starts a transaction, and moves the offset to it unless the offset's GTIDs already contain
    /// it.
    fn open(&mut self, opening: &GroupStart, step: &Step) {
        let is_known = self
            .offset
            .gtids
            .as_ref()
            .zip(opening.gtid.as_ref())
            .is_some_and(|(gtids, gtid)| gtids.definitely_contains(gtid));
        let gtid = opening.gtid.clone().map(|gtid| {
            let text = gtid.to_string();
            (gtid, text)
        });
        self.transaction = Transaction {
            gtid,
            micros: opening.micros,
            is_known,
            ..Transaction::default()
        };

        if is_known {
            return;
        }

        if std::mem::take(&mut self.is_seeking) {
            self.enter_file();
        }

        self.offset.pos = step.pos;
        if opening.gtid.is_none() {
            self.offset.gtids = None;
        }
    }

    /// Ends the transaction, and advances the offset past it.
    fn close(&mut self, step: &Step) {
        let micros = self.micros(step);
        self.output.events.end(micros, &mut self.output.records);
        if let (Some(gtids), Some((gtid, _))) = (&mut self.offset.gtids, &self.transaction.gtid) {
            gtids.add(gtid);
        }
        self.offset.ts_sec = step.seconds.into();
        self.offset.server_id = step.server_id.into();
        // Positions wrap at 4 GiB. The next file rotation then advances the offset.
        if step.pos >= self.offset.pos && step.pos > 0 {
            self.offset.pos = step.pos;
            self.offset.event = 0;
            self.offset.row = 0;
        }
        self.transaction = Transaction::default();
    }

    /// Fails unless the failure handling mode in `key` allows continuing.
    fn fail_unless_tolerated(&self, key: &str, problem: &str, suggested_fix: &str) -> Result<()> {
        if self.settings.config.string(key) == "fail" {
            return Err(ConnectError::failed(escape::line(&format!(
                "{problem}. {suggested_fix}, or set {key}=warn to skip it"
            ))));
        }
        Ok(())
    }

    /// Records missed changes in the ledger, under `topic.prefix` if the table is unknown.
    fn record_missed_changes(
        &mut self,
        kind: &'static str,
        table: Option<&TableId>,
        problem: String,
    ) {
        self.unseen.forget_empty_tables();
        let events = &self.output.events;
        events.record(&match table {
            Some(table) => Discrepancy::new(kind, table, problem, events.refill_advice(table)),
            None => {
                let suggested_fix = "empty the copy of each table that it may concern, and read \
                                     that again with ottla connect snapshot";
                Discrepancy::new(
                    kind,
                    self.settings.config.string("topic.prefix"),
                    problem,
                    suggested_fix,
                )
            }
        });
    }

    /// Handles an event whose changes cannot be emitted: fails, or records the loss if tolerated.
    fn handle_missed_event(
        &mut self,
        step: &Step,
        table: Option<&TableId>,
        reason: &str,
    ) -> Result<()> {
        if !self.is_new(step) {
            self.unseen.forget_empty_tables();
            return Ok(());
        }

        let of_table = table.map_or(String::new(), |table| format!(" of {table}"));
        let problem = format!("the event at {}:{}{of_table} {reason}", self.file, step.pos);
        self.fail_unless_tolerated(
            INCOMPLETE_MODE_KEY,
            &problem,
            "Remove the connector's offset to take a new snapshot",
        )?;
        self.record_missed_changes(
            "skipped-change",
            table,
            format!("an event was skipped that {reason}"),
        );
        Ok(())
    }

    async fn statement(
        &mut self,
        sql: &Sql,
        statement: &Parsed<Statement>,
        step: &Step,
    ) -> Result<()> {
        const SKIP_DDL_KEY: &str = "schema.history.internal.skip.unparseable.ddl";

        match statement {
            Err(_) if self.settings.config.boolean(SKIP_DDL_KEY) => {
                self.schemas.skipped_statement();
                self.record_missed_changes(
                    "skipped-statement",
                    None,
                    "a statement was skipped that may have changed a table".to_owned(),
                );
            }
            Err(reason) => {
                let place = format!("{}:{}", self.file, step.pos);
                return Err(ConnectError::failed(format!(
                    "the statement at {place} cannot be read, as {reason}: set {SKIP_DDL_KEY}=true \
                     to skip it"
                )));
            }
            Ok(Statement::Write(tables)) => self.write(tables, step)?,
            Ok(Statement::Truncate(id)) if self.settings.captures(id)? && self.is_new(step) => {
                self.truncate(id, step).await?
            }
            Ok(Statement::Truncate(_)) => {}
            Ok(statement) if statement.may_be_noop() => {
                match self
                    .schemas
                    .settle(&self.offset, sql, statement, &self.output.events)
                    .await?
                {
                    Some(sql) => {
                        let certain = parse(&sql, self.facts.folds, self.facts.is_mariadb)
                            .map_err(ConnectError::failed)?;
                        self.define(&sql, &certain, step).await?;
                    }
                    None => self.define(sql, statement, step).await?,
                }
            }
            Ok(statement) => self.define(sql, statement, step).await?,
        }

        self.finish(step);
        Ok(())
    }

    /// Handles a statement-based write, whose row changes are not in the binlog.
    fn write(&mut self, tables: &[TableId], step: &Step) -> Result<()> {
        for table in tables {
            if self.schemas.catalog.has_table(table) && self.settings.captures(table)? {
                self.handle_missed_event(
                    step,
                    Some(table),
                    "has no rows, because its session did not have binlog_format=ROW",
                )?;
            }
        }
        if !tables
            .iter()
            .any(|table| is_system_database(&table.namespace))
        {
            let problem = "a session did not have binlog_format=ROW, so what its triggers, views \
                           and functions changed has no events";
            self.record_missed_changes("logged-as-statement", None, problem.to_owned());
        }
        Ok(())
    }

    async fn truncate(&mut self, id: &TableId, step: &Step) -> Result<()> {
        let is_skipped = self
            .settings
            .config
            .list("skipped.operations")
            .iter()
            .any(|operation| operation == "t");
        if is_skipped && !self.unseen.may_have_rows(id) {
            return Ok(());
        }

        if self.schemas.catalog.table(id).is_err() {
            self.schemas
                .ask(vec![id.clone()], &self.offset, &self.output.events)
                .await?;
        }

        let Ok(definition) = self.schemas.catalog.table(id) else {
            self.record_missed_changes(
                "skipped-truncate",
                Some(id),
                "the table was truncated while its columns were unknown".to_owned(),
            );
            return Ok(());
        };

        let layout = Layout::new(id, &definition, self.output.forms, &mut self.output.events)?;
        let source = self.output.source(
            &id.namespace,
            Some(&id.name),
            self.provenance(step, 0, None),
        );
        self.output.events.change(
            &layout.table,
            Change::Truncate,
            source,
            &mut self.output.records,
        );
        Ok(())
    }

    /// Applies and reports a statement that may change definitions.
    async fn define(&mut self, sql: &Sql, statement: &Statement, step: &Step) -> Result<()> {
        let unseen =
            self.unseen
                .statement(statement, &self.schemas.catalog, &self.output.events)?;
        self.schemas.change(&self.offset, sql, statement).await?;
        self.layouts.clear();
        self.has_stale_cascades = true;
        if !self.is_new(step) {
            return Ok(());
        }

        unseen
            .iter()
            .for_each(|discrepancy| self.output.events.record(discrepancy));
        // Copy the borrowed fields, because `schema_change` needs `self.output` mutably.
        let file = self.file.clone();
        let gtid = self.transaction.gtid.as_ref().map(|(_, text)| text.clone());

        let Provenance {
            micros,
            snapshot,
            server_id,
            pos,
            thread,
            ..
        } = self.provenance(step, 0, None);

        let at = Provenance {
            micros,
            snapshot,
            server_id,
            gtid: gtid.as_deref(),
            file: &file,
            pos,
            row: 0,
            thread,
            query: None,
        };
        self.output
            .schema_change(sql, statement, &self.schemas.catalog, at)
    }

    /// Returns the layout of a table's rows, or `None` if they are skipped.
    async fn layout(&mut self, table: &MappedTable, step: &Step) -> Result<Option<Arc<Layout>>> {
        let MappedTable {
            id, map, number, ..
        } = table;
        self.unseen.mark_has_rows(id);

        if self.schemas.catalog.table(id).is_err() {
            self.schemas
                .ask(vec![id.clone()], &self.offset, &self.output.events)
                .await?;
            self.has_stale_cascades = true;
        } else if !map.has_text_fields {
            self.schemas.record_table_id(id, *number);
            self.recheck_suspect_tables().await?;
        }

        let known = self.schemas.catalog.table(id);
        let suggested_fix = match known {
            Ok(_) => "If it was changed without the binlog, start once with snapshot.mode=recovery",
            Err(_) => {
                "The server cannot tell either, so remove the connector's offset to take a new \
                 snapshot"
            }
        };

        let definition = match known {
            Ok(known) if known.is_sequence => return Ok(None),
            known if map.has_text_fields => Ok(definition_from_table_map(
                known.as_deref().ok(),
                map,
                &self.facts,
            )),
            known => known.and_then(|known| check_against_table_map(&known, map, &self.facts)),
        };

        match definition {
            Ok(definition) => Ok(Some(Arc::new(Layout::new(
                id,
                &definition,
                self.output.forms,
                &mut self.output.events,
            )?))),
            Err(reason) => {
                let problem = format!(
                    "the columns of {id} at {}:{} are unknown: {reason}",
                    self.file, step.pos
                );
                self.fail_unless_tolerated(UNKNOWN_TABLE, &problem, suggested_fix)?;
                self.record_missed_changes(
                    "skipped-change",
                    Some(id),
                    format!("its rows are skipped, because its columns are unknown: {reason}"),
                );
                Ok(None)
            }
        }
    }

    async fn rows(&mut self, rows: &Rows, step: &Step) -> Result<()> {
        // Transaction metadata must also count the rows that a previous task already emitted.
        if !self.is_new(step) && !self.output.events.has_transactions() {
            self.unseen.mark_has_rows(&rows.table.id);
            return Ok(());
        }

        let layout = match self.layouts.get(&rows.table.id) {
            Some((table, layout)) if Arc::ptr_eq(table, &rows.table) => layout.clone(),
            _ => {
                let layout = Box::pin(self.layout(&rows.table, step)).await?;
                self.layouts
                    .insert(rows.table.id.clone(), (rows.table.clone(), layout.clone()));
                layout
            }
        };

        if let Some(layout) = layout
            && let Err(reason) = self.changes(&layout, rows, step).await?
        {
            self.handle_missed_event(step, Some(&rows.table.id), reason)?;
        }

        self.finish(step);
        Ok(())
    }

    /// Emits the rows of an event. The inner error says why the event cannot be decoded.
    async fn changes(&mut self, layout: &Layout, rows: &Rows, step: &Step) -> Result<Decoded<()>> {
        let id = &rows.table.id;
        let map = &rows.table.map;
        let operation = operation(rows.event_type);
        let bytes = match row_bytes(rows.event_type, &rows.event, map) {
            Ok(bytes) => bytes,
            Err(reason) => return Ok(Err(reason)),
        };
        let query = rows
            .query
            .as_deref()
            .filter(|_| self.settings.config.boolean("include.query"));
        let mut images = Images::new(rows.event_type, &bytes, map);
        let mut row = 0;
        self.output.bytes += bytes.len();

        while !images.is_at_end() {
            let (first, second) = match (
                images.read(),
                (operation == Some(Operation::Update))
                    .then(|| images.read())
                    .transpose(),
            ) {
                (Ok(first), Ok(second)) => (layout.row(first, &mut self.output.events)?, second),
                (Err(reason), _) | (_, Err(reason)) => return Ok(Err(reason)),
            };

            let change = match second {
                Some(second) => {
                    Change::Update(Some(first), layout.row(second, &mut self.output.events)?)
                }
                None if operation == Some(Operation::Insert) => Change::Create(first),
                None => Change::Delete(first),
            };

            let source = self.output.source(
                &id.namespace,
                Some(&id.name),
                self.provenance(step, row, query),
            );

            let was_emitted = (step.index, row) < (self.offset.event, self.offset.row);
            if was_emitted {
                self.output
                    .events
                    .change(&layout.table, change, source, &mut Vec::new());
            } else {
                self.output
                    .events
                    .change(&layout.table, change, source, &mut self.output.records);
                self.output.bytes += query.map_or(0, str::len);
                self.offset.event = step.index;
                self.offset.row = row + 1;
                if self.output.is_full() {
                    self.output.flush(Some(&self.offset)).await?;
                }
            }

            row += 1;
        }

        Ok(Ok(()))
    }
}
