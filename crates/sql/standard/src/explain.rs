//! Describes a plan for EXPLAIN, with a line for each operator above its indented inputs.

use ottla_sql_language::{ROWOFFSET, ROWPARTITION, ROWTIME};

use crate::plan::{Op, Plan, QueryPlan, Read, Step};
use crate::run::Pipeline;
use crate::tables::Table;

pub(crate) fn explain(program: &QueryPlan, tables: &[Table]) -> Vec<String> {
    let needs_sort = !program.order.is_empty() && Pipeline::new(program).is_none();
    let mut lines = Vec::from_iter(needs_sort.then(|| "Sort".to_owned()));
    describe(&program.root, lines.len(), tables, &mut lines);

    let ctes = program
        .shared
        .iter()
        .zip(1..)
        .map(|(plan, number)| (format!("CTE {number}"), plan));
    for (title, plan) in ctes.chain(
        program
            .subqueries
            .iter()
            .map(|subquery| ("Subquery".to_owned(), &subquery.plan)),
    ) {
        // An inlined CTE leaves a plan without columns.
        if !plan.output_columns().is_empty() {
            lines.push(title);
            describe(plan, 1, tables, &mut lines);
        }
    }

    lines
}

fn describe(plan: &Plan, depth: usize, tables: &[Table], lines: &mut Vec<String>) {
    let text = match &plan.op {
        Op::Read(read) => describe_scan(read, &tables[read.scan.table]),
        Op::Values { .. } => "Values".to_owned(),
        Op::Filter(_) => "Filter".to_owned(),
        Op::Compute(_) => "Project".to_owned(),
        Op::Join { kind, .. } => format!("{kind:?} join"),
        Op::Unnest { .. } => "Unnest".to_owned(),
        Op::Aggregate(_) => "Aggregate".to_owned(),
        Op::Window(_) => "Window".to_owned(),
        Op::Limit { .. } => "Limit".to_owned(),
        Op::Set(set) => format!("{:?}", set.operator),
        Op::Working(_) => "Scan the previous iteration".to_owned(),
        Op::Shared { index, .. } => format!("Scan CTE {}", index + 1),
    };
    lines.push("  ".repeat(depth) + &text);
    plan.inputs
        .iter()
        .for_each(|input| describe(input, depth + 1, tables, lines));
}

fn describe_scan(Read { scan, steps, .. }: &Read, table: &Table) -> String {
    let columns: Vec<&str> = scan
        .columns
        .iter()
        .map(|index| &*table.columns[*index].name)
        .collect();
    let mut parts = vec![format!("Scan {} ({})", table.name, columns.join(", "))];
    parts.extend(
        scan.partitions
            .iter()
            .map(|partitions| format!("{ROWPARTITION} in {partitions:?}")),
    );

    for (name, range) in [(ROWOFFSET, &scan.offsets), (ROWTIME, &scan.times)] {
        parts.extend((*range.start() > i64::MIN).then(|| format!("{name} >= {}", range.start())));
        parts.extend((*range.end() < i64::MAX).then(|| format!("{name} <= {}", range.end())));
    }

    parts.extend(
        steps
            .iter()
            .any(|step| matches!(step, Step::Filter(_)))
            .then(|| "filter".to_owned()),
    );
    parts.extend(
        steps
            .iter()
            .any(|step| matches!(step, Step::Limit { .. }))
            .then(|| "limit".to_owned()),
    );
    parts.join(", ")
}
