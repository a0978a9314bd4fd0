//! The definitions of all tables at one binlog position, and how DDL statements change them.
//!
//! Invariant: a definition is either correct or marked unknown. A statement that contradicts a
//! known definition, or that reveals an uncataloged table, marks that table unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_connector_capture::TableId;

use super::ddl::{
    Changes, CreateOutcome, CreateTableBody, NewColumn, Parsed, PartitionMove, Place, Statement,
};
use super::definition::{
    ColumnDefinition, ForeignKey, Kind, PRIMARY, TableDefinition, has_name, same_encoding,
    same_name,
};

const NOT_IN_HISTORY: &str = "the schema history does not have it";
/// Older releases wrongly took the table definition from a no-op CREATE TABLE IF NOT EXISTS.
pub(super) const NOOP_CREATE_REASON: &str =
    "the schema history has only a CREATE TABLE IF NOT EXISTS that found it there";

/// A definition, or why it is unknown.
pub(super) type MaybeDefinition = Parsed<Arc<TableDefinition>>;

#[derive(Default)]
pub(super) struct Catalog {
    server_charset: Option<String>,
    /// The default character set of each database.
    databases: BTreeMap<String, Option<String>>,
    tables: BTreeMap<TableId, MaybeDefinition>,
}

impl Catalog {
    pub(super) fn table(&self, id: &TableId) -> MaybeDefinition {
        self.tables
            .get(id)
            .cloned()
            .unwrap_or_else(|| Err(NOT_IN_HISTORY.to_owned()))
    }

    pub(super) fn has_table(&self, id: &TableId) -> bool {
        self.tables.contains_key(id)
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = (&TableId, &MaybeDefinition)> {
        self.tables.iter()
    }

    pub(super) fn has_database(&self, name: &str) -> bool {
        self.databases.contains_key(name)
    }

    pub(super) fn database_charset(&self, name: &str) -> Option<&str> {
        self.databases.get(name)?.as_deref()
    }

    /// `server_charset` is the session's `character_set_server`, if the binlog recorded it.
    pub(super) fn apply(&mut self, statement: &Statement, server_charset: Option<&str>) {
        let server_charset = server_charset
            .or(self.server_charset.as_deref())
            .map(str::to_owned);
        let or_server = |charset: &Option<String>| {
            charset
                .clone()
                .filter(|charset| charset != "default")
                .or(server_charset)
        };

        match statement {
            Statement::SetCharset(charset) => self.server_charset = Some(charset.clone()),
            Statement::CreateDatabase {
                name,
                condition: Some(CreateOutcome::Uncertain),
                ..
            } => self.mark_database_seen(name),
            Statement::CreateDatabase {
                name,
                condition: Some(CreateOutcome::Untold),
                ..
            } if self.has_database(name) => {}
            Statement::CreateDatabase {
                name,
                charset,
                replaces,
                ..
            } => {
                if *replaces {
                    self.tables.retain(|id, _| id.namespace != *name);
                }
                self.databases.insert(name.clone(), or_server(charset));
            }
            Statement::AlterDatabase {
                name,
                charset: charset @ Some(_),
            } => drop(self.databases.insert(name.clone(), or_server(charset))),
            Statement::AlterDatabase { name, .. } => self.mark_database_seen(name),
            Statement::DropDatabase(name) => {
                self.databases.remove(name);
                self.tables.retain(|id, _| id.namespace != *name);
            }
            Statement::CreateTable {
                table,
                body,
                condition,
            } => {
                let known = self.created(table, body, *condition);
                self.insert(table, known);
            }
            // MariaDB may log ALTER TABLE IF EXISTS of a table that is not there.
            Statement::AlterTable {
                table,
                new_name: None,
                partner: None,
                is_conditional: true,
                ..
            } if !self.has_table(table) => {}
            Statement::AlterTable {
                table,
                changes,
                new_name,
                partner,
                ..
            } => {
                let known = self
                    .table(table)
                    .and_then(|old| self.changed(table, &old, changes))
                    .map(|(new, _)| Arc::new(new));
                match partner {
                    Some((PartitionMove::Made, partner)) => self.insert(partner, known.clone()),
                    Some((PartitionMove::Absorbed, partner)) => drop(self.tables.remove(partner)),
                    Some((PartitionMove::Exchanged, partner)) => {
                        self.insert(partner, self.table(partner))
                    }
                    None => {}
                }

                self.insert(table, known);
                if let Ok(changes) = changes {
                    self.rename_parent_columns(table, changes);
                }

                if let Some(new_name) = new_name {
                    self.rename(table, new_name);
                }
            }
            Statement::RenameTables(pairs) => {
                pairs.iter().for_each(|(old, new)| self.rename(old, new))
            }
            Statement::DropTables(tables) => tables
                .iter()
                .for_each(|table| drop(self.tables.remove(table))),
            _ => {}
        }
    }

    fn mark_database_seen(&mut self, name: &str) {
        if !self.has_database(name) {
            self.databases.insert(name.to_owned(), None);
        }
    }

    fn insert(&mut self, id: &TableId, known: MaybeDefinition) {
        self.mark_database_seen(&id.namespace);
        self.tables.insert(id.clone(), known);
    }

    /// Returns a table's definition after a CREATE, which may have been a no-op.
    fn created(
        &self,
        id: &TableId,
        body: &CreateTableBody,
        condition: Option<CreateOutcome>,
    ) -> MaybeDefinition {
        match (condition, self.tables.get(id)) {
            (Some(CreateOutcome::Untold), Some(Err(reason))) if reason == NOT_IN_HISTORY => {
                return Err(NOOP_CREATE_REASON.to_owned());
            }
            (Some(CreateOutcome::Untold | CreateOutcome::Uncertain), Some(known)) => {
                return known.clone();
            }
            (Some(CreateOutcome::Uncertain), None) => {
                return Err("its CREATE TABLE IF NOT EXISTS may have found it there".to_owned());
            }
            (Some(CreateOutcome::Made), Some(Ok(_))) => {
                return Err("a statement makes it, and none has dropped it".to_owned());
            }
            _ => {}
        }

        let empty = TableDefinition {
            charset: self.database_charset(&id.namespace).map(str::to_owned),
            ..TableDefinition::default()
        };
        Ok(Arc::new(match body {
            CreateTableBody::Changes(changes) => self.changed(id, &empty, changes)?.0,
            CreateTableBody::Like(original) => {
                let (foreign_keys, added_columns, former_columns) = Default::default();
                TableDefinition {
                    foreign_keys,
                    added_columns,
                    former_columns,
                    ..Arc::unwrap_or_clone(self.table(original)?)
                }
            }
            CreateTableBody::Query => return Err("its columns come from a query".to_owned()),
            CreateTableBody::Sequence => TableDefinition {
                is_sequence: true,
                ..TableDefinition::default()
            },
        }))
    }

    fn rename(&mut self, old: &TableId, new: &TableId) {
        let mut known = self.table(old);
        self.tables.remove(old);
        // Server-generated foreign key names are renamed with the table.
        for key in known
            .iter_mut()
            .flat_map(|table| &mut Arc::make_mut(table).foreign_keys)
        {
            if let Some(number) = key.name.strip_prefix(&key_prefix(old)) {
                key.name = key_prefix(new) + number;
            }
        }
        self.insert(new, known);
        self.foreign_keys_to(old)
            .for_each(|key| key.parent = new.clone());
    }

    /// Applies the column renames of `parent` to the foreign keys that refer to it.
    fn rename_parent_columns(&mut self, parent: &TableId, changes: &Changes) {
        let replaced = changes
            .columns
            .iter()
            .filter_map(|new| Some((new.old.as_ref()?, &new.column.name)));
        let renamed = changes.renamed.iter().map(|(old, new)| (old, new));
        let pairs: Vec<_> = replaced
            .chain(renamed)
            .filter(|(old, new)| old != new)
            .collect();
        if pairs.is_empty() {
            return;
        }

        for name in self
            .foreign_keys_to(parent)
            .flat_map(|key| &mut key.parent_columns)
        {
            if let Some((_, new)) = pairs.iter().find(|(old, _)| same_name(old, name)) {
                name.clone_from(new);
            }
        }
    }

    fn foreign_keys_to<'a>(
        &'a mut self,
        parent: &'a TableId,
    ) -> impl Iterator<Item = &'a mut ForeignKey> {
        let children = self
            .tables
            .values_mut()
            .flatten()
            .filter(|table| table.foreign_keys.iter().any(|key| key.parent == *parent));
        children
            .flat_map(|table| &mut Arc::make_mut(table).foreign_keys)
            .filter(|key| key.parent == *parent)
    }

    /// Returns the altered definition, and the new name of each old column that remains.
    pub(super) fn changed(
        &self,
        id: &TableId,
        old: &TableDefinition,
        changes: &Parsed<Box<Changes>>,
    ) -> Parsed<(TableDefinition, Vec<Option<String>>)> {
        let changes = changes
            .as_ref()
            .map_err(|reason| format!("a statement about it is not understood: {reason}"))?;
        let resolved = |charset: &Option<String>| match charset.as_deref() {
            Some("default") => self.database_charset(&id.namespace).map(str::to_owned),
            _ => charset.clone(),
        };
        let charset = [&changes.charset, &changes.converted]
            .into_iter()
            .find(|charset| charset.is_some())
            .map_or(old.charset.clone(), resolved);
        let is_versioned = changes.is_versioned.unwrap_or(old.is_versioned);
        let mut table = TableDefinition {
            charset,
            is_versioned,
            is_sequence: old.is_sequence,
            ..TableDefinition::default()
        };
        let new_names = change_columns(old, changes, &mut table)?;

        // MySQL keeps its generated invisible primary key first, regardless of FIRST. A definition
        // cannot distinguish it from a user's column of the same name.
        let row_id = |table: &TableDefinition| table.column_index("my_row_id");
        if row_id(old) == Some(0) && row_id(&table) > Some(0) {
            return Err(
                "a statement puts a column before my_row_id, which the server may keep first"
                    .to_owned(),
            );
        }

        for column in table
            .columns
            .iter_mut()
            .filter(|column| column.kind.has_charset())
        {
            let charset = match &changes.converted {
                Some(_) if column.charset.as_deref() != Some("binary") => {
                    resolved(&changes.converted)
                }
                _ => column.charset.clone().or_else(|| table.charset.clone()),
            };
            let charset = charset.ok_or("the character set of its database is unknown")?;

            // The server does not convert ENUM and SET labels, so their bytes decode differently.
            let is_recoded = |old: &String| !same_encoding(old, &charset);
            if column.charset.as_ref().is_some_and(is_recoded)
                && !column.labels.iter().all(|label| label.is_ascii())
            {
                return Err(format!(
                    "a statement converts the values of {} to another character set",
                    column.name
                ));
            }
            column.set_charset(&charset);
        }

        if changes.converted.is_some() {
            // MariaDB's JSON is text, and is converted too. MySQL's is binary.
            for column in table
                .columns
                .iter_mut()
                .filter(|column| column.kind == Kind::Json)
            {
                column.charset = resolved(&changes.converted);
            }
        }

        change_indexes(old, changes, &new_names, &mut table)?;
        change_foreign_keys(id, old, changes, &new_names, &mut table);
        remember_columns(old, &mut table);
        Ok((table, new_names))
    }
}

/// Tracks added and removed columns, where older rows may differ from their downstream copies.
fn remember_columns(old: &TableDefinition, table: &mut TableDefinition) {
    if old.columns.is_empty() {
        return;
    }

    let is_added = |column: &&ColumnDefinition| {
        old.column_index(&column.name).is_none_or(|place| {
            has_name(&old.added_columns, &column.name)
                && old.columns[place].default == column.default
        })
    };
    table.added_columns = table
        .columns
        .iter()
        .filter(is_added)
        .map(|column| column.name.clone())
        .collect();

    let names = old
        .former_columns
        .iter()
        .chain(old.columns.iter().map(|column| &column.name));
    table.former_columns = names
        .filter(|name| table.column_index(name).is_none())
        .cloned()
        .collect();
}

/// Returns the prefix of server-generated foreign key names.
fn key_prefix(table: &TableId) -> String {
    format!("{}_ibfk_", table.name)
}

/// Adds to `table` the foreign keys of `old` that survive `changes`, and the new ones. `new_names`
/// has the new name of each old column, or `None` if it was dropped.
fn change_foreign_keys(
    id: &TableId,
    old: &TableDefinition,
    changes: &Changes,
    new_names: &[Option<String>],
    table: &mut TableDefinition,
) {
    for key in old
        .foreign_keys
        .iter()
        .filter(|key| !has_name(&changes.dropped_foreign_keys, &key.name))
    {
        let columns = key
            .columns
            .iter()
            .map(|name| new_names[old.column_index(name)?].clone())
            .collect::<Option<_>>();
        table.foreign_keys.extend(columns.map(|columns| ForeignKey {
            columns,
            ..key.clone()
        }));
    }

    // Unnamed keys are numbered after the highest generated name.
    let prefix = key_prefix(id);
    let mut number = old
        .foreign_keys
        .iter()
        .filter_map(|key| key.name.strip_prefix(&prefix)?.parse::<u32>().ok())
        .max()
        .map_or(0, u64::from);

    for mut key in changes.foreign_keys.iter().cloned() {
        if key.name.is_empty() && !key.may_be_ignored {
            number += 1;
            key.name = format!("{prefix}{number}");
        }
        table.foreign_keys.push(key);
    }
}

/// Applies column changes, and returns each remaining column's new name. As on the server, clauses
/// other than AFTER refer to the old names, so two columns can swap names.
fn change_columns(
    old: &TableDefinition,
    changes: &Changes,
    table: &mut TableDefinition,
) -> Parsed<Vec<Option<String>>> {
    let missing =
        |name: &str| format!("a statement names the column {name}, which the schema history lacks");
    if let Some((name, _)) = changes
        .dropped
        .iter()
        .find(|(name, is_conditional)| !is_conditional && old.column_index(name).is_none())
    {
        return Err(missing(name));
    }

    let replaces =
        |new: &NewColumn, name: &str| new.old.as_ref().is_some_and(|old| same_name(old, name));
    let mut new_names = Vec::new();
    for column in &old.columns {
        let is_dropped = changes
            .dropped
            .iter()
            .any(|(name, _)| same_name(name, &column.name));
        let kept = (!is_dropped).then(|| {
            match changes
                .columns
                .iter()
                .find(|new| replaces(new, &column.name))
            {
                Some(new) => new.column.clone(),
                None => {
                    let renamed = changes
                        .renamed
                        .iter()
                        .find(|(name, _)| same_name(name, &column.name));
                    ColumnDefinition {
                        name: renamed.map_or(&column.name, |(_, name)| name).clone(),
                        ..column.clone()
                    }
                }
            }
        });
        new_names.push(kept.as_ref().map(|column| column.name.clone()));
        table.columns.extend(kept);
    }

    for new in &changes.columns {
        let name = &new.column.name;
        let place = match &new.old {
            None if new.is_conditional
                && (old.column_index(name).is_some() || table.column_index(name).is_some()) =>
            {
                continue;
            }
            None if table.column_index(name).is_some() => {
                return Err(format!(
                    "a statement adds the column {name}, which is there already"
                ));
            }
            None => table.columns.len(),
            Some(former) if new.is_conditional && old.column_index(former).is_none() => continue,
            // MariaDB can change a column added by the same statement, and then re-adds it.
            Some(former) => {
                let is_first = changes
                    .columns
                    .iter()
                    .find(|change| replaces(change, former))
                    .is_some_and(|first| std::ptr::eq(first, new));
                let is_old = is_first
                    && old
                        .column_index(former)
                        .is_some_and(|place| new_names[place].is_some());
                let place = table
                    .column_index(name)
                    .filter(|_| is_old || same_name(former, name))
                    .ok_or_else(|| missing(former))?;
                table.columns.remove(place);
                if is_old { place } else { table.columns.len() }
            }
        };

        let place = match &new.place {
            Place::Unchanged => place,
            Place::First => 0,
            Place::After(other) => table.column_index(other).ok_or_else(|| missing(other))? + 1,
        };
        table.columns.insert(
            place,
            ColumnDefinition {
                default_zone: changes.zone,
                ..new.column.clone()
            },
        );
    }

    for (name, default) in &changes.defaults {
        if let Some(place) = table.column_index(name) {
            table.columns[place].default = default.clone();
            table.columns[place].default_zone = changes.zone;
        }
    }

    Ok(new_names)
}

/// Fills `table` with the old indexes that remain, under their new names, and the added ones.
fn change_indexes(
    old: &TableDefinition,
    changes: &Changes,
    new_names: &[Option<String>],
    table: &mut TableDefinition,
) -> Parsed<()> {
    for index in old.indexes.iter().filter(|index| {
        !changes
            .dropped_indexes
            .iter()
            .any(|name| same_name(name, &index.name))
    }) {
        let mut index = index.clone();
        if let Some((_, name)) = changes
            .renamed_indexes
            .iter()
            .find(|(name, _)| same_name(name, &index.name))
        {
            index.name = name.clone();
        }

        // An index survives dropping and re-adding its column, but not renaming another column to
        // it.
        let is_added = |name: &String| {
            table.column_index(name).is_some()
                && !new_names.iter().flatten().any(|kept| same_name(kept, name))
        };
        let new_name = |name: &String| {
            new_names[old.column_index(name)?]
                .clone()
                .or_else(|| is_added(name).then(|| name.clone()))
        };
        index.columns = index.columns.iter().filter_map(new_name).collect();
        if !index.columns.is_empty() {
            table.indexes.push(index);
        }
    }

    for mut index in changes.indexes.iter().cloned() {
        // The server silently drops a foreign key's index once another index can replace it.
        if index.is_unique && !changes.has_conditional_index {
            table
                .indexes
                .retain(|other| other.is_unique || !same_name(&other.name, &index.name));
        }

        let is_taken = |name: &str| {
            table
                .indexes
                .iter()
                .any(|index| same_name(&index.name, name))
        };

        if index.is_unique
            && index
                .columns
                .iter()
                .any(|column| table.column_index(column).is_none())
        {
            return Err("an index has a column that the schema history lacks".to_owned());
        }

        // An unnamed index is named after its first column, with a number if that is taken.
        if index.name.is_empty() {
            let numbered = (2..100).map(|number| format!("{}_{number}", index.columns[0]));
            let plain = Some(index.columns[0].clone()).filter(|name| !same_name(name, PRIMARY));
            index.name = plain
                .into_iter()
                .chain(numbered)
                .find(|name| !is_taken(name))
                .unwrap_or_default();
        }

        if !is_taken(&index.name) {
            table.indexes.insert(
                if index.name == PRIMARY {
                    0
                } else {
                    table.indexes.len()
                },
                index,
            );
        }
    }

    // The columns of a primary key are implicitly NOT NULL.
    if table
        .indexes
        .first()
        .is_some_and(|index| index.name == PRIMARY)
    {
        table
            .key()
            .into_iter()
            .for_each(|place| table.columns[place].is_optional = false);
    }

    Ok(())
}

#[cfg(test)]
mod tests;
