//! Builds one SQLite SELECT, merging operators into it while its clauses allow.
//!
//! Invariant: no user text reaches SQLite. Columns are named by id, and non-integer constants
//! become function calls.

use crate::expression::ColumnId;
use crate::plan::{Columns, SortKey};

pub(super) fn name(ColumnId(id): ColumnId) -> String {
    format!("c{id}")
}

pub(super) fn names(ids: &[ColumnId]) -> String {
    ids.iter()
        .map(|id| name(*id))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns the clause with a space before it, or nothing for an empty list.
pub(super) fn clause(words: &str, list: &str) -> String {
    if list.is_empty() {
        String::new()
    } else {
        format!(" {words} {list}")
    }
}

pub(super) fn order_by(order: &[SortKey]) -> String {
    let key = |key: &SortKey| {
        format!(
            "{} {} NULLS {}",
            name(key.column),
            if key.is_descending { "DESC" } else { "ASC" },
            if key.nulls_first { "FIRST" } else { "LAST" }
        )
    };
    clause(
        "ORDER BY",
        &order.iter().map(key).collect::<Vec<_>>().join(", "),
    )
}

/// Joins conditions as a balanced tree, because SQLite limits the depth of an expression.
pub(super) fn join_with_and(conditions: &[String]) -> String {
    match conditions {
        [] => "1".to_owned(),
        [only] => only.clone(),
        _ => {
            let (first, last) = conditions.split_at(conditions.len() / 2);
            format!("({} AND {})", join_with_and(first), join_with_and(last))
        }
    }
}

#[derive(Clone)]
pub(super) struct TempTable {
    pub(super) name: String,
    pub(super) columns: Vec<ColumnId>,
    pub(super) rows: u64,
}

#[derive(Clone, Default)]
pub(super) struct SelectBlock {
    pub(super) from: String,
    pub(super) is_join: bool,
    /// The tables listed directly in the FROM clause.
    pub(super) tables: Vec<TempTable>,
    /// The columns available from the FROM clause.
    pub(super) columns: Vec<ColumnId>,
    pub(super) conditions: Vec<String>,
    pub(super) computed: Vec<(ColumnId, String)>,
    /// GROUP BY, or ORDER BY and LIMIT.
    pub(super) ending: String,
    /// Whether adding a clause would change the input to its aggregates, windows or LIMIT.
    pub(super) is_closed: bool,
    pub(super) has_limit: bool,
}

impl SelectBlock {
    pub(super) fn from_table(table: TempTable) -> SelectBlock {
        SelectBlock {
            from: table.name.clone(),
            columns: table.columns.clone(),
            tables: vec![table],
            ..SelectBlock::default()
        }
    }

    pub(super) fn from_query(query: &str, columns: Vec<ColumnId>) -> SelectBlock {
        SelectBlock {
            from: format!("({query})"),
            columns,
            ..SelectBlock::default()
        }
    }

    /// Returns whether the block has only FROM and WHERE clauses.
    pub(super) fn is_plain(&self) -> bool {
        !self.is_closed && self.computed.is_empty()
    }

    pub(super) fn is_table(&self) -> bool {
        self.is_plain() && self.conditions.is_empty() && !self.is_join && !self.tables.is_empty()
    }

    pub(super) fn columns_in(&self, needed: &Columns) -> Vec<ColumnId> {
        self.columns
            .iter()
            .copied()
            .chain(self.computed.iter().map(|(id, _)| *id))
            .filter(|id| needed.contains(id))
            .collect()
    }

    pub(super) fn select(&self, outputs: &[ColumnId]) -> String {
        let item = |id: &ColumnId| match self.computed.iter().find(|(own, _)| own == id) {
            Some((_, value)) => format!("{value} AS {}", name(*id)),
            None => name(*id),
        };
        let items = if outputs.is_empty() {
            "NULL".to_owned()
        } else {
            outputs.iter().map(item).collect::<Vec<_>>().join(", ")
        };
        let filter = if self.conditions.is_empty() {
            String::new()
        } else {
            clause("WHERE", &join_with_and(&self.conditions))
        };
        format!("SELECT {items} FROM {}{filter}{}", self.from, self.ending)
    }

    /// Wraps the block as a subquery in a new SELECT.
    pub(super) fn nested(self, needed: &Columns) -> SelectBlock {
        // The OFFSET stops SQLite from flattening the subquery and duplicating its expressions.
        let barrier = if self.has_limit || self.computed.is_empty() {
            ""
        } else {
            " LIMIT -1 OFFSET 0"
        };
        let columns = self.columns_in(needed);
        SelectBlock::from_query(&format!("{}{barrier}", self.select(&columns)), columns)
    }

    /// Nests the block if needed, so that it accepts another clause that uses these columns.
    pub(super) fn nest_if_needed(self, used: &Columns, needed: &Columns) -> SelectBlock {
        if self.is_closed || self.computed.iter().any(|(id, _)| used.contains(id)) {
            self.nested(needed)
        } else {
            self
        }
    }

    pub(super) fn plain(self, needed: &Columns) -> SelectBlock {
        if self.is_plain() {
            self
        } else {
            self.nested(needed)
        }
    }
}
