//! Plans and runs a query in standard SQL, restarting it until the inferred columns are stable.

use std::collections::BTreeMap;

use ottla_sql_language::lexer::tokens;
use ottla_sql_language::standard::{Query, parse_query};
use ottla_sql_language::{LogicalSchema, SqlError};
use ottla_sql_standard::{Limits, PlanError, PlannedQuery, plan};

use crate::attempt::{Attempt, RestartQuery};
use crate::mentions::ColumnUsage;
use crate::naming::resolve_tables;
use crate::output::{Output, show_plan};
use crate::run::QueryContext;
use crate::table::{Table, add_aliases};
use crate::tail::{NOT_STREAMING, Tail};
use crate::worker::Event;

/// Returns false if unreadable records were skipped.
pub(crate) fn run_ad_hoc_query(
    run: &QueryContext<'_>,
    text: &str,
    explains: bool,
) -> anyhow::Result<bool> {
    let mut query = parse_query(text, run.engine)?;
    let follows = query.emit.is_some();
    let follow_limit = query.limit.take_if(|_| follows);

    if let Some(arrow) = tokens(text).find(|token| token.is("=>") && !run.settings.allows_lambdas) {
        return Err(SqlError::new("Lambdas are not enabled at this time.")
            .at(arrow.place)
            .into());
    }

    let mut tables = resolve_tables(run, &query.tables(), text)?;
    if !follows {
        warn_of_open_transactions(run, &tables)?;
    }

    let mentions = ColumnUsage::analyze(
        text,
        query
            .names()
            .iter()
            .map(|name| name.to_uppercase())
            .collect(),
    );

    let limits = Limits {
        max_bytes: run.max_bytes(),
        is_cancelled: run.worker.is_cancelled(),
    };

    // Skip the schema look-ahead with a limit: the query may never reach those records.
    let mut checks_ahead = !follows && query.limit.is_none() && run.row_limit.is_none();
    let mut followed_output =
        follows.then(|| Output::new(run, LogicalSchema::new(Vec::new()), None));
    let mut skips_existing = follows && run.request.starts_at_end;

    loop {
        let planned = plan_with_resampling(run, &query, &mut tables, &mentions)?;
        if follows && !planned.is_streaming() {
            return Err(SqlError::new(NOT_STREAMING).into());
        }

        if explains {
            let lines = planned.explain(&Vec::from_iter(
                tables.iter().map(|table| table.layout().to_engine_table()),
            ));
            return show_plan(run, "standard SQL", &planned.schema, &lines.join("\n"));
        }

        if std::mem::take(&mut skips_existing) {
            tables
                .iter_mut()
                .flat_map(|table| table.snapshot.spans.values_mut())
                .for_each(|span| span.start = span.end);
        }

        let mut attempt = Attempt::new(
            run,
            &mut tables,
            &planned,
            &mentions.interest,
            &mut checks_ahead,
        )?;

        if let Some(output) = followed_output.take() {
            attempt.output =
                output.resumed(planned.schema.clone(), follow_limit, attempt.tables())?;
            attempt.tail = Some(Tail::new(run, &query, &planned, follow_limit.is_some()));
        }

        // Print warnings before the rows, because the user may not wait for the end.
        let early_warnings = mixed_type_warnings(&attempt, &mentions);
        early_warnings
            .iter()
            .try_for_each(|warning| attempt.output.warn(warning.clone()))?;

        let outcome = planned.run(&mut attempt, &limits);
        if outcome
            .as_ref()
            .is_err_and(|error| error.is::<RestartQuery>())
        {
            followed_output = follows.then_some(attempt.output);
            continue;
        }

        if let Err(error) = outcome {
            attempt.output.flush()?;
            return Err(error);
        }

        let mut warnings = mixed_type_warnings(&attempt, &mentions);
        warnings.retain(|warning| !early_warnings.contains(warning));
        warnings
            .into_iter()
            .try_for_each(|warning| attempt.output.warn(warning))?;
        return attempt.finish();
    }
}

fn warn_of_open_transactions(run: &QueryContext<'_>, tables: &[Table]) -> anyhow::Result<()> {
    let counts = BTreeMap::from_iter(
        tables
            .iter()
            .map(|table| (&table.source().topic, table.snapshot.held_up)),
    );
    for (topic, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
        run.worker.send(Event::Notice(format!(
            "records of {topic} left out because a transaction is still open, at most: {count}"
        )))?;
    }
    Ok(())
}

/// Plans a query, first searching more records for columns that are missing or all NULL.
fn plan_with_resampling(
    run: &QueryContext<'_>,
    query: &Query,
    tables: &mut [Table],
    mentions: &ColumnUsage,
) -> anyhow::Result<PlannedQuery> {
    let interest = &mentions.interest;
    'guess: loop {
        for table in &mut *tables {
            while table
                .inferred_topic()
                .is_some_and(|inferred| inferred.uses_unseen_field(interest))
                && table.search(interest, run)?
            {}
        }

        let PlanError {
            mut error,
            lacks_name,
        } = match plan_with_inferred_columns(run, query, tables) {
            Ok(planned) => return Ok(planned),
            Err(refusal) => refusal,
        };

        if add_aliases(tables, interest, run)? {
            continue;
        }

        for table in tables.iter_mut().filter(|_| lacks_name) {
            if table.search(interest, run)? {
                continue 'guess;
            }
        }

        for inferred in tables.iter().filter_map(Table::inferred_topic) {
            error.message += &inferred.explanation();
            inferred
                .mixed_column_warnings(mentions)
                .iter()
                .for_each(|warning| error.message += &format!("\nHint: {warning}"));
        }
        return Err(error.into());
    }
}

fn plan_with_inferred_columns(
    run: &QueryContext<'_>,
    query: &Query,
    tables: &[Table],
) -> Result<PlannedQuery, PlanError> {
    plan(
        query,
        &Vec::from_iter(tables.iter().map(|table| table.layout().to_engine_table())),
        &run.settings.functions,
    )
}

fn mixed_type_warnings(attempt: &Attempt<'_, '_>, mentions: &ColumnUsage) -> Vec<String> {
    attempt
        .tables()
        .iter()
        .filter_map(Table::inferred_topic)
        .flat_map(|inferred| inferred.mixed_column_warnings(mentions))
        .collect()
}
