//! Reads pull query rows from other servers. Short responses are buffered whole, so that a failure
//! can still set the HTTP status. Long ones are streamed.

use std::collections::VecDeque;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use ottla_resource_limits::run_blocking;
use ottla_sql_language::Row;
use serde_json::value::RawValue;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::api_error::{ApiError, Result, SERVER_ERROR, unavailable};
use crate::json::read_row;
use crate::plans::PullPlan;

/// Responses up to this size are cheap enough to parse on the request thread.
const MAX_INLINE_PARSE_BYTES: usize = 64 << 10;
/// The bytes of each response that are buffered before the first row is sent.
const PREFETCH_BYTES: usize = 1 << 20;
const MAX_LINE_BYTES: usize = 64 << 20;

/// Another server's response: a header line, then a line per row. Any line may be an error.
pub(crate) struct PeerResponse {
    /// Identifies the remote server and its partitions in error messages.
    name: String,
    pull: Arc<PullPlan>,
    /// `None` once it is fully read.
    body: Option<Incoming>,
    read_timeout: Duration,
    received: Vec<u8>,
    /// The number of buffered bytes that form complete lines.
    whole_bytes: usize,
    has_columns: bool,
}

impl PeerResponse {
    pub(crate) fn new(
        name: String,
        pull: Arc<PullPlan>,
        body: Incoming,
        read_timeout: Duration,
    ) -> PeerResponse {
        PeerResponse {
            name,
            pull,
            body: Some(body),
            read_timeout,
            received: Vec::new(),
            whole_bytes: 0,
            has_columns: false,
        }
    }

    /// Prefetches the first rows, or all rows if the response is short.
    pub(crate) async fn first_rows(&mut self) -> Result<Vec<Row>> {
        while self.body.is_some() && self.whole_bytes < PREFETCH_BYTES {
            self.receive().await?;
        }
        if self.whole_bytes > MAX_INLINE_PARSE_BYTES {
            run_blocking(|| self.take_rows())
        } else {
            self.take_rows()
        }
    }

    fn failure(&self, cause: impl Display) -> ApiError {
        unavailable(format_args!("{}: {cause}", self.name))
    }

    /// Waits for the next chunk of the response body, or EOF.
    async fn receive(&mut self) -> Result<()> {
        let Some(body) = &mut self.body else {
            return Ok(());
        };
        let next = timeout(
            self.read_timeout,
            poll_fn(|context| Pin::new(&mut *body).poll_frame(context)),
        )
        .await;
        let next = next.map_err(|_| {
            self.failure(format_args!(
                "no rows within {} ms",
                self.read_timeout.as_millis()
            ))
        })?;
        let Some(frame) = next else {
            (self.body, self.whole_bytes) = (None, self.received.len());
            return Ok(());
        };

        let frame = frame
            .map_err(|_| self.failure("the connection ended in the middle of the response"))?;
        let piece = frame.into_data().unwrap_or_default();
        if let Some(last_break) = piece.iter().rposition(|byte| *byte == b'\n') {
            self.whole_bytes = self.received.len() + last_break + 1;
        }

        self.received.extend_from_slice(&piece);
        if self.received.len() - self.whole_bytes > MAX_LINE_BYTES {
            let message = format!(
                "A row of {} has more than {} MiB. Select less.",
                self.name,
                MAX_LINE_BYTES >> 20
            );
            return Err(ApiError::new(SERVER_ERROR, message));
        }

        Ok(())
    }

    /// Parses the complete lines received so far into rows.
    fn take_rows(&mut self) -> Result<Vec<Row>> {
        let whole: Vec<u8> = self
            .received
            .drain(..std::mem::take(&mut self.whole_bytes))
            .collect();
        let mut lines = whole
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty());
        let columns = &self.pull.query.schema.columns;

        if !self.has_columns {
            let head = lines.next().unwrap_or_default();
            let names = columns
                .iter()
                .map(|column| &*column.name)
                .collect::<serde_json::Value>();
            let has_expected_columns = serde_json::from_slice(head)
                .is_ok_and(|head: serde_json::Value| head["columnNames"] == names);
            if !has_expected_columns {
                return Err(self.failure(error_message(head)));
            }
            self.has_columns = true;
        }

        let row = |line| {
            read_row(
                &serde_json::from_slice::<Vec<&RawValue>>(line).ok()?,
                columns,
            )
        };
        lines
            .map(|line| row(line).ok_or_else(|| self.failure(error_message(line))))
            .collect()
    }
}

fn error_message(line: &[u8]) -> String {
    let error: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    let message = error["message"]
        .as_str()
        .unwrap_or("the response does not match the query's columns");
    let cause = message
        .trim_start_matches("Unable to execute pull query: ")
        .split(". Try again")
        .next()
        .unwrap_or_default();
    cause.trim_end_matches('.').to_owned()
}

#[derive(Default)]
pub(crate) struct RemoteRows {
    rows: VecDeque<Row>,
    /// Unfinished responses, read round-robin so that no server stalls for long.
    unfinished: VecDeque<PeerResponse>,
}

impl RemoteRows {
    /// Adds a peer's prefetched rows, and its response for reading the remainder.
    pub(crate) fn add(&mut self, rows: Vec<Row>, peer: PeerResponse) {
        self.rows.extend(rows);
        if peer.body.is_some() {
            self.unfinished.push_back(peer);
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.unfinished.is_empty()
    }

    /// Returns the next row. May block while responses are still streaming.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row>> {
        while self.rows.is_empty()
            && let Some(mut peer) = self.unfinished.pop_front()
        {
            Handle::current().block_on(peer.receive())?;
            let rows = peer.take_rows()?;
            self.add(rows, peer);
        }
        Ok(self.rows.pop_front())
    }
}
