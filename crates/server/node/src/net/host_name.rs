//! Determines the host name to advertise for wildcard listeners if `advertised.listeners` is unset.
//!
//! Source: `InetAddress.getLocalHost().getCanonicalHostName()`, which Kafka calls in
//! `ListenerInfo.withWildcardHostnamesResolved`.

use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

pub(crate) use ottla_sys::process::host_name as local_host_name;
use tokio::sync::oneshot;
use tracing::warn;

const DNS_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the machine's full name, such as `kafka1.example.com`. If the lookup fails, returns a
/// fallback, with a warning if that is to be the address of a `listener`.
pub(crate) async fn fully_qualified_name(listener: Option<&str>) -> String {
    let host_name = local_host_name();
    let (sender, receiver) = oneshot::channel();
    let name = host_name.clone();

    // A dedicated thread, as the lookup cannot be cancelled and would block runtime shutdown.
    std::thread::spawn(move || sender.send(canonical_name(&name, addresses_of, reverse_lookup)));

    let (fallback, problem) = match tokio::time::timeout(DNS_TIMEOUT, receiver).await {
        Ok(Ok(Some(canonical))) => return canonical,
        Ok(_) => ("localhost", "does not resolve"),
        Err(_) => (host_name.as_str(), "took too long to look up"),
    };

    if let Some(listener) = listener {
        warn!(
            "this machine's name, {host_name}, {problem}, so listener {listener} is advertised as \
             {fallback}; give it a host in advertised.listeners"
        );
    }
    fallback.to_owned()
}

/// Returns the reverse DNS name of the host's address, if it resolves back to that address. Falls
/// back to `host_name`, or `None` if `host_name` does not resolve.
///
/// Differs: Kafka advertises the bare address if it has no name, and `localhost` if the name
/// belongs to the loopback address. The host's own name is right more often.
fn canonical_name(
    host_name: &str,
    addresses_of: fn(&str) -> Vec<IpAddr>,
    name_of: fn(IpAddr) -> Option<String>,
) -> Option<String> {
    if host_name == "localhost" {
        return Some(host_name.to_owned());
    }
    let addresses = addresses_of(host_name);
    // Prefer IPv4, as Java does.
    let address = *addresses
        .iter()
        .find(|address| address.is_ipv4())
        .or(addresses.first())?;
    let resolves_back = |name: &String| addresses_of(name).contains(&address);
    let is_local = |name: &String| name == "localhost" || name.starts_with("localhost.");
    Some(
        name_of(address)
            .filter(|name| !is_local(name) && resolves_back(name))
            .unwrap_or_else(|| host_name.to_owned()),
    )
}

fn addresses_of(name: &str) -> Vec<IpAddr> {
    (name, 0)
        .to_socket_addrs()
        .map(|addresses| addresses.map(|address| address.ip()).collect())
        .unwrap_or_default()
}

fn reverse_lookup(address: IpAddr) -> Option<String> {
    dns_lookup::lookup_addr(&address).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    fn names(name: &str) -> Vec<IpAddr> {
        match name {
            "kafka1" | "kafka1.example.com" | "localhost" => {
                vec![IpAddr::V6(std::net::Ipv6Addr::LOCALHOST), ADDRESS]
            }
            _ => Vec::new(),
        }
    }

    #[test]
    fn the_fqdn_is_advertised_if_it_resolves_to_the_same_address() {
        assert_eq!(
            canonical_name("kafka1", names, |_| Some("kafka1.example.com".to_owned())).as_deref(),
            Some("kafka1.example.com")
        );
        assert_eq!(
            canonical_name("kafka1", names, |_| Some("old.example.com".to_owned())).as_deref(),
            Some("kafka1")
        );
    }

    #[test]
    fn the_host_name_is_advertised_without_an_fqdn() {
        assert_eq!(
            canonical_name("kafka1", names, |_| None).as_deref(),
            Some("kafka1")
        );
        assert_eq!(
            canonical_name("kafka1", names, |_| Some("localhost".to_owned())).as_deref(),
            Some("kafka1")
        );
    }

    #[test]
    fn an_unresolvable_name_is_not_advertised() {
        assert_eq!(canonical_name("elsewhere", names, |_| None), None);
    }

    #[test]
    fn localhost_is_not_looked_up() {
        assert_eq!(
            canonical_name(
                "localhost",
                |_| panic!("looked up"),
                |_| panic!("looked up")
            )
            .as_deref(),
            Some("localhost")
        );
    }
}
