//! Where the offsets of sources are kept, and how users read and change those of any connector.

mod consumer_group;
mod records;
mod store;

pub(super) use self::consumer_group::{modify_sink_offsets, sink_offsets};
pub use self::records::{OffsetChanges, fuzz};
pub(super) use self::store::{ConnectorOffsets, OffsetStore};
