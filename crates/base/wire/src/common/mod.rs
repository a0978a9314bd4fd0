//! Basic helpers: time, random numbers, ids, histograms, text encodings, properties files, config
//! providers, regular expressions and spelling suggestions. [`placement`] is shared by the
//! controller and the reassignment tool.
//!
//! Invariant: code that makes decisions or stores data gets the time and random numbers only from
//! here, so that tests can control both ([`clock::ManualClock`], a seeded [`random::Random`]).

pub mod address;
pub mod backoff;
pub mod clock;
pub mod config_providers;
pub mod duration;
pub mod errors;
pub mod escape;
pub mod file_slice;
pub mod histogram;
pub mod histories;
pub mod java;
pub mod java_hash;
pub mod java_options;
pub mod loggers;
pub mod lookup_map;
pub mod pattern;
pub mod placement;
pub mod properties;
pub mod random;
pub mod retries;
pub mod scram;
pub mod suggest;
pub mod text;
pub mod topic_name;
pub mod topic_owner;
pub mod topic_partition;
pub mod uuid;
pub mod validation_configs;
