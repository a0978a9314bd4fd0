//! Plans GROUP BY, WINDOW and HAVING.

use std::sync::Arc;

use indexmap::IndexSet;
use ottla_sql_formats::{Format, FormatSpec};
use ottla_sql_functions::{FunctionKind, function};
use ottla_sql_language::ast::{
    Expr, ExprKind, JoinKind, MAX_WINDOWS_PER_ROW, SourceKind, Window, WindowKind,
};
use ottla_sql_language::{
    Column, LogicalSchema, Name, ROWTIME, SqlError, SqlResult, Value, is_window_bound, quoted,
};

use super::context::{
    Context, INFINITE_GRACE_MS, changes_key, compile_term, key_columns, to_nullable_format,
    type_of, value_format,
};
use super::projection::{
    DUPLICATE_KEY_HINT, NO_VALUE_COLUMNS_ERROR, Select, check_distinct, missing_keys_error,
};
use crate::analysis::scope::column_name;
use crate::analysis::{Analysis, QueryKind, is_call_of};
use crate::source::{KeyFormat, WindowInfo, WindowType, window_bounds};
use crate::step::{Aggregation, Op, Step, Windowing};
use crate::wording::{join_commas, join_with_conjunction, plural, reject_at};

const DAY_MS: i64 = 86_400_000;

struct AggregateUsage<'a> {
    groups: &'a [Expr],
    is_windowed: bool,
    calls: IndexSet<Expr>,
    /// The columns used outside aggregate calls, which must be stored with the state.
    kept: IndexSet<Name>,
    /// Indexes of the GROUP BY columns that are read from the key rather than stored.
    from_key: Vec<usize>,
}

/// Plans the aggregation and its projection. `sink` names a persistent query's output.
pub(crate) fn plan(
    input: Step,
    selects: &[Select],
    analysis: &Analysis,
    context: &Context<'_>,
    sink: Option<&Name>,
) -> SqlResult<Step> {
    let scope = &analysis.scope;
    let mut groups = analysis
        .group_by
        .iter()
        .map(|group| scope.flatten(group))
        .collect::<SqlResult<Vec<_>>>()?;
    let mut seen = IndexSet::new();
    if let Some(twice) = analysis.group_by.iter().find(|group| !seen.insert(*group)) {
        return reject_at(
            twice.place,
            format!("Duplicate GROUP BY expression: {twice}"),
        );
    }
    // Without GROUP BY, a constant puts all rows into one group.
    if groups.is_empty() {
        groups.push(Expr::literal(Value::Bytes(vec![1].into())));
    }
    let having = analysis
        .having
        .as_ref()
        .map(|having| scope.flatten(having))
        .transpose()?;
    let values: Vec<_> = selects
        .iter()
        .filter(|(_, expression)| sink.is_none() || !groups.contains(expression))
        .cloned()
        .collect();
    let is_windowed = analysis.window.is_some();
    let mut uses = AggregateUsage {
        groups: &groups,
        is_windowed,
        calls: IndexSet::new(),
        kept: IndexSet::new(),
        from_key: Vec::new(),
    };
    uses.check(selects, having.as_ref(), analysis)?;
    values
        .iter()
        .map(|(_, expression)| expression)
        .chain(&having)
        .for_each(|expression| uses.keep(expression));
    if let Some(stored) = &context.stored_before {
        uses.keep_store_layout(stored);
    }

    let key = output_key(&input, &groups, selects, &uses, context)?;
    if values.is_empty() {
        return reject_at(analysis.place, NO_VALUE_COLUMNS_ERROR);
    }
    let having = having
        .map(|having| context.condition(&having, "HAVING", &input.schema))
        .transpose()?;
    if let Some(sink) = sink {
        check_groups_are_selected(&groups, selects, &uses, analysis, sink)?;
    }

    let mut step = aggregate(
        prune_input_columns(input, &uses, analysis, context)?,
        &uses,
        analysis,
        context,
    )?;
    if let Some(having) = having {
        step = context.filter(
            step,
            "Aggregate.HavingFilter",
            &uses.substitute_results(&having)?,
        )?;
    }
    let values = values
        .iter()
        .map(|(alias, expression)| Ok((alias.clone(), uses.substitute_results(expression)?)))
        .collect::<SqlResult<Vec<_>>>()?;
    let step = context.project(step, "Aggregate.Project", key, &values)?;
    check_distinct(&step.schema, sink.is_some(), analysis.place)?;
    Ok(step)
}

impl AggregateUsage<'_> {
    /// Collects the aggregate calls, and rejects columns that are neither aggregated nor grouped.
    fn check(
        &mut self,
        selects: &[Select],
        having: Option<&Expr>,
        analysis: &Analysis,
    ) -> SqlResult<()> {
        let mut ungrouped_selects = Vec::new();
        for (_, expression) in selects {
            if !self.visit(expression, None, true)?.is_empty() {
                ungrouped_selects.push(expression);
            }
        }

        for group in self.groups {
            if let Some(Expr {
                kind: ExprKind::Call { name, .. },
                place,
            }) = group
                .walk()
                .find(|node| is_call_of(node, FunctionKind::Aggregate))
            {
                return reject_at(
                    *place,
                    format!(
                        "GROUP BY does not support aggregate functions: {name} is an aggregate \
                         function."
                    ),
                );
            }

            self.visit(group, None, false)?;
        }

        let ungrouped_having = having
            .map(|having| self.visit(having, None, false))
            .transpose()?
            .unwrap_or_default();

        if self.calls.is_empty() {
            return reject_at(
                analysis.place,
                "GROUP BY requires aggregate functions in either the SELECT or HAVING clause.",
            );
        }

        if let Some(first) = ungrouped_selects.first() {
            let advice = "Either add the column(s) to the GROUP BY or remove them from the SELECT.";
            return reject_at(
                first.place,
                format!(
                    "Non-aggregate SELECT expression(s) not part of GROUP BY: {}\n{advice}",
                    join_commas(&ungrouped_selects)
                ),
            );
        }

        if let Some(first) = ungrouped_having.first() {
            let advice =
                "Consider switching the HAVING clause to a WHERE clause before the GROUP BY.";
            return reject_at(
                first.place,
                format!(
                    "Non-aggregate HAVING expression not part of GROUP BY: {}\n{advice}",
                    join_commas(&ungrouped_having)
                ),
            );
        }

        Ok(())
    }

    /// Collects aggregate calls, and returns the columns that are neither aggregated nor grouped.
    /// `call` is the enclosing aggregate function, if any.
    fn visit<'e>(
        &mut self,
        expression: &'e Expr,
        mut call: Option<&'e Name>,
        allows_bounds: bool,
    ) -> SqlResult<Vec<&'e Expr>> {
        let mut ungrouped = Vec::new();
        match &expression.kind {
            ExprKind::Column { name, .. }
                if self.is_windowed
                    && is_window_bound(name)
                    && (call.is_some() || !allows_bounds) =>
            {
                let rule = "can only be used in the SELECT clause of windowed aggregations and can \
                            not be passed to aggregate functions.";
                return reject_at(
                    expression.place,
                    format!("Window bounds column {name} {rule}"),
                );
            }
            ExprKind::Column { name, .. } if self.is_windowed && is_window_bound(name) => {}
            ExprKind::Column { .. } if call.is_none() => ungrouped.push(expression),
            ExprKind::Call { name, .. } if function(name).is_none() => {
                return reject_at(
                    expression.place,
                    format!("Can't find any functions with the name '{name}'"),
                );
            }
            ExprKind::Call { name, .. } if is_call_of(expression, FunctionKind::Aggregate) => {
                if let Some(outer) = call {
                    return reject_at(
                        expression.place,
                        format!("Aggregate functions can not be nested: {outer}({name}())"),
                    );
                }
                self.calls.insert(expression.clone());
                call = Some(name);
            }
            _ => {}
        }

        for child in expression.children() {
            ungrouped.extend(self.visit(child, call, allows_bounds)?);
        }

        Ok(if self.groups.contains(expression) {
            Vec::new()
        } else {
            ungrouped
        })
    }

    fn keep(&mut self, expression: &Expr) {
        match column_name(expression) {
            Some(name) if self.is_windowed && is_window_bound(name) => {}
            Some(name) => drop(self.kept.insert(name.clone())),
            None if self.calls.contains(expression) => {}
            None => expression
                .children()
                .into_iter()
                .for_each(|child| self.keep(child)),
        }
    }

    /// Reads newly used key columns, as in `AS_VALUE(k)`, from the key. An upgrade then keeps the
    /// store layout, and old rows get the column too.
    fn keep_store_layout(&mut self, stored: &[Name]) {
        for (index, group) in self.groups.iter().enumerate() {
            if column_name(group)
                .is_some_and(|name| !stored.contains(name) && self.kept.shift_remove(name))
            {
                self.from_key.push(index);
            }
        }
    }

    /// Replaces each aggregate call with its result column.
    fn substitute_results(&self, expression: &Expr) -> SqlResult<Expr> {
        expression.rewrite(&mut |node| {
            let index = if matches!(node.kind, ExprKind::Call { .. }) {
                self.calls.get_index_of(node)
            } else {
                None
            };
            Ok(index.map(|index| Expr {
                place: node.place,
                ..Expr::column(result_name(index))
            }))
        })
    }
}

fn result_name(index: usize) -> String {
    format!("KSQL_AGG_VARIABLE_{index}")
}

/// Returns the output key columns, named by their SELECT aliases.
fn output_key(
    input: &Step,
    groups: &[Expr],
    selects: &[Select],
    uses: &AggregateUsage<'_>,
    context: &Context<'_>,
) -> SqlResult<Vec<Column>> {
    let bounds = window_bounds()
        .into_iter()
        .filter(|_| uses.is_windowed && input.key.window.is_none());
    let compiler = context.compiler(&input.schema.columns.iter().cloned().chain(bounds).collect());
    let columns = selects.iter().map(|(alias, expression)| {
        Ok(Column::value(
            alias.clone(),
            type_of(&compiler, expression)?,
        ))
    });

    check_distinct(
        &columns.collect::<SqlResult<_>>()?,
        false,
        selects
            .last()
            .map(|(_, last)| last.place)
            .unwrap_or_default(),
    )?;

    let mut key = key_columns(&compiler, &input.schema, groups)?;
    for (column, group) in key.iter_mut().zip(groups) {
        match &selects
            .iter()
            .filter(|(_, expression)| expression == group)
            .collect::<Vec<_>>()[..]
        {
            [] => {}
            [(alias, _)] => column.name = alias.clone(),
            several => {
                let aliases =
                    join_with_conjunction(several.iter().map(|(alias, _)| quoted(alias)), "and");
                return reject_at(
                    several[1].1.place,
                    format!(
                        "The projection contains a key column more than once: \
                         {aliases}.\n{DUPLICATE_KEY_HINT}"
                    ),
                );
            }
        }
    }

    Ok(key)
}

/// Checks that a query that writes to `sink` has a GROUP BY, and selects all its expressions.
fn check_groups_are_selected(
    groups: &[Expr],
    selects: &[Select],
    uses: &AggregateUsage<'_>,
    analysis: &Analysis,
    sink: &Name,
) -> SqlResult<()> {
    if analysis.group_by.is_empty() {
        let text = |call: &Expr| match &call.kind {
            ExprKind::Call { name, arguments } if arguments.is_empty() => {
                format!("{name}({ROWTIME})")
            }
            _ => call.to_string(),
        };
        let calls = join_commas(uses.calls.iter().map(text));
        return reject_at(
            analysis.place,
            format!(
                "CREATE TABLE AS SELECT statement does not support aggregate function [{calls}] \
                 without a GROUP BY clause."
            ),
        );
    }

    let missing: Vec<_> = groups
        .iter()
        .filter(|group| !selects.iter().any(|(_, expression)| expression == *group))
        .cloned()
        .collect();

    if missing.is_empty() {
        Ok(())
    } else {
        Err(missing_keys_error(sink, "grouping expression", &missing).at(missing[0].place))
    }
}

/// Drops columns that the aggregation does not read, to keep the repartition topic small.
fn prune_input_columns(
    input: Step,
    uses: &AggregateUsage<'_>,
    analysis: &Analysis,
    context: &Context<'_>,
) -> SqlResult<Step> {
    let mut names = uses.kept.clone();
    names.extend(
        uses.groups
            .iter()
            .chain(&uses.calls)
            .flat_map(Expr::walk)
            .filter_map(column_name)
            .cloned(),
    );

    let mut selects: Vec<Select> = names
        .into_iter()
        .map(|name| (name.clone(), Expr::column(name)))
        .collect();
    if selects.is_empty() {
        // Keep one column: some formats write an empty row as null, which aggregations skip.
        let time = ExprKind::Column {
            source: Some(analysis.scope.first().alias.clone()),
            name: ROWTIME.into(),
        };
        selects.push((ROWTIME.into(), analysis.scope.flatten(&time.into())?));
    }

    let key = input.key_columns();
    context.materialize(
        context.project(input, "Aggregate.Prepare", key, &selects)?,
        "Aggregate-Prepare-Last",
    )
}

/// Plans the aggregation step with its repartition topic and store. Its columns are the key, the
/// kept columns, the aggregate results, the columns copied from the key, and any window bounds.
fn aggregate(
    input: Step,
    uses: &AggregateUsage<'_>,
    analysis: &Analysis,
    context: &Context<'_>,
) -> SqlResult<Step> {
    let compiler = context.compiler(&input.schema);
    let is_table = input.kind == SourceKind::Table;
    let key = key_columns(&compiler, &input.schema, uses.groups)?;

    // After an outer join, the join column can be NULL even though the record key is set.
    let key_may_differ = context.purpose == QueryKind::OneOff
        && analysis
            .joins
            .iter()
            .any(|join| join.kind != JoinKind::Inner);
    let regroups = is_table
        || key_may_differ
        || input.key.window.is_some()
        || changes_key(&input.key_columns(), uses.groups);
    let spec = if input.key.spec.format == Format::None {
        FormatSpec::new(context.settings.key_format())
    } else {
        input.key.spec.clone()
    };
    let mut format = if regroups {
        KeyFormat { spec, window: None }.for_key(&key)
    } else {
        input.key.clone()
    };

    let by = uses
        .groups
        .iter()
        .filter(|_| regroups)
        .map(|group| compile_term(&compiler, group, "Group By"))
        .collect::<SqlResult<_>>()?;

    if let Some(window) = analysis.window.as_ref().filter(|_| is_table) {
        return reject_at(
            window.at.0,
            "Windowing not supported for table aggregations.",
        );
    }

    let compile = |call: &Expr| {
        Ok((
            call.clone(),
            compiler
                .aggregate(call)
                .map_err(|error| error.at(call.place))?,
        ))
    };

    let calls = uses
        .calls
        .iter()
        .map(compile)
        .collect::<SqlResult<Vec<_>>>()?;
    let without_undo: Vec<_> = calls
        .iter()
        .filter(|(_, aggregate)| is_table && !aggregate.can_undo())
        .map(|(call, _)| call)
        .collect();

    if let Some(first) = without_undo.first() {
        let names: IndexSet<_> = without_undo
            .iter()
            .filter_map(|call| {
                if let ExprKind::Call { name, .. } = &call.kind {
                    Some(name)
                } else {
                    None
                }
            })
            .collect();

        let ending = plural(names.len());
        let names = join_with_conjunction(&names, "and");
        return reject_at(
            first.place,
            format!(
                "The aggregation function{ending} {names} cannot be applied to a table source, \
                 only to a stream source."
            ),
        );
    }

    let values = to_nullable_format(value_format(&input));
    let grouped = key.iter().chain(input.schema.value()).cloned().collect();
    let repartition = (regroups || input.is_rekeyed())
        .then(|| context.internal("Aggregate-GroupBy", &grouped, &format, &values))
        .transpose()?;
    let kept: Vec<_> = uses
        .kept
        .iter()
        .filter_map(|name| input.schema.find_value(name))
        .collect();
    let leading_columns = || {
        key.iter()
            .chain(kept.iter().map(|(_, column)| *column))
            .cloned()
    };

    let states = calls.iter().enumerate().map(|(index, (_, aggregate))| {
        Column::value(result_name(index), aggregate.state_type().clone())
    });
    let store = context
        .internal(
            "Aggregate-Aggregate-Materialize",
            &leading_columns().chain(states).collect(),
            &format,
            &values,
        )
        .map_err(|error| {
            let advice = "One of the functions used in the statement has an intermediate type that \
                          the value format can not handle. Please remove the function or change \
                          the format.\n";
            if error.message.starts_with("Value format") {
                error.prefixed(advice)
            } else {
                error
            }
        })?;

    let window = analysis
        .window
        .as_ref()
        .map(|window| plan_windowing(window, analysis.is_final, context.purpose))
        .transpose()?;
    format.window = analysis.window.as_ref().map(window_info);

    let results = calls.iter().enumerate().map(|(index, (_, aggregate))| {
        Column::value(result_name(index), aggregate.result_type().clone())
    });

    let copies = uses.from_key.iter().filter_map(|&index| {
        Some(
            input
                .schema
                .find_value(column_name(&uses.groups[index])?)?
                .1
                .clone(),
        )
    });

    let schema: LogicalSchema = leading_columns()
        .chain(results)
        .chain(copies)
        .chain(window.iter().flat_map(|_| window_bounds()))
        .collect();

    let kept = kept.iter().map(|(index, _)| *index).collect();
    let aggregation = Aggregation {
        by,
        repartition,
        store,
        kept,
        from_key: uses.from_key.clone(),
        calls,
        window,
    };

    Ok(Step {
        kind: SourceKind::Table,
        key: format,
        ..input.then(
            "Aggregate.Aggregate",
            Op::Aggregate(Arc::new(aggregation)),
            schema,
        )
    })
}

fn window_info(window: &Window) -> WindowInfo {
    match window.kind {
        WindowKind::Tumbling { size } => WindowInfo {
            kind: WindowType::Tumbling,
            size_ms: Some(size.millis()),
        },
        WindowKind::Hopping { size, .. } => WindowInfo {
            kind: WindowType::Hopping,
            size_ms: Some(size.millis()),
        },
        WindowKind::Session { .. } => WindowInfo {
            kind: WindowType::Session,
            size_ms: None,
        },
    }
}

/// Validates a window and fills in its default grace period. A session window's `size` is its gap,
/// and it has no `advance`.
fn plan_windowing(window: &Window, is_final: bool, purpose: QueryKind) -> SqlResult<Windowing> {
    let (size, advance) = match window.kind {
        WindowKind::Tumbling { size } => (size.millis(), Some(size.millis())),
        WindowKind::Hopping { size, advance } => (size.millis(), Some(advance.millis())),
        WindowKind::Session { gap } => (gap.millis(), None),
    };
    let grace = window
        .grace
        .map_or(if is_final { 0 } else { (DAY_MS - size).max(0) }, |grace| {
            grace.millis()
        });
    let retention = window.retention.map(|retention| retention.millis());

    let problem = match (advance, retention) {
        (Some(_), _) if size <= 0 => "Window size (sizeMs) must be larger than zero.".to_owned(),
        (None, _) if size <= 0 => {
            "Gap time (inactivityGapMs) cannot be zero or negative.".to_owned()
        }
        _ if size.max(grace).max(retention.unwrap_or(0)) > INFINITE_GRACE_MS => {
            format!("Window durations must be at most {INFINITE_GRACE_MS} ms.")
        }
        (Some(advance), _) if advance <= 0 || advance > size => {
            format!(
                "Window advancement interval should be more than zero and less than window \
                 duration which is {size} ms, but given advancement interval is: {advance} ms"
            )
        }
        (Some(advance), _) if size / advance > MAX_WINDOWS_PER_ROW => {
            format!(
                "Each row would fall into {} windows, and the limit is {MAX_WINDOWS_PER_ROW}. \
                 Increase ADVANCE BY.",
                size / advance
            )
        }
        _ if purpose == QueryKind::OneOff => {
            return Ok(Windowing {
                size,
                advance,
                grace: INFINITE_GRACE_MS,
                retention: None,
                is_final: false,
            });
        }
        (_, Some(retention)) if retention < size + grace => format!(
            "The retention period of the {} store Aggregate-Aggregate-Materialize must be no \
             smaller than its {} plus the grace period. Got {}=[{size}], grace=[{grace}], \
             retention=[{retention}]",
            if advance.is_some() {
                "window"
            } else {
                "session"
            },
            if advance.is_some() {
                "window size"
            } else {
                "session inactivity gap"
            },
            if advance.is_some() { "size" } else { "gap" },
        ),
        _ => {
            return Ok(Windowing {
                size,
                advance,
                grace,
                retention,
                is_final,
            });
        }
    };

    Err(SqlError::new(problem).at(window.at.0))
}
