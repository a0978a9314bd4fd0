//! Binds one SELECT: first all its clauses, then their operators in SQL evaluation order.

use ottla_sql_language::standard::{
    self as syntax, Distinct, ExprKind, GroupBy, OrderItem, Select,
};
use ottla_sql_language::{Span, SqlResult, Value, quoted_if_needed};

use super::items::Item;
use super::pending::{PendingCalls, SortExpr, Stage};
use super::relations::to_derived_table;
use super::rows::{Rows, append_tiebreakers};
use super::scope::{SelectScope, equals_ignoring_case, find_by_name, resolve_unqualified};
use super::{Binder, Output, Relation, reject_at};
use crate::expression::{ColumnId, Expr, Kind};
use crate::operators::sort_key;
use crate::plan::{Columns, SortKey};
use crate::tables::Role;
use crate::types::Type;

/// The expressions that are computed after GROUP BY.
struct AfterGrouping {
    items: Vec<Item>,
    having: Option<Expr>,
    qualify: Option<Expr>,
    order: Vec<SortExpr>,
    distinct_on: Vec<Expr>,
}

/// The columns that survive GROUP BY or DISTINCT.
struct Keys {
    /// Each key's expression, and its column.
    columns: Vec<(Expr, ColumnId)>,
    gone: Columns,
}

impl Keys {
    fn new(rows: &Rows, columns: Vec<(Expr, ColumnId)>) -> Keys {
        let mut gone = rows.plan.output_columns();
        columns.iter().for_each(|(_, id)| _ = gone.remove(id));
        Keys { columns, gone }
    }

    /// Replaces key expressions with their columns. Fails on an ungrouped column.
    fn replace(&self, value: &mut Expr) -> Result<(), ColumnId> {
        if let Some((_, id)) = self
            .columns
            .iter()
            .find(|(key, _)| key == value && key.as_constant().is_none())
        {
            *value = Expr::column(*id, value.ty.clone()).with_origin(value.origin);
            return Ok(());
        }
        match value.kind {
            Kind::Column(id) if self.gone.contains(&id) => Err(id),
            _ => value
                .arguments
                .iter_mut()
                .try_for_each(|argument| self.replace(argument)),
        }
    }
}

impl Binder<'_> {
    pub(super) fn select(
        &mut self,
        select: &Select,
        order_by: &[OrderItem],
    ) -> SqlResult<Relation> {
        let mut rows = Rows::default();
        if let Some(from) = &select.from {
            let source = self.relation(from)?;
            rows = source.rows;
            self.level.columns = source.columns;
        }

        let bounds = select.window.as_ref().map(|_| self.declare_bounds());
        let items = self.items(select)?;
        let filter = select
            .filter
            .as_ref()
            .map(|filter| self.scalar_condition(filter, "WHERE"))
            .transpose()?;

        let mut keys = self.group_keys(&select.group_by, &items)?;
        let has_groups = !matches!(select.group_by, GroupBy::None)
            || select.having.is_some()
            || bounds.is_some();
        if has_groups || self.level.calls.has_aggregates() {
            self.level.grouped = Some(
                keys.iter()
                    .filter_map(Expr::as_column)
                    .chain(bounds.into_iter().flatten())
                    .collect(),
            );
            self.level.shadowed_keys = keys
                .iter()
                .filter(|key| self.is_shadowed(key))
                .cloned()
                .collect();
        }

        let mut clauses = self.bind_after_grouping(select, items, order_by)?;
        let mut calls = std::mem::take(&mut self.level.calls);

        // Filters run before windowing, unless they reference the window bounds.
        let uses_bounds = |filter: &Expr| {
            bounds
                .into_iter()
                .flatten()
                .any(|bound| filter.columns().contains(&bound))
        };
        let (after_windowing, before_windowing) = filter
            .map(crate::rewrite::conjuncts)
            .unwrap_or_default()
            .into_iter()
            .partition(uses_bounds);
        rows.plan.filter(before_windowing);

        if let Some((window, bounds)) = select.window.as_ref().zip(bounds) {
            self.add_bounds(&mut rows, window, &keys, bounds)?;
            keys.extend(bounds.map(|bound| self.column(bound)));
        }

        rows.plan.filter(after_windowing);
        if has_groups || calls.has_aggregates() {
            self.aggregate(&mut rows, keys, &mut calls, &mut clauses, select)?;
        }

        rows.plan
            .filter(clauses.having.take().into_iter().collect());
        self.add_windows(&mut rows, calls.windows);
        rows.plan
            .filter(clauses.qualify.take().into_iter().collect());
        self.add_table_functions(&mut rows, calls.tables)?;
        self.project(rows, clauses, &select.distinct, select.place)
    }

    /// Binds ORDER BY after UNION, VALUES or parentheses, with only output columns in scope.
    pub(super) fn sorted(
        &mut self,
        relation: Relation,
        order_by: &[OrderItem],
    ) -> SqlResult<Relation> {
        let outputs = relation.outputs.clone();
        let item = |output: &Output| Item {
            heading: output.heading.clone(),
            ..Item::new(self.column(output.id), output.name.clone(), Span::default())
        };
        let items: Vec<Item> = outputs.iter().map(item).collect();
        let mut source = to_derived_table(relation);
        self.level.columns = source.columns;

        let order = self.order(order_by, &items)?;
        order.iter().zip(order_by).try_for_each(|(key, item)| {
            self.level
                .calls
                .reject_calls_in(&key.value, "this ORDER BY", item.expression.place)
        })?;

        let keys = self.sort_keys(&mut source.rows, order);
        source.rows.sort(keys);
        Ok(Relation {
            rows: source.rows,
            outputs,
        })
    }

    fn group_keys(&mut self, group_by: &GroupBy, items: &[Item]) -> SqlResult<Vec<Expr>> {
        let key = |binder: &mut Self, key: &syntax::Expr| {
            if binder.is_constant_key(key, items) {
                return binder.expression(key);
            }

            // An input column takes precedence over an alias of the same name.
            let is_column = match &key.kind {
                ExprKind::Path(path) => resolve_unqualified(&binder.level.columns, &path[0])
                    .is_ok_and(|column| column.is_some()),
                _ => false,
            };
            let value = if is_column {
                binder.expression(key)?
            } else {
                binder.bind_item_or_expr(key, items, "GROUP BY")?
            };
            binder
                .level
                .calls
                .reject_calls_in(&value, "GROUP BY", key.place)
                .map(|()| value)
        };

        match group_by {
            GroupBy::None => Ok(Vec::new()),
            GroupBy::All => {
                let is_key = |value: &&Expr| {
                    value.as_constant().is_none()
                        && self.level.calls.earliest_stage(value).is_none()
                };
                Ok(items
                    .iter()
                    .map(|item| &item.value)
                    .filter(is_key)
                    .cloned()
                    .collect())
            }
            GroupBy::Keys(keys) | GroupBy::Sets { keys, .. } => {
                keys.iter().map(|each| key(self, each)).collect()
            }
        }
    }

    /// Whether a GROUP BY number is a constant because it cannot be a column position. ksqlDB users
    /// write `SELECT COUNT(*) … GROUP BY 1`, with any number, to aggregate all rows.
    fn is_constant_key(&self, key: &syntax::Expr, items: &[Item]) -> bool {
        let ExprKind::Literal(Value::Integer(number)) = key.kind else {
            return false;
        };
        let item = usize::try_from(number)
            .ok()
            .and_then(|number| items.get(number.checked_sub(1)?));
        item.is_none_or(|item| {
            self.level.calls.earliest_stage(&item.value) == Some(Stage::Aggregate)
        })
    }

    /// Returns whether `key` is a computed expression that uses a column named like an alias.
    fn is_shadowed(&self, key: &Expr) -> bool {
        let SelectScope {
            columns, aliases, ..
        } = &self.level;
        let used = key.columns();
        let mut names = columns
            .iter()
            .filter(|column| used.contains(&column.id))
            .map(|column| &column.name);
        key.as_column().is_none()
            && names.any(|name| {
                aliases
                    .iter()
                    .any(|(alias, _)| equals_ignoring_case(alias, name))
            })
    }

    /// Matches an expression against the GROUP BY keys. In `x / 2 AS x … HAVING x / 2 > 1`, `x`
    /// then refers to the column, not the alias.
    pub(super) fn repeated_key(&mut self, expression: &syntax::Expr) -> Option<Expr> {
        if self.level.shadowed_keys.is_empty() {
            return None;
        }
        let grouped = self.level.grouped.take()?;
        let calls = std::mem::take(&mut self.level.calls);
        self.level.is_trial = true;
        let value = self.expression(expression);
        self.level.grouped = Some(grouped);
        self.level.calls = calls;
        self.level.is_trial = false;
        self.lacks_name.set(false);
        value
            .ok()
            .filter(|value| self.level.shadowed_keys.contains(value))
    }

    fn bind_after_grouping(
        &mut self,
        select: &Select,
        mut items: Vec<Item>,
        order_by: &[OrderItem],
    ) -> SqlResult<AfterGrouping> {
        // After DISTINCT, the name of a cast's operand can only mean the cast.
        for item in items
            .iter_mut()
            .filter(|item| matches!(select.distinct, Distinct::Rows) && item.function.is_none())
        {
            item.function.clone_from(&item.cast_operand);
        }

        let mut condition = |condition: &Option<syntax::Expr>, clause| {
            condition
                .as_ref()
                .map(|condition| self.condition(condition, clause))
                .transpose()
        };
        let having = condition(&select.having, "HAVING")?;
        let qualify = condition(&select.qualify, "QUALIFY")?;

        for (value, clause, text) in [
            (&having, "HAVING", &select.having),
            (&qualify, "QUALIFY", &select.qualify),
        ] {
            if let Some((value, text)) = value.as_ref().zip(text.as_ref()) {
                self.level
                    .calls
                    .reject_later_stages(value, clause, text.place)?;
            }
        }

        let on = if let Distinct::On(keys) = &select.distinct {
            &keys[..]
        } else {
            &[]
        };
        let distinct_on = on
            .iter()
            .map(|key| self.bind_item_or_expr(key, &items, "DISTINCT ON"))
            .collect::<SqlResult<_>>()?;
        Ok(AfterGrouping {
            order: self.order(order_by, &items)?,
            items,
            having,
            qualify,
            distinct_on,
        })
    }

    fn bind_item_or_expr(
        &mut self,
        key: &syntax::Expr,
        items: &[Item],
        clause: &str,
    ) -> SqlResult<Expr> {
        select_item_position(key, items, clause)?.map_or_else(
            || self.expression(key),
            |position| Ok(items[position].value.clone()),
        )
    }

    fn order(&mut self, order_by: &[OrderItem], items: &[Item]) -> SqlResult<Vec<SortExpr>> {
        let mut sorting = |key: &OrderItem| {
            let item = select_item_position(&key.expression, items, "ORDER BY")?;
            let value = self.bind_item_or_expr(&key.expression, items, "ORDER BY")?;
            if let (None, ExprKind::Path(path)) = (item, &key.expression.kind)
                && let [name] = &path[..]
                && items.iter().any(|other| {
                    other.cast_operand.as_ref() == Some(&name.name)
                        && (other.value.ty == Type::String) != (value.ty == Type::String)
                })
            {
                self.context.warnings.add(&format!(
                    "unlike in PostgreSQL, ORDER BY {} sorts by the column, not by its cast; give \
                     the cast an alias",
                    name.name
                ));
            }

            Ok(SortExpr {
                item,
                ..SortExpr::from_order_item(key, value)
            })
        };

        order_by.iter().map(&mut sorting).collect()
    }

    pub(super) fn sort_keys(&mut self, rows: &mut Rows, mut order: Vec<SortExpr>) -> Vec<SortKey> {
        order
            .iter_mut()
            .for_each(|key| self.check_text_order(std::slice::from_mut(&mut key.value)));
        let columns = self.columns_for(
            rows,
            order
                .iter()
                .map(|key| sort_key(key.value.clone()))
                .collect(),
        );
        order
            .iter()
            .zip(columns)
            .map(|(key, column)| SortKey {
                column,
                is_descending: key.is_descending,
                nulls_first: key.nulls_first,
            })
            .collect()
    }

    fn keys(&mut self, rows: &mut Rows, values: Vec<Expr>) -> Keys {
        let ids = self.columns_for(rows, values.clone());
        Keys::new(rows, values.into_iter().zip(ids).collect())
    }

    /// Groups `rows` by `keys`, and rewrites the later clauses to use the grouped columns.
    fn aggregate(
        &mut self,
        rows: &mut Rows,
        keys: Vec<Expr>,
        calls: &mut PendingCalls,
        clauses: &mut AfterGrouping,
        select: &Select,
    ) -> SqlResult<()> {
        let place = select.place;
        let sets = match &select.group_by {
            GroupBy::Sets { .. } if select.window.is_some() => {
                return reject_at(
                    place,
                    "WINDOW cannot have grouping sets. Group by DATE_TRUNC or DATE_BIN of a time \
                     instead.",
                );
            }
            GroupBy::Sets { sets, .. } if any_set_omits_constant(sets, &keys) => {
                return reject_at(
                    place,
                    "A constant must be in all grouping sets. Select it in a subquery, and group \
                     by that column.",
                );
            }
            GroupBy::Sets { sets, .. } => Some(sets.clone()),
            _ => (!calls.groupings.is_empty()).then(|| vec![(0..keys.len()).collect()]),
        };

        let repetition = sets
            .map(|sets| self.repeat_for_sets(rows, &keys, &sets, calls))
            .transpose()?;
        let keys = match &repetition {
            Some(repetition) => {
                let others = repetition
                    .groupings
                    .iter()
                    .chain([&repetition.set])
                    .map(|id| (self.column(*id), *id));
                Keys::new(
                    rows,
                    keys.into_iter()
                        .zip(repetition.keys.iter().copied())
                        .chain(others)
                        .collect(),
                )
            }
            None => self.keys(rows, keys),
        };

        let items = clauses
            .items
            .iter_mut()
            .map(|item| (&mut item.value, item.place));

        let others = (clauses
            .having
            .iter_mut()
            .chain(&mut clauses.qualify)
            .chain(&mut clauses.distinct_on))
        .chain(clauses.order.iter_mut().map(|key| &mut key.value))
        .chain(calls.windows.iter_mut().flat_map(|window| window.inputs()))
        .chain(calls.tables.iter_mut().map(|(_, array)| array));

        for (value, place) in items.chain(others.map(|value| (value, place))) {
            // A correlated subquery would still reference the column from before grouping.
            if repetition.is_some() && self.has_subquery_on(value, &keys.gone) {
                return reject_at(
                    place,
                    "A subquery cannot use the columns of grouping sets. Put the grouping into a \
                     WITH.",
                );
            }

            if let Err(gone) = keys.replace(value) {
                let name = self.name_of(gone);
                return reject_at(
                    place,
                    format!(
                        "{name} is not part of GROUP BY. Add it there, or use an aggregate such as \
                         MIN({name})."
                    ),
                );
            }
        }

        let aggregates = self.aggregate_calls(rows, std::mem::take(&mut calls.aggregates))?;
        self.group(
            rows,
            keys.columns.into_iter().map(|(_, id)| id).collect(),
            aggregates,
        )?;
        rows.sort(
            repetition
                .iter()
                .map(|repetition| SortKey::ascending(repetition.set))
                .collect(),
        );
        Ok(())
    }

    fn name_of(&self, id: ColumnId) -> String {
        let known = self
            .level
            .columns
            .iter()
            .filter(|column| column.id == id)
            .min_by_key(|column| column.role == Role::Pseudo);
        known.map_or_else(
            || "An expression".to_owned(),
            |column| quoted_if_needed(&column.name),
        )
    }

    fn project(
        &mut self,
        mut rows: Rows,
        mut clauses: AfterGrouping,
        distinct: &Distinct,
        place: Span,
    ) -> SqlResult<Relation> {
        let shown = self.keys(
            &mut rows,
            clauses
                .items
                .iter()
                .map(|item| item.value.clone())
                .collect(),
        );

        let ids: Vec<ColumnId> = shown.columns.iter().map(|(_, id)| *id).collect();
        let is_distinct = matches!(distinct, Distinct::Rows);
        for key in &mut clauses.order {
            if let Some(position) = key.item {
                key.value = self.column(ids[position]);
            } else if let Err(gone) = shown
                .replace(&mut key.value)
                .or_else(|gone| if is_distinct { Err(gone) } else { Ok(()) })
            {
                return reject_at(
                    place,
                    format!(
                        "With DISTINCT, ORDER BY can use only what is selected, and not {}.",
                        self.name_of(gone)
                    ),
                );
            }
        }

        if is_distinct {
            self.group(&mut rows, ids.clone(), Vec::new())?;
        }

        let order = self.sort_keys(&mut rows, clauses.order);
        if !clauses.distinct_on.is_empty() {
            let partition = self.columns_for(&mut rows, clauses.distinct_on);
            let order = append_tiebreakers(order.clone(), &rows.order);
            self.keep_first(&mut rows, &partition, order);
        }

        rows.sort(order);
        let outputs = clauses
            .items
            .into_iter()
            .zip(ids)
            .map(|(item, id)| Output {
                id,
                name: item.name,
                heading: item.heading,
                implicit_name: item.cast_operand.or(item.function),
            })
            .collect();
        Ok(Relation { rows, outputs })
    }
}

/// Whether a grouping set omits a constant key, which cannot be nulled out in the output.
fn any_set_omits_constant(sets: &[Vec<usize>], keys: &[Expr]) -> bool {
    let is_in_all = |key: &Expr| {
        sets.iter()
            .all(|set| set.iter().any(|position| keys[*position] == *key))
    };
    keys.iter()
        .any(|key| key.as_constant().is_some() && !is_in_all(key))
}

/// Resolves an ordinal or alias to the index of a SELECT item.
fn select_item_position(
    key: &syntax::Expr,
    items: &[Item],
    clause: &str,
) -> SqlResult<Option<usize>> {
    match &key.kind {
        ExprKind::Literal(Value::Integer(number)) => match usize::try_from(*number) {
            Ok(number) if (1..=items.len()).contains(&number) => Ok(Some(number - 1)),
            _ => reject_at(
                key.place,
                format!(
                    "{clause} {number} names no column: the query selects {}.",
                    items.len()
                ),
            ),
        },
        ExprKind::Path(path) if path.len() == 1 => {
            let mut found = find_by_name(items.iter(), &path[0].name, |item| &item.heading);
            if found.is_empty() {
                found = find_by_name(items.iter(), &path[0].name, |item| &item.name);
            }

            if found.is_empty() {
                found = items
                    .iter()
                    .filter(|item| {
                        item.function
                            .as_ref()
                            .is_some_and(|name| equals_ignoring_case(name, &path[0].name))
                    })
                    .collect();
            }

            if found
                .iter()
                .skip(1)
                .any(|item| item.value != found[0].value)
            {
                return reject_at(
                    key.place,
                    format!(
                        "{clause} {} is ambiguous. Name its table, or give its number.",
                        path[0].name
                    ),
                );
            }

            Ok(found
                .first()
                .and_then(|first| items.iter().position(|item| std::ptr::eq(item, *first))))
        }
        _ => Ok(None),
    }
}
