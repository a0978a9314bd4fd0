//! Detects DDL statements that add, remove or change captured rows without row events.
//!
//! The binlog has no row counts, so such DDL is reported unless the table is known to be empty.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use ottla_connect_api::{Discrepancy, Result};
use ottla_connector_capture::{Events, TableId};

use super::catalog::Catalog;
use super::config::Settings;
use super::ddl::{Changes, CreateTableBody, Parsed, PartitionMove, Statement};
use super::definition::{ColumnDefinition, Kind, TableDefinition, has_name, same_name};
use super::rewrites::keeps_values;
use super::values::{Converter, ValueModes};

/// Tracks which captured tables are empty or altered. After a restart it may over-report.
pub(super) struct UnloggedChanges {
    settings: Arc<Settings>,
    /// Whether the server gives TIMESTAMP columns an implicit NOT NULL and default.
    has_implicit_defaults: bool,
    /// The tables that have had no rows since their creation.
    empty: HashSet<TableId>,
    /// The tables that have emitted an event since their last ADD COLUMN.
    announced: HashSet<TableId>,
}

struct DiscrepancyCollector<'a> {
    unseen: &'a UnloggedChanges,
    /// The tables before the statement.
    catalog: &'a Catalog,
    events: &'a Events,
    found: Vec<Discrepancy>,
}

impl UnloggedChanges {
    pub(super) fn new(settings: &Arc<Settings>, has_implicit_defaults: bool) -> UnloggedChanges {
        UnloggedChanges {
            settings: settings.clone(),
            has_implicit_defaults,
            empty: HashSet::new(),
            announced: HashSet::new(),
        }
    }

    pub(super) fn may_have_rows(&self, table: &TableId) -> bool {
        !self.empty.contains(table)
    }

    pub(super) fn mark_has_rows(&mut self, table: &TableId) {
        self.empty.remove(table);
        self.announced.insert(table.clone());
    }

    pub(super) fn forget_empty_tables(&mut self) {
        self.empty.clear();
    }

    /// Returns a statement's unlogged row changes. `catalog` is the state before it.
    pub(super) fn statement(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        events: &Events,
    ) -> Result<Vec<Discrepancy>> {
        let mut findings = DiscrepancyCollector {
            unseen: self,
            catalog,
            events,
            found: Vec::new(),
        };
        findings.statement(statement)?;
        let found = findings.found;
        self.follow(statement, catalog)?;
        Ok(found)
    }

    fn follow(&mut self, statement: &Statement, catalog: &Catalog) -> Result<()> {
        match statement {
            Statement::CreateTable { .. } if statement.may_be_noop() => {}
            Statement::CreateTable {
                table,
                body: CreateTableBody::Changes(_) | CreateTableBody::Like(_),
                ..
            } if self.settings.captures(table)? => {
                self.empty.insert(table.clone());
            }
            Statement::AlterTable {
                table,
                changes: Ok(changes),
                new_name,
                ..
            } if changes.moves_rows.is_none() => {
                let is_added = |name: &str| {
                    catalog
                        .table(table)
                        .is_ok_and(|old| old.column_index(name).is_none())
                };
                if changes.columns.iter().any(|new| is_added(&new.column.name)) {
                    self.announced.remove(table);
                }
                if let Some(new_name) = new_name {
                    self.rename(table, new_name)?;
                }
            }
            Statement::RenameTables(pairs) => pairs
                .iter()
                .try_for_each(|(old, new)| self.rename(old, new))?,
            Statement::DropDatabase(name)
            | Statement::CreateDatabase {
                name,
                replaces: true,
                ..
            } => {
                self.empty.retain(|table| table.namespace != *name);
            }
            _ => {
                for table in statement.tables() {
                    self.empty.remove(table);
                    self.announced.remove(table);
                }
            }
        }

        Ok(())
    }

    fn rename(&mut self, old: &TableId, new: &TableId) -> Result<()> {
        let is_empty = self.empty.remove(old);
        self.empty.remove(new);
        self.announced.remove(new);
        if is_empty && self.settings.captures(new)? {
            self.empty.insert(new.clone());
        }
        Ok(())
    }
}

impl DiscrepancyCollector<'_> {
    fn captures(&self, table: &TableId) -> Result<bool> {
        Ok(self.unseen.settings.captures(table)?
            && !self
                .catalog
                .table(table)
                .is_ok_and(|known| known.is_sequence))
    }

    fn had_rows(&self, table: &TableId) -> bool {
        self.catalog.has_table(table) && self.unseen.may_have_rows(table)
    }

    fn statement(&mut self, statement: &Statement) -> Result<()> {
        match statement {
            Statement::CreateTable { .. } if statement.may_be_noop() => Ok(()),
            Statement::CreateTable {
                table,
                body,
                condition,
            } => self.replaced(
                table,
                condition.is_none() && self.had_rows(table),
                matches!(body, CreateTableBody::Query),
            ),
            Statement::DropTables(tables) => tables
                .iter()
                .try_for_each(|table| self.replaced(table, self.had_rows(table), false)),
            Statement::DropDatabase(name)
            | Statement::CreateDatabase {
                name,
                replaces: true,
                ..
            } => {
                let mut tables = self
                    .catalog
                    .tables()
                    .map(|(table, _)| table)
                    .filter(|table| table.namespace == *name);
                tables.try_for_each(|table| self.replaced(table, self.had_rows(table), false))
            }
            Statement::RenameTables(pairs) => {
                self.renamed(pairs.iter().map(|(old, new)| (old, new)))
            }
            Statement::AlterTable {
                table,
                is_conditional: true,
                new_name: None,
                ..
            } if !self.catalog.has_table(table) => Ok(()),
            Statement::AlterTable {
                table,
                changes,
                new_name,
                partner,
                ..
            } => {
                if let Some((kind, partner)) = partner {
                    let loses_rows =
                        *kind != PartitionMove::Made && self.unseen.may_have_rows(partner);
                    let gains_rows = *kind != PartitionMove::Absorbed;
                    self.replaced(partner, loses_rows, gains_rows)?;
                }

                match new_name {
                    Some(new_name) if new_name != table => {
                        self.renamed([(table, new_name)].into_iter())
                    }
                    _ if self.captures(table)? => self.check_alter(table, changes),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    /// Reports that a table lost all its rows, gained new rows, or both.
    fn replaced(&mut self, table: &TableId, loses_rows: bool, gains_rows: bool) -> Result<()> {
        let (kind, problem, suggested_fix) = match (loses_rows, gains_rows) {
            _ if !self.captures(table)? => return Ok(()),
            (false, false) => return Ok(()),
            (true, false) => {
                let suggested_fix = format!(
                    "drop the copy, or if the table is back, {}",
                    self.events.refill_advice(table)
                );
                (
                    "dropped-table",
                    "the table was dropped or renamed, and no event deletes its rows",
                    suggested_fix,
                )
            }
            (false, true) => (
                "unread-table",
                "the table came with rows that have no events",
                self.events.read_again(table),
            ),
            (true, true) => (
                "replaced-table",
                "another table's rows took the place of its own without events",
                self.events.refill_advice(table),
            ),
        };

        self.found
            .push(Discrepancy::new(kind, table, problem, suggested_fix));
        Ok(())
    }

    /// Considers only the net effect of the renames, because some names may be temporary.
    fn renamed<'t>(
        &mut self,
        pairs: impl Iterator<Item = (&'t TableId, &'t TableId)>,
    ) -> Result<()> {
        // Map each name to the original name of the table that ends up there, or to `None`.
        let mut origins = BTreeMap::new();
        for (old, new) in pairs {
            let origin = origins.insert(old, None).unwrap_or(Some(old));
            origins.insert(new, origin);
        }
        for (table, origin) in origins
            .into_iter()
            .filter(|(table, origin)| *origin != Some(*table))
        {
            let is_sequence = |origin| {
                self.catalog
                    .table(origin)
                    .is_ok_and(|known| known.is_sequence)
            };
            let gains_rows = origin
                .is_some_and(|origin| self.unseen.may_have_rows(origin) && !is_sequence(origin));
            self.replaced(table, self.had_rows(table), gains_rows)?;
        }
        Ok(())
    }

    fn check_alter(&mut self, table: &TableId, changes: &Parsed<Box<Changes>>) -> Result<()> {
        if let Some(clause) = changes.as_ref().ok().and_then(|changes| changes.moves_rows) {
            let problem = format!("{clause} may have removed or added rows without events");
            self.found.push(Discrepancy::new(
                "moved-rows",
                table,
                problem,
                self.events.refill_advice(table),
            ));
        }

        if !self.unseen.may_have_rows(table) {
            return Ok(());
        }

        let result = self
            .catalog
            .table(table)
            .and_then(|old| Ok((self.catalog.changed(table, &old, changes)?, old)));
        match (result, changes) {
            (Ok(((new, new_names), old)), Ok(changes)) => {
                self.columns(table, &old, &new, &new_names, changes)?
            }
            (_, Ok(changes))
                if changes.columns.is_empty()
                    && changes.renamed.is_empty()
                    && changes.converted.is_none() => {}
            _ => {
                let problem =
                    "an ALTER TABLE whose result is unknown may have changed rows without events";
                self.found.push(Discrepancy::new(
                    "unknown-alteration",
                    table,
                    problem,
                    self.events.refill_advice(table),
                ));
            }
        }

        Ok(())
    }

    /// Reports the columns whose values an ALTER TABLE may have changed, and a changed key.
    /// `new_names` has each old column's new name, or `None` if it was dropped.
    fn columns(
        &mut self,
        table: &TableId,
        old: &TableDefinition,
        new: &TableDefinition,
        new_names: &[Option<String>],
        changes: &Changes,
    ) -> Result<()> {
        let key = |table: &TableDefinition| {
            table
                .key()
                .into_iter()
                .map(|place| table.columns[place].name.clone())
                .collect::<Vec<_>>()
        };

        let new_key = key(new);
        let mut problems = Vec::new();
        for column in &new.columns {
            let origin = new_names
                .iter()
                .position(|name| name.as_ref() == Some(&column.name));
            let problem = match origin {
                Some(place) => {
                    self.changed_column(table, old, &old.columns[place], column, changes)
                }
                None => self.added_column(old, column),
            };
            problems.push(problem);
        }

        // A generated column may depend on any rewritten column.
        let is_rewritten = problems.contains(&Some(COLUMN_REWRITTEN));
        let mut changes_keys = key(old) != new_key;
        for (column, problem) in new.columns.iter().zip(problems) {
            let Some((kind, problem)) =
                problem.or((is_rewritten && column.is_generated).then_some(COLUMN_REWRITTEN))
            else {
                continue;
            };
            changes_keys |= new_key.contains(&column.name);
            if self.events.includes_column(table, &column.name)? {
                self.found.push(
                    Discrepancy::new(kind, table, problem, self.events.read_again(table))
                        .in_column(&column.name),
                );
            }
        }

        if changes_keys {
            let problem = "its key has changed, so later events may not find the rows that came \
                           under the old one";
            let suggested_fix = format!(
                "give the copy the same key, {}",
                self.events.refill_advice(table)
            );
            self.found.push(Discrepancy::new(
                "changed-key",
                table,
                problem,
                suggested_fix,
            ));
        }

        Ok(())
    }

    /// Returns how altering a column changes existing rows without events, if it does.
    fn changed_column(
        &self,
        table: &TableId,
        definition: &TableDefinition,
        old: &ColumnDefinition,
        new: &ColumnDefinition,
        changes: &Changes,
    ) -> Option<Problem> {
        let is_redefined = || {
            changes
                .columns
                .iter()
                .any(|change| change.old.is_some() && same_name(&change.column.name, &new.name))
        };
        // A sink backfills its rows with the default in the first event that has the column.
        let is_unannounced = has_name(&definition.added_columns, &old.name)
            && !self.unseen.announced.contains(table);
        let may_lose_nulls =
            old.is_optional && new.kind == Kind::Timestamp && self.unseen.has_implicit_defaults;
        if old.name != new.name {
            Some(COLUMN_RENAMED)
        } else if (new.is_generated || may_lose_nulls) && is_redefined()
            || !keeps_values(old, new, changes)
        {
            Some(COLUMN_REWRITTEN)
        } else {
            (is_unannounced && old.default != new.default).then_some(COLUMN_BACKFILLED)
        }
    }

    /// Returns a problem unless consumers can infer the values that existing rows get in a new
    /// column.
    fn added_column(&self, old: &TableDefinition, new: &ColumnDefinition) -> Option<Problem> {
        if old.column_index(&new.name).is_some() || has_name(&old.former_columns, &new.name) {
            return Some(COLUMN_NAME_REUSED);
        }
        let is_inferable = match new.default {
            _ if new.is_generated || new.is_auto_increment => false,
            None => {
                new.is_optional
                    && !(new.kind == Kind::Timestamp && self.unseen.has_implicit_defaults)
            }
            Some(_) => Converter::new(new.clone(), ValueModes::new(&self.unseen.settings.config))
                .has_usable_default(),
        };
        (!is_inferable).then_some(COLUMN_BACKFILLED)
    }
}

/// The kind of a column's discrepancy, and its text.
type Problem = (&'static str, &'static str);

const COLUMN_BACKFILLED: Problem = (
    "added-column",
    "the column was added, and no event has the values that the older rows got",
);
const COLUMN_NAME_REUSED: Problem = (
    "added-column",
    "the column was added under the name of an earlier one, whose values the copy still has",
);
const COLUMN_RENAMED: Problem = (
    "renamed-column",
    "the column was renamed, and the events of the older rows have its values under the old name",
);
const COLUMN_REWRITTEN: Problem = (
    "rewritten-column",
    "ALTER TABLE may have changed its values without events",
);

#[cfg(test)]
mod tests;
