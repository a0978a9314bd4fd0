//! The SOCKS5 client handshake. Sources: RFC 1928, and RFC 1929 for authentication.

use std::io::{self, ErrorKind};
use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::secret::Secret;

/// Asks the proxy to resolve `host` and connect the socket to it.
pub(super) async fn connect(
    socket: &mut TcpStream,
    login: Option<&(Secret, Secret)>,
    host: &str,
    port: u16,
) -> io::Result<()> {
    let refused = |problem: &str| Err(io::Error::new(ErrorKind::PermissionDenied, problem));
    // Version 5, the number of methods, and the methods: 0 is none, 2 is user and password.
    let methods: &[u8] = if login.is_some() {
        &[5, 2, 0, 2]
    } else {
        &[5, 1, 0]
    };
    socket.write_all(methods).await?;

    // The proxy answers with its version and the method that it chose.
    match (socket.read_u16().await?.to_be_bytes(), login) {
        ([5, 0], _) => {}
        ([5, 2], Some((user, password))) => {
            socket
                .write_all(
                    &[
                        vec![1],
                        length_prefixed(user.expose())?,
                        length_prefixed(password.expose())?,
                    ]
                    .concat(),
                )
                .await?;
            if socket.read_u16().await?.to_be_bytes()[1] != 0 {
                return refused("the proxy refuses the login: check its user and password");
            }
        }
        ([5, _], _) => {
            return refused("the proxy requires authentication: give it a user and a password");
        }
        _ => return refused("the proxy does not speak SOCKS5: check its port"),
    }

    // The request is the version, CONNECT (1), a reserved byte, and the address with its type.
    let (kind, address) = match host.parse() {
        Ok(IpAddr::V4(address)) => (1, address.octets().to_vec()),
        Ok(IpAddr::V6(address)) => (4, address.octets().to_vec()),
        Err(_) => (3, length_prefixed(host)?),
    };
    socket
        .write_all(&[vec![5, 1, 0, kind], address, port.to_be_bytes().to_vec()].concat())
        .await?;

    // The reply has the same layout, with a status (0 for success) in place of the command.
    let address_bytes = match socket.read_u32().await?.to_be_bytes() {
        [5, 0, _, 1] => 4,
        [5, 0, _, 4] => 16,
        [5, 0, _, 3] => usize::from(socket.read_u8().await?),
        [_, code, ..] => {
            return Err(io::Error::other(format!(
                "the proxy cannot reach {host}:{port} (code {code})"
            )));
        }
    };

    // Discard the bound address and its 2-byte port.
    socket
        .read_exact(&mut vec![0; address_bytes + 2])
        .await
        .map(drop)
}

fn length_prefixed(text: &str) -> io::Result<Vec<u8>> {
    let length = u8::try_from(text.len())
        .map_err(|_| io::Error::other("a name or a password has more than 255 bytes"))?;
    Ok([&[length], text.as_bytes()].concat())
}
