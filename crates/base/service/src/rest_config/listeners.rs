//! A REST server's listeners and their TLS settings.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, bail};
use ottla_client_core::host_and_port;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::{ClientTls, ServerTls};
use ottla_wire::common::address::{BracketMode, split_host_port};

use super::keys::Keys;
use crate::http_server::{self, Listener};

/// A listener's TLS config keys, without the `ssl.` prefix.
const TLS_KEYS: [&str; 21] = [
    "certificate.location",
    "cipher.suites",
    "client.auth",
    "client.authentication",
    "crl.location",
    "enabled.protocols",
    "endpoint.identification.algorithm",
    "key.location",
    "key.password",
    "keymanager.algorithm",
    "keystore.certificate.chain",
    "keystore.key",
    "keystore.location",
    "keystore.password",
    "keystore.type",
    "protocol",
    "trustmanager.algorithm",
    "truststore.certificates",
    "truststore.location",
    "truststore.password",
    "truststore.type",
];

pub struct Endpoint {
    /// The lower-case listener name; also its scheme, unless in `listener.protocol.map`.
    pub name: String,
    /// The host without brackets; empty for all interfaces.
    pub host: String,
    pub port: u16,
    pub tls: Option<Arc<ServerTls>>,
    settings: Settings,
}

impl Endpoint {
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    pub fn url(&self) -> String {
        let host = if self.host.is_empty() {
            "0.0.0.0"
        } else {
            &self.host
        };
        format!("{}://{}", self.scheme(), host_and_port(host, self.port))
    }

    /// Binds the port, and replaces port 0 by the one that was chosen.
    pub async fn bind(&mut self) -> anyhow::Result<Listener> {
        let sockets = http_server::bind(&self.host, self.port, &self.url()).await?;
        self.port = sockets.local_addr()?.port();
        Ok(Listener {
            sockets,
            tls: self.tls.clone(),
        })
    }

    pub fn is_on_all_addresses(&self) -> bool {
        crate::ports::is_wildcard(&self.host)
    }

    pub fn requires_certificates(&self) -> bool {
        self.tls.is_some() && self.settings.text("ssl.client.auth") == Some("required")
    }

    /// Returns the client TLS config for calling this listener on a peer server.
    pub fn client_tls(&self) -> anyhow::Result<Option<Arc<ClientTls>>> {
        Ok(self
            .tls
            .as_ref()
            .map(|_| ClientTls::new(&self.settings))
            .transpose()?
            .map(Arc::new))
    }
}

fn tls_key(key: &str) -> Option<&str> {
    key.strip_prefix("ssl.")
        .is_some_and(|rest| TLS_KEYS.contains(&rest))
        .then_some(key)
}

/// Returns a listener's scheme from `listener.protocol.map`. Both arguments are in lower case.
fn scheme_of<'a>(name: &'a str, protocols: &'a str) -> &'a str {
    let mapped = protocols
        .split(',')
        .filter_map(|entry| entry.split_once(':'))
        .find(|(listener, _)| listener.trim() == name);
    mapped.map_or(name, |(_, scheme)| scheme.trim())
}

/// Returns a `listeners` value for a localhost port. Keeps the first TLS listener's name, so that
/// overriding the port does not disable configured TLS.
pub fn localhost_listener(properties: &BTreeMap<String, String>, port: u16) -> String {
    let lower = |key: &str| {
        properties
            .get(key)
            .map(|value| value.to_ascii_lowercase())
            .unwrap_or_default()
    };
    let urls = lower("listeners");
    let protocols = lower("listener.protocol.map");
    let mut names = urls
        .split(',')
        .filter_map(|url| url.split_once("://"))
        .map(|(name, _)| name.trim());
    let name = names
        .find(|name| scheme_of(name, &protocols) == "https")
        .unwrap_or("http");
    format!("{name}://localhost:{port}")
}

/// Returns the bind host when `listeners` is unset: localhost, unless `key` advertises another
/// name. `is_direct` is false if the advertised port or scheme differs from the server's, which
/// implies a proxy that may handle authentication.
pub fn default_host(key: &str, advertised: Option<&str>, is_direct: bool) -> String {
    let is_local = |host: &str| {
        ["", "localhost", "127.0.0.1", "::1"].contains(&host) || host.ends_with(".localhost")
    };
    let host = advertised
        .unwrap_or_default()
        .trim()
        .trim_matches(['[', ']'])
        .to_ascii_lowercase();

    String::from(if is_local(&host) {
        "localhost"
    } else if is_direct
        && host
            .parse()
            .is_ok_and(|address: Ipv4Addr| address.is_loopback())
    {
        host.as_str()
    } else if is_direct {
        tracing::warn!(
            "listening on all addresses, because {key} names {host}; set listeners to choose others"
        );
        if host.contains(':') { "[::]" } else { "" }
    } else {
        tracing::warn!(
            "{key} names {host}, but only a proxy on this machine reaches localhost; for other \
             machines, set listeners"
        );
        "localhost"
    })
}

/// Returns the listener URLs for a [`default_host`] result. One is always reachable via localhost.
pub fn default_urls(host: &str, port: &str) -> Vec<String> {
    let is_other_loopback = host.starts_with("127.") && host != "127.0.0.1";
    [host]
        .into_iter()
        .chain(is_other_loopback.then_some("localhost"))
        .map(|host| format!("http://{host}:{port}"))
        .collect()
}

/// Returns the default port that [`read`] will use, or `None` if `listeners` is set.
pub fn default_port(keys: &Keys, usual: u16) -> Option<u16> {
    let given = |key: &str| {
        keys.0
            .get(key)
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    };
    if given("listeners").is_some() {
        None
    } else {
        given("port").map_or(Some(usual), |port| port.parse().ok())
    }
}

/// Parses `listeners`, using the defaults if it is unset. Returns at least one listener.
pub fn read(
    keys: &mut Keys,
    default_host: &str,
    default_port: u16,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<Endpoint>> {
    let port = keys
        .text("port")
        .unwrap_or_else(|| default_port.to_string());
    let urls = keys
        .list("listeners")
        .filter(|urls| !urls.is_empty())
        .unwrap_or_else(|| default_urls(default_host, &port));
    let protocols = keys
        .list("listener.protocol.map")
        .unwrap_or_default()
        .join(",")
        .to_ascii_lowercase();
    let shared_tls = keys.take(&tls_key);
    let mut endpoints = Vec::new();

    for url in urls {
        let parts = url.split_once("://").and_then(|(name, address)| {
            let (host, port) = split_host_port(address.trim_end_matches('/'), BracketMode::Any)?;
            Some((
                name.to_ascii_lowercase(),
                host.to_owned(),
                port.parse().ok()?,
            ))
        });

        let (name, host, port) = parts.with_context(|| {
            format!("listeners has {url:?}; expected a URL such as http://localhost:{default_port}")
        })?;
        let prefix = format!("listener.name.{name}.");
        let mut properties = shared_tls.clone();
        properties.extend(keys.take(&|key| tls_key(key.strip_prefix(&prefix)?)));

        let is_empty = |key: &&str| {
            properties
                .get(*key)
                .is_some_and(|value| value.trim().is_empty())
        };
        let client_auth_keys = ["ssl.client.authentication", "ssl.client.auth"];
        let has_value = client_auth_keys
            .iter()
            .any(|key| properties.contains_key(*key) && !is_empty(key));

        if let Some(key) = client_auth_keys
            .into_iter()
            .find(is_empty)
            .filter(|_| !has_value && scheme_of(&name, &protocols) == "https")
        {
            bail!(
                "{key} is empty, so {url} would admit clients without a certificate; it takes \
                 NONE, REQUESTED or REQUIRED"
            );
        }

        let settings = tls_settings(properties)?;
        let tls = match scheme_of(&name, &protocols) {
            "http" => None,
            "https" => Some(Arc::new(
                ServerTls::new(&settings, SecurityProtocol::Ssl)
                    .with_context(|| format!("the listener {url}"))?,
            )),
            _ => bail!(
                "listeners has {url:?}; use http or https, or name one of them for it in \
                 listener.protocol.map"
            ),
        };
        warnings.extend(tls.iter().flat_map(|tls| tls.warnings()));
        endpoints.push(Endpoint {
            name,
            host,
            port,
            tls,
            settings,
        });
    }

    if shared_tls.values().any(|value| !value.trim().is_empty())
        && endpoints.iter().all(|endpoint| endpoint.tls.is_none())
    {
        warnings.push(
            "the ssl.* properties have no effect, because no listener begins with https://"
                .to_owned(),
        );
    }

    Ok(endpoints)
}

/// Translates Confluent's two keys for client certificates to Kafka's.
fn tls_settings(mut properties: BTreeMap<String, String>) -> anyhow::Result<Settings> {
    let mut take = |key| {
        properties
            .remove(key)
            .map(|value| value.trim().to_ascii_lowercase())
            .filter(|value| !value.is_empty())
    };
    let new = take("ssl.client.authentication");
    let old = take("ssl.client.auth");
    let client_auth = match new.or(old).as_deref() {
        None | Some("none" | "false") => "none",
        Some("requested") => "requested",
        Some("required" | "true") => "required",
        Some(other) => {
            bail!("ssl.client.authentication is {other:?}; it takes NONE, REQUESTED or REQUIRED")
        }
    };
    properties.insert("ssl.client.auth".to_owned(), client_auth.to_owned());
    Ok(properties.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binds_all_addresses_only_for_a_remote_advertised_host() {
        for local in [
            None,
            Some(" "),
            Some("LocalHost"),
            Some("a.localhost"),
            Some("127.0.0.1"),
            Some("[::1]"),
        ] {
            assert_eq!(default_host("key", local, true), "localhost");
        }
        assert_eq!(
            default_urls(&default_host("key", Some("127.0.0.2"), true), "1"),
            ["http://127.0.0.2:1", "http://localhost:1"]
        );
        assert_eq!(
            [true, false].map(|is_direct| default_host("key", Some("worker-1"), is_direct)),
            ["", "localhost"]
        );
    }

    #[test]
    fn port_override_keeps_the_tls_listener() {
        let moved = |urls: &str, protocols: &str| {
            let properties = [("listeners", urls), ("listener.protocol.map", protocols)];
            localhost_listener(
                &BTreeMap::from(properties.map(|(key, value)| (key.to_owned(), value.to_owned()))),
                9,
            )
        };
        assert_eq!(moved("", ""), "http://localhost:9");
        assert_eq!(moved("http://a:1, HTTPS://a:2", ""), "https://localhost:9");
        assert_eq!(
            moved("INNER://a:1,OUTER://a:2", "INNER:http, OUTER:https"),
            "outer://localhost:9"
        );
    }
}
