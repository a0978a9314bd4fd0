//! A connection's writer and reader tasks. The reader also detects non-Kafka servers.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use ottla_security::transport::ReadHalf;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::buffer_pool::BufferPool;
use super::login::Session;
use super::writer::Writer;
use super::{Disconnect, OutgoingRequest, Shared, io_error_text, tls};
use crate::stop_signal::until_stopped;

/// The maximum allocation ahead of the received bytes while reading a frame.
const READ_AHEAD_BYTES: usize = 8 << 20;
/// The minimum free buffer capacity for a socket read.
const MIN_READ_BYTES: usize = 16 << 10;
/// A frame with at least this many bytes outstanding gets a dedicated buffer.
const LARGE_FRAME_BYTES: usize = 128 << 10;
/// Limits how much is written before throttling and the SASL session are checked again.
const MAX_JOINED_BYTES: usize = 128 << 10;

/// Writes the queued requests in order, waiting out throttling and renewing the SASL session. A
/// failure closes the connection.
pub(super) async fn write_frames(
    mut writer: Writer,
    mut queue: mpsc::UnboundedReceiver<OutgoingRequest>,
    mut session: Option<Session>,
) {
    let shared = Arc::clone(&writer.shared);
    let writing = async {
        while let Some(mut outgoing) = queue.recv().await {
            while let Some(until) = shared.throttled_until() {
                sleep_until(until).await;
            }
            if let Some(session) = &mut session {
                session.maybe_renew(&mut writer).await?;
            }

            // Requests that are already queued share one system call.
            while outgoing.written.is_none()
                && outgoing.chunks.iter().map(Bytes::len).sum::<usize>() < MAX_JOINED_BYTES
                && let Ok(next) = queue.try_recv()
            {
                outgoing.chunks.extend(next.chunks);
                outgoing.written = next.written;
            }
            writer.write(outgoing).await?;
        }
        Ok(())
    };
    if let Some(Err(reason)) = until_stopped(shared.shutdown.subscribe(), pin!(writing)).await {
        shared.close(reason);
    }
}

/// Closes the connection if its runtime ends, so that a client that lives longer opens another.
struct CloseOnDrop<'a>(&'a Shared);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close(Disconnect::ClosedHere);
    }
}

pub(super) async fn read_frames(mut socket: ReadHalf, shared: Arc<Shared>) {
    let _closing = CloseOnDrop(&shared);
    let reading = pin!(read_until_closed(&mut socket, &shared));
    if let Some(reason) = until_stopped(shared.shutdown.subscribe(), reading).await {
        shared.close(reason);
    }
}

/// Passes each response to the request that waits for it. Returns why the connection ended.
async fn read_until_closed(socket: &mut ReadHalf, shared: &Shared) -> Disconnect {
    let max = shared.options.max_response_bytes;
    let mut buffer = BytesMut::new();
    let mut pool = BufferPool::default();
    let mut last_size = 0;
    loop {
        // Reserve for a frame as large as the last one, so that it needs one read and no copy.
        if buffer.is_empty() && (MIN_READ_BYTES / 2..LARGE_FRAME_BYTES).contains(&last_size) {
            buffer.reserve(last_size + 2 * MIN_READ_BYTES);
        }

        if let Err(end) = await_frame(socket, &mut buffer, &mut pool).await {
            return closed_by_peer(shared, &buffer, end);
        }

        let responses = shared.state().responses;
        if responses == 0
            && let Some(other_protocol) = detect_protocol(&buffer)
        {
            return other_protocol;
        }

        // Every response starts with a 4-byte correlation id.
        let size = match usize::try_from(buffer.get_i32()) {
            Ok(size) if size >= 4 => size,
            _ => return Disconnect::NotKafka,
        };
        if size > max {
            return if responses == 0 {
                Disconnect::NotKafka
            } else {
                Disconnect::ResponseTooLarge { size, max }
            };
        }

        let mut frame = match read_frame(socket, &mut buffer, size, &mut pool).await {
            Ok(frame) => frame,
            Err(end) => return closed_by_peer(shared, &buffer, end),
        };
        let correlation_id = frame.get_i32();
        last_size = size;

        let sender = {
            let mut state = shared.state();
            state.responses += 1;
            state.last_used = Instant::now();
            state.answered_at = state.last_used;
            state.pending.remove(&correlation_id)
        };

        match sender {
            Some(sender) => {
                let _ = sender.send(Ok(frame));
            }
            None => return Disconnect::NotKafka,
        }
    }
}

/// Reads the next frame's size prefix, and frees the pooled buffers if they expire first.
async fn await_frame(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    pool: &mut BufferPool,
) -> Result<(), io::Result<()>> {
    if let Some(expiry) = pool.expiry() {
        match timeout_at(expiry, fill(socket, buffer, 4)).await {
            Ok(filled) => return filled,
            Err(_) => *pool = BufferPool::default(),
        }
    }
    fill(socket, buffer, 4).await
}

/// Reads the frame that starts in `buffer`, leaving any later bytes there. On error, `buffer` holds
/// the bytes received so far.
async fn read_frame(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    size: usize,
    pool: &mut BufferPool,
) -> Result<Bytes, io::Result<()>> {
    if size < buffer.len() + LARGE_FRAME_BYTES {
        fill(socket, buffer, size).await?;
        return Ok(buffer.split_to(size).freeze());
    }
    // A large frame is read into a pooled buffer.
    let mut own = pool.take(size.min(READ_AHEAD_BYTES) + MIN_READ_BYTES);
    own.extend_from_slice(buffer);
    buffer.clear();
    if let Err(end) = fill(socket, &mut own, size).await {
        *buffer = own;
        return Err(end);
    }
    let frame = own.split_to(size).freeze();
    buffer.extend_from_slice(&own);
    pool.keep(own);
    Ok(frame)
}

/// Reads until `buffer` holds `wanted` bytes. `Err(Ok(()))` means that the peer closed the socket.
async fn fill(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    wanted: usize,
) -> Result<(), io::Result<()>> {
    while buffer.len() < wanted {
        let missing = wanted - buffer.len();
        // Reserving capacity may copy the buffered bytes.
        if buffer.is_empty() || buffer.capacity() - buffer.len() < missing {
            buffer.reserve(missing.clamp(MIN_READ_BYTES, READ_AHEAD_BYTES));
        }
        match socket.read_buf(buffer).await {
            Ok(0) => return Err(Ok(())),
            Ok(_) => {}
            Err(error) => return Err(Err(error)),
        }
    }
    Ok(())
}

fn closed_by_peer(shared: &Shared, received: &[u8], end: io::Result<()>) -> Disconnect {
    match (shared.state().responses, end) {
        (0, _) if !received.is_empty() => detect_protocol(received).unwrap_or(Disconnect::NotKafka),
        (0, _) if shared.credentials.tls().is_none() => Disconnect::ClosedAtOnce,
        // With TLS 1.3, a client learns only at its first read that its certificate was refused.
        (0, Err(error)) => {
            tls::classify_tls_error(&shared.credentials, &error).unwrap_or(Disconnect::ClosedByPeer)
        }
        (1, _) if shared.credentials.mechanism.is_none() => Disconnect::ClosedAtFirstRequest,
        (_, Ok(())) => Disconnect::ClosedByPeer,
        (_, Err(error)) => Disconnect::Io(io_error_text(&error)),
    }
}

/// Recognises other protocols by the first bytes of a response.
fn detect_protocol(first: &[u8]) -> Option<Disconnect> {
    let text = first[..first.len().min(4)].to_ascii_uppercase();
    match text.as_slice() {
        b"HTTP" | b"<!DO" | b"<HTM" => Some(Disconnect::AnswersHttp),
        // A TLS record of type alert or handshake, in TLS 1.x or SSL 3.
        [0x15 | 0x16, 0x03, ..] => Some(Disconnect::AnswersTls),
        _ => None,
    }
}
