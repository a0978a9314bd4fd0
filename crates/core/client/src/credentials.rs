//! A client's trusted CAs, certificate and SASL credentials.
//! Source: `ChannelBuilders.clientChannelBuilder`.

use std::sync::Arc;

use ottla_security::oauth::TokenCallback;
use ottla_security::sasl::SaslClient;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::{SettingError, Settings};
use ottla_security::tls::ClientTls;

use crate::address_map::AddressMap;

/// Kafka's default mechanism.
pub(super) const GSSAPI: &str = "GSSAPI";

/// A client's loaded TLS and SASL settings. Cheap to clone; defaults to PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    tls: Option<Arc<ClientTls>>,
    pub(super) mechanism: Option<Mechanism>,
    /// Maps the advertised hosts, which TLS and Kerberos authenticate, to reachable addresses.
    pub(super) address_map: AddressMap,
}

#[derive(Clone, Debug)]
pub(super) enum Mechanism {
    Supported(Arc<SaslClient>),
    /// No mechanism is configured. The handshake runs only to list the broker's mechanisms.
    Missing,
}

impl Credentials {
    /// Reads a client's properties, and the files that they name.
    pub fn new(
        protocol: SecurityProtocol,
        settings: &Settings,
    ) -> Result<Credentials, SettingError> {
        Credentials::with(protocol, settings, || {
            Ok(if SaslClient::lacks_mechanism(settings)? {
                Mechanism::Missing
            } else {
                Mechanism::Supported(Arc::new(SaslClient::new(settings)?))
            })
        })
    }

    /// Like [`Credentials::new`], but the tokens come from `callback`.
    pub(crate) fn with_token_callback(
        protocol: SecurityProtocol,
        settings: &Settings,
        callback: TokenCallback,
    ) -> Result<Credentials, SettingError> {
        if !protocol.uses_sasl() || settings.text("sasl.mechanism") != Some("OAUTHBEARER") {
            return Err(SettingError(
                "a token callback needs sasl.mechanism=OAUTHBEARER, and security.protocol=SASL_SSL \
                 or SASL_PLAINTEXT"
                    .to_owned(),
            ));
        }

        Credentials::with(protocol, settings, || {
            let client = SaslClient::with_token_callback(settings, callback)?;
            Ok(Mechanism::Supported(Arc::new(client)))
        })
    }

    /// Returns a node's credentials for inter-node connections to `listener`. `mechanism_key` is
    /// the config that holds the SASL mechanism.
    pub fn of_node(
        protocol: SecurityProtocol,
        node: &Settings,
        listener: &str,
        mechanism_key: &str,
    ) -> Result<Credentials, SettingError> {
        let settings = node.of_listener(listener);
        Credentials::with(protocol, &settings, || {
            let client = match node.text(mechanism_key) {
                Some(name) => SaslClient::of_node(&settings, listener, name)?,
                None => SaslClient::of_node(&settings, listener, GSSAPI).map_err(|error| {
                    SettingError(format!(
                        "{mechanism_key} is not set, so this node logs in to listener {listener} \
                         by GSSAPI: {error}"
                    ))
                })?,
            };
            Ok(Mechanism::Supported(Arc::new(client)))
        })
    }

    /// Loads what `protocol` needs. `mechanism` is called only if the protocol uses SASL.
    fn with(
        protocol: SecurityProtocol,
        settings: &Settings,
        mechanism: impl FnOnce() -> Result<Mechanism, SettingError>,
    ) -> Result<Credentials, SettingError> {
        Ok(Credentials {
            tls: protocol
                .uses_tls()
                .then(|| ClientTls::new(settings))
                .transpose()?
                .map(Arc::new),
            mechanism: protocol.uses_sasl().then(mechanism).transpose()?,
            address_map: AddressMap::default(),
        })
    }

    /// Returns the user as whom the brokers know this client, if its settings tell.
    pub fn user(&self) -> Option<&str> {
        match &self.mechanism {
            Some(Mechanism::Supported(client)) => client.user(),
            None if self.tls.is_none() => Some("ANONYMOUS"),
            _ => None,
        }
    }

    pub fn tls(&self) -> Option<&ClientTls> {
        self.tls.as_deref()
    }
}
