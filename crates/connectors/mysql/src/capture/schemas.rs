//! Keeps the catalog in sync with the binlog position, using the history and the server.

mod lookup;

use std::sync::Arc;

use ottla_connect_api::{ConnectError, Discrepancy, Result};
use ottla_connector_capture::{Events, TableId};

use self::lookup::LookupState;
use super::catalog::Catalog;
use super::config::Settings;
use super::ddl::{CreateTableBody, Sql, Statement, parse};
use super::history::{Entry, Replay, ReplayAction};
use super::lists::TableLists;
use super::offset::Offset;
use super::server::{Server, ServerInfo};
use super::store::Store;

pub(super) struct Schemas {
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
    store: Store,
    pub(super) catalog: Catalog,
    /// Whether the history begins with a snapshot.
    has_snapshot: bool,
    /// The table filters in effect at the stored offset, if the history recorded them.
    lists: Option<TableLists>,
    lookups: LookupState,
}

/// Applies a statement from SHOW CREATE or from the schema history.
pub(super) fn replay(catalog: &mut Catalog, sql: &Sql, facts: &ServerInfo) {
    if let Ok(statement) = parse(sql, facts.folds, facts.is_mariadb) {
        catalog.apply(&statement, sql.charset.as_deref());
    }
}

pub(super) fn parse_show_create(
    table: &TableId,
    sql: &Sql,
    facts: &ServerInfo,
) -> super::catalog::MaybeDefinition {
    let mut catalog = Catalog::default();
    replay(&mut catalog, sql, facts);
    catalog.table(table)
}

impl Schemas {
    /// Loads the table definitions as of `offset`, or none without an offset.
    pub(super) async fn open(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
        offset: Option<&Offset>,
    ) -> Result<Schemas> {
        let store = Store::open(settings).await?;
        let mut catalog = Catalog::default();
        let mut replay_state = offset.map(Replay::new);
        let mut problem = None;
        let mut has_snapshot = false;
        let mut lists = None;

        let mut take = |bytes: &[u8]| match (
            Entry::parse(bytes, settings.config.string("topic.prefix")),
            &mut replay_state,
        ) {
            // New table filters count only once a later offset, and so the ledger, is stored.
            (
                Ok(Some(Entry {
                    lists: Some(stored),
                    place,
                    ..
                })),
                _,
            ) => {
                if offset.is_some_and(|offset| place.is_before(offset, lists.is_none())) {
                    lists = Some(stored);
                }
            }
            (Ok(Some(entry)), Some(replay_state)) => match replay_state.classify(&entry) {
                ReplayAction::Skip => {}
                ReplayAction::Apply => replay(&mut catalog, &entry.sql, facts),
                ReplayAction::Restart => {
                    catalog = Catalog::default();
                    has_snapshot = true;
                    lists = None;
                    replay(&mut catalog, &entry.sql, facts);
                }
            },
            (Ok(_), _) => {}
            (Err(reason), _) => problem = Some(reason),
        };
        store.read(&mut take).await?;

        if let Some(reason) = problem {
            return Err(ConnectError::config(format!(
                "{store} has an entry that is not of a schema history, as {reason}: choose another"
            )));
        }

        Ok(Schemas {
            settings: settings.clone(),
            facts: facts.clone(),
            store,
            catalog,
            has_snapshot,
            lists,
            lookups: LookupState::new(),
        })
    }

    async fn store(&self, entries: impl Iterator<Item = Entry> + Send) -> Result<()> {
        let entries = entries
            .map(|entry| entry.to_json(self.settings.config.string("topic.prefix")))
            .collect();
        self.store.append(entries).await
    }

    /// Stores and applies table definitions that are valid at `place`.
    pub(super) async fn define(&mut self, place: &Offset, statements: &[Sql]) -> Result<()> {
        self.store(
            statements
                .iter()
                .map(|sql| Entry::new(place, true, sql.clone())),
        )
        .await?;
        statements
            .iter()
            .for_each(|sql| replay(&mut self.catalog, sql, &self.facts));
        Ok(())
    }

    /// Stores the configured table filters, which apply from `place` onwards.
    pub(super) async fn store_table_lists(&mut self, place: &Offset) -> Result<()> {
        let lists = TableLists::from_config(&self.settings.config);
        self.store([Entry::from_table_lists(place, lists.clone())].into_iter())
            .await?;
        self.lists = Some(lists);
        Ok(())
    }

    /// Reports the tables added to the lists since `place`, which no snapshot has read.
    pub(super) async fn report_added_tables(
        &mut self,
        server: &mut Server,
        place: &Offset,
        events: &Events,
    ) -> Result<()> {
        match &self.lists {
            Some(old) if *old == TableLists::from_config(&self.settings.config) => return Ok(()),
            Some(old) if self.settings.snapshot_mode() != "no_data" && !place.is_in_snapshot => {
                for table in
                    old.excluded_tables(server.captured_tables(&self.settings, &self.facts).await?)?
                {
                    let problem =
                        "the table was added to the lists, and its older rows have no events";
                    events.note(&Discrepancy::new(
                        "unread-table",
                        &table,
                        problem,
                        events.read_again(&table),
                    ));
                }
            }
            _ => {}
        }
        self.store_table_lists(place).await
    }

    /// Stores and applies a binlog statement, unless it affects nothing that is tracked.
    pub(super) async fn change(
        &mut self,
        place: &Offset,
        sql: &Sql,
        statement: &Statement,
    ) -> Result<()> {
        let mut tables = statement.tables();
        if let Statement::CreateTable {
            body: CreateTableBody::Like(original),
            ..
        } = statement
        {
            tables.push(original);
        }

        let mut is_tracked = statement
            .database()
            .map_or(Ok(false), |name| self.settings.tracks_database(name))?;
        for table in tables {
            self.lookups.forget(table);
            is_tracked |= self.catalog.has_table(table) || self.settings.follows(table)?;
        }

        // Dropping a database also drops tracked tables that were moved into it.
        if is_tracked || matches!(statement, Statement::DropDatabase(_)) {
            self.store([Entry::new(place, false, sql.clone())].into_iter())
                .await?;
            self.catalog.apply(statement, sql.charset.as_deref());
        }

        Ok(())
    }
}
