//! Authenticates a node's clients, and the node itself to other nodes.
//!
//! Each secured listener has a [`ListenerSecurity`], which holds the state for TLS handshakes and
//! SASL authentication. A PLAINTEXT listener has none, and no overhead.
//!
//! Invariant: a secured listener never opens without its `ListenerSecurity`.
//!
//! Differs: controllers can authenticate to each other with SCRAM, because a node uses its locally
//! stored credentials until the quorum has a leader.

mod advice;
mod changes;
mod crl_issuers;
mod listener_security;
mod outgoing;
mod users;

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{info, warn};

pub use self::listener_security::{AuthOutcome, ListenerSecurity};
use ottla_log::metadata::image::{MetadataImage, ScramImage};
use ottla_security::sasl::{SaslServer, UserStore, Users};
use ottla_security::settings::SettingError;
use ottla_security::tls::ServerTls;

use self::outgoing::InterNodeCredentials;
use self::users::MetadataUsers;
use super::config::{BrokerConfig, Endpoint, SecurityProtocol};

#[derive(Debug)]
pub struct Authentication {
    pub outgoing: InterNodeCredentials,
    /// Weak references, because each listener owns its security state.
    secured_listeners: Mutex<Vec<Weak<ListenerSecurity>>>,
    stored_users: OnceLock<ScramImage>,
    reload_wanted: Notify,
}

impl Authentication {
    pub fn new(config: &Arc<BrokerConfig>) -> Arc<Authentication> {
        let outgoing = InterNodeCredentials::new(config);
        Arc::new(Authentication {
            outgoing,
            secured_listeners: Mutex::default(),
            stored_users: OnceLock::new(),
            reload_wanted: Notify::new(),
        })
    }

    /// Loads the stored configs and users. Fails if the inter-node credentials are unusable.
    pub fn load(&self, config: &Arc<BrokerConfig>, users: ScramImage) -> Result<(), SettingError> {
        self.stored_users.get_or_init(|| users);
        self.outgoing.start(config);
        self.outgoing.check()?;
        self.check_certificates(config)
    }

    /// Creates the security state for a listener, or returns `None` for PLAINTEXT.
    pub async fn secure_listener(
        &self,
        endpoint: &Endpoint,
        config: &BrokerConfig,
    ) -> Result<Option<Arc<ListenerSecurity>>, SettingError> {
        if endpoint.security_protocol == SecurityProtocol::Plaintext {
            return Ok(None);
        }
        let security = Arc::new(ListenerSecurity::new(endpoint, config).await?);
        crl_issuers::check_no_crl_removed(&security, config)?;
        for warning in security
            .tls
            .iter()
            .flat_map(ServerTls::warnings)
            .chain(security.sasl.iter().flat_map(SaslServer::warnings))
        {
            warn!("listener {}: {warning}", security.listener);
        }
        let mut secured_listeners = self.secured_listeners.lock();
        secured_listeners.retain(|security| security.strong_count() > 0);
        secured_listeners.push(Arc::downgrade(&security));
        Ok(Some(security))
    }

    /// Returns a listener whose certificate has expired, and a description of the certificate.
    pub fn expired_certificate(&self) -> Option<(String, String)> {
        self.secured_listeners().iter().find_map(|security| {
            let problem = security.tls.as_ref()?.expired_certificate()?;
            Some((security.listener.clone(), problem))
        })
    }

    /// Returns the security state of each open secured listener.
    pub fn secured_listeners(&self) -> Vec<Arc<ListenerSecurity>> {
        self.secured_listeners
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .collect()
    }

    pub fn users(&self, image: Arc<MetadataImage>) -> impl Users {
        MetadataUsers {
            image,
            stored: self.stored_users.get(),
        }
    }

    /// Logs which generated passwords differ from those in the user store. Returns the users whose
    /// generated password no longer works.
    pub fn report_generated_passwords(
        &self,
        store: &UserStore,
        image: Arc<MetadataImage>,
    ) -> Vec<String> {
        let users = self.users(image);
        let mut outdated = Vec::new();
        for (user, password) in &store.passwords {
            match (
                store.is_imported(&users, user, password.expose()),
                store.verify(&users, user, password.expose()),
            ) {
                (true, Some(false) | None) => {
                    info!(
                        "the password of {user} was changed or removed, so its generated \
                         client.properties no longer works"
                    );
                    outdated.push(user.clone());
                }
                (false, Some(false)) if !store.revocations.contains_key(user) => {
                    warn!(
                        "{user} has both a generated and a SCRAM password; replace them with: \
                         ottla users password {user}"
                    );
                }
                _ => {}
            }
        }

        outdated
    }

    /// Logs warnings about likely security misconfigurations after startup.
    pub fn advise(&self, config: &BrokerConfig, image: &MetadataImage) {
        let secured_listeners = if image.features.metadata_version.is_some() {
            self.secured_listeners()
        } else {
            Vec::new()
        };
        let without_users = secured_listeners
            .iter()
            .filter_map(|security| advice::no_scram_users_warning(security, &image.scram));
        without_users
            .chain(advice::unencrypted_listeners(config))
            .for_each(|warning| warn!("{warning}"));
    }
}
