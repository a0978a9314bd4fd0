//! Tracks cascading foreign keys that can change a captured table.
//!
//! InnoDB's cascades bypass the binlog, which does not even show whether a parent had children.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_connect_api::{Discrepancy, Result};
use ottla_connector_capture::{Events, TableId};

use super::binlog::{
    Decoded, Images, Operation, TableMap, checks_foreign_keys, operation, row_bytes,
};
use super::catalog::Catalog;
use super::definition::{FkAction, ForeignKey, has_name, same_name};

pub(super) struct CascadingKey {
    child: TableId,
    is_captured: bool,
    key: ForeignKey,
    child_key: Vec<String>,
    /// The indexes of the referenced columns in the parent's rows, if known.
    parent_indexes: Option<Vec<usize>>,
}

/// A delete of parent rows, or an update of the columns that a foreign key references.
#[derive(Clone)]
pub(super) struct Cascade {
    link: Arc<CascadingKey>,
    is_delete: bool,
}

impl PartialEq for Cascade {
    fn eq(&self, other: &Cascade) -> bool {
        Arc::ptr_eq(&self.link, &other.link) && self.is_delete == other.is_delete
    }
}

impl Cascade {
    fn reaction(&self) -> FkAction {
        if self.is_delete {
            self.link.key.on_delete
        } else {
            self.link.key.on_update
        }
    }
}

/// Per parent table, the foreign keys that cascade directly or transitively to a captured table.
#[derive(Default)]
pub(super) struct Cascades(HashMap<TableId, Vec<Arc<CascadingKey>>>);

impl Cascades {
    /// Collects the cascading keys of captured tables, and then those of their parents.
    /// `counts` selects the foreign keys that exist on the server.
    pub(super) fn new(
        catalog: &Catalog,
        captures: impl Fn(&TableId) -> Result<bool>,
        counts: impl Fn(&ForeignKey) -> bool,
    ) -> Result<Cascades> {
        let reacts = |key: &&ForeignKey| {
            counts(key) && (key.on_delete, key.on_update) != (FkAction::Nothing, FkAction::Nothing)
        };
        let mut captured = BTreeSet::new();
        for (id, known) in catalog.tables() {
            if known
                .as_ref()
                .is_ok_and(|table| table.foreign_keys.iter().any(|key| reacts(&key)))
                && captures(id)?
            {
                captured.insert(id.clone());
            }
        }

        let mut waiting = Vec::from_iter(captured.iter().cloned());
        let mut cascades = Cascades::default();
        while let Some(child) = waiting.pop() {
            let Ok(table) = catalog.table(&child) else {
                continue;
            };
            for key in table.foreign_keys.iter().filter(reacts) {
                if !cascades.has_parent(&key.parent) && !captured.contains(&key.parent) {
                    waiting.push(key.parent.clone());
                }

                let parent = catalog
                    .table(&key.parent)
                    .ok()
                    .filter(|_| !key.parent_columns.is_empty());
                let link = CascadingKey {
                    child: child.clone(),
                    is_captured: captured.contains(&child),
                    key: key.clone(),
                    child_key: table
                        .key()
                        .into_iter()
                        .map(|place| table.columns[place].name.clone())
                        .collect(),
                    parent_indexes: parent.and_then(|parent| {
                        key.parent_columns
                            .iter()
                            .map(|name| parent.column_index(name))
                            .collect()
                    }),
                };

                cascades
                    .0
                    .entry(key.parent.clone())
                    .or_default()
                    .push(Arc::new(link));
            }
        }

        Ok(cascades)
    }

    pub(super) fn parents(&self) -> impl Iterator<Item = &TableId> {
        self.0.keys()
    }

    pub(super) fn has_parent(&self, table: &TableId) -> bool {
        self.0.contains_key(table)
    }

    fn of(&self, parent: &TableId, is_delete: bool) -> impl Iterator<Item = Cascade> {
        let cascades = self
            .0
            .get(parent)
            .into_iter()
            .flatten()
            .map(move |link| Cascade {
                link: link.clone(),
                is_delete,
            });
        cascades.filter(|cascade| cascade.reaction() != FkAction::Nothing)
    }

    /// Returns the cascades that a rows event on `parent` may trigger.
    pub(super) fn triggered_by(
        &self,
        parent: &TableId,
        map: &TableMap,
        event_type: u8,
        event: &[u8],
    ) -> Vec<Cascade> {
        let is_delete = match operation(event_type) {
            Some(operation @ (Operation::Update | Operation::Delete))
                if checks_foreign_keys(event) =>
            {
                operation == Operation::Delete
            }
            _ => return Vec::new(),
        };

        let mut cascades: Vec<_> = self.of(parent, is_delete).collect();
        // An update cascades only if it changes a referenced column. If unsure, assume it does.
        if !is_delete
            && !cascades.is_empty()
            && let Ok(changed) = changed_columns(map, event_type, event)
        {
            cascades.retain(|Cascade { link, .. }| {
                let named = |name: &String| {
                    map.columns
                        .iter()
                        .position(|column| same_name(&column.name, name))
                };
                let by_name: Option<Vec<_>> = link.key.parent_columns.iter().map(named).collect();
                let places = by_name
                    .as_ref()
                    .filter(|places| !places.is_empty())
                    .or(link.parent_indexes.as_ref());
                places.is_none_or(|places| {
                    places
                        .iter()
                        .any(|place| changed.get(*place) != Some(&false))
                })
            });
        }

        cascades
    }

    /// Returns the unlogged changes that a cascade may transitively cause in captured tables.
    pub(super) fn discrepancies(
        &self,
        first: &Cascade,
        has_rows: impl Fn(&TableId) -> bool,
        events: &Events,
    ) -> Result<Vec<Discrepancy>> {
        let mut cascades = vec![first.clone()];
        let mut visited = 0;
        let mut found = Vec::new();
        while let Some(cascade) = cascades.get(visited).cloned() {
            visited += 1;
            let CascadingKey {
                child,
                is_captured,
                key,
                child_key,
                ..
            } = &*cascade.link;
            if !has_rows(child) {
                continue;
            }

            let deletes = cascade.is_delete && cascade.reaction() == FkAction::Cascade;
            for next in self.of(child, deletes) {
                let referred = &next.link.key.parent_columns;
                let is_reached = deletes
                    || referred.is_empty()
                    || referred.iter().any(|name| has_name(&key.columns, name));
                if is_reached && !cascades.contains(&next) {
                    cascades.push(next);
                }
            }

            if !is_captured {
                continue;
            }

            let problem = |what: &str| {
                format!(
                    "its foreign key to {} may have {what}, which the binlog does not show",
                    key.parent
                )
            };
            let suggested_fix = |repair: String| {
                format!("{repair}; to prevent it, let the application change such rows itself")
            };

            if deletes || key.columns.iter().any(|name| has_name(child_key, name)) {
                let what = if deletes {
                    "deleted rows"
                } else {
                    "changed the keys of rows"
                };
                found.push(Discrepancy::new(
                    "cascaded-rows",
                    child,
                    problem(what),
                    suggested_fix(events.refill_advice(child)),
                ));
                continue;
            }

            for name in &key.columns {
                if events.includes_column(child, name)? {
                    let discrepancy = Discrepancy::new(
                        "cascaded-values",
                        child,
                        problem("changed values"),
                        suggested_fix(events.read_again(child)),
                    );
                    found.push(discrepancy.in_column(name));
                }
            }
        }

        Ok(found)
    }
}

fn changed_columns(map: &TableMap, event_type: u8, event: &[u8]) -> Decoded<Vec<bool>> {
    let bytes = row_bytes(event_type, event, map)?;
    let mut images = Images::new(event_type, &bytes, map);
    let mut changed = vec![false; map.columns.len()];
    while !images.is_at_end() {
        let (old, new) = (images.read()?, images.read()?);
        changed
            .iter_mut()
            .zip(old.iter().zip(&new))
            .for_each(|(is_changed, (old, new))| *is_changed |= old != new);
    }
    Ok(changed)
}
