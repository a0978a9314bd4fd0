//! Plaintext and TLS transports. Sources: `PlaintextTransportLayer`, `SslTransportLayer`.
//!
//! Invariant: an idle connection holds no buffer other than rustls' 4 KiB.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::principal::Principal;
use crate::tls::CertificateInfo;
use crate::tls::{self, ClientTls, ServerTls};

/// The maximum number of encrypted bytes read or written per system call.
pub const BULK_BYTES: usize = 128 * 1024;

pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(TlsStream),
}

impl Transport {
    /// Splits into owned read and write halves. The writer must flush after each message.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Transport::Plain(stream) => {
                let (read, write) = stream.into_split();
                (Box::new(read), Box::new(write))
            }
            Transport::Tls(stream) => {
                let (read, write) = tokio::io::split(stream);
                (Box::new(read), Box::new(write))
            }
        }
    }
}

impl AsyncRead for Transport {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

/// An established TLS connection. Boxed, so that a plaintext [`Transport`] stays small.
#[derive(Debug)]
pub struct TlsStream(Box<tokio_rustls::TlsStream<ReadAhead>>);

impl TlsStream {
    /// Performs the client handshake, verifying the server's certificate against `host`.
    pub async fn connect(stream: TcpStream, host: &str, tls: &ClientTls) -> io::Result<TlsStream> {
        let name = tls::server_name(host).map_err(io::Error::other)?;
        Ok(TlsStream::new(
            TlsConnector::from(tls.config())
                .connect(name, ReadAhead::new(stream))
                .await?
                .into(),
        ))
    }

    /// Performs the server handshake. On error, returns the socket for the caller to close.
    pub async fn accept(
        stream: TcpStream,
        tls: &ServerTls,
    ) -> Result<TlsStream, (io::Error, TcpStream)> {
        TlsStream::accept_within(stream, tls, Duration::MAX).await
    }

    /// Like [`TlsStream::accept`], but returns `TimedOut` if no ClientHello arrives in `limit`.
    pub async fn accept_within(
        stream: TcpStream,
        tls: &ServerTls,
        limit: Duration,
    ) -> Result<TlsStream, (io::Error, TcpStream)> {
        let mut acceptor =
            LazyConfigAcceptor::new(rustls::server::Acceptor::default(), ReadAhead::new(stream));
        let hello = tokio::time::timeout(limit, &mut acceptor)
            .await
            .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
        let begun = hello.map_err(|error| {
            (
                error,
                acceptor
                    .take_io()
                    .expect("only a success takes the socket")
                    .stream,
            )
        })?;
        let config = tls.config_for(begun.client_hello().named_groups());
        let accepted = begun.into_stream(config).into_fallible().await;
        accepted
            .map(|stream| TlsStream::new(stream.into()))
            .map_err(|(error, socket)| (error, socket.stream))
    }

    fn new(mut stream: tokio_rustls::TlsStream<ReadAhead>) -> TlsStream {
        match &mut stream {
            tokio_rustls::TlsStream::Client(stream) => {
                stream.get_mut().1.set_buffer_limit(Some(BULK_BYTES))
            }
            tokio_rustls::TlsStream::Server(stream) => {
                stream.get_mut().1.set_buffer_limit(Some(BULK_BYTES))
            }
        }
        TlsStream(Box::new(stream))
    }

    pub(crate) fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        self.0.get_ref().1.peer_certificates().unwrap_or_default()
    }

    /// Returns the principal of the client's certificate.
    pub fn principal(&self, tls: &ServerTls) -> Result<Principal, String> {
        tls.principal(self.0.get_ref().1.peer_certificates())
    }
}

/// Extracts the rustls error from a [`TlsStream`] error. Returns `None` for socket errors.
pub fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns whether the other side has sent something that is not TLS.
pub fn is_not_tls(error: &rustls::Error) -> bool {
    use rustls::InvalidMessage::{InvalidContentType, UnknownProtocolVersion};
    matches!(
        error,
        rustls::Error::InvalidMessage(InvalidContentType | UnknownProtocolVersion)
    )
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(
            match ready!(Pin::new(&mut self.0).poll_read(context, buffer)) {
                // Many clients omit `close_notify`. That is safe, as messages are length-prefixed.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
                result => result,
            },
        )
    }
}

/// Sends `close_notify` if that would not block. Otherwise OpenSSL peers report an error.
impl Drop for TlsStream {
    fn drop(&mut self) {
        let _ = Pin::new(&mut self.0).poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}

/// A socket with read-ahead under load. Otherwise rustls makes a system call for every 4 KiB.
#[derive(Debug)]
struct ReadAhead {
    stream: TcpStream,
    ahead: BytesMut,
    /// Whether the last read has filled the caller's buffer.
    expects_more: bool,
}

impl ReadAhead {
    fn new(stream: TcpStream) -> ReadAhead {
        ReadAhead {
            stream,
            ahead: BytesMut::new(),
            expects_more: false,
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let ReadAhead {
            stream,
            ahead,
            expects_more,
        } = self.get_mut();

        if ahead.is_empty() && !*expects_more {
            ready!(Pin::new(stream).poll_read(context, buffer))?;
        } else {
            let mut bytes = std::mem::take(ahead);
            if bytes.is_empty() {
                bytes.reserve(BULK_BYTES);
                ready!(pin!(stream.read_buf(&mut bytes)).poll(context))?;
            }
            let taken = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes[..taken]);
            bytes.advance(taken);
            if !bytes.is_empty() {
                *ahead = bytes;
            }
        }

        // A read that fills the buffer suggests more data, so the next one reads in bulk.
        *expects_more = buffer.remaining() == 0;
        Poll::Ready(Ok(()))
    }
}

/// Implements `AsyncWrite` by delegating to a field.
macro_rules! write_through {
    ($type:ident.$field:tt) => {
        impl AsyncWrite for $type {
            fn poll_write(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.$field).poll_write(context, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                let inner = Pin::new(&mut self.$field);
                match slices {
                    // This becomes `send`, which skips the kernel's checks for files.
                    [bytes] => inner.poll_write(context, bytes),
                    _ => inner.poll_write_vectored(context, slices),
                }
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.$field).poll_flush(context)
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.$field).poll_shutdown(context)
            }
        }
    };
}

write_through!(TlsStream.0);
write_through!(ReadAhead.stream);

/// Returns the certificates that a client connection relies on. `store` is `peer` for the server's
/// chain, `truststore` for its CA, and `keystore` for the client certificate.
pub fn certificates(stream: &TlsStream, tls: &ClientTls) -> Vec<CertificateInfo> {
    tls.certificates(stream.peer_certificates())
}
