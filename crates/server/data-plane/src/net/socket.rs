//! Reads and writes length-prefixed request and response frames on a socket.
//!
//! Invariants:
//! - A frame's declared length is first checked against `socket.request.max.bytes`. Unless memory
//!   is reserved for it, its buffer grows with the bytes received, not with the declared length.
//! - An idle connection holds no buffer. The first read uses a thread-local buffer.
//! - On a broker listener, memory is reserved before the rest of a large request is read.

use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use ottla_control_plane::config::connections_max_idle;
use ottla_security::transport::Transport;
use ottla_server_common::request_context::{ListenerKind, Peer};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::frame::Frame;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::follower_connections::SocketHandle;
use super::request_memory::{RequestMemory, Reservation};
use super::sending::{PlainSender, send_encrypted};
use crate::context::Node;

/// The size of the first read, which uses the thread-local buffer. Most requests fit, including a
/// produce request with a default-sized batch. These need no reservation.
const FIRST_READ_BYTES: usize = 20 * 1024;
/// Without a reservation, a buffer first grows to this size, then to twice the bytes received.
const READ_AHEAD_BYTES: usize = 256 * 1024;

thread_local! {
    static FIRST_READ: RefCell<[u8; FIRST_READ_BYTES]> =
        const { RefCell::new([0; FIRST_READ_BYTES]) };
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no data received for {0:?}")]
    Idle(Duration),
    #[error("the connection ended within a request ({arrived} of {expected} bytes)")]
    Truncated { arrived: usize, expected: usize },
    #[error("a request of {size} bytes is larger than socket.request.max.bytes={limit}")]
    TooLarge { size: i32, limit: i32 },
    #[error(
        "its request has stalled while others wait for memory; check that client, or raise \
         queued.max.request.bytes"
    )]
    Stalled,
    #[error("{0}")]
    NotKafka(&'static str),
}

/// A connection's socket and read buffer.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: Transport,
    buffer: BytesMut,
    max_request_bytes: i32,
    /// `None` on a controller listener, and if `queued.max.request.bytes` sets no limit.
    memory: Option<Arc<RequestMemory>>,
    /// The reservation for the incomplete request in `buffer`. It outlives a cancelled read.
    pub(super) upload: Option<Box<Reservation>>,
    is_inter_broker_listener: bool,
    /// The idle timeout for both reads and writes.
    idle: Duration,
    /// The idle timer. To avoid a timer update per request, it is re-armed only when it fires.
    idle_timer: Pin<Box<Sleep>>,
    pub(super) handle: SocketHandle,
}

impl Socket {
    pub(crate) fn new(stream: Transport, node: &Node, peer: &Peer) -> Socket {
        let config = node.config();
        let idle = connections_max_idle(&config);

        Socket {
            stream,
            buffer: BytesMut::new(),
            max_request_bytes: config.socket_request_max_bytes,
            memory: node
                .request_memory
                .clone()
                .filter(|_| peer.listener_kind == ListenerKind::Broker),
            upload: None,
            is_inter_broker_listener: config.inter_broker_listener_name == *peer.listener_name,
            idle,
            idle_timer: Box::pin(tokio::time::sleep(idle)),
            handle: SocketHandle::None,
        }
    }

    /// Returns the next frame without its length prefix, or `None` on EOF between frames.
    pub(crate) fn read_frame(&mut self) -> impl Future<Output = Result<Option<Bytes>, ReadError>> {
        self.read_up_to(self.max_request_bytes, true)
    }

    /// Reads a frame from an unauthenticated client, without using the request memory pool.
    pub(crate) fn read_login_frame(
        &mut self,
        limit: i32,
    ) -> impl Future<Output = Result<Option<Bytes>, ReadError>> {
        self.read_up_to(limit, false)
    }

    /// Returns the next frame if its API is `api_key`. Otherwise, or on error, returns `None` and
    /// leaves the frame or error for [`Socket::read_frame`]. Cancellation safe.
    pub(super) async fn read_frame_if_api(&mut self, api_key: ApiKey) -> Option<Bytes> {
        // A frame starts with four bytes of length and two bytes of API key.
        while self.buffer.len() < 6 {
            self.read_first().await.ok().filter(|&bytes| bytes > 0)?;
        }

        if self.buffer[4..6] == api_key.code().to_be_bytes() {
            self.read_frame().await.ok()?
        } else {
            None
        }
    }

    /// Reads a frame whose declared length is at most `limit`.
    async fn read_up_to(
        &mut self,
        limit: i32,
        reserves_memory: bool,
    ) -> Result<Option<Bytes>, ReadError> {
        while self.buffer.len() < 4 {
            if self.read_first().await? == 0 {
                return match self.buffer.len() {
                    0 => Ok(None),
                    arrived => Err(ReadError::Truncated {
                        arrived,
                        expected: 4,
                    }),
                };
            }
        }

        let prefix = [
            self.buffer[0],
            self.buffer[1],
            self.buffer[2],
            self.buffer[3],
        ];
        let size = i32::from_be_bytes(prefix);
        if size < 0 || size > limit {
            return Err(match detect_other_protocol(prefix) {
                Some(text) => ReadError::NotKafka(text),
                None => ReadError::TooLarge { size, limit },
            });
        }

        let end = 4 + size as usize;
        while self.buffer.len() < end {
            let read = if self.buffer.len() < FIRST_READ_BYTES {
                self.read_first().await
            } else {
                // Boxed, so that an idle connection does not hold this large future.
                Box::pin(self.read_more(end, reserves_memory)).await
            };
            if read? == 0 {
                return Err(ReadError::Truncated {
                    arrived: self.buffer.len(),
                    expected: end,
                });
            }
        }

        // If nothing follows, take the whole buffer, so that an idle connection holds none.
        let mut frame = if self.buffer.len() == end {
            std::mem::take(&mut self.buffer)
        } else {
            self.buffer.split_to(end)
        };
        frame.advance(4);
        let frame = frame.freeze();

        Ok(Some(match self.upload.take() {
            // Produce records borrow from the frame, so it keeps the reservation. Other requests
            // are copied when decoded and release the reservation, as in Kafka.
            Some(reserved) if frame.starts_with(&ApiKey::Produce.code().to_be_bytes()) => {
                reserved.with(frame)
            }
            _ => frame,
        }))
    }

    /// Reads into the thread-local buffer, then copies the bytes to the connection's buffer.
    async fn read_first(&mut self) -> Result<usize, ReadError> {
        let Socket {
            stream,
            buffer,
            idle,
            idle_timer,
            ..
        } = self;

        let read = std::future::poll_fn(|context| {
            FIRST_READ.with_borrow_mut(|first| {
                let mut first = ReadBuf::new(first);
                ready!(Pin::new(&mut *stream).poll_read(context, &mut first))?;
                buffer.extend_from_slice(first.filled());
                Ok(first.filled().len()).into()
            })
        });

        with_idle_timeout(idle_timer, *idle, read).await
    }

    /// Reads more of a large frame that ends at `end`, directly into the connection's buffer.
    async fn read_more(&mut self, end: usize, reserves_memory: bool) -> Result<usize, ReadError> {
        if let Some(memory) = &self.memory
            && reserves_memory
            && self.upload.is_none()
        {
            // Producers may use the inter-broker listener too, so the API decides.
            let may_be_from_node = self.is_inter_broker_listener
                && api_key(&self.buffer[4..]).is_some_and(|api| api != ApiKey::Produce);
            self.upload = Some(Box::new(memory.reserve(end, may_be_from_node).await));
        }

        // Overallocating is cheap: memory that is never written is not resident.
        let received = self.buffer.len();
        let read_ahead = match self.upload {
            // Growing in steps would copy the request, and touch fresh pages each time.
            Some(_) => end,
            None => received.max(READ_AHEAD_BYTES),
        };
        self.buffer.reserve((end - received).min(read_ahead));

        let read = self.stream.read_buf(&mut self.buffer);
        let read = pin!(with_idle_timeout(&mut self.idle_timer, self.idle, read));
        unless_stalled(&mut self.upload, received, read).await?
    }

    /// Writes all of `frame`. Fails if the client accepts no bytes within the idle timeout.
    pub(crate) async fn write_frame(&mut self, frame: Frame) -> io::Result<()> {
        let write = pin!(async {
            match &mut self.stream {
                Transport::Plain(stream) => {
                    PlainSender {
                        stream,
                        idle: self.idle,
                    }
                    .send(frame)
                    .await
                }
                Transport::Tls(stream) => Box::pin(send_encrypted(stream, frame, self.idle)).await,
            }
        });

        // A client that does not read its responses stalls its next request too.
        unless_stalled(&mut self.upload, self.buffer.len(), write)
            .await
            .map_err(io::Error::other)?
    }

    /// Registers a follower's socket, to be closed if a disk stalls.
    #[inline]
    pub(super) fn register_if_follower(
        &mut self,
        node: &Node,
        is_follower: bool,
        api_key: Option<ApiKey>,
    ) {
        match (&self.handle, is_follower) {
            (SocketHandle::Listed { .. }, _) | (SocketHandle::None, false) => {}
            (SocketHandle::Spare(_), false) if api_key == Some(ApiKey::ApiVersions) => {}
            (SocketHandle::Spare(_), false) => self.handle = SocketHandle::None,
            (_, true) => self.register_follower(node),
        }
    }

    fn register_follower(&mut self, node: &Node) {
        let handle = match &self.stream {
            Transport::Plain(stream) => SocketHandle::duplicate_socket(stream),
            _ => std::mem::take(&mut self.handle),
        };
        self.handle = node.follower_connections.list(handle);
    }
}

pub(super) fn api_key(frame: &[u8]) -> Option<ApiKey> {
    let code = frame.first_chunk::<2>()?;
    ApiKey::from_code(i16::from_be_bytes(*code))
}

/// Awaits `work`, unless the upload that has `received` bytes must give up its memory.
async fn unless_stalled<T>(
    upload: &mut Option<Box<Reservation>>,
    received: usize,
    work: Pin<&mut impl Future<Output = T>>,
) -> Result<T, ReadError> {
    let Some(upload) = upload else {
        return Ok(work.await);
    };

    tokio::select! {
        biased;
        output = work => Ok(output),
        () = upload.stalled(received) => Err(ReadError::Stalled),
    }
}

/// Awaits `read`, and fails if that takes longer than `idle`.
async fn with_idle_timeout(
    idle_timer: &mut Pin<Box<Sleep>>,
    idle: Duration,
    read: impl Future<Output = io::Result<usize>>,
) -> Result<usize, ReadError> {
    let deadline = Instant::now() + idle;
    tokio::pin!(read);

    loop {
        tokio::select! {
            biased;
            result = &mut read => return Ok(result?),
            () = idle_timer.as_mut() => {
                if Instant::now() >= deadline {
                    return Err(ReadError::Idle(idle));
                }
                // The timer was set for an earlier read.
                idle_timer.as_mut().reset(deadline);
            }
        }
    }
}

/// Recognises a non-Kafka protocol by the first four bytes from the client.
fn detect_other_protocol(prefix: [u8; 4]) -> Option<&'static str> {
    match &prefix {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"DELE" | b"PATC" | b"CONN" | b"PRI " => {
            Some("this is an HTTP request, but the listener speaks the Kafka protocol")
        }
        [0x16, 0x03, 0..=4, _] => Some(
            "this is a TLS handshake, but the listener has no TLS (is security.protocol=SSL or \
             SASL_SSL set in the client?)",
        ),
        b"SSH-" => Some("this is an SSH client, but the listener speaks the Kafka protocol"),
        _ => None,
    }
}
