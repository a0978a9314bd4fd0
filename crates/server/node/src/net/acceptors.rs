//! Opens and closes the listeners of a node while it runs, because `listeners` and
//! `listener.security.protocol.map` may change. Source: `DynamicListenerConfig`.
//!
//! Invariant: startup fails if a statically configured listener cannot be opened. A dynamically
//! added listener opens later and its failure is not fatal, so an operator can fix the config.
//!
//! Differs: Kafka does not change the broker's registration, so clients of a new listener do not
//! find the broker. This broker registers again.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_control_plane::config::{BrokerConfig, Endpoint};
use ottla_control_plane::quorum::BrokerOptions;
use ottla_data_plane::context::{Broker, Role};
use ottla_data_plane::net::listener::{self, ConnectionLimiter};
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use super::endpoints::{self, BoundListener, Ports};
use crate::dispatch;
use crate::node::start_error::StartError;

struct Acceptors {
    role: Role,
    limiter: Arc<ConnectionLimiter>,
    ports: Ports,
    /// The tasks of each listener. They hold its ports and its connections.
    open: BTreeMap<Arc<str>, JoinSet<()>>,
}

/// Accepts connections on the `bound` listeners and on dynamically added ones, until `role` shuts
/// down. Returns when the last connection has closed.
pub(crate) async fn run(
    role: Role,
    mut config: Arc<BrokerConfig>,
    bound: Vec<BoundListener>,
    limiter: Arc<ConnectionLimiter>,
) {
    let node = Arc::clone(role.node());
    let mut shutdown = role.shutdown_signal();
    let mut acceptors = Acceptors {
        role,
        limiter,
        ports: Ports::new(),
        open: BTreeMap::new(),
    };
    for bound in bound {
        acceptors.accept(bound);
    }

    loop {
        tokio::select! {
            biased;
            () = listener::wait_for_shutdown(&mut shutdown) => break,
            new = node.dynamic_config.changed(&config) => {
                acceptors.follow(&config, &new).await;
                config = new;
            }
        }
    }

    for mut accepting in acceptors.open.into_values() {
        while accepting.join_next().await.is_some() {}
    }
}

impl Acceptors {
    fn accept(&mut self, bound: BoundListener) {
        self.ports.insert(Arc::clone(&bound.name), bound.port);
        let accepting = self.open.entry(Arc::clone(&bound.name)).or_default();
        for socket in bound.sockets {
            accepting.spawn(listener::accept(
                dispatch::dispatcher(self.role.clone()),
                socket,
                Arc::clone(&bound.name),
                bound.security.clone(),
                Arc::clone(&self.limiter),
            ));
        }
    }

    async fn open(
        &self,
        endpoint: &Endpoint,
        config: &BrokerConfig,
    ) -> Result<Option<BoundListener>, StartError> {
        let security = self
            .role
            .node()
            .authentication
            .secure_listener(endpoint, config)
            .await
            .map_err(|error| StartError::Config(error.0))?;
        endpoints::open_one(endpoint, security, config, &self.ports)
            .await?
            .map(BoundListener::listen)
            .transpose()
    }

    /// Closes removed listeners and opens added ones after a config change. Also retries listeners
    /// that failed to open earlier, because the change may have fixed them.
    async fn follow(&mut self, old: &BrokerConfig, new: &BrokerConfig) {
        let node = Arc::clone(self.role.node());
        // Whether the listener is missing from the node's static properties.
        let is_added = |endpoint: &Endpoint| {
            node.dynamic_config
                .static_config()
                .listeners
                .iter()
                .all(|in_file| in_file.listener != endpoint.listener)
        };

        let old_ports = self.ports.clone();
        let kind = self.role.listener_kind();
        let is_own = |endpoint: &&Endpoint| endpoints::kind(endpoint, new) == kind;
        let find_in = |config: &BrokerConfig, name: &str| {
            config
                .listeners
                .iter()
                .find(|endpoint| endpoint.listener == name)
                .cloned()
        };

        for Endpoint { listener, .. } in old.listeners.iter().filter(is_own) {
            if find_in(new, listener).is_some() {
                continue;
            }
            info!("closing listener {listener}");
            if let Some(mut accepting) = self.open.remove(listener.as_str()) {
                // Wait for the close, as a new listener may need the port.
                accepting.shutdown().await;
            }
            self.ports.remove(listener.as_str());
        }

        for endpoint in new.listeners.iter().filter(is_own) {
            let stayed_closed =
                is_added(endpoint) && !self.open.contains_key(endpoint.listener.as_str());
            match find_in(old, &endpoint.listener).filter(|_| !stayed_closed) {
                None => match self.open(endpoint, new).await {
                    Ok(Some(bound)) => {
                        info!("listener {} is open on port {}", bound.name, bound.port);
                        self.accept(bound);
                    }
                    Ok(None) => {}
                    Err(error) => error!("listener {} stays closed: {error}", endpoint.listener),
                },
                Some(same) if same == *endpoint => {}
                Some(_) => warn!(
                    "listener {} keeps the address that it has in the node's properties",
                    endpoint.listener
                ),
            }
        }

        if let Role::Broker(broker) = &self.role
            && self.ports != old_ports
        {
            self.register(broker, new).await;
        }
    }

    /// Re-registers the broker with its current advertised listeners.
    async fn register(&self, broker: &Broker, config: &BrokerConfig) {
        let image = broker.image();
        let Some(registered) = image.cluster.broker(broker.node_id()) else {
            return;
        };

        let advertised = endpoints::advertised(config, &self.ports).await.brokers;
        for name in self.ports.keys() {
            if advertised.iter().all(|endpoint| endpoint.name != **name) {
                warn!(
                    "clients cannot use listener {name} until the node restarts with it in \
                     advertised.listeners"
                );
            }
        }

        let listeners = advertised
            .into_iter()
            .filter(|endpoint| self.ports.contains_key(endpoint.name.as_str()));
        let registration = BrokerOptions {
            cluster_id: broker.cluster_id.clone(),
            listeners: listeners.collect(),
            rack: registered.rack.clone(),
            directories: registered.directories.clone(),
            previous_broker_epoch: registered.epoch,
            intact_logs: None,
            incarnation_id: registered.incarnation_id,
            has_backups: broker.backups.is_some(),
        };

        let request = registration.registration_request(registered.id);
        let response = broker.controller.register_broker(request).await;
        let code = ErrorCode::from_code(response.error_code);
        if code != ErrorCode::None {
            error!("failed to advertise the new listeners; a restart is required: {code}");
        }
    }
}
