//! The brokers that a client cannot reach at the moment. Tools report them to their users.
//!
//! A broker counts as lost from a failed connection attempt until the next successful one. A
//! disconnect followed by an immediate reconnect is not reported.

use std::collections::BTreeMap;

/// Why each lost broker cannot be reached, by its address (`host:port`).
pub type LostBrokers = BTreeMap<String, String>;
