//! Reloads keys and certificates at runtime. Sources: `SslFactory`, `DynamicListenerConfig`.
//!
//! Invariant: a node keeps its certificates until new ones work in both directions. Startup, file
//! changes and AlterConfigs all validate through [`Link`].
//!
//! Differs: Kafka reads a file again only after AlterConfigs, and never for a controller's
//! listener. ottla polls the files of all listeners every few seconds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_security::sasl::{check_gssapi, check_mechanisms};
use ottla_security::settings::SettingError;
use ottla_security::tls::{Link, ServerTls};
use ottla_service::ports::is_wildcard;
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::clock::Clock;
use tracing::{info, warn};

use super::listener_security::check_principal_builder;
use super::{Authentication, ListenerSecurity, advice};
use crate::config::{BrokerConfig, DynamicConfig, Endpoint, Reconfigurable, is_reconfigurable};

/// How often key and certificate files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

impl Authentication {
    /// Periodically reloads changed keys and certificates, until the future is dropped.
    pub async fn run_reload_loop(
        self: Arc<Self>,
        configs: Arc<DynamicConfig>,
        clock: Arc<dyn Clock>,
    ) {
        let mut logged = BTreeSet::new();
        let mut config = configs.current();
        loop {
            let earlier = std::mem::replace(&mut config, configs.current());
            advice::restart_warnings(&earlier, &config)
                .iter()
                .for_each(|warning| warn!("{warning}"));

            if !self.secured_listeners().is_empty() || !self.outgoing.with_tls().is_empty() {
                let this = Arc::clone(&self);
                let config = Arc::clone(&config);
                let now_ms = clock.now_ms();
                let warnings = tokio::task::spawn_blocking(move || this.reload(&config, now_ms))
                    .await
                    .unwrap_or_default();
                warnings
                    .difference(&logged)
                    .for_each(|warning| warn!("{warning}"));
                logged = warnings;
            }

            tokio::select! {
                _ = configs.changed(&config) => {}
                () = self.reload_wanted.notified() => {}
                () = tokio::time::sleep(RELOAD_INTERVAL) => {}
            }
        }
    }

    /// Reloads changed certificates, and returns the warnings that still apply.
    fn reload(&self, config: &Arc<BrokerConfig>, now_ms: i64) -> BTreeSet<String> {
        self.outgoing.follow(config);
        let mut warnings = BTreeSet::new();
        self.for_each_tls_listener(config, |listener, link| {
            let renewal = link.renew();
            if renewal.has_changed {
                info!("listener {listener} uses its new certificates");
            }
            warnings.extend(
                renewal
                    .refusal
                    .map(|error| format!("listener {listener} keeps its certificates: {error}")),
            );
        });

        warnings.extend(self.save_crl_issuers(config).err().map(|error| error.0));
        warnings.extend(
            self.secured_listeners()
                .iter()
                .flat_map(|security| advice::expiring_certificates(security, now_ms)),
        );
        warnings
    }

    /// Checks that other nodes would accept this node's certificates.
    pub(super) fn check_certificates(&self, config: &BrokerConfig) -> Result<(), SettingError> {
        let mut errors = Vec::new();
        let is_voter = config.quorum_voters().any(|(id, _)| id == config.node_id);
        let other_voters = config
            .quorum_voters()
            .filter(|(id, _)| is_voter && *id != config.node_id)
            .count();
        self.for_each_tls_listener(config, |listener, link| {
            match link.check_start(other_voters) {
                Ok(Some(warning)) if config.roles_are_given() => {
                    warn!("listener {listener}: {warning}")
                }
                Ok(_) => {}
                Err(error) => errors.push(SettingError(format!("listener {listener}: {error}"))),
            }
        });
        errors.into_iter().next().map_or(Ok(()), Err)
    }

    /// Visits every listener that this node uses with TLS, as a server or as a client.
    fn for_each_tls_listener(&self, config: &BrokerConfig, mut visit: impl FnMut(&str, Link<'_>)) {
        let secured_listeners = self.secured_listeners();
        let outgoing = self.outgoing.with_tls();
        let settings = config.settings();

        let open = secured_listeners
            .iter()
            .filter(|security| security.tls.is_some())
            .map(|security| &security.listener);
        for listener in open.chain(outgoing.keys()).collect::<BTreeSet<_>>() {
            let link = Link {
                settings: settings.of_listener(listener),
                protocol: config.security_protocol(listener),
                incoming: secured_listeners
                    .iter()
                    .find(|security| security.listener == *listener)
                    .and_then(|security| security.tls.as_ref()),
                outgoing: outgoing
                    .get(listener)
                    .and_then(|credentials| credentials.tls()),
                is_between_nodes: (config.is_broker()
                    && *listener == config.inter_broker_listener_name)
                    || config.controller_listener_names.first() == Some(listener),
                hosts: advertised_hosts(config, listener),
            };
            visit(listener, link);
        }
    }

    fn open_listener_security(&self, listener: &str) -> Option<Arc<ListenerSecurity>> {
        self.secured_listeners()
            .into_iter()
            .find(|security| security.listener == listener)
    }

    /// Rejects changes to an open listener's protocol, and to a secured listener's settings other
    /// than keys and limits. Source: `DynamicListenerConfig.validateReconfiguration`.
    fn validate_fixed_settings(
        &self,
        old: &BrokerConfig,
        new: &BrokerConfig,
    ) -> Result<(), String> {
        let stays = |old: &&Endpoint| new.listeners.iter().any(|new| new.listener == old.listener);
        for Endpoint { listener, .. } in old.listeners.iter().filter(stays) {
            if new.security_protocol(listener) != old.security_protocol(listener) {
                return Err(format!(
                    "Security protocol cannot be updated for existing listener \
                     ListenerName({listener})"
                ));
            }

            let prefix = format!("listener.name.{}.", listener.to_lowercase());
            let mut changed = new
                .differences(old)
                .filter_map(|name| name.strip_prefix(&prefix));
            if self.open_listener_security(listener).is_some() && !changed.all(is_reconfigurable) {
                return Err(format!(
                    "Configs cannot be updated dynamically for existing listener \
                     ListenerName({listener}), restart broker or create a new listener for update"
                ));
            }
        }

        Ok(())
    }

    /// Validates SASL settings that take effect on restart, when it is too late to fix them.
    fn validate_for_restart(&self, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
        let is_changed = |prefix: &str| new.differences(old).any(|name| name.starts_with(prefix));
        let check = |security: &ListenerSecurity| -> Result<(), SettingError> {
            let settings = new.settings().of_listener(&security.listener);
            if is_changed("principal.builder.class") {
                check_principal_builder(&settings)?;
            }
            if is_changed("sasl.") && security.sasl.is_some() {
                check_mechanisms(&settings, &security.listener)?;
            }
            // With other mechanisms enabled, the listener would still open but reject Kerberos
            // users.
            if is_changed("sasl.kerberos.") && security.mechanisms().contains(&"GSSAPI") {
                check_gssapi(&settings, &security.listener)?;
            }
            Ok(())
        };

        for security in self.secured_listeners() {
            check(&security).map_err(|error| format!("listener {}: {error}", security.listener))?;
        }

        if is_changed("sasl.") {
            self.outgoing.validate(new).map_err(|error| error.0)
        } else {
            Ok(())
        }
    }
}

/// Returns the hosts under which this node advertises a listener, including its address as a voter.
fn advertised_hosts(config: &BrokerConfig, listener: &str) -> Vec<String> {
    let advertised = config
        .advertised_listeners
        .iter()
        .chain(&config.advertised_controller_listeners);
    let advertised = advertised
        .filter(|endpoint| endpoint.listener == listener)
        .filter_map(|endpoint| endpoint.host.as_deref());
    let is_quorum_listener = config
        .controller_listener_names
        .first()
        .is_some_and(|first| first == listener);
    let as_voter = config
        .quorum_voters()
        .filter(|(id, _)| is_quorum_listener && *id == config.node_id);
    let as_voter = as_voter
        .filter_map(|(_, address)| split_host_port(address, BracketMode::Any))
        .map(|(host, _)| host);
    advertised
        .chain(as_voter)
        .filter(|host| !host.is_empty() && !is_wildcard(host))
        .map(str::to_owned)
        .collect()
}

impl Reconfigurable for Authentication {
    fn validate(&self, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
        self.validate_fixed_settings(old, new)?;

        // Always reload: in Kafka, setting the same path again requests a reload.
        self.reload_wanted.notify_one();

        let refuse = |listener: &str, error: SettingError| format!("listener {listener}: {error}");
        let is_changed = |listener: &str| {
            let prefix = format!("listener.name.{}.ssl.", listener.to_lowercase());
            new.differences(old)
                .any(|name| name.starts_with("ssl.") || name.starts_with(&prefix))
        };
        for endpoint @ Endpoint {
            listener,
            security_protocol,
            ..
        } in &new.listeners
        {
            if security_protocol.uses_tls()
                && (is_changed(listener) || !old.listeners.contains(endpoint))
            {
                ServerTls::new(&new.settings().of_listener(listener), *security_protocol)
                    .map_err(|error| refuse(listener, error))?;
            }
        }

        self.validate_for_restart(old, new)?;
        let mut verdict = Ok(());
        self.for_each_tls_listener(new, |listener, link| {
            if verdict.is_ok() && is_changed(listener) {
                verdict = link.validate().map_err(|error| refuse(listener, error));
            }
        });
        verdict
    }
}
