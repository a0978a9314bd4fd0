//! Source offset storage, and the operations that read and alter any connector's offsets.

mod consumer_group;
mod records;
mod store;

pub(super) use self::consumer_group::{modify_sink_offsets, sink_offsets};
pub use self::records::{OffsetChanges, fuzz};
pub(super) use self::store::{ConnectorOffsets, OffsetStore};
