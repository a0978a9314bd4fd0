//! One listener of a node, `NAME://host:port`.
//!
//! Sources: `SocketServerConfigs.listenerListToEndPoints`, `SecurityProtocol`.

use ottla_wire::common::address::{BracketMode, has_host_characters, split_host_port};

pub use ottla_security::security_protocol::SecurityProtocol;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, in upper case.
    pub listener: String,
    pub security_protocol: SecurityProtocol,
    /// The host to bind, or `None` for all interfaces.
    pub host: Option<String>,
    /// With 0, the operating system chooses the port.
    pub port: u16,
}

/// Splits `name://host:port` into its parts, removing the brackets from an IPv6 host.
pub fn split(text: &str) -> Option<(&str, &str, &str)> {
    let (name, address) = text.rsplit_once("://")?;
    let (host, port) = split_host_port(address, BracketMode::Optional)?;
    let digits = port.strip_prefix('-').unwrap_or(port);
    let is_port = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    (has_host_characters(host) && is_port).then_some((name, host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_split_into_name_host_and_port() {
        assert_eq!(
            split("PLAINTEXT://localhost:9092"),
            Some(("PLAINTEXT", "localhost", "9092"))
        );
        assert_eq!(split("EXT://[::1]:9092"), Some(("EXT", "::1", "9092")));
        assert_eq!(split("PLAINTEXT://:9092"), Some(("PLAINTEXT", "", "9092")));
        assert_eq!(split("localhost:9092"), None);
        assert_eq!(split("PLAINTEXT://localhost"), None);
        assert_eq!(split("PLAINTEXT://local host:1"), None);
    }
}
