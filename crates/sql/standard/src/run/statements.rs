//! Generates the SQLite SELECT for each operator, and fills the tables that it reads.

use std::collections::HashMap;

use ottla_sql_language::standard::{FrameBound, FrameUnit, JoinKind, SetOperator};

use super::blocks::{SelectBlock, TempTable, clause, join_with_and, name, names, order_by};
use super::database::Database;
use super::reading::Reader;
use super::streaming::Pipeline;
use crate::aggregates::Aggregate;
use crate::expression::{ColumnId, Expr};
use crate::plan::{
    AggregateCall, Grouping, Op, Plan, QueryPlan, Set, WindowCall, WindowFrame, WindowFunction,
    columns_of_order,
};

/// Aggregates that SQLite can run natively, since the encoding preserves NULL and order.
const SQLITES_AGGREGATES: [&str; 3] = ["COUNT", "MIN", "MAX"];

pub(super) struct SqliteGenerator<'a> {
    pub(super) program: &'a QueryPlan,
    pub(super) database: &'a Database,
    pub(super) reader: Reader<'a>,
    /// The materialized CTEs and the generated subqueries, by index.
    pub(super) shared: HashMap<usize, TempTable>,
    pub(super) subqueries: HashMap<usize, (String, usize)>,
    /// The number of subquery references. Each entry of `subqueries` has its own count.
    pub(super) mentions: usize,
    pub(super) names: usize,
}

impl SqliteGenerator<'_> {
    /// Generates a unique name for a table, index or function.
    pub(super) fn new_name(&mut self) -> String {
        self.names += 1;
        format!("n{}", self.names)
    }

    /// Fills the temporary tables, and returns the SELECT for the query's result.
    pub(super) fn result(&mut self) -> anyhow::Result<String> {
        let QueryPlan {
            root,
            outputs,
            order,
            needed,
            ..
        } = self.program;

        if let Some(mut pipeline) = self.pipeline(root)? {
            let is_sorted = pipeline.is_sorted_by_keys(order);
            pipeline.outputs.retain(|id| {
                outputs.contains(id) || !is_sorted && order.iter().any(|key| key.column == *id)
            });
            let ending = if is_sorted {
                clause("ORDER BY", "rowid")
            } else {
                order_by(order)
            };
            return Ok(
                SelectBlock::from_table(self.read(&pipeline, None)?).select(outputs) + &ending,
            );
        }

        let block = self
            .block(root)?
            .nest_if_needed(&columns_of_order(order).collect(), needed);
        Ok(block.select(outputs) + &order_by(order))
    }

    /// Returns the SELECT for `plan`, after filling the tables that it reads.
    pub(super) fn block(&mut self, plan: &Plan) -> anyhow::Result<SelectBlock> {
        match (&plan.op, &plan.inputs[..]) {
            (Op::Read(read), _) => self
                .read(&Pipeline::from_read(read), None)
                .map(SelectBlock::from_table),
            (Op::Values { columns, rows }, _) => self.values(columns, rows),
            (Op::Working(columns), _) => Ok(SelectBlock {
                from: "working".to_owned(),
                columns: columns.clone(),
                ..SelectBlock::default()
            }),
            (Op::Shared { index, columns, .. }, _) => {
                let computed = columns
                    .iter()
                    .map(|(own, shared)| (*own, name(*shared)))
                    .collect();
                Ok(SelectBlock {
                    from: self.shared_table(*index)?.name,
                    computed,
                    is_closed: true,
                    ..SelectBlock::default()
                })
            }
            (Op::Join { kind, conditions }, [left, right]) => {
                self.join(*kind, conditions, left, right)
            }
            (Op::Set(set), [left, right]) => self.set(set, left, right),
            (Op::Aggregate(grouping), [input]) => match self.grouped_in_memory(grouping, input)? {
                Some(table) => Ok(SelectBlock::from_table(table)),
                None => self.unary(plan, input),
            },
            (_, [input]) => self.unary(plan, input),
            _ => anyhow::bail!("Invalid query plan: an operator has no input."),
        }
    }

    fn unary(&mut self, plan: &Plan, input: &Plan) -> anyhow::Result<SelectBlock> {
        let needed = &self.program.needed;
        let mut block = self
            .input_of(plan, input)?
            .nest_if_needed(&plan.op.used(), needed);
        match &plan.op {
            Op::Filter(conditions) => {
                self.index_keys(&block, conditions, true)?;
                block.conditions.extend(self.scalars(conditions)?);
            }
            Op::Compute(columns) => {
                for (id, value) in columns {
                    block.computed.push((*id, self.scalar(value)?));
                }
            }
            Op::Unnest {
                array,
                item,
                ordinal,
                keeps_empty,
            } => {
                block = block.plain(needed);
                let alias = self.new_name();
                let (list, decode) = self.unnest_sql(array, *item)?;
                block.from += &format!(
                    " {} JOIN json_each({list}) AS {alias}",
                    if *keeps_empty { "LEFT" } else { "CROSS" }
                );
                block.computed = vec![
                    (*item, format!("{decode}({alias}.value)")),
                    (*ordinal, format!("({alias}.key + 1)")),
                ];
                block.is_join = true;
            }
            Op::Aggregate(Grouping { keys, calls }) => {
                block.computed = calls
                    .iter()
                    .map(|(id, call)| Ok((*id, self.aggregate_call(call)?)))
                    .collect::<anyhow::Result<_>>()?;
                block.columns = keys.clone();
                block.ending = clause("GROUP BY", &names(keys));
                block.is_closed = true;
            }
            Op::Window(calls) => {
                block = block.plain(needed);
                block.computed = calls
                    .iter()
                    .map(|(id, call)| Ok((*id, self.window_call(call)?)))
                    .collect::<anyhow::Result<_>>()?;
                block.is_closed = true;
            }
            Op::Limit { order, skip, take } => {
                let [skip, take] = [*skip, take.unwrap_or(u64::MAX)]
                    .map(|count| i64::try_from(count).unwrap_or(i64::MAX));
                block.ending = format!("{} LIMIT {take} OFFSET {skip}", order_by(order));
                block.is_closed = true;
                block.has_limit = true;
            }
            _ => {}
        }

        Ok(block)
    }

    fn values(&mut self, columns: &[ColumnId], rows: &[Vec<Expr>]) -> anyhow::Result<SelectBlock> {
        if columns.is_empty() {
            return Ok(SelectBlock::from_query("SELECT NULL", Vec::new()));
        }

        if rows
            .iter()
            .flatten()
            .all(|value| value.as_constant().is_some())
        {
            let mut rows = rows
                .iter()
                .map(|row| row.iter().filter_map(Expr::as_constant));
            return self
                .table(columns.to_vec(), |_, store| {
                    rows.try_for_each(|mut row| store(&mut row))
                })
                .map(|((), table)| SelectBlock::from_table(table));
        }

        // The plus changes no value. Without it, SQLite names a column after the one that it
        // copies.
        let rows = rows
            .iter()
            .map(|row| Ok(format!("(+{})", self.scalars(row)?.join(", +"))))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let computed = columns
            .iter()
            .zip(1..)
            .map(|(id, number)| (*id, format!("column{number}")))
            .collect();
        Ok(SelectBlock {
            computed,
            is_closed: true,
            ..SelectBlock::from_query(&format!("VALUES {}", rows.join(", ")), Vec::new())
        })
    }

    fn join(
        &mut self,
        kind: JoinKind,
        conditions: &[Expr],
        left: &Plan,
        right: &Plan,
    ) -> anyhow::Result<SelectBlock> {
        // A side's filter can move after the join, unless the join keeps unmatched rows.
        let is_flat = |block: &SelectBlock| {
            block.is_plain() && (kind != JoinKind::Full || block.conditions.is_empty())
        };
        let mut left = self.side(left, is_flat)?;
        let right = self.side(right, |block| is_flat(block) && !block.is_join)?;
        self.index_keys(&left, conditions, false)?;
        self.index_keys(&right, conditions, kind == JoinKind::Full)?;

        let words = match kind {
            JoinKind::Inner => "JOIN",
            JoinKind::Left => "LEFT JOIN",
            JoinKind::Right => "RIGHT JOIN",
            JoinKind::Full => "FULL JOIN",
        };
        left.from += &format!(
            " {words} {} ON {}",
            right.from,
            join_with_and(&[right.conditions, self.scalars(conditions)?].concat())
        );
        left.columns.extend(right.columns);
        left.tables.extend(right.tables);
        Ok(SelectBlock {
            is_join: true,
            ..left
        })
    }

    fn set(&mut self, set: &Set, left: &Plan, right: &Plan) -> anyhow::Result<SelectBlock> {
        let needed = &self.program.needed;
        let mut members = Vec::new();
        for (plan, part) in [left, right].into_iter().zip(&set.parts) {
            let block = self.block(plan)?;
            members.push(
                if block.is_closed {
                    block.nested(needed)
                } else {
                    block
                }
                .select(part),
            );
        }

        let word = match set.operator {
            SetOperator::Union => "UNION",
            SetOperator::Intersect => "INTERSECT",
            SetOperator::Except => "EXCEPT",
        };
        let compound = members.join(&format!(" {word} {}", if set.is_all { "ALL " } else { "" }));

        if let Some(working) = &set.working {
            return self
                .recursion(&compound, working, &set.columns)
                .map(SelectBlock::from_table);
        }

        let own = self.new_name();
        let columns = if set.columns.is_empty() {
            String::new()
        } else {
            format!("({})", names(&set.columns))
        };

        // The OFFSET stops SQLite from copying the outer query into each branch.
        Ok(SelectBlock::from_query(
            &format!("WITH {own}{columns} AS ({compound} LIMIT -1 OFFSET 0) SELECT * FROM {own}"),
            set.columns.clone(),
        ))
    }

    /// Returns the aggregate's name in SQLite, registering it unless it is built in.
    fn aggregate_name(
        &mut self,
        aggregate: &Aggregate,
        arguments: &[ColumnId],
        is_sliding: bool,
    ) -> anyhow::Result<String> {
        if SQLITES_AGGREGATES.contains(&&*aggregate.name) {
            return Ok(aggregate.name.to_string());
        }
        let own = self.new_name();
        let types = arguments
            .iter()
            .map(|id| self.program.types[id.0].clone())
            .collect();
        self.database
            .define_aggregate(&own, aggregate, types, is_sliding)
            .map(|()| own)
    }

    fn aggregate_call(&mut self, call: &AggregateCall) -> anyhow::Result<String> {
        let function = self.aggregate_name(&call.aggregate, &call.arguments, false)?;
        let distinct = if call.is_distinct { "DISTINCT " } else { "" };
        Ok(format!(
            "{function}({distinct}{}{}){}",
            names(&call.arguments),
            order_by(&call.order),
            filter(call.filter)
        ))
    }

    pub(super) fn window_call(&mut self, call: &WindowCall) -> anyhow::Result<String> {
        let is_sliding = call
            .frame
            .as_ref()
            .is_some_and(|frame| frame.start != FrameBound::UnboundedPreceding);
        let function = match &call.function {
            WindowFunction::Positional(name) => (*name).to_owned(),
            WindowFunction::Aggregate(aggregate) => {
                self.aggregate_name(aggregate, &call.arguments, is_sliding)?
            }
        };
        let partition = clause("PARTITION BY", &names(&call.partition));
        let frame = call.frame.as_ref().map(frame).unwrap_or_default();
        let arguments = window_arguments(call, SQLITES_AGGREGATES.contains(&function.as_str()));
        Ok(format!(
            "{function}({arguments}) OVER ({partition}{}{frame})",
            order_by(&call.order)
        ))
    }
}

/// Passes a window's FILTER as an argument: with a real FILTER, SQLite 3.55 miscounts the rows
/// before all frames and drops others.
fn window_arguments(call: &WindowCall, is_sqlites: bool) -> String {
    let Some(condition) = call.filter else {
        return names(&call.arguments);
    };
    if is_sqlites {
        let counted = if call.arguments.is_empty() {
            "1".to_owned()
        } else {
            names(&call.arguments)
        };
        return format!("CASE WHEN {} THEN {counted} END", name(condition));
    }
    names(&[&call.arguments[..], &[condition]].concat())
}

fn filter(column: Option<ColumnId>) -> String {
    column
        .map(|id| format!(" FILTER (WHERE {})", name(id)))
        .unwrap_or_default()
}

fn frame(frame: &WindowFrame) -> String {
    let bound = |bound: &FrameBound<String>| match bound {
        FrameBound::UnboundedPreceding => "UNBOUNDED PRECEDING".to_owned(),
        FrameBound::Preceding(offset) => format!("{offset} PRECEDING"),
        FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
        FrameBound::Following(offset) => format!("{offset} FOLLOWING"),
        FrameBound::UnboundedFollowing => "UNBOUNDED FOLLOWING".to_owned(),
    };
    let unit = match frame.unit {
        FrameUnit::Rows => "ROWS",
        FrameUnit::Range => "RANGE",
        FrameUnit::Groups => "GROUPS",
    };
    format!(
        " {unit} BETWEEN {} AND {}",
        bound(&frame.start),
        bound(&frame.end)
    )
}
