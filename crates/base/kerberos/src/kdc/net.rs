//! A single request-response exchange over UDP or TCP. The caller applies the timeout.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// Well above Active Directory's maximum ticket size of 64 KiB.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Resends `request` after each `resend_interval` without a response.
pub(super) async fn request_udp(
    address: SocketAddr,
    request: &[u8],
    resend_interval: Duration,
) -> io::Result<Vec<u8>> {
    let any = if address.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(address).await?;
    let mut answer = vec![0; 1 << 16];
    loop {
        socket.send(request).await?;
        if let Ok(len) = tokio::time::timeout(resend_interval, socket.recv(&mut answer)).await {
            answer.truncate(len?);
            return Ok(answer);
        }
    }
}

/// Messages have a length prefix of `length_bytes` bytes: 4 in Kerberos and 2 in DNS.
pub(super) async fn request_tcp(
    address: SocketAddr,
    request: &[u8],
    length_bytes: usize,
) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    stream
        .write_all(
            &[
                &(request.len() as u32).to_be_bytes()[4 - length_bytes..],
                request,
            ]
            .concat(),
        )
        .await?;
    let mut length = [0; 4];
    stream.read_exact(&mut length[4 - length_bytes..]).await?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_RESPONSE_BYTES {
        return Err(io::Error::other("the response is not Kerberos"));
    }
    let mut answer = vec![0; length];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
