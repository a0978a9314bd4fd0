//! Binds window function calls (OVER).

use bigdecimal::ToPrimitive;
use ottla_sql_language::standard::{self as syntax, Call, Frame, FrameBound, FrameUnit, Over};
use ottla_sql_language::{Span, SqlResult, Value};

use super::pending::{
    POSITIONAL_FUNCTIONS, PendingWindow, SortExpr, Stage, guard_with_filter, null_unless,
    reject_aggregate_clauses,
};
use super::rows::{Rows, append_tiebreakers};
use super::{Binder, reject_at};
use crate::aggregates::is_aggregate;
use crate::expression::{ColumnId, Expr, Kind};
use crate::function::Failure;
use crate::operators::epoch_times::as_epoch_count;
use crate::operators::{cast, coerce, sort_key, unary_sign, unify};
use crate::plan::{Op, SortKey, WindowCall, WindowFrame, WindowFunction};
use crate::types::Type;

impl Binder<'_> {
    pub(super) fn window_call(&mut self, call: &Call, over: &Over, place: Span) -> SqlResult<Expr> {
        let name = &*call.name.name;
        let (function, ty, arguments, filter) = if let Some(own) = POSITIONAL_FUNCTIONS
            .iter()
            .find(|known| known.eq_ignore_ascii_case(name))
        {
            reject_aggregate_clauses(call, place)?;
            let arguments = call
                .arguments
                .iter()
                .map(|argument| self.expression(argument))
                .collect::<SqlResult<_>>()?;
            let (ty, arguments) = bind_positional(name, arguments, place)?;
            let (own, arguments) = allow_negative_offset(own, arguments)?;
            (WindowFunction::Positional(own), ty, arguments, None)
        } else if is_aggregate(name) {
            let pending = self.pending(call, Stage::Window, place)?;
            if pending.is_distinct || !pending.order.is_empty() {
                return reject_at(
                    place,
                    "With OVER, an aggregate takes no DISTINCT or ORDER BY of its own. Use GROUP \
                     BY in a subquery.",
                );
            }

            let ty = pending.aggregate.ty.clone();
            (
                WindowFunction::Aggregate(pending.aggregate),
                ty,
                pending.arguments,
                pending.filter,
            )
        } else {
            return reject_at(
                place,
                format!(
                    "{name} is neither an aggregate nor a window function, so it takes no OVER."
                ),
            );
        };

        let partition = over
            .partition_by
            .iter()
            .map(|key| self.expression(key))
            .collect::<SqlResult<_>>()?;
        let mut order = self.bind_sort_keys(&over.order_by)?;
        let frame = over
            .frame
            .as_ref()
            .map(|frame| self.frame(frame, over, &mut order, place))
            .transpose()?;

        let mut window = PendingWindow {
            id: self.result_column(name, ty, &arguments),
            function,
            arguments,
            filter,
            partition,
            order,
            frame,
        };

        window.inputs().try_for_each(|value| {
            self.level
                .calls
                .reject_from_stage(Stage::Window, value, "a window", place)
        })?;

        let known = self
            .level
            .calls
            .windows
            .iter()
            .find(|known| known.is_same_call(&window))
            .map(|known| known.id);

        let id = known.unwrap_or(window.id);
        if known.is_none() {
            self.level.calls.windows.push(window);
        }
        Ok(self.column(id))
    }

    /// Binds a window frame. RANGE offsets use the SQLite unit of the (converted) sort key.
    fn frame(
        &mut self,
        frame: &Frame,
        over: &Over,
        order: &mut [SortExpr],
        place: Span,
    ) -> SqlResult<WindowFrame> {
        let rank = |bound: &FrameBound<syntax::Expr>| match bound {
            FrameBound::UnboundedPreceding => 0,
            FrameBound::Preceding(_) => 1,
            FrameBound::CurrentRow => 2,
            FrameBound::Following(_) => 3,
            FrameBound::UnboundedFollowing => 4,
        };
        if rank(&frame.start) > rank(&frame.end)
            || matches!(frame.start, FrameBound::UnboundedFollowing)
            || matches!(frame.end, FrameBound::UnboundedPreceding)
        {
            return reject_at(place, "The frame of the window ends before it starts.");
        }

        // Each offset converts the sort key in place, so both start from this copy.
        let typed_key = order.first().map(|key| key.value.clone());
        let mut offset = |text: &syntax::Expr| {
            let value = self.expression(text)?;
            let number = match (frame.unit, &mut *order) {
                (FrameUnit::Range, [key]) => {
                    key.value = typed_key.clone().unwrap_or_else(|| key.value.clone());
                    if value.ty == Type::Interval {
                        key.value =
                            self.as_timestamp(&over.order_by[0].expression, key.value.clone())?;
                    } else {
                        key.value = as_epoch_count(key.value.clone());
                    }
                    range_offset_sql(&mut key.value, value)?
                }
                (FrameUnit::Range, _) => {
                    return reject_at(
                        text.place,
                        "RANGE with an offset needs one expression after ORDER BY.",
                    );
                }
                _ => value
                    .as_constant()
                    .and_then(Value::as_i64)
                    .map(|count| count.to_string()),
            };

            let rule = "a constant that is not negative. ROWS takes an integer, and RANGE a number \
                        or an INTERVAL without months, to fit ORDER BY";
            number
                .filter(|number| !number.starts_with('-'))
                .map_or_else(
                    || reject_at(text.place, format!("An offset must be {rule}.")),
                    Ok,
                )
        };

        let mut bound = |bound: &FrameBound<syntax::Expr>| -> SqlResult<FrameBound<String>> {
            Ok(match bound {
                FrameBound::UnboundedPreceding => FrameBound::UnboundedPreceding,
                FrameBound::Preceding(text) => FrameBound::Preceding(offset(text)?),
                FrameBound::CurrentRow => FrameBound::CurrentRow,
                FrameBound::Following(text) => FrameBound::Following(offset(text)?),
                FrameBound::UnboundedFollowing => FrameBound::UnboundedFollowing,
            })
        };

        Ok(WindowFrame {
            unit: frame.unit,
            start: bound(&frame.start)?,
            end: bound(&frame.end)?,
        })
    }

    pub(super) fn add_windows(&mut self, rows: &mut Rows, mut windows: Vec<PendingWindow>) {
        let mut inputs = Vec::new();
        for window in &mut windows {
            window.arguments = window
                .arguments
                .iter()
                .map(|value| guard_with_filter(window.filter.as_ref(), value))
                .collect();
            window
                .order
                .iter_mut()
                .for_each(|key| self.check_text_order(std::slice::from_mut(&mut key.value)));
            window
                .order
                .iter_mut()
                .map(|key| &mut key.value)
                .chain(&mut window.partition)
                .for_each(|key| *key = sort_key(key.clone()));
            inputs.extend(window.inputs().map(|value| value.clone()));
        }

        // The columns are in the order of `inputs`, and each call takes its own in turn.
        let mut columns = self.columns_for(rows, inputs).into_iter();
        let mut calls = Vec::new();
        for PendingWindow {
            id,
            function,
            arguments,
            filter,
            partition,
            order,
            frame,
        } in windows
        {
            let arguments = columns.by_ref().take(arguments.len()).collect();
            let filter = filter.and_then(|_| columns.next());
            let partition = columns.by_ref().take(partition.len()).collect();
            let key = |(key, column): (SortExpr, ColumnId)| SortKey {
                column,
                is_descending: key.is_descending,
                nulls_first: key.nulls_first,
            };
            let order = order.into_iter().zip(columns.by_ref()).map(key).collect();

            let mut call = WindowCall {
                function,
                arguments,
                filter,
                partition,
                order,
                frame,
            };
            break_ties(&mut call, &rows.order);
            calls.push((id, call));
        }

        if !calls.is_empty() {
            rows.plan.push(Op::Window(calls));
        }
    }
}

/// Breaks ties by arrival order where the result depends on it.
fn break_ties(call: &mut WindowCall, arrival: &[SortKey]) {
    let counts_rows = call
        .frame
        .as_ref()
        .is_some_and(|frame| frame.unit == FrameUnit::Rows);

    let follows_order = match &call.function {
        WindowFunction::Positional(name) => name.ends_with("_value"),
        WindowFunction::Aggregate(aggregate) => aggregate.follows_order,
    };
    let sees_whole_partition = follows_order && call.order.is_empty() && call.frame.is_none();
    if sees_whole_partition {
        call.frame = Some(WindowFrame {
            unit: FrameUnit::Rows,
            start: FrameBound::UnboundedPreceding,
            end: FrameBound::UnboundedFollowing,
        });
    }

    let is_rank = matches!(
        call.function,
        WindowFunction::Positional("rank" | "dense_rank" | "percent_rank" | "cume_dist")
    );
    let is_by_position = matches!(
        call.function,
        WindowFunction::Positional("row_number" | "ntile" | "lag" | "lead")
    );
    if is_by_position || !is_rank && (counts_rows || sees_whole_partition) {
        call.order = append_tiebreakers(std::mem::take(&mut call.order), arrival);
    }

    if is_rank || is_by_position {
        call.frame = None;
    }
}

/// Converts a RANGE offset to the unit in which SQLite stores the sort key.
fn range_offset_sql(key: &mut Expr, offset: Expr) -> SqlResult<Option<String>> {
    let Some(constant) = offset.as_constant().cloned() else {
        return Ok(None);
    };
    Ok(match (&key.ty, constant) {
        // An interval is months and microseconds. Months have no fixed length.
        (Type::Date | Type::TimeText(_) | Type::Timestamp, Value::Struct(parts))
            if parts[0].as_i64() == Some(0) =>
        {
            *key = cast(
                key.clone(),
                &syntax::CastType::Sql(Type::Timestamp.to_sql()),
                false,
            )?;
            parts[1].as_i64().map(|micros| micros.to_string())
        }
        (Type::Integer | Type::BigInt | Type::Null, number) => {
            number.as_i64().map(|number| number.to_string())
        }
        (&Type::Decimal { scale, .. }, _) => {
            let units = to_unscaled_integer(coerce(offset, &key.ty)?, scale);
            *key = to_unscaled_integer(key.clone(), scale);
            units
                .as_constant()
                .and_then(Value::as_i64)
                .map(|number| number.to_string())
        }
        (Type::Double, _) => match coerce(offset, &Type::Double)?.as_constant() {
            Some(Value::Double(number)) if number.is_finite() => Some(format!("{number:e}")),
            _ => None,
        },
        _ => None,
    })
}

/// Converts a decimal to its unscaled integer, because SQLite cannot subtract decimals.
fn to_unscaled_integer(decimal: Expr, scale: u32) -> Expr {
    Expr::strict_call(
        &format!("UNITS {scale}"),
        Type::BigInt,
        vec![decimal],
        move |values| {
            let Value::Decimal(number) = &values[0] else {
                return Ok(Value::Null);
            };
            let units = (number.with_scale(scale.into()) == **number).then(|| {
                number
                    .with_scale(scale.into())
                    .into_bigint_and_scale()
                    .0
                    .to_i64()
            });

            let advice =
                "Cast the ORDER BY expression to a DECIMAL of up to 18 digits, or to DOUBLE.";
            units.flatten().map(Value::BigInt).ok_or_else(|| {
                Failure::Fatal(format!("Cannot apply a RANGE offset to {number}. {advice}"))
            })
        },
    )
}

/// Works around SQLite: `lag` mishandles negative offsets while `lead` does not, and both return
/// the default value for a NULL offset.
fn allow_negative_offset(
    name: &'static str,
    mut arguments: Vec<Expr>,
) -> SqlResult<(&'static str, Vec<Expr>)> {
    let is_plain = |offset: &Expr| {
        offset
            .as_constant()
            .and_then(Value::as_i64)
            .is_some_and(|count| count >= 0)
    };
    if !matches!(name, "lag" | "lead") || arguments.get(1).is_none_or(is_plain) {
        return Ok((name, arguments));
    }
    if let [_, offset, default] = &mut arguments[..] {
        *default = null_unless(
            Expr::predicate(Kind::IsNull, vec![offset.clone()]).negated(),
            default,
        );
    }
    if name == "lag" {
        arguments[1] = unary_sign(true, arguments[1].clone())?;
    }
    Ok(("lead", arguments))
}

/// Binds a non-aggregate window function. Returns its type and its SQLite arguments.
fn bind_positional(
    name: &str,
    mut arguments: Vec<Expr>,
    place: Span,
) -> SqlResult<(Type, Vec<Expr>)> {
    let is_count = |value: &Expr| {
        value
            .as_constant()
            .and_then(Value::as_i64)
            .is_some_and(|count| count > 0)
    };
    let is_offset = |value: &Expr| value.ty.is_integer();

    let ty = match (name, &arguments[..]) {
        ("ROW_NUMBER" | "RANK" | "DENSE_RANK", []) => Type::BigInt,
        ("PERCENT_RANK" | "CUME_DIST", []) => Type::Double,
        ("NTILE", [count]) if is_count(count) => Type::BigInt,
        ("FIRST_VALUE" | "LAST_VALUE" | "LAG" | "LEAD", [value]) => value.ty.clone(),
        ("NTH_VALUE", [value, count]) if is_count(count) => value.ty.clone(),
        ("LAG" | "LEAD", [value, offset]) if is_offset(offset) => value.ty.clone(),
        ("LAG" | "LEAD", [value, offset, default]) if is_offset(offset) => {
            let (ty, mut both) = unify(vec![value.clone(), default.clone()])?;
            both.insert(1, offset.clone());
            arguments = both;
            ty
        }
        _ => {
            let takes = match name {
                "NTILE" => "a positive integer",
                "FIRST_VALUE" | "LAST_VALUE" => "one value",
                "NTH_VALUE" => "a value and a positive integer",
                "LAG" | "LEAD" => "a value, and optionally an integer and a default",
                _ => "no argument",
            };
            return reject_at(place, format!("{name} takes {takes}."));
        }
    };

    Ok((ty, arguments))
}
