//! `SUM`, `SUM_LIST` and `AVG`.

use std::sync::Arc;

use bigdecimal::BigDecimal;
use ottla_sql_language::{MAX_PRECISION, SqlResult, Value};

use super::accumulator::{Aggregate, argument};
use super::call::Call;
use super::fold::Fold;
use super::numbers::{
    decimal_quotient, interval_parts, interval_quotient, overflow, require_finite,
};
use crate::function::Outcome;
use crate::types::Type;

pub(super) fn sum(call: &mut Call) -> SqlResult<Aggregate> {
    let ty = addend_type(call)?;
    Ok(Sum {
        is_wide: ty == Type::BigInt,
    }
    .aggregate(sum_type(&ty)))
}

pub(super) fn sum_list(call: &mut Call) -> SqlResult<Aggregate> {
    let [ty] = call.types()?;
    let is_list =
        |ty: &Type| matches!(ty, Type::Array(item) if item.is_number() || **item == Type::Null);
    call.require(&ty, is_list, "an array of numbers")?;
    let item = match &ty {
        Type::Array(item) if item.is_number() => &**item,
        _ => &Type::Integer,
    };
    let zero: fn() -> Value = match item {
        Type::Double => || Value::Double(0.0),
        Type::Decimal { .. } => || BigDecimal::from(0).into(),
        _ => || Value::Integer(0),
    };
    Ok(SumList {
        sum: Sum {
            is_wide: *item == Type::BigInt,
        },
        zero,
    }
    .aggregate(sum_type(item)))
}

pub(super) fn average(call: &mut Call) -> SqlResult<Aggregate> {
    Ok(match addend_type(call)? {
        ty @ Type::Decimal { scale, .. } => Average { scale }.aggregate(ty),
        Type::Interval => Average { scale: 0 }.aggregate(Type::Interval),
        _ => Average { scale: 0 }.aggregate(Type::Double),
    })
}

fn addend_type(call: &Call) -> SqlResult<Type> {
    let [ty] = call.types()?;
    call.require(
        &ty,
        |ty| ty.is_number() || *ty == Type::Interval,
        "a number or an INTERVAL",
    )?;
    Ok(ty)
}

fn sum_type(addend: &Type) -> Type {
    /// The maximum number of digits in a row count.
    const COUNT_DIGITS: u32 = 19;
    match *addend {
        Type::Integer => Type::BigInt,
        Type::BigInt => Type::Decimal {
            precision: 38,
            scale: 0,
        },
        Type::Decimal { precision, scale } => Type::Decimal {
            precision: precision
                .saturating_add(COUNT_DIGITS)
                .clamp(38, MAX_PRECISION),
            scale,
        },
        _ => addend.clone(),
    }
}

/// A running sum. The `i128` cannot overflow on any feasible number of 64-bit values.
#[derive(Clone)]
enum Total {
    Integer(i128),
    /// Infinities and NaN are summed separately, to distinguish them from overflow.
    Double {
        of_finite: f64,
        of_others: f64,
    },
    Decimal(Arc<BigDecimal>),
    Interval([i128; 2]),
}

impl Total {
    fn from_value(value: &Value) -> Option<Total> {
        Some(match value {
            Value::Double(number) if number.is_finite() => Total::Double {
                of_finite: *number,
                of_others: 0.0,
            },
            Value::Double(number) => Total::Double {
                of_finite: 0.0,
                of_others: *number,
            },
            Value::Decimal(number) => Total::Decimal(number.clone()),
            Value::Struct(interval) => Total::Interval(interval_parts(interval)),
            _ => Total::Integer(value.as_i64()?.into()),
        })
    }

    fn add(&mut self, more: &Total) {
        match (self, more) {
            (Total::Integer(sum), Total::Integer(more)) => *sum += more,
            (
                Total::Double {
                    of_finite,
                    of_others,
                },
                Total::Double {
                    of_finite: more_finite,
                    of_others: more_others,
                },
            ) => {
                *of_finite += more_finite;
                *of_others += more_others;
            }
            (Total::Decimal(sum), Total::Decimal(more)) => *Arc::make_mut(sum) += &**more,
            (Total::Interval(sums), Total::Interval(more)) => {
                *sums = [sums[0] + more[0], sums[1] + more[1]]
            }
            _ => debug_assert!(false, "the values of one argument have one type"),
        }
    }

    fn held_bytes(&self) -> usize {
        let Total::Decimal(sum) = self else { return 0 };
        2 * size_of::<BigDecimal>() + sum.as_bigint_and_scale().0.bits() as usize / 8
    }
}

fn double_sum(of_finite: f64, of_others: f64) -> Outcome<f64> {
    if of_others == 0.0 {
        require_finite(of_finite + of_others)
    } else {
        Ok(of_others)
    }
}

#[derive(Clone, Copy)]
struct Sum {
    /// Whether the sum of integers is a DECIMAL.
    is_wide: bool,
}

impl Fold for Sum {
    type State = Total;

    fn single(self, arguments: &[Value]) -> Option<Total> {
        Total::from_value(argument(arguments, 0))
    }

    fn merge(self, total: &mut Total, later: &Total) {
        total.add(later);
    }

    fn result(self, total: &Total) -> Outcome {
        match total {
            Total::Integer(sum) if self.is_wide => Ok(BigDecimal::from(*sum).into()),
            Total::Integer(sum) => i64::try_from(*sum)
                .map(Value::BigInt)
                .map_err(|_| overflow("a BIGINT", "Cast the values to BIGINT")),
            Total::Double {
                of_finite,
                of_others,
            } => double_sum(*of_finite, *of_others).map(Value::Double),
            Total::Decimal(sum) => Ok(Value::Decimal(sum.clone())),
            Total::Interval(sums) => interval_quotient(*sums, 1),
        }
    }

    fn held_bytes(total: &Total) -> usize {
        total.held_bytes()
    }
}

/// `SUM_LIST`. Like in ksqlDB, a row with no elements contributes 0.
#[derive(Clone, Copy)]
struct SumList {
    sum: Sum,
    zero: fn() -> Value,
}

impl Fold for SumList {
    type State = Total;

    fn single(self, arguments: &[Value]) -> Option<Total> {
        let mut total = Total::from_value(&(self.zero)())?;
        if let Value::Array(items) = argument(arguments, 0) {
            items
                .iter()
                .filter_map(Total::from_value)
                .for_each(|item| total.add(&item));
        }
        Some(total)
    }

    fn merge(self, total: &mut Total, later: &Total) {
        total.add(later);
    }

    fn result(self, total: &Total) -> Outcome {
        self.sum.result(total)
    }

    fn held_bytes(total: &Total) -> usize {
        total.held_bytes()
    }
}

#[derive(Clone, Copy)]
struct Average {
    /// The minimum scale of a DECIMAL result.
    scale: u32,
}

impl Fold for Average {
    type State = (Total, i64);

    fn single(self, arguments: &[Value]) -> Option<Self::State> {
        Some((Total::from_value(argument(arguments, 0))?, 1))
    }

    fn merge(self, (total, count): &mut Self::State, (later_total, later_count): &Self::State) {
        total.add(later_total);
        *count += later_count;
    }

    fn result(self, &(ref total, count): &Self::State) -> Outcome {
        match total {
            Total::Integer(sum) => Ok(Value::Double(*sum as f64 / count as f64)),
            Total::Double {
                of_finite,
                of_others,
            } => Ok(Value::Double(
                double_sum(*of_finite, *of_others)? / count as f64,
            )),
            Total::Decimal(sum) => Ok(decimal_quotient(sum, count, self.scale).into()),
            Total::Interval(sums) => interval_quotient(*sums, count),
        }
    }

    fn held_bytes((total, _): &Self::State) -> usize {
        total.held_bytes()
    }
}
