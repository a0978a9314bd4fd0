//! Chooses by the seed.

use ottla_wire::common::random::Random;

pub(crate) fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}
