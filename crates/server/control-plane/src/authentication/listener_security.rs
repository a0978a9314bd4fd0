//! A listener's TLS and SASL setup. Sources: `SslChannelBuilder`, `SaslChannelBuilder`.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::Duration;

use ottla_log::settings::named;
use ottla_security::sasl::SaslServer;
use ottla_security::settings::{SettingError, Settings};
use ottla_security::tls::ServerTls;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::config::{
    BrokerConfig, Endpoint, FIRST_MESSAGE_TIMEOUT, SecurityProtocol, connections_max_idle,
};

const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// The outcome of an authentication attempt, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuthOutcome {
    Authenticated,
    Refused,
    Reauthenticated,
    RefusedAgain,
    /// A request arrived after the session expired.
    Expired,
}

#[derive(Debug)]
pub struct ListenerSecurity {
    pub listener: String,
    pub protocol: SecurityProtocol,
    pub tls: Option<ServerTls>,
    pub sasl: Option<SaslServer>,
    /// The timeout for a client's first message.
    pub time_limit: Duration,
    /// The timeout for each later authentication step (`connections.max.idle.ms`). It is long
    /// because a Java consumer performs only one step per poll.
    pub step_limit: Duration,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
    /// `sasl.server.max.receive.size`.
    pub max_login_bytes: i32,
    /// `connections.max.reauth.ms` of each mechanism.
    max_session_ms: BTreeMap<&'static str, i64>,
    turns: Semaphore,
    /// Counts by outcome and SASL mechanism (empty if the client chose none).
    outcomes: Mutex<BTreeMap<(AuthOutcome, &'static str), u64>>,
}

impl ListenerSecurity {
    /// Reads the listener's keys, users and key sets.
    pub(super) async fn new(
        endpoint: &Endpoint,
        config: &BrokerConfig,
    ) -> Result<ListenerSecurity, SettingError> {
        let listener = endpoint.listener.clone();
        let protocol = endpoint.security_protocol;
        let settings = config.settings().of_listener(&listener);
        check_principal_builder(&settings)?;
        let tls = protocol
            .uses_tls()
            .then(|| ServerTls::new(&settings, protocol))
            .transpose()?;
        let sasl = if protocol.uses_sasl() {
            Some(SaslServer::new(&settings, &listener).await?)
        } else {
            None
        };

        let max_session_ms = |mechanism| {
            Ok((
                mechanism,
                settings
                    .of_mechanism(mechanism)
                    .number("connections.max.reauth.ms", 0)?,
            ))
        };

        let number = |key: &str| settings.number(key, config.long(key));
        let first_message_ms = named(FIRST_MESSAGE_TIMEOUT)
            .read_as(&settings.name(FIRST_MESSAGE_TIMEOUT), config.originals())
            .map_err(|error| SettingError(error.to_string()))?;
        Ok(ListenerSecurity {
            time_limit: Duration::from_millis(first_message_ms.as_u64().unwrap_or_default())
                .min(connections_max_idle(config)),
            step_limit: connections_max_idle(config),
            failure_delay: Duration::from_millis(
                u64::try_from(number("connection.failed.authentication.delay.ms")?).unwrap_or(0),
            ),
            max_login_bytes: i32::try_from(number("sasl.server.max.receive.size")?)
                .unwrap_or(i32::MAX),
            max_session_ms: sasl
                .iter()
                .flat_map(SaslServer::mechanisms)
                .map(max_session_ms)
                .collect::<Result<_, SettingError>>()?,
            turns: Semaphore::new(std::thread::available_parallelism().map_or(1, NonZero::get)),
            outcomes: Mutex::default(),
            listener,
            protocol,
            tls,
            sasl,
        })
    }

    /// Yields to other connections before a TLS handshake, so that a connection storm does not
    /// starve them. The permit is released on return, so a slow client delays nobody.
    pub async fn yield_before_handshake(&self) {
        let _turn = self.turns.acquire().await;
        tokio::task::yield_now().await;
    }

    /// Returns the session lifetime for a token that is valid for `token_ms`, or `None` if
    /// unlimited. Never returns 0, which clients treat as unlimited.
    pub fn session_lifetime_ms(&self, mechanism: &str, token_ms: Option<i64>) -> Option<i64> {
        let configured = self
            .max_session_ms
            .get(mechanism)
            .copied()
            .filter(|ms| *ms > 0);
        configured
            .into_iter()
            .chain(token_ms)
            .min()
            .map(|ms| ms.max(1))
    }

    pub fn count(&self, outcome: AuthOutcome, mechanism: &'static str) {
        *self
            .outcomes
            .lock()
            .entry((outcome, mechanism))
            .or_default() += 1;
    }

    /// Returns the count of `outcome` per SASL mechanism ("" for none).
    pub fn counted(&self, outcome: AuthOutcome) -> Vec<(&'static str, u64)> {
        let outcomes = self.outcomes.lock();
        let mechanisms = std::iter::once("").chain(self.mechanisms());
        mechanisms
            .map(|mechanism| {
                (
                    mechanism,
                    outcomes.get(&(outcome, mechanism)).copied().unwrap_or(0),
                )
            })
            .collect()
    }

    pub fn mechanisms(&self) -> Vec<&'static str> {
        self.sasl
            .as_ref()
            .map(SaslServer::mechanisms)
            .unwrap_or_default()
    }
}

/// Rejects a custom principal builder, because ignoring it would apply ACLs to the wrong clients.
pub(super) fn check_principal_builder(settings: &Settings) -> Result<(), SettingError> {
    const KEY: &str = "principal.builder.class";
    match settings.text(KEY) {
        None | Some(DEFAULT_PRINCIPAL_BUILDER) => Ok(()),
        Some(class) => Err(settings.error(
            KEY,
            format!("ottla cannot load the Java class {class}; use ssl.principal.mapping.rules"),
        )),
    }
}
