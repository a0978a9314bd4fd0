//! Describes and changes topics, and deletes their records.

pub mod change;
pub(crate) mod contents;
pub mod delete_records;
pub mod describe;
pub mod offset_ranges;
pub mod partitions;
pub mod repartitioning;
pub mod stats;
pub mod tiered;
