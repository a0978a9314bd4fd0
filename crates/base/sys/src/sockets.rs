//! What differs between systems in the use of sockets.

use std::fs::File;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::path::Path;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpSocket, TcpStream};

/// Sets whether the socket may take a port whose old connections are still closing. Windows always
/// allows that, and its `SO_REUSEADDR` would take the port from a running program.
pub fn allow_rebinding(socket: &TcpSocket, allow: bool) -> io::Result<()> {
    if cfg!(windows) {
        return Ok(());
    }
    socket.set_reuseaddr(allow)
}

/// Creates the socket for a connection to `peer`.
pub fn socket_for(peer: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match peer {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };

    #[cfg(windows)]
    if peer.ip().is_loopback() {
        disable_syn_retransmissions(&socket);
    }
    Ok(socket)
}

/// Windows repeats a refused SYN, so a closed port takes two seconds to fail. Loopback loses no
/// packets, so one SYN is enough there. If the call fails, the socket still works.
#[cfg(windows)]
fn disable_syn_retransmissions(socket: &TcpSocket) {
    use std::os::windows::io::AsRawSocket;
    use std::ptr::null_mut;

    use windows_sys::Win32::Networking::WinSock::{
        SIO_TCP_INITIAL_RTO, SOCKET, TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS,
        TCP_INITIAL_RTO_PARAMETERS, WSAIoctl,
    };

    /// `TCP_INITIAL_RTO_UNSPECIFIED_RTT`, which keeps the system's setting.
    const UNSPECIFIED_RTT: u16 = u16::MAX;

    let parameters = TCP_INITIAL_RTO_PARAMETERS {
        Rtt: UNSPECIFIED_RTT,
        MaxSynRetransmissions: TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS as u8,
    };
    let mut returned_bytes = 0;

    // SAFETY: the socket is open, and the pointer and the size are those of `parameters`. The call
    // has no output, and is not overlapped, so it keeps no pointer.
    unsafe {
        WSAIoctl(
            socket.as_raw_socket() as SOCKET,
            SIO_TCP_INITIAL_RTO,
            (&raw const parameters).cast(),
            size_of_val(&parameters) as u32,
            null_mut(),
            0,
            &raw mut returned_bytes,
            null_mut(),
            None,
        );
    }
}

/// Connects to a daemon's Unix domain socket.
pub fn connect_local(path: &Path) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket)
}

/// Writes without waiting. With `more`, a partial packet may be held back for the next write.
#[cfg(target_os = "linux")]
#[inline]
pub fn send(stream: &TcpStream, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

    let flags = if more {
        SendFlags::NOSIGNAL | SendFlags::MORE
    } else {
        SendFlags::NOSIGNAL
    };
    let mut control = SendAncillaryBuffer::default();
    Ok(sendmsg(stream, slices, &mut control, flags)?)
}

/// Writes without waiting.
#[cfg(not(target_os = "linux"))]
pub fn send(stream: &TcpStream, slices: &[IoSlice<'_>], _more: bool) -> io::Result<usize> {
    socket2::SockRef::from(stream).send_vectored(slices)
}

/// Writes a part of a file without copying it. Fails with `Unsupported` if the file system cannot.
#[cfg(target_os = "linux")]
#[inline]
pub fn send_file(
    stream: &TcpStream,
    file: &File,
    mut position: u64,
    len: usize,
) -> io::Result<usize> {
    use rustix::io::Errno;

    match rustix::fs::sendfile(stream, file, Some(&mut position), len) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            Err(io::ErrorKind::Unsupported.into())
        }
        result => Ok(result?),
    }
}

/// Fails with `Unsupported`, so that the caller reads the file itself.
#[cfg(not(target_os = "linux"))]
pub fn send_file(_: &TcpStream, _: &File, _position: u64, _len: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}
