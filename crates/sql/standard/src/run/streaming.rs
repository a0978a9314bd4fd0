//! Runs a plan record by record and without SQLite, so its scan may be endless.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::anyhow;
use ottla_sql_language::Value;

use super::reading::{Reader, emit};
use crate::evaluation::Frame;
use crate::expression::Expr;
use crate::limits::Limits;
use crate::plan::{Op, QueryPlan, Read, SortKey};
use crate::tables::Host;

/// A scan and the stateless operators above it, in the order of evaluation.
pub(crate) struct Pipeline<'a> {
    read: &'a Read,
    operators: Vec<&'a Op>,
    shown: &'a [Expr],
}

impl<'a> Pipeline<'a> {
    /// Returns `None` if a result row or its position can depend on more than one record.
    pub(crate) fn new(program: &'a QueryPlan) -> Option<Pipeline<'a>> {
        let mut operators: Vec<&Op> = program.root.walk().map(|plan| &plan.op).collect();
        let Op::Read(read) = operators.pop()? else { return None };
        operators.reverse();
        let is_stateless = |op: &&Op| {
            matches!(op, Op::Filter(_) | Op::Compute(_) | Op::Unnest { .. }) && !op.expressions().into_iter().any(Expr::has_subquery)
        };
        let ordinals = operators.iter().filter_map(|op| if let Op::Unnest { ordinal, .. } = op { Some(*ordinal) } else { None });
        let order = Vec::from_iter(std::iter::once(read.sequence).chain(ordinals).map(SortKey::ascending));
        let can_stream = operators.iter().all(is_stateless) && order.iter().zip(&program.order).all(|(own, wanted)| own == wanted);
        can_stream.then_some(Pipeline { read, operators, shown: &program.shown })
    }

    pub(crate) fn run(&self, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<()> {
        Reader::new(host, limits).each(self.read, &mut |frame, host| self.apply(&self.operators, frame, host, limits)).map(drop)
    }

    /// Passes the frame's row through `operators`. Returns false to stop the query.
    fn apply(&self, operators: &[&Op], frame: &mut Frame, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<bool> {
        let Some((operator, rest)) = operators.split_first() else { return emit(self.shown, frame, host) };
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
            Op::Unnest { array, item, ordinal, keeps_empty } => {
                let (array, row_bytes) = (frame.evaluate(array).map_err(|fatal| anyhow!(fatal))?, frame.row_bytes);
                let items: &[Value] = if let Value::Array(items) = &array { items } else { &[] };
                let padding = (items.is_empty() && *keeps_empty).then_some((Value::Null, Value::Null));
                for (value, number) in items.iter().cloned().zip((1..).map(Value::BigInt)).chain(padding) {
                    frame.row_bytes = row_bytes;
                    frame.set(*item, value);
                    frame.set(*ordinal, number);
                    if limits.is_cancelled.load(Relaxed) || !self.apply(rest, frame, host, limits)? {
                        return Ok(false);
                    }
                    frame.failures.drain(..).for_each(|message| host.report(&message, true));
                }
                return Ok(true);
            }
            _ => {}
        }
        self.apply(rest, frame, host, limits)
    }
}
