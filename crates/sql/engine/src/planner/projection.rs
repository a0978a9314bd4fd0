//! Resolves SELECT items to named expressions, and checks that the key is selected.

use std::collections::HashSet;

use ottla_sql_functions::Compiler;
use ottla_sql_language::aliases::join_column_name;
use ottla_sql_language::ast::{Expr, ExprKind};
use ottla_sql_language::{
    Column, LogicalSchema, Name, Namespace, Span, SqlError, SqlResult, SqlType, Value,
    is_pseudo_column, is_window_bound, quoted,
};

use crate::analysis::scope::column_name;
use crate::analysis::{Analysis, SelectEntry};
use crate::wording::{join_commas, join_with_conjunction, plural, reject_at};

/// An alias and an expression over the columns of a step.
pub(crate) type Select = (Name, Expr);

pub(crate) const NO_VALUE_COLUMNS_ERROR: &str = "The projection contains no value columns.";

pub(crate) const DUPLICATE_KEY_HINT: &str = "Each key column must only be in the projection once. \
                                             If you intended to copy the key into the value, then \
                                             consider using the AS_VALUE function to indicate \
                                             which key reference should be copied.";

pub(crate) fn identity_select(column: &Column) -> Select {
    (column.name.clone(), Expr::column(column.name.clone()))
}

/// Expands `*`: the key, the window bounds, then the other columns.
pub(crate) fn expand_star(schema: &LogicalSchema) -> Vec<Name> {
    let bounds = schema
        .value()
        .filter(|column| is_window_bound(&column.name));
    let others = schema.value().filter(|column| {
        !is_window_bound(&column.name)
            && !is_pseudo_column(&column.name)
            && schema.find_key(&column.name).is_none()
    });
    schema
        .key()
        .chain(bounds)
        .chain(others)
        .map(|column| column.name.clone())
        .collect()
}

pub(crate) fn expand_source_star(analysis: &Analysis, position: usize) -> Vec<Name> {
    let aliased = &analysis.scope.sources[position];
    let names = expand_star(&aliased.source.query_schema());
    if analysis.scope.is_join() {
        names
            .iter()
            .map(|name| join_column_name(&aliased.alias, name))
            .collect()
    } else {
        names
    }
}

/// Resolves the SELECT items. `all` is the expansion of `*`.
pub(crate) fn resolve_selects(
    analysis: &Analysis,
    all: &[Name],
    compiler: &Compiler<'_>,
) -> SqlResult<Vec<Select>> {
    let mut selects = Vec::new();
    for item in &analysis.items {
        match item {
            SelectEntry::Single(expression, alias) => {
                selects.push((alias.clone(), analysis.scope.flatten(expression)?))
            }
            SelectEntry::All(position, place) => {
                let names = position.filter(|_| analysis.scope.is_join()).map_or_else(
                    || all.to_vec(),
                    |position| expand_source_star(analysis, position),
                );
                selects.extend(names.into_iter().map(|name| {
                    (
                        name.clone(),
                        Expr {
                            place: *place,
                            ..Expr::column(name)
                        },
                    )
                }));
            }
            SelectEntry::Fields(base) => {
                let base = analysis.scope.flatten(base)?;
                let Some(SqlType::Struct(fields)) = compiler.type_of(&base)? else {
                    let what = match &base.kind {
                        ExprKind::Column { name, .. } => format!("Column {}", quoted(name)),
                        ExprKind::Dereference { field, .. } => format!("Field {field}"),
                        _ => base.to_string(),
                    };
                    return reject_at(base.place, format!("{what} is not a STRUCT type."));
                };

                let field = |name: &Name| {
                    Expr::new(
                        ExprKind::Dereference {
                            base: Box::new(base.clone()),
                            field: name.clone(),
                        },
                        base.place,
                    )
                };

                selects.extend(
                    fields
                        .iter()
                        .map(|each| (each.name.clone(), field(&each.name))),
                );
            }
        }
    }

    Ok(selects)
}

/// Removes the key columns and window bounds from a persistent query's `selects`. Returns the
/// aliased key columns, and the names of unselected key columns.
pub(crate) fn take_key(
    selects: &mut Vec<Select>,
    schema: &LogicalSchema,
) -> SqlResult<(Vec<Column>, Vec<Name>)> {
    let mut key = Vec::new();
    let mut missing = Vec::new();
    for column in schema.key() {
        let mut uses: Vec<_> = selects
            .extract_if(.., |(_, expression)| {
                column_name(expression) == Some(&column.name)
            })
            .collect();
        uses.sort_by(|a, b| a.0.cmp(&b.0));

        // The uses are sorted by alias, so the first and last differ if any two do.
        if let Some((_, last)) = uses.last().filter(|(alias, _)| *alias != uses[0].0) {
            let name = quoted(&column.name);
            let aliases = join_with_conjunction(uses.iter().map(|(alias, _)| alias), "and");
            return reject_at(
                last.place,
                format!(
                    "The projection contains a key column ({name}) more than once, aliased as: \
                     {aliases}.\n{DUPLICATE_KEY_HINT}"
                ),
            );
        }

        if uses.is_empty() {
            missing.push(column.name.clone());
            key.push(column.clone());
        }

        key.extend(uses.into_iter().map(|(name, _)| Column {
            name,
            ..column.clone()
        }));
    }

    selects.retain(|(alias, expression)| {
        !is_window_bound(alias) || column_name(expression) != Some(alias)
    });
    Ok((key, missing))
}

/// Coerces the numeric literals that `INSERT INTO` selects for DECIMAL columns, if they fit.
pub(crate) fn coerce_decimal_literals(
    selects: &mut [Select],
    target: &LogicalSchema,
    compiler: &Compiler<'_>,
) -> SqlResult<()> {
    for ((_, expression), column) in selects.iter_mut().zip(target.value()) {
        let integer_type =
            |text: String| SqlType::decimal(text.trim_start_matches('-').len() as i64, 0).ok();
        let literal_type = match &expression.kind {
            ExprKind::Literal(Value::Integer(number)) => integer_type(number.to_string()),
            ExprKind::Literal(Value::BigInt(number)) => integer_type(number.to_string()),
            ExprKind::Literal(Value::Decimal(_)) => compiler.type_of(expression)?,
            ExprKind::Literal(Value::Double(number)) => {
                let text = format!("{:?}", number.abs());
                let plain = text.split_once('.').filter(|_| !text.contains('e'));
                plain.and_then(|(whole, fraction)| {
                    SqlType::decimal((whole.len() + fraction.len()) as i64, fraction.len() as i64)
                        .ok()
                })
            }
            _ => None,
        };

        if literal_type.is_some_and(|own| is_assignable(&own, &column.sql_type)) {
            *expression = Expr::new(
                ExprKind::Cast {
                    value: Box::new(expression.clone()),
                    to: column.sql_type.clone(),
                },
                expression.place,
            );
        }
    }

    Ok(())
}

/// Whether the type `to` can hold every value of `from`.
pub(crate) fn is_assignable(from: &SqlType, to: &SqlType) -> bool {
    match (from, to) {
        (
            SqlType::Decimal { precision, scale },
            SqlType::Decimal {
                precision: most,
                scale: finest,
            },
        ) => scale <= finest && precision - scale <= most - finest,
        _ => from == to,
    }
}

/// Rejects duplicate column names. Only non-persistent queries may repeat the key.
pub(crate) fn check_distinct(
    schema: &LogicalSchema,
    is_persistent: bool,
    place: Span,
) -> SqlResult<()> {
    let mut seen = HashSet::new();
    if let Some(column) = schema
        .columns
        .iter()
        .find(|column| !seen.insert((&column.name, &column.namespace)))
    {
        let part = if column.namespace == Namespace::Key {
            "key"
        } else {
            "value"
        };
        return reject_at(
            place,
            format!("Duplicate {part} columns found in schema: {column}"),
        );
    }

    let clashes = join_commas(
        schema
            .key()
            .filter(|column| is_persistent && seen.contains(&(&column.name, &Namespace::Value)))
            .map(|column| quoted(&column.name)),
    );

    if clashes.is_empty() {
        Ok(())
    } else {
        reject_at(
            place,
            format!("Value columns clash with key columns: {clashes}"),
        )
    }
}

/// Builds the error for a projection that lacks some of `required`. `what` is the noun for them.
pub(crate) fn missing_keys_error(sink: &str, what: &str, required: &[Expr]) -> SqlError {
    let ending = plural(required.len());
    SqlError::new(format!(
        "Key{ending} missing from projection (ie, SELECT). \nThe query used to build {} must \
         include the {what}{ending} {} in its projection (eg, SELECT {}...).",
        quoted(sink),
        join_with_conjunction(required, "and"),
        join_commas(required)
    ))
}

/// Builds the error for a join that selects none of the `viable` key expressions.
pub(crate) fn missing_join_key_error(sink: &str, viable: &[Expr], is_synthetic: bool) -> SqlError {
    let first = join_commas(viable.first());
    let mut message = format!(
        "Key missing from projection (ie, SELECT). \nThe query used to build {} must include the \
         join expression{} {} in its projection (eg, SELECT {first}...).",
        quoted(sink),
        plural(viable.len()),
        join_with_conjunction(viable, "or")
    );
    if is_synthetic {
        message += &format!(
            "\n{first} was added as a synthetic key column because the join criteria did not match \
             any source column. This expression must be included in the projection and may be \
             aliased. "
        );
    }
    SqlError::new(message)
}
