//! Turns binlog events into a sequence of steps that can no longer be rolled back.
//!
//! A binlog can contain rolled-back rows: before a ROLLBACK TO, or in a prepared XA transaction. So
//! rows are buffered from a SAVEPOINT to the transaction's end, and from XA START to XA COMMIT.
//! MariaDB also logs a rolled-back transaction that created or dropped a temporary table. Only its
//! last event shows that, so on MariaDB every transaction is buffered.
//!
//! Differs: Debezium emits these rolled-back rows.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use mysql_async::binlog::BinlogChecksumAlg;
use mysql_async::binlog::events::Event;
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_capture::TableId;

use super::binlog::{
    Content, Decoded, GroupStart, Query, TableMap, content, table_name, table_number,
};
use super::cascades::{Cascade, Cascades};
use super::charset::Charset;
use super::config::Settings;
use super::ddl::{CreateOutcome, Parsed, Sql, Statement, parse};
use super::server::ServerInfo;

/// The maximum bytes of events buffered for one transaction.
const MAX_BUFFERED_BYTES: usize = 128 << 20;
/// The buffer limit for a transaction held only because it may end with ROLLBACK.
const MAX_ROLLBACK_BUFFER_BYTES: usize = 16 << 20;
/// Bounds the table map cache: a table gets a new id each time the server opens it.
const MAX_TABLE_MAPS: usize = 10_000;

pub(super) struct MappedTable {
    pub(super) id: TableId,
    pub(super) map: TableMap,
    /// The table map id, which changes each time the server opens the table.
    pub(super) number: u64,
    /// If false, the table is only a foreign key parent of a captured table.
    is_captured: bool,
}

/// An event with rows of a captured table.
pub(super) struct Rows {
    pub(super) table: Arc<MappedTable>,
    pub(super) event_type: u8,
    pub(super) event: Vec<u8>,
    pub(super) query: Option<Arc<str>>,
}

pub(super) enum Action {
    /// Reading continues in this file at `pos`. The step's time is the file's creation time.
    File(String),
    /// A transaction or a single statement follows.
    Open(GroupStart),
    /// Holds the session's thread id.
    Begin(Option<u32>),
    Statement(Box<(Sql, Parsed<Statement>)>),
    Rows(Rows),
    Cascade(Cascade),
    /// The commit of an XA transaction that was prepared before this reader started.
    CommitXa(String),
    /// The open transaction or statement ends at `pos`.
    Close,
    /// Changes are missing or incorrect. The text completes the sentence "the event …".
    Gap(&'static str),
}

pub(super) struct Step {
    /// How many events of the transaction precede it, counting from BEGIN.
    pub(super) index: u64,
    pub(super) pos: u64,
    pub(super) seconds: u32,
    pub(super) server_id: u32,
    pub(super) action: Action,
}

#[derive(Default)]
struct OpenTransaction {
    is_begun: bool,
    is_void: bool,
    /// Whether steps are buffered because the transaction may end with ROLLBACK.
    is_undecided: bool,
    next_index: u64,
    /// The id of an XA transaction, which is empty before XA END.
    xid: Option<String>,
    savepoints: HashMap<String, u64>,
    held: Vec<Step>,
    held_bytes: usize,
    /// The index of the last row event that was emitted.
    last_released: Option<u64>,
    query: Option<Arc<str>>,
    /// The cascades triggered in this transaction, without duplicates.
    cascades: Vec<Cascade>,
}

impl OpenTransaction {
    /// Returns the buffer limit in bytes, or `None` if steps are not buffered.
    fn buffer_limit(&self) -> Option<usize> {
        if self.xid.is_some() || !self.savepoints.is_empty() {
            Some(MAX_BUFFERED_BYTES)
        } else {
            self.is_undecided.then_some(MAX_ROLLBACK_BUFFER_BYTES)
        }
    }
}

pub(super) struct Transactions {
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
    wants_rows: bool,
    cascades: Arc<Cascades>,
    /// By table id: the raw table map event, and the table if its rows are needed.
    maps: HashMap<u64, (Vec<u8>, Option<Arc<MappedTable>>)>,
    file: String,
    /// The start and the end of the last event that had a position. Compressed ones have none.
    range: (u64, u64),
    /// The current event's timestamp and server id.
    stamp: (u32, u32),
    index: u64,
    open: Option<OpenTransaction>,
    /// The rows of each prepared XA transaction.
    pub(super) prepared: HashMap<String, Vec<Step>>,
    pub(super) steps: VecDeque<Step>,
}

impl Transactions {
    pub(super) fn new(
        settings: Arc<Settings>,
        facts: Arc<ServerInfo>,
        wants_rows: bool,
    ) -> Transactions {
        let (maps, prepared, steps) = Default::default();
        Transactions {
            settings,
            facts,
            wants_rows,
            cascades: Arc::default(),
            maps,
            file: String::new(),
            range: (0, 0),
            stamp: (0, 0),
            index: 0,
            open: None,
            prepared,
            steps,
        }
    }

    /// Sets the cascades to report, starting with the next table map.
    pub(super) fn watch(&mut self, cascades: Arc<Cascades>) {
        self.cascades = cascades;
        self.maps.values_mut().for_each(|(event, _)| event.clear());
    }

    pub(super) fn push(&mut self, event: &Event) -> Result<()> {
        let header = event.header();
        let end = u64::from(event.header().log_pos());
        // Rotate (4), format description (15) and heartbeat (27, 41) events may be generated
        // for the replica, and so do not advance the position.
        let is_in_file = end > 0 && !matches!(header.event_type_raw(), 4 | 15 | 27 | 41);
        if is_in_file {
            self.range = (end.saturating_sub(header.event_size().into()), end);
        }

        let is_intact = |checksum| {
            u32::from_le_bytes(checksum)
                == event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32)
        };
        let read = if is_in_file && !event.checksum().is_none_or(is_intact) {
            Err("has a wrong checksum")
        } else {
            content(event)
        };
        if matches!(read, Ok(Content::Uncounted)) {
            return Ok(());
        }

        self.stamp = (header.timestamp(), header.server_id());
        self.index = self.open.as_ref().map_or(0, |open| open.next_index);
        if let Some(open) = self.open.as_mut().filter(|open| open.is_begun) {
            open.next_index += 1;
        }

        match read {
            Ok(Content::Rotate(file, pos)) => {
                self.abandon();
                self.file = file;
                self.range = (pos, pos);
            }
            Ok(Content::Format) => {
                self.maps.clear();
                self.emit_or_buffer(Action::File(self.file.clone()));
            }
            Ok(Content::Opening(opening)) => self.open(opening),
            Ok(Content::Query(query)) => self.query(query),
            Ok(Content::RowsQuery(text)) => self
                .open
                .iter_mut()
                .for_each(|open| open.query = Some(text.as_str().into())),
            Ok(Content::TableMap) if self.wants_rows => self
                .table_map(event.data())?
                .unwrap_or_else(|reason| self.gap(reason)),
            Ok(Content::Rows) if self.wants_rows => self.rows(event)?,
            Ok(Content::Commit | Content::XaPrepare(true)) => self.close(),
            Ok(Content::XaPrepare(false)) => {
                if let Some(open) = &mut self.open {
                    self.prepared.insert(
                        open.xid.take().unwrap_or_default(),
                        std::mem::take(&mut open.held),
                    );
                }
                self.close();
            }
            Ok(Content::Incident) => {
                self.gap("is an incident, by which the server says that its binlog lacks changes")
            }
            Ok(_) => {}
            Err(reason) => self.gap(reason),
        }

        Ok(())
    }

    /// Returns the last event's end position, or `None` in a transaction or with steps pending.
    pub(super) fn place(&self) -> Option<(&str, u64)> {
        (self.open.is_none() && self.steps.is_empty()).then_some((&self.file, self.range.1))
    }

    fn step(&self, action: Action) -> Step {
        let pos = if matches!(action, Action::Close) {
            self.range.1
        } else {
            self.range.0
        };
        Step {
            index: self.index,
            pos,
            seconds: self.stamp.0,
            server_id: self.stamp.1,
            action,
        }
    }

    /// Emits a step, or buffers it if it may still be rolled back.
    fn emit_or_buffer(&mut self, action: Action) {
        let step = self.step(action);
        match &mut self.open {
            Some(open) if open.buffer_limit().is_some() => open.held.push(step),
            open => {
                if let (Some(open), Action::Rows(_)) = (open, &step.action) {
                    open.last_released = Some(step.index);
                }
                self.steps.push_back(step);
            }
        }
    }

    fn gap(&mut self, reason: &'static str) {
        self.emit_or_buffer(Action::Gap(reason));
        if self.open.as_ref().is_some_and(|open| !open.is_begun) {
            self.close();
        }
    }

    fn open(&mut self, opening: GroupStart) {
        self.abandon();
        if self.maps.len() > MAX_TABLE_MAPS {
            self.maps.clear();
        }
        let begins = opening.begins;
        let is_xa = opening.is_xa;
        let is_void = opening.is_void;
        self.index = 0;
        self.emit_or_buffer(Action::Open(opening));
        self.open = Some(OpenTransaction {
            is_void,
            ..OpenTransaction::default()
        });
        if begins {
            self.begin(None, is_xa);
        }
    }

    fn begin(&mut self, thread: Option<u32>, is_xa: bool) {
        if let Some(open) = self.open.as_mut().filter(|open| !open.is_begun) {
            open.is_begun = true;
            open.next_index = 1;
            open.xid = is_xa.then(String::new);
            open.is_undecided = self.facts.is_mariadb;
            self.emit_or_buffer(Action::Begin(thread));
        }
    }

    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            self.steps.extend(open.held);
            self.emit_or_buffer(Action::Close);
        }
    }

    fn abandon(&mut self) {
        if self.open.take().is_some() {
            self.emit_or_buffer(Action::Gap("follows a transaction that has no end"));
            self.steps.push_back(Step {
                pos: self.range.0,
                ..self.step(Action::Close)
            });
        }
    }

    fn roll_back_to(&mut self, index: u64) {
        let Some(open) = &mut self.open else { return };
        // Keep statements: some survive a rollback, like the DROP in a failed CREATE OR REPLACE.
        open.held
            .retain(|step| step.index <= index || !matches!(step.action, Action::Rows(_)));
        if open.last_released.is_some_and(|released| released > index) {
            self.emit_or_buffer(Action::Gap(
                "rolls back rows that have been passed on already",
            ));
        }
    }

    fn query(&mut self, query: Query) {
        // BEGIN may come first: old servers have no GTID event, and Debezium's offsets point after
        // it.
        if self.open.is_none() {
            self.open(GroupStart::default());
        }

        const CLIENT: usize = 0;
        const SERVER: usize = 1;
        let charset = |place: usize| {
            query
                .collations
                .and_then(|numbers| self.facts.charsets.get(&numbers[place]))
        };
        let text = charset(CLIENT)
            .and_then(|name| Charset::from_name(name))
            .unwrap_or(Charset::Utf8)
            .decode(&query.text);

        // CREATE TABLE … SELECT is logged as a full definition inside a transaction.
        let is_alone = self.open.as_ref().is_some_and(|open| !open.is_begun);

        // The flag is also set in procedures that used a temporary table. A server-generated copy
        // statement is recognized by its SHOW CREATE TABLE formatting.
        let is_generated = text.contains(" (\n  ") && text.contains("\n)");
        let may_copy_temporary =
            self.facts.is_mariadb && query.is_thread_specific && is_alone && is_generated;
        let is_utc = |zone: &str| {
            zone == "UTC" || zone == "SYSTEM" && self.facts.variable("system_time_zone") == "UTC"
        };

        // A no-op CREATE has no XID and is not inside a transaction.
        let is_certain = query.has_xid || !is_alone;
        let mut sql = Sql {
            text,
            database: query.database,
            sql_mode: query.sql_mode,
            charset: charset(SERVER).cloned(),
            may_copy_temporary,
            time_zone: query.time_zone.filter(|zone| !is_utc(zone)),
            outcome: if is_certain {
                CreateOutcome::Made
            } else {
                CreateOutcome::Uncertain
            },
            is_shown: false,
        };

        let xid = |verb: &str| sql.text.strip_prefix(verb).map(str::to_owned);
        if sql.text == "BEGIN" || sql.text.starts_with("XA START ") {
            let is_xa = sql.text != "BEGIN";
            self.begin(Some(query.thread), is_xa);
        } else if sql.text == "COMMIT" {
            self.close();
        } else if sql.text == "ROLLBACK" {
            self.roll_back_to(0);
            self.close();
        } else if let (Some(xid), Some(open)) = (xid("XA END "), &mut self.open) {
            open.xid = Some(xid);
        } else if let Some(xid) = xid("XA COMMIT ") {
            match self.prepared.remove(&xid) {
                Some(steps) => self.steps.extend(steps),
                None if xid.ends_with("ONE PHASE") => {}
                None => self.emit_or_buffer(Action::CommitXa(xid)),
            }
            self.close();
        } else if let Some(xid) = xid("XA ROLLBACK ") {
            self.prepared.remove(&xid);
            self.close();
        } else if let Some(open) = &mut self.open {
            let is_begun = open.is_begun;
            let mut statement = parse(&sql, self.facts.folds, self.facts.is_mariadb);

            // MariaDB does not log a CREATE TABLE for a table that already exists.
            if self.facts.is_mariadb
                && let Ok(Statement::CreateTable {
                    condition: Some(outcome),
                    ..
                }) = &mut statement
            {
                *outcome = CreateOutcome::Made;
                sql.outcome = CreateOutcome::Made;
            }

            match statement {
                _ if open.is_void => {}
                Ok(Statement::Savepoint(name)) => _ = open.savepoints.insert(name, self.index),
                Ok(Statement::RollbackTo(name)) => {
                    let index = open.savepoints.get(&name).copied();
                    // The server also treats savepoint names that differ only in accents as equal.
                    if index.is_none() && open.is_undecided && open.held_bytes > 0 {
                        self.emit_or_buffer(Action::Gap(
                            "rolls back to a savepoint that has not been read",
                        ));
                    } else {
                        self.roll_back_to(index.unwrap_or(0));
                    }
                }
                Ok(Statement::Other) => {}
                statement => self.emit_or_buffer(Action::Statement(Box::new((sql, statement)))),
            }

            if !is_begun {
                self.close();
            }
        }
    }

    /// Caches a table map event under its table number. The inner error means that it is
    /// undecodable.
    fn table_map(&mut self, event: &[u8]) -> Result<Decoded<()>> {
        let (Ok(number), Ok([database, table])) = (table_number(event), table_name(event)) else {
            return Ok(Err("is damaged"));
        };
        if self
            .maps
            .get(&number)
            .is_some_and(|(known, _)| known == event)
        {
            return Ok(Ok(()));
        }

        let id = self.facts.id(&database, &table);
        self.maps.remove(&number);

        let is_captured = self.settings.captures(&id)?;
        let map = match is_captured {
            true => TableMap::parse(event, self.facts.is_mariadb).map(Some),
            // If the columns are unknown, every parent change is treated as a key change.
            false => Ok(self
                .cascades
                .has_parent(&id)
                .then(|| TableMap::parse(event, self.facts.is_mariadb).unwrap_or_default())),
        };

        let table = |map| {
            Arc::new(MappedTable {
                id,
                map,
                number,
                is_captured,
            })
        };
        Ok(map.map(|map| _ = self.maps.insert(number, (event.to_vec(), map.map(table)))))
    }

    fn rows(&mut self, event: &Event) -> Result<()> {
        let known = table_number(event.data())
            .ok()
            .and_then(|number| self.maps.get(&number));
        let (Some((_, table)), Some(open)) = (known, &mut self.open) else {
            self.gap("has rows whose transaction or table has not been read");
            return Ok(());
        };
        let Some(table) = table.clone() else {
            return Ok(());
        };

        let mut cascades = self.cascades.triggered_by(
            &table.id,
            &table.map,
            event.header().event_type_raw(),
            event.data(),
        );
        // Report each cascade once per transaction.
        cascades.retain(|cascade| !open.cascades.contains(cascade));
        open.cascades.extend(cascades.iter().cloned());
        cascades
            .into_iter()
            .for_each(|cascade| self.emit_or_buffer(Action::Cascade(cascade)));

        let Some(open) = self.open.as_mut().filter(|_| table.is_captured) else {
            return Ok(());
        };
        let rows = Rows {
            table,
            event_type: event.header().event_type_raw(),
            event: event.data().to_vec(),
            query: open.query.clone(),
        };
        if open.buffer_limit().is_some() {
            open.held_bytes += rows.event.len() + size_of::<Step>();
        }

        if open.held_bytes > MAX_BUFFERED_BYTES && open.xid.is_some() {
            let file = &self.file;
            let pos = self.range.0;
            let limit = MAX_BUFFERED_BYTES >> 20;
            return Err(ConnectError::failed(format!(
                "the XA transaction at {file}:{pos} has more than {limit} MiB of rows: remove the \
                 connector's offset to take a new snapshot"
            )));
        }

        self.emit_or_buffer(Action::Rows(rows));

        // Logged rollbacks are rare, so release these rows. A later rollback is reported as a gap.
        if let Some(open) = self.open.as_mut().filter(|open| {
            open.buffer_limit()
                .is_some_and(|buffer_limit| open.held_bytes > buffer_limit)
        }) {
            open.last_released = Some(self.index);
            open.held_bytes = 0;
            open.is_undecided = false;
            self.steps.extend(open.held.drain(..));
        }

        Ok(())
    }
}
