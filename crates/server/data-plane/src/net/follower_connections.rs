//! Closes follower connections from outside their tasks when a disk stalls.
//!
//! A follower fetches partitions from all disks in one request. If one disk hangs, the follower
//! would replicate nothing for `replica.socket.timeout.ms` and drop out of the ISR on healthy disks
//! too. After reconnecting it gets errors only for the stalled disk, or the cached records that a
//! hand-over would lose.

use std::net::Shutdown;
use std::sync::{Arc, Weak};

use ottla_log::storage::fs::is_reserved;
use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

/// The connections over which followers fetch from this broker.
#[derive(Default)]
pub struct FollowerConnections(Mutex<Vec<Weak<Socket>>>);

/// A duplicate of a connection's file descriptor, which lets another thread shut the socket down.
#[derive(Debug, Default)]
pub(super) enum SocketHandle {
    #[default]
    None,
    /// Duplicated before TLS wraps the socket, and kept until a request identifies the client.
    Spare(Socket),
    /// The client is a follower. Its socket stays registered until this value is dropped.
    Listed { _socket: Option<Arc<Socket>> },
}

impl SocketHandle {
    pub(super) fn duplicate_socket(socket: &TcpStream) -> SocketHandle {
        SockRef::from(socket)
            .try_clone()
            .ok()
            .filter(|copy| !is_reserved(copy))
            .map_or(SocketHandle::None, SocketHandle::Spare)
    }
}

impl FollowerConnections {
    pub(super) fn list(&self, handle: SocketHandle) -> SocketHandle {
        let SocketHandle::Spare(socket) = handle else {
            return SocketHandle::Listed { _socket: None };
        };
        let socket = Arc::new(socket);
        let mut sockets = self.0.lock();
        sockets.retain(|known| known.strong_count() > 0);
        sockets.push(Arc::downgrade(&socket));
        SocketHandle::Listed {
            _socket: Some(socket),
        }
    }

    pub fn close_all(&self) {
        let sockets = std::mem::take(&mut *self.0.lock());
        for socket in sockets.iter().filter_map(Weak::upgrade) {
            // Ignore the error: shutdown fails only if the connection is already closed.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}
