//! A socket that can be temporarily deregistered from the runtime's poller.
//!
//! The server sends one packet per change. Each packet wakes a runtime thread even if no task is
//! waiting, which would cost about 10% of the capture's CPU time.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A shared socket handle, so that the session can reach the socket underneath TLS.
#[derive(Clone)]
pub(super) struct Socket(Arc<Mutex<Option<State>>>);

enum State {
    Watched(TcpStream),
    Unwatched(std::net::TcpStream),
}

impl Socket {
    pub(super) fn new(stream: TcpStream) -> Socket {
        Socket(Arc::new(Mutex::new(Some(State::Watched(stream)))))
    }

    /// Deregisters until the next read or write. No I/O may be pending, as it would never be woken.
    pub(super) fn deregister(&self) -> io::Result<()> {
        let mut state = self.state();
        *state = match state.take() {
            Some(State::Watched(stream)) => Some(State::Unwatched(stream.into_std()?)),
            other => other,
        };
        Ok(())
    }

    /// The state is `None`, and the socket closed, after a failed registration change.
    fn state(&self) -> MutexGuard<'_, Option<State>> {
        self.0.lock()
    }

    fn poll_registered<T>(
        &self,
        poll: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = self.state();
        let mut stream = match state
            .take()
            .ok_or(io::ErrorKind::NotConnected)
            .map_err(io::Error::from)?
        {
            State::Watched(stream) => stream,
            State::Unwatched(stream) => TcpStream::from_std(stream)?,
        };
        let result = poll(Pin::new(&mut stream));
        *state = Some(State::Watched(stream));
        result
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_registered(|stream| stream.poll_read(context, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_registered(|stream| stream.poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_registered(|stream| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_registered(|stream| stream.poll_shutdown(context))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn data_received_while_deregistered_is_not_lost() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut socket = Socket::new(TcpStream::connect(listener.local_addr()?).await?);
        let (mut server, _) = listener.accept().await?;
        for byte in 0..3 {
            socket.deregister()?;
            server.write_u8(byte).await?;
            socket.deregister()?;
            assert_eq!(socket.read_u8().await?, byte);
            socket.deregister()?;
            socket.write_u8(byte).await?;
            assert_eq!(server.read_u8().await?, byte);
        }
        socket.deregister()?;
        drop(server);
        assert_eq!(socket.read(&mut [0]).await?, 0);
        Ok(())
    }
}
