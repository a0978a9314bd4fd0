//! A connection that uses PostgreSQL's simple query protocol, in which all values are text.
//!
//! tokio-postgres does not support replication, and a snapshot must use the connection that created
//! the slot. Using text also lets snapshots and streaming share value conversion.

use std::io;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use ottla_connect_api::{ConnectError, Result};
use ottla_security::stream::Stream;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::reader::Reader;
use super::socket::Socket;
use crate::connection::{Options, server_error};

/// The buffer capacity for each socket read.
pub(super) const READ_BYTES: usize = 256 << 10;

/// Session settings that fix the text format of values and disable the user's timeouts. With
/// `row_security` off, a policy fails a snapshot instead of hiding rows. PostgreSQL 18 reports
/// skipped changes only in a warning. JIT-compiling a catalog query takes longer than running it.
const SETTINGS: [(&str, &str); 12] = [
    ("client_encoding", "UTF8"),
    ("client_min_messages", "warning"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("bytea_output", "hex"),
    ("extra_float_digits", "3"),
    ("standard_conforming_strings", "on"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("row_security", "off"),
    ("jit", "off"),
];

pub(super) struct Frame {
    pub(super) tag: u8,
    pub(super) body: BytesMut,
}

impl Frame {
    fn checked(self) -> Result<Frame> {
        if self.tag == b'E' {
            Err(parse_error_response(&self.body)?)
        } else {
            Ok(self)
        }
    }
}

/// A row of a small result set. Nulls are empty strings.
pub(super) struct Row(Vec<String>);

impl Row {
    pub(super) fn text(&self, column: usize) -> &str {
        self.0.get(column).map_or("", String::as_str)
    }

    pub(super) fn flag(&self, column: usize) -> bool {
        self.text(column) == "t"
    }

    /// Parses a column as an integer. Null is 0.
    pub(super) fn number(&self, column: usize) -> i64 {
        self.text(column).parse().unwrap_or(0)
    }
}

pub(super) struct Session {
    stream: Box<dyn Stream>,
    /// The raw socket under `stream`, which may add TLS.
    socket: Socket,
    input: BytesMut,
    server: String,
    /// The read timeout while a response is expected.
    limit: Duration,
}

impl Session {
    pub(super) async fn open(
        options: &Options,
        replicates: bool,
        limit: Duration,
    ) -> Result<Session> {
        let login = async {
            let socket = Socket::new(options.dial().await?);
            let stream = options.secure(socket.clone()).await?;
            let mut session = Session {
                stream,
                socket,
                input: BytesMut::new(),
                server: "the server".to_owned(),
                limit,
            };
            session.log_in(options, replicates).await?;
            Ok(Session {
                server: options.server(),
                ..session
            })
        };
        options.with_login_timeout(login).await
    }

    /// Sends the startup message, and answers authentication requests until the server is ready.
    async fn log_in(&mut self, options: &Options, replicates: bool) -> Result<()> {
        // The codes of the server's authentication requests.
        const OK: u32 = 0;
        const CLEARTEXT_PASSWORD: u32 = 3;
        const MD5_PASSWORD: u32 = 5;
        const SASL: u32 = 10;
        const SASL_CONTINUE: u32 = 11;
        const SASL_FINAL: u32 = 12;

        let names = [
            ("user", &*options.user),
            ("database", &*options.database),
            ("application_name", &*options.application_name),
        ];
        let parameters = names
            .into_iter()
            .chain(SETTINGS)
            .chain(replicates.then_some(("replication", "database")));
        self.send(|out| frontend::startup_message(parameters, out))
            .await?;

        let missing =
            || ConnectError::config("the server asks for a password: set database.password");
        let password = || {
            options
                .password
                .as_ref()
                .map(|secret| secret.expose().as_bytes())
                .ok_or_else(missing)
        };

        // `Some` while a SCRAM exchange is unfinished.
        let mut scram: Option<ScramSha256> = None;
        loop {
            let frame = self.next().await?;
            // `R` is an authentication request, and `Z` is ReadyForQuery.
            match frame.tag {
                b'R' => {}
                b'Z' if scram.is_none() => return Ok(()),
                b'Z' => {
                    return Err(ConnectError::failed(
                        "the server has not proved that it knows the password",
                    ));
                }
                _ => continue,
            }

            let mut reader = Reader::new(&frame.body);
            match (reader.u32()?, &mut scram) {
                (OK, _) => {}
                (CLEARTEXT_PASSWORD, _) => {
                    let password = password()?;
                    self.send(|out| frontend::password_message(password, out))
                        .await?;
                }
                (MD5_PASSWORD, _) => {
                    let hash = md5_hash(
                        options.user.as_bytes(),
                        password()?,
                        reader.u32()?.to_be_bytes(),
                    );
                    self.send(|out| frontend::password_message(hash.as_bytes(), out))
                        .await?;
                }
                (SASL, scram) => {
                    let scram =
                        scram.insert(ScramSha256::new(password()?, ChannelBinding::unsupported()));
                    self.send(|out| {
                        frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), out)
                    })
                    .await?;
                }
                (SASL_CONTINUE, Some(scram)) => {
                    scram.update(reader.rest()).map_err(ConnectError::failed)?;
                    self.send(|out| frontend::sasl_response(scram.message(), out))
                        .await?;
                }
                (SASL_FINAL, Some(exchange)) => {
                    exchange
                        .finish(reader.rest())
                        .map_err(ConnectError::failed)?;
                    scram = None;
                }
                _ => {
                    return Err(ConnectError::config(
                        "pg_hba.conf asks for a method other than scram-sha-256, md5, password or \
                         cert",
                    ));
                }
            }
        }
    }

    pub(super) async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> Result<()> {
        let mut out = BytesMut::new();
        write(&mut out).map_err(ConnectError::config)?;
        let sent = async {
            self.stream.write_all(&out).await?;
            self.stream.flush().await
        };
        match tokio::time::timeout(self.limit, sent).await {
            Ok(result) => result.map_err(|error| self.lost(&error)),
            Err(_) => Err(self.timeout_error(self.limit)),
        }
    }

    /// Returns a fully buffered message, or the server error that it carries.
    pub(super) fn buffered(&mut self) -> Result<Option<Frame>> {
        self.split_frame()?.map(Frame::checked).transpose()
    }

    /// Peeks at the bodies of the fully buffered `CopyData` messages.
    pub(super) fn peek_copy_data(&self) -> impl Iterator<Item = &[u8]> {
        let mut reader = Reader::new(&self.input);
        std::iter::from_fn(move || {
            let tag = reader.u8().ok()?;
            let length = reader.u32().ok()?.checked_sub(4)?;
            reader.bytes(length as usize).ok().filter(|_| tag == b'd')
        })
    }

    /// Takes the next message from the input buffer, or returns `None` if it is incomplete.
    fn split_frame(&mut self) -> Result<Option<Frame>> {
        let Some(&[tag, a, b, c, d]) = self.input.first_chunk() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes([a, b, c, d]);
        if length < 4 || !tag.is_ascii_alphanumeric() {
            return Err(ConnectError::failed(format!(
                "{} does not speak PostgreSQL's protocol",
                self.server
            )));
        }

        // The length counts its own four bytes, but not the tag.
        let length = length as usize - 4;
        if self.input.len() < 5 + length {
            return Ok(None);
        }

        self.input.advance(5);
        let body = self.input.split_to(length);

        if length > 8 * READ_BYTES {
            // Shrink the buffer, or one large row would hold its memory forever.
            self.input = BytesMut::from(&self.input[..]);
        }

        Ok(Some(Frame { tag, body }))
    }

    /// Reads more bytes without a timeout, and returns the count. Cancel-safe.
    pub(super) async fn fill(&mut self) -> Result<usize> {
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) => Err(self.lost(&"closed by the server")),
            Ok(count) => Ok(count),
            Err(error) => Err(self.lost(&error)),
        }
    }

    /// Sleeps without being woken by incoming data.
    pub(super) async fn pause(&mut self, time: Duration) -> Result<()> {
        self.socket
            .deregister()
            .map_err(|error| self.lost(&error))?;
        tokio::time::sleep(time).await;
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Result<Frame> {
        self.next_frame().await?.checked()
    }

    async fn next_frame(&mut self) -> Result<Frame> {
        loop {
            if let Some(frame) = self.split_frame()? {
                return Ok(frame);
            }
            let filled = tokio::time::timeout(self.limit, self.fill()).await;
            filled.map_err(|_| {
                self.timeout_error(self.limit)
                    .context("database.query.timeout.ms has passed")
            })??;
        }
    }

    /// Sends statements. Read the responses with [`Session::next`].
    pub(super) async fn begin(&mut self, sql: &str) -> Result<()> {
        self.send(|out| frontend::query(sql, out)).await
    }

    /// Runs statements and returns their rows. After an error the session is unusable.
    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.begin(sql).await?;
        let mut rows = Vec::new();
        loop {
            let frame = self.next().await?;
            // `D` is DataRow, and `Z` is ReadyForQuery.
            match frame.tag {
                b'D' => {
                    let cells = Reader::new(&frame.body).data_row()?;
                    rows.push(Row(cells
                        .iter()
                        .map(|cell| String::from_utf8_lossy(cell.unwrap_or_default()).into_owned())
                        .collect()));
                }
                b'Z' => return Ok(rows),
                _ => {}
            }
        }
    }

    /// Runs statements outside a transaction block, and passes their rows to `take`. A server error
    /// is returned as `Some`, and leaves the session usable.
    pub(super) async fn attempt(
        &mut self,
        sql: &str,
        mut take: impl FnMut(&[Option<&[u8]>]),
    ) -> Result<Option<ConnectError>> {
        self.begin(sql).await?;
        let mut refusal = None;
        loop {
            let frame = self
                .next_frame()
                .await
                .map_err(|lost| refusal.take().unwrap_or(lost))?;
            // `D` is DataRow, `E` is ErrorResponse, and `Z` is ReadyForQuery.
            match frame.tag {
                b'D' => take(&Reader::new(&frame.body).data_row()?),
                b'E' => refusal = Some(parse_error_response(&frame.body)?),
                b'Z' => return Ok(refusal),
                _ => {}
            }
        }
    }

    pub(super) async fn query_one(&mut self, sql: &str) -> Result<Row> {
        self.query(sql).await?.pop().ok_or_else(|| {
            ConnectError::failed(format!("{} has returned no row for {sql}", self.server))
        })
    }

    /// Disconnects cleanly, so that the server logs no error.
    pub(super) async fn close(mut self) {
        let terminate = |out: &mut BytesMut| {
            frontend::terminate(out);
            Ok(())
        };
        let _ = self.send(terminate).await;
    }

    fn lost(&self, cause: &dyn std::fmt::Display) -> ConnectError {
        ConnectError::retriable(format!(
            "the connection to {} is lost: {cause}",
            self.server
        ))
    }

    pub(super) fn timeout_error(&self, limit: Duration) -> ConnectError {
        ConnectError::retriable(format!("{} has not answered for {limit:?}", self.server))
    }
}

/// Reads an error or a notice.
pub(super) fn parse_error_response(body: &[u8]) -> Result<ConnectError> {
    let mut reader = Reader::new(body);
    let mut fields = Vec::new();
    while let kind @ 1.. = reader.u8()? {
        fields.push((kind, reader.text()?));
    }
    let field = |wanted: u8| {
        fields
            .iter()
            .find(|(kind, _)| *kind == wanted)
            .map(|(_, text)| &**text)
    };
    // The fields are the SQLSTATE code, the message, the detail and the hint.
    Ok(server_error(
        field(b'C').unwrap_or_default(),
        field(b'M').unwrap_or_default(),
        field(b'D'),
        field(b'H'),
    ))
}

/// Quotes a SQL string literal, assuming `standard_conforming_strings`. Unlike the library's
/// backslash escapes, this also works in replication commands.
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
