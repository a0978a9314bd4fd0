//! One entry of `bootstrap.servers`.
//!
//! Source: `Utils.getHost`, `Utils.getPort`.

use std::fmt;
use std::net::Ipv6Addr;

use ottla_wire::common::address::{BracketMode, has_host_characters, split_host_port};

use super::ConfigError;

/// A port, and a host name, an IPv4 address or an IPv6 address without brackets.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BootstrapServer {
    pub host: String,
    pub port: u16,
}

impl BootstrapServer {
    pub fn new(host: impl Into<String>, port: u16) -> BootstrapServer {
        BootstrapServer {
            host: host.into(),
            port,
        }
    }

    /// Parses `host:port` or `[v6]:port`, either of them also after `PROTOCOL://`.
    pub(super) fn parse(key: &str, text: &str) -> Result<BootstrapServer, ConfigError> {
        let invalid = || ConfigError::Rule {
            key: key.to_owned(),
            message: format!("Invalid url in {key}: {text}"),
        };
        let address = text.split_once("://").map_or(text, |(_, address)| address);
        let (host, port) = split_host_port(address, BracketMode::Paired).ok_or_else(invalid)?;

        // Detect an unbracketed IPv6 address whose last group was mistaken for the port.
        if host.contains(':')
            && host.parse::<Ipv6Addr>().is_err()
            && text.parse::<Ipv6Addr>().is_ok()
        {
            let message = format!(
                "Invalid url in {key}: {text} (an IPv6 address goes in brackets: [{text}]:9092)"
            );
            return Err(ConfigError::Rule {
                key: key.to_owned(),
                message,
            });
        }

        if host.is_empty()
            || !has_host_characters(host)
            || port.is_empty()
            || !port.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err(invalid());
        }

        let port = port.parse().map_err(|_| ConfigError::Rule {
            key: key.to_owned(),
            message: format!("Invalid port in {key}: {text}"),
        })?;
        Ok(BootstrapServer::new(host, port))
    }
}

impl fmt::Display for BootstrapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&host_and_port(&self.host, self.port))
    }
}

/// Returns `HOST:PORT`, with an IPv6 address in brackets.
pub fn host_and_port(host: &str, port: impl fmt::Display) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Adds Kafka's default port to each listed host that lacks a port.
pub fn with_default_port(servers: &str) -> String {
    const DEFAULT_PORT: u16 = 9092;
    let complete = |server: &str| {
        let host = server
            .split_once("://")
            .map_or(server, |(_, host)| host)
            .trim();
        // A number alone is a port without its host, which the client rejects.
        let lacks_port = host.ends_with(']')
            || !(host.contains(':') || host.bytes().all(|byte| byte.is_ascii_digit()));
        if lacks_port {
            format!("{}:{DEFAULT_PORT}", server.trim())
        } else {
            server.to_owned()
        }
    };
    servers
        .split(',')
        .map(complete)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_host_names_ipv4_and_ipv6() {
        for (text, host) in [
            ("h:1", "h"),
            ("[::1]:1", "::1"),
            ("::1:1", "::1"),
            ("PLAINTEXT://h-x_y.z:1", "h-x_y.z"),
            ("10.0.0.1:1", "10.0.0.1"),
        ] {
            assert_eq!(
                BootstrapServer::parse("k", text),
                Ok(BootstrapServer::new(host, 1)),
                "{text}"
            );
        }
        assert_eq!(BootstrapServer::new("::1", 9).to_string(), "[::1]:9");
    }

    #[test]
    fn malformed_address_error_names_the_key() {
        for text in ["h", "h:", ":1", "[::1:1", "h:x", "a b:1"] {
            let error = BootstrapServer::parse("bootstrap.servers", text).expect_err(text);
            assert_eq!(
                error.to_string(),
                format!("Invalid url in bootstrap.servers: {text}")
            );
        }

        for text in ["::1", "fe80::1", "2001:db8:0:0:0:0:0:5"] {
            let error = BootstrapServer::parse("bootstrap.servers", text)
                .expect_err(text)
                .to_string();
            assert!(
                error.ends_with(&format!("in brackets: [{text}]:9092)")),
                "{error}"
            );
        }

        let error = BootstrapServer::parse("bootstrap.servers", "h:70000").expect_err("too large");
        assert_eq!(
            error.to_string(),
            "Invalid port in bootstrap.servers: h:70000"
        );
    }

    #[test]
    fn an_ipv6_address_is_written_in_brackets() {
        assert_eq!(
            (host_and_port("::1", 1), host_and_port("a.b", 1)),
            ("[::1]:1".to_owned(), "a.b:1".to_owned())
        );
    }
}
