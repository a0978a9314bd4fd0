//! The operators, casts and constructors. Each checks the types of its operands and returns the
//! expression that computes it.
//!
//! Invariant: operands are never optimized away, even if NULL-typed. Their columns must still be
//! read, because a later record may change the inferred type.

mod arithmetic;
mod cast;
mod common_type;
mod comparison;
pub(crate) mod constants;
pub(crate) mod decimals;
pub(crate) mod epoch_times;
mod field_names;
pub(crate) mod interval;
mod leaves;
mod mismatch;
mod nested;
mod presentation;
pub(crate) mod stream_plan;
#[cfg(test)]
pub(crate) mod tests;
mod time_arithmetic;
pub(crate) mod values;

pub(crate) use self::arithmetic::{arithmetic, may_be_inexact, unary_sign, written_arithmetic};
pub(crate) use self::cast::{cast, cast_to, to_date, to_integer, to_timestamp, typed_time_of_day};
pub(crate) use self::common_type::{coerce, unify};
pub(crate) use self::comparison::{
    coerce_operands, compare, in_array, in_list, key_of, needs_normalization, sort_key,
};
pub(crate) use self::constants::literal;
pub(crate) use self::nested::{array, field, map, structure, subscript};
pub(crate) use self::presentation::{spell_microseconds, to_display_expr};
pub(crate) use self::time_arithmetic::days_as_interval;
