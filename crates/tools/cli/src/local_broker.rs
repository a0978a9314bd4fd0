//! The default address, localhost:9092, that `ottla` subcommands use if no cluster is configured.
//!
//! Invariant: the `kafka-*` tools never default to this address, and a profile's protections apply
//! to it as if the user had typed it.

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::ClientError;
use ottla_client_core::conn::ConnectError;

use crate::client_properties::BOOTSTRAP_PROPERTIES;

/// The default listener of `ottla serve`.
pub(crate) const ADDRESS: &str = "localhost:9092";

/// The advice when no local broker is listening.
pub(crate) const ADVICE: &str = "start a local broker with 'ottla serve', or select a cluster with \
                                 --bootstrap-server or 'ottla profile'";

/// Returns whether these bootstrap servers are [`ADDRESS`], by its name or by its IP address.
pub(crate) fn is_address(servers: &str) -> bool {
    let names = [ADDRESS, "127.0.0.1:9092", "[::1]:9092"];
    names.contains(&servers.trim())
}

/// Tracks whether this invocation fell back to the default local address.
#[derive(Debug, Default)]
pub(crate) struct LocalBroker {
    is_taken: AtomicBool,
    is_fallback_disabled: AtomicBool,
}

impl LocalBroker {
    /// Disables the fallback if an unsupported property names brokers, such as rpk's `brokers` or
    /// Spring's `spring.kafka.bootstrap-servers`, because the user means another cluster.
    pub(crate) fn check_property(&self, property: &str) {
        let name = property.to_ascii_lowercase();
        let names_brokers =
            name.ends_with("brokers") || (name.contains("bootstrap") && name.contains("server"));
        if names_brokers && !BOOTSTRAP_PROPERTIES.contains(&property) {
            self.is_fallback_disabled.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_fallback_disabled(&self) -> bool {
        self.is_fallback_disabled.load(Ordering::Relaxed)
    }

    pub(crate) fn take(&self) -> &'static str {
        self.is_taken.store(true, Ordering::Relaxed);
        ADDRESS
    }

    /// Returns whether the error means that nothing listens at the fallback address.
    pub(crate) fn is_absent(&self, error: &ClientError) -> bool {
        let ClientError::Connect(failures) = error else {
            return false;
        };
        self.is_taken.load(Ordering::Relaxed)
            && failures.failures.iter().all(|failure| {
                failure.server == ADDRESS && matches!(failure.error, ConnectError::Io(_))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::conn::{ConnectFailure, ConnectFailures};

    fn connection_refused(server: &str) -> ClientError {
        let error = ConnectError::Io("connection refused".to_owned());
        ClientError::Connect(ConnectFailures {
            failures: vec![ConnectFailure {
                server: server.to_owned(),
                address: None,
                error,
            }],
        })
    }

    #[test]
    fn only_the_fallback_address_counts_as_a_missing_local_broker() {
        let local = LocalBroker::default();
        assert!(!local.is_absent(&connection_refused(ADDRESS)));
        assert!(local.is_absent(&connection_refused(local.take())));
        assert!(!local.is_absent(&connection_refused("localhost:9093")));
    }
}
