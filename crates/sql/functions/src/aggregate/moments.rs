//! `AVG`, `STDDEV_SAMP`, `STDDEV_SAMPLE` and `CORRELATION`.
//!
//! ksqlDB sums integers in their own type, so averaging a few million timestamps overflows. ottla
//! uses a 38-digit sum.

use bigdecimal::{BigDecimal, ToPrimitive};
use ottla_sql_language::{Field, SqlResult, SqlType, Value};

use crate::arguments::{Arguments, items};
use crate::failure::{Failure, Outcome};
use crate::function::{AggregateImpl, AggregateSetup, Fold};

pub(super) fn average(setup: &AggregateSetup) -> SqlResult<AggregateImpl> {
    build_moments(setup, None)
}

pub(super) fn build_dispersion(
    setup: &AggregateSetup,
    finish: fn(f64) -> f64,
) -> SqlResult<AggregateImpl> {
    build_moments(setup, Some(finish))
}

/// `of_variance` maps the variance to the result, and is `None` for `AVG`.
fn build_moments(
    setup: &AggregateSetup,
    of_variance: Option<fn(f64) -> f64>,
) -> SqlResult<AggregateImpl> {
    let is_exact = *setup.input != SqlType::Double;
    let sum = Field::new(
        "SUM",
        if is_exact {
            SqlType::decimal(38, 0)?
        } else {
            SqlType::Double
        },
    );

    let fields = [sum, Field::new("COUNT", SqlType::BigInt)]
        .into_iter()
        .chain(of_variance.map(|_| Field::new("M2", SqlType::Double)));
    AggregateImpl::new(
        SqlType::structure(fields)?,
        SqlType::Double,
        Moments {
            is_exact,
            of_variance,
        },
    )
}

/// A sum, as either an integer or a double. The unused part is 0.
#[derive(Clone, Copy, Default)]
struct Total(i128, f64);

impl Total {
    fn from_value(value: &Value) -> Outcome<Total> {
        match value {
            Value::Double(number) => Some(Total(0, *number)),
            Value::Decimal(number) => number.to_i128().map(|number| Total(number, 0.0)),
            _ => value.as_i64().map(|number| Total(number.into(), 0.0)),
        }
        .ok_or_else(Failure::wrong_type)
    }

    fn plus(self, other: Total, times: i64) -> Total {
        Total(
            self.0.wrapping_add(other.0.wrapping_mul(times.into())),
            self.1 + other.1 * times as f64,
        )
    }

    fn to_double(self) -> f64 {
        self.0 as f64 + self.1
    }
}

#[derive(Default)]
struct State {
    sum: Total,
    count: i64,
    /// The sum of the squared distances from the mean.
    squares: f64,
}

impl State {
    fn from_value(state: &Value) -> Outcome<State> {
        let fields = Arguments(items(state));
        Ok(State {
            sum: Total::from_value(fields.get(0))?,
            count: fields.integer(1)?,
            squares: fields.double(2).unwrap_or(0.0),
        })
    }

    fn mean(&self) -> f64 {
        if self.count == 0 {
            0.0
        } else {
            self.sum.to_double() / self.count as f64
        }
    }

    /// Returns one value's contribution to `squares` (Youngs-Cramer formula).
    fn variance_contribution(&self, value: Total) -> f64 {
        let distance = Total::default()
            .plus(value, self.count)
            .plus(self.sum, -1)
            .to_double();
        if self.count < 2 {
            0.0
        } else {
            distance * distance / (self.count as f64 * (self.count - 1) as f64)
        }
    }
}

struct Moments {
    is_exact: bool,
    /// Maps the variance to the result. `None` for `AVG`.
    of_variance: Option<fn(f64) -> f64>,
}

impl Moments {
    fn value(&self, state: &State) -> Value {
        let sum = if self.is_exact {
            BigDecimal::from(state.sum.0).into()
        } else {
            state.sum.1.into()
        };
        Value::structure(
            [sum, state.count.into()]
                .into_iter()
                .chain(self.of_variance.map(|_| state.squares.into())),
        )
    }

    /// Adds `value` to the state if `sign` is 1, or subtracts it if -1. NULL is ignored.
    fn change(&self, state: &mut Value, value: &Value, sign: i64) -> Outcome<()> {
        if !value.is_null() {
            let old = State::from_value(state)?;
            let value = Total::from_value(value)?;
            let mut new = State {
                sum: old.sum.plus(value, sign),
                count: old.count + sign,
                squares: old.squares,
            };
            // Subtracting rows must not leave a rounding residue, which could be negative.
            new.squares += if sign > 0 {
                new.variance_contribution(value)
            } else {
                -old.variance_contribution(value)
            };
            if new.count < 2 || new.squares < 0.0 {
                new.squares = 0.0;
            }
            *state = self.value(&new);
        }
        Ok(())
    }
}

impl Fold for Moments {
    fn init(&self) -> Value {
        self.value(&State::default())
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        self.change(state, arguments.get(0), 1)
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        let one = State::from_value(state)?;
        let two = State::from_value(other)?;
        let count = one.count + two.count;
        let distance = one.mean() - two.mean();
        let between =
            one.count as f64 * two.count as f64 * distance * distance / count.max(1) as f64;
        *state = self.value(&State {
            sum: one.sum.plus(two.sum, 1),
            count,
            squares: one.squares + two.squares + between,
        });
        Ok(())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        self.change(state, arguments.get(0), -1)
    }

    fn result(&self, state: &Value) -> Value {
        let result = |state: State| match self.of_variance {
            None => state.mean(),
            Some(_) if state.count < 2 => 0.0,
            Some(finish) => finish(state.squares / (state.count - 1) as f64),
        };
        State::from_value(state).ok().map(result).into()
    }
}

pub(super) fn correlation(_: &AggregateSetup) -> SqlResult<AggregateImpl> {
    let sums = ["X_SUM", "Y_SUM", "X_SQUARED_SUM", "Y_SQUARED_SUM", "XY_SUM"]
        .map(|name| Field::new(name, SqlType::Double));
    AggregateImpl::new(
        SqlType::structure(
            sums.into_iter()
                .chain([Field::new("COUNT", SqlType::BigInt)]),
        )?,
        SqlType::Double,
        Correlation,
    )
}

struct Correlation;

impl Correlation {
    /// Decodes the running sums. The last element is the row count.
    fn sums(state: &Value) -> [f64; 6] {
        std::array::from_fn(|index| Arguments(items(state)).double(index).unwrap_or(0.0))
    }

    fn plus(state: &Value, more: [f64; 6]) -> Value {
        let sums = Correlation::sums(state);
        Value::structure(
            (0..5)
                .map(|index| Value::Double(sums[index] + more[index]))
                .chain([Value::BigInt((sums[5] + more[5]) as i64)]),
        )
    }

    fn change(state: &mut Value, arguments: Arguments, sign: f64) -> Outcome<()> {
        if !arguments.0.iter().any(Value::is_null) {
            let x = arguments.double(0)?;
            let y = arguments.double(1)?;
            *state = Correlation::plus(
                state,
                [x, y, x * x, y * y, x * y, 1.0].map(|term| term * sign),
            );
        }
        Ok(())
    }
}

impl Fold for Correlation {
    fn init(&self) -> Value {
        Correlation::plus(&Value::Null, [0.0; 6])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Correlation::change(state, arguments, 1.0)
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        *state = Correlation::plus(state, Correlation::sums(other));
        Ok(())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Correlation::change(state, arguments, -1.0)
    }

    fn result(&self, state: &Value) -> Value {
        let [x, y, xx, yy, xy, count] = Correlation::sums(state);
        Value::Double((count * xy - x * y) / ((count * xx - x * x) * (count * yy - y * y)).sqrt())
    }
}
