//! Turns an analysed query into steps: joins, WHERE, PARTITION BY, table functions, and then an
//! aggregation or a projection.

pub(crate) mod aggregation;
pub(crate) mod context;
mod join;
mod join_keys;
pub(crate) mod projection;

use ottla_sql_functions::FunctionKind;
use ottla_sql_language::ast::{Expr, ExprKind, SourceKind};
use ottla_sql_language::{
    Column, LogicalSchema, Name, SqlError, SqlResult, Value, WINDOWEND, WINDOWSTART, quoted,
};

use self::context::{
    Context, WINDOWED_REPARTITION, changes_key, convert_rowtime_literals, source_format,
    time_column, to_nullable_format,
};
pub(crate) use self::join::CopartitionedSources;
use self::join_keys::JoinKey;
use self::projection::{
    NO_VALUE_COLUMNS_ERROR, Select, check_distinct, coerce_decimal_literals, expand_source_star,
    expand_star, missing_join_key_error, missing_keys_error, take_key,
};
use crate::analysis::scope::column_name;
use crate::analysis::{Analysis, is_call_of};
use crate::properties::{NEW_PLANNER, SUPPRESS};
use crate::source::TimestampColumn;
use crate::step::{Op, Step};
use crate::wording::{error_with_position, join_commas, plural, reject_at};

#[derive(Clone, Copy)]
pub(crate) struct SinkTarget<'a> {
    pub(crate) name: &'a Name,
    /// The columns of the stream that `INSERT INTO` names.
    pub(crate) existing: Option<&'a LogicalSchema>,
    pub(crate) timestamp: Option<&'a TimestampColumn>,
    /// Whether a table derived from Protobuf is itself written as non-nullable Protobuf.
    pub(crate) loses_nulls: bool,
}

pub(crate) struct PlannedQuery {
    pub(crate) step: Step,
    pub(crate) copartitioned: Vec<CopartitionedSources>,
    pub(crate) warnings: Vec<String>,
    /// For each column of a transient query, the key column or window bound that it copies.
    pub(crate) repeats_key: Vec<Option<KeyField>>,
}

#[derive(Clone, Copy)]
pub(crate) enum KeyField {
    Column(usize),
    Start,
    End,
}

fn key_fields(selects: &[Select], key: &[Expr]) -> Vec<Option<KeyField>> {
    let field = |(_, expression): &Select| match column_name(expression).map(|name| &**name) {
        Some(WINDOWSTART) => Some(KeyField::Start),
        Some(WINDOWEND) => Some(KeyField::End),
        _ => key
            .iter()
            .position(|part| part == expression)
            .map(KeyField::Column),
    };
    selects.iter().map(field).collect()
}

pub(crate) fn plan(
    analysis: &Analysis,
    context: &Context<'_>,
    target: Option<SinkTarget<'_>>,
) -> SqlResult<PlannedQuery> {
    let scope = &analysis.scope;
    let (mut step, join_key, copartitioned, warnings) = if scope.is_join() {
        let joined = join::plan(analysis, context)?;
        (
            joined.step,
            Some(joined.key),
            joined.copartitioned,
            joined.warnings,
        )
    } else {
        (
            context.materialize(
                context.read("KsqlTopic", &scope.first().source, false)?,
                "KsqlTopic-Reduce",
            )?,
            None,
            Vec::new(),
            Vec::new(),
        )
    };

    let synthetic = step
        .schema
        .key()
        .filter(|_| matches!(join_key, Some(JoinKey::Synthetic)))
        .map(|column| column.name.clone());
    let mut star_columns: Vec<Name> = synthetic
        .chain((0..scope.sources.len()).flat_map(|position| expand_source_star(analysis, position)))
        .collect();

    if let Some(filter) = &analysis.filter {
        // Convert literals first: in a join, flattening renames ROWTIME and the window bounds.
        let filter = if scope.is_join() {
            &convert_rowtime_literals(filter)?
        } else {
            filter
        };
        let condition = context.condition(&scope.flatten(filter)?, "WHERE", &step.schema)?;
        step = context.filter(step, "WhereFilter", &condition)?;
    }

    let partition_by = analysis
        .partition_by
        .iter()
        .map(|expression| scope.flatten(expression))
        .collect::<SqlResult<Vec<_>>>()?;

    if !partition_by.is_empty() {
        step = plan_partition_by(step, &partition_by, context)?;
        star_columns = expand_star(&step.schema);
    }

    let mut selects =
        projection::resolve_selects(analysis, &star_columns, &context.compiler(&step.schema))?;
    check_synthetic_keys(&selects, &step.schema, analysis)?;

    let key_names: Vec<_> = step
        .schema
        .key()
        .map(|column| column.name.clone())
        .collect();
    let repeats_key;
    if analysis.is_aggregation {
        let groups = analysis
            .group_by
            .iter()
            .map(|group| scope.flatten(group))
            .collect::<SqlResult<Vec<_>>>()?;
        repeats_key = key_fields(&selects, &groups);
        step = aggregation::plan(
            step,
            &selects,
            analysis,
            context,
            target.map(|target| target.name),
        )?;
    } else {
        if let Some(window) = &analysis.window {
            return Err(error_with_position(
                window.at.0,
                "WINDOW clause requires a GROUP BY clause.",
            ));
        }

        if let Some(having) = &analysis.having {
            return reject_at(
                having.place,
                "HAVING requires a GROUP BY clause. Use WHERE to filter rows.",
            );
        }

        // A selected PARTITION BY expression reads the key column that it became.
        for (_, expression) in &mut selects {
            if let Some((_, name)) = partition_by
                .iter()
                .zip(&key_names)
                .find(|(by, _)| *by == expression)
            {
                *expression = Expr {
                    place: expression.place,
                    ..Expr::column(name.clone())
                };
            }
        }

        repeats_key = key_fields(
            &selects,
            &key_names.into_iter().map(Expr::column).collect::<Vec<_>>(),
        );

        step = project(
            explode(step, &mut selects, context)?,
            selects,
            analysis,
            context,
            target,
            join_key,
        )?;
    }

    if analysis.is_final && !context.settings.is_on(SUPPRESS) {
        return reject_at(
            analysis.place,
            format!(
                "Suppression is currently disabled. You can enable it by setting {} to true",
                SUPPRESS.name
            ),
        );
    }

    if analysis.is_final && analysis.window.is_none() {
        return reject_at(
            analysis.place,
            "EMIT FINAL is only supported for windowed aggregations.",
        );
    }

    Ok(PlannedQuery {
        step,
        copartitioned,
        warnings,
        repeats_key,
    })
}

/// Rejects unresolved synthetic key names, which the analysis phase does not check.
fn check_synthetic_keys(
    selects: &[Select],
    schema: &LogicalSchema,
    analysis: &Analysis,
) -> SqlResult<()> {
    let mut columns = selects
        .iter()
        .filter(|_| analysis.scope.is_join())
        .flat_map(|(_, expression)| expression.walk());
    let is_unknown = |name: &Name| {
        name.starts_with(ottla_sql_language::aliases::SYNTHETIC_KEY) && schema.find(name).is_none()
    };
    columns
        .find(|node| column_name(node).is_some_and(is_unknown))
        .map_or(Ok(()), |node| {
            Err(error_with_position(
                node.place,
                format!("Column '{node}' {}.", SqlError::UNRESOLVED),
            ))
        })
}

/// Re-keys a stream, unless `by` is its key already. `PARTITION BY NULL` removes the key.
fn plan_partition_by(step: Step, by: &[Expr], context: &Context<'_>) -> SqlResult<Step> {
    let place = by[0].place;
    let has_null = by
        .iter()
        .any(|expression| expression.kind == ExprKind::Literal(Value::Null));
    if has_null && by.len() > 1 {
        return reject_at(place, "Cannot PARTITION BY multiple columns including NULL");
    }
    if !changes_key(&step.key_columns(), by) {
        return Ok(step);
    }

    if step.kind == SourceKind::Table {
        let advice = match &step.key_columns()[..] {
            [only] => format!(
                "make sure that the criteria uses the TABLE's key column {} instead of [{}]",
                only.name,
                join_commas(by)
            ),
            _ => "joins on tables with multiple columns is not yet supported.".to_owned(),
        };
        return reject_at(
            place,
            format!("Cannot repartition a TABLE source. If this is a join, {advice}"),
        );
    }

    if step.key.window.is_some() {
        return reject_at(place, WINDOWED_REPARTITION);
    }

    let format = step.key.clone();
    context.rekey(
        step,
        "PartitionBy",
        if has_null { &[] } else { by },
        &format,
    )
}

/// Replaces each table function call with a reference to a new column holding its result.
fn explode(step: Step, selects: &mut [Select], context: &Context<'_>) -> SqlResult<Step> {
    let compiler = context.compiler(&step.schema);
    let mut schema = step.schema.clone();
    let mut functions = Vec::new();
    for (_, expression) in selects {
        *expression = expression.rewrite(&mut |node| {
            if !is_call_of(node, FunctionKind::Table) {
                return Ok(None);
            }

            let function = compiler
                .table_function(node)
                .map_err(|error| error.at(node.place))?;
            let column = Column::value(
                format!("KSQL_SYNTH_{}", functions.len()),
                function.sql_type().clone(),
            );
            let replacement = Expr {
                place: node.place,
                ..Expr::column(column.name.clone())
            };
            schema.columns.push(column);
            functions.push(function);
            Ok(Some(replacement))
        })?;
    }

    Ok(if functions.is_empty() {
        step
    } else {
        step.then("FlatMap", Op::Explode(functions), schema)
    })
}

/// Plans the SELECT list of a query without aggregation. Only persistent queries have a `target`.
fn project(
    mut step: Step,
    mut selects: Vec<Select>,
    analysis: &Analysis,
    context: &Context<'_>,
    target: Option<SinkTarget<'_>>,
    join_key: Option<JoinKey>,
) -> SqlResult<Step> {
    if target.is_some() && context.settings.is_on(NEW_PLANNER) {
        step = keep_selected_key_columns(step, &selects, context)?;
    }

    let (key, unselected_keys) = if target.is_some() {
        take_key(&mut selects, &step.schema)?
    } else {
        (step.key_columns(), Vec::new())
    };
    if let Some(existing) = target.and_then(|target| target.existing) {
        coerce_decimal_literals(&mut selects, existing, &context.compiler(&step.schema))?;
    }

    let own_key: Vec<_> = step
        .schema
        .key()
        .map(|column| Expr::column(column.name.clone()))
        .collect();
    let step = context.project(step, "Project", key, &selects)?;
    check_distinct(
        &step.schema,
        target.is_some() && unselected_keys.is_empty(),
        analysis.place,
    )?;
    if selects.is_empty() {
        return reject_at(analysis.place, NO_VALUE_COLUMNS_ERROR);
    }

    // Only validates the TIMESTAMP column.
    target
        .and_then(|target| target.timestamp)
        .map(|timestamp| time_column(&step.schema, timestamp))
        .transpose()?;

    match target {
        Some(target) if !unselected_keys.is_empty() => {
            Err(
                missing_key_error(target.name, &unselected_keys, &own_key, analysis, join_key)
                    .at(analysis.place),
            )
        }
        // Pull queries read this store, so it must represent NULL like the sink topic does.
        _ => {
            let own = source_format(&step);
            let format = if target.is_some_and(|target| target.loses_nulls) {
                own
            } else {
                to_nullable_format(own)
            };
            context.materialize_as(step, "Project-Last", &format)
        }
    }
}

/// Keeps only a stream's selected key columns, in SELECT order, like ksqlDB's new planner.
fn keep_selected_key_columns(
    step: Step,
    selects: &[Select],
    context: &Context<'_>,
) -> SqlResult<Step> {
    let is_key = |expression: &&Expr| {
        column_name(expression).is_some_and(|name| step.schema.find_key(name).is_some())
    };
    let key: Vec<_> = selects
        .iter()
        .map(|(_, expression)| expression)
        .filter(is_key)
        .cloned()
        .collect::<indexmap::IndexSet<_>>()
        .into_iter()
        .collect();

    if step.kind == SourceKind::Table
        || step.key.window.is_some()
        || key
            .iter()
            .filter_map(column_name)
            .eq(step.schema.key().map(|column| &column.name))
    {
        return Ok(step);
    }

    let format = step.key.clone();
    context.rekey(step, "SelectKey", &key, &format)
}

fn missing_key_error(
    sink: &str,
    missing: &[Name],
    key: &[Expr],
    analysis: &Analysis,
    join_key: Option<JoinKey>,
) -> SqlError {
    match join_key {
        _ if !analysis.partition_by.is_empty() => {
            missing_keys_error(sink, "partitioning expression", &analysis.partition_by)
        }
        None => missing_keys_error(sink, "key column", key),
        Some(JoinKey::Columns(viable)) => missing_join_key_error(sink, &viable, false),
        Some(JoinKey::Synthetic) => missing_join_key_error(sink, key, true),
        Some(JoinKey::Foreign) => {
            let table = &analysis.scope.first().alias;
            let ending = plural(missing.len());
            // Strip the `ALIAS_` prefix that columns have in a join.
            let names = join_commas(
                missing
                    .iter()
                    .map(|name| quoted(name.get(table.len() + 1..).unwrap_or(name))),
            );
            SqlError::new(format!(
                "Primary key column{ending} missing in projection. For foreign-key table-table \
                 joins, the projection must include all primary key columns from the left input \
                 table ({}). Missing column{ending}: {names}.",
                quoted(table)
            ))
        }
    }
}
