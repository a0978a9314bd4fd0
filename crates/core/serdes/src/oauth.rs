//! Gets the registry's bearer tokens from an OAuth issuer, with the Kafka client's implementation.
//!
//! Sources: Confluent's `OauthCredentialProvider` and `SaslOauthCredentialProvider`.
//!
//! Invariant: only the Kafka client's own properties can name a token file or a command. So the
//! author of a connector's config cannot send a worker's files or login to another server.

use hyper::header::HeaderValue;
use ottla_security::jaas::LoginModule;
use ottla_security::librdkafka::GRANT_TYPE;
use ottla_security::sasl::OAuthLogin;
use ottla_security::secret::Secret;
use ottla_security::settings::{SettingError, Settings};
use ottla_wire::common::clock::{Clock, SystemClock};

use crate::error::SerdesError;

/// The source whose issuer and secret are the registry client's own.
pub(crate) const OWN: &str = "OAUTHBEARER";
/// The source that uses those of the Kafka client.
pub(crate) const INHERITED: &str = "SASL_OAUTHBEARER_INHERIT";

pub(crate) const ISSUER: &str = "bearer.auth.issuer.endpoint.url";
pub(crate) const SECRET: &str = "bearer.auth.client.secret";

/// The registry client's properties, and those of the Kafka client that they override.
pub(crate) const PROPERTIES: [(&str, &str); 4] = [
    (ISSUER, "sasl.oauthbearer.token.endpoint.url"),
    (
        "bearer.auth.client.id",
        "sasl.oauthbearer.client.credentials.client.id",
    ),
    (SECRET, "sasl.oauthbearer.client.credentials.client.secret"),
    ("bearer.auth.scope", "sasl.oauthbearer.scope"),
];

/// Returns whether [`INHERITED`] reads this property of the Kafka client.
pub(crate) fn is_inherited(key: &str) -> bool {
    key.starts_with("sasl.") || key.starts_with("https.ca.")
}

/// Returns whether a property of the Kafka client describes an assertion, or selects its grant.
pub(crate) fn is_of_assertion(key: &str) -> bool {
    key.starts_with("sasl.oauthbearer.assertion.")
        || [GRANT_TYPE, "sasl.oauthbearer.jwt.retriever.class"].contains(&key)
}

#[derive(Debug)]
pub(crate) struct Tokens {
    pub(crate) login: OAuthLogin,
    is_inherited: bool,
}

impl Tokens {
    /// Creates the source [`OWN`]. As in Java, `options` has the registry's `ssl.*` settings, which
    /// also apply to the issuer.
    pub(crate) fn own<'a>(
        settings: &Settings,
        options: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<Tokens, SettingError> {
        let module = LoginModule {
            options: options
                .map(|(key, value)| (key.to_owned(), Secret::new(value)))
                .collect(),
            ..LoginModule::default()
        };

        let login = OAuthLogin::new(settings, module)
            .map_err(|error| SettingError(use_own_names(error.0)))?;
        Ok(Tokens {
            login,
            is_inherited: false,
        })
    }

    /// Creates the source [`INHERITED`].
    pub(crate) fn inherited(settings: &Settings) -> Result<Tokens, SettingError> {
        Ok(Tokens {
            login: OAuthLogin::of_client(settings)?,
            is_inherited: true,
        })
    }

    /// Returns the `Authorization` header for a request that is sent now.
    pub(crate) async fn authorization(&self) -> Result<HeaderValue, SerdesError> {
        let now_ms = SystemClock::new().now_ms();
        let text = self.login.authorization(now_ms).await.map_err(|error| {
            let mut message = format!("cannot log in to the schema registry: {}", error.reason);
            if !self.is_inherited {
                message = use_own_names(message);
            }

            if !error.is_final {
                return SerdesError::Unavailable(message);
            }

            // Callers treat a wrong client secret like a wrong password.
            SerdesError::Registry {
                status: 401,
                error_code: 401,
                message,
            }
        })?;

        let mut header =
            HeaderValue::try_from(text).map_err(|error| SerdesError::Config(error.to_string()))?;
        header.set_sensitive(true);
        Ok(header)
    }
}

/// Replaces the Kafka client's property names in a message with the registry client's.
fn use_own_names(message: String) -> String {
    PROPERTIES
        .into_iter()
        .chain([("schema.registry.ssl.*", "sasl.jaas.config")])
        .fold(message, |text, (own, kafka)| text.replace(kafka, own))
}
