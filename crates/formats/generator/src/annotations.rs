//! Reads the `arg.properties` of one type in an Avro schema.
//!
//! Source: `io.confluent.avro.random.generator.Generator`, for the names and their meanings.

use bigdecimal::{BigDecimal, Signed, ToPrimitive, Zero};
use ottla_java::json::Json;

use crate::template::{
    Counter, DEFAULT_RANGE_WIDTH, LengthRange, RangeBound, SteppedRange, StringTemplate, Template,
    array_items, parse_decimal, unit_for_scale,
};

pub(crate) const ANNOTATION_KEY: &str = "arg.properties";
/// The maximum number of random digits in a decimal, chosen to fit in 64 bits.
const MAX_DECIMAL_DIGITS: i64 = 18;
/// The maximum number of generated decimal places if there is no range.
const DEFAULT_SCALE: i64 = 4;

/// The annotations of a type. Tracks which ones were read, in order to warn about the others.
pub(crate) struct Annotations<'a> {
    json: Option<&'a Json<'a>>,
    accessed: Vec<&'static str>,
}

impl<'a> Annotations<'a> {
    pub(crate) fn new(json: Option<&'a Json<'a>>) -> Result<Annotations<'a>, String> {
        if json.is_some_and(|json| json.members().is_none()) {
            return Err(format!("{ANNOTATION_KEY} and its keys must be objects"));
        }
        Ok(Annotations {
            json,
            accessed: Vec::new(),
        })
    }

    pub(crate) fn get(&mut self, name: &'static str) -> Option<&'a Json<'a>> {
        self.accessed.push(name);
        self.json?.get(name).filter(|value| !value.is_null())
    }

    pub(crate) fn unused(&self) -> impl Iterator<Item = &str> {
        self.json
            .and_then(Json::members)
            .into_iter()
            .flat_map(|members| members.keys())
            .filter(|name| !self.accessed.contains(name))
    }

    /// Returns an object-valued annotation. Fails if it has members other than `known`.
    fn object(
        &mut self,
        name: &'static str,
        known: &[&str],
    ) -> Result<Option<&'a Json<'a>>, String> {
        let Some(json) = self.get(name) else {
            return Ok(None);
        };
        match json
            .members()
            .filter(|members| members.keys().all(|key| known.contains(&key)))
        {
            Some(_) => Ok(Some(json)),
            None => Err(format!(
                "{name} must be an object with some of {}",
                known.join(", ")
            )),
        }
    }

    pub(crate) fn options(&mut self) -> Result<Option<&'a [Json<'a>]>, String> {
        match self.get("options") {
            Some(json) if json.get("file").is_some() => {
                Err("options from a file are not supported; list them in the schema".to_owned())
            }
            Some(json) if array_items(json).is_empty() => {
                Err("options must be a list with at least one value".to_owned())
            }
            json => Ok(json.map(array_items)),
        }
    }

    pub(crate) fn boolean(&mut self) -> Result<Template, String> {
        if let Some(iteration) = self.object("iteration", &["start"])? {
            let Json::Bool(start) = iteration["start"] else {
                return Err("the start of the iteration must be true or false".to_owned());
            };
            return Ok(Template::Alternating(start));
        }
        let odds = self
            .get("odds")
            .map_or(Some(0.5), |odds| parse_decimal(odds)?.to_f64());
        odds.filter(|odds| (0.0..=1.0).contains(odds))
            .map(Template::Boolean)
            .ok_or_else(|| "odds must be a number from 0 to 1".to_owned())
    }

    /// `bounds` is the range of the integer type, and `usual` the default range.
    pub(crate) fn integer(
        &mut self,
        bounds: (i64, i64),
        usual: (i64, i64),
    ) -> Result<Template, String> {
        match self.counter(Some(bounds))? {
            Some(counter) => Ok(Template::Counter(Box::new(counter))),
            None => self.multiples(1.into(), bounds, usual),
        }
    }

    /// Builds a decimal template. Digits beyond `MAX_DECIMAL_DIGITS` are filled with zeros.
    pub(crate) fn decimal(&mut self, precision: i64, scale: i64) -> Result<Template, String> {
        let whole_digits = precision - scale;
        let digits_before_point = |end: Option<BigDecimal>| match end {
            Some(end) if end.is_zero() => -scale,
            Some(end) => {
                (end.digits().cast_signed() - end.fractional_digit_count()).min(whole_digits)
            }
            None => whole_digits,
        };

        let places = scale.min(match self.object("range", &["min", "max"])? {
            Some(range) => {
                MAX_DECIMAL_DIGITS
                    - digits_before_point(number_member(range, "min")?)
                        .max(digits_before_point(number_member(range, "max")?))
            }
            None => DEFAULT_SCALE,
        });

        let largest = 10_i64.pow((whole_digits + places).min(MAX_DECIMAL_DIGITS) as u32) - 1;
        self.multiples(
            unit_for_scale(places),
            (-largest, largest),
            (0, DEFAULT_RANGE_WIDTH),
        )
    }

    /// Builds a template for multiples of `unit`. `bounds` and `usual` are measured in `unit`s.
    /// `bounds` are the limits of the type, and `usual` applies if there is no `range` annotation.
    fn multiples(
        &mut self,
        unit: BigDecimal,
        bounds: (i64, i64),
        usual: (i64, i64),
    ) -> Result<Template, String> {
        let Some(range) = self.object("range", &["min", "max"])? else {
            let [min, max] = [usual.0, usual.1].map(|end| end.clamp(bounds.0, bounds.1));
            return Ok(Template::Number(SteppedRange { unit, min, max }));
        };

        let limits = |name: &str, bound: i64, is_exclusive: bool| {
            let of_type = RangeBound {
                value: BigDecimal::from(bound) * &unit,
                is_exclusive: false,
            };
            Ok::<_, String>(Vec::from_iter(
                number_member(range, name)?
                    .map(|value| RangeBound {
                        value,
                        is_exclusive,
                    })
                    .into_iter()
                    .chain([of_type]),
            ))
        };

        let lower = limits("min", bounds.0, false)?;
        let upper = limits("max", bounds.1, true)?;
        SteppedRange::from_bounds(unit, &lower, &upper)
            .map(Template::Number)
            .ok_or_else(empty_range_error)
    }

    /// Builds a template for an Avro `float` if `is_float`, or else for a `double`.
    pub(crate) fn real(&mut self, is_float: bool) -> Result<Template, String> {
        if let Some(counter) = self.counter(None)? {
            return Ok(Template::Counter(Box::new(counter)));
        }

        let Some(range) = self.object("range", &["min", "max"])? else {
            return Ok(Template::Real {
                min: 0.0,
                max: 1.0,
                is_float,
            });
        };

        let largest = if is_float { f32::MAX.into() } else { f64::MAX };
        let end =
            |name: &str| Ok::<_, String>(number_member(range, name)?.and_then(|end| end.to_f64()));
        let min = end("min")?.unwrap_or(f64::MIN).max(-largest);
        let max = end("max")?.unwrap_or(f64::MAX).min(largest);

        if min < max {
            Ok(Template::Real { min, max, is_float })
        } else {
            Err(empty_range_error())
        }
    }

    /// Parses the `iteration` annotation. `bounds` is the value range of an integer type.
    fn counter(&mut self, bounds: Option<(i64, i64)>) -> Result<Option<Counter>, String> {
        let Some(iteration) = self.object("iteration", &["start", "restart", "step", "initial"])?
        else {
            return Ok(None);
        };

        let member = |name: &str| {
            let value = number_member(iteration, name)?;
            let fits = |value: &BigDecimal, (min, max): (i64, i64)| {
                value.is_integer()
                    && value
                        .to_i64()
                        .is_some_and(|number| (min..=max).contains(&number))
            };
            match (value, bounds) {
                (Some(value), Some(bounds)) if !fits(&value, bounds) => {
                    Err(format!("{name} must be an integer that fits the type"))
                }
                (value, Some(_)) => Ok(value.map(|value| value.with_scale(0))),
                (value, None) => Ok(value),
            }
        };

        let start = member("start")?.ok_or("the iteration needs a start")?;
        let restart = member("restart")?;
        let counts_down = restart.as_ref().is_some_and(|restart| *restart < start);
        let step = member("step")?.unwrap_or_else(|| if counts_down { -1 } else { 1 }.into());
        if step.is_zero()
            || restart
                .as_ref()
                .is_some_and(|restart| *restart == start || counts_down != step.is_negative())
        {
            return Err(
                "the step of the iteration must lead from its start to its restart".to_owned(),
            );
        }

        // Without `restart`, an integer wraps around at the limit of its type.
        let end = bounds.map(|(min, max)| {
            if step.is_negative() {
                BigDecimal::from(i128::from(min) - 1)
            } else {
                (i128::from(max) + 1).into()
            }
        });

        let initial = member("initial")?.unwrap_or_else(|| start.clone());
        Ok(Some(Counter {
            start,
            initial,
            step,
            restart: restart.or(end),
            affixes: None,
        }))
    }

    /// `usual` is the default regex and length, for a string without annotations.
    pub(crate) fn string(
        &mut self,
        usual: (&str, Option<LengthRange>),
    ) -> Result<Template, String> {
        let affixes = [self.text("prefix")?, self.text("suffix")?]
            .map(|affix| affix.unwrap_or_default().to_owned());
        if let Some(counter) = self.counter(Some((i64::MIN, i64::MAX)))? {
            return Ok(Template::Counter(Box::new(Counter {
                affixes: Some(affixes),
                ..counter
            })));
        }

        let (regex, usual_length) = self.text("regex")?.map_or(usual, |regex| (regex, None));
        if has_interval(regex) {
            return Err(
                "an interval such as <1-99> is not supported in a regex; write its digits, as in \
                 [1-9][0-9]?"
                    .to_owned(),
            );
        }

        let text = StringTemplate {
            affixes,
            ..StringTemplate::new(regex, self.length()?.or(usual_length))?
        };
        if text
            .length
            .is_some_and(|length| !text.pattern.can_match_length(length.min, length.max))
        {
            return Err("the regex matches no string of the requested length".to_owned());
        }

        Ok(Template::Text(Box::new(text)))
    }

    fn text(&mut self, name: &'static str) -> Result<Option<&'a str>, String> {
        self.get(name)
            .map(|json| {
                json.as_str()
                    .ok_or_else(|| format!("{name} must be a string"))
            })
            .transpose()
    }

    /// Reads the `length` annotation: an exact number, or an object whose `max` is exclusive.
    pub(crate) fn length(&mut self) -> Result<Option<LengthRange>, String> {
        let Some(length) = self.get("length") else {
            return Ok(None);
        };
        let count = |json: &Json<'_>| usize::try_from(json.as_int()?).ok();
        let ends = match (length.get("min"), length.get("max")) {
            (None, None) => count(length).map(|exact| (exact, exact + 1)),
            (Some(min), None) => count(min).map(|min| (min, min + LengthRange::OF_TEXT.max + 1)),
            (min, Some(max)) => min.map_or(Some(0), count).zip(count(max)),
        };
        match ends {
            Some((min, max)) if min < max => Ok(Some(LengthRange::between(min, max - 1))),
            _ => Err(
                "length must be a number from 0, or have a min that is below its max".to_owned(),
            ),
        }
    }
}

fn number_member(object: &Json<'_>, name: &str) -> Result<Option<BigDecimal>, String> {
    let given = Some(&object[name]).filter(|json| !json.is_null());
    given
        .map(|json| parse_decimal(json).ok_or_else(|| format!("{name} must be a number")))
        .transpose()
}

/// Returns whether a regex has `<MIN-MAX>`, which Confluent's generator replaces with a number.
fn has_interval(regex: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let mut insides = regex
        .split('<')
        .skip(1)
        .filter_map(|rest| rest.split_once('>')?.0.split_once('-'));
    insides.any(|(min, max)| is_number(min) && is_number(max))
}

fn empty_range_error() -> String {
    "the range has no value of the type; its min must be below its max, which is exclusive"
        .to_owned()
}
