//! What differs between systems in the use of sockets.

use std::fs::File;
use std::io::{self, IoSlice};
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
