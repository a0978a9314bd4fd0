//! Resolves host names to addresses, and addresses back to names for
//! `client.dns.lookup=resolve_canonical_bootstrap_servers_only`.
//!
//! Source: `ClientUtils.parseAndValidateAddresses`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::timeout;

use super::conn::{ConnectError, io_error_text};

/// Returns the addresses of a host in the order that the system gives them.
pub(super) async fn resolve(
    host: &str,
    port: u16,
    limit: Duration,
) -> Result<Vec<SocketAddr>, ConnectError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }

    match timeout(limit, tokio::net::lookup_host((host, port))).await {
        Err(_) => Err(ConnectError::Resolve(format!(
            "no answer within {} ms",
            limit.as_millis()
        ))),
        Ok(Err(error)) => Err(ConnectError::Resolve(io_error_text(&error))),
        Ok(Ok(found)) => {
            let found: Vec<SocketAddr> = found.collect();
            if found.is_empty() {
                Err(ConnectError::Resolve(
                    "the host name has no address".to_owned(),
                ))
            } else {
                Ok(found)
            }
        }
    }
}

/// Expands each server to the canonical host names of its addresses. Unresolvable names are kept,
/// so that connecting reports the error, as are addresses without a reverse DNS entry.
pub(super) async fn canonical_servers(
    servers: Vec<(String, u16)>,
    limit: Duration,
) -> Vec<(String, u16)> {
    let mut canonical = Vec::new();
    for (host, port) in servers {
        let Ok(addresses) = resolve(&host, port, limit).await else {
            canonical.push((host, port));
            continue;
        };
        for address in addresses {
            let ip = address.ip();
            let lookup = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&ip));
            let name = match timeout(limit, lookup).await {
                Ok(Ok(Ok(name))) => name,
                _ => ip.to_string(),
            };
            if !canonical.contains(&(name.clone(), port)) {
                canonical.push((name, port));
            }
        }
    }
    canonical
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_becomes_a_name_and_an_unknown_name_stays() {
        let limit = Duration::from_secs(60);
        let servers = vec![
            ("127.0.0.1".to_owned(), 1),
            ("no-such-host.invalid".to_owned(), 2),
        ];
        let canonical = canonical_servers(servers, limit).await;
        assert_eq!(canonical.len(), 2);
        let loopback = resolve(&canonical[0].0, 1, limit)
            .await
            .expect("the canonical name has an address");
        assert!(
            loopback.iter().any(|address| address.ip().is_loopback()),
            "{canonical:?}"
        );
        assert_eq!(canonical[1], ("no-such-host.invalid".to_owned(), 2));
    }
}
