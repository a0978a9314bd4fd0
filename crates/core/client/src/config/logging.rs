//! Logs the warnings of a client's configuration, once for each process.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// Begins the warning about keys that no client has.
pub const UNKNOWN_KEYS_WARNING: &str = "These configurations are not known and have no effect";
/// Begins the warning about keys that only Java's clients apply.
pub const IGNORED_KEYS_WARNING: &str = "These configurations have no effect";

/// The number of distinct warnings after which the earlier ones are forgotten.
const MAX_REMEMBERED: usize = 1000;

static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
static IS_DISABLED: AtomicBool = AtomicBool::new(false);

/// Stops all clients from logging their configurations' warnings. Tools and services call this,
/// because they report the warnings themselves, with the user's names for the properties.
pub fn disable_config_logging() {
    IS_DISABLED.store(true, Ordering::Relaxed);
}

/// Logs the warnings when a client starts, unless that is disabled.
pub(crate) fn log_at_start(warnings: &[String]) {
    if !IS_DISABLED.load(Ordering::Relaxed) {
        log_config_warnings(warnings);
    }
}

/// Logs the warnings that this process has not logged yet.
pub fn log_config_warnings(warnings: &[String]) {
    for warning in warnings.iter().filter(|warning| is_new(warning)) {
        tracing::warn!("{warning}");
    }
}

fn is_new(warning: &str) -> bool {
    let mut logged = LOGGED.lock();
    if logged.len() >= MAX_REMEMBERED {
        logged.clear();
    }
    logged.insert(warning.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;

    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Metadata, Subscriber};

    use super::*;
    use crate::{ClientConfig, ClientKind, Cluster};

    /// Counts the events of this module.
    struct Counter(Arc<AtomicUsize>);

    impl Subscriber for Counter {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            metadata.target().ends_with("config::logging")
        }

        fn event(&self, _: &Event<'_>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    #[tokio::test]
    async fn clients_log_each_unknown_property_once() {
        let count = Arc::new(AtomicUsize::new(0));
        let _subscriber = tracing::subscriber::set_default(Counter(Arc::clone(&count)));

        for (key, expected) in [("client.id", 0), ("typo", 1), ("typo", 1), ("other", 2)] {
            let config = ClientConfig::builder(ClientKind::Admin)
                .property("bootstrap.servers", "127.0.0.1:1")
                .property(key, "1")
                .build()
                .expect("valid");
            let connected = Cluster::connect(&config.with_lazy_connect(), "test").await;
            assert!(connected.is_ok());
            assert_eq!(count.load(Ordering::Relaxed), expected, "{key}");
        }
    }
}
