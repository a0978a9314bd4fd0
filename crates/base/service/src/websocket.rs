//! The server's end of a WebSocket (RFC 6455) that only sends text.

use std::io;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{
    CONNECTION, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink, split};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::streamed::BusyGuard;

const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
const MAX_CONTROL_BYTES: usize = 125;
/// The timeout for the client's reply to a Close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub enum Message {
    Text(Bytes),
    /// A Close frame's status code and reason. The reason is truncated to fit.
    Close(u16, String),
}

/// Accepts a WebSocket upgrade, or returns `None` if none was requested. Returns the handshake
/// response and a message sender, which closes when the client disconnects.
pub fn accept(request: &mut Request<Bytes>) -> Option<(Response<Bytes>, mpsc::Sender<Message>)> {
    let header = |name| request.headers().get(name).map(HeaderValue::as_bytes);
    if !header(UPGRADE)?.eq_ignore_ascii_case(b"websocket")
        || header(SEC_WEBSOCKET_VERSION)? != b"13"
    {
        return None;
    }

    let proof = digest(
        &SHA1_FOR_LEGACY_USE_ONLY,
        &[
            header(SEC_WEBSOCKET_KEY)?,
            b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11",
        ]
        .concat(),
    );

    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;

    response.headers_mut().extend([
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (UPGRADE, HeaderValue::from_static("websocket")),
        (
            SEC_WEBSOCKET_ACCEPT,
            HeaderValue::try_from(STANDARD.encode(proof)).ok()?,
        ),
    ]);

    let (sender, messages) = mpsc::channel(4);
    let upgrade = request.extensions_mut().remove::<OnUpgrade>()?;
    let held = request.extensions().get::<BusyGuard>().cloned();
    tokio::spawn(async move {
        // The socket counts as a connection with a request in progress.
        let _held = held;
        run(upgrade, messages).await
    });
    Some((response, sender))
}

/// Sends the messages and answers pings, until either side closes the connection.
async fn run(upgrade: OnUpgrade, mut messages: mpsc::Receiver<Message>) -> io::Result<()> {
    let (reader, mut writer) = split(TokioIo::new(upgrade.await.map_err(io::Error::other)?));
    let (pings, mut pinged) = mpsc::channel(1);
    let mut reading = std::pin::pin!(read_until_close(reader, pings));
    let (code, reason) = loop {
        tokio::select! {
            read = &mut reading => return write(&mut writer, CLOSE, &read?).await,
            Some(ping) = pinged.recv() => write(&mut writer, PONG, &ping).await?,
            message = messages.recv() => {
                // 1000 is the status code for a normal closure.
                match message.unwrap_or(Message::Close(1000, String::new())) {
                    Message::Text(text) => write(&mut writer, TEXT, &text).await?,
                    Message::Close(code, reason) => break (code, reason),
                }
            }
        }
    };

    drop((messages, pinged));
    let reason = &reason[..reason.floor_char_boundary(MAX_CONTROL_BYTES - 2)];
    write(
        &mut writer,
        CLOSE,
        &[&code.to_be_bytes(), reason.as_bytes()].concat(),
    )
    .await?;
    timeout(CLOSE_TIMEOUT, reading).await?.map(drop)
}

/// Writes one unfragmented frame. The length markers 126 and 127 announce a 16-bit and a 64-bit
/// length.
async fn write(
    writer: &mut (impl AsyncWrite + Unpin),
    opcode: u8,
    payload: &[u8],
) -> io::Result<()> {
    let mut frame = vec![0x80 | opcode];
    match u16::try_from(payload.len()) {
        Ok(length) if usize::from(length) <= MAX_CONTROL_BYTES => frame.push(length as u8),
        Ok(length) => frame.extend([126].into_iter().chain(length.to_be_bytes())),
        Err(_) => frame.extend(
            [127]
                .into_iter()
                .chain((payload.len() as u64).to_be_bytes()),
        ),
    }
    frame.extend_from_slice(payload);
    writer.write_all(&frame).await?;
    writer.flush().await
}

/// Discards the client's messages, forwards its pings, and returns its Close frame's payload.
async fn read_until_close(
    mut reader: impl AsyncRead + Unpin,
    pings: mpsc::Sender<Vec<u8>>,
) -> io::Result<Vec<u8>> {
    loop {
        let [first, second] = reader.read_u16().await?.to_be_bytes();
        let length = match second & 0x7f {
            126 => u64::from(reader.read_u16().await?),
            127 => reader.read_u64().await?,
            length => u64::from(length),
        };
        let opcode = first & 0x0f;
        let is_masked = second & 0x80 != 0;
        let is_control = opcode >= CLOSE;
        if !is_masked || (is_control && length > MAX_CONTROL_BYTES as u64) {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let mask = reader.read_u32().await?.to_be_bytes();
        if !is_control {
            copy(&mut (&mut reader).take(length), &mut sink()).await?;
            continue;
        }

        let mut payload = vec![0; length as usize];
        reader.read_exact(&mut payload).await?;
        payload
            .iter_mut()
            .zip(mask.iter().cycle())
            .for_each(|(byte, mask)| *byte ^= mask);

        match opcode {
            CLOSE => return Ok(payload),
            PING => _ = pings.send(payload).await,
            _ => {}
        }
    }
}
