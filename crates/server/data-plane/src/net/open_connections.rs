//! Remembers when each open connection was last used, so that the least recently used ones can be
//! closed when there are more than `max.connections` allows. Sources:
//! `Processor.closeExcessConnections`, `Selector.lowestPriorityChannel`.

use std::sync::{Arc, Weak};
use std::time::Instant;

use ottla_server_common::request_context::ConnectionFacts;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tracing::info;

/// The entry count that triggers the first cleanup of closed connections.
const ENTRIES_BEFORE_SWEEP: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct OpenConnections {
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    all: Vec<Entry>,
    sweep_at: usize,
}

#[derive(Debug)]
struct Entry {
    listener: Arc<str>,
    connection: Weak<ConnectionFacts>,
}

impl OpenConnections {
    /// Adds a connection that `task` serves. Entries of closed connections need no removal.
    pub(crate) fn add(
        &self,
        listener: &Arc<str>,
        connection: &Arc<ConnectionFacts>,
        task: AbortHandle,
    ) {
        connection.begin(Instant::now(), task);
        let mut entries = self.entries.lock();
        if entries.all.len() >= entries.sweep_at {
            entries
                .all
                .retain(|entry| entry.connection.strong_count() > 0);
            entries.sweep_at = (2 * entries.all.len()).max(ENTRIES_BEFORE_SWEEP);
        }
        entries.all.push(Entry {
            listener: Arc::clone(listener),
            connection: Arc::downgrade(connection),
        });
    }

    /// Closes the `count` least recently used connections of listeners that pass `may_close`.
    pub(crate) fn close_least_recently_used(&self, count: usize, may_close: impl Fn(&str) -> bool) {
        let entries = self.entries.lock();
        let open = entries
            .all
            .iter()
            .filter(|entry| may_close(&entry.listener))
            .filter_map(|entry| entry.connection.upgrade());
        let mut open: Vec<(Instant, Arc<ConnectionFacts>)> = open
            .filter_map(|connection| Some((connection.last_used()?, connection)))
            .collect();
        drop(entries);
        open.sort_by_key(|&(last_used, _)| last_used);

        let closed = open
            .iter()
            .take(count)
            .filter(|(_, connection)| connection.close())
            .count();

        if closed > 0 {
            info!(
                "closed the {closed} least recently used connections: there were more than \
                 max.connections allows"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::task::JoinHandle;

    use super::*;

    #[tokio::test]
    async fn least_recently_used_connections_are_closed_first() {
        let open = OpenConnections::default();
        let clients: Arc<str> = "CLIENTS".into();
        let brokers: Arc<str> = "BROKERS".into();
        let began = Instant::now();
        let mut connections = Vec::new();
        let mut tasks = Vec::new();

        for (listener, used_after_s) in [(&clients, 5), (&clients, 1), (&clients, 3), (&brokers, 0)]
        {
            let connection = Arc::new(ConnectionFacts::default());
            let task = tokio::spawn(std::future::pending::<()>());
            open.add(listener, &connection, task.abort_handle());
            connection.used(began + Duration::from_secs(used_after_s));
            connections.push(connection);
            tasks.push(task);
        }

        let closed = async |count| {
            open.close_least_recently_used(count, |listener| listener == "CLIENTS");
            // The tasks must run once to notice that they were aborted.
            tokio::task::yield_now().await;
            tasks
                .iter()
                .map(JoinHandle::is_finished)
                .collect::<Vec<_>>()
        };
        assert_eq!(closed(2).await, [false, true, true, false]);
        assert_eq!(closed(9).await, [true, true, true, false]);
    }
}
