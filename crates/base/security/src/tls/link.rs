//! A node's TLS for one listener in both directions: accepting connections on it, and connecting to
//! the same listener of other nodes.
//!
//! Invariant: both directions are reloaded atomically, from a single validated read of the files.

use super::client::{ClientTls, verifies_host_name};
use super::material::{ReloadResult, TlsStores};
use super::server::{ServerTls, would_ask_for_certificates};
use super::validation::{self, TlsUsage};
use crate::security_protocol::SecurityProtocol;
use crate::settings::{SettingError, Settings};

pub struct Link<'a> {
    /// The current settings, scoped to the listener.
    pub settings: Settings,
    pub protocol: SecurityProtocol,
    /// The server side. `None` if the node only connects, as a broker does to controllers.
    pub incoming: Option<&'a ServerTls>,
    pub outgoing: Option<&'a ClientTls>,
    pub is_between_nodes: bool,
    /// The listener's advertised host names.
    pub hosts: Vec<String>,
}

/// The result of [`Link::renew`]. The keystore and the truststore succeed or fail independently.
pub struct Renewal {
    pub has_changed: bool,
    pub refusal: Option<SettingError>,
}

impl Link<'_> {
    /// Checks that other nodes can accept this one. Returns a warning if that depends on their
    /// files or settings. `other_voters` is 0 unless this node is a voter.
    pub fn check_start(&self, other_voters: usize) -> Result<Option<String>, SettingError> {
        let Some(own) = self.material().filter(|_| self.is_between_nodes) else {
            return Ok(None);
        };
        let tls_usage = TlsUsage {
            connects: self.asks_for_certificates(),
            ..self.tls_usage()
        };
        if let Some(doubt) = tls_usage.check_start(&own, other_voters)? {
            return Ok(Some(doubt));
        }
        let is_refused = tls_usage.serves
            && !tls_usage
                .hosts
                .iter()
                .any(|host| validation::matches_host(&own.keys.content, host));
        Ok(tls_usage.hosts.first().filter(|_| is_refused).map(|host| {
            format!("other nodes will refuse the certificate, which is not for {host}")
        }))
    }

    /// Checks that [`Link::renew`] would accept all changed files. As in Kafka, it also rejects a
    /// new CA together with a new certificate, because a config is changed for one node only.
    pub fn validate(&self) -> Result<(), SettingError> {
        self.reload_stores(self.tls_usage()).whole().map(drop)
    }

    /// Reloads the files, and applies the valid changes to new connections.
    pub fn renew(&self) -> Renewal {
        let ReloadResult { taken, refusal } = self.reload_stores(TlsUsage {
            allows_new_authority: true,
            ..self.tls_usage()
        });
        let has_changed = taken.is_some();
        match self.install(taken) {
            Ok(()) => Renewal {
                has_changed,
                refusal,
            },
            Err(error) => Renewal {
                has_changed: false,
                refusal: Some(error),
            },
        }
    }

    /// Installs newly accepted stores on both sides. Without any, only brings the outgoing side up
    /// to date.
    fn install(&self, taken: Option<TlsStores>) -> Result<(), SettingError> {
        if let Some((incoming, new)) = self.incoming.zip(taken.clone()) {
            incoming.install(new, &self.settings)?;
        }
        // At startup the server and client sides read the files separately, so they may differ.
        let Some((outgoing, new)) = self.outgoing.zip(taken.or_else(|| self.material())) else {
            return Ok(());
        };
        let old = outgoing.material();
        if old.has_same_keystore(&new) && old.has_same_truststore(&new) {
            return Ok(());
        }

        if self.is_between_nodes && validation::drops_own_authority(&old, &new) {
            outgoing.keep_trust_temporarily();
        }
        outgoing.install(new)
    }

    fn reload_stores(&self, usage: TlsUsage<'_>) -> ReloadResult {
        let Some(old) = self.material() else {
            return ReloadResult::default();
        };
        old.reload_stores(&self.settings, |new| {
            self.incoming.map_or(Ok(()), |incoming| {
                incoming.check_change(new, &self.settings)
            })?;
            usage.check_change(&old, new, &self.settings)
        })
    }

    fn material(&self) -> Option<TlsStores> {
        self.incoming
            .map(ServerTls::material)
            .or_else(|| self.outgoing.map(ClientTls::material))
    }

    fn asks_for_certificates(&self) -> bool {
        self.incoming.map_or_else(
            || would_ask_for_certificates(&self.settings, self.protocol),
            ServerTls::asks_for_certificates,
        )
    }

    fn tls_usage(&self) -> TlsUsage<'_> {
        // A broker may not know whether controllers require client certificates, so assume they do.
        let connects =
            self.is_between_nodes && self.incoming.is_none_or(ServerTls::asks_for_certificates);
        TlsUsage {
            serves: self.incoming.is_some(),
            connects,
            is_between_nodes: self.is_between_nodes,
            allows_new_authority: false,
            is_known_by_subject: connects && !self.protocol.uses_sasl(),
            hosts: if verifies_host_name(&self.settings).unwrap_or(true) {
                &self.hosts[..]
            } else {
                &[]
            },
        }
    }
}
