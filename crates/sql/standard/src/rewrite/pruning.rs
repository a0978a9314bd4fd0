//! Prunes unused columns and calls, working from the result down to the scans.

use crate::expression::{Expr, Kind};
use crate::plan::{Columns, Op, Plan, QueryPlan, Read, Set, Step, Subquery, columns_of_order};
use crate::tables::Scan;

struct Pruning<'a> {
    /// The columns needed by the operators visited so far. Ids are unique, so one set suffices.
    needed: Columns,
    subqueries: &'a mut [Subquery],
    seen_subqueries: Vec<bool>,
    used_shared: Vec<bool>,
    scans: Vec<Scan>,
}

/// Returns the scans that the result depends on.
pub(super) fn prune(program: &mut QueryPlan) -> Vec<Scan> {
    let mut pruning = Pruning {
        needed: program
            .outputs
            .iter()
            .copied()
            .chain(columns_of_order(&program.order))
            .collect(),
        seen_subqueries: vec![false; program.subqueries.len()],
        subqueries: &mut program.subqueries,
        used_shared: vec![false; program.shared.len()],
        scans: Vec::new(),
    };
    pruning.plan(&mut program.root);

    // Go backwards, because a CTE is used only by later ones.
    for (index, plan) in program.shared.iter_mut().enumerate().rev() {
        if pruning.used_shared[index] {
            pruning.plan(plan);
        }
    }

    program.needed = pruning.needed;
    pruning.scans
}

impl Pruning<'_> {
    fn plan(&mut self, plan: &mut Plan) {
        let needed = &mut self.needed;
        match &mut plan.op {
            Op::Read(read) => return self.read(read),
            Op::Compute(columns) => columns.retain(|(id, _)| needed.contains(id)),
            Op::Window(calls) => calls.retain(|(id, _)| needed.contains(id)),
            Op::Aggregate(grouping) => {
                grouping.calls.retain(|(id, _)| needed.contains(id));
                if grouping.keys.is_empty() && grouping.calls.is_empty() {
                    *plan = Plan::default();
                }
            }
            Op::Set(Set {
                is_all: true,
                columns,
                parts,
                working: None,
                ..
            }) => {
                for part in parts {
                    *part = part
                        .iter()
                        .zip(&*columns)
                        .filter(|(_, id)| needed.contains(id))
                        .map(|(own, _)| *own)
                        .collect();
                }
                columns.retain(|id| needed.contains(id));
            }
            Op::Shared { index, columns, .. } => {
                self.used_shared[*index] = true;
                columns.retain(|(id, _)| needed.contains(id));
                needed.extend(columns.iter().map(|(_, shared)| *shared));
            }
            _ => {}
        }

        if matches!(plan.op, Op::Compute(_) | Op::Window(_)) && plan.op.produced().is_empty() {
            plan.pop();
            return self.plan(plan);
        }

        self.needed.extend(plan.op.used());
        plan.op
            .expressions()
            .into_iter()
            .flat_map(Expr::walk)
            .for_each(|node| self.subquery(node));
        plan.inputs.iter_mut().for_each(|input| self.plan(input));
    }

    fn subquery(&mut self, node: &Expr) {
        if let Kind::Subquery(index) = node.kind
            && !std::mem::replace(&mut self.seen_subqueries[index], true)
        {
            self.needed.extend(&self.subqueries[index].outputs);
            let mut plan = std::mem::take(&mut self.subqueries[index].plan);
            self.plan(&mut plan);
            self.subqueries[index].plan = plan;
        }
    }

    /// Drops the unneeded outputs, computed columns and scanned columns of `read`.
    fn read(&mut self, read: &mut Read) {
        read.outputs = read
            .produced()
            .into_iter()
            .filter(|id| self.needed.contains(id))
            .collect();

        // Visit the steps backwards, since each adds to what the earlier ones must produce.
        let mut needed: Columns = read.outputs.iter().copied().collect();
        read.steps.reverse();

        read.steps.retain(|step| match step {
            Step::Compute(id, _) if !needed.contains(id) => false,
            Step::Compute(_, value) | Step::Filter(value) => {
                needed.extend(value.columns());
                true
            }
            Step::Limit { .. } => true,
        });

        read.steps.reverse();
        (read.scan.columns, read.columns) = read
            .scan
            .columns
            .iter()
            .zip(&read.columns)
            .filter(|(_, id)| needed.contains(id))
            .unzip();
        self.scans.push(read.scan.clone());
    }
}
