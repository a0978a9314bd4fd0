//! The half of a connection that writes requests.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use ottla_security::transport::WriteHalf;
use ottla_wire::protocol::codec::Request;
use tokio::io::AsyncWriteExt;

use super::{Disconnect, OutgoingRequest, RequestError, Shared, io_error_text};

pub(super) struct Writer {
    pub(super) socket: WriteHalf,
    pub(super) shared: Arc<Shared>,
}

impl Writer {
    /// Sends a request ahead of those in the queue, and returns the body of its response.
    pub(super) async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<Bytes, Disconnect> {
        let (outgoing, response) = self
            .shared
            .prepare(self.shared.encode(request, version), true)
            .map_err(|error| match error {
                RequestError::Disconnected { reason, .. } => reason,
                other => Disconnect::Io(other.to_string()),
            })?;
        self.write(outgoing).await?;
        response.await.unwrap_or(Err(Disconnect::ClosedHere))
    }

    pub(super) async fn write(&mut self, mut outgoing: OutgoingRequest) -> Result<(), Disconnect> {
        match write_all(&mut self.socket, &mut outgoing.chunks).await {
            Ok(()) => {
                if let Some(written) = outgoing.written {
                    let _ = written.send(Ok(Bytes::new()));
                }
                Ok(())
            }
            // The reader may find a better reason (a TLS alert, an HTTP response) in what the
            // server sent before it closed the connection.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::BrokenPipe
                        | io::ErrorKind::ConnectionReset
                        | io::ErrorKind::ConnectionAborted
                ) =>
            {
                Err(self.shared.ended().await)
            }
            Err(error) => Err(Disconnect::Io(io_error_text(&error))),
        }
    }
}

async fn write_all(socket: &mut WriteHalf, chunks: &mut [Bytes]) -> io::Result<()> {
    let mut rest = chunks;
    while !rest.is_empty() {
        if rest[0].is_empty() {
            rest = &mut rest[1..];
            continue;
        }

        let slices: Vec<IoSlice<'_>> = rest
            .iter()
            .take(64)
            .map(|chunk| IoSlice::new(chunk))
            .collect();
        let mut written = socket.write_vectored(&slices).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }

        for chunk in rest.iter_mut() {
            let part = written.min(chunk.len());
            chunk.advance(part);
            written -= part;
            if written == 0 {
                break;
            }
        }
    }

    socket.flush().await
}
