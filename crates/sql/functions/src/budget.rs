//! Per-row memory and time budgets, covering all columns and intermediate values.
//!
//! An oversized value becomes NULL. An oversized row fails the query, because the error cannot be
//! attributed to a single column.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ottla_sql_language::{Column, SqlError, SqlType, Value};

use crate::limits::ELEMENT_BYTES;

pub const ROW_BYTES: &str = "ksql.query.row.max.bytes";
pub const LARGE_ROWS_BYTES: &str = "ksql.query.large.rows.max.bytes";
pub const ROW_TIMEOUT: &str = "ksql.query.row.timeout.ms";

/// Rows above this size are also charged to the shared budget for large rows.
pub const LARGE_ROW_MIN_BYTES: usize = 1 << 20;
/// Steps between clock checks; most rows need none. A call is one step, plus one per KiB.
const STEPS_PER_CHECK: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OverBudget {
    #[error("A row takes more than {0} bytes. Select less, or raise {ROW_BYTES}.")]
    Row(usize),
    #[error(
        "The large rows of all queries together take more than {0} bytes. Try again, or raise \
         {LARGE_ROWS_BYTES}."
    )]
    LargeRows(usize),
    #[error(
        "A row takes more than {} ms to compute. Simplify the query, or raise {ROW_TIMEOUT}.",
        .0.as_millis()
    )]
    RowTime(Duration),
    /// The deadline given to [`Meter::with_deadline`] has passed.
    #[error("The query has run out of time.")]
    Deadline,
}

impl From<OverBudget> for SqlError {
    fn from(over: OverBudget) -> SqlError {
        SqlError::new(over.to_string())
    }
}

/// Memory and time limits shared by a server's queries. Unlimited by default.
#[derive(Debug)]
pub struct Budget {
    row_bytes: usize,
    large_rows_bytes: usize,
    row_time: Duration,
    /// Rows up to this size are below both memory limits.
    small_bytes: usize,
    taken: AtomicUsize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(usize::MAX, usize::MAX, Duration::MAX)
    }
}

impl Budget {
    pub fn new(row_bytes: usize, large_rows_bytes: usize, row_time: Duration) -> Budget {
        Budget {
            row_bytes,
            large_rows_bytes,
            row_time,
            small_bytes: row_bytes.min(LARGE_ROW_MIN_BYTES),
            taken: AtomicUsize::new(0),
        }
    }

    /// Reserves memory for a large row until the returned guard is dropped.
    pub fn charge(self: &Arc<Budget>, bytes: usize) -> Result<MemoryReservation, OverBudget> {
        let mut charge = MemoryReservation {
            budget: Arc::clone(self),
            bytes: 0,
        };
        charge.raise_to(bytes).map(|()| charge)
    }
}

/// A reservation from the shared budget for large rows.
pub struct MemoryReservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl MemoryReservation {
    fn raise_to(&mut self, bytes: usize) -> Result<(), OverBudget> {
        let more = bytes.saturating_sub(self.bytes);
        let limit = self.budget.large_rows_bytes;
        let add = |taken: usize| taken.checked_add(more).filter(|sum| *sum <= limit);
        self.budget
            .taken
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .map_err(|_| OverBudget::LargeRows(limit))?;
        self.bytes += more;
        Ok(())
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.budget.taken.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Estimates a row's size, both in memory and serialized.
pub fn row_bytes(row: &[Value], columns: &[Column]) -> usize {
    row.iter()
        .zip(columns)
        .map(|(value, column)| ELEMENT_BYTES + size_of(value, Some(&column.sql_type)))
        .sum()
}

/// Estimates a value's size, including the field names that JSON repeats for each struct.
#[inline]
pub(crate) fn size_of(value: &Value, sql_type: Option<&SqlType>) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Decimal(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            nested_size(value, sql_type)
        }
        _ => 0,
    }
}

fn nested_size(value: &Value, sql_type: Option<&SqlType>) -> usize {
    match (value, sql_type) {
        // A decimal digit takes a little over three bits.
        (Value::Decimal(number), _) => number.as_bigint_and_scale().0.bits() as usize / 3,
        (Value::Struct(values), Some(SqlType::Struct(fields))) => values
            .iter()
            .zip(fields.iter())
            .map(|(value, field)| {
                ELEMENT_BYTES + field.name.len() + size_of(value, Some(&field.sql_type))
            })
            .sum(),
        (Value::Array(items) | Value::Struct(items), _) => {
            let of_items = if let Some(SqlType::Array(of_items)) = sql_type {
                Some(&**of_items)
            } else {
                None
            };
            items
                .iter()
                .map(|item| ELEMENT_BYTES + size_of(item, of_items))
                .sum()
        }
        (Value::Map(entries), _) => {
            let of_values = if let Some(SqlType::Map(_, of_values)) = sql_type {
                Some(&**of_values)
            } else {
                None
            };
            entries
                .iter()
                .map(|(key, value)| ELEMENT_BYTES + size_of(key, None) + size_of(value, of_values))
                .sum()
        }
        _ => 0,
    }
}

/// Tracks the memory and time used by all expressions of one row.
#[derive(Default)]
pub struct Meter {
    /// The total size of the live values, in bytes.
    pub(crate) held: usize,
    steps: usize,
    first_check: Option<Instant>,
    deadline: Option<Instant>,
    charge: Option<MemoryReservation>,
}

impl Meter {
    pub fn with_deadline(deadline: Option<Instant>) -> Meter {
        Meter {
            deadline,
            ..Meter::default()
        }
    }

    /// Charges for a value that stays live until the row is complete.
    #[inline]
    pub fn keep(
        &mut self,
        budget: &Arc<Budget>,
        value: &Value,
        sql_type: Option<&SqlType>,
    ) -> Result<(), OverBudget> {
        self.keep_bytes(budget, size_of(value, sql_type))
    }

    #[inline]
    pub(crate) fn keep_bytes(
        &mut self,
        budget: &Arc<Budget>,
        bytes: usize,
    ) -> Result<(), OverBudget> {
        self.held += ELEMENT_BYTES + bytes;
        self.ensure_capacity(budget, 0)
    }

    #[inline]
    pub(crate) fn ensure_capacity(
        &mut self,
        budget: &Arc<Budget>,
        bytes: usize,
    ) -> Result<(), OverBudget> {
        if self.held + bytes <= budget.small_bytes {
            Ok(())
        } else {
            self.grow(budget, self.held + bytes)
        }
    }

    #[cold]
    fn grow(&mut self, budget: &Arc<Budget>, bytes: usize) -> Result<(), OverBudget> {
        if bytes > budget.row_bytes {
            return Err(OverBudget::Row(budget.row_bytes));
        }
        self.charge
            .get_or_insert_with(|| MemoryReservation {
                budget: Arc::clone(budget),
                bytes: 0,
            })
            .raise_to(bytes)
    }

    /// Accounts for one operation on `bytes` bytes.
    #[inline]
    pub(crate) fn step(&mut self, budget: &Budget, bytes: usize) -> Result<(), OverBudget> {
        self.steps += 1 + (bytes >> 10);
        if self.steps < STEPS_PER_CHECK {
            Ok(())
        } else {
            self.check_clock(budget)
        }
    }

    #[cold]
    fn check_clock(&mut self, budget: &Budget) -> Result<(), OverBudget> {
        let now = Instant::now();
        if self.deadline.is_some_and(|deadline| now > deadline) {
            return Err(OverBudget::Deadline);
        }
        if now.duration_since(*self.first_check.get_or_insert(now)) > budget.row_time {
            return Err(OverBudget::RowTime(budget.row_time));
        }
        self.steps = 0;
        Ok(())
    }
}
