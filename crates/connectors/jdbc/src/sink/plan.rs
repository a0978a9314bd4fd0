//! Collects the changes of one transaction, prepares their tables, and commits them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::{ConnectError, Context, ErrorKind, Result};

use super::change::Change;
use super::config::{Operation, Settings};
use super::documents::DocumentColumns;
use super::fit::ValueConverter;
use super::loss::Losses;
use super::replica::{Replica, switch_sql};
use super::run::ChangeRun;
use super::structure::SchemaEvolver;
use crate::database::Connection;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Table, find_column};

/// What a task remembers about its tables between transactions.
#[derive(Default)]
pub(super) struct TableHistory {
    documents: DocumentColumns,
    pub(super) replica: Replica,
    /// The tables whose collation has merged the keys of plain records, as the ledger says.
    pub(super) merging_keys: BTreeSet<TableId>,
}

type Tables = BTreeMap<TableId, Option<Table>>;

pub(super) struct TransactionPlan<'a> {
    settings: &'a Settings,
    context: &'a Context,
    fitter: &'a ValueConverter<'a>,
    history: &'a mut TableHistory,
    tables: Tables,
    runs: Vec<ChangeRun<'a>>,
    pub(super) losses: Losses<'a>,
}

impl<'a> TransactionPlan<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        context: &'a Context,
        fitter: &'a ValueConverter<'a>,
        history: &'a mut TableHistory,
    ) -> Self {
        TransactionPlan {
            settings,
            context,
            fitter,
            history,
            tables: Tables::new(),
            runs: Vec::new(),
            losses: Losses::new(settings),
        }
    }

    /// Adds a change to the last run if it fits. Otherwise prepares its table and starts a run.
    pub(super) async fn add(
        &mut self,
        connection: &mut Connection,
        topic: &str,
        id: &TableId,
        mut change: Change<'a>,
    ) -> Result<()> {
        let TransactionPlan {
            settings,
            context,
            fitter,
            ..
        } = *self;

        if change.is_whole {
            // A null does not show its field's type, so the column waits for a value.
            let table = describe(&mut self.tables, connection, id).await?;
            let columns = table
                .as_ref()
                .map_or(&[][..], |table| table.columns.as_slice());
            change.entries.retain(|entry| {
                !entry.value.is_null() || find_column(columns, entry.name).is_some()
            });
        }

        let change = &change;
        let is_whole = change.is_whole;
        if let Some(run) = self.runs.last_mut().filter(|run| run.takes(id, change))
            && run.push(change, fitter, &mut self.losses).is_ok()
        {
            return Ok(());
        }

        let table = describe(&mut self.tables, connection, id).await?;
        let prepared = SchemaEvolver {
            connection,
            id,
            settings,
            fitter,
            is_whole,
        }
        .prepare(table, change)
        .await;

        if let Err(error) = prepared {
            let has_dots = table.is_none()
                && error.kind() == ErrorKind::Failed
                && topic.contains('.')
                && id.to_string().contains(topic);
            return Err(if has_dots {
                ConnectError::failed(format!("{error}.{}", settings.naming.advice_for_dots()))
            } else {
                error
            });
        }

        // A delete or truncate of a missing table has nothing to do.
        let Some(table) = table else { return Ok(()) };
        let TableHistory {
            documents,
            replica,
            merging_keys,
        } = &mut *self.history;
        if is_whole {
            documents.see(id, table, change);
        }

        let is_delete = matches!(change.operation, Operation::Delete | Operation::Truncate);
        let rules = replica
            .decide(
                connection,
                (id, &*table),
                (change, is_delete),
                settings,
                context,
            )
            .await?;

        let keeps_keys_apart = change.is_from_cdc
            || change.operation != Operation::Delete && !merging_keys.contains(id);

        // This ends, because `widen` fails unless the column has changed.
        loop {
            let mut run = ChangeRun::new(topic, id, table, change, keeps_keys_apart, settings)?;
            run.rules = rules;
            let Err((at, misfit)) = run.push(change, fitter, &mut self.losses) else {
                self.runs.push(run);
                return Ok(());
            };

            SchemaEvolver {
                connection,
                id,
                settings,
                fitter,
                is_whole,
            }
            .widen(table, change, at, misfit)
            .await?;
        }
    }

    /// Returns whether deleting CDC rows from the table would change another table.
    pub(super) async fn cascades(
        &mut self,
        connection: &mut Connection,
        id: &TableId,
        change: &Change<'_>,
    ) -> Result<bool> {
        let Some(table) = describe(&mut self.tables, connection, id).await? else {
            return Ok(false);
        };
        let decided = self
            .history
            .replica
            .decide(
                connection,
                (id, &*table),
                (change, true),
                self.settings,
                self.context,
            )
            .await;
        decided.map_err(|error| add_table_context(id, error))?;

        Ok(table.may_have_rules
            && self
                .history
                .replica
                .cascades(connection, id, self.settings.dialect)
                .await?)
    }

    /// Returns whether deleting the change's row and inserting it again loses nothing.
    pub(super) async fn can_replace(
        &mut self,
        connection: &mut Connection,
        id: &TableId,
        change: &Change<'_>,
    ) -> Result<bool> {
        let Some(table) = describe(&mut self.tables, connection, id).await? else {
            return Ok(false);
        };
        let is_complete = change.has_all_columns(table, self.settings);
        Ok(is_complete && !self.cascades(connection, id, change).await?)
    }

    pub(super) async fn commit(mut self, connection: &mut Connection) -> Result<()> {
        let dialect = self.settings.dialect;
        let mut are_rules_off = false;
        let mut written = Ok(());
        for run in &mut self.runs {
            run.check_cleared(connection, &self.history.documents)
                .await?;
        }

        // SQLite waits for other writers only if the write lock is taken at `BEGIN`.
        connection
            .command(if dialect == Dialect::Sqlite {
                "BEGIN IMMEDIATE"
            } else {
                "BEGIN"
            })
            .await?;
        for run in &mut self.runs {
            if are_rules_off != run.rules.are_off {
                are_rules_off = run.rules.are_off;
                connection
                    .command(switch_sql(dialect, are_rules_off))
                    .await?;
            }
            written = run
                .write(connection, &mut self.losses)
                .await
                .map_err(|error| add_table_context(run.table(), error));
            if written.is_err() {
                break;
            }
        }

        // MySQL's setting outlives the transaction, so restore it. After a retriable error the
        // caller drops the connection.
        if are_rules_off
            && dialect == Dialect::Mysql
            && written
                .as_ref()
                .err()
                .is_none_or(|error| error.kind() != ErrorKind::Retriable)
        {
            connection.command(switch_sql(dialect, false)).await?;
        }
        written?;
        connection.command("COMMIT").await?;
        self.losses.record(self.context);
        Ok(())
    }
}

async fn describe<'t>(
    tables: &'t mut Tables,
    connection: &mut Connection,
    id: &TableId,
) -> Result<&'t mut Option<Table>> {
    Ok(match tables.entry(id.clone()) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(place) => place.insert(connection.describe(id).await?),
    })
}

pub(super) fn add_table_context(id: &TableId, error: ConnectError) -> ConnectError {
    error.context(format_args!("cannot write to {id}"))
}
