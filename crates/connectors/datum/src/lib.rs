//! Decodes the values in Debezium's events for sinks: a [`Datum`] for each logical type, and the
//! [`Placeholder`] for an unavailable value.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod datum;
pub mod hex;
mod placeholder;
pub mod time;

pub use crate::datum::{Datum, bit_text, debezium_name, is_placeholder_default};
pub use crate::placeholder::Placeholder;

/// Marks a record that has all fields of its document, so that a missing field means removed.
pub const WHOLE_DOCUMENT: &str = "ottla.whole.document";

/// Names a field that an update has removed. A whole document has one such header for each.
pub const REMOVED_FIELD: &str = "ottla.removed.field";

/// A header on truncate events from a source with transforms. It warns the sink that other tables
/// may be routed to the same topic.
pub const SHARED_TOPIC_HEADER: &str = "ottla.may.share.topic";
