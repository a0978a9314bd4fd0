//! Binds the ports of brokers and HTTP servers, with one socket for each address of a host name.
//!
//! Invariant: binding fails if the port is in use on any of the host's addresses. Otherwise clients
//! of `localhost`, for example, could reach different programs on `127.0.0.1` and `::1`.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use ottla_sys::sockets::allow_rebinding;
use tokio::net::{TcpListener, TcpSocket};

/// How many ports are tried to find one that is free at every address.
const FREE_PORT_ATTEMPTS: u32 = 20;
/// Limits the kernel memory of a client that does not read. Bytes in flight do not count, so this
/// does not limit the throughput over a long distance, as a small send buffer would. Below a
/// consumer's default fetch of one partition, the extra wake-ups cost noticeable CPU time.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 1 << 20;

/// Listening socket options. Accepted connections inherit the buffer sizes.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    pub backlog: u32,
    /// `None` lets the operating system choose the size and adapt it to the connection.
    pub send_buffer_bytes: Option<u32>,
    pub receive_buffer_bytes: Option<u32>,
}

impl Default for SocketOptions {
    fn default() -> SocketOptions {
        SocketOptions {
            backlog: 1024,
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
        }
    }
}

/// Returns whether `host` is a wildcard address. As in Java, each form binds IPv4 and IPv6.
pub fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::")
}

/// A bound socket that reserves its port, but does not listen yet.
#[derive(Debug)]
pub struct ReservedSocket {
    socket: TcpSocket,
    backlog: u32,
}

impl ReservedSocket {
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub fn listen(self) -> io::Result<TcpListener> {
        // As in Java, allow a restart while the old process's connections are still closing.
        allow_rebinding(&self.socket, true)?;
        self.socket.listen(self.backlog)
    }
}

/// Binds every address of `host`. Port 0 picks a port that is free on all of them. Unavailable
/// addresses are skipped if others remain, as `localhost` may resolve to IPv6 with IPv6 disabled.
pub async fn open(
    host: &str,
    port: u16,
    options: SocketOptions,
) -> io::Result<Vec<ReservedSocket>> {
    let addresses = addresses(host, port).await?;
    let mut attempts = if port == 0 { FREE_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match open_all(&addresses, options) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && attempts > 0 => {}
            result => return result,
        }
    }
}

/// Free ports on which child processes will listen.
///
/// On Linux, the ports stay bound with `SO_REUSEADDR` until this is dropped. A child can still
/// listen on them, but the kernel does not pick them as ephemeral ports. Other systems do not allow
/// the child's bind, so there the ports are released at once.
pub struct ChildPorts {
    pub ports: Vec<u16>,
    _sockets: Vec<ReservedSocket>,
}

impl ChildPorts {
    /// Picks `count` distinct ports that are free on every address of `host`, which may be in
    /// brackets.
    pub async fn reserve(host: &str, count: u16) -> io::Result<ChildPorts> {
        let mut ports = Vec::new();
        let mut sockets = Vec::new();

        for _ in 0..count {
            let opened = open(host.trim_matches(['[', ']']), 0, SocketOptions::default()).await?;
            ports.push(opened[0].local_addr()?.port());
            sockets.extend(opened);
        }

        if cfg!(target_os = "linux") {
            sockets
                .iter()
                .try_for_each(|reserved| allow_rebinding(&reserved.socket, true))?;
        } else {
            sockets.clear();
        }

        Ok(ChildPorts {
            ports,
            _sockets: sockets,
        })
    }
}

/// Returns whether [`open`] would find the port in use. It blocks while it resolves `host`.
pub fn is_in_use(host: &str, port: u16) -> bool {
    let addresses = if is_wildcard(host) {
        wildcard_addresses(port)
    } else {
        (host, port).to_socket_addrs().unwrap_or_default().collect()
    };

    addresses.into_iter().any(|address| {
        reserve(address, SocketOptions::default())
            .is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    })
}

fn wildcard_addresses(port: u16) -> Vec<SocketAddr> {
    vec![
        SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)),
        SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)),
    ]
}

async fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if is_wildcard(host) {
        return Ok(wildcard_addresses(port));
    }

    let unresolved = |error: io::Error| {
        let text = error.to_string();
        let reason = text
            .strip_prefix("failed to lookup address information: ")
            .unwrap_or(&text);
        io::Error::new(error.kind(), format!("cannot resolve '{host}': {reason}"))
    };

    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in tokio::net::lookup_host((host, port))
        .await
        .map_err(unresolved)?
    {
        // A hosts file may list an address twice, which would fail the second bind.
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }

    Ok(addresses)
}

fn open_all(addresses: &[SocketAddr], options: SocketOptions) -> io::Result<Vec<ReservedSocket>> {
    let mut listeners: Vec<ReservedSocket> = Vec::new();
    let mut failure = None;
    for &(mut address) in addresses {
        if let Some(first) = listeners.first() {
            address.set_port(first.local_addr()?.port());
        }

        match reserve(address, options) {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                return Err(explain_bind_error(&error, address, addresses.len() == 1));
            }
            Err(error) => {
                failure.get_or_insert_with(|| {
                    explain_bind_error(&error, address, addresses.len() == 1)
                });
            }
        }
    }

    match failure {
        Some(failure) if listeners.is_empty() => Err(failure),
        None if listeners.is_empty() => Err(io::Error::new(
            ErrorKind::AddrNotAvailable,
            "the host has no address",
        )),
        _ => Ok(listeners),
    }
}

fn explain_bind_error(error: &io::Error, address: SocketAddr, is_only: bool) -> io::Error {
    let text = match error.kind() {
        ErrorKind::AddrInUse if is_only => "the address is in use (by another broker?)".to_owned(),
        ErrorKind::AddrInUse => format!("{address} is in use (by another broker?)"),
        ErrorKind::AddrNotAvailable => format!("this machine has no address {}", address.ip()),
        ErrorKind::PermissionDenied if address.port() < 1024 => {
            "ports below 1024 need root or CAP_NET_BIND_SERVICE".to_owned()
        }
        _ => error.to_string(),
    };
    io::Error::new(error.kind(), text)
}

/// Binds without `SO_REUSEADDR`, which would let other sockets share the port until one listens.
fn reserve(address: SocketAddr, options: SocketOptions) -> io::Result<ReservedSocket> {
    // Windows lets a specific address take the clients of another program's wildcard listener.
    if cfg!(windows) && address.is_ipv4() {
        let wildcard = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        drop(bind(wildcard, options, false)?);
    }

    let socket = match bind(address, options, false) {
        // On macOS the retry below would succeed despite an existing wildcard listener, such as a
        // container's published port, and steal its local clients.
        Err(error)
            if error.kind() == ErrorKind::AddrInUse
                && cfg!(not(target_os = "linux"))
                && accepts_connections(address) =>
        {
            return Err(error);
        }
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            // `listen` shows whether only old, closing connections hold the port. A client that
            // connects meanwhile is reset, so Linux relies on the bind, which shows the same there.
            if cfg!(not(target_os = "linux")) {
                socket2::SockRef::from(&bind(address, options, true)?).listen(1)?;
            }
            let socket = bind(address, options, true)?;
            allow_rebinding(&socket, false)?;
            socket
        }
        bound => bound?,
    };

    Ok(ReservedSocket {
        socket,
        backlog: options.backlog,
    })
}

/// Returns whether another process is listening on a local address.
fn accepts_connections(mut address: SocketAddr) -> bool {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
}

fn bind(
    address: SocketAddr,
    options: SocketOptions,
    reuses_address: bool,
) -> io::Result<TcpSocket> {
    let socket = match address.ip() {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => {
            let socket = TcpSocket::new_v6()?;
            // Use a separate IPv4 socket, so that client addresses are not reported as IPv4-mapped
            // IPv6.
            socket2::SockRef::from(&socket).set_only_v6(true)?;
            socket
        }
    };
    allow_rebinding(&socket, reuses_address)?;

    if let Some(size) = options.send_buffer_bytes {
        socket.set_send_buffer_size(size)?;
    } else {
        // Some sandboxes lack this option, and the listener works without it.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
    }

    if let Some(size) = options.receive_buffer_bytes {
        socket.set_recv_buffer_size(size)?;
    }

    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: SocketOptions = SocketOptions {
        backlog: 50,
        send_buffer_bytes: None,
        receive_buffer_bytes: None,
    };

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn accepted_connections_limit_their_unsent_bytes() {
        let reserved = open("127.0.0.1", 0, OPTIONS).await.expect("a port");
        let listener = reserved.into_iter().next().expect("a socket").listen();
        let listener = listener.expect("it listens");
        let _client = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        let (accepted, _) = listener.accept().await.expect("accepted");
        let limit = socket2::SockRef::from(&accepted).tcp_notsent_lowat();
        assert_eq!(limit.expect("the option"), MAX_UNSENT_BYTES);
    }

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[tokio::test]
    async fn a_name_is_refused_when_one_of_its_addresses_is_taken() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = taken.local_addr().expect("its address").port();
        let both = [
            SocketAddr::from(([127, 0, 0, 2], port)),
            SocketAddr::from(([127, 0, 0, 1], port)),
        ];
        let error = open_all(&both, OPTIONS).expect_err("taken");
        assert_eq!(
            error.to_string(),
            format!("127.0.0.1:{port} is in use (by another broker?)")
        );
    }

    #[tokio::test]
    async fn a_non_local_address_is_skipped() {
        // No machine has an address of 192.0.2.0/24, which is reserved for documentation.
        let listeners = open_all(&[address("192.0.2.1:0"), address("127.0.0.1:0")], OPTIONS)
            .expect("one address is left");
        assert_eq!(listeners.len(), 1);
        let error = open_all(&[address("192.0.2.1:0")], OPTIONS).expect_err("no address is left");
        assert_eq!(error.to_string(), "this machine has no address 192.0.2.1");
    }

    #[tokio::test]
    async fn a_wildcard_listener_uses_one_port_on_all_addresses() {
        for host in ["", "0.0.0.0", "::"] {
            let listeners = open(host, 0, OPTIONS).await.expect("a free port");
            let ports: Vec<u16> = listeners
                .iter()
                .map(|listener| listener.local_addr().expect("bound").port())
                .collect();
            assert!(ports.iter().all(|port| *port == ports[0]), "{ports:?}");
            let error = open("0.0.0.0", ports[0], OPTIONS).await.expect_err("taken");
            assert!(error.to_string().contains("is in use"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_listener_on_all_addresses_and_one_on_localhost_exclude_each_other() {
        for (first, second) in [("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0")] {
            let taken = std::net::TcpListener::bind((first, 0)).expect("a port");
            let wanted = address(&format!(
                "{second}:{}",
                taken.local_addr().expect("its address").port()
            ));
            assert!(accepts_connections(wanted));
            assert!(is_in_use(second, wanted.port()));
            assert_eq!(
                reserve(wanted, OPTIONS).expect_err("taken").kind(),
                ErrorKind::AddrInUse
            );
        }
        let silent = reserve(address("127.0.0.1:0"), OPTIONS).expect("a port");
        assert!(!accepts_connections(
            silent.local_addr().expect("its address")
        ));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_childs_port_stays_bound_and_only_one_node_can_listen_on_it() {
        let reserved = ChildPorts::reserve("localhost", 2)
            .await
            .expect("free ports");
        assert_eq!(reserved.ports.len(), 2);

        for &port in &reserved.ports {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            assert_eq!(
                bind(address, OPTIONS, false).expect_err("reserved").kind(),
                ErrorKind::AddrInUse
            );

            let _node = bind(address, OPTIONS, true)
                .and_then(|socket| socket.listen(1))
                .expect("listens");
            assert_eq!(
                open("localhost", port, OPTIONS)
                    .await
                    .expect_err("taken")
                    .kind(),
                ErrorKind::AddrInUse
            );
        }
    }

    #[tokio::test]
    async fn a_childs_host_may_be_in_brackets() {
        // The wildcard address works on machines without IPv6 too.
        assert_eq!(
            ChildPorts::reserve("[::]", 1)
                .await
                .expect("a free port")
                .ports
                .len(),
            1
        );
    }
}
