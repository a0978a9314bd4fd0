//! Rewrites a plan so that it reads and stores less. SQLite chooses the order of joins itself.

mod bounds;
mod conditions;
mod join_keys;
mod pruning;

pub(crate) use self::conditions::conjuncts;
use crate::expression::Expr;
use crate::plan::{Op, Plan, QueryPlan, Step};
use crate::tables::{Scan, Table};

/// Optimizes the plan, and returns the remaining scans.
pub(crate) fn rewrite(program: &mut QueryPlan, tables: &[Table]) -> Vec<Scan> {
    inline_shared(program);
    let QueryPlan {
        root,
        subqueries,
        shared,
        types,
        ..
    } = program;
    for plan in std::iter::once(root)
        .chain(subqueries.iter_mut().map(|subquery| &mut subquery.plan))
        .chain(shared)
    {
        conditions::push_down(plan, Vec::new());
        join_keys::compute_keys(plan, types);
        merge_into_scan(plan, tables);
    }
    pruning::prune(program)
}

/// Inlines CTEs that are used once, so that conditions can be pushed into them.
fn inline_shared(program: &mut QueryPlan) {
    let QueryPlan {
        root,
        subqueries,
        shared,
        ..
    } = program;
    let mut uses = vec![0_usize; shared.len()];

    for plan in std::iter::once(&*root)
        .chain(subqueries.iter().map(|subquery| &subquery.plan))
        .chain(&*shared)
        .flat_map(Plan::walk)
    {
        if let Op::Shared { index, .. } = plan.op {
            uses[index] += 1;
        }
    }

    for index in 0..shared.len() {
        let (earlier, later) = shared.split_at_mut(index);
        inline(&mut later[0], earlier, &uses);
    }

    std::iter::once(root)
        .chain(subqueries.iter_mut().map(|subquery| &mut subquery.plan))
        .for_each(|plan| inline(plan, shared, &uses));
}

fn inline(plan: &mut Plan, shared: &mut [Plan], uses: &[usize]) {
    match &plan.op {
        Op::Shared { index, columns, .. }
            if uses[*index] == 1 && columns.iter().all(|(own, shared)| own == shared) =>
        {
            *plan = std::mem::take(&mut shared[*index]);
        }
        _ => plan
            .inputs
            .iter_mut()
            .for_each(|input| inline(input, shared, uses)),
    }
}

/// Merges per-record operators into the `Read` directly below them.
fn merge_into_scan(plan: &mut Plan, tables: &[Table]) {
    plan.inputs
        .iter_mut()
        .for_each(|input| merge_into_scan(input, tables));
    let [input] = &mut plan.inputs[..] else {
        return;
    };

    let output_columns = if matches!(input.op, Op::Read(_)) {
        input.output_columns()
    } else {
        return;
    };
    let Op::Read(read) = &mut input.op else {
        return;
    };

    let is_own = |value: &Expr| !value.has_subquery() && value.columns().is_subset(&output_columns);
    let is_absorbed = match &mut plan.op {
        Op::Filter(conditions) => {
            for condition in conditions.extract_if(.., |condition| is_own(condition)) {
                bounds::narrow_scan(read, &tables[read.scan.table], &condition);
                read.steps.push(Step::Filter(condition));
            }
            conditions.is_empty()
        }
        Op::Compute(columns) => {
            read.steps.extend(
                columns
                    .extract_if(.., |(_, value)| is_own(value))
                    .map(|(id, value)| Step::Compute(id, value)),
            );
            columns.is_empty()
        }
        Op::Limit { order, skip, take } if read.is_sorted_by_keys(order) => {
            read.steps.push(Step::Limit {
                skip: *skip,
                take: *take,
            });
            true
        }
        _ => false,
    };

    if is_absorbed {
        plan.pop();
    }
}
