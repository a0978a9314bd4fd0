//! Tests of plans and rounds against a model of a cluster.

mod guards;
mod histories;
mod rules;
mod steps;
mod world;

use std::cell::Cell;

pub(crate) const MIB: u64 = 1 << 20;

thread_local! {
    pub(crate) static PARTITION_VISITS: Cell<u64> = const { Cell::new(0) };
}

/// Counts one partition visit by the planner, to measure its cost.
pub(crate) fn count_visit() {
    PARTITION_VISITS.set(PARTITION_VISITS.get() + 1);
}

/// SplitMix64. Using the generator in `wire` would add that crate to the tests' build time.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(seed)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let x = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(x ^ (x >> 31)) * u128::from(bound)) >> 64) as u64
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for at in (1..items.len()).rev() {
            items.swap(at, self.below(at as u64 + 1) as usize);
        }
    }
}
