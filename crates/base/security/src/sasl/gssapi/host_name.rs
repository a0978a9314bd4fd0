//! Reverse DNS lookup of a broker's IP address. Source: `InetAddress.getHostName`.

use std::net::IpAddr;
use std::time::Duration;

const DNS_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the forward-confirmed reverse DNS name of `host`, if that is an IP address.
pub(super) async fn reverse_lookup(host: &str) -> Option<String> {
    let address: IpAddr = host.parse().ok()?;
    let look_up = move || {
        let name = dns_lookup::lookup_addr(&address).ok()?;
        let leads_back = dns_lookup::lookup_host(&name)
            .ok()?
            .any(|found| found == address);
        leads_back.then_some(name)
    };
    tokio::time::timeout(DNS_TIMEOUT, tokio::task::spawn_blocking(look_up))
        .await
        .ok()?
        .ok()?
}
