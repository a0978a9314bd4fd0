//! The interface for components that subscribe to metadata updates.
//!
//! Source: Kafka's `MetadataPublisher`.

use std::sync::Arc;

use super::delta::MetadataDelta;
use super::image::MetadataImage;

/// A component that receives metadata updates.
///
/// Invariant: calls come one at a time, in the order of the log. The response to the request that
/// caused a change is sent after every publisher has returned. The first call contains everything:
/// its delta starts from the empty image.
///
/// A publisher may write files (for example to create a partition's log), but must not wait for the
/// controller.
pub trait Publisher: Send + Sync {
    /// Returns the publisher's name for log messages.
    fn name(&self) -> &str;

    /// Called with the new image, and the delta that led to it from `delta.image()`.
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>);
}
