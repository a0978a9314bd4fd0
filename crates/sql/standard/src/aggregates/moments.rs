//! Variances, covariances and regressions.
//!
//! Sums are merged with the Chan-Golub-LeVeque formula. Values are shifted by the first one, so a
//! large offset loses no precision and equal values have exactly zero variance.

use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Aggregate, argument};
use super::call::Call;
use super::fold::Fold;
use super::numbers::{difference, double_of, require_finite};
use crate::function::Outcome;
use crate::types::Type;

#[derive(Clone, Copy)]
pub(super) enum Statistic {
    Variance(SampleOrPopulation),
    Deviation(SampleOrPopulation),
    Covariance(SampleOrPopulation),
    Correlation,
    Slope,
    Intercept,
}

#[derive(Clone, Copy)]
pub(super) enum SampleOrPopulation {
    Sample,
    Population,
}

pub(super) fn statistic(call: &mut Call, statistic: Statistic) -> SqlResult<Aggregate> {
    let types = match statistic {
        Statistic::Variance(_) | Statistic::Deviation(_) => call.types::<1>()?.to_vec(),
        _ => call.types::<2>()?.to_vec(),
    };
    types
        .iter()
        .try_for_each(|ty| call.require(ty, Type::is_number, "numbers"))?;
    Ok(statistic.aggregate(Type::Double))
}

/// Running moments of two variables. For one-argument functions, `x` is treated as 0.
#[derive(Clone)]
pub(super) struct Moments {
    count: f64,
    y: VariableMoments,
    x: VariableMoments,
    /// The co-moment: the sum of (x - mean x) * (y - mean y).
    products: f64,
}

#[derive(Clone)]
struct VariableMoments {
    origin: Value,
    /// The sum of the distances from the origin.
    sum: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
    is_finite: bool,
}

impl VariableMoments {
    fn from_value(value: &Value) -> VariableMoments {
        let is_finite = !matches!(value, Value::Double(number) if !number.is_finite());
        VariableMoments {
            origin: value.clone(),
            sum: 0.0,
            squares: 0.0,
            is_finite,
        }
    }

    /// Merges in `later`. Returns the difference of the means, multiplied by both counts.
    fn merge(&mut self, count: f64, later: &VariableMoments, later_count: f64) -> f64 {
        let later_sum = later.sum + later_count * difference(&later.origin, &self.origin);
        let distance = count * later_sum - later_count * self.sum;
        self.sum += later_sum;
        self.squares += later.squares + distance * distance / weight(count, later_count);
        self.is_finite &= later.is_finite;
        distance
    }

    fn mean(&self, count: f64) -> f64 {
        double_of(&self.origin) + self.sum / count
    }

    fn is_constant(&self) -> bool {
        self.is_finite && self.squares == 0.0
    }
}

fn weight(count: f64, later_count: f64) -> f64 {
    count * later_count * (count + later_count)
}

impl Moments {
    /// Returns `None` for a sample of one.
    fn divide_by_count(&self, sum: f64, basis: SampleOrPopulation) -> Option<f64> {
        match basis {
            SampleOrPopulation::Sample => (self.count > 1.0).then(|| sum / (self.count - 1.0)),
            SampleOrPopulation::Population => Some(sum / self.count),
        }
    }

    fn correlation(&self) -> f64 {
        let product = self.x.squares * self.y.squares;
        // A single square root is more accurate, but the product may overflow or underflow.
        let spread = if product.is_normal() {
            product.sqrt()
        } else {
            self.x.squares.sqrt() * self.y.squares.sqrt()
        };
        // Propagate overflow, which dividing by infinity would hide.
        if spread.is_finite() {
            (self.products / spread).clamp(-1.0, 1.0)
        } else {
            spread
        }
    }

    fn slope(&self) -> Option<f64> {
        let squares = self.x.squares;
        (!self.x.is_constant()).then(|| {
            if squares.is_finite() {
                self.products / squares
            } else {
                squares
            }
        })
    }
}

impl Fold for Statistic {
    type State = Moments;

    fn single(self, arguments: &[Value]) -> Option<Moments> {
        if arguments.iter().any(Value::is_null) {
            return None;
        }
        Some(Moments {
            count: 1.0,
            y: VariableMoments::from_value(argument(arguments, 0)),
            x: VariableMoments::from_value(argument(arguments, 1)),
            products: 0.0,
        })
    }

    fn merge(self, moments: &mut Moments, later: &Moments) {
        let y_distance = moments.y.merge(moments.count, &later.y, later.count);
        let x_distance = moments.x.merge(moments.count, &later.x, later.count);
        moments.products +=
            later.products + x_distance * y_distance / weight(moments.count, later.count);
        moments.count += later.count;
    }

    fn result(self, moments: &Moments) -> Outcome {
        let Moments {
            count,
            y,
            x,
            products,
        } = moments;

        let result = match self {
            Statistic::Variance(basis) => moments.divide_by_count(y.squares, basis),
            Statistic::Deviation(basis) => moments.divide_by_count(y.squares, basis).map(f64::sqrt),
            Statistic::Covariance(basis) => moments.divide_by_count(*products, basis),
            Statistic::Correlation => {
                (!x.is_constant() && !y.is_constant()).then(|| moments.correlation())
            }
            Statistic::Slope => moments.slope(),
            Statistic::Intercept => moments
                .slope()
                .map(|slope| y.mean(*count) - slope * x.mean(*count)),
        };

        match result {
            None => Ok(Value::Null),
            Some(result) if x.is_finite && y.is_finite => require_finite(result).map(Value::Double),
            Some(_) => Ok(Value::Double(f64::NAN)),
        }
    }
}
