//! The credentials with which this node connects to other nodes. They come from the settings of the
//! listener that it connects to. Sources: `NetworkUtils.buildNetworkClient`, `KafkaRaftManager`.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use crate::broker::config::BrokerConfig;
use crate::client::conn::Credentials;
use crate::client::nodes::NodeCredentials;
use crate::security::settings::SettingError;

type Loaded = Result<Credentials, SettingError>;

/// A node that is its whole cluster connects to nobody, so it runs even if these are errors.
#[derive(Debug)]
pub(crate) struct Outgoing {
    brokers: watch::Sender<Loaded>,
    controllers: watch::Sender<Loaded>,
    /// The configs from which they were read.
    config: Mutex<Arc<BrokerConfig>>,
}

impl Outgoing {
    pub(super) fn new(config: &Arc<BrokerConfig>) -> Outgoing {
        Outgoing {
            brokers: watch::Sender::new(to_brokers(config)),
            controllers: watch::Sender::new(to_controllers(config)),
            config: Mutex::new(Arc::clone(config)),
        }
    }

    pub(crate) fn to_brokers(&self) -> NodeCredentials {
        self.brokers.subscribe()
    }

    pub(crate) fn to_controllers(&self) -> NodeCredentials {
        self.controllers.subscribe()
    }

    /// Returns an error if this node could not connect to others.
    pub(super) fn check(&self) -> Result<(), SettingError> {
        [&self.brokers, &self.controllers].into_iter().try_for_each(|loaded| loaded.borrow().clone().map(drop))
    }

    /// Reads the credentials again if their settings have changed. Those that cannot be read stay
    /// as they were.
    pub(super) fn follow(&self, config: &Arc<BrokerConfig>) {
        let old = std::mem::replace(&mut *self.config.lock().unwrap_or_else(PoisonError::into_inner), Arc::clone(config));
        if !config.differences(&old).any(|name| name.contains("ssl.") || name.contains("sasl.")) {
            return;
        }
        for (current, loaded) in [(&self.brokers, to_brokers(config)), (&self.controllers, to_controllers(config))] {
            match loaded {
                Err(error) if current.borrow().is_ok() => tracing::warn!("this node keeps its credentials for other nodes: {error}"),
                loaded => drop(current.send_replace(loaded)),
            }
        }
    }
}

pub(super) fn to_brokers(config: &BrokerConfig) -> Loaded {
    load(config, config.is_broker().then_some(&config.inter_broker_listener_name), "sasl.mechanism.inter.broker.protocol")
}

fn to_controllers(config: &BrokerConfig) -> Loaded {
    load(config, config.controller_listener_names.first(), "sasl.mechanism.controller.protocol")
}

fn load(config: &BrokerConfig, listener: Option<&String>, mechanism_key: &str) -> Loaded {
    let Some(listener) = listener else { return Ok(Credentials::default()) };
    Credentials::of_node(config.security_protocol(listener), &config.settings(), listener, mechanism_key)
}
