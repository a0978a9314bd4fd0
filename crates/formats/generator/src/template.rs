//! Templates for random values (`Template`), compiled from a schema or from samples.

use std::ops::Index;

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};
use ottla_java::json::Json;

use crate::pattern::Pattern;

/// An index into [`Templates`]. Templates refer to each other by index, which allows recursion.
pub(crate) type Id = usize;

pub(crate) const ROOT: Id = 0;
/// The width of a numeric range whose lower or upper bound is unspecified.
pub(crate) const DEFAULT_RANGE_WIDTH: i64 = 100_000;
/// The default range for dates and times: the years 2024 and 2025, in epoch seconds.
pub(crate) const DEFAULT_TIME_RANGE_SECS: (i64, i64) = (1_704_067_200, 1_767_225_599);
pub(crate) const DAY_SECONDS: i64 = 86_400;
pub(crate) const LETTERS: &str = "[a-z]*";
pub(crate) const UUID: &str = "[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}";
/// The limit on a number's digit count and exponent in a schema or sample. Covers all doubles.
const MAX_DIGITS: usize = 400;

pub(crate) enum Template {
    /// A random choice from these JSON literals.
    Literals(Vec<String>),
    /// A boolean that is `true` with this probability.
    Boolean(f64),
    Number(SteppedRange),
    /// A floating-point number in `min..max`.
    Real {
        min: f64,
        max: f64,
        is_float: bool,
    },
    /// Alternating booleans, starting with the given value.
    Alternating(bool),
    Counter(Box<Counter>),
    Text(Box<StringTemplate>),
    /// A time within a range of epoch seconds, in a `strftime` format.
    Timestamp {
        between: (i64, i64),
        format: String,
    },
    /// An array. Its leading items may each have their own template.
    List {
        first: Vec<Id>,
        items: Id,
        size: LengthRange,
    },
    Map {
        keys: Id,
        values: Id,
        size: LengthRange,
    },
    Object(Vec<Member>),
    OneOf(Vec<Id>),
}

impl Template {
    pub(crate) fn null() -> Template {
        Template::Literals(vec!["null".to_owned()])
    }

    pub(crate) fn text(regex: &str, length: Option<LengthRange>) -> Result<Template, String> {
        Ok(Template::Text(Box::new(StringTemplate::new(
            regex, length,
        )?)))
    }

    pub(crate) fn is_container(&self) -> bool {
        matches!(
            self,
            Template::List { .. } | Template::Map { .. } | Template::Object(_) | Template::OneOf(_)
        )
    }
}

/// The multiples of `unit` from `min * unit` to `max * unit`.
pub(crate) struct SteppedRange {
    pub(crate) unit: BigDecimal,
    pub(crate) min: i64,
    pub(crate) max: i64,
}

pub(crate) struct RangeBound {
    pub(crate) value: BigDecimal,
    pub(crate) is_exclusive: bool,
}

impl SteppedRange {
    /// Returns the multiples of `unit` (positive) that satisfy all bounds, or `None` if none do.
    pub(crate) fn from_bounds(
        unit: BigDecimal,
        lower: &[RangeBound],
        upper: &[RangeBound],
    ) -> Option<SteppedRange> {
        // The multiplier closest to a limit that satisfies it. `inwards` steps off an exclusive
        // limit.
        let factor = |limit: &RangeBound, rounding, inwards: i64| {
            let exact = &limit.value / &unit;
            let whole = exact.with_scale_round(0, rounding);
            let step = if limit.is_exclusive && whole == exact {
                inwards
            } else {
                0
            };

            whole
                .to_i128()
                .unwrap_or(if whole.is_negative() {
                    i128::MIN
                } else {
                    i128::MAX
                })
                .saturating_add(step.into())
        };

        let min = lower
            .iter()
            .map(|limit| factor(limit, RoundingMode::Ceiling, 1))
            .max();
        let max = upper
            .iter()
            .map(|limit| factor(limit, RoundingMode::Floor, -1))
            .min();
        // Give an open-ended range a default width.
        let min = min.unwrap_or(
            max.filter(|max| *max <= 0)
                .map_or(0, |max| max.saturating_sub(DEFAULT_RANGE_WIDTH.into())),
        );
        let max = max.unwrap_or(min.max(0).saturating_add(DEFAULT_RANGE_WIDTH.into()));
        let min = min.max(i64::MIN.into()).try_into().ok()?;
        let max = max.min(i64::MAX.into()).try_into().ok()?;
        (min <= max).then_some(SteppedRange { unit, min, max })
    }
}

/// Counts from `initial` by `step`, and wraps around to `start` at `restart` (exclusive).
pub(crate) struct Counter {
    pub(crate) start: BigDecimal,
    pub(crate) initial: BigDecimal,
    pub(crate) step: BigDecimal,
    pub(crate) restart: Option<BigDecimal>,
    /// The prefix and suffix, if the number is written as a string.
    pub(crate) affixes: Option<[String; 2]>,
}

impl Counter {
    /// Returns the counter's value after `uses` steps, wrapping around at `restart`.
    pub(crate) fn after(&self, uses: u64) -> BigDecimal {
        let distance = &self.initial - &self.start + &self.step * BigDecimal::from(uses);
        // Only the initial value may lie outside the cycle.
        let Some(cycle) = self
            .restart
            .as_ref()
            .filter(|_| uses > 0)
            .map(|restart| restart - &self.start)
        else {
            return &self.start + distance;
        };
        let rest = distance % &cycle;
        // `%` takes the sign of the dividend, but the result must have that of the cycle.
        let is_behind = !rest.is_zero() && rest.is_negative() != cycle.is_negative();
        &self.start + if is_behind { rest + cycle } else { rest }
    }
}

pub(crate) struct StringTemplate {
    pub(crate) pattern: Pattern,
    /// The length in characters, without prefix and suffix.
    pub(crate) length: Option<LengthRange>,
    pub(crate) affixes: [String; 2],
}

impl StringTemplate {
    pub(crate) fn new(regex: &str, length: Option<LengthRange>) -> Result<StringTemplate, String> {
        Ok(StringTemplate {
            pattern: Pattern::new(regex)?,
            length,
            affixes: Default::default(),
        })
    }
}

/// An inclusive range of lengths, in items or characters.
#[derive(Clone, Copy)]
pub(crate) struct LengthRange {
    pub(crate) min: usize,
    pub(crate) max: usize,
    /// The hard minimum, used to terminate a recursive value.
    pub(crate) least: usize,
}

impl LengthRange {
    pub(crate) const OF_TEXT: LengthRange = LengthRange {
        min: 8,
        max: 15,
        least: 0,
    };
    pub(crate) const OF_LIST: LengthRange = LengthRange {
        min: 1,
        max: 4,
        least: 0,
    };

    pub(crate) fn between(min: usize, max: usize) -> LengthRange {
        LengthRange {
            min,
            max,
            least: min,
        }
    }
}

pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) shape: Id,
    pub(crate) is_optional: bool,
}

#[derive(Default)]
pub(crate) struct Templates {
    all: Vec<Template>,
    pub(crate) warnings: Vec<String>,
}

impl Templates {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn add(&mut self, shape: Template) -> Id {
        self.all.push(shape);
        self.all.len() - 1
    }

    /// Reserves an id for a template that is filled in later.
    pub(crate) fn reserve(&mut self) -> Id {
        self.add(Template::Boolean(0.0))
    }

    pub(crate) fn set(&mut self, id: Id, shape: Template) {
        self.all[id] = shape;
    }
}

impl Index<Id> for Templates {
    type Output = Template;

    fn index(&self, id: Id) -> &Template {
        &self.all[id]
    }
}

pub(crate) fn parse_decimal(json: &Json<'_>) -> Option<BigDecimal> {
    let is_number = matches!(json, Json::Number(_) | Json::Double(_));
    is_number.then(|| {
        ottla_java::decimal::parse_with_limits(&json.to_string(), MAX_DIGITS, MAX_DIGITS as u64)
    })?
}

/// Returns 10 to the power of `-places`.
pub(crate) fn unit_for_scale(places: i64) -> BigDecimal {
    BigDecimal::new(1.into(), places)
}

/// Returns an array's items, or an empty slice for any other value.
pub(crate) fn array_items<'j, 't>(json: &'j Json<'t>) -> &'j [Json<'t>] {
    if let Json::Array(items) = json {
        items
    } else {
        &[]
    }
}
