//! Builds the EXPLAIN output for a query.

use std::sync::Arc;

use ottla_sql_language::{LogicalSchema, Name, Quoting};

use crate::source::{Source, WindowInfo};
use crate::step::{Op, Step};

pub struct Explanation {
    pub schema: LogicalSchema,
    pub window: Option<WindowInfo>,
    pub sources: Vec<Name>,
    pub sink: Option<Arc<Source>>,
    /// The plan as an indented tree, with the final step at the root and sources as leaves.
    pub execution_plan: String,
}

impl Explanation {
    pub(crate) fn new(query: &str, step: &Step, sink: Option<&Arc<Source>>) -> Explanation {
        let mut execution_plan = String::new();
        if let Some(sink) = sink {
            execution_plan += &format_step_line(0, "SINK", &sink.schema, query, &sink.name);
        }

        describe(
            step,
            query,
            usize::from(sink.is_some()),
            &mut execution_plan,
        );

        let sources = step
            .source_steps()
            .map(|reading| reading.source.name.clone())
            .collect();
        Explanation {
            schema: step.schema.clone(),
            window: step.key.window,
            sources,
            sink: sink.cloned(),
            execution_plan,
        }
    }
}

fn describe(step: &Step, query: &str, mut depth: usize, text: &mut String) {
    // Hide steps that ksqlDB lacks, because tools parse its plan format.
    if !matches!(step.op, Op::Repartition(_) | Op::Materialize(_)) {
        *text += &format_step_line(depth, step.op.title(), &step.schema, query, &step.name);
        depth += 1;
    }
    step.inputs
        .iter()
        .for_each(|input| describe(input, query, depth, text));
}

fn format_step_line(
    depth: usize,
    title: &str,
    schema: &LogicalSchema,
    query: &str,
    step: &str,
) -> String {
    format!(
        "{} > [ {title} ] | Schema: {} | Logger: {query}.{step}\n",
        "\t\t".repeat(depth),
        schema.to_sql(Quoting::IfNeeded)
    )
}
