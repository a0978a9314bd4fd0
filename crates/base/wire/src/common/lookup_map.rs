//! A map with a faster hash than the default, for what requests look up for each partition.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use foldhash::fast::{FixedState, FoldHasher};

pub type LookupMap<K, V> = HashMap<K, V, LookupState>;

/// The seed comes from the standard library, because foldhash's own is derived only from addresses.
#[derive(Clone, Debug)]
pub struct LookupState(FixedState);

impl Default for LookupState {
    fn default() -> LookupState {
        LookupState(FixedState::with_seed(RandomState::new().hash_one(0)))
    }
}

impl BuildHasher for LookupState {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> FoldHasher<'static> {
        self.0.build_hasher()
    }
}
