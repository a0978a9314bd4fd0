//! Normalizes and compares broker addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use ottla_serdes_core::RegistryUrl;

use crate::client_properties::BOOTSTRAP_PROPERTIES;

/// A set of normalized (host, port) pairs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Addresses(BTreeSet<(String, String)>);

/// Returns the raw bootstrap address list from client properties.
pub(super) fn from_properties(properties: &BTreeMap<String, String>) -> Option<&str> {
    BOOTSTRAP_PROPERTIES
        .iter()
        .find_map(|key| properties.get(*key))
        .map(String::as_str)
}

pub(super) fn from_registry_urls(urls: &[RegistryUrl]) -> Addresses {
    Addresses::parse(
        &urls
            .iter()
            .map(|url| url.address.as_str())
            .collect::<Vec<_>>()
            .join(","),
    )
}

impl Addresses {
    /// Parses a comma-separated list. It rejects nothing, because the client validates addresses.
    pub(super) fn parse(text: &str) -> Addresses {
        let parse_one = |text: &str| {
            let address = text.split_once("://").map_or(text, |(_, address)| address);
            let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
            let host = host
                .trim_matches(['[', ']'])
                .trim_end_matches('.')
                .to_ascii_lowercase();

            let host = match host
                .parse::<IpAddr>()
                .map(|ip| ip.to_canonical().to_string())
            {
                Ok(ip) if ["127.0.0.1", "::1", "0.0.0.0"].contains(&ip.as_str()) => {
                    "localhost".to_owned()
                }
                Ok(ip) => ip,
                Err(_) => host,
            };
            (host, port.trim_start_matches('0').to_owned())
        };

        Addresses(
            text.split(',')
                .map(str::trim)
                .filter(|text| !text.is_empty())
                .map(parse_one)
                .collect(),
        )
    }

    pub(super) fn contains_all(&self, other: &Addresses) -> bool {
        self.0.is_superset(&other.0)
    }

    pub(super) fn contains_any(&self, other: &Addresses) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    /// Returns whether the two sets have a non-local host in common.
    pub(super) fn shares_remote_host(&self, other: &Addresses) -> bool {
        self.0
            .iter()
            .any(|(host, _)| host != "localhost" && other.0.iter().any(|(other, _)| other == host))
    }

    /// Returns whether the two sets resolve to a common socket address. May block on DNS.
    pub(super) fn shares_socket_address(&self, other: &Addresses) -> bool {
        let sockets = |addresses: &Addresses, others: &Addresses| -> BTreeSet<SocketAddr> {
            // Resolve only the hosts whose port occurs in the other set.
            let comparable = addresses
                .0
                .iter()
                .filter(|(_, port)| others.0.iter().any(|(_, other)| other == port));
            comparable
                .filter_map(|(host, port)| {
                    (host.as_str(), port.parse::<u16>().ok()?)
                        .to_socket_addrs()
                        .ok()
                })
                .flatten()
                .collect()
        };
        !sockets(self, other).is_disjoint(&sockets(other, self))
    }
}
