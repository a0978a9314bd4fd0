//! Helpers for seeded random choices.

use std::ops::Range;

use ottla_wire::common::random::Random;

pub(crate) fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}

pub(crate) fn random_in(random: &mut Random, range: Range<i64>) -> i64 {
    range.start + random.below((range.end - range.start) as u64) as i64
}
