//! The host that a service advertises to its other instances, if it listens on all addresses and
//! its settings name none.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::OnceLock;

/// The advertised host of the broker that runs this process, if the service is to share it.
pub(crate) static BROKER_HOST: OnceLock<String> = OnceLock::new();

/// Returns the broker's host beside a broker. Otherwise it returns the machine's address on the way
/// to Kafka if the machine's name has no domain, because others rarely resolve the name of a pod or
/// a container. With TLS it returns the name, which the certificate is likely to have.
pub fn advertised_host(has_tls: bool, bootstrap_servers: &str) -> String {
    if let Some(host) = BROKER_HOST.get() {
        return host.trim_matches(['[', ']']).to_owned();
    }

    let name = ottla_sys::process::host_name();
    if has_tls || name.contains('.') {
        return name;
    }

    let named = resolve(&format!("{name}:0"))
        .map(|address| address.ip())
        .collect();
    let address = choose_address(bootstrap_servers.split(',').find_map(route_to), named);
    address.map_or(name, |address| address.to_string())
}

fn resolve(address: &str) -> std::vec::IntoIter<SocketAddr> {
    address.to_socket_addrs().unwrap_or_default()
}

/// Returns the local address of a connection to `[PROTOCOL://]HOST:PORT`. It sends no packet.
fn route_to(server: &str) -> Option<IpAddr> {
    resolve(server.rsplit('/').next()?.trim()).find_map(|peer| {
        let socket = UdpSocket::bind(if peer.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        })
        .ok()?;
        socket.connect(peer).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

/// Returns the address to advertise instead of the machine's name, if any. `routed` is unknown
/// while the brokers' names do not resolve. A name that stands for another network's address stays.
fn choose_address(routed: Option<IpAddr>, mut named: Vec<IpAddr>) -> Option<IpAddr> {
    named.retain(|address| !address.is_loopback());
    routed
        .filter(|address| !address.is_loopback())
        .or(named.first().copied())
        .filter(|address| named.is_empty() || named.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_replaces_the_name_only_if_it_reaches_as_far() {
        for (routed, named, expected) in [
            ("10.0.0.2", "10.0.0.2", "10.0.0.2"),
            ("10.0.0.2", "127.0.1.1", "10.0.0.2"),
            ("10.0.0.2", "", "10.0.0.2"),
            ("", "10.0.0.2", "10.0.0.2"),
            ("10.0.0.2", "192.168.0.2", ""),
            ("127.0.0.1", "10.0.0.2", "10.0.0.2"),
            ("127.0.0.1", "", ""),
            ("", "127.0.1.1", ""),
        ] {
            let address = |text: &str| text.parse::<IpAddr>().ok();
            assert_eq!(
                choose_address(address(routed), Vec::from_iter(address(named))),
                address(expected),
                "{routed}, {named}"
            );
        }
    }

    #[test]
    fn a_server_may_have_a_protocol() {
        assert_eq!(
            route_to(" PLAINTEXT://127.0.0.1:9092"),
            Some([127, 0, 0, 1].into())
        );
        assert_eq!(route_to(""), None);
    }
}
