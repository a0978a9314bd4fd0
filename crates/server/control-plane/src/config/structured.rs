//! Validates values that the config definitions do not check: structured strings and numeric
//! configs with a listener prefix. The code that uses these values cannot reject them.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};

use ottla_log::metadata::config::{self, ConfigError, ConfigType};
use ottla_log::settings;

use super::{BrokerConfig, Properties};

const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The map-valued configs, each with its key-value separator.
const MAP_VALUED_CONFIGS: [(&str, char); 3] = [
    ("controller.quorum.voters", '@'),
    ("listener.security.protocol.map", ':'),
    (PER_IP_OVERRIDES, ':'),
];

/// Validates static or dynamic configs, without DNS lookups.
pub(super) fn check(configs: &Properties) -> Result<(), ConfigError> {
    use ConfigType::{Boolean, Double, Int, Long, Short};

    for (name, text) in configs {
        let is_unchecked = config::broker().get(name).is_none() && !text.trim().is_empty();
        if let Some(definition) = settings::kafka_definition(name).filter(|_| is_unchecked)
            && matches!(
                definition.config_type,
                Boolean | Short | Int | Long | Double
            )
            && let Err(error) = definition.parse(text)
        {
            // Name the config as it was written, with its prefix.
            return Err(ConfigError::Config(error.to_string().replacen(
                definition.name,
                name,
                1,
            )));
        }
    }

    for pair in split_pairs(configs.get(PER_IP_OVERRIDES).map(String::as_str)) {
        parse_host_and_limit(pair)?;
    }
    Ok(())
}

pub(super) fn check_properties(config: &BrokerConfig) -> Result<(), ConfigError> {
    check(&config.originals)?;

    for (name, separator) in MAP_VALUED_CONFIGS {
        let mut seen = BTreeMap::new();
        for pair in split_pairs(config.originals.get(name).map(String::as_str)) {
            let Some((key, value)) = pair.rsplit_once(separator) else {
                continue;
            };

            let key = key.trim().to_uppercase();
            let value = value.trim().to_uppercase();
            let earlier = seen.insert(key.clone(), value.clone());
            if earlier.is_some_and(|earlier| earlier != value) {
                return Err(ConfigError::Config(format!(
                    "{name} has two different entries for {key}; keep one"
                )));
            }
        }
    }

    connection_overrides(config)
        .into_iter()
        .try_for_each(|limit| limit.map(drop))
}

/// Parses `max.connections.per.ip.overrides` into (address, limit) pairs, resolving host names.
pub fn connection_overrides(config: &BrokerConfig) -> Vec<Result<(IpAddr, usize), ConfigError>> {
    let entry = |pair: &str| {
        let (host, limit) = parse_host_and_limit(pair)?;
        let address: Option<IpAddr> = host
            .parse()
            .ok()
            .or_else(|| Some((host, 0).to_socket_addrs().ok()?.next()?.ip()));
        let unknown = || {
            ConfigError::Config(format!(
                "{PER_IP_OVERRIDES}: the host {host} cannot be resolved; write its address"
            ))
        };
        Ok((address.ok_or_else(unknown)?.to_canonical(), limit))
    };

    split_pairs(config.value(PER_IP_OVERRIDES).as_str())
        .map(entry)
        .collect()
}

fn split_pairs(text: Option<&str>) -> impl Iterator<Item = &str> {
    text.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|pair| !pair.is_empty())
}

/// Parses `host:count`. The host may be an IPv6 address, which itself contains colons.
fn parse_host_and_limit(pair: &str) -> Result<(&str, usize), ConfigError> {
    let is_name = |host: &str| {
        host.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
            && host.bytes().any(|byte| byte.is_ascii_alphabetic())
    };
    let parsed = pair.rsplit_once(':').and_then(|(host, limit)| {
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        let without_zone = host.split('%').next().unwrap_or(host);
        (without_zone.parse::<IpAddr>().is_ok() || is_name(host))
            .then_some((host, limit.trim().parse().ok()?))
    });
    parsed.ok_or_else(|| {
        ConfigError::Config(format!(
            "{PER_IP_OVERRIDES}: '{pair}' is not HOST:COUNT, as in 127.0.0.1:100,app.example.org:20"
        ))
    })
}
