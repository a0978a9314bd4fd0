//! Fast detection of crashed brokers by the active controller. Kafka instead waits for the broker's
//! session to expire, during which its partitions are unavailable.
//!
//! Missed heartbeats do not prove a crash, as the broker may be slow or partitioned. A refused
//! connection may come from a firewall or load balancer. So a session expires early only if:
//!
//! 1. This node has connected to the broker's listener since the broker registered.
//! 2. The broker's heartbeat connection has closed. A new controller has none yet, so it suspects
//!    only the broker on the previous quorum leader, if that node's controller port is closed too.
//! 3. The listener refuses two connections, with no heartbeat in between.
//! 4. Brokers that still send heartbeats are not refusing connections too.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::config::DEATH_WATCH_ENABLE;
use ottla_control_plane::quorum::{Address, QuorumLeader};
use ottla_controller::operation::EndedBroker;
use ottla_data_plane::context::Node;
use ottla_log::metadata::image::{BrokerRegistration, Endpoint, MetadataImage};
use ottla_server_common::tasks::is_stopping;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait before the second attempt after a refused connection.
const RECONNECT_DELAY: Duration = Duration::from_millis(10);
/// How many live brokers are probed to rule out a network fault, and the timeout of each probe.
const REFERENCE_BROKERS: usize = 3;
const REFERENCE_TIMEOUT: Duration = Duration::from_millis(100);
/// The initial probe backoff. It doubles up to separate limits for suspect and unreachable brokers.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_SUSPECT_BACKOFF: Duration = Duration::from_secs(1);
const MAX_UNREACHABLE_BACKOFF: Duration = Duration::from_secs(30);
/// The backoff at which a warning is logged that a broker cannot be monitored.
const WARN_AT_BACKOFF: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectResult {
    Accepts,
    Refuses,
    /// The attempt timed out, or failed in a way that does not show whether the process is alive.
    Unknown,
}

type BrokerIdAndEpoch = (i32, i64);

struct WatchedBroker {
    /// The listener that has accepted a connection; `None` while the broker is not watched.
    address: Option<Address>,
    is_probe_running: bool,
    next_probe: Instant,
    pause: Duration,
    has_warned: bool,
}

impl WatchedBroker {
    fn probe_soon(&mut self) {
        self.next_probe = Instant::now();
        self.pause = INITIAL_BACKOFF;
    }
}

enum ProbeResult {
    /// The first probe of a broker, with the listener that accepted a connection, if any.
    Reached(Option<Address>),
    /// A suspected broker was probed, and its session was ended if its process is dead.
    Examined { has_ended: bool },
}

struct BrokerMonitor {
    node: Arc<Node>,
    leader: QuorumLeader,
    /// The most recent quorum leader other than this node.
    predecessor: Option<QuorumLeader>,
    brokers: BTreeMap<BrokerIdAndEpoch, WatchedBroker>,
    probes: JoinSet<(BrokerIdAndEpoch, ProbeResult)>,
}

/// Watches the other brokers of the cluster until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    if !node.config().has_death_watch() {
        return info!(
            "{DEATH_WATCH_ENABLE}=false: a broker that dies is fenced after \
             broker.session.timeout.ms"
        );
    }

    let mut images = node.metadata.subscribe();
    let mut leader = node.controller.leader();
    let mut shutdown = node.shutdown_signal();
    let unknown = QuorumLeader {
        id: -1,
        epoch: -1,
        address: None,
    };
    let mut monitor = BrokerMonitor {
        node: Arc::clone(&node),
        leader: unknown,
        predecessor: None,
        brokers: BTreeMap::new(),
        probes: JoinSet::new(),
    };

    loop {
        monitor.follow_leader(&leader.borrow_and_update());
        let image = Arc::clone(&images.borrow_and_update());
        monitor.follow_brokers(&image);

        let next_probe = monitor.probe(&image);
        let next = async {
            match next_probe {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => return,
            () = node.heartbeat_connections.ended() => {
                for watched in monitor.brokers.values_mut() {
                    if watched.address.is_some() {
                        watched.probe_soon();
                    }
                }
            }
            Ok(()) = leader.changed() => {}
            Some(Ok((process, probed))) = monitor.probes.join_next() => {
                monitor.on_probe_result(process, probed);
            }
            Ok(()) = images.changed() => {}
            () = next => {}
        }
    }
}

impl BrokerMonitor {
    fn is_active(&self) -> bool {
        self.leader.id == self.node.node_id()
    }

    fn follow_leader(&mut self, leader: &QuorumLeader) {
        if *leader == self.leader {
            return;
        }
        let last = std::mem::replace(&mut self.leader, leader.clone());
        if last.id >= 0 {
            self.predecessor = Some(last).filter(|last| last.id != self.node.node_id());
        }
        self.node.heartbeat_connections.remove_closed();

        if self.is_active() {
            // Earlier probe results may be stale, because the network may have changed.
            let predecessor = self.predecessor.as_ref().map(|leader| leader.id);
            for (&(id, _), watched) in &mut self.brokers {
                if Some(id) != predecessor {
                    watched.address = None;
                }
                watched.probe_soon();
            }
        }
    }

    fn follow_brokers(&mut self, image: &MetadataImage) {
        self.brokers.retain(|&(id, epoch), _| {
            image
                .cluster
                .broker(id)
                .is_some_and(|broker| broker.epoch == epoch && !broker.fenced)
        });

        for broker in image
            .cluster
            .brokers
            .values()
            .filter(|broker| broker.id != self.node.node_id() && !broker.fenced)
        {
            let new = || WatchedBroker {
                address: None,
                is_probe_running: false,
                next_probe: Instant::now(),
                pause: INITIAL_BACKOFF,
                has_warned: false,
            };
            self.brokers
                .entry((broker.id, broker.epoch))
                .or_insert_with(new);
        }
    }

    /// Starts the probes that are due, and returns the time of the next probe.
    fn probe(&mut self, image: &MetadataImage) -> Option<Instant> {
        let connections = &self.node.heartbeat_connections;
        // The controller address of a broker on the previous leader, until it sends a heartbeat.
        let predecessor = |id: i32| {
            self.predecessor
                .as_ref()
                .filter(|leader| leader.id == id && !connections.has(id))?
                .address
                .clone()
        };

        let mut begun = BTreeSet::new();
        let mut next: Option<Instant> = None;
        for (&process, watched) in self
            .brokers
            .iter()
            .filter(|(_, watched)| !watched.is_probe_running)
        {
            let (id, _) = process;
            let is_suspect =
                self.is_active() && (connections.is_lost(id) || predecessor(id).is_some());
            if watched.address.is_some() && !is_suspect {
                continue;
            }
            if watched.next_probe > Instant::now() {
                next = Some(next.map_or(watched.next_probe, |next| next.min(watched.next_probe)));
                continue;
            }

            begun.insert(process);
            // A broker without a known address is first probed for one that is reachable.
            let Some(address) = watched.address.clone() else {
                let addresses = image
                    .cluster
                    .broker(id)
                    .map(|broker| addresses(&self.node, broker))
                    .unwrap_or_default();
                self.probes.spawn(async move {
                    let reached = first_reachable_address(addresses).await;
                    (process, ProbeResult::Reached(reached))
                });
                continue;
            };

            let mut ports = vec![address];
            if let Some(controller) = predecessor(id)
                && !connections.is_lost(id)
            {
                ports.push(controller);
            }
            let living = self
                .brokers
                .iter()
                .filter(|((id, _), _)| connections.has(*id));
            let references = living
                .filter_map(|(&(id, _), watched)| Some((id, watched.address.clone()?)))
                .take(REFERENCE_BROKERS)
                .collect();

            let node = Arc::clone(&self.node);
            self.probes.spawn(async move {
                let has_ended = end_session_if_dead(&node, process, ports, references).await;
                (process, ProbeResult::Examined { has_ended })
            });
        }

        for (process, watched) in &mut self.brokers {
            if begun.contains(process) {
                watched.is_probe_running = true;
            }
        }
        next
    }

    fn on_probe_result(&mut self, process: BrokerIdAndEpoch, probed: ProbeResult) {
        let Some(watched) = self.brokers.get_mut(&process) else {
            return;
        };

        let (id, _) = process;
        watched.is_probe_running = false;
        watched.next_probe = Instant::now() + watched.pause;

        match probed {
            // The broker is fenced soon. Stop monitoring it until its listener accepts again.
            ProbeResult::Examined { has_ended: true } => watched.address = None,
            ProbeResult::Examined { has_ended: false } => {
                watched.pause = (2 * watched.pause).min(MAX_SUSPECT_BACKOFF)
            }
            ProbeResult::Reached(None) => {
                watched.pause = (2 * watched.pause).min(MAX_UNREACHABLE_BACKOFF);
                if watched.pause >= WARN_AT_BACKOFF && !watched.has_warned {
                    watched.has_warned = true;
                    warn!(
                        "this controller cannot connect to broker {id}, so it would notice its \
                         death only after broker.session.timeout.ms; let it reach the broker's \
                         advertised listener, or set {DEATH_WATCH_ENABLE}=false"
                    );
                }
            }
            ProbeResult::Reached(address) => {
                watched.address = address;
                watched.probe_soon();
                if watched.has_warned {
                    watched.has_warned = false;
                    info!(
                        "this controller can connect to broker {id} now, and would notice its \
                         death at once"
                    );
                }
            }
        }
    }
}

/// Returns a broker's addresses to probe. If this controller does not know the inter-broker
/// listener name, any listener works, because all close when the process exits.
fn addresses(node: &Node, broker: &BrokerRegistration) -> Vec<Address> {
    let address = |endpoint: &Endpoint| (endpoint.host.clone(), endpoint.port);
    let named = broker.listener(&node.config().inter_broker_listener_name);
    let mut addresses: Vec<Address> = named.map(address).into_iter().collect();
    addresses.extend(
        broker
            .listeners
            .iter()
            .filter(|endpoint| named.is_none_or(|named| named.name != endpoint.name))
            .map(address),
    );
    addresses
}

async fn first_reachable_address(addresses: Vec<Address>) -> Option<Address> {
    for address in addresses {
        if connect(&address, CONNECT_TIMEOUT).await == ConnectResult::Accepts {
            return Some(address);
        }
    }
    None
}

/// Ends a suspected broker's session if all its `ports` refuse connections while the live reference
/// brokers do not. Returns whether it did.
async fn end_session_if_dead(
    node: &Node,
    (broker_id, broker_epoch): BrokerIdAndEpoch,
    ports: Vec<Address>,
    references: Vec<(i32, Address)>,
) -> bool {
    for address in &ports {
        if probe_listener(address).await != ConnectResult::Refuses {
            return false;
        }
    }

    let mut is_network_fault = false;
    for (id, address) in &references {
        // A reference broker may have died together with the suspected one.
        if node.heartbeat_connections.has(*id) {
            is_network_fault = connect(address, REFERENCE_TIMEOUT).await == ConnectResult::Refuses;
            if !is_network_fault {
                break;
            }
        }
    }

    if is_network_fault || node.heartbeat_connections.has(broker_id) {
        return false;
    }

    // This call may wait until a newly elected quorum leader becomes the active controller.
    let broker = EndedBroker {
        broker_id,
        broker_epoch: Some(broker_epoch),
    };
    if node.controller.end_session(broker).await == ErrorCode::None {
        info!("the process of broker {broker_id} has ended: nobody listens on its port any more");
        return true;
    }

    false
}

/// Tries to connect, twice if the first connection is refused.
async fn probe_listener(address: &Address) -> ConnectResult {
    match connect(address, CONNECT_TIMEOUT).await {
        ConnectResult::Refuses => {
            sleep(RECONNECT_DELAY).await;
            connect(address, CONNECT_TIMEOUT).await
        }
        other => other,
    }
}

/// Connects to a host. It counts as refused only if every resolved address refuses.
async fn connect((host, port): &Address, limit: Duration) -> ConnectResult {
    let attempt = async {
        let Ok(addresses) = lookup_host((host.as_str(), *port)).await else {
            return ConnectResult::Unknown;
        };
        let mut result = ConnectResult::Unknown;
        for address in addresses {
            match ottla_sys::connect::to_address(address).await {
                Ok(_) => return ConnectResult::Accepts,
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                    result = ConnectResult::Refuses
                }
                Err(_) => return ConnectResult::Unknown,
            }
        }
        result
    };
    timeout(limit, attempt)
        .await
        .unwrap_or(ConnectResult::Unknown)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_port_refuses_once_nobody_listens_there() {
        let open = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        let address = (
            "127.0.0.1".to_owned(),
            open.local_addr().expect("bound").port(),
        );
        assert_eq!(
            probe_listener(&address).await,
            ConnectResult::Accepts,
            "nobody accepts the connection, but the port is open"
        );
        drop(open);
        assert_eq!(probe_listener(&address).await, ConnectResult::Refuses);
    }
}
