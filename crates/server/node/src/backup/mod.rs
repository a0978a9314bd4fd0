//! Backs up what a restore needs beside the tiered segments, and builds the logs of a deleted topic
//! that is being restored. [`ottla_tiered_storage::backup`] has the objects. Kafka has neither.
//!
//! Invariant: a broker sends a request to the store only after a change, and writes only after it
//! has checked that its cluster owns the bucket.

pub(super) mod deleted_topic;
pub(super) mod last;
pub(super) mod rounds;
