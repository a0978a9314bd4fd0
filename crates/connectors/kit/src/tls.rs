//! Kafka's `ssl.*` properties under a connector-specific prefix.

use std::sync::Arc;

use ottla_connect_api::{Config, ConfigProblem};
use ottla_security::settings::Settings;
use ottla_security::tls::ClientTls;

use crate::keys::ConfigResult;

/// This logger name must not change, because users' log level settings refer to it.
const LOGGER: &str = "ottla_connector_http::tls";

/// Expands to the TLS config keys for a prefix such as `"https."`.
#[macro_export]
macro_rules! tls_keys {
    ($prefix:literal) => {{
        use $crate::keys::{secret, text};
        const KEYS: &[ottla_connect_api::ConfigKey] = &[
            text(
                concat!($prefix, "ssl.truststore.location"),
                "The file of the authorities to trust. The default is the system's.",
            ),
            secret(
                concat!($prefix, "ssl.truststore.password"),
                "The password of the truststore.",
            ),
            text(
                concat!($prefix, "ssl.truststore.type"),
                "JKS, PKCS12 or PEM.",
            ),
            secret(
                concat!($prefix, "ssl.truststore.certificates"),
                "The authorities to trust, in PEM.",
            ),
            text(
                concat!($prefix, "ssl.keystore.location"),
                "The file of the connector's own key and certificate.",
            ),
            secret(
                concat!($prefix, "ssl.keystore.password"),
                "The password of the keystore.",
            ),
            text(concat!($prefix, "ssl.keystore.type"), "JKS, PKCS12 or PEM."),
            secret(
                concat!($prefix, "ssl.keystore.key"),
                "The connector's own key, in PEM.",
            ),
            secret(
                concat!($prefix, "ssl.keystore.certificate.chain"),
                "The connector's own certificates, in PEM.",
            ),
            secret(
                concat!($prefix, "ssl.key.password"),
                "The password of the key.",
            ),
            text(concat!($prefix, "ssl.protocol"), "TLSv1.2 or TLSv1.3."),
            text(
                concat!($prefix, "ssl.enabled.protocols"),
                "The versions of TLS to offer.",
            ),
            text(
                concat!($prefix, "ssl.cipher.suites"),
                "The cipher suites to offer.",
            ),
            text(
                concat!($prefix, "ssl.endpoint.identification.algorithm"),
                "Empty turns off the check of the server's name.",
            ),
        ];
        KEYS
    }};
}

/// Builds client TLS from the keys under `prefix` plus unprefixed `more`. `None` if none is set.
pub fn client_tls(
    config: &Config,
    prefix: &str,
    more: &[(&str, &str)],
) -> ConfigResult<Option<Arc<ClientTls>>> {
    let mut properties = config.with_prefix(prefix);
    properties.retain(|key, _| key.starts_with("ssl."));
    properties.extend(
        more.iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned())),
    );
    if properties.is_empty() {
        return Ok(None);
    }

    let keys: Vec<String> = properties.keys().cloned().collect();
    let tls = ClientTls::new(&properties.into_iter().collect::<Settings>()).map_err(|error| {
        let key = keys
            .iter()
            .find(|key| error.0.contains(key.as_str()))
            .unwrap_or(&keys[0]);
        ConfigProblem::new(
            format!("{prefix}{key}"),
            format!("Invalid configuration below {prefix}ssl: {}", error.0),
        )
    })?;

    tls.warnings()
        .iter()
        .for_each(|warning| tracing::warn!(target: LOGGER, "{warning}"));
    Ok(Some(Arc::new(tls)))
}
