//! Generates one random record from compiled templates.

use std::collections::HashSet;

use bigdecimal::{BigDecimal, One};
use jiff::Timestamp;
use ottla_java::json;
use ottla_wire::common::random::Random;

use crate::pattern::{MatchBuilder, UNLIMITED};
use crate::template::{
    Id, LengthRange, Member, ROOT, SteppedRange, StringTemplate, Template, Templates,
};

/// The work budget for one record. One step is about one byte.
const MAX_STEPS: usize = 16 << 20;
/// Values nested deeper than this are kept minimal, so that recursive schemas terminate.
const SHRINK_DEPTH: usize = 12;
const MAX_DEPTH: usize = 200;
/// The maximum number of attempts to generate a regex match of the requested length.
const MAX_REGEX_ATTEMPTS: usize = 100;

pub(crate) struct Writer<'a> {
    shapes: &'a Templates,
    uses: &'a mut [u64],
    random: &'a mut Random,
    out: Vec<u8>,
    /// The remaining work budget, shared by all attempts at a record.
    steps: usize,
}

fn too_large_error() -> String {
    format!(
        "a record would have more than {} MiB; reduce its array and string lengths",
        MAX_STEPS >> 20
    )
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        shapes: &'a Templates,
        uses: &'a mut [u64],
        random: &'a mut Random,
    ) -> Writer<'a> {
        Writer {
            shapes,
            uses,
            random,
            out: Vec::new(),
            steps: MAX_STEPS,
        }
    }

    pub(crate) fn record(&mut self) -> Result<String, String> {
        self.value(ROOT, 0)?;
        String::from_utf8(std::mem::take(&mut self.out)).map_err(|error| error.to_string())
    }

    /// Writes a random value of a template as JSON. Beyond `SHRINK_DEPTH` it prefers small values,
    /// so that recursion ends.
    fn value(&mut self, id: Id, depth: usize) -> Result<(), String> {
        if depth > MAX_DEPTH {
            return Err(format!(
                "a record would nest deeper than {MAX_DEPTH} levels; a recursive type needs a base \
                 case"
            ));
        }

        let shapes = self.shapes;
        let start = self.out.len();

        let inner_depth = depth + 1;
        let is_deep = depth > SHRINK_DEPTH;
        match &shapes[id] {
            Template::Literals(texts) => {
                let text = self.pick(texts);
                self.out.extend_from_slice(text.as_bytes());
            }
            Template::Boolean(odds) => {
                let value = self.fraction() < *odds;
                self.boolean(value);
            }
            Template::Alternating(first) => {
                let value = *first == self.count_use(id).is_multiple_of(2);
                self.boolean(value);
            }
            Template::Number(multiples) => self.number(multiples),
            Template::Real { min, max, is_float } => self.real(*min, *max, *is_float),
            Template::Counter(counter) => {
                let number = counter.after(self.count_use(id)).to_plain_string();
                match &counter.affixes {
                    Some([prefix, suffix]) => {
                        json::string(&mut self.out, &format!("{prefix}{number}{suffix}"))
                    }
                    None => self.out.extend_from_slice(number.as_bytes()),
                }
            }
            Template::Text(text) => self.text(text)?,
            Template::Timestamp { between, format } => {
                let moment = Timestamp::from_second(self.between(between.0, between.1))
                    .map_err(|error| error.to_string())?;
                json::string(&mut self.out, &moment.strftime(format).to_string());
            }
            Template::List { first, items, size } => {
                let count = self.count(*size, is_deep);
                return self.list(first, *items, count, inner_depth);
            }
            Template::Map { keys, values, size } => {
                let count = self.count(*size, is_deep);
                return self.map(*keys, *values, count, inner_depth);
            }
            Template::Object(members) => return self.object(members, is_deep, inner_depth),
            Template::OneOf(branches) => {
                let leaf = is_deep
                    .then(|| {
                        branches
                            .iter()
                            .find(|branch| !shapes[**branch].is_container())
                    })
                    .flatten();
                let branch = leaf.unwrap_or_else(|| self.pick(branches));
                return self.value(*branch, inner_depth);
            }
        }

        // A string's characters were already charged to the budget.
        self.charge_budget(if matches!(shapes[id], Template::Text(_)) {
            2
        } else {
            self.out.len() - start
        })
    }

    fn charge_budget(&mut self, steps: usize) -> Result<(), String> {
        self.steps = self.steps.checked_sub(steps).ok_or_else(too_large_error)?;
        Ok(())
    }

    fn count_use(&mut self, id: Id) -> u64 {
        let earlier = self.uses[id];
        self.uses[id] = earlier.wrapping_add(1);
        earlier
    }

    fn pick<'s, T>(&mut self, choices: &'s [T]) -> &'s T {
        &choices[self.random.below(choices.len() as u64) as usize]
    }

    /// Returns a random number in `0.0..1.0`.
    fn fraction(&mut self) -> f64 {
        (self.random.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn between(&mut self, min: i64, max: i64) -> i64 {
        min.wrapping_add_unsigned(self.random.below(max.abs_diff(min).saturating_add(1)))
    }

    fn count(&mut self, size: LengthRange, is_deep: bool) -> usize {
        if is_deep {
            size.least
        } else {
            size.min
                + self
                    .random
                    .below(((size.max - size.min) as u64).saturating_add(1))
                    as usize
        }
    }

    fn boolean(&mut self, value: bool) {
        self.out
            .extend_from_slice(if value { b"true" } else { b"false" });
    }

    fn number(&mut self, multiples: &SteppedRange) {
        let factor = self.between(multiples.min, multiples.max);
        if multiples.unit.is_one() {
            return json::integer(&mut self.out, factor);
        }
        let number = (BigDecimal::from(factor) * &multiples.unit)
            .with_scale(multiples.unit.fractional_digit_count().max(0));
        self.out
            .extend_from_slice(number.to_plain_string().as_bytes());
    }

    fn real(&mut self, min: f64, max: f64, is_float: bool) {
        // Interpolate with a weighted sum, because `max - min` can overflow.
        let share = self.fraction();
        let number = (min * (1.0 - share) + max * share).clamp(min, max);
        if is_float {
            json::real(&mut self.out, number as f32)
        } else {
            json::real(&mut self.out, number)
        }
    }

    fn text(&mut self, text: &StringTemplate) -> Result<(), String> {
        let (min, max) = text
            .length
            .map_or((0, UNLIMITED), |length| (length.min, length.max));
        let [prefix, suffix] = &text.affixes;
        for _ in 0..MAX_REGEX_ATTEMPTS {
            self.charge_budget(prefix.len() + suffix.len())?;
            let mut draft = MatchBuilder {
                text: prefix.clone(),
                random: self.random,
                steps: &mut self.steps,
            };

            let length = text
                .pattern
                .write(min, max, &mut draft)
                .ok_or_else(too_large_error)?;
            if (min..=max).contains(&length) {
                json::string(&mut self.out, &(draft.text + suffix));
                return Ok(());
            }
        }

        Err(format!(
            "a regular expression gives no text of {min} to {max} characters; allow other lengths"
        ))
    }

    fn list(&mut self, first: &[Id], items: Id, count: usize, depth: usize) -> Result<(), String> {
        self.charge_budget(count.saturating_add(2))?;
        self.out.push(b'[');
        for position in 0..count {
            self.value(first.get(position).copied().unwrap_or(items), depth)?;
            self.out.push(b',');
        }
        json::close(&mut self.out, b']');
        Ok(())
    }

    /// Writes up to `count` map entries, skipping duplicate keys.
    fn map(&mut self, keys: Id, values: Id, count: usize, depth: usize) -> Result<(), String> {
        self.charge_budget(count.saturating_add(2))?;
        self.out.push(b'{');
        let mut written = HashSet::new();
        for _ in 0..count {
            let start = self.out.len();
            self.value(keys, depth)?;
            if !written.insert(self.out[start..].to_vec()) {
                self.out.truncate(start);
                continue;
            }
            self.out.push(b':');
            self.value(values, depth)?;
            self.out.push(b',');
        }
        json::close(&mut self.out, b'}');
        Ok(())
    }

    /// Writes an object. Optional members are omitted one time in four, or always if `is_deep`.
    fn object(&mut self, members: &[Member], is_deep: bool, depth: usize) -> Result<(), String> {
        self.charge_budget(members.len() + 2)?;
        self.out.push(b'{');
        for member in members {
            if member.is_optional && (is_deep || self.random.one_in(4)) {
                continue;
            }
            self.charge_budget(member.name.len())?;
            json::string(&mut self.out, &member.name);
            self.out.push(b':');
            self.value(member.shape, depth)?;
            self.out.push(b',');
        }
        json::close(&mut self.out, b'}');
        Ok(())
    }
}
