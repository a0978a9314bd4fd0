//! The credentials with which this node connects to other nodes. They come from the settings of the
//! listener that it connects to. Sources: `NetworkUtils.buildNetworkClient`, `KafkaRaftManager`.
//!
//! Invariant: after startup, only the `changes` module replaces the certificates.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client_core::conn::Credentials;
use ottla_client_core::nodes::NodeCredentials;
use ottla_security::settings::SettingError;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::config::BrokerConfig;

type LoadedCredentials = Result<Credentials, SettingError>;

/// The credentials for connecting to other nodes. A single-node cluster tolerates errors here.
#[derive(Debug)]
pub struct InterNodeCredentials {
    brokers: watch::Sender<LoadedCredentials>,
    controllers: watch::Sender<LoadedCredentials>,
    /// The config from which the credentials were loaded.
    config: Mutex<Arc<BrokerConfig>>,
}

impl InterNodeCredentials {
    pub(super) fn new(config: &Arc<BrokerConfig>) -> InterNodeCredentials {
        let [brokers, controllers] = target_listeners(config)
            .map(|target| watch::Sender::new(load_credentials(config, target, None)));
        InterNodeCredentials {
            brokers,
            controllers,
            config: Mutex::new(Arc::clone(config)),
        }
    }

    pub fn broker_credentials(&self) -> NodeCredentials {
        self.brokers.subscribe()
    }

    pub fn controller_credentials(&self) -> NodeCredentials {
        self.controllers.subscribe()
    }

    /// Fails if the inter-node credentials are unusable.
    pub(super) fn check(&self) -> Result<(), SettingError> {
        [&self.brokers, &self.controllers]
            .into_iter()
            .try_for_each(|loaded| loaded.borrow().clone().map(drop))
    }

    /// Fails if `config` would break credentials that currently work.
    pub(super) fn validate(&self, config: &BrokerConfig) -> Result<(), SettingError> {
        let all = [&self.brokers, &self.controllers]
            .into_iter()
            .zip(target_listeners(config));
        all.filter(|(current, _)| current.borrow().is_ok())
            .try_for_each(|(_, target)| load_credentials(config, target, None).map(drop))
    }

    /// Returns the credentials that use TLS, by listener name.
    pub(super) fn with_tls(&self) -> BTreeMap<String, Credentials> {
        let config = Arc::clone(&self.config.lock());
        let all = target_listeners(&config)
            .into_iter()
            .zip([&self.brokers, &self.controllers]);
        let loaded = all.filter_map(|((listener, _), loaded)| {
            Some((listener?.clone(), loaded.borrow().clone().ok()?))
        });
        loaded
            .filter(|(_, credentials)| credentials.tls().is_some())
            .collect()
    }

    /// Loads the credentials and certificates from the startup config.
    pub(super) fn start(&self, config: &Arc<BrokerConfig>) {
        self.replace(config, false);
    }

    /// Reads the credentials again if their settings have changed, but keeps their certificates.
    pub(super) fn follow(&self, config: &Arc<BrokerConfig>) {
        self.replace(config, true);
    }

    /// Reloads the credentials if a TLS or SASL setting has changed, and keeps the old ones on an
    /// error.
    fn replace(&self, config: &Arc<BrokerConfig>, keeps_certificates: bool) {
        let old = std::mem::replace(&mut *self.config.lock(), Arc::clone(config));
        if !config
            .differences(&old)
            .any(|name| name.contains("ssl.") || name.contains("sasl."))
        {
            return;
        }

        for (current, target) in [&self.brokers, &self.controllers]
            .into_iter()
            .zip(target_listeners(config))
        {
            let predecessor = current.borrow().clone().ok();
            match load_credentials(
                config,
                target,
                predecessor.as_ref().filter(|_| keeps_certificates),
            ) {
                Err(error) if predecessor.is_some() => {
                    tracing::warn!("this node keeps its credentials for other nodes: {error}")
                }
                loaded => drop(current.send_replace(loaded)),
            }
        }
    }
}

/// The name of a listener to connect to, and the config key for its SASL mechanism.
type TargetListener<'a> = (Option<&'a String>, &'static str);

/// Returns the inter-broker listener and the controller listener.
fn target_listeners(config: &BrokerConfig) -> [TargetListener<'_>; 2] {
    [
        (
            config
                .is_broker()
                .then_some(&config.inter_broker_listener_name),
            "sasl.mechanism.inter.broker.protocol",
        ),
        (
            config.controller_listener_names.first(),
            "sasl.mechanism.controller.protocol",
        ),
    ]
}

fn load_credentials(
    config: &BrokerConfig,
    (listener, mechanism_key): TargetListener<'_>,
    predecessor: Option<&Credentials>,
) -> LoadedCredentials {
    let Some(listener) = listener else {
        return Ok(Credentials::default());
    };
    let credentials = Credentials::of_node(
        config.security_protocol(listener),
        &config.settings(),
        listener,
        mechanism_key,
    )?;
    if let Some(tls) = credentials.tls() {
        tls.delegate_reload_to_node(predecessor.and_then(Credentials::tls))?;
    }
    Ok(credentials)
}
