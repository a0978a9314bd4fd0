//! Builds the HTTP settings for an OAuth issuer from Kafka's properties.
//!
//! As in Kafka, the `ssl.*` options in the JAAS text apply to HTTPS, and the `ssl.*` properties do
//! not. Sources: `HttpJwtRetriever`, `Retry`, `JaasOptionsUtils`.
//!
//! Differs: the timeouts default to ten seconds.

use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use serde_json::Value;

use crate::http::{self, Endpoint, RetryPolicy};
use crate::jaas::{self, LoginModule};
use crate::settings::{SettingError, Settings};
use crate::tls::ClientTls;
use crate::{java_properties, librdkafka};

const DEFAULT_TIMEOUT_MS: u64 = 10_000;

/// Reads the URL from `key`, and the backoff from the properties that begin with `retry_prefix`.
pub(super) fn endpoint(
    settings: &Settings,
    module: &LoginModule,
    key: &str,
    retry_prefix: &str,
) -> Result<Endpoint, SettingError> {
    let url = settings.text(key).and_then(parse_url);
    let url = url.ok_or_else(|| {
        settings.error(
            key,
            "expected https://HOST[:PORT]/PATH, http://HOST[:PORT]/PATH or file:/PATH",
        )
    })?;
    let tls = http::is_secure(&url).then(|| client_tls(settings, module).map(Arc::new));
    let millis = |key: &str, default| settings.number(key, default).map(Duration::from_millis);

    // In Java, zero means no timeout.
    let limit = |key| {
        millis(key, DEFAULT_TIMEOUT_MS).map(|limit| {
            if limit.is_zero() {
                Duration::MAX
            } else {
                limit
            }
        })
    };

    Ok(Endpoint {
        url,
        tls: tls.transpose()?,
        tls_advice: "ssl.* options for this URL go into sasl.jaas.config",
        accept: Some("application/json, */*"),
        retry_policy: RetryPolicy {
            connect_timeout: limit("sasl.login.connect.timeout.ms")?,
            read_timeout: limit("sasl.login.read.timeout.ms")?,
            first_backoff: millis(&format!("{retry_prefix}.retry.backoff.ms"), 100)?
                .max(Duration::from_millis(1)),
            max_backoff: Duration::MAX,
            max_retries: u32::MAX,
            retry_for: millis(&format!("{retry_prefix}.retry.backoff.max.ms"), 10_000)?,
        },
        explain: parse_error_fields,
    })
}

/// Also accepts `localhost:PORT`, which Google's file for librdkafka has. Any other host needs its
/// scheme, so that no secret is sent unencrypted by mistake.
fn parse_url(text: &str) -> Option<Uri> {
    http::parse_url(text).or_else(|| {
        http::parse_url(&format!("http://{text}"))
            .filter(|url| matches!(url.host(), Some("localhost" | "127.0.0.1" | "[::1]")))
    })
}

/// Uses librdkafka's `https.*` properties, unless the JAAS text has `ssl.*` options.
fn client_tls(settings: &Settings, module: &LoginModule) -> Result<ClientTls, SettingError> {
    match librdkafka::issuer_tls_settings(settings) {
        Some(tls) if module.below("ssl.").next().is_none() => ClientTls::new(&tls)
            .map_err(|error| SettingError(error.0.replace("ssl.ca.", "https.ca."))),
        _ => tls_settings(module)
            .and_then(|tls| ClientTls::new(&tls))
            .map_err(|problem| settings.error(jaas::PROPERTY, problem)),
    }
}

/// Returns the JAAS `ssl.*` options, falling back to Java's HTTPS system properties.
fn tls_settings(module: &LoginModule) -> Result<Settings, SettingError> {
    if module.below("ssl.").any(|(key, _)| key != "crl.location") {
        return Ok(module.below("").collect());
    }
    let options = java_properties::all()?;
    let of_java = java_properties::HTTPS_PROPERTIES
        .into_iter()
        .filter_map(|(name, key)| Some((key, options.get(name)?.value.as_str())));
    let mut settings: Settings = module.below("").collect();
    of_java.for_each(|(key, value)| settings.set(key, value));
    Ok(settings)
}

/// Returns the fields that RFC 6749 defines for an error.
fn parse_error_fields(body: &str) -> Vec<String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    ["error", "error_description"]
        .iter()
        .filter_map(|name| json[name].as_str())
        .map(str::to_owned)
        .collect()
}
