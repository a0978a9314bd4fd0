//! Reads a pull query's rows from the state store, within its timeout.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_sql::{PullError, PullRows};
use ottla_sql_functions::{OverBudget, row_bytes};
use ottla_sql_language::{LogicalSchema, Row};
use ottla_streams_core::StreamsError;
use tokio::runtime::Handle;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout_at;

use crate::api_error::{ApiError, Result, SERVER_ERROR, unavailable};
use crate::config::Config;
use crate::forwarded::RemoteRows;
use crate::json::to_forwarded_value;
use crate::outbox::Outbox;
use crate::query_response::Event;

/// The limits on the first batch of rows.
pub(crate) const FIRST_BATCH_ROWS: usize = 64;
const FIRST_BATCH_BYTES: usize = 256 << 10;
/// How long the first batch may occupy a request thread.
const FIRST_BATCH_TIME_LIMIT: Duration = Duration::from_millis(20);

pub(crate) fn to_api_error(error: StreamsError) -> ApiError {
    if matches!(error, StreamsError::Unavailable(_)) {
        unavailable(error)
    } else {
        ApiError::new(SERVER_ERROR, error)
    }
}

pub(crate) struct LookUp {
    pub(crate) config: Arc<Config>,
    pub(crate) schema: Arc<LogicalSchema>,
    /// Rows from other servers, which are sent before local rows.
    pub(crate) remote_rows: RemoteRows,
    pub(crate) own: PullRows,
    /// How many more rows LIMIT allows.
    pub(crate) left: usize,
    pub(crate) is_plain: bool,
    pub(crate) is_for_server: bool,
    /// Extended by the time spent waiting for the client or other servers.
    pub(crate) deadline: Instant,
    /// A row that was too large for the first batch.
    pub(crate) deferred_row: Option<Row>,
}

enum Step {
    Row(Row),
    Dropped,
    End,
}

impl LookUp {
    /// Returns the next row, taking those of other servers before this server's own.
    fn step(&mut self, now: Instant) -> Result<Step> {
        if let Some(row) = self.deferred_row.take() {
            return Ok(Step::Row(row));
        }
        if self.left == 0 {
            return Ok(Step::End);
        }

        // Time spent waiting for other servers does not count towards the timeout.
        let may_wait = !self.remote_rows.is_complete();
        let forwarded = self.remote_rows.next_row()?;
        if may_wait {
            self.deadline += now.elapsed();
        }

        let budgets = &self.config.budgets;
        let row = match forwarded {
            Some(row) => row,
            None if now > self.deadline => return Err(budgets.refusal(&OverBudget::Deadline)),
            None => {
                let _turn = (!self.is_plain)
                    .then(|| acquire_permit(&self.config, self.deadline))
                    .transpose()?;
                match self.own.step(Some(self.deadline)) {
                    None => return Ok(Step::End),
                    Some(Ok(None)) => return Ok(Step::Dropped),
                    Some(Ok(Some(row))) => row,
                    Some(Err(PullError::Store(error))) => return Err(to_api_error(error)),
                    Some(Err(PullError::Budget(over))) => return Err(budgets.refusal(&over)),
                }
            }
        };

        self.left -= 1;
        Ok(Step::Row(if self.is_for_server {
            row.iter().map(to_forwarded_value).collect()
        } else {
            row
        }))
    }

    /// Returns the first batch of events. Only plain queries may run it on a request thread.
    pub(crate) fn first_rows(&mut self, is_wanted: impl Fn() -> bool) -> Result<Vec<Event>> {
        let began = Instant::now();
        let mut events = Vec::new();
        let mut bytes = 0;
        let mut now = began;
        while events.len() < FIRST_BATCH_ROWS
            && is_wanted()
            && !(self.is_plain && now - began > FIRST_BATCH_TIME_LIMIT)
        {
            match self.step(now)? {
                Step::Row(row) => {
                    bytes += row_bytes(&row, &self.schema.columns);
                    if bytes > FIRST_BATCH_BYTES {
                        self.deferred_row = Some(row);
                        break;
                    }
                    events.push(Event::Row(row));
                }
                Step::Dropped => {}
                Step::End => {
                    events.push(Event::End(None));
                    break;
                }
            }

            now = Instant::now();
        }

        Ok(events)
    }

    /// Sends the remaining rows and the final event. Blocks.
    pub(crate) fn send_rest(mut self, outbox: &Outbox) {
        let last = self
            .send_rows(outbox)
            .map_or_else(Event::Failed, |()| Event::End(None));
        let _ = outbox.events.blocking_send(last);
    }

    fn send_rows(&mut self, outbox: &Outbox) -> Result<()> {
        while !outbox.events.is_closed() {
            match self.step(Instant::now())? {
                Step::Row(row) => {
                    let began = Instant::now();
                    outbox.blocking_send(Event::Row(row))?;
                    self.deadline += began.elapsed();
                }
                Step::Dropped => {}
                Step::End => break,
            }
        }
        Ok(())
    }
}

fn acquire_permit(config: &Config, deadline: Instant) -> Result<SemaphorePermit<'_>> {
    let permits = &config.budgets.pull_permits;
    let waited = || {
        Handle::current()
            .block_on(timeout_at(deadline.into(), permits.acquire()))
            .ok()?
            .ok()
    };
    permits
        .try_acquire()
        .ok()
        .or_else(waited)
        .ok_or_else(|| config.budgets.refusal(&OverBudget::Deadline))
}
