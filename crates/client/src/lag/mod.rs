//! Calculates the lag of a group in one partition. The tools, the console and the broker's metrics
//! all use this code, so their figures agree.
//!
//! The difference of two offsets also counts deleted records, transaction markers and aborted
//! records. A [`Position`] therefore has the next record that the group can read, which a
//! [`Scanner`] looks up.

mod fetcher;
mod position;
mod scanner;

pub use fetcher::{Fetcher, Fetches, PartitionFetches, fetch_request, join_until};
pub use position::{LogOffsets, NextRecord, Position, UnreadRecord};
pub use scanner::Scanner;
