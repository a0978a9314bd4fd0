//! Where the offsets of sources are kept, and how users read and change those of any connector.

mod of_sinks;
mod records;
mod store;

pub(super) use self::of_sinks::{modify_sink_offsets, sink_offsets};
pub use self::records::{OffsetChanges, fuzz};
pub(super) use self::store::{ConnectorOffsets, OffsetStore};
