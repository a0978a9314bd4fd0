//! Binds function calls. Aggregate, window and table function calls become columns of their SELECT.

use ottla_sql_language::standard::{Call, ExprKind, OrderItem};
use ottla_sql_language::{Name, Span, SqlResult, Value};
use ottla_wire::common::suggest::closest;

use super::pending::{
    POSITIONAL_FUNCTIONS, PendingAggregate, SortExpr, Stage, guard_with_filter,
    reject_aggregate_clauses,
};
use super::rows::{Rows, append_tiebreakers};
use super::{Binder, reject_at};
use crate::aggregates::{self, is_aggregate};
use crate::expression::{ColumnId, Expr, Origin};
use crate::function::Function;
use crate::functions::{differences, is_table_function, table_function};
use crate::operators::decimals::{self, ANY_DECIMAL};
use crate::operators::epoch_times::{as_epoch_count, epoch_digits};
use crate::operators::{field, may_be_inexact, sort_key, to_timestamp, typed_time_of_day};
use crate::plan::{AggregateCall, Op};
use crate::types::Type;

/// The maximum scale to which a rounded decimal is zero-padded.
const MAX_PRINTED_PLACES: i64 = 38;

/// Functions whose last argument is a timestamp, and so may be ROWTIME.
const TIME_FUNCTIONS: [&str; 14] = [
    "DATE",
    "DATE_BIN",
    "DATE_PART",
    "DATE_TRUNC",
    "DAY",
    "DAYOFWEEK",
    "HOUR",
    "MINUTE",
    "MONTH",
    "QUARTER",
    "SECOND",
    "TIME_BUCKET",
    "WEEK",
    "YEAR",
];

impl Binder<'_> {
    /// Binds a call of any kind: window, aggregate, lambda, scalar or table function.
    pub(super) fn call(&mut self, call: &Call, place: Span) -> SqlResult<Expr> {
        let name = &*call.name.name;
        if let Some(over) = &call.over {
            return self.window_call(call, over, place);
        }
        if is_aggregate(name) {
            return self.aggregate_call(call, place);
        }
        if name == "GROUPING" {
            return self.grouping_call(call, place);
        }

        if POSITIONAL_FUNCTIONS
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name))
        {
            return reject_at(
                place,
                format!("{name} needs a window, as in {name}(…) OVER (ORDER BY …)."),
            );
        }

        if let Some(result) = self.with_lambda(call, place)? {
            return Ok(result);
        }

        if !is_table_function(name) && !self.scalar_names.contains(name) {
            let names = crate::function_names();
            let near = closest(name, names.iter().map(String::as_str));
            let advice = near.map_or_else(
                || "The manual's page \"Functions in ad-hoc queries\" lists them.".to_owned(),
                |near| format!("Did you mean {near}?"),
            );
            return reject_at(
                call.name.place,
                format!("There is no function {name}. {advice}"),
            );
        }

        reject_aggregate_clauses(call, place)?;
        // Tell `division` that the fraction is discarded, so it warns only for negative operands.
        if let ("FLOOR" | "TRUNC", [only]) = (name, &call.arguments[..])
            && let ExprKind::Arithmetic { right, .. } = &only.kind
        {
            self.level.floored_divisor_place = Some(right.place);
        }

        let mut arguments = call
            .arguments
            .iter()
            .map(|argument| self.expression(argument))
            .collect::<SqlResult<Vec<_>>>()?;

        // These functions take the time last. ROWTIME or a window bound becomes a TIMESTAMP.
        if let Some((text, value)) = call
            .arguments
            .last()
            .zip(arguments.last_mut())
            .filter(|_| TIME_FUNCTIONS.contains(&name))
        {
            *value = self.as_timestamp(text, value.clone())?;
        }

        const MILLISECOND_DIGITS: u8 = 3;
        match (name, &mut arguments[..]) {
            ("GREATEST" | "LEAST", values) => self.check_text_order(values),
            // The schema's unit applies, not the function's.
            ("FROM_UNIXTIME" | "TO_TIMESTAMP", [time]) if epoch_digits(&time.ty).is_some() => {
                return Ok(to_timestamp(time.clone(), name)?.with_origin(Origin::Plain));
            }
            ("TIMESTAMPTOSTRING", [time, ..])
                if epoch_digits(&time.ty) == Some(MILLISECOND_DIGITS) =>
            {
                *time = as_epoch_count(time.clone())
            }
            _ => {}
        }

        let gives_rows =
            is_table_function(name) || name == "GENERATE_SERIES" && self.level.expands_series;
        if !gives_rows {
            let ty = self.type_of_rounding(name, &arguments);
            return differences::checked_call(name, arguments, &self.context).map(|value| Expr {
                ty: ty.unwrap_or(value.ty),
                ..value
            });
        }

        // The error reads "A table function is not allowed in another."
        arguments.iter().try_for_each(|value| {
            self.level
                .calls
                .reject_from_stage(Stage::Table, value, "another", place)
        })?;

        let array = table_function(name, arguments, &self.context)?;
        self.charge_constant_bytes(&array, place)?;
        let id = self.element_column(&array);
        self.level.calls.tables.push((id, array));
        Ok(self.column(id))
    }

    /// Gives a rounded decimal its new scale, unless it must match a streaming query's type.
    fn type_of_rounding(&self, name: &str, arguments: &[Expr]) -> Option<Type> {
        let ("ROUND" | "TRUNC" | "TRUNCATE", [number, places]) = (name, arguments) else {
            return None;
        };
        let keeps_type =
            !matches!(number.ty, Type::Decimal { .. }) || self.has_streaming_semantics(number);
        let places = places
            .as_constant()
            .and_then(Value::as_i64)
            .filter(|_| !keeps_type)?;
        Some(decimals::decimal_type(
            decimals::digit_counts(&number.ty).0,
            places.min(MAX_PRINTED_PLACES),
        ))
    }

    fn has_streaming_semantics(&self, number: &Expr) -> bool {
        number.ty != ANY_DECIMAL
            && number.columns().is_subset(&self.stream_columns)
            && !may_be_inexact(number)
    }

    /// Binds an aggregate call, rejecting nested calls of stage `first_refused` or later.
    pub(super) fn pending(
        &mut self,
        call: &Call,
        first_refused: Stage,
        place: Span,
    ) -> SqlResult<PendingAggregate> {
        let mut arguments = call
            .arguments
            .iter()
            .map(|argument| self.expression(argument))
            .collect::<SqlResult<Vec<_>>>()?;
        let filter = call
            .filter
            .as_ref()
            .map(|filter| self.condition(filter, "FILTER"))
            .transpose()?;
        let order = self.bind_sort_keys(&call.order_by)?;
        let mut within = self.bind_sort_keys(&call.within_group)?;

        for value in arguments
            .iter()
            .chain(&filter)
            .chain(order.iter().chain(&within).map(|key| &key.value))
        {
            self.level
                .calls
                .reject_from_stage(first_refused, value, &call.name.name, place)?;
        }

        let mut name = &*call.name.name;
        let concatenates = matches!(name, "STRING_AGG" | "LISTAGG" | "ARRAY_AGG");
        let order = if concatenates && order.is_empty() {
            std::mem::take(&mut within)
        } else {
            order
        };
        if within.len() > 1 {
            return reject_at(place, "WITHIN GROUP takes one expression.");
        }

        // These types are sorted and deduplicated by a derived key.
        match (name, &mut arguments[..]) {
            ("MIN" | "MAX", [value]) if sort_key(value.clone()) != *value => {
                name = if name == "MIN" { "MIN_BY" } else { "MAX_BY" };
                arguments.push(sort_key(arguments[0].clone()));
            }
            ("MIN_BY" | "MAX_BY" | "ARG_MIN" | "ARG_MAX", [_, key])
            | ("COUNT_DISTINCT" | "APPROX_COUNT_DISTINCT", [key]) => {
                *key = sort_key(key.clone());
            }
            ("SUM" | "AVG", [value]) => *value = as_epoch_count(value.clone()),
            ("MEDIAN" | "QUANTILE_CONT", [value, ..]) => *value = typed_time(value.clone(), name)?,
            ("COUNT", [key]) if call.is_distinct => *key = sort_key(key.clone()),
            _ => {}
        }

        if let ("PERCENTILE_CONT" | "QUANTILE_CONT", [key]) = (name, &mut within[..]) {
            key.value = typed_time(key.value.clone(), name)?;
        }

        if let ("MIN" | "MAX" | "MIN_BY" | "MAX_BY" | "ARG_MIN" | "ARG_MAX", [.., key])
        | ("TOPK" | "TOPKDISTINCT", [key, ..]) = (name, &mut arguments[..])
        {
            self.check_text_order(std::slice::from_mut(key));
        }

        within
            .iter_mut()
            .for_each(|key| self.check_text_order(std::slice::from_mut(&mut key.value)));

        let within = within.pop().map(|key| (key.value, key.is_descending));
        let (aggregate, arguments) =
            aggregates::resolve(name, arguments, within, self.context.settings)?;
        let is_distinct = (call.is_distinct || aggregate.is_distinct)
            && !matches!(&*call.name.name, "MIN" | "MAX");
        if is_distinct && arguments.len() != 1 {
            return reject_at(
                place,
                "DISTINCT takes one value. Put several into a STRUCT.",
            );
        }

        Ok(PendingAggregate {
            aggregate,
            arguments,
            is_distinct,
            filter,
            order,
        })
    }

    pub(super) fn bind_sort_keys(&mut self, order_by: &[OrderItem]) -> SqlResult<Vec<SortExpr>> {
        order_by
            .iter()
            .map(|item| {
                Ok(SortExpr::from_order_item(
                    item,
                    self.expression(&item.expression)?,
                ))
            })
            .collect()
    }

    /// Adds the column of an aggregate or window function, whose type follows its first argument.
    pub(super) fn result_column(&mut self, name: &str, ty: Type, arguments: &[Expr]) -> ColumnId {
        let is_computed = name.contains("COUNT") || name == "AVG" && ty != Type::Double;
        self.derived_column(
            ty,
            arguments
                .get(..1)
                .filter(|_| !is_computed)
                .unwrap_or_default(),
        )
    }

    fn aggregate_call(&mut self, call: &Call, place: Span) -> SqlResult<Expr> {
        // The arguments see the columns from before grouping.
        let grouped = self.level.grouped.take();
        let pending = self.pending(call, Stage::Aggregate, place);
        self.level.grouped = grouped;

        let pending = pending?;
        let used: Vec<ColumnId> = pending
            .arguments
            .iter()
            .chain(&pending.filter)
            .flat_map(Expr::columns)
            .collect();
        if self
            .level
            .parameters
            .iter()
            .any(|(_, parameter)| parameter.columns().iter().any(|id| used.contains(id)))
        {
            return reject_at(
                place,
                "An aggregate cannot use the parameter of an enclosing lambda.",
            );
        }

        // In standard SQL, an aggregate of only outer columns belongs to the enclosing query.
        if !used.is_empty()
            && !self
                .level
                .columns
                .iter()
                .any(|column| used.contains(&column.id))
        {
            return reject_at(
                place,
                "This aggregate uses only columns of the query around it. Select it there, in a \
                 subquery of FROM.",
            );
        }

        let known = self
            .level
            .calls
            .aggregates
            .iter()
            .find(|(_, known)| *known == pending)
            .map(|(id, _)| *id);

        let id = known.unwrap_or_else(|| {
            self.result_column(
                &call.name.name,
                pending.aggregate.ty.clone(),
                &pending.arguments,
            )
        });

        if pending
            .arguments
            .iter()
            .all(|argument| self.has_streaming_semantics(argument))
            && &*call.name.name != "AVG"
        {
            self.stream_columns.insert(id);
        }

        if known.is_none() {
            self.level.calls.aggregates.push((id, pending));
        }
        Ok(self.column(id))
    }

    /// Adds a computed column for each aggregate argument.
    pub(super) fn aggregate_calls(
        &mut self,
        rows: &mut Rows,
        pending: Vec<(ColumnId, PendingAggregate)>,
    ) -> SqlResult<Vec<(ColumnId, AggregateCall)>> {
        let guarded = |call: &PendingAggregate| {
            call.arguments
                .iter()
                .map(|value| guard_with_filter(call.filter.as_ref(), value))
                .collect::<Vec<_>>()
        };
        let inputs = pending
            .iter()
            .flat_map(|(_, call)| guarded(call).into_iter().chain(call.filter.clone()))
            .collect();
        // The columns are in the order of `inputs`: each call's arguments, then its filter.
        let mut columns = self.columns_for(rows, inputs).into_iter();
        let mut calls = Vec::new();

        for (
            id,
            PendingAggregate {
                aggregate,
                arguments,
                is_distinct,
                filter,
                order,
            },
        ) in pending
        {
            let arguments = columns.by_ref().take(arguments.len()).collect();
            let filter = filter.and_then(|_| columns.next());
            let order = if aggregate.follows_order {
                append_tiebreakers(self.sort_keys(rows, order), &rows.order)
            } else {
                Vec::new()
            };

            calls.push((
                id,
                AggregateCall {
                    aggregate,
                    arguments,
                    is_distinct,
                    filter,
                    order,
                },
            ));
        }

        Ok(calls)
    }

    /// Zips the outputs of several table functions, padding the shorter ones with NULL.
    pub(super) fn add_table_functions(
        &mut self,
        rows: &mut Rows,
        tables: Vec<(ColumnId, Expr)>,
    ) -> SqlResult<()> {
        if tables.is_empty() {
            return Ok(());
        }

        let fields: Vec<(Name, Type)> = tables
            .iter()
            .map(|(id, _)| (id.0.to_string().into(), self.types[id.0].clone()))
            .collect();

        let (ids, arrays): (Vec<ColumnId>, Vec<Expr>) = tables.into_iter().unzip();
        let zipped = Function::new("ZIP", |arrays| {
            let lists: Vec<&[Value]> = arrays
                .iter()
                .map(|array| {
                    if let Value::Array(items) = array {
                        &items[..]
                    } else {
                        &[]
                    }
                })
                .collect();

            let length = lists.iter().map(|items| items.len()).max().unwrap_or(0);
            Ok(Value::array((0..length).map(|index| {
                Value::structure(
                    lists
                        .iter()
                        .map(|items| items.get(index).cloned().unwrap_or_default()),
                )
            })))
        });

        let (item, _) = self.add_unnest(
            rows,
            Expr::call(
                zipped.accepting_null(),
                Type::array(Type::Struct(fields.into())),
                arrays,
            ),
            false,
        );

        let columns = ids
            .into_iter()
            .map(|id| Ok((id, field(self.column(item), &id.0.to_string())?)))
            .collect::<SqlResult<_>>()?;
        rows.plan.push(Op::Compute(columns));
        Ok(())
    }
}

/// Converts a time that is held as text to a type that can be interpolated. Other values are
/// unchanged.
fn typed_time(value: Expr, function: &str) -> SqlResult<Expr> {
    let value = typed_time_of_day(value)?;
    if value.ty.is_time_text() {
        to_timestamp(value, function)
    } else {
        Ok(value)
    }
}
