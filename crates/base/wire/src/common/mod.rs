//! Basic helpers: time, random numbers, ids, histograms, text encodings, properties files, config
//! providers, regular expressions and spelling suggestions. [`placement`] is shared by the
//! controller and the reassignment tool.
//!
//! Invariant: code that makes decisions or stores data gets the time and random numbers only from
//! here, so that tests can control both ([`clock::ManualClock`], a seeded [`random::Random`]).

pub(crate) mod address;
pub(crate) mod backoff;
pub mod clock;
#[doc(hidden)]
pub mod config_providers;
#[doc(hidden)]
pub mod errors;
#[doc(hidden)]
pub mod escape;
pub mod file_slice;
pub mod histogram;
#[doc(hidden)]
pub mod histories;
pub(crate) mod java;
pub mod java_hash;
#[doc(hidden)]
pub mod java_options;
pub mod loggers;
pub(crate) mod lookup_map;
pub mod pattern;
pub mod placement;
pub mod properties;
pub mod random;
pub(crate) mod retries;
pub mod scram;
#[doc(hidden)]
pub mod suggest;
pub(crate) mod sync;
pub mod text;
pub mod topic_name;
pub(crate) mod topic_owner;
pub mod topic_partition;
pub mod uuid;
pub(crate) mod validation_configs;
