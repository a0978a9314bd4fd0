//! A query's temporary SQLite database, and the callbacks that evaluate expressions for it.

use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use anyhow::anyhow;
use ottla_sql_language::Value;
use parking_lot::{Mutex, MutexGuard};
use rusqlite::functions::{self, Context, FunctionFlags, WindowAggregate};
use rusqlite::types::{Value as Stored, ValueRef};
use rusqlite::{Connection, ErrorCode};

use super::reading::{CANCELLED, Store, emit};
use crate::aggregates::{Accumulator, Aggregate};
use crate::encoding::{from_sqlite, to_sqlite};
use crate::evaluation::Frame;
use crate::function::{Failure, Outcome};
use crate::limits::GROUP_MEMORY_ADVICE;
use crate::limits::Limits;
use crate::plan::QueryPlan;
use crate::tables::Host;
use crate::types::Type;

/// The memory limit for SQLite's page cache, and for each sort.
const MAX_CACHE_BYTES: usize = 16 << 20;
/// The minimum memory allowance for all of a query's aggregate states combined.
const SMALL_STATES_BYTES: usize = 1 << 20;
/// The number of SQLite instructions between cancellation checks.
const CANCEL_CHECK_INSTRUCTIONS: i32 = 10_000;
/// The number of error messages that are buffered. Further errors are only counted.
const MAX_BUFFERED_FAILURES: usize = 16;
/// SQLite requires a recursive CTE's step to be a single SELECT.
const RECURSIVE_STEP_ERROR: &str = "The step of a recursion can only join, filter and select its \
                                    rows. Move DISTINCT, GROUP BY, UNNEST, window functions and \
                                    subqueries of FROM to a WITH before it, or to the query after \
                                    it.";

#[derive(Default)]
struct CallbackState {
    frame: Frame,
    further_failures: u64,
    /// The fatal error raised by a callback, if any.
    fatal: Option<String>,
    /// Also checked in callbacks, which may be slow but count as one SQLite instruction.
    is_cancelled: Arc<AtomicBool>,
}

#[derive(Clone)]
struct Callbacks(Arc<Mutex<CallbackState>>);

impl Callbacks {
    fn lock(&self) -> MutexGuard<'_, CallbackState> {
        self.0.lock()
    }

    /// Runs the body of a SQLite callback unless cancelled, and keeps the first fatal error.
    fn compute(
        &self,
        compute: impl FnOnce(&mut Frame) -> Result<Stored, String>,
    ) -> rusqlite::Result<Stored> {
        let shared = &mut *self.lock();
        let computed = if shared.is_cancelled.load(Relaxed) {
            Err(CANCELLED.to_owned())
        } else {
            compute(&mut shared.frame)
        };
        shared.further_failures += shared
            .frame
            .failures
            .len()
            .saturating_sub(MAX_BUFFERED_FAILURES) as u64;
        shared.frame.failures.truncate(MAX_BUFFERED_FAILURES);
        computed.map_err(|fatal| {
            rusqlite::Error::UserFunctionError(shared.fatal.get_or_insert(fatal).clone().into())
        })
    }

    fn null_unless_fatal(&self, outcome: Outcome) -> rusqlite::Result<Stored> {
        self.compute(|frame| {
            frame
                .null_unless_fatal(outcome)
                .map(|value| to_sqlite(&value))
        })
    }
}

pub(super) struct Database {
    connection: Connection,
    calling: Callbacks,
    pub(super) max_bytes: usize,
    /// The total size of all aggregate states.
    state_bytes: Arc<AtomicUsize>,
}

impl Database {
    /// Opens an anonymous database, which spills to an unlinked file only when its cache is full.
    pub(super) fn open(limits: &Limits) -> anyhow::Result<Database> {
        let mut connection = Connection::open("")?;
        let is_cancelled = limits.is_cancelled.clone();
        connection.progress_handler(
            CANCEL_CHECK_INSTRUCTIONS,
            Some(move || is_cancelled.load(Relaxed)),
        )?;

        let calling = Callbacks(Arc::new(Mutex::new(CallbackState {
            is_cancelled: limits.is_cancelled.clone(),
            ..CallbackState::default()
        })));
        let database = Database {
            connection,
            calling,
            max_bytes: limits.max_bytes,
            state_bytes: Arc::default(),
        };
        let kib = (limits.max_bytes / 16).min(MAX_CACHE_BYTES) >> 10;
        database.execute(&format!(
            "PRAGMA journal_mode = OFF; PRAGMA temp_store = FILE; PRAGMA cache_size = -{kib}; BEGIN"
        ))?;

        let only = SingleRow(database.calling.clone());
        database.checked(database.connection.create_aggregate_function(
            "only",
            1,
            FunctionFlags::default(),
            only,
        ))?;
        Ok(database)
    }

    /// Converts a SQLite error to one for the user, preferring a callback's fatal error.
    fn checked<T>(&self, result: rusqlite::Result<T>) -> anyhow::Result<T> {
        result.map_err(|error| {
            match (self.calling.lock().fatal.take(), error.sqlite_error_code()) {
                (Some(fatal), _) => anyhow!(fatal),
                (_, Some(ErrorCode::OperationInterrupted)) => anyhow!(CANCELLED),
                (
                    _,
                    Some(ErrorCode::DiskFull | ErrorCode::CannotOpen | ErrorCode::SystemIoFailure),
                ) => {
                    anyhow!(
                        "The query cannot write its temporary files: {error}. Set TMPDIR to a \
                         directory with more room."
                    )
                }
                _ => {
                    // Omit the generated SQL from the message.
                    let cause = if let rusqlite::Error::SqlInputError { msg, .. } = error {
                        msg
                    } else {
                        error.to_string()
                    };
                    if cause == "circular reference: working" {
                        return anyhow!(RECURSIVE_STEP_ERROR);
                    }
                    anyhow!(
                        "SQLite cannot run a query of this shape or size: {cause}. Split it into \
                         simpler steps with WITH."
                    )
                }
            }
        })
    }

    pub(super) fn execute(&self, statements: &str) -> anyhow::Result<()> {
        self.checked(self.connection.execute_batch(statements))
    }

    pub(super) fn insert(&self, statement: &str) -> anyhow::Result<u64> {
        self.execute(statement).map(|()| self.connection.changes())
    }

    /// Lets `fill` insert rows of `width` values. Also returns the row count.
    pub(super) fn fill<T>(
        &self,
        table: &str,
        width: usize,
        fill: impl FnOnce(Store<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<(T, u64)> {
        let places = if width == 0 {
            "NULL".to_owned()
        } else {
            vec!["?"; width].join(", ")
        };
        let mut statement = self.checked(
            self.connection
                .prepare(&format!("INSERT INTO {table} VALUES ({places})")),
        )?;
        let mut count = 0;
        let filled = fill(&mut |values| {
            for (value, place) in values.zip(1_usize..) {
                self.checked(statement.raw_bind_parameter(place, to_sqlite(value)))?;
            }
            count += 1;
            self.checked(statement.raw_execute()).map(drop)
        })?;
        Ok((filled, count))
    }

    /// Runs `statement` and emits its rows, until the host wants no more.
    pub(super) fn each_row(
        &self,
        statement: &str,
        program: &QueryPlan,
        host: &mut dyn Host,
    ) -> anyhow::Result<()> {
        let mut statement = self.checked(self.connection.prepare(statement))?;
        let mut rows = statement.raw_query();
        let mut frame = Frame::default();
        while let Some(row) = self.checked(rows.next())? {
            frame.row_bytes = 0;
            for (index, id) in program.outputs.iter().enumerate() {
                frame.set(
                    *id,
                    from_sqlite(self.checked(row.get_ref(index))?, &program.types[id.0]),
                );
            }
            self.report_failures(host);
            if !emit(&program.shown, &mut frame, host)? {
                break;
            }
        }
        Ok(())
    }

    /// Reports the buffered failures, repeating the last for each one that did not fit the buffer.
    pub(super) fn report_failures(&self, host: &mut dyn Host) {
        let shared = &mut *self.calling.lock();
        let further = std::mem::take(&mut shared.further_failures) as usize;
        let repeated = shared
            .frame
            .failures
            .last()
            .into_iter()
            .flat_map(|last| std::iter::repeat_n(last, further));
        shared
            .frame
            .failures
            .iter()
            .chain(repeated)
            .for_each(|message| host.report(message, false));
        shared.frame.failures.clear();
    }

    /// Registers a scalar function. SQLite evaluates deterministic nullary functions only once.
    pub(super) fn define_scalar(
        &self,
        name: &str,
        is_deterministic: bool,
        body: impl Fn(&Context<'_>, &mut Frame) -> Result<Stored, String> + Send + 'static,
    ) -> anyhow::Result<()> {
        let flags = FunctionFlags::default()
            | if is_deterministic {
                FunctionFlags::SQLITE_DETERMINISTIC
            } else {
                FunctionFlags::empty()
            };
        let calling = self.calling.clone();
        let last_bytes = Cell::new(0);

        // SQLite retains each function's last result, so their sum is the row's size.
        let counted = move |context: &Context<'_>, frame: &mut Frame| {
            frame.row_bytes -= last_bytes.take();
            let others = frame.row_bytes;
            let result = body(context, frame)?;
            last_bytes.set(ValueRef::from(&result).as_bytes().map_or(0, <[u8]>::len));
            frame.row_bytes = others + last_bytes.get();
            Ok(result)
        };

        self.checked(
            self.connection
                .create_scalar_function(name, -1, flags, move |context| {
                    calling.compute(|frame| counted(context, frame))
                }),
        )
    }

    pub(super) fn define_aggregate(
        &self,
        name: &str,
        aggregate: &Aggregate,
        types: Vec<Type>,
        is_sliding: bool,
    ) -> anyhow::Result<()> {
        let folding = SqliteAggregate {
            aggregate: aggregate.clone(),
            types,
            is_sliding,
            max_bytes: self.max_bytes,
            state_bytes: self.state_bytes.clone(),
            result_bytes: Cell::new(0),
            calling: self.calling.clone(),
        };
        self.checked(self.connection.create_window_function(
            name,
            -1,
            FunctionFlags::default(),
            folding,
        ))
    }
}

struct SqliteAggregate {
    aggregate: Aggregate,
    types: Vec<Type>,
    is_sliding: bool,
    max_bytes: usize,
    state_bytes: Arc<AtomicUsize>,
    /// The size of the last result, which SQLite keeps as a part of the row.
    result_bytes: Cell<usize>,
    calling: Callbacks,
}

struct State {
    /// Unwind-safe, because a panic fails the query and the accumulator is never used again.
    accumulator: AssertUnwindSafe<Box<dyn Accumulator>>,
    /// This state's contribution to `total`.
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl State {
    /// Re-measures this state, and returns the new total size of all states.
    fn update_memory_usage(&mut self) -> usize {
        self.total.fetch_sub(self.bytes, Relaxed);
        self.bytes = self.accumulator.bytes();
        self.total.fetch_add(self.bytes, Relaxed) + self.bytes
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

impl SqliteAggregate {
    fn start(&self) -> State {
        let accumulator = if self.is_sliding {
            self.aggregate.start_sliding()
        } else {
            self.aggregate.start()
        };
        State {
            accumulator: AssertUnwindSafe(accumulator),
            bytes: 0,
            total: self.state_bytes.clone(),
        }
    }

    /// Checks a window function's FILTER, which is passed as an extra argument.
    fn is_filtered_out(&self, context: &Context<'_>) -> bool {
        context.len() > self.types.len()
            && matches!(
                context.get_raw(self.types.len()),
                ValueRef::Null | ValueRef::Integer(0)
            )
    }

    fn after(&self, step: Outcome<()>) -> rusqlite::Result<()> {
        step.or_else(|failure| self.calling.null_unless_fatal(Err(failure)).map(drop))
    }
}

impl functions::Aggregate<State, Stored> for SqliteAggregate {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<State> {
        Ok(self.start())
    }

    fn step(&self, context: &mut Context<'_>, state: &mut State) -> rusqlite::Result<()> {
        if self.is_filtered_out(context) {
            return Ok(());
        }

        let arguments: Vec<Value> = self
            .types
            .iter()
            .enumerate()
            .map(|(index, ty)| from_sqlite(context.get_raw(index), ty))
            .collect();
        self.after(state.accumulator.add(&arguments))?;

        if state.update_memory_usage() <= self.max_bytes.max(SMALL_STATES_BYTES)
            && state.bytes <= self.max_bytes
        {
            return Ok(());
        }

        let name = &self.aggregate.name;
        let megabytes = self.max_bytes >> 20;
        self.after(Err(Failure::Fatal(format!(
            "{name} needs more than {megabytes} MB for one group. {GROUP_MEMORY_ADVICE}"
        ))))
    }

    fn finalize(&self, _: &mut Context<'_>, mut state: Option<State>) -> rusqlite::Result<Stored> {
        self.value(state.as_mut())
    }
}

impl WindowAggregate<State, Stored> for SqliteAggregate {
    fn value(&self, state: Option<&mut State>) -> rusqlite::Result<Stored> {
        let outcome = state.map_or_else(
            || self.start().accumulator.result(),
            |state| state.accumulator.result(),
        );
        self.calling.compute(|frame| {
            let result = to_sqlite(&frame.null_unless_fatal(outcome)?);
            let bytes = ValueRef::from(&result).as_bytes().map_or(0, <[u8]>::len);
            frame.row_bytes -= self.result_bytes.replace(bytes);
            frame.charge(bytes).map(|()| result)
        })
    }

    fn inverse(&self, context: &mut Context<'_>, state: &mut State) -> rusqlite::Result<()> {
        if self.is_filtered_out(context) {
            Ok(())
        } else {
            self.after(state.accumulator.remove_oldest())
        }
    }
}

/// Returns a scalar subquery's only row. SQLite would silently take the first of several.
struct SingleRow(Callbacks);

impl functions::Aggregate<Option<Stored>, Stored> for SingleRow {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Option<Stored>> {
        Ok(None)
    }

    fn step(&self, context: &mut Context<'_>, state: &mut Option<Stored>) -> rusqlite::Result<()> {
        if state.replace(context.get(0)?).is_none() {
            return Ok(());
        }
        let message = "A scalar subquery returned several rows. Use an aggregate, LIMIT 1 or IN.";
        self.0
            .null_unless_fatal(Err(Failure::Fatal(message.to_owned())))
            .map(drop)
    }

    fn finalize(
        &self,
        _: &mut Context<'_>,
        state: Option<Option<Stored>>,
    ) -> rusqlite::Result<Stored> {
        Ok(state.flatten().unwrap_or(Stored::Null))
    }
}
