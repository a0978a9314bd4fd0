//! Passes the records of a table through the steps of a `Read`.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{anyhow, bail};
use ottla_sql_language::{Row, Value};

use crate::evaluation::Frame;
use crate::expression::Expr;
use crate::limits::Limits;
use crate::plan::{Read, Step};
use crate::tables::{Entry, Host};

pub(super) const CANCELLED: &str = "The query was cancelled.";

/// A callback that stores one row.
pub(super) type Store<'a> =
    &'a mut dyn FnMut(&mut dyn Iterator<Item = &Value>) -> anyhow::Result<()>;

/// A callback that gets the frame's row, and returns false to stop.
pub(super) type Take<'a> = &'a mut dyn FnMut(&mut Frame, &mut dyn Host) -> anyhow::Result<bool>;

pub(super) struct Reader<'a> {
    pub(super) host: &'a mut dyn Host,
    pub(super) limits: &'a Limits,
    /// The number of records at the start of the next scan whose errors were already reported.
    pub(super) reported: i64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(host: &'a mut dyn Host, limits: &'a Limits) -> Reader<'a> {
        Reader {
            host,
            limits,
            reported: 0,
        }
    }

    /// The memory that a fast path may use.
    pub(super) fn memory_budget(&self) -> usize {
        self.limits.max_bytes / 4
    }

    /// Calls `take` for each matching record until it returns false. Returns the count read.
    pub(super) fn each(&mut self, read: &Read, take: Take<'_>) -> anyhow::Result<i64> {
        let mut frame = Frame::default();
        let mut row = Row::new();
        let mut counts = vec![0_u64; read.steps.len()];
        // When a scan is repeated, the failures of its first records have already been reported.
        let reported = std::mem::take(&mut self.reported);
        let mut sequence = 0;
        let mut wants_more = !read
            .steps
            .iter()
            .any(|step| matches!(step, Step::Limit { take: Some(0), .. }));
        if wants_more {
            self.host.begin(&read.scan)?;
        }

        while wants_more && let Some(entry) = self.host.next(&mut row)? {
            if self.limits.is_cancelled.load(Relaxed) {
                bail!(CANCELLED);
            }

            read.columns
                .iter()
                .zip(row.drain(..))
                .for_each(|(id, value)| frame.set(*id, value));
            frame.row_bytes = 0;
            frame.set(read.sequence, Value::BigInt(sequence));
            frame.set(read.is_tombstone, Value::Boolean(entry == Entry::Tombstone));

            if apply_steps(&read.steps, &mut counts, &mut frame, &mut wants_more)
                .map_err(|fatal| anyhow!(fatal))?
            {
                wants_more &= take(&mut frame, self.host)?;
            }

            frame
                .failures
                .drain(..)
                .filter(|_| sequence >= reported)
                .for_each(|message| self.host.report(&message, true));
            sequence += 1;
        }

        Ok(sequence)
    }
}

/// Sends a result row to the host. Returns false to stop the query.
pub(super) fn emit(shown: &[Expr], frame: &mut Frame, host: &mut dyn Host) -> anyhow::Result<bool> {
    host.emit(
        shown
            .iter()
            .map(|value| frame.evaluate(value))
            .collect::<Result<_, _>>()
            .map_err(|fatal| anyhow!(fatal))?,
    )
}

/// Returns whether the record passes all steps. `counts` holds the rows that each LIMIT has seen,
/// and `wants_more` is cleared once one is reached.
fn apply_steps(
    steps: &[Step],
    counts: &mut [u64],
    frame: &mut Frame,
    wants_more: &mut bool,
) -> Result<bool, String> {
    for (step, count) in steps.iter().zip(counts) {
        match step {
            Step::Filter(condition) if frame.holds(condition)? => {}
            Step::Filter(_) => return Ok(false),
            Step::Compute(id, value) => {
                let value = frame.evaluate(value)?;
                frame.set(*id, value);
            }
            Step::Limit { skip, take } => {
                *count += 1;
                if *count <= *skip {
                    return Ok(false);
                }
                *wants_more &= take.is_none_or(|take| *count - skip < take);
            }
        }
    }
    Ok(true)
}
