//! Conditional functions, such as `COALESCE`.

use ottla_sql_language::Value;

use crate::arguments::Arguments;
use crate::failure::Outcome;
use crate::function::{Function, functions};

pub(crate) const FUNCTIONS: &[Function] = functions! { "CONDITIONAL":
    "COALESCE" ["T first, T... others -> T"] "Returns the first argument that is not NULL."
        Plain(first_non_null).accepting_null().in_upper_case();
    "IFNULL" ["T expression, T altValue -> T"] "Returns the first argument, or the second if the first is NULL."
        Plain(first_non_null).accepting_null().in_upper_case();
    "NULLIF" ["T expr1, T expr2 -> T"] "Returns the first argument, or NULL if it equals the \
                                        second."
        Plain(|a| Ok(if a.get(0) == a.get(1) { Value::Null } else { a.get(0).clone() })).accepting_null().in_upper_case();
};

pub(crate) const MISC_FUNCTIONS: &[Function] = functions! { "OTHER":
    "AS_VALUE" ["T keyColumn -> T"] "Copies a key column into the value of a query's result."
        Plain(first_non_null).in_upper_case();
};

fn first_non_null(arguments: Arguments) -> Outcome {
    Ok(arguments
        .0
        .iter()
        .find(|value| !value.is_null())
        .cloned()
        .unwrap_or_default())
}
