//! Materializes SQLite's input tables, and intermediate results that it would recompute.

use anyhow::bail;
use ottla_sql_language::Value;
use ottla_sql_language::ast::ComparisonOperator;

use super::blocks::{SelectBlock, TempTable, names};
use super::reading::{Reader, Store};
use super::statements::SqliteGenerator;
use super::streaming::Pipeline;
use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Grouping, Op, Plan, SortKey, WindowFunction};

/// A recursive CTE that exceeds this many rows is treated as infinite.
const MAX_RECURSION_ROWS: u64 = 10_000_000;
/// Larger join inputs are left to SQLite's automatic indexing.
const MAX_INDEXED_ROWS: u64 = 200_000;

impl SqliteGenerator<'_> {
    fn create(&mut self, columns: &[ColumnId]) -> anyhow::Result<String> {
        let table = self.new_name();
        let columns = if columns.is_empty() {
            format!("{table}_")
        } else {
            names(columns)
        };
        self.database
            .execute(&format!("CREATE TABLE {table} ({columns})"))
            .map(|()| table)
    }

    /// Creates a temporary table, and lets `fill` store its rows.
    pub(super) fn table<T>(
        &mut self,
        columns: Vec<ColumnId>,
        fill: impl FnOnce(&mut Reader<'_>, Store<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<(T, TempTable)> {
        let name = self.create(&columns)?;
        let (filled, rows) = self
            .database
            .fill(&name, columns.len(), |store| fill(&mut self.reader, store))?;
        Ok((
            filled,
            TempTable {
                name,
                columns,
                rows,
            },
        ))
    }

    pub(super) fn pipeline<'p>(&mut self, plan: &'p Plan) -> anyhow::Result<Option<Pipeline<'p>>> {
        Pipeline::load(plan, &self.program.needed, &mut self.reader)
    }

    pub(super) fn read(
        &mut self,
        read: &Pipeline<'_>,
        first: Option<(&[SortKey], usize)>,
    ) -> anyhow::Result<TempTable> {
        let fill = |reader: &mut Reader<'_>, store: Store<'_>| match first {
            Some(first) => reader.store_top_n(read, first, store),
            None => reader.store_all(read, store),
        };
        self.table(read.outputs.clone(), fill)
            .map(|((), table)| table)
    }

    /// Tries in-memory aggregation. Returns `None` to fall back to SQLite.
    pub(super) fn grouped_in_memory(
        &mut self,
        grouping: &Grouping,
        input: &Plan,
    ) -> anyhow::Result<Option<TempTable>> {
        let is_sorted = |order: &[SortKey]| {
            order.is_empty() || matches!(&input.op, Op::Read(read) if read.is_sorted_by_keys(order))
        };
        if !grouping
            .calls
            .iter()
            .all(|(_, call)| is_sorted(&call.order))
        {
            return Ok(None);
        }

        let Some(read) = &self.pipeline(input)? else {
            return Ok(None);
        };

        let columns = grouping
            .keys
            .iter()
            .copied()
            .chain(grouping.calls.iter().map(|(id, _)| *id))
            .collect();
        self.table(columns, |reader, store| {
            reader.store_groups(read, grouping, store)
        })
        .map(|(fits, table)| fits.then_some(table))
    }

    /// Computes a window that only serves `ROW_NUMBER() = 1`, as in "the latest row of each key".
    fn first_rows(&mut self, filter: &Plan, window: &Plan) -> anyhow::Result<Option<SelectBlock>> {
        let (Op::Filter(conditions), Op::Window(calls), [input]) =
            (&filter.op, &window.op, &window.inputs[..])
        else {
            return Ok(None);
        };

        let [(number, call)] = &calls[..] else {
            return Ok(None);
        };
        let keeps_first = |condition: &Expr| {
            matches!(
                condition.kind,
                Kind::Compare(ComparisonOperator::Equal | ComparisonOperator::LessThanOrEqual)
            ) && condition.arguments[0].as_column() == Some(*number)
                && condition.arguments[1].as_constant() == Some(&Value::BigInt(1))
        };

        let is_plain = call.function == WindowFunction::Positional("row_number")
            && !call.partition.is_empty()
            && has_constant_result(window);
        if !is_plain || !conditions.iter().any(keeps_first) {
            return Ok(None);
        }
        let Some(read) = &self.pipeline(input)? else {
            return Ok(None);
        };

        let (is_exact, table) = self.table(read.outputs.clone(), |reader, store| {
            reader.store_firsts(read, call, store)
        })?;
        let computed = vec![(
            *number,
            if is_exact {
                "1".to_owned()
            } else {
                self.window_call(call)?
            },
        )];

        let block = SelectBlock {
            computed,
            is_closed: true,
            ..SelectBlock::from_table(table)
        };
        Ok(Some(if has_constant_result(filter) {
            block
        } else {
            SelectBlock::from_table(self.stored(&block)?)
        }))
    }

    /// Materializes `block` as a table, unless it already is one.
    fn stored(&mut self, block: &SelectBlock) -> anyhow::Result<TempTable> {
        if block.is_table() {
            return Ok(block.tables[0].clone());
        }
        let columns = block.columns_in(&self.program.needed);
        let name = self.create(&columns)?;
        let rows = self
            .database
            .insert(&format!("INSERT INTO {name} {}", block.select(&columns)))?;
        Ok(TempTable {
            name,
            columns,
            rows,
        })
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
        if let Some(block) = self.first_rows(plan, input)? {
            return Ok(block);
        }

        if let Op::Limit {
            order,
            skip,
            take: Some(take),
        } = &plan.op
            && let Some(read) = &self.pipeline(input)?
        {
            return self
                .read(
                    read,
                    Some((
                        order,
                        skip.saturating_add(*take).try_into().unwrap_or(usize::MAX),
                    )),
                )
                .map(SelectBlock::from_table);
        }

        let block = self.block(input)?;
        if has_constant_result(input) && !has_constant_result(plan) {
            self.stored(&block).map(SelectBlock::from_table)
        } else {
            Ok(block)
        }
    }

    /// Prepares a join input. Materializing it lets SQLite know its size and index it.
    pub(super) fn side(
        &mut self,
        plan: &Plan,
        fits: impl Fn(&SelectBlock) -> bool,
    ) -> anyhow::Result<SelectBlock> {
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
    pub(super) fn index_keys(
        &mut self,
        block: &SelectBlock,
        conditions: &[Expr],
        is_looked_up: bool,
    ) -> anyhow::Result<()> {
        for table in &block.tables {
            let mut keys = Vec::new();
            let mut ranges = Vec::new();
            for (operator, column) in conditions
                .iter()
                .filter_map(|condition| key_of(condition, table))
            {
                match operator {
                    ComparisonOperator::Equal | ComparisonOperator::IsNotDistinctFrom => {
                        keys.push(column)
                    }
                    ComparisonOperator::NotEqual | ComparisonOperator::IsDistinctFrom => {}
                    _ => ranges.push(column),
                }
            }

            // An index can serve only one range, after the equalities.
            keys.extend(ranges.first());
            if !keys.is_empty()
                && (is_looked_up || !ranges.is_empty() || table.rows <= MAX_INDEXED_ROWS)
            {
                let index = self.new_name();
                self.database.execute(&format!(
                    "CREATE INDEX {index} ON {} ({})",
                    table.name,
                    names(&keys)
                ))?;
            }

            if !keys.is_empty() {
                self.database.execute(&format!("ANALYZE {}", table.name))?;
            }
        }

        Ok(())
    }

    /// Runs the recursive `compound`, which reads itself as `working`, and stores its rows.
    pub(super) fn recursion(
        &mut self,
        compound: &str,
        working: &[ColumnId],
        columns: &[ColumnId],
    ) -> anyhow::Result<TempTable> {
        let name = self.create(columns)?;
        let with = format!(
            "WITH RECURSIVE working({}) AS ({compound} LIMIT {MAX_RECURSION_ROWS} + 1)",
            names(working)
        );
        let rows = self
            .database
            .insert(&format!("{with} INSERT INTO {name} SELECT * FROM working"))?;
        if rows > MAX_RECURSION_ROWS {
            bail!(
                "A recursive CTE produced more than {MAX_RECURSION_ROWS} rows. Add a terminating \
                 WHERE condition."
            );
        }
        Ok(TempTable {
            name,
            columns: columns.to_vec(),
            rows,
        })
    }
}

/// Returns whether the plan yields the same rows on every evaluation.
fn has_constant_result(plan: &Plan) -> bool {
    plan.outer().is_empty() && !plan.reads_working_table()
}

/// Matches a comparison between a column of `table` and a value from outside that table.
fn key_of(condition: &Expr, table: &TempTable) -> Option<(ComparisonOperator, ColumnId)> {
    let (Kind::Compare(operator), [left, right]) = (&condition.kind, &condition.arguments[..])
    else {
        return None;
    };
    let is_foreign = |side: &Expr| {
        !side.columns().is_empty() && side.columns().iter().all(|id| !table.columns.contains(id))
    };
    let key = |own: &Expr, other| {
        own.as_column()
            .filter(|id| table.columns.contains(id) && is_foreign(other))
    };
    key(left, right)
        .or_else(|| key(right, left))
        .map(|column| (*operator, column))
}
