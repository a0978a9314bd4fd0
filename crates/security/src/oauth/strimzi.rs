//! Translates the JAAS options of Strimzi's login handler into Kafka's properties. An option without
//! an equivalent is refused by name.

use super::retriever::TOKEN_URL;
use crate::jaas::{self, LoginModule};
use crate::java_class::LOGIN_HANDLER;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};

const HANDLER: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";

/// Returns equivalent properties and options without the handler, or `None` if it is not named.
pub(crate) fn translated(settings: &Settings, module: &LoginModule) -> Result<Option<(Settings, LoginModule)>, SettingError> {
    if settings.text(LOGIN_HANDLER.key) != Some(HANDLER) {
        return Ok(None);
    }
    let (mut new_settings, mut new_module) = (settings.clone(), module.clone());
    new_settings.set(LOGIN_HANDLER.key, "");
    new_module.options.retain(|name, _| !name.starts_with("unsecuredLogin"));
    let mut set_option = |name: &str, value: &str| drop(new_module.options.insert(name.to_owned(), Secret::new(value)));
    for (name, value) in module.below("oauth.") {
        let refuse = |problem: &str| settings.error(jaas::PROPERTY, format!("Strimzi's option oauth.{name} {problem}"));
        let millis = || value.trim().parse::<u32>().map(|seconds| format!("{seconds}000")).map_err(|_| refuse("is not a number"));
        match name {
            "token.endpoint.uri" => new_settings.set(TOKEN_URL, value),
            "access.token.location" => new_settings.set(TOKEN_URL, format!("file:{}", value.replace('%', "%25"))),
            "client.id" => set_option("clientId", value),
            "client.secret" => set_option("clientSecret", value),
            "scope" => set_option("scope", value),
            "connect.timeout.seconds" => new_settings.set("sasl.login.connect.timeout.ms", millis()?),
            "read.timeout.seconds" => new_settings.set("sasl.login.read.timeout.ms", millis()?),
            // The retriever reads the first. The others tell Strimzi how to look into a token,
            // which this client leaves to the broker.
            "audience" | "username.claim" | "access.token.is.jwt" => {}
            _ if name.starts_with("ssl.truststore.") || name == "ssl.endpoint.identification.algorithm" => set_option(name, value),
            _ => match name.strip_prefix("sasl.extension.") {
                Some(extension) => set_option(&format!("extension_{extension}"), value),
                None => return Err(refuse("is not supported: use oauth.client.id and oauth.client.secret, or a token in a file")),
            },
        }
    }
    Ok(Some((new_settings, new_module)))
}
