//! A client's OAuth tokens and SASL extensions, for brokers and for HTTP services.

use std::collections::BTreeMap;
use std::fmt;

use super::credential_error::CredentialError;
use super::oauthbearer::{self, SEPARATOR};
use crate::http;
use crate::jaas::{self, JaasContext, LoginModule};
use crate::oauth::strimzi;
use crate::oauth::token_source::TokenSource;
use crate::renewal::FetchFuture;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};

/// librdkafka's property for the extensions, as `NAME=VALUE,...`.
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";

pub struct OAuthLogin {
    pub(super) tokens: TokenSource,
    /// The extensions, encoded for the initial message.
    pub(super) extensions: Secret,
}

impl OAuthLogin {
    /// Reads a Kafka client's properties, with its JAAS config.
    pub fn of_client(settings: &Settings) -> Result<OAuthLogin, SettingError> {
        let module = JaasContext::load_for_client(settings)?.module(jaas::OAUTH_MODULE);
        OAuthLogin::new(settings, module)
    }

    /// Reads the properties and the JAAS options, without any network I/O.
    pub fn new(settings: &Settings, module: LoginModule) -> Result<OAuthLogin, SettingError> {
        let (tokens, module) = if strimzi::client::is_named(settings) {
            strimzi::client::build_token_source(settings, &module)?
        } else {
            (TokenSource::new(settings, &module)?, module)
        };
        OAuthLogin::with_tokens(tokens, settings, &module)
    }

    pub(super) fn with_tokens(
        tokens: TokenSource,
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<OAuthLogin, SettingError> {
        let mut encoded = BTreeMap::new();
        for pair in settings.list(EXTENSIONS) {
            // A missing value is rejected as an empty one.
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let extension = encode_extension(name.trim(), value.trim())
                .map_err(|problem| settings.error(EXTENSIONS, problem))?;
            encoded.insert(name.trim(), extension);
        }

        let options = module
            .below("extension_")
            .chain(module.below("unsecuredLoginExtension_"));
        for (name, value) in options {
            let extension = encode_extension(name, value)
                .map_err(|problem| settings.error(jaas::PROPERTY, problem))?;
            encoded.insert(name, extension);
        }

        let extensions = Secret::new(String::from_iter(encoded.into_values()));
        Ok(OAuthLogin { tokens, extensions })
    }

    /// Returns the value of a SASL extension.
    pub fn extension(&self, name: &str) -> Option<&str> {
        let mut extensions = self.extensions.expose().split(SEPARATOR);
        extensions.find_map(|extension| extension.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns the value of an HTTP `Authorization` header, with a token that is still valid.
    pub async fn authorization(&self, now_ms: i64) -> Result<String, CredentialError> {
        let fetch: FetchFuture<'_, String> = Box::pin(self.tokens.authorization(now_ms));
        fetch.await.map_err(|reason| CredentialError {
            is_final: http::is_rejection(&reason),
            reason,
        })
    }
}

impl fmt::Debug for OAuthLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OAuthLogin").finish_non_exhaustive()
    }
}

fn encode_extension(name: &str, value: &str) -> Result<String, String> {
    let extension = format!("{name}={value}");
    if name == "auth" || oauthbearer::attribute(&extension) != Some((name, value)) {
        return Err(format!(
            "invalid SASL extension {name:?}: the name must be alphabetic and not auth, and the \
             value printable ASCII"
        ));
    }
    Ok(extension + SEPARATOR)
}
