//! Request bodies and secret masking for the Kafka Connect REST API. Shared by the worker and its
//! clients, so that clients do not depend on the worker.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

pub mod bodies;
pub mod secrets;
pub mod stored_secrets;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub const DEFAULT_PORT: u16 = 8083;
/// Begins the last line of a trace if the worker has scheduled a restart.
pub const RESTART_PREFIX: &str = "it restarts by itself in ";
/// Separates the delay after [`RESTART_PREFIX`] from the time of the restart.
pub const RESTART_TIME_PREFIX: &str = ", at ";

/// Whether and how a connector config would run natively.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigCompat {
    /// The required plugins that are not built in. If there are any, nothing else is checked.
    pub lacking: Vec<String>,
    pub errors: Vec<String>,
    /// How the behavior would differ from Java's.
    pub differences: Vec<String>,
}

const URL_RESERVED_CHARS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

pub fn encode_segment(name: &str) -> String {
    utf8_percent_encode(name, URL_RESERVED_CHARS).to_string()
}

/// Returns the time in UTC at which a failed connector or task restarts, given its trace.
pub fn next_attempt(trace: &str) -> Option<&str> {
    let schedule = trace.lines().last()?.strip_prefix(RESTART_PREFIX)?;
    Some(schedule.split_once(RESTART_TIME_PREFIX)?.1)
}
