//! Follows changes of keys and certificates while the node runs. Sources: `SslFactory`,
//! `DynamicListenerConfig`.
//!
//! Invariant: a listener keeps its certificate until a new one is whole and valid.
//!
//! Differs: Kafka reads a file again only after AlterConfigs, and never for a controller's listener.
//! Here every listener looks at its files every few seconds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};

use super::{Authentication, Gate, advice, outgoing};
use crate::broker::config::{BrokerConfig, DynamicConfig, Endpoint, Reconfigurable, is_reconfigurable};
use crate::common::clock::Clock;
use crate::security::settings::SettingError;
use crate::security::tls::{self, ServerTls};

/// How often the files of keys and certificates are read.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

impl Authentication {
    /// Reloads what has changed, for as long as the future is polled.
    pub(crate) async fn follow_changes(self: Arc<Self>, configs: Arc<DynamicConfig>, clock: Arc<dyn Clock>) {
        let mut logged = BTreeSet::new();
        loop {
            let config = configs.current();
            if !self.gates().is_empty() {
                let (this, config, now_ms) = (Arc::clone(&self), Arc::clone(&config), clock.now_ms());
                let warnings = tokio::task::spawn_blocking(move || this.reload(&config, now_ms)).await.unwrap_or_default();
                warnings.difference(&logged).for_each(|warning| warn!("{warning}"));
                logged = warnings;
            }
            tokio::select! {
                new = configs.changed(&config) => advice::postponed(&config, &new).iter().for_each(|warning| warn!("{warning}")),
                () = self.reload_wanted.notified() => {}
                () = tokio::time::sleep(RELOAD_INTERVAL) => {}
            }
        }
    }

    /// Returns all warnings that hold afterwards.
    fn reload(&self, config: &Arc<BrokerConfig>, now_ms: i64) -> BTreeSet<String> {
        let (settings, mut warnings) = (config.settings(), BTreeSet::new());
        for gate in self.gates() {
            match gate.tls.as_ref().map(|tls| tls.reload(&settings.of_listener(&gate.listener))) {
                Some(Ok(true)) => info!("listener {} uses its new certificates", gate.listener),
                Some(Err(error)) => drop(warnings.insert(format!("listener {} keeps its certificates: {error}", gate.listener))),
                Some(Ok(false)) | None => {}
            }
            warnings.extend(advice::expiring_certificates(&gate, now_ms));
        }
        self.outgoing.follow(config);
        warnings
    }

    fn open_gate(&self, listener: &str) -> Option<Arc<Gate>> {
        self.gates().into_iter().find(|gate| gate.listener == listener)
    }

    /// Checks that an open listener keeps its protocol, and a secured one all its settings except keys
    /// and limits. Source: `DynamicListenerConfig.validateReconfiguration`.
    fn validate_fixed_settings(&self, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
        let stays = |old: &&Endpoint| new.listeners.iter().any(|new| new.listener == old.listener);
        for Endpoint { listener, .. } in old.listeners.iter().filter(stays) {
            if new.security_protocol(listener) != old.security_protocol(listener) {
                return Err(format!("Security protocol cannot be updated for existing listener ListenerName({listener})"));
            }
            let prefix = format!("listener.name.{}.", listener.to_lowercase());
            let mut changed = new.differences(old).filter_map(|name| name.strip_prefix(&prefix));
            if self.open_gate(listener).is_some() && !changed.all(is_reconfigurable) {
                return Err(format!(
                    "Configs cannot be updated dynamically for existing listener ListenerName({listener}), restart broker or create a new \
                     listener for update"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a listener can use the keys in `new`.
    fn validate_keys(&self, endpoint: &Endpoint, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), SettingError> {
        let settings = new.settings().of_listener(&endpoint.listener);
        let renewed = ServerTls::new(&settings, endpoint.security_protocol)?;
        let gate = self.open_gate(&endpoint.listener);
        let Some(current) = gate.as_ref().and_then(|gate| gate.tls.as_ref()) else { return Ok(()) };
        current.validate(&settings)?;
        if endpoint.listener != new.inter_broker_listener_name {
            return Ok(());
        }
        // The brokers change their keys one after the other, so old and new must accept each other.
        let accepts = |client: &BrokerConfig, server: &ServerTls| match outgoing::to_brokers(client)?.tls() {
            Some(client) => tls::handshake_in_memory(client, server).map(drop).map_err(SettingError),
            None => Ok(()),
        };
        if accepts(old, current).is_err() {
            return Ok(());
        }
        let both_ways = accepts(old, &renewed).and_then(|()| accepts(new, current));
        both_ways.map_err(|error| SettingError(format!("other brokers could no longer connect: {error}")))
    }
}

impl Reconfigurable for Authentication {
    fn validate(&self, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
        self.validate_fixed_settings(old, new)?;
        // Setting the same path again is Kafka's way to ask for a reload.
        self.reload_wanted.notify_one();
        let changes_keys = new.differences(old).any(|name| name.contains("ssl."));
        let is_affected =
            |endpoint: &&Endpoint| endpoint.security_protocol.uses_tls() && (changes_keys || !old.listeners.contains(endpoint));
        new.listeners.iter().filter(is_affected).try_for_each(|endpoint| {
            self.validate_keys(endpoint, old, new).map_err(|error| format!("listener {}: {error}", endpoint.listener))
        })
    }
}
