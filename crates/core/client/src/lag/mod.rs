//! Calculates the lag of a group in one partition. The tools, the console and the broker's metrics
//! all use this code, so their figures agree.
//!
//! A plain offset difference would count deleted records, transaction markers and aborted records.
//! A [`Position`] therefore tracks the group's next readable record, found by a [`Scanner`].

mod fetcher;
mod position;
mod scanner;

pub use fetcher::{Fetcher, Fetches, PartitionFetches, fetch_request, join_until};
pub use position::{LogOffsets, NextRecord, Position, UnreadRecord};
pub use scanner::Scanner;
