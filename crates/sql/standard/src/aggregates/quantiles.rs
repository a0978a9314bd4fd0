//! Medians, percentiles and quantiles. All are exact.

use std::collections::VecDeque;
use std::sync::Arc;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, ToPrimitive};
use ottla_java::time::calendar::DAY_MS;
use ottla_sql_language::times::microseconds;
use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Accumulator, Aggregate, argument, check_size};
use super::call::Call;
use super::numbers::{difference, double_of, interval_parts, interval_quotient, rounded_quotient};
use super::ranked::RankedMultiset;
use crate::encoding::{encode_key, from_key, from_ordinal, has_ordinals, ordinal_of};
use crate::function::Outcome;
use crate::types::Type;

/// Fractions are fixed-point, in units of 1/`FRACTION_DENOMINATOR`: as a double, 0.07 * 100 exceeds
/// 7.
const FRACTION_PLACES: u32 = 18;
const FRACTION_DENOMINATOR: i64 = 10_i64.pow(FRACTION_PLACES);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Method {
    /// Interpolates between adjacent values.
    Continuous,
    /// The result is the first value at or above the fraction.
    Discrete,
}

pub(super) fn median(call: &mut Call) -> SqlResult<Aggregate> {
    let [input] = call.types()?;
    let method = if interpolated_type(&input).is_some() {
        Method::Continuous
    } else {
        Method::Discrete
    };
    aggregate(
        call,
        Quantiles {
            input,
            method,
            fractions: Fractions::One(Some(FRACTION_DENOMINATOR / 2)),
            is_descending: false,
        },
    )
}

pub(super) fn quantile(call: &mut Call, method: Method) -> SqlResult<Aggregate> {
    let is_descending = call.take_within_group();
    let [input, _] = call.types()?;
    let fractions = call.capture(Fractions::from_value).ok_or_else(|| {
        call.usage_error("needs a constant fraction from 0 to 1, or an array of them")
    })?;
    aggregate(
        call,
        Quantiles {
            input,
            method,
            fractions,
            is_descending,
        },
    )
}

pub(super) fn percentile(call: &mut Call, method: Method) -> SqlResult<Aggregate> {
    if call.within_group.is_none() {
        return Err(call.usage_error("needs WITHIN GROUP"));
    }
    quantile(call, method)
}

fn aggregate(call: &Call, quantiles: Quantiles) -> SqlResult<Aggregate> {
    let mut ty = quantiles.input.clone();
    if quantiles.method == Method::Continuous {
        call.require(
            &ty,
            |ty| interpolated_type(ty).is_some(),
            "a number, a time or an INTERVAL",
        )?;
        ty = interpolated_type(&ty).unwrap_or(ty);
    }
    if let Fractions::Many(_) = quantiles.fractions {
        ty = Type::array(ty);
    }
    Ok(if has_ordinals(&quantiles.input) {
        with_sample_type::<i64>(ty, quantiles)
    } else {
        with_sample_type::<Box<[u8]>>(ty, quantiles)
    })
}

fn with_sample_type<T: Sample>(ty: Type, quantiles: Quantiles) -> Aggregate {
    let quantiles = Arc::new(quantiles);
    let start = |is_sliding: bool| {
        let quantiles = quantiles.clone();
        move || Samples::<T> {
            quantiles: quantiles.clone(),
            ranked: RankedMultiset::new(),
            rows: is_sliding.then(VecDeque::new),
            held_bytes: 0,
        }
    };
    Aggregate::new(ty, start(false)).sliding(start(true))
}

fn interpolated_type(input: &Type) -> Option<Type> {
    match input {
        Type::Null | Type::Integer | Type::BigInt | Type::Double => Some(Type::Double),
        Type::Date => Some(Type::Timestamp),
        Type::Decimal { .. } | Type::Time | Type::Timestamp | Type::Interval => Some(input.clone()),
        _ => None,
    }
}

struct Quantiles {
    input: Type,
    method: Method,
    fractions: Fractions,
    is_descending: bool,
}

/// The requested fractions. A NULL fraction yields a NULL quantile.
enum Fractions {
    One(Option<i64>),
    Many(Vec<Option<i64>>),
}

impl Fractions {
    /// Reads one fraction or an array of them. Returns `None` if any is neither valid nor NULL.
    fn from_value(value: &Value) -> Option<Fractions> {
        let fraction = |value: &Value| {
            if value.is_null() {
                Some(None)
            } else {
                to_fixed_point(value).map(Some)
            }
        };
        match value {
            Value::Array(items) => items
                .iter()
                .map(fraction)
                .collect::<Option<_>>()
                .map(Fractions::Many),
            _ => fraction(value).map(Fractions::One),
        }
    }
}

/// Returns `None` unless the value is a number from 0 to 1.
fn to_fixed_point(fraction: &Value) -> Option<i64> {
    let fraction = match fraction {
        Value::Decimal(number) => BigDecimal::clone(number),
        Value::Double(number) => ottla_java::decimal::parse(&format!("{number:e}"))?,
        _ => BigDecimal::from(fraction.as_i64()?),
    };
    let is_in_range = (BigDecimal::from(0)..=BigDecimal::from(1)).contains(&fraction);
    is_in_range
        .then(|| fraction.with_scale(FRACTION_PLACES.into()))?
        .into_bigint_and_scale()
        .0
        .to_i64()
}

/// A value in a form that is small and fast to compare.
trait Sample: Ord + Clone + Send + 'static {
    /// Returns `None` for NULL.
    fn of(value: &Value) -> Option<Self>;
    fn value(&self, ty: &Type) -> Value;
    fn size(&self) -> usize;
}

impl Sample for i64 {
    fn of(value: &Value) -> Option<i64> {
        ordinal_of(value)
    }

    fn value(&self, ty: &Type) -> Value {
        from_ordinal(*self, ty)
    }

    fn size(&self) -> usize {
        size_of::<i64>()
    }
}

impl Sample for Box<[u8]> {
    fn of(value: &Value) -> Option<Self> {
        (!value.is_null()).then(|| encode_key(value).into())
    }

    fn value(&self, ty: &Type) -> Value {
        from_key(self, ty)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.len().next_multiple_of(16)
    }
}

struct Samples<T> {
    quantiles: Arc<Quantiles>,
    ranked: RankedMultiset<T>,
    /// The values in row order. Kept only for sliding frames.
    rows: Option<VecDeque<Option<T>>>,
    held_bytes: usize,
}

impl<T: Sample> Samples<T> {
    fn at(&mut self, index: usize) -> Value {
        let rank = if self.quantiles.is_descending {
            self.ranked.len() - 1 - index
        } else {
            index
        };
        self.ranked
            .get(rank)
            .map(|sample| sample.value(&self.quantiles.input))
            .into()
    }

    /// Returns the quantile at `fraction` out of `FRACTION_DENOMINATOR`. Requires at least one
    /// sample.
    fn quantile(&mut self, fraction: Option<i64>) -> Outcome {
        let Some(fraction) = fraction else {
            return Ok(Value::Null);
        };
        let fraction = fraction as u128;
        let count = self.ranked.len() as u128;
        let whole = FRACTION_DENOMINATOR as u128;
        if self.quantiles.method == Method::Discrete {
            return Ok(self.at((fraction * count).div_ceil(whole).saturating_sub(1) as usize));
        }
        let position = fraction * (count - 1);
        let from = self.at((position / whole) as usize);
        let to = self.at(position.div_ceil(whole) as usize);
        interpolate(&from, &to, &self.quantiles.input, (position % whole) as i64)
    }

    fn row_bytes(&self, sample: Option<&T>) -> usize {
        let sample_bytes = sample.map_or(0, T::size);
        if self.rows.is_some() {
            2 * sample_bytes + size_of::<Option<T>>()
        } else {
            sample_bytes
        }
    }
}

impl<T: Sample> Accumulator for Samples<T> {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let sample = T::of(argument(arguments, 0));
        self.held_bytes += self.row_bytes(sample.as_ref());
        if let Some(rows) = &mut self.rows {
            rows.push_back(sample.clone());
        }
        if let Some(sample) = sample {
            self.ranked.insert(sample);
        }
        check_size(self.held_bytes)
    }

    fn remove_oldest(&mut self) -> Outcome<()> {
        let Some(row) = self.rows.as_mut().and_then(VecDeque::pop_front) else {
            return Ok(());
        };
        self.held_bytes -= self.row_bytes(row.as_ref());
        if let Some(sample) = row {
            self.ranked.remove(&sample);
        }
        Ok(())
    }

    fn result(&mut self) -> Outcome {
        let quantiles = self.quantiles.clone();
        match &quantiles.fractions {
            _ if self.ranked.len() == 0 => Ok(Value::Null),
            Fractions::One(fraction) => self.quantile(*fraction),
            Fractions::Many(fractions) => fractions
                .iter()
                .map(|fraction| self.quantile(*fraction))
                .collect::<Outcome<_>>()
                .map(Value::Array),
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.held_bytes
    }
}

/// Interpolates linearly at `parts / FRACTION_DENOMINATOR`.
fn interpolate(from: &Value, to: &Value, ty: &Type, parts: i64) -> Outcome {
    let weighted = |from: i128, to: i128| {
        from * i128::from(FRACTION_DENOMINATOR - parts) + to * i128::from(parts)
    };

    // Cannot overflow: the result lies between two `i64` values.
    let between = |from: i64, to: i64| {
        rounded_quotient(
            &weighted(from.into(), to.into()).into(),
            FRACTION_DENOMINATOR,
        )
        .to_i64()
        .unwrap_or(from)
    };

    let fraction = || BigDecimal::new(BigInt::from(parts), FRACTION_PLACES.into());
    Ok(match (from, to) {
        (Value::Decimal(from), Value::Decimal(to)) => (&**from + (&**to - &**from) * fraction())
            .normalized()
            .into(),
        _ if matches!(ty, Type::Time | Type::Timestamp) => {
            from_ordinal(between(microseconds(from), microseconds(to)), ty)
        }
        (Value::Date(from), Value::Date(to)) => {
            Value::Timestamp(between(i64::from(*from) * DAY_MS, i64::from(*to) * DAY_MS))
        }
        (Value::Struct(from), Value::Struct(to)) => {
            let from = interval_parts(from);
            let to = interval_parts(to);
            interval_quotient(
                [weighted(from[0], to[0]), weighted(from[1], to[1])],
                FRACTION_DENOMINATOR,
            )?
        }
        _ if from == to => Value::Double(double_of(from)),
        _ => {
            let fraction = parts as f64 / FRACTION_DENOMINATOR as f64;
            let distance = difference(to, from);
            let from = double_of(from);
            let to = double_of(to);
            Value::Double(if distance.is_finite() {
                from + distance * fraction
            } else {
                from * (1.0 - fraction) + to * fraction
            })
        }
    })
}
