//! The segments and backups that tiered storage keeps in a bucket.

mod error;
pub mod report;
mod segment;

pub use error::RemoteError;
pub use segment::{AbortedTxn, IndexType, ListedSegment, SegmentData, SegmentMetadata};
