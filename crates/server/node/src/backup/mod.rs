//! Backs up the state that a restore needs in addition to tiered segments, and restores the logs of
//! deleted topics. [`ottla_tiered_storage::backup`] defines the formats. Not part of Kafka.
//!
//! Invariant: a broker sends a request to the store only after a change, and writes only after it
//! has checked that its cluster owns the bucket.

pub(super) mod before_deletion;
pub(super) mod deleted_topic;
pub(super) mod last;
mod pending_uploads;
pub(super) mod rounds;
