//! Shows the controller that a broker is loading its logs, so that an election after a crash waits
//! for them. Kafka's broker registers before it loads them, and this one afterwards.
//!
//! The heartbeats have no broker epoch, so every controller rejects them and starts no session.

use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::nodes::{NodeConnections, Purpose};
use ottla_wire::protocol::messages::BrokerHeartbeatRequest;

use crate::quorum::Address;

/// Also the delay of the first heartbeat, so that a node that fails at each start sends none.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends heartbeats to one controller, which may become the active one at any time.
pub(crate) async fn run(connections: Arc<NodeConnections>, (host, port): Address, broker_id: i32) {
    let request = BrokerHeartbeatRequest {
        broker_id,
        broker_epoch: -1,
        want_fence: true,
        ..Default::default()
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        let _ = connections
            .call(Purpose::Heartbeats, (&host, port), &request, TIMEOUT)
            .await;
    }
}
