//! The counting aggregates, plus `BOOL_AND` and `BOOL_OR`.

use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Aggregate, argument};
use super::call::Call;
use super::fold::Fold;
use crate::function::Outcome;
use crate::types::Type;

pub(super) fn count(call: &mut Call) -> SqlResult<Aggregate> {
    if !call.arguments.is_empty() {
        call.types::<1>()?;
    }
    Ok(Count::Present.aggregate(Type::BigInt))
}

pub(super) fn count_distinct(call: &mut Call) -> SqlResult<Aggregate> {
    call.types::<1>()?;
    let mut aggregate = Count::Present.aggregate(Type::BigInt);
    aggregate.is_distinct = true;
    Ok(aggregate)
}

pub(super) fn count_if(call: &mut Call) -> SqlResult<Aggregate> {
    require_condition(call)?;
    Ok(Count::True.aggregate(Type::BigInt))
}

pub(super) fn bool_and_or(call: &mut Call, connective: Connective) -> SqlResult<Aggregate> {
    require_condition(call)?;
    Ok(connective.aggregate(Type::Boolean))
}

fn require_condition(call: &Call) -> SqlResult<()> {
    let [ty] = call.types()?;
    call.require(&ty, |ty| *ty == Type::Boolean, "a BOOLEAN")
}

#[derive(Clone, Copy)]
enum Count {
    Present,
    True,
}

impl Fold for Count {
    type State = i64;

    fn single(self, arguments: &[Value]) -> Option<i64> {
        let counts = match self {
            Count::Present => !arguments.iter().any(Value::is_null),
            Count::True => argument(arguments, 0).as_bool()?,
        };
        counts.then_some(1)
    }

    fn merge(self, count: &mut i64, later: &i64) {
        *count += later;
    }

    fn result(self, count: &i64) -> Outcome {
        Ok(Value::BigInt(*count))
    }

    fn empty(self) -> Value {
        Value::BigInt(0)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Connective {
    And,
    Or,
}

impl Fold for Connective {
    type State = bool;

    fn single(self, arguments: &[Value]) -> Option<bool> {
        argument(arguments, 0).as_bool()
    }

    fn merge(self, state: &mut bool, later: &bool) {
        match self {
            Connective::And => *state &= later,
            Connective::Or => *state |= later,
        }
    }

    fn result(self, state: &bool) -> Outcome {
        Ok(Value::Boolean(*state))
    }
}
