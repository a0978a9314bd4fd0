//! Rejects clauses that pull queries do not support.

use ottla_sql_language::ast::{Expr, Query, SourceKind};
use ottla_sql_language::{ROWOFFSET, ROWPARTITION, SqlResult, quoted};

use crate::analysis::Analysis;
use crate::analysis::scope::column_name;
use crate::properties::{PULL_LIMIT, PULL_QUERIES, STREAM_PULLS, Settings};
use crate::wording::{PULL_HELP, join_commas, reject_at};

pub(crate) fn check(query: &Query, analysis: &Analysis, settings: &Settings) -> SqlResult<()> {
    let refuse_with_help = |place, problem: String| reject_at(place, problem + PULL_HELP);
    let first = |expressions: &[Expr]| expressions.first().map(|expression| expression.place);
    let clauses = [
        ("JOIN", query.joins.first().map(|join| join.at.0)),
        ("WINDOW", query.window.as_ref().map(|window| window.at.0)),
        (
            "GROUP BY",
            first(&query.group_by).or(analysis.is_aggregation.then_some(analysis.place)),
        ),
        ("PARTITION BY", first(&query.partition_by)),
        ("HAVING", first(query.having.as_slice())),
    ];

    if let Some((clause, Some(place))) = clauses.into_iter().find(|(_, place)| place.is_some()) {
        return refuse_with_help(
            place,
            format!("Pull queries don't support {clause} clauses."),
        );
    }

    if query.limit.is_some() && !settings.is_on(PULL_LIMIT) {
        let problem = format!(
            "LIMIT clause in pull queries is currently disabled. You can enable them by setting \
             {}=true.",
            PULL_LIMIT.name
        );
        return refuse_with_help(analysis.place, problem);
    }

    let selected: Vec<_> = analysis
        .selected_exprs()
        .map(|(expression, _)| expression)
        .collect();
    for (clause, expressions) in [
        ("SELECT", selected),
        ("WHERE", analysis.filter.iter().collect()),
    ] {
        let is_unsupported = |node: &&Expr| {
            column_name(node).is_some_and(|name| matches!(&**name, ROWPARTITION | ROWOFFSET))
        };
        let unsupported: Vec<_> = expressions
            .into_iter()
            .flat_map(Expr::walk)
            .filter(is_unsupported)
            .collect();

        if let Some(first) = unsupported.first() {
            let names = join_commas(
                unsupported
                    .iter()
                    .copied()
                    .filter_map(column_name)
                    .map(|name| quoted(name)),
            );

            return refuse_with_help(
                first.place,
                format!(
                    "Pull queries don't support the following columns in {clause} clauses: \
                     {names}\n"
                ),
            );
        }
    }

    if !settings.is_on(PULL_QUERIES) {
        return reject_at(
            analysis.place,
            format!(
                "Pull queries are disabled.{PULL_HELP}\nPlease set {}=true to enable this \
                 feature.\n",
                PULL_QUERIES.name
            ),
        );
    }

    if analysis.scope.first().source.kind == SourceKind::Stream && !settings.is_on(STREAM_PULLS) {
        return reject_at(
            analysis.place,
            format!(
                "Pull queries on streams are disabled. To create a push query on the stream, add \
                 EMIT CHANGES to the end. To enable pull queries on streams, set the {} config to \
                 'true'.",
                STREAM_PULLS.name
            ),
        );
    }

    Ok(())
}
