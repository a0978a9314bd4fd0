//! Questions to a Schema Registry: whether it would accept a schema, how two versions differ, and
//! what a deletion would do.
//!
//! Invariant: a schema is reported as compatible with a subject only if the registry confirms it.

pub mod assessment;
pub mod breaks;
pub mod deletion;
pub mod diff;
pub mod subjects;
pub mod validation;
pub mod verdict;
pub mod warnings;
