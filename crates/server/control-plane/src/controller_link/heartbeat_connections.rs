//! Tracks the connections over which brokers send heartbeats to this controller.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ottla_server_common::request_context::ConnectionFacts;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The connection of each broker, by the broker's id.
#[derive(Debug, Default)]
pub struct HeartbeatConnections {
    /// Each broker's heartbeat connection, or `None` if it has closed.
    known: Mutex<BTreeMap<i32, Option<Weak<ConnectionFacts>>>>,
    /// Duplicate registration attempts since each broker's last heartbeat, as (quorum epoch,
    /// monotonic time of the first attempt in that epoch).
    claimed: Mutex<BTreeMap<i32, (i32, u64)>>,
    /// Notified when a heartbeat connection closes.
    ended: Notify,
}

impl HeartbeatConnections {
    /// Records that the broker sent a heartbeat on `connection`.
    pub fn record_heartbeat(&self, broker_id: i32, connection: &Arc<ConnectionFacts>) {
        self.known
            .lock()
            .insert(broker_id, Some(Arc::downgrade(connection)));
        self.claimed.lock().remove(&broker_id);
    }

    /// Records a duplicate registration for this broker id in quorum `epoch`. Returns the time
    /// since the first such attempt after the registered broker's last heartbeat.
    pub fn track_duplicate_id_ms(&self, broker_id: i32, epoch: i32, now_ms: u64) -> u64 {
        let mut claimed = self.claimed.lock();
        let first = claimed.entry(broker_id).or_insert((epoch, now_ms));
        if first.0 != epoch {
            *first = (epoch, now_ms);
        }
        now_ms.saturating_sub(first.1)
    }

    /// Records that a connection closed. It need not be a heartbeat connection.
    pub fn closed(&self, connection: &Arc<ConnectionFacts>) {
        for known in self.known.lock().values_mut() {
            if known
                .take_if(|known| known.as_ptr() == Arc::as_ptr(connection))
                .is_some()
            {
                self.ended.notify_one();
            }
        }
    }

    /// Returns whether the connection for this broker's heartbeats is open.
    pub fn has(&self, broker_id: i32) -> bool {
        matches!(self.known.lock().get(&broker_id), Some(Some(_)))
    }

    /// Returns whether this broker's heartbeat connection has closed and not been replaced.
    pub fn is_lost(&self, broker_id: i32) -> bool {
        matches!(self.known.lock().get(&broker_id), Some(None))
    }

    /// Removes closed connections, which no longer indicate a dead broker after a leader change.
    pub fn remove_closed(&self) {
        self.known.lock().retain(|_, known| known.is_some());
    }

    /// Waits until a heartbeat connection closes. Returns at once if any closed since the last
    /// call.
    pub async fn ended(&self) {
        self.ended.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_broker_is_connected_until_its_last_connection_ends() {
        let connections = HeartbeatConnections::default();
        let old = Arc::default();
        let new = Arc::default();
        let other = Arc::default();
        connections.record_heartbeat(1, &old);
        connections.record_heartbeat(1, &new);
        connections.closed(&old);
        connections.closed(&other);
        assert!(connections.has(1) && !connections.has(2));
        connections.closed(&new);
        assert!(!connections.has(1) && connections.is_lost(1) && !connections.is_lost(2));
        connections.ended().await;
    }

    #[test]
    fn a_heartbeat_or_new_epoch_resets_the_duplicate_id_timer() {
        let connections = HeartbeatConnections::default();
        assert_eq!(
            [100, 400].map(|now_ms| connections.track_duplicate_id_ms(1, 5, now_ms)),
            [0, 300]
        );
        assert_eq!(
            [500, 600].map(|now_ms| connections.track_duplicate_id_ms(1, 6, now_ms)),
            [0, 100]
        );
        connections.record_heartbeat(1, &Arc::default());
        assert_eq!(connections.track_duplicate_id_ms(1, 6, 700), 0);
    }
}
