//! Connection setup: TLS, and HTTP/2 negotiation by prior knowledge, ALPN or an `h2c` upgrade.

use std::io;
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header::{ORIGIN, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ottla_security::stream::Stream;
use ottla_security::tls::ServerTls;
use ottla_security::transport::TlsStream;
use tokio::io::{AsyncReadExt, join, split};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS handshake.
const HANDSHAKE_RECORD: u8 = 0x16;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const MAX_SETTINGS_BYTES: usize = 1 << 14;

/// A HEADERS frame for `GET /` over `http` that opens and ends stream 1 (HPACK static table).
const UPGRADE_HEADERS_FRAME: [u8; 12] = [0, 0, 3, 1, 5, 0, 0, 0, 1, 0x82, 0x86, 0x84];

pub(super) struct NegotiatedConnection {
    pub(super) stream: Box<dyn Stream>,
    pub(super) is_encrypted: bool,
    pub(super) is_http2: bool,
}

/// Performs the TLS handshake if the client starts one, and detects the HTTP version.
pub(super) async fn open(
    tls: Option<&ServerTls>,
    mut stream: TcpStream,
    offers_http2: bool,
) -> io::Result<NegotiatedConnection> {
    let mut first = [0];
    stream.peek(&mut first).await?;

    if let Some(tls) = tls.filter(|_| first == [HANDSHAKE_RECORD]) {
        if !offers_http2 {
            let stream = TlsStream::accept(stream, tls)
                .await
                .map_err(|(error, _)| error)?;
            return Ok(NegotiatedConnection {
                stream: Box::new(stream),
                is_encrypted: true,
                is_http2: false,
            });
        }

        let mut config = (*tls.config()).clone();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        return Ok(NegotiatedConnection {
            stream: Box::new(stream),
            is_encrypted: true,
            is_http2,
        });
    }

    // POST, PUT and PATCH share their first byte with the HTTP/2 preface.
    if !offers_http2 || first[0] != PREFACE[0] {
        return Ok(NegotiatedConnection {
            stream: Box::new(stream),
            is_encrypted: false,
            is_http2: false,
        });
    }

    // Four bytes tell them apart. They are put back in front of the stream.
    let mut start = vec![0; 4];
    stream.read_exact(&mut start).await?;
    let is_http2 = PREFACE.starts_with(&start);
    let (reader, writer) = stream.into_split();
    Ok(NegotiatedConnection {
        stream: Box::new(join(io::Cursor::new(start).chain(reader), writer)),
        is_encrypted: false,
        is_http2,
    })
}

/// Returns whether an HTTP/1.1 request offers an upgrade to HTTP/2. Browsers never do.
pub(super) fn offers_h2c_upgrade(headers: &HeaderMap) -> bool {
    headers
        .get(UPGRADE)
        .is_some_and(|protocol| protocol == "h2c")
        && headers.contains_key("http2-settings")
        && !headers.contains_key(ORIGIN)
}

/// Returns the connection after an upgrade.
///
/// The client expects the response to its HTTP/1.1 request on stream 1, which hyper has not seen.
/// So this injects a dummy request on that stream, and the server responds with the real result.
pub(super) async fn complete_upgrade(upgrade: OnUpgrade) -> io::Result<Box<dyn Stream>> {
    let mut stream = TokioIo::new(upgrade.await.map_err(io::Error::other)?);
    let mut start = vec![0; PREFACE.len() + FRAME_HEAD_BYTES];
    stream.read_exact(&mut start).await?;
    // The client's first frame is SETTINGS, and a frame starts with its 24-bit length.
    let settings_bytes = start[PREFACE.len()..][..3]
        .iter()
        .fold(0, |length, byte| length << 8 | usize::from(*byte));
    if !start.starts_with(PREFACE) || settings_bytes > MAX_SETTINGS_BYTES {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the client did not switch to HTTP/2",
        ));
    }
    start.resize(start.len() + settings_bytes, 0);
    stream
        .read_exact(&mut start[PREFACE.len() + FRAME_HEAD_BYTES..])
        .await?;
    start.extend(UPGRADE_HEADERS_FRAME);
    let (reader, writer) = split(stream);
    Ok(Box::new(join(io::Cursor::new(start).chain(reader), writer)))
}
