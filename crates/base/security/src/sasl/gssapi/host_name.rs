//! Finds the name of a broker that the client knows by its address. Source:
//! `InetAddress.getHostName`.

use std::net::IpAddr;
use std::time::Duration;

/// How long a login waits for name servers.
const PATIENCE: Duration = Duration::from_secs(3);

/// Returns the name of `host` if that is an address, and if the name leads back to it.
pub(super) async fn of_address(host: &str) -> Option<String> {
    let address: IpAddr = host.parse().ok()?;
    let look_up = move || {
        let name = dns_lookup::lookup_addr(&address).ok()?;
        let leads_back = dns_lookup::lookup_host(&name).ok()?.any(|found| found == address);
        leads_back.then_some(name)
    };
    tokio::time::timeout(PATIENCE, tokio::task::spawn_blocking(look_up)).await.ok()?.ok()?
}
