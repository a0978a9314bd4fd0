//! Chooses the sort order for reading a table, and the columns that identify its rows.

use std::sync::Arc;

use ottla_connect_api::{ConnectError, Result};

use crate::table::Table;

/// A table's definition on the server. Column indexes match those of the [`Table`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definition {
    pub columns: Vec<SortColumn>,
    /// The primary key, or else a unique index.
    pub key: Vec<usize>,
    /// The replica identity: the columns logged for every changed row, if they are unique.
    pub identity: Vec<usize>,
    /// A version stamp that changes with each schema change that the stream does not report.
    pub stamp: String,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SortColumn {
    pub name: String,
    /// Everything that affects the column's sort order, such as its type and collation.
    pub sorting: String,
    pub is_required: bool,
    /// Whether the column has a single-column unique index.
    pub is_unique: bool,
}

pub(super) struct Plan {
    pub(super) definition: Definition,
    pub(super) table: Arc<Table>,
    /// The columns included in events. The user may not be permitted to read the others.
    pub(super) columns: Vec<usize>,
    /// The sort columns. If empty, the table is read in a single query.
    pub(super) order: Vec<usize>,
    /// Whether a unique index covers the sort columns.
    pub(super) is_unique: bool,
    pub(super) identity: Vec<usize>,
}

impl Plan {
    pub(super) fn new(
        definition: Definition,
        table: Table,
        surrogate_key: Option<&str>,
    ) -> Result<Plan> {
        let mut order = definition.key.clone();
        let mut is_unique = !definition.key.is_empty();
        if let Some(name) = surrogate_key {
            let columns = || definition.columns.iter();
            let place = columns()
                .position(|column| column.name == name)
                .or_else(|| columns().position(|column| column.name.eq_ignore_ascii_case(name)));
            let place = place.ok_or_else(|| {
                ConnectError::failed(format!(
                    "the surrogate-key {name} is not a column of {}",
                    table.id
                ))
            })?;

            // Break ties by key, or a chunk could end between two rows with the same value.
            order.retain(|&column| column != place && !definition.columns[place].is_unique);
            order.insert(0, place);
            is_unique |= definition.columns[place].is_unique;
        } else if order.is_empty() {
            order = table.key_columns.clone();
        }

        // Prefer the table's own key, because `message.key.columns` need not be unique.
        let fallback = if definition.key.is_empty() {
            &order
        } else {
            &table.key_columns
        };
        let is_in_events = |columns: &&Vec<usize>| {
            !columns.is_empty() && columns.iter().all(|&column| table.needs(column))
        };
        let identity = [&definition.identity, &table.key_columns, fallback]
            .into_iter()
            .find(is_in_events)
            .cloned()
            .unwrap_or_default();
        let columns = (0..table.columns.len())
            .filter(|&column| table.needs(column))
            .collect();

        Ok(Plan {
            definition,
            table: Arc::new(table),
            columns,
            order,
            is_unique,
            identity,
        })
    }

    /// Describes the sort order, to detect when a stored cursor is no longer valid.
    pub(super) fn order_text(&self) -> String {
        self.sort_columns()
            .map(|column| format!("{} {}", column.name, column.sorting))
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub(super) fn sort_columns(&self) -> impl Iterator<Item = &SortColumn> {
        self.order
            .iter()
            .map(|&column| &self.definition.columns[column])
    }
}
