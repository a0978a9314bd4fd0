//! The table functions. Each gives an array with one element for each of its rows.

use ottla_sql_functions::{FailureCallback, Meter};
use ottla_sql_language::times::timestamp_value;
use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Integer, List, Span, Text, Timestamp};
use super::binding::{Call, Definition};
use super::{Context, differences, fallback, patterns};
use crate::expression::Expr;
use crate::function::{Failure, Outcome};
use crate::operators::interval::Interval;
use crate::operators::values::{check_elements, collect_array, integer, no_value};
use crate::operators::{stream_plan, to_display_expr};
use crate::types::Type;

/// Where they give no rows, these return the array itself.
pub(super) const FUNCTIONS: &[Definition] = &[
    (&["GENERATE_SERIES"], |call| {
        if has_time_arguments(&call) {
            time_series(call, true)
        } else {
            fallback::call(call)
        }
    }),
    (&["RANGE"], |call| series(call, false)),
];

/// Returns whether the function expands to multiple rows when used in the select list.
pub(crate) fn is_table_function(name: &str) -> bool {
    matches!(
        name,
        "UNNEST" | "EXPLODE" | "CUBE_EXPLODE" | "REGEXP_SPLIT_TO_TABLE" | "STRING_TO_TABLE"
    )
}

pub(crate) fn table_function(
    name: &str,
    arguments: Vec<Expr>,
    context: &Context,
) -> SqlResult<Expr> {
    if name == "UNNEST" && arguments.iter().any(differences::is_array_of_arrays) {
        context
            .warnings
            .add("unlike in PostgreSQL, UNNEST expands only the outer array; write EXPLODE");
    }

    let call = Call {
        name,
        identity: name,
        arguments,
        context,
    };

    match name {
        "UNNEST" | "EXPLODE" => call
            .takes(&[List])
            .map(Call::into_arguments)
            .map(|[list]| list),
        "CUBE_EXPLODE" => cube(call),
        "GENERATE_SERIES" => series(call, true),
        "REGEXP_SPLIT_TO_TABLE" => patterns::split(call),
        "STRING_TO_TABLE" => super::call(
            "STRING_TO_ARRAY",
            call.takes(&[Text, Text])?.arguments,
            context,
        ),
        "RANGE" => series(call, false),
        _ => Err(call.refusal("is not a table function, as UNNEST and GENERATE_SERIES are")),
    }
}

fn cube(call: Call) -> SqlResult<Expr> {
    let name = call.name;
    let settings = call.context.settings;
    let [list] = call.takes(&[List])?.into_arguments().map(to_display_expr);
    let types = [list.ty.clone()];
    let function = stream_plan::compiler(&types, settings)
        .table_function(&fallback::to_ksql_call(name, &types))?;
    Ok(Expr::strict_call(
        name,
        Type::array(list.ty.clone()),
        vec![list],
        move |values| {
            stream_plan::run(values, &|meter: &mut Meter, report: FailureCallback| {
                function.apply(values, meter, report).map(Value::array)
            })
        },
    ))
}

fn has_time_arguments(call: &Call) -> bool {
    *call.ty(2) == Type::Interval
        || matches!(call.ty(0), Type::Date | Type::Timestamp | Type::TimeText(_))
}

/// Binds a series of `(end)`, `(start, end)` or `(start, end, step)`.
fn series(call: Call, includes_end: bool) -> SqlResult<Expr> {
    if has_time_arguments(&call) {
        return time_series(call, includes_end);
    }

    let call = call.takes_at_least(1, &[Integer, Integer, Integer])?;
    let is_int = call
        .arguments
        .iter()
        .all(|argument| argument.ty == Type::Integer);

    call.build(
        Type::array(if is_int { Type::Integer } else { Type::BigInt }),
        move |values| {
            let number =
                |position: usize| values.get(position).map(|value| i128::from(integer(value)));
            let (start, end) = match (number(0).unwrap_or(0), number(1)) {
                (start, Some(end)) => (start, end),
                (end, None) => (0, end),
            };
            let step = number(2).unwrap_or(1);
            if step == 0 {
                return zero_step_error();
            }

            let distance = (end - start) * step.signum() - i128::from(!includes_end);
            let count = if distance < 0 {
                0
            } else {
                usize::try_from(distance / step.abs() + 1).unwrap_or(usize::MAX)
            };
            check_elements(count).map_err(series_too_long_error)?;

            let numbers = (0..count).map(|index| start + index as i128 * step);
            Ok(Value::array(numbers.map(|number| {
                if is_int {
                    Value::Integer(number as i32)
                } else {
                    Value::BigInt(number as i64)
                }
            })))
        },
    )
}

/// Generates timestamps by repeatedly adding the step, like PostgreSQL.
fn time_series(call: Call, includes_end: bool) -> SqlResult<Expr> {
    call.takes(&[Timestamp, Timestamp, Span])?
        .build(Type::array(Type::Timestamp), move |values| {
            let start = integer(&values[0]);
            let end = integer(&values[1]);
            let step = Interval::from_value(&values[2]);
            if step.length() == 0 {
                return zero_step_error();
            }

            let is_within = |micros: &i64| {
                if *micros == end {
                    includes_end
                } else {
                    (*micros < end) == (step.length() > 0)
                }
            };

            let all = std::iter::successors(Some(start), |micros| step.added_to(*micros).ok());
            collect_array(
                &mut all
                    .take_while(is_within)
                    .map(|micros| Ok(timestamp_value(micros))),
            )
            .map_err(series_too_long_error)
        })
}

fn zero_step_error() -> Outcome {
    no_value("The step of a series must not be 0")
}

fn series_too_long_error(_: Failure) -> Failure {
    Failure::Fatal(
        "A series would have more than 1,048,576 values. Take a larger step, or join two shorter \
         series."
            .to_owned(),
    )
}
