//! SASL authentication and re-authentication. Sources: `SaslClientAuthenticator`; KIP-152, KIP-368.
//!
//! Invariant: no other request is written during a login, because the login borrows the writer.
//!
//! Differs: in Java, every refusal is fatal. Here only that of a connection's first login is,
//! unless the broker says that it is temporary.

use std::sync::Arc;
use std::time::Duration;

use ottla_security::sasl::{CredentialError, SaslClient};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::random::Random;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tokio::time::{Instant, sleep_until};

use super::errors::{AuthenticationError, ConnectFailure, ConnectFailures, Disconnect};
use super::writer::Writer;
use super::{ServedApis, decode_response};
use crate::config::ClientConfig;
use crate::credentials::{GSSAPI, Mechanism};

/// The minimum interval between re-authentications that brokers accept.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Texts of refusals that say nothing about the credentials. Amazon MSK sends them with the same
/// error code as for a wrong secret.
const TEMPORARY_REFUSALS: [&str; 3] =
    ["too many connect", "too many requests", "session too short"];

pub(super) struct Session {
    client: Arc<SaslClient>,
    /// The broker's configured or advertised host name.
    host: String,
    /// The version of SaslAuthenticate.
    version: i16,
    /// `None` if the session never ends.
    renew_at: Option<Instant>,
    renewed_at: Option<Instant>,
}

impl Session {
    /// Performs the initial authentication.
    pub(super) async fn begin(
        writer: &mut Writer,
        mechanism: &Mechanism,
        host: &str,
        served: &ServedApis,
    ) -> Result<Session, Disconnect> {
        let client = match mechanism {
            Mechanism::Supported(client) => Arc::clone(client),
            Mechanism::Missing => {
                let offered = handshake(writer, GSSAPI).await?.offered;
                return Err(AuthenticationError::Mechanism(format!(
                    "sasl.mechanism is not set; the broker offers {offered}"
                ))
                .into());
            }
        };

        let version = served.highest_common(
            ApiKey::SaslAuthenticate,
            ApiKey::SaslAuthenticate.default_versions(),
        );
        let version = version.ok_or_else(|| {
            AuthenticationError::Mechanism("the broker does not serve SaslAuthenticate".to_owned())
        })?;
        let mut session = Session {
            client,
            host: host.to_owned(),
            version,
            renew_at: None,
            renewed_at: None,
        };
        session.log_in(writer).await?;
        Ok(session)
    }

    /// Logs in again if the session is about to end, or has ended while the connection was idle.
    pub(super) async fn maybe_renew(&mut self, writer: &mut Writer) -> Result<(), Disconnect> {
        if self.renew_at.is_none_or(|at| Instant::now() < at) {
            return Ok(());
        }
        if let Some(last) = self.renewed_at {
            sleep_until(last + RENEWAL_INTERVAL).await;
        }

        // Brokers refuse some renewals with good credentials, as when new keys have another session
        // name. So the login on the next connection decides whether the credentials are wrong.
        let renewal = Box::pin(self.log_in(writer)).await;
        renewal.map_err(|reason| match reason {
            Disconnect::Authentication(error) => {
                Disconnect::ReauthenticationFailed(error.to_string())
            }
            other => other,
        })?;

        self.renewed_at = Some(Instant::now());
        Ok(())
    }

    async fn log_in(&mut self, writer: &mut Writer) -> Result<(), Disconnect> {
        let (mut exchange, mut message) = self
            .client
            .begin_for_host(&self.host, SystemClock::new().now_ms())
            .await
            .map_err(to_disconnect)?;

        let mechanism = self.client.mechanism();
        let Handshake {
            is_enabled,
            offered,
        } = handshake(writer, mechanism).await?;
        if !is_enabled {
            let text = format!(
                "Client SASL mechanism '{mechanism}' not enabled in the server, enabled \
                 mechanisms are [{offered}]"
            );
            return Err(AuthenticationError::Mechanism(text).into());
        }

        loop {
            let sent_at = Instant::now();
            let response = call(
                writer,
                &SaslAuthenticateRequest {
                    auth_bytes: message.into(),
                    ..Default::default()
                },
                self.version,
            )
            .await?;

            let code = ErrorCode::from_code(response.error_code);
            if code.is_error() {
                let reason = response
                    .error_message
                    .unwrap_or_else(|| code.message().to_owned());
                return Err(if is_temporary(code, &reason) {
                    Disconnect::LoginThrottled(reason)
                } else if exchange.note_refusal() {
                    Disconnect::Io(reason)
                } else {
                    AuthenticationError::Login(reason).into()
                });
            }

            match exchange
                .step(&response.auth_bytes)
                .map_err(AuthenticationError::Login)?
            {
                Some(next) => message = next,
                None => {
                    self.renew_at = next_reauth_time(sent_at, response.session_lifetime_ms);
                    return Ok(());
                }
            }
        }
    }
}

/// Loads the credentials before the first connection, because a passphrase prompt could outlast the
/// connection setup timeout.
pub async fn prefetch_credentials(config: &ClientConfig) -> Result<(), ConnectFailures> {
    let Some(Mechanism::Supported(client)) = &config.credentials().mechanism else {
        return Ok(());
    };
    client
        .prepare(SystemClock::new().now_ms())
        .await
        .map_err(|reason| {
            let server = config
                .bootstrap_servers()
                .first()
                .map(ToString::to_string)
                .unwrap_or_default();
            ConnectFailures {
                failures: vec![ConnectFailure {
                    server,
                    address: None,
                    error: Disconnect::Io(reason).into(),
                }],
            }
        })
}

fn is_temporary(code: ErrorCode, reason: &str) -> bool {
    let reason = reason.to_lowercase();
    code.is_retriable() || TEMPORARY_REFUSALS.iter().any(|text| reason.contains(text))
}

fn to_disconnect(CredentialError { reason, is_final }: CredentialError) -> Disconnect {
    if is_final {
        AuthenticationError::Credentials(reason).into()
    } else {
        Disconnect::Io(reason)
    }
}

/// Returns when to re-authenticate: at 85 to 95 % of the lifetime, to spread out connections.
fn next_reauth_time(start: Instant, lifetime_ms: i64) -> Option<Instant> {
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
    start.checked_add(Duration::from_millis(
        lifetime_ms.saturating_mul(85 + Random::from_entropy().below(11)) / 100,
    ))
}

struct Handshake {
    is_enabled: bool,
    /// The listener's mechanisms, with commas between them.
    offered: String,
}

async fn handshake(writer: &mut Writer, mechanism: &str) -> Result<Handshake, Disconnect> {
    let response = call(
        writer,
        &SaslHandshakeRequest {
            mechanism: mechanism.to_owned(),
            ..Default::default()
        },
        1,
    )
    .await?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::IllegalSaslState => Err(AuthenticationError::NotExpected.into()),
        code => Ok(Handshake {
            is_enabled: !code.is_error(),
            offered: response.mechanisms.join(", "),
        }),
    }
}

async fn call<R: Request>(
    writer: &mut Writer,
    request: &R,
    version: i16,
) -> Result<R::Response, Disconnect> {
    decode_response::<R>(writer.call(request, version).await?, version)
        .map_err(|_| Disconnect::NotKafka)
}
