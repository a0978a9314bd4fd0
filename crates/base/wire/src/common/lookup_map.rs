//! A map with a faster hash than the default, for what requests look up for each partition.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use foldhash::SharedSeed;
use foldhash::fast::{FoldHasher, SeedableRandomState};

pub type LookupMap<K, V> = HashMap<K, V, LookupState>;

/// Clients choose keys such as topic ids. If they knew this seed, they could make them all collide.
static SHARED_SEED: LazyLock<SharedSeed> = LazyLock::new(|| SharedSeed::from_u64(random_seed()));

#[derive(Clone, Debug)]
pub struct LookupState(SeedableRandomState);

impl Default for LookupState {
    fn default() -> LookupState {
        LookupState(SeedableRandomState::with_seed(random_seed(), &SHARED_SEED))
    }
}

impl BuildHasher for LookupState {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> FoldHasher<'static> {
        self.0.build_hasher()
    }
}

/// Seeds come from the standard library, because foldhash's own are derived only from addresses.
fn random_seed() -> u64 {
    RandomState::new().hash_one(0)
}

#[cfg(test)]
mod tests {
    use foldhash::fast::FixedState;

    use super::*;
    use crate::common::uuid::Uuid;

    #[test]
    fn ids_that_cancel_the_fixed_seed_do_not_collide() {
        let [first, second] = [1, 2].map(|number| {
            let mut bytes = [number; 16];
            bytes[8..].copy_from_slice(&0x3f84_d5b5_b547_0917_u64.to_ne_bytes());
            Uuid(bytes)
        });

        let fixed = FixedState::with_seed(7);
        assert_eq!(fixed.hash_one(first), fixed.hash_one(second));

        let state = LookupState::default();
        assert_ne!(state.hash_one(first), state.hash_one(second));
    }
}
