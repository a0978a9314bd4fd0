//! The server's end of a WebSocket that only sends text. tungstenite implements the protocol.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use ottla_service::streamed::BusyGuard;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Message as SocketMessage, Result};

/// The size limit of a client's message, and of each fragment of the server's. tungstenite copies
/// frames to buffers that never shrink, and that no memory quota counts.
const MAX_FRAME_BYTES: usize = 64 << 10;
/// A Close frame has at most 125 bytes, of which the status code takes two.
const MAX_REASON_BYTES: usize = 123;
const NORMAL_CLOSURE: u16 = 1000;
/// The timeout for the client's reply to a Close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) enum Message {
    Text(Bytes),
    /// A Close frame's status code and reason. The reason is truncated to fit.
    Close(u16, String),
}

/// Accepts a WebSocket upgrade, or returns `None` if none was requested. Returns the handshake
/// response and a message sender, which closes when the client disconnects.
pub(crate) fn accept(
    request: &mut Request<Bytes>,
) -> Option<(Response<Bytes>, mpsc::Sender<Message>)> {
    let response = create_response_with_body(request, Bytes::new).ok()?;
    let upgrade = request.extensions_mut().remove::<OnUpgrade>()?;
    let held = request.extensions().get::<BusyGuard>().cloned();

    let (sender, messages) = mpsc::channel(4);
    tokio::spawn(async move {
        // The socket counts as a connection with a request in progress.
        let _held = held;
        if let Ok(upgraded) = upgrade.await {
            let _ = run(TokioIo::new(upgraded), messages).await;
        }
    });
    Some((response, sender))
}

/// Sends the messages until either side closes the connection. Reading answers the client's pings.
async fn run(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    mut messages: mpsc::Receiver<Message>,
) -> Result<()> {
    let limits = WebSocketConfig::default()
        .read_buffer_size(4 << 10)
        .max_frame_size(Some(MAX_FRAME_BYTES))
        .max_message_size(Some(MAX_FRAME_BYTES))
        .write_buffer_size(0)
        .max_write_buffer_size(2 * MAX_FRAME_BYTES);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(limits)).await;

    let own_close = loop {
        tokio::select! {
            received = socket.next() => {
                if received.transpose()?.is_none_or(|message| message.is_close()) {
                    break None;
                }
            }
            message = messages.recv() => {
                match message.unwrap_or(Message::Close(NORMAL_CLOSURE, String::new())) {
                    Message::Text(text) => {
                        for fragment in fragments(&text) {
                            socket.send(SocketMessage::Frame(fragment)).await?;
                        }
                    }
                    Message::Close(code, reason) => break Some((code, reason)),
                }
            }
        }
    };

    drop(messages);
    if let Some((code, reason)) = own_close {
        let frame = CloseFrame {
            code: code.into(),
            reason: reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].into(),
        };
        socket.close(Some(frame)).await?;
    }

    // Reading to the end sends the reply to the client's Close frame, or waits for the client's.
    let _ = timeout(CLOSE_TIMEOUT, socket.count()).await;
    Ok(())
}

fn fragments(text: &Bytes) -> impl Iterator<Item = Frame> {
    let starts = (0..text.len().max(1)).step_by(MAX_FRAME_BYTES);
    starts.map(|start| {
        let end = text.len().min(start + MAX_FRAME_BYTES);
        let kind = if start == 0 {
            Data::Text
        } else {
            Data::Continue
        };
        Frame::message(
            text.slice(start..end),
            OpCode::Data(kind),
            end == text.len(),
        )
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::DuplexStream;

    use super::*;

    async fn connect() -> (WebSocketStream<DuplexStream>, mpsc::Sender<Message>) {
        let (client, server) = tokio::io::duplex(4 * MAX_FRAME_BYTES);
        let (sender, messages) = mpsc::channel(4);
        tokio::spawn(run(server, messages));

        let limits = WebSocketConfig::default().max_frame_size(Some(MAX_FRAME_BYTES));
        let client = WebSocketStream::from_raw_socket(client, Role::Client, Some(limits)).await;
        (client, sender)
    }

    #[tokio::test]
    async fn a_message_of_any_size_arrives_whole_and_a_long_reason_is_truncated() {
        let (mut client, sender) = connect().await;
        for text in [String::new(), "€".repeat(2 * MAX_FRAME_BYTES)] {
            assert!(
                sender
                    .send(Message::Text(text.clone().into()))
                    .await
                    .is_ok()
            );
            assert_eq!(
                client.next().await.unwrap().unwrap(),
                SocketMessage::text(text)
            );
        }

        assert!(
            sender
                .send(Message::Close(1003, "é".repeat(100)))
                .await
                .is_ok()
        );
        let expected = CloseFrame {
            code: 1003.into(),
            reason: "é".repeat(61).into(),
        };
        assert_eq!(
            client.next().await.unwrap().unwrap(),
            SocketMessage::Close(Some(expected))
        );
    }

    #[tokio::test]
    async fn a_ping_and_a_close_frame_are_answered() {
        let (mut client, sender) = connect().await;
        client.send(SocketMessage::text("ignored")).await.unwrap();
        client.send(SocketMessage::Ping("a".into())).await.unwrap();
        assert_eq!(
            client.next().await.unwrap().unwrap(),
            SocketMessage::Pong("a".into())
        );

        client.close(None).await.unwrap();
        assert!(client.next().await.unwrap().unwrap().is_close());
        sender.closed().await;
    }

    #[tokio::test]
    async fn a_message_above_the_limit_ends_the_connection() {
        let (mut client, sender) = connect().await;
        let large = SocketMessage::text("a".repeat(MAX_FRAME_BYTES + 1));
        client.send(large).await.unwrap();
        sender.closed().await;
    }
}
