//! The broker on this machine, to which ottla's own commands connect if nothing names a cluster.
//!
//! Invariant: Kafka's tools never take this address by themselves, and the guards of profiles
//! protect it as if the user had typed it.

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client::ClientError;
use ottla_client::conn::ConnectError;

use crate::client_properties::BOOTSTRAP_PROPERTIES;

/// Where `ottla serve` listens unless it is told otherwise.
pub(crate) const ADDRESS: &str = "localhost:9092";

/// What to do if nothing listens there.
pub(crate) const ADVICE: &str = "start a local broker with 'ottla serve', or select a cluster with --bootstrap-server or 'ottla profile'";

/// Whether a client of this call got the address because nothing named another.
#[derive(Debug, Default)]
pub(crate) struct LocalBroker {
    is_taken: AtomicBool,
    is_ruled_out: AtomicBool,
}

impl LocalBroker {
    /// Rules the address out if a property names brokers in a way that no client reads, such as rpk's
    /// `brokers` or Spring's `spring.kafka.bootstrap-servers`. The user has another cluster in mind.
    pub(crate) fn consider(&self, property: &str) {
        let name = property.to_ascii_lowercase();
        let names_brokers = name.ends_with("brokers") || (name.contains("bootstrap") && name.contains("server"));
        if names_brokers && !BOOTSTRAP_PROPERTIES.contains(&property) {
            self.is_ruled_out.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_ruled_out(&self) -> bool {
        self.is_ruled_out.load(Ordering::Relaxed)
    }

    pub(crate) fn take(&self) -> &'static str {
        self.is_taken.store(true, Ordering::Relaxed);
        ADDRESS
    }

    /// Returns whether the error says that nothing listens at an address that the user never named.
    pub(crate) fn is_absent(&self, error: &ClientError) -> bool {
        let ClientError::Connect(failures) = error else { return false };
        self.is_taken.load(Ordering::Relaxed)
            && failures.failures.iter().all(|failure| failure.server == ADDRESS && matches!(failure.error, ConnectError::Io(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::conn::{ConnectFailure, ConnectFailures};

    fn refused_at(server: &str) -> ClientError {
        let error = ConnectError::Io("connection refused".to_owned());
        ClientError::Connect(ConnectFailures { failures: vec![ConnectFailure { server: server.to_owned(), address: None, error }] })
    }

    #[test]
    fn only_an_address_that_nobody_named_counts_as_absent() {
        let local = LocalBroker::default();
        assert!(!local.is_absent(&refused_at(ADDRESS)));
        assert!(local.is_absent(&refused_at(local.take())));
        assert!(!local.is_absent(&refused_at("localhost:9093")));
    }
}
