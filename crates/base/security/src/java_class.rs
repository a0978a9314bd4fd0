//! SASL properties whose values are Java classes. Kafka's built-in classes are emulated. Custom
//! classes are rejected, because ignoring one could admit clients that it would deny.

use crate::settings::{SettingError, Settings};

const PACKAGE: &str = "org.apache.kafka.common.security.";

/// A class-valued property and its supported classes, relative to [`PACKAGE`].
pub(crate) struct ClassProperty {
    pub(crate) key: &'static str,
    classes: &'static [&'static str],
}

pub(crate) const UNSECURED_VALIDATOR: &str =
    "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
pub(crate) const UNSECURED_LOGIN: &str =
    "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler";
pub(crate) const JWT_BEARER_RETRIEVER: &str = "oauthbearer.JwtBearerJwtRetriever";

// Kafka 3 had two of these handlers in the `secured` package.
pub(crate) const SERVER_HANDLER: ClassProperty = ClassProperty {
    key: "sasl.server.callback.handler.class",
    classes: &[
        "plain.internals.PlainServerCallbackHandler",
        "scram.internals.ScramServerCallbackHandler",
        "oauthbearer.OAuthBearerValidatorCallbackHandler",
        "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        UNSECURED_VALIDATOR,
        "authenticator.SaslServerCallbackHandler",
    ],
};
pub(crate) const LOGIN_HANDLER: ClassProperty = ClassProperty {
    key: "sasl.login.callback.handler.class",
    classes: &[
        "oauthbearer.OAuthBearerLoginCallbackHandler",
        "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        UNSECURED_LOGIN,
    ],
};
pub(crate) const CLIENT_HANDLER: ClassProperty = ClassProperty {
    key: "sasl.client.callback.handler.class",
    classes: &[
        "authenticator.SaslClientCallbackHandler",
        "kerberos.KerberosClientCallbackHandler",
        "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
    ],
};
pub(crate) const LOGIN: ClassProperty = ClassProperty {
    key: "sasl.login.class",
    classes: &[
        "authenticator.DefaultLogin",
        "kerberos.KerberosLogin",
        "oauthbearer.internals.OAuthBearerRefreshingLogin",
    ],
};
pub(crate) const JWT_RETRIEVER: ClassProperty = ClassProperty {
    key: "sasl.oauthbearer.jwt.retriever.class",
    classes: &[
        "oauthbearer.DefaultJwtRetriever",
        "oauthbearer.ClientCredentialsJwtRetriever",
        "oauthbearer.FileJwtRetriever",
        JWT_BEARER_RETRIEVER,
    ],
};
pub(crate) const JWT_VALIDATOR: ClassProperty = ClassProperty {
    key: "sasl.oauthbearer.jwt.validator.class",
    classes: &[
        "oauthbearer.DefaultJwtValidator",
        "oauthbearer.BrokerJwtValidator",
        "oauthbearer.ClientJwtValidator",
    ],
};

impl ClassProperty {
    /// Returns the configured class name, without the [`PACKAGE`] prefix.
    pub(crate) fn read<'a>(&self, settings: &'a Settings) -> Result<Option<&'a str>, SettingError> {
        let Some(name) = settings.text(self.key) else {
            return Ok(None);
        };
        match name.strip_prefix(PACKAGE) {
            Some(class) if self.classes.contains(&class) => Ok(Some(class)),
            _ if name.ends_with(".GcpLoginCallbackHandler") => Err(settings.error(
                self.key,
                "ottla cannot run Google's Java class; replace all sasl.* properties with \
                 sasl.mechanism=PLAIN, sasl.username=YOUR_ACCOUNT_EMAIL and \
                 sasl.password.command=gcloud auth print-access-token",
            )),
            _ => Err(settings.error(
                self.key,
                format!(
                    "ottla cannot run the Java class {name}; remove the property to use the \
                     built-in login"
                ),
            )),
        }
    }
}

pub(crate) fn full_name(class: &str) -> String {
    format!("{PACKAGE}{class}")
}
