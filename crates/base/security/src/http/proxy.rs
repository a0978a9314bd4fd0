//! HTTP proxies from a config, Java system properties or the environment, and CONNECT tunnels.
//! Sources: Java's `DefaultProxySelector`, and the manual of curl.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::Uri;
use ipnet::IpNet;
use ottla_wire::common::java_options::JavaOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::error::{HttpError, HttpErrorKind};
use super::url::host_and_port;
use crate::environment::variable;
use crate::percent;
use crate::secret::Secret;

const MAX_HEAD_BYTES: usize = 16 << 10;
/// The `NO_PROXY` entry, from Chromium, that sends loopback traffic through the proxy too.
const PROXY_LOOPBACK_ENTRY: &str = "<-loopback>";

#[derive(Clone, Debug)]
pub struct Proxy {
    /// The config key, system property or environment variable that sets this proxy.
    source: String,
    /// The system property or environment variable that lists the hosts to reach directly.
    exclusions: Option<&'static str>,
    /// A parse error is reported only for a host that needs the proxy.
    server: Result<Server, &'static str>,
}

/// A configured SOCKS5 proxy.
#[derive(Clone, Debug)]
pub struct Socks {
    pub host: String,
    pub port: u16,
    /// The proxy user name and password.
    pub login: Option<(Secret, Secret)>,
}

impl Socks {
    pub(super) async fn tunnel(&self, host: &str, port: u16) -> Result<TcpStream, HttpError> {
        let failed = |error: std::io::Error| {
            let kind = if error.kind() == std::io::ErrorKind::PermissionDenied {
                HttpErrorKind::Proxy
            } else {
                HttpErrorKind::Unreachable
            };
            kind.with_message(format!(
                "through the proxy {}:{}: {}",
                self.host,
                self.port,
                kind.of(&error)
            ))
        };

        let mut socket = ottla_sys::connect::to_host(&self.host, self.port)
            .await
            .map_err(failed)?;
        super::socks::connect(&mut socket, self.login.as_ref(), host, port)
            .await
            .map_err(failed)?;
        Ok(socket)
    }
}

#[derive(Clone, Debug)]
struct Server {
    host: String,
    port: u16,
    /// The proxy credentials as `USER:PASSWORD`.
    login: Option<Secret>,
}

impl Proxy {
    /// Parses the proxy address `[http://]HOST[:PORT]` from config `key`. `login` is (user,
    /// password). Errors never include the address.
    pub fn named(
        key: &str,
        address: &str,
        login: Option<(&str, &str)>,
    ) -> Result<Proxy, &'static str> {
        let mut server = Server::parse(address)?;
        server.login = login
            .map(|(user, password)| Secret::new(format!("{user}:{password}")))
            .or(server.login);
        Ok(Proxy {
            source: key.to_owned(),
            exclusions: None,
            server: Ok(server),
        })
    }

    /// Finds the proxy for a destination. `scheme` is `http` or `https`; IPv6 hosts have no
    /// brackets.
    pub(super) fn find(scheme: &str, host: &str, port: u16, java: &JavaOptions) -> Option<Proxy> {
        let option = |name: &str| {
            java.get(&format!("{scheme}.{name}"))
                .filter(|option| !option.value.is_empty())
        };
        if let Some(proxy_host) = option("proxyHost") {
            let port = option("proxyPort")
                .map_or(Ok(if scheme == "https" { 443 } else { 80 }), |port| {
                    port.value.parse()
                });
            let login = option("proxyUser").map(|user| {
                format!(
                    "{}:{}",
                    user.value,
                    option("proxyPassword").map_or("", |password| &password.value)
                )
            });

            let server = port.map(|port| Server {
                host: proxy_host.value.clone(),
                port,
                login: login.map(Secret::new),
            });
            let proxy = Proxy {
                source: proxy_host.to_string(),
                exclusions: Some("-Dhttp.nonProxyHosts"),
                server: server.map_err(|_| "proxyPort is not a port"),
            };
            let exempt = java
                .get("http.nonProxyHosts")
                .map(|list| list.value.as_str());
            return (!is_non_proxy_host(exempt, host)).then_some(proxy);
        }

        // Ignore `HTTP_PROXY`: it is usually meant for other programs, and a plaintext proxy could
        // read client secrets or tamper with an issuer's keys.
        if scheme != "https" {
            return None;
        }

        let variable_in_either_case = |name: &str| {
            [name.to_owned(), name.to_uppercase()]
                .into_iter()
                .find_map(|name| Some((variable(&name)?, name)))
        };
        let (url, source) = variable_in_either_case("https_proxy")?;
        let (exempt, exclusions) = variable_in_either_case("no_proxy").unwrap_or_default();
        (!is_no_proxy_host(&exempt, host, port)).then(|| Proxy {
            source,
            exclusions: Some(if exclusions == "no_proxy" {
                "no_proxy"
            } else {
                "NO_PROXY"
            }),
            server: Server::parse(&url),
        })
    }

    /// Adds the proxy's origin to a failure to connect to `host`, and how to bypass the proxy.
    pub(super) fn explain(&self, error: &HttpError, host: &str) -> HttpError {
        let bypass = self
            .exclusions
            .map(|list| format!("; to connect directly, add {host} to {list}"))
            .unwrap_or_default();
        error.kind.with_message(format!(
            "through the proxy of {}: {error}{bypass}",
            self.source
        ))
    }

    /// Returns the value of `Proxy-Authorization`.
    pub(super) fn authorization(&self) -> Option<String> {
        Some(format!(
            "Basic {}",
            BASE64_STANDARD.encode(self.server.as_ref().ok()?.login.as_ref()?.expose())
        ))
    }

    pub(super) async fn connect(&self) -> Result<TcpStream, HttpError> {
        let server = self
            .server
            .as_ref()
            .map_err(|problem| HttpErrorKind::Proxy.with_message(*problem))?;
        ottla_sys::connect::to_host(&server.host, server.port)
            .await
            .map_err(|error| HttpErrorKind::Unreachable.of(&error))
    }

    /// Opens a CONNECT tunnel to `host`.
    pub(super) async fn tunnel(&self, host: &str, port: u16) -> Result<TcpStream, HttpError> {
        let broken = |error: std::io::Error| HttpErrorKind::Unreachable.of(&error);
        let target = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        let login = self
            .authorization()
            .map(|login| format!("Proxy-Authorization: {login}\r\n"))
            .unwrap_or_default();
        let request = format!(
            "CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: ottla\r\n{login}\r\n"
        );
        let mut socket = self.connect().await?;
        socket.write_all(request.as_bytes()).await.map_err(broken)?;

        // Read unbuffered, because bytes after the response headers belong to the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n")
            && !head.ends_with(b"\n\n")
            && head.len() < MAX_HEAD_BYTES
        {
            head.push(socket.read_u8().await.map_err(broken)?);
        }

        let head = String::from_utf8_lossy(&head);
        let status = head
            .strip_prefix("HTTP/1.")
            .filter(|_| head.len() < MAX_HEAD_BYTES)
            .and_then(|rest| rest.get(2..5)?.parse::<u16>().ok());

        let problem = match status {
            Some(200..300) => return Ok(socket),
            Some(407) if !login.is_empty() => {
                "the proxy answered 407: check its user and password".to_owned()
            }
            Some(407) => "the proxy answered 407: give it a user and a password".to_owned(),
            Some(status) => format!("the proxy answered {status} to CONNECT {target}"),
            None => "the proxy does not speak HTTP: check its port".to_owned(),
        };

        let may_pass = status.is_some_and(|status| status >= 500);
        Err(if may_pass {
            HttpErrorKind::Unreachable
        } else {
            HttpErrorKind::Proxy
        }
        .with_message(problem))
    }
}

impl Server {
    fn parse(url: &str) -> Result<Server, &'static str> {
        const EXPECTED: &str = "expected http://[USER:PASSWORD@]HOST[:PORT]; SOCKS and TLS to a \
                                proxy are not supported";
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (login, address) = rest
            .rsplit_once('@')
            .map_or((None, rest), |(login, address)| (Some(login), address));
        let address = format!("http://{address}")
            .parse::<Uri>()
            .ok()
            .filter(|_| scheme.eq_ignore_ascii_case("http"));
        let (host, port) = address.as_ref().and_then(host_and_port).ok_or(EXPECTED)?;
        let login = login.map(|login| {
            Secret::new(percent::decode(login) + if login.contains(':') { "" } else { ":" })
        });
        Ok(Server {
            host: host.to_owned(),
            port,
            login,
        })
    }
}

fn is_loopback(host: &str) -> bool {
    let is_local =
        |address: IpAddr| address.to_canonical().is_loopback() || address.is_unspecified();
    host.parse().is_ok_and(is_local) || is_in_domain(host, "localhost")
}

fn is_in_domain(host: &str, domain: &str) -> bool {
    let [host, domain] = [host, domain].map(|name| name.trim_matches('.').to_ascii_lowercase());
    !domain.is_empty()
        && host
            .strip_suffix(&domain)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Applies `http.nonProxyHosts`. As in Java, loopback is proxied only if the list is empty.
fn is_non_proxy_host(list: Option<&str>, host: &str) -> bool {
    let name = host.to_ascii_lowercase();
    let matches = |pattern: &str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => name.contains(pattern.trim_matches('*')),
        (Some(end), None) => name.ends_with(end),
        (None, Some(start)) => name.starts_with(start),
        (None, None) => name == pattern.trim_matches(['[', ']']),
    };
    list != Some("")
        && (is_loopback(host)
            || list
                .unwrap_or_default()
                .to_ascii_lowercase()
                .split('|')
                .any(matches))
}

/// Applies `NO_PROXY`, whose items are `*`, domains, addresses with or without a port, and
/// networks.
pub fn is_no_proxy_host(list: &str, host: &str, port: u16) -> bool {
    let items = || list.split([',', ' ']).filter(|item| !item.is_empty());
    let matches = |item: &str| {
        let name = item
            .strip_suffix(&format!(":{port}"))
            .filter(|_| item.parse::<IpAddr>().is_err())
            .unwrap_or(item);
        let name = name.trim_matches(['[', ']']);
        match host.parse::<IpAddr>() {
            _ if item == "*" => true,
            Ok(address) => {
                name.parse() == Ok(address)
                    || name
                        .parse()
                        .is_ok_and(|network: IpNet| network.contains(&address))
            }
            Err(_) => is_in_domain(host, name.trim_start_matches('*')),
        }
    };
    let is_exempt_loopback = is_loopback(host) && !items().any(|item| item == PROXY_LOOPBACK_ENTRY);
    is_exempt_loopback || items().any(matches)
}
