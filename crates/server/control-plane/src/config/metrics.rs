//! Metrics endpoint configs. They are ottla-only and are read at startup.
//!
//! Invariant: if a security setting of the endpoint cannot take effect, the node does not start.

use ottla_log::settings::{is_known, read, read_number};
use ottla_security::secret::Secret;
use ottla_security::settings::Settings;

use super::{BrokerConfig, METRICS_LISTENER};

const USERNAME: &str = "metrics.username";
const PASSWORD: &str = "metrics.password";

/// The metrics endpoint's settings, other than its address.
pub struct MetricsConfig {
    /// The node's `ssl.*` settings, overridden by `metrics.ssl.*`. `None` without TLS.
    pub tls: Option<Settings>,
    /// `USERNAME:PASSWORD`.
    pub login: Option<Secret>,
    /// Whether per-partition metrics are exported.
    pub per_partition: bool,
    /// The number of series with a group's name, above which groups are summed.
    pub max_group_series: usize,
}

impl MetricsConfig {
    pub fn of(config: &BrokerConfig) -> Result<MetricsConfig, String> {
        let settings = config.settings();
        let scheme = settings
            .text(METRICS_LISTENER)
            .map(|address| split_scheme(address).0);

        for name in config
            .originals()
            .keys()
            .filter(|name| name.starts_with("metrics.ssl."))
        {
            if !is_known(name) {
                return Err(format!(
                    "{name} is not a setting of TLS; correct the name, or remove it"
                ));
            }
            if scheme == Some("http") {
                return Err(format!(
                    "{name} has no effect without TLS; set {METRICS_LISTENER}=https://HOST:PORT, \
                     or remove it"
                ));
            }
        }

        let login = login(&settings)?;
        let per_partition = read("metrics.per.partition.enable", &config.originals)
            .map_err(|error| error.to_string())?;
        let max_group_series = read_number("metrics.max.group.series", &config.originals)
            .map_err(|error| error.to_string())?;

        Ok(MetricsConfig {
            // Reuse the SASL mechanism prefix lookup for the `metrics.` prefix.
            tls: (scheme == Some("https")).then(|| settings.of_mechanism("metrics")),
            login,
            per_partition: per_partition.as_bool() == Some(true),
            max_group_series: max_group_series as usize,
        })
    }
}

fn login(settings: &Settings) -> Result<Option<Secret>, String> {
    match (settings.raw(USERNAME), settings.raw(PASSWORD)) {
        (None, None) => Ok(None),
        (Some(username), _) if username.contains(':') => {
            Err(format!("{USERNAME} cannot contain a colon"))
        }
        (Some(username), Some(password)) if !username.is_empty() && !password.is_empty() => {
            Ok(Some(Secret::new(format!("{username}:{password}"))))
        }
        _ => Err(format!(
            "{USERNAME} and {PASSWORD} must both have a value; set both, or remove both"
        )),
    }
}

/// Returns `http` or `https`, and the rest of the value of `metrics.listener`.
pub fn split_scheme(address: &str) -> (&'static str, &str) {
    match address.trim().split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => ("https", rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => ("http", rest),
        _ => ("http", address),
    }
}
