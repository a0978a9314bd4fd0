//! `COUNT`, `SUM` and `SUM_LIST`.

use bigdecimal::BigDecimal;
use ottla_sql_language::{SqlResult, SqlType, Value};

use crate::arguments::Arguments;
use crate::decimal;
use crate::failure::{Failure, Outcome};
use crate::function::{AggregateImpl, AggregateSetup, Fold};

pub(super) fn count(_: &AggregateSetup) -> SqlResult<AggregateImpl> {
    AggregateImpl::new(
        SqlType::BigInt,
        SqlType::BigInt,
        Sum {
            sql_type: SqlType::BigInt,
            counts: true,
        },
    )
}

pub(super) fn sum(setup: &AggregateSetup) -> SqlResult<AggregateImpl> {
    let sql_type = if let SqlType::Array(item) = setup.input {
        &**item
    } else {
        setup.input
    };
    AggregateImpl::new(
        sql_type.clone(),
        sql_type.clone(),
        Sum {
            sql_type: sql_type.clone(),
            counts: false,
        },
    )
}

struct Sum {
    sql_type: SqlType,
    counts: bool,
}

impl Sum {
    /// Adds `by` to the sum if `sign` is 1, or subtracts it if -1.
    fn change(&self, state: &mut Value, by: &Value, sign: i32) -> Outcome<()> {
        match (state, by) {
            (_, Value::Null) => {}
            (Value::Integer(sum), Value::Integer(by)) => {
                *sum = sum.wrapping_add(by.wrapping_mul(sign))
            }
            (Value::BigInt(sum), Value::BigInt(by)) => {
                *sum = sum.wrapping_add(by.wrapping_mul(sign.into()))
            }
            (Value::Double(sum), Value::Double(by)) => *sum += by * f64::from(sign),
            (Value::Decimal(sum), Value::Decimal(by)) => {
                let exact = if sign < 0 {
                    &**sum - &**by
                } else {
                    &**sum + &**by
                };
                *sum = decimal::round_to_type(&exact, &self.sql_type)
                    .map_err(Failure::fatal)?
                    .into();
            }
            (state, Value::Array(items)) => {
                let mut total = self.init();
                items
                    .iter()
                    .try_for_each(|item| self.change(&mut total, item, 1))?;
                self.change(state, &total, sign)?;
            }
            _ => return Err(Failure::wrong_type()),
        }

        Ok(())
    }

    fn take(&self, state: &mut Value, value: &Value, sign: i32) -> Outcome<()> {
        if self.counts {
            self.change(state, &Value::BigInt((!value.is_null()).into()), sign)
        } else {
            self.change(state, value, sign)
        }
    }
}

impl Fold for Sum {
    fn init(&self) -> Value {
        match self.sql_type {
            SqlType::Integer => Value::Integer(0),
            SqlType::BigInt => Value::BigInt(0),
            SqlType::Decimal { scale, .. } => BigDecimal::new(0.into(), scale.into()).into(),
            _ => Value::Double(0.0),
        }
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        self.take(state, arguments.get(0), 1)
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        self.change(state, other, 1)
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        self.take(state, arguments.get(0), -1)
    }
}
