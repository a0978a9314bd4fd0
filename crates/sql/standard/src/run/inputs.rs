//! Materializes SQLite's input tables, and intermediate results that it would recompute.

use anyhow::bail;
use ottla_sql_language::ast::ComparisonOperator;

use super::blocks::{SelectBlock, TempTable, names};
use super::reading::{Reader, Store};
use super::statements::SqliteGenerator;
use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Grouping, Op, Plan, Read, SortKey};

/// A recursive CTE that exceeds this many rows is treated as infinite.
const MAX_RECURSION_ROWS: u64 = 10_000_000;
/// Larger join inputs are left to SQLite's automatic indexing.
const MAX_INDEXED_ROWS: u64 = 200_000;

impl SqliteGenerator<'_> {
    fn create(&mut self, columns: &[ColumnId]) -> anyhow::Result<String> {
        let table = self.new_name();
        let columns = if columns.is_empty() { format!("{table}_") } else { names(columns) };
        self.database.execute(&format!("CREATE TABLE {table} ({columns})")).map(|()| table)
    }

    pub(super) fn table<T>(
        &mut self,
        columns: Vec<ColumnId>,
        fill: impl FnOnce(&mut Reader<'_>, Store<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<(T, TempTable)> {
        let name = self.create(&columns)?;
        let (filled, rows) = self.database.fill(&name, columns.len(), |store| fill(&mut self.reader, store))?;
        Ok((filled, TempTable { name, columns, rows }))
    }

    pub(super) fn read(&mut self, read: &Read, first: Option<(&[SortKey], usize)>) -> anyhow::Result<TempTable> {
        let fill = |reader: &mut Reader<'_>, store: Store<'_>| match first {
            Some(first) => reader.store_top_n(read, first, store),
            None => reader.store_all(read, store),
        };
        self.table(read.outputs.clone(), fill).map(|((), table)| table)
    }

    /// Tries in-memory aggregation. Returns `None` to fall back to SQLite.
    pub(super) fn grouped_in_memory(&mut self, grouping: &Grouping, input: &Plan) -> anyhow::Result<Option<TempTable>> {
        let Op::Read(read) = &input.op else { return Ok(None) };
        if !grouping.calls.iter().all(|(_, call)| read.is_sorted_by_keys(&call.order)) {
            return Ok(None);
        }
        let columns = grouping.keys.iter().copied().chain(grouping.calls.iter().map(|(id, _)| *id)).collect();
        self.table(columns, |reader, store| reader.store_groups(read, grouping, store)).map(|(fits, table)| fits.then_some(table))
    }

    fn stored(&mut self, block: &SelectBlock) -> anyhow::Result<TempTable> {
        if block.is_table() {
            return Ok(block.tables[0].clone());
        }
        let columns = block.columns_in(&self.program.needed);
        let name = self.create(&columns)?;
        let rows = self.database.insert(&format!("INSERT INTO {name} {}", block.select(&columns)))?;
        Ok(TempTable { name, columns, rows })
    }

    pub(super) fn shared_table(&mut self, index: usize) -> anyhow::Result<TempTable> {
        if let Some(table) = self.shared.get(&index) {
            return Ok(table.clone());
        }
        let program = self.program;
        let block = self.block(&program.shared[index])?;
        let table = self.stored(&block)?;
        Ok(self.shared.entry(index).or_insert(table).clone())
    }

    /// Materializes the uncorrelated inputs of a correlated subquery, so that they run once.
    pub(super) fn input_of(&mut self, plan: &Plan, input: &Plan) -> anyhow::Result<SelectBlock> {
        if let (Op::Limit { order, skip, take: Some(take) }, Op::Read(read)) = (&plan.op, &input.op) {
            return self
                .read(read, Some((order, skip.saturating_add(*take).try_into().unwrap_or(usize::MAX))))
                .map(SelectBlock::from_table);
        }
        let block = self.block(input)?;
        if has_constant_result(input) && !has_constant_result(plan) { self.stored(&block).map(SelectBlock::from_table) } else { Ok(block) }
    }

    /// Prepares a join input. Materializing it lets SQLite know its size and index it.
    pub(super) fn side(&mut self, plan: &Plan, fits: impl Fn(&SelectBlock) -> bool) -> anyhow::Result<SelectBlock> {
        let block = self.block(plan)?;
        match (fits(&block), has_constant_result(plan)) {
            (true, _) if block.is_join || block.is_table() => Ok(block),
            (_, true) => self.stored(&block).map(SelectBlock::from_table),
            (true, false) => Ok(block),
            (false, false) => Ok(block.nested(&self.program.needed)),
        }
    }

    /// Indexes and analyzes join keys. SQLite does not auto-index for FULL JOIN or ranges, and
    /// rarely in subqueries.
    pub(super) fn index_keys(&mut self, block: &SelectBlock, conditions: &[Expr], is_looked_up: bool) -> anyhow::Result<()> {
        for table in &block.tables {
            let (mut keys, mut ranges) = (Vec::new(), Vec::new());
            for (operator, column) in conditions.iter().filter_map(|condition| key_of(condition, table)) {
                match operator {
                    ComparisonOperator::Equal | ComparisonOperator::IsNotDistinctFrom => keys.push(column),
                    ComparisonOperator::NotEqual | ComparisonOperator::IsDistinctFrom => {}
                    _ => ranges.push(column),
                }
            }
            keys.extend(ranges.first());
            if !keys.is_empty() && (is_looked_up || !ranges.is_empty() || table.rows <= MAX_INDEXED_ROWS) {
                let index = self.new_name();
                self.database.execute(&format!("CREATE INDEX {index} ON {} ({})", table.name, names(&keys)))?;
            }
            if !keys.is_empty() {
                self.database.execute(&format!("ANALYZE {}", table.name))?;
            }
        }
        Ok(())
    }

    pub(super) fn recursion(&mut self, compound: &str, working: &[ColumnId], columns: &[ColumnId]) -> anyhow::Result<TempTable> {
        let name = self.create(columns)?;
        let with = format!("WITH RECURSIVE working({}) AS ({compound} LIMIT {MAX_RECURSION_ROWS} + 1)", names(working));
        let rows = self.database.insert(&format!("{with} INSERT INTO {name} SELECT * FROM working"))?;
        if rows > MAX_RECURSION_ROWS {
            bail!("A recursive CTE produced more than {MAX_RECURSION_ROWS} rows. Add a terminating WHERE condition.");
        }
        Ok(TempTable { name, columns: columns.to_vec(), rows })
    }
}

/// Returns whether the plan yields the same rows on every evaluation.
fn has_constant_result(plan: &Plan) -> bool {
    plan.outer().is_empty() && !plan.reads_working_table()
}

/// Matches a comparison between a column of `table` and a value from outside that table.
fn key_of(condition: &Expr, table: &TempTable) -> Option<(ComparisonOperator, ColumnId)> {
    let (Kind::Compare(operator), [left, right]) = (&condition.kind, &condition.arguments[..]) else { return None };
    let is_foreign = |side: &Expr| !side.columns().is_empty() && side.columns().iter().all(|id| !table.columns.contains(id));
    let key = |own: &Expr, other| own.as_column().filter(|id| table.columns.contains(id) && is_foreign(other));
    key(left, right).or_else(|| key(right, left)).map(|column| (*operator, column))
}
