//! Streams a query's response in each supported media type.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{ACCEPT, HeaderMap};
use ottla_resource_limits::run_blocking;
use ottla_service::shares::Share;
use ottla_service::streamed::continue_body;
use ottla_sql_formats::{Format, FormatSpec, Part, Serde, schema_of};
use ottla_sql_functions::MemoryReservation;
use ottla_sql_language::{Column, LogicalSchema, Row, SqlType};
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::api_error::{ApiError, BAD_STATEMENT, Result, SERVER_ERROR, response};
use crate::json::{fields, write_list, write_row, write_string};
use crate::websocket::Message;

/// The size at which a chunk of the response body is sent.
const CHUNK_BYTES: usize = 32 << 10;

pub(crate) const LIMIT_REACHED: &str = "Limit Reached";
pub(crate) const COMPLETED: &str = "Query Completed";

pub(crate) enum Event {
    Row(Row),
    Tombstone(Row),
    Line(String),
    /// A row, tombstone or line that is charged to the large-row budget until it is sent.
    Large(Box<Event>, RowReservation),
    /// The query succeeded, with an optional final message.
    End(Option<&'static str>),
    Failed(ApiError),
}

pub(crate) struct RowReservation {
    pub(crate) _charge: (MemoryReservation, Share),
    /// Limits the query to one large row in flight.
    pub(crate) _turn: OwnedSemaphorePermit,
}

impl Event {
    fn is_last(&self) -> bool {
        matches!(self, Event::End(_) | Event::Failed(_))
    }
}

pub(crate) struct QueryResponse {
    /// The query id and result schema. `None` for PRINT.
    pub(crate) head: Option<(String, Arc<LogicalSchema>)>,
    pub(crate) ready: Vec<Event>,
    /// The events after `ready`. Dropping the receiver ends the query.
    pub(crate) more: Option<mpsc::Receiver<Event>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MediaType {
    /// Newline-delimited JSON: a header line, then one line per row.
    Delimited,
    /// A single JSON array of the header and rows.
    Array,
    /// An array of objects with `header`, `row` or `finalMessage`.
    Objects,
    /// Like `Objects`, but with Protobuf-encoded rows.
    Protobuf,
}

pub(crate) const DELIMITED: &str = "application/vnd.ksqlapi.delimited.v1";
const OBJECTS: &str = "application/vnd.ksql.v1+json";
const PROTOBUF: &str = "application/vnd.ksql.v1+protobuf";

impl MediaType {
    /// Negotiates the media type from `Accept`. `/query` has the older defaults.
    pub(crate) fn negotiate(headers: &HeaderMap, is_older_route: bool) -> MediaType {
        let (for_json, usual) = if is_older_route {
            (MediaType::Objects, MediaType::Objects)
        } else {
            (MediaType::Array, MediaType::Delimited)
        };
        let mut listed = headers
            .get_all(ACCEPT)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split([',', ';']));
        let known = listed.find_map(|name| match name.trim() {
            DELIMITED => Some(MediaType::Delimited),
            OBJECTS => Some(MediaType::Objects),
            PROTOBUF => Some(MediaType::Protobuf),
            "application/json" => Some(for_json),
            _ => None,
        });
        known.unwrap_or(usual)
    }

    fn name(self) -> &'static str {
        match self {
            MediaType::Delimited => DELIMITED,
            MediaType::Array => "application/json",
            MediaType::Objects => OBJECTS,
            MediaType::Protobuf => PROTOBUF,
        }
    }
}

/// Bytes that are charged to the large-row budget until they are dropped.
struct ReservedBytes(Vec<u8>, Option<RowReservation>);

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<ReservedBytes> for Bytes {
    fn from(charged: ReservedBytes) -> Bytes {
        if charged.1.is_some() {
            Bytes::from_owner(charged)
        } else {
            charged.0.into()
        }
    }
}

struct BodyWriter {
    media: MediaType,
    schema: Option<Arc<LogicalSchema>>,
    protobuf: Option<Serde>,
    /// Whether the last element's separator is written. Line-based clients need it at once.
    is_separated: bool,
    is_ended: bool,
    out: Vec<u8>,
    /// The reservation for the large row in `out`, which ends a chunk.
    charge: Option<RowReservation>,
}

impl BodyWriter {
    /// Starts a body with `head`, the query's id and schema. Without one, it is plain lines.
    fn new(media: MediaType, head: Option<(String, Arc<LogicalSchema>)>) -> Result<BodyWriter> {
        let mut writer = BodyWriter {
            media,
            schema: None,
            protobuf: None,
            is_separated: true,
            is_ended: false,
            out: Vec::with_capacity(512),
            charge: None,
        };

        let Some((id, schema)) = head else {
            return Ok(BodyWriter {
                media: MediaType::Delimited,
                ..writer
            });
        };

        if media != MediaType::Delimited {
            writer.out.push(b'[');
        }

        match media {
            MediaType::Delimited | MediaType::Array => {
                writer.element(|out| write_columns(out, &id, &schema.columns))
            }
            MediaType::Objects => {
                writer.json(&json!({ "header": { "queryId": id, "schema": schema.to_string() } }))
            }
            MediaType::Protobuf => {
                let columns: Vec<_> = schema
                    .columns
                    .iter()
                    .map(|column| Column::value(column.name.clone(), column.sql_type.clone()))
                    .collect();
                writer.protobuf = Some(Serde::new(
                    &FormatSpec::new(Format::ProtobufNoSr),
                    Part::Value,
                    &columns,
                    None,
                )?);

                let text = schema_of(&FormatSpec::new(Format::Protobuf), &columns)?
                    .map(|schema| schema.text.to_string());
                writer.json(&json!({
                    "header": { "queryId": id, "schema": schema.to_string(), "protoSchema": text },
                }));
            }
        }

        writer.schema = Some(schema);
        Ok(writer)
    }

    fn write_separator(&mut self) {
        if !std::mem::replace(&mut self.is_separated, true) {
            self.out.extend(if self.media == MediaType::Array {
                &b","[..]
            } else {
                b",\n"
            });
        }
    }

    fn element(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.write_separator();
        write(&mut self.out);
        self.is_separated = self.media == MediaType::Delimited;
        self.out.extend(self.is_separated.then_some(b'\n'));
    }

    fn write(&mut self, event: Event) {
        if self.is_ended {
            return;
        }

        let schema = self.schema.clone();
        let has_objects = matches!(self.media, MediaType::Objects | MediaType::Protobuf);
        let is_last = event.is_last();

        let columns = schema.as_ref().map_or(&[][..], |schema| &schema.columns);
        match event {
            Event::Row(row) => match self.protobuf.as_ref().map(|serde| serde.to_bytes("", &row)) {
                None if has_objects => self.element(|out| write_object(out, &row, columns, false)),
                None => self.element(|out| write_row(out, &row, columns)),
                Some(Ok(bytes)) => self.json(&json!({
                    "row": { "protobufBytes": STANDARD.encode(bytes.unwrap_or_default()) },
                })),
                Some(Err(error)) => self.write(Event::Failed(ApiError::new(
                    SERVER_ERROR,
                    format!("Cannot write a row in Protobuf: {error}"),
                ))),
            },
            Event::Tombstone(row) if has_objects => {
                self.element(|out| write_object(out, &row, columns, true))
            }
            Event::Line(line) => self.element(|out| out.extend(line.bytes())),
            Event::Large(event, charge) => {
                run_blocking(|| self.write(*event));
                self.charge = Some(charge);
            }
            Event::End(Some(message)) if has_objects => {
                self.json(&json!({ "finalMessage": message }))
            }
            Event::Failed(refusal) if has_objects => {
                self.json(&json!({ "errorMessage": refusal.to_json() }))
            }
            Event::Failed(refusal) => self.json(&refusal.to_json()),
            Event::Tombstone(_) | Event::End(_) => {}
        }

        if is_last {
            self.is_ended = true;
            if self.media != MediaType::Delimited {
                self.out.push(b']');
            }
        }
    }

    fn json(&mut self, value: &serde_json::Value) {
        self.element(|out| _ = serde_json::to_writer(out, value));
    }

    /// Drains the buffered output. `ends_with_message` means another element will follow.
    fn take(&mut self, ends_with_message: bool) -> Bytes {
        if ends_with_message && !self.is_ended && self.media != MediaType::Array {
            self.write_separator();
        }
        ReservedBytes(std::mem::take(&mut self.out), self.charge.take()).into()
    }
}

fn write_columns(out: &mut Vec<u8>, id: &str, columns: &[Column]) {
    out.extend(br#"{"queryId":"#);
    write_string(out, id);
    out.extend(br#","columnNames":"#);
    write_list(out, b"[]", columns.iter(), |out, column| {
        write_string(out, &column.name)
    });
    out.extend(br#","columnTypes":"#);
    write_list(out, b"[]", columns.iter(), |out, column| {
        write_string(out, &column.sql_type.to_string())
    });
    out.push(b'}');
}

fn write_object(out: &mut Vec<u8>, row: &Row, columns: &[Column], is_tombstone: bool) {
    out.extend(br#"{"row":{"columns":"#);
    write_row(out, row, columns);
    out.extend(if is_tombstone {
        &br#","tombstone":true}}"#[..]
    } else {
        b"}}"
    });
}

/// The error for a query that died without a final event, so that it does not look complete.
fn truncation_error() -> Event {
    Event::Failed(ApiError::new(SERVER_ERROR, "The query ended unexpectedly."))
}

impl QueryResponse {
    /// `ends_with_message` is true if the last event will carry a final message or error.
    pub(crate) fn into_response(
        self,
        media: MediaType,
        ends_with_message: bool,
    ) -> Result<Response<Bytes>> {
        let content_type = if self.head.is_some() {
            media.name()
        } else {
            "text/plain; charset=utf-8"
        };

        // Nested column types can make the header far larger than the statement.
        let is_nested = self.head.as_ref().is_some_and(|(_, schema)| {
            schema.columns.iter().any(|column| {
                matches!(
                    column.sql_type,
                    SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_)
                )
            })
        });

        let writer = if is_nested && self.more.is_some() {
            run_blocking(|| BodyWriter::new(media, self.head))
        } else {
            BodyWriter::new(media, self.head)
        };
        let mut writer = writer.map_err(|error| ApiError::new(BAD_STATEMENT, error.message))?;
        self.ready.into_iter().for_each(|event| writer.write(event));

        let mut response = response(content_type, writer.take(ends_with_message));
        let Some(mut more) = self.more else {
            return Ok(response);
        };

        let body = continue_body(&mut response);
        tokio::spawn(async move {
            while !writer.is_ended {
                tokio::select! {
                    () = body.closed() => return,
                    event = more.recv() => writer.write(event.unwrap_or_else(truncation_error)),
                }

                while writer.out.len() < CHUNK_BYTES
                    && writer.charge.is_none()
                    && let Ok(event) = more.try_recv()
                {
                    writer.write(event);
                }

                let piece = writer.take(ends_with_message);
                if !piece.is_empty() && body.send(piece).await.is_err() {
                    return;
                }

                // Yield, so that a fast client reading wide rows cannot starve other requests.
                tokio::task::yield_now().await;
            }
        });

        Ok(response)
    }

    /// Sends the schema and then each row as a separate WebSocket message.
    pub(crate) async fn send_to(mut self, socket: mpsc::Sender<Message>) {
        let columns = self
            .head
            .as_ref()
            .map_or(&[][..], |(_, schema)| &schema.columns);
        if self.head.is_some()
            && socket
                .send(Message::Text(fields(columns).to_string().into()))
                .await
                .is_err()
        {
            return;
        }

        let mut ready = self.ready.into_iter();
        loop {
            let event = match (ready.next(), &mut self.more) {
                (None, Some(more)) => tokio::select! {
                    () = socket.closed() => return,
                    event = more.recv() => event,
                },
                (event, _) => event,
            };

            let text = match event.unwrap_or_else(truncation_error) {
                Event::End(_) => {
                    return socket
                        .send(Message::Close(1000, "done".to_owned()))
                        .await
                        .unwrap_or(());
                }
                Event::Failed(refusal) => return close_with_error(&socket, refusal).await,
                Event::Large(event, charge) => {
                    ReservedBytes(run_blocking(|| message_text(&event, columns)), Some(charge))
                }
                event => ReservedBytes(message_text(&event, columns), None),
            };
            if socket.send(Message::Text(text.into())).await.is_err() {
                return;
            }
        }
    }
}

/// Encodes a row or PRINT line as a WebSocket message.
fn message_text(event: &Event, columns: &[Column]) -> Vec<u8> {
    let mut out = Vec::new();
    match event {
        Event::Row(row) => write_object(&mut out, row, columns, false),
        Event::Tombstone(row) => write_object(&mut out, row, columns, true),
        Event::Line(line) => write_string(&mut out, line),
        Event::Large(..) | Event::End(_) | Event::Failed(_) => {}
    }
    out
}

/// Closes a WebSocket with an error. The close frame truncates it, so a message is sent first.
pub(crate) async fn close_with_error(socket: &mpsc::Sender<Message>, refusal: ApiError) {
    let _ = socket
        .send(Message::Text(
            json!({ "error": refusal.message }).to_string().into(),
        ))
        .await;
    // The WebSocket close codes for unacceptable data and for an internal error.
    let close_code = if refusal.code < SERVER_ERROR {
        1003
    } else {
        1011
    };
    let _ = socket
        .send(Message::Close(close_code, refusal.message))
        .await;
}
