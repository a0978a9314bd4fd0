//! Runs a plan record by record and without SQLite, so its scan may be endless.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{anyhow, ensure};
use ottla_sql_language::Value;

use super::hash_join::HashJoin;
use super::reading::{CANCELLED, Reader, Take, emit};
use crate::evaluation::Frame;
use crate::expression::{ColumnId, Expr};
use crate::limits::Limits;
use crate::plan::{Columns, Op, Plan, QueryPlan, Read, SortKey};
use crate::tables::Host;

/// A scan and the stateless operators above it, in the order of evaluation.
pub(crate) struct Pipeline<'a> {
    read: &'a Read,
    join: Option<HashJoin<'a>>,
    operators: Vec<&'a Op>,
    /// The columns that the operators above the pipeline need.
    pub(super) outputs: Vec<ColumnId>,
}

impl<'a> Pipeline<'a> {
    /// Returns `None` if a result row or its position can depend on more than one record.
    pub(crate) fn new(program: &'a QueryPlan) -> Option<Pipeline<'a>> {
        let mut operators: Vec<&Op> = program.root.walk().map(|plan| &plan.op).collect();
        let Op::Read(read) = operators.pop()? else {
            return None;
        };

        operators.reverse();
        let is_stateless = |op: &&Op| {
            matches!(op, Op::Filter(_) | Op::Compute(_) | Op::Unnest { .. })
                && !op.expressions().into_iter().any(Expr::has_subquery)
        };
        let ordinals = operators.iter().filter_map(|op| {
            if let Op::Unnest { ordinal, .. } = op {
                Some(*ordinal)
            } else {
                None
            }
        });

        // Rows come out in this order, so the query must not ask for another.
        let order = Vec::from_iter(
            std::iter::once(read.sequence)
                .chain(ordinals)
                .map(SortKey::ascending),
        );
        let can_stream = operators.iter().all(is_stateless)
            && order
                .iter()
                .zip(&program.order)
                .all(|(own, wanted)| own == wanted);
        can_stream.then_some(Pipeline {
            operators,
            ..Pipeline::from_read(read)
        })
    }

    pub(super) fn from_read(read: &'a Read) -> Pipeline<'a> {
        Pipeline {
            read,
            join: None,
            operators: Vec::new(),
            outputs: read.outputs.clone(),
        }
    }

    /// Returns a pipeline for a scan, or for a hash join with its filters and computed columns.
    pub(super) fn load(
        plan: &'a Plan,
        needed: &Columns,
        reader: &mut Reader<'_>,
    ) -> anyhow::Result<Option<Pipeline<'a>>> {
        if let Op::Read(read) = &plan.op {
            return Ok(Some(Pipeline::from_read(read)));
        }

        let is_stateless = |op: &&Op| {
            matches!(op, Op::Filter(_) | Op::Compute(_))
                && !op.expressions().into_iter().any(Expr::has_subquery)
        };
        let mut operators: Vec<&Op> = plan
            .walk()
            .map(|plan| &plan.op)
            .take_while(is_stateless)
            .collect();
        operators.reverse();

        let Some(join) = plan
            .walk()
            .nth(operators.len())
            .filter(|_| plan.outer().is_empty())
        else {
            return Ok(None);
        };

        let outputs = plan
            .output_columns()
            .intersection(needed)
            .copied()
            .collect();
        Ok(HashJoin::load(join, reader)?.map(|join| Pipeline {
            read: join.probe,
            join: Some(join),
            operators,
            outputs,
        }))
    }

    /// Whether a loaded pipeline yields its rows in this order.
    pub(super) fn is_sorted_by_keys(&self, order: &[SortKey]) -> bool {
        let reads = std::iter::once(self.read).chain(self.join.as_ref().map(|join| join.build));
        reads
            .zip(order)
            .all(|(read, wanted)| SortKey::ascending(read.sequence) == *wanted)
    }

    pub(crate) fn run(
        &self,
        shown: &[Expr],
        host: &mut dyn Host,
        limits: &Limits,
    ) -> anyhow::Result<()> {
        self.each(&mut Reader::new(host, limits), &mut |frame, host| {
            emit(shown, frame, host)
        })
        .map(drop)
    }

    /// Calls `take` for each row until it returns false. Returns the number of records read.
    pub(super) fn each(&self, reader: &mut Reader<'_>, take: Take<'_>) -> anyhow::Result<i64> {
        let limits = reader.limits;
        let mut key = Vec::new();
        match &self.join {
            None if self.operators.is_empty() => reader.each(self.read, take),
            None => reader.each(self.read, &mut |frame, host| {
                Self::apply(&self.operators, frame, host, limits, take)
            }),
            Some(join) => reader.each(self.read, &mut |frame, host| {
                join.each_match(frame, &mut key, |frame| {
                    ensure!(!limits.is_cancelled.load(Relaxed), CANCELLED);
                    Self::apply(&self.operators, frame, host, limits, take)
                })
            }),
        }
    }

    /// Passes the frame's row through `operators`. Returns false to stop the query.
    fn apply(
        operators: &[&Op],
        frame: &mut Frame,
        host: &mut dyn Host,
        limits: &Limits,
        take: Take<'_>,
    ) -> anyhow::Result<bool> {
        let Some((operator, rest)) = operators.split_first() else {
            return take(frame, host);
        };
        match operator {
            Op::Filter(conditions) => {
                for condition in conditions {
                    if !frame.holds(condition).map_err(|fatal| anyhow!(fatal))? {
                        return Ok(true);
                    }
                }
            }
            Op::Compute(columns) => {
                for (id, value) in columns {
                    let value = frame.evaluate(value).map_err(|fatal| anyhow!(fatal))?;
                    frame.set(*id, value);
                }
            }
            Op::Unnest {
                array,
                item,
                ordinal,
                keeps_empty,
            } => {
                let array = frame.evaluate(array).map_err(|fatal| anyhow!(fatal))?;
                let row_bytes = frame.row_bytes;
                let items: &[Value] = if let Value::Array(items) = &array {
                    items
                } else {
                    &[]
                };
                let padding =
                    (items.is_empty() && *keeps_empty).then_some((Value::Null, Value::Null));

                for (value, number) in items
                    .iter()
                    .cloned()
                    .zip((1..).map(Value::BigInt))
                    .chain(padding)
                {
                    frame.row_bytes = row_bytes;
                    frame.set(*item, value);
                    frame.set(*ordinal, number);
                    if limits.is_cancelled.load(Relaxed)
                        || !Self::apply(rest, frame, host, limits, take)?
                    {
                        return Ok(false);
                    }
                    frame
                        .failures
                        .drain(..)
                        .for_each(|message| host.report(&message, true));
                }

                return Ok(true);
            }
            _ => {}
        }

        Self::apply(rest, frame, host, limits, take)
    }
}
