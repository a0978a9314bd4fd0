//! Fetches the table definitions that the history lacks from the server, and verifies the rest.
//!
//! Invariant: the server's definition is used at a position only if no later DDL changes it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};

use ottla_connect_api::{ConnectError, Discrepancy, Result};
use ottla_connector_capture::{Events, TableId};
use ottla_wire::common::escape;

use super::{Schemas, parse_show_create, replay};
use crate::capture::cascades::Cascades;
use crate::capture::catalog::{Catalog, NOOP_CREATE_REASON};
use crate::capture::ddl::{CreateOutcome, CreateTableBody, Sql, Statement};
use crate::capture::definition::{
    ColumnDefinition, Kind, TableDefinition, same_encoding, same_name,
};
use crate::capture::dump::{DdlChanges, StartPosition};
use crate::capture::offset::Offset;
use crate::capture::server::Server;

/// The burst time budget for rechecking reopened tables. After it they get 10 % of the time.
const RECHECK_BUDGET: Duration = Duration::from_secs(2);
/// The backoff for those rechecks after the server rejects a connection.
const RECHECK_BACKOFF: Duration = Duration::from_secs(30);

pub(super) struct LookupState {
    /// From this position on, the catalog includes every tracked object visible to the user.
    complete_from: (u64, u64),
    /// The tables not worth querying again until a DDL statement affects them.
    settled: HashSet<TableId>,
    /// The last table map id of each table.
    numbers: HashMap<TableId, u64>,
    /// The tables whose id has changed, as happens after an unlogged ALTER.
    suspects: BTreeSet<TableId>,
    /// When the time budget used by past checks is replenished.
    paid_at: Instant,
}

impl LookupState {
    pub(super) fn new() -> LookupState {
        let (settled, numbers, suspects) = Default::default();
        LookupState {
            complete_from: (0, 0),
            settled,
            numbers,
            suspects,
            paid_at: Instant::now(),
        }
    }

    pub(super) fn forget(&mut self, table: &TableId) {
        self.settled.remove(table);
        self.numbers.remove(table);
    }
}

/// Why the server's definition should replace the catalog's.
enum ReplaceReason {
    Unknown,
    OtherNames,
    /// Columns whose values may have been decoded incorrectly. `None` means the whole table.
    Misread(Vec<Option<String>>),
}

fn start_position(place: &Offset) -> StartPosition {
    StartPosition {
        offset: place.clone(),
        by_gtids: false,
    }
}

impl Schemas {
    /// Verifies all captured tables against the server before streaming from `start`. With
    /// `snapshot.mode=recovery`, the server's definition replaces any that differs.
    pub(in crate::capture) async fn complete(
        &mut self,
        server: &mut Server,
        start: &StartPosition,
        events: &Events,
    ) -> Result<()> {
        let settings = self.settings.clone();
        let facts = self.facts.clone();
        let mut databases = Vec::new();
        for (name, sql) in server.databases(&facts).await? {
            if settings.tracks_database(&name)? && settings.filter.includes_namespace(&name)? {
                databases.push((name, sql));
            }
        }

        let tables = server.captured_tables(&settings, &facts).await?;
        if !(self.has_snapshot && settings.tracks_all_tables()) {
            self.lookups.complete_from = server.end(&facts).await?.place();
        }

        self.compare(
            server,
            start,
            databases,
            tables,
            settings.snapshot_mode() == "recovery",
            events,
        )
        .await
    }

    /// Fetches the definitions of those tables that are not `settled`.
    pub(in crate::capture) async fn ask(
        &mut self,
        mut tables: Vec<TableId>,
        place: &Offset,
        events: &Events,
    ) -> Result<()> {
        tables.retain(|table| !self.lookups.settled.contains(table));
        if tables.is_empty() {
            return Ok(());
        }
        let mut server = Server::connect(&self.settings).await?;
        self.compare(
            &mut server,
            &start_position(place),
            Vec::new(),
            tables,
            false,
            events,
        )
        .await?;
        server.close().await;
        Ok(())
    }

    /// Returns the foreign keys that reach captured tables, after fetching unknown definitions.
    pub(in crate::capture) async fn cascades(
        &mut self,
        place: &Offset,
        events: &Events,
    ) -> Result<Cascades> {
        let settings = self.settings.clone();
        let has_all_keys = self.facts.is_mariadb || self.facts.is_at_least(9);
        loop {
            let cascades = Cascades::new(
                &self.catalog,
                |table| settings.captures(table),
                |key| has_all_keys || !key.may_be_ignored,
            )?;
            let mut unknown: BTreeSet<_> = cascades
                .parents()
                .filter(|table| self.catalog.table(table).is_err())
                .cloned()
                .collect();

            for (table, known) in self.catalog.tables() {
                if known.is_err() && settings.captures(table)? {
                    unknown.insert(table.clone());
                }
            }

            if unknown
                .iter()
                .all(|table| self.lookups.settled.contains(table))
            {
                return Ok(cascades);
            }
            self.ask(unknown.into_iter().collect(), place, events)
                .await?;
        }
    }

    /// Called after an unparseable statement, which had blocked the lookups of all tables.
    pub(in crate::capture) fn skipped_statement(&mut self) {
        self.lookups.settled.clear();
    }

    pub(in crate::capture) fn record_table_id(&mut self, table: &TableId, number: u64) {
        if self.lookups.numbers.insert(table.clone(), number) != Some(number) {
            self.lookups.suspects.insert(table.clone());
        }
    }

    /// Rechecks the tables whose ids changed, if the budget allows. Returns whether it did.
    pub(in crate::capture) async fn recheck_suspect_tables(
        &mut self,
        place: &Offset,
        events: &Events,
    ) -> Result<bool> {
        // A check moves `paid_at` ahead by ten times its duration, which limits checks to a tenth
        // of the time.
        if self.lookups.suspects.is_empty()
            || self.lookups.paid_at > Instant::now() + RECHECK_BUDGET * 10
        {
            return Ok(false);
        }

        let began = Instant::now();
        let mut suspects = std::mem::take(&mut self.lookups.suspects);
        suspects.retain(|table| !self.lookups.settled.contains(table));
        if suspects.is_empty() {
            return Ok(true);
        }

        let mut server = match Server::connect(&self.settings).await {
            Ok(server) => server,
            // Do not fail: a server out of connections keeps streaming, but accepts no new reader.
            Err(error) => {
                self.settings.context.warn(&format!(
                    "the check of table definitions is postponed: {error}"
                ));
                self.lookups.suspects = suspects;
                self.lookups.paid_at = Instant::now() + RECHECK_BUDGET * 10 + RECHECK_BACKOFF;
                return Ok(false);
            }
        };

        self.compare(
            &mut server,
            &start_position(place),
            Vec::new(),
            suspects.into_iter().collect(),
            false,
            events,
        )
        .await?;

        server.close().await;
        self.lookups.paid_at = self.lookups.paid_at.max(began) + began.elapsed() * 10;
        Ok(true)
    }

    /// Determines whether a CREATE … IF NOT EXISTS was a no-op. If the object cannot have existed,
    /// applies and returns the statement, marked as effective. Otherwise uses the server's
    /// definition.
    pub(in crate::capture) async fn settle(
        &mut self,
        place: &Offset,
        sql: &Sql,
        statement: &Statement,
        events: &Events,
    ) -> Result<Option<Sql>> {
        // MySQL 8 assigns an XID to every statement that creates a database or an InnoDB table.
        let logs_xid_on_create = !self.facts.is_mariadb && self.facts.is_at_least(8);
        let may_have_created = match statement {
            Statement::CreateDatabase { name, .. }
                if !self.catalog.has_database(name) && self.settings.tracks_database(name)? =>
            {
                let mut server = Server::connect(&self.settings).await?;
                let databases = server
                    .databases(&self.facts)
                    .await?
                    .into_iter()
                    .filter(|(other, _)| other == name)
                    .collect();

                self.compare(
                    &mut server,
                    &start_position(place),
                    databases,
                    Vec::new(),
                    false,
                    events,
                )
                .await?;

                server.close().await;
                !self.catalog.has_database(name) && !logs_xid_on_create
            }
            Statement::CreateTable { table, body, .. }
                if !self.catalog.has_table(table) && self.settings.follows(table)? =>
            {
                self.ask(vec![table.clone()], place, events).await?;
                let may_have_other_engine = match body {
                    CreateTableBody::Changes(Ok(changes)) => changes.has_other_engine,
                    _ => true,
                };
                let has_other_default = self.facts.variable("default_storage_engine") != "InnoDB";
                !self.catalog.has_table(table)
                    && (!logs_xid_on_create || may_have_other_engine || has_other_default)
            }
            _ => false,
        };

        Ok(
            (may_have_created && place.place() >= self.lookups.complete_from).then(|| Sql {
                outcome: CreateOutcome::Made,
                ..sql.clone()
            }),
        )
    }

    /// Replaces unknown or incorrect catalog definitions at `start` with the server's.
    async fn compare(
        &mut self,
        server: &mut Server,
        start: &StartPosition,
        mut databases: Vec<(String, Sql)>,
        tables: Vec<TableId>,
        recovers: bool,
        events: &Events,
    ) -> Result<()> {
        let settings = self.settings.clone();
        let facts = self.facts.clone();
        databases.retain(|(name, sql)| {
            let mut present = Catalog::default();
            replay(&mut present, sql, &facts);
            !self
                .catalog
                .database_charset(name)
                .zip(present.database_charset(name))
                .is_some_and(|(one, other)| same_encoding(one, other))
        });

        let mut differing = Vec::new();
        for table in tables {
            let sql = server.definition(&table).await?;
            match sql.and_then(|sql| Some((parse_show_create(&table, &sql, &facts).ok()?, sql))) {
                Some((present, sql)) => differing.extend(
                    self.reason(&table, &present, recovers)
                        .map(|reason| (table, sql, reason)),
                ),
                None => drop(self.lookups.settled.insert(table)),
            }
        }

        if databases.is_empty() && differing.is_empty() {
            return Ok(());
        }

        let changed = DdlChanges::since(&settings, &facts, server, start).await?;
        let mut statements: Vec<_> = databases
            .into_iter()
            .filter(|(name, _)| !changed.databases.contains(name))
            .map(|(_, sql)| sql)
            .collect();

        for (table, sql, reason) in differing {
            match reason {
                _ if changed.has(&table) => {
                    self.lookups.settled.insert(table);
                    continue;
                }
                ReplaceReason::Unknown => {}
                ReplaceReason::OtherNames => {
                    return Err(ConnectError::failed(escape::line(&format!(
                        "the columns of {table} have other names than the schema history has at \
                         {}, and no binlog statement explains it. If the current names were valid \
                         at that position, start once with snapshot.mode=recovery",
                        start.offset
                    ))));
                }
                ReplaceReason::Misread(columns) => {
                    let problem = "the schema history did not have the server's definition, so \
                                   events may have wrong values";
                    let discrepancy = Discrepancy::new(
                        "wrong-definition",
                        &table,
                        problem,
                        events.read_again(&table),
                    );
                    columns.into_iter().for_each(|column| {
                        events.note(&Discrepancy {
                            column,
                            ..discrepancy.clone()
                        })
                    });
                }
            }

            tracing::info!(
                "took the definition of {} from the server",
                escape::line(&table.to_string())
            );
            statements.push(sql);
        }

        self.define(&start.offset, &statements).await
    }

    /// Returns why the server's `present` definition should replace the history's, if it should.
    fn reason(
        &self,
        table: &TableId,
        present: &TableDefinition,
        recovers: bool,
    ) -> Option<ReplaceReason> {
        let has_names = self.facts.variable("binlog_row_metadata") == "FULL";
        let known = match self.catalog.table(table) {
            Err(reason) if reason == NOOP_CREATE_REASON && !has_names => {
                return Some(ReplaceReason::Misread(vec![None]));
            }
            Err(_) => return Some(ReplaceReason::Unknown),
            Ok(known) if recovers => return (*known != *present).then_some(ReplaceReason::Unknown),
            // A different column count or type is detected when rows arrive.
            Ok(known) if has_names || known.columns.len() != present.columns.len() => return None,
            Ok(known) => known,
        };

        let pairs = || known.columns.iter().zip(&present.columns);
        if pairs().any(|(one, other)| !same_name(&one.name, &other.name)) {
            return Some(ReplaceReason::OtherNames);
        }

        let misread =
            pairs().filter(|(one, other)| decodes_differently(one, other, self.facts.is_mariadb));
        Some(
            misread
                .map(|(_, column)| Some(column.name.clone()))
                .collect::<Vec<_>>(),
        )
        .filter(|names| !names.is_empty())
        .map(ReplaceReason::Misread)
    }
}

/// Returns whether two column definitions decode the same binlog bytes differently.
fn decodes_differently(
    known: &ColumnDefinition,
    present: &ColumnDefinition,
    is_mariadb: bool,
) -> bool {
    // MariaDB reports JSON columns as text. MySQL's row metadata includes the charset.
    let other_charset = match (known.charset.as_deref(), present.charset.as_deref()) {
        (Some(one), Some(other)) => is_mariadb && !same_encoding(one, other),
        (one, other) => known.kind != Kind::Json && one != other,
    };
    let shows_labels =
        !present.may_have_lost_labels() && present.charset.as_deref() != Some("binary");
    other_charset
        || shows_labels && known.labels != present.labels
        || known.kind.integer_bits().is_some() && known.is_unsigned != present.is_unsigned
}
