//! Remote storage for tiered topics: uploads, reads and lists segments in an object store, and
//! backs up and restores clusters there.

pub mod backup;
mod batches;
mod cache;
mod chunks;
mod config;
mod encryption;
mod error;
mod examine;
mod history;
mod indexes;
mod layout;
pub mod list;
mod log_starts;
mod manifest;
pub mod marker;
pub mod records;
pub mod report;
mod segment;
mod storage;

pub use batches::is_abort_marker;
pub use cache::CacheStats;
pub use encryption::{Keys, generate_private_key};
pub use error::RemoteError;
pub use examine::examine;
pub use history::{History, OpenTxn};
pub use layout::Layout;
pub use log_starts::{LogStartBatches, LogStarts};
pub use segment::{AbortedTxn, IndexType, ListedSegment, SegmentData, SegmentMetadata};
pub use storage::{AIVEN_CLASS, FoundRecord, LOCAL_CLASS, RemoteStorage, VerifiedBatches};
