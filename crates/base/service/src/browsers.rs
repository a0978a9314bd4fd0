//! Protects a port from cross-site requests and DNS rebinding.
//!
//! Any web page can send requests to localhost, where a connector can read and write files.
//! Browsers send `Origin` with modifying requests. A page that points its own host name at
//! localhost can read without that header, but `Host` then reveals the name.
//!
//! Differs: the Java services accept both kinds of request.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};

/// Domains that cannot be registered publicly. Kubernetes uses `svc`.
const PRIVATE_DOMAINS: [&str; 4] = ["internal", "local", "localdomain", "svc"];

/// The host names under which a server accepts requests.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts {
    /// The allowed names besides localhost and IP addresses.
    pub own: Vec<String>,
    /// The config key that adds a name, for error messages.
    pub key: &'static str,
    /// Whether to also allow container names and this host's name, which are never public.
    pub include_private: bool,
    /// Set if the server also serves web pages.
    pub pages: Option<Pages>,
}

#[derive(Clone, Debug)]
pub struct Pages {
    /// The origins under which a proxy serves the pages.
    pub origins: Vec<String>,
    /// Whether the pages require TLS and a password, which rules out DNS rebinding.
    pub are_guarded: bool,
}

#[derive(Debug)]
pub(crate) struct CrossSiteGuard {
    /// The origins whose pages may use the API. `*` stands for all.
    origins: Vec<String>,
    names: AllowedHosts,
    checks_host: bool,
}

impl CrossSiteGuard {
    /// `is_local` means that the server is unauthenticated and reachable only from this machine.
    /// Otherwise any host name is accepted.
    pub(crate) fn new(
        mut names: AllowedHosts,
        mut origins: Vec<String>,
        is_local: bool,
    ) -> CrossSiteGuard {
        let checks_host = names
            .pages
            .as_ref()
            .map_or(is_local, |pages| !pages.are_guarded);
        origins.extend(names.pages.iter().flat_map(|pages| pages.origins.clone()));

        if checks_host && names.include_private {
            names.own.push(ottla_sys::process::host_name());
            names.own.extend(loopback_names(
                &std::fs::read_to_string("/etc/hosts").unwrap_or_default(),
            ));
        }

        CrossSiteGuard {
            origins,
            names,
            checks_host,
        }
    }

    /// Rejects a cross-site request, with the reason and the setting that would allow it.
    pub(crate) fn check(&self, headers: &HeaderMap, is_encrypted: bool) -> Result<(), String> {
        let text = |name| {
            headers
                .get(name)
                .map(|value| String::from_utf8_lossy(value.as_bytes()))
        };
        let host_header = text(HOST);
        let has_pages = self.names.pages.is_some();

        if let Some(origin) = text(ORIGIN) {
            let site = origin.strip_prefix(if is_encrypted { "https://" } else { "http://" });
            let is_same_origin = has_pages && site.is_some() && site == host_header.as_deref();
            if !is_same_origin
                && !self
                    .origins
                    .iter()
                    .any(|allowed| allowed == "*" || *allowed == origin)
            {
                let key = if has_pages {
                    self.names.key
                } else {
                    "access.control.allow.origin"
                };
                return Err(format!(
                    "Pages of {origin} may not use this server; to allow it, add that to {key}"
                ));
            }
        }

        let Some(host_header) = host_header.filter(|_| self.checks_host) else {
            return Ok(());
        };
        let host = host_header
            .rsplit_once(':')
            .filter(|(_, port)| !port.contains(']'))
            .map_or(&*host_header, |(host, _)| host);
        let host = host
            .trim_matches(['[', ']'])
            .trim_end_matches('.')
            .to_ascii_lowercase();
        let domain = host.rsplit('.').next().unwrap_or_default();
        // A name without dots is its own `domain`.
        let is_private =
            self.names.include_private && (domain == host || PRIVATE_DOMAINS.contains(&domain));

        if host.parse::<IpAddr>().is_ok()
            || domain == "localhost"
            || is_private
            || self
                .names
                .own
                .iter()
                .any(|own| own.eq_ignore_ascii_case(&host))
        {
            return Ok(());
        }

        Err(format!(
            "This server does not answer under the name {host}; if a proxy has that name, set {}",
            self.names.key
        ))
    }
}

/// Returns a hosts file's names for loopback addresses, which no remote site can use.
fn loopback_names(hosts: &str) -> Vec<String> {
    let lines = hosts.lines().map(|line| {
        line.split('#')
            .next()
            .unwrap_or_default()
            .split_whitespace()
    });
    let local = lines.filter_map(|mut words| {
        words
            .next()?
            .parse::<IpAddr>()
            .ok()?
            .is_loopback()
            .then_some(words)
    });
    local.flatten().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_host_allowed(names: &AllowedHosts, host: &str) -> bool {
        let browsers = CrossSiteGuard::new(names.clone(), Vec::new(), true);
        browsers
            .check(
                &HeaderMap::from_iter([(HOST, host.parse().unwrap())]),
                false,
            )
            .is_ok()
    }

    #[test]
    fn only_the_names_of_this_machine_reach_a_local_server() {
        let names = AllowedHosts {
            own: vec!["Proxy".to_owned()],
            ..AllowedHosts::default()
        };

        let own = [
            "localhost:8083",
            "LOCALHOST.",
            "a.localhost",
            "127.0.0.1:1",
            "[::1]:1",
            "[::1]",
            "proxy:80",
        ];
        assert_eq!(own.map(|host| is_host_allowed(&names, host)), [true; 7]);

        let others = [
            "example.com:8083",
            "localhost.example.com",
            "127.0.0.1.example.com",
            "notlocalhost",
        ];
        assert_eq!(others.map(|host| is_host_allowed(&names, host)), [false; 4]);
    }

    #[test]
    fn the_names_of_containers_are_private() {
        let names = AllowedHosts {
            include_private: true,
            ..AllowedHosts::default()
        };
        let private = [
            "schema-registry:8081",
            "host.docker.internal:8081",
            "registry.kafka.svc.cluster.local",
        ];
        assert_eq!(private.map(|host| is_host_allowed(&names, host)), [true; 3]);
        assert_eq!(
            ["other.test:8081", "internal.example.com"].map(|host| is_host_allowed(&names, host)),
            [false; 2]
        );
        assert_eq!(
            loopback_names("127.0.1.1 a.example b # c\n10.0.0.1 d\n# 127.0.0.1 e"),
            ["a.example", "b"]
        );
    }
}
