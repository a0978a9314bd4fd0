//! What a worker of Kafka Connect and the clients of its REST API share, so that a client needs no
//! worker: the bodies of requests, and which values are secrets.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

pub mod bodies;
pub mod secrets;
pub mod stored_secrets;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub const DEFAULT_PORT: u16 = 8083;

/// How a connector's config would fare in this program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fit {
    /// The plugins that it names and this program lacks. With one, nothing else is checked.
    pub lacking: Vec<String>,
    /// Why this program would refuse it.
    pub errors: Vec<String>,
    /// What would be otherwise than in Java.
    pub differences: Vec<String>,
}

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns a name as one segment of a path.
pub fn encoded(name: &str) -> String {
    utf8_percent_encode(name, RESERVED).to_string()
}
