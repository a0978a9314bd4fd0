//! Decodes the values in Debezium's events for sinks: a [`Datum`] for each logical type, and the
//! [`Placeholder`] for an unavailable value.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod datum;
pub mod hex;
mod placeholder;
pub mod time;

pub use crate::datum::{Datum, bit_text, debezium_name};
pub use crate::placeholder::Placeholder;

/// Marks a record that has all fields of its document, so that a missing field means removed.
pub const WHOLE_DOCUMENT: &str = "ottla.whole.document";

/// The header of a truncate whose source connector has transforms. Those may send other tables into
/// its topic, which a sink cannot know.
pub const SHARED_TOPIC_HEADER: &str = "ottla.may.share.topic";
