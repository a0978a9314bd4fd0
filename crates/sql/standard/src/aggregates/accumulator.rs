//! Resolved aggregate functions, and their accumulators for one group or window frame.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use ottla_sql_functions::bytes_of;
use ottla_sql_language::Value;

use crate::encoding::encode_key;
use crate::function::{Failure, Outcome};
use crate::types::Type;

/// The memory limit per aggregate and group or frame.
const MAX_STATE_BYTES: usize = 256 << 20;

pub(crate) trait Accumulator: Send {
    /// Adds one row's arguments, including NULLs.
    fn add(&mut self, arguments: &[Value]) -> Outcome<()>;

    /// Removes the oldest row. Supported only after `Aggregate::start_sliding`.
    fn remove_oldest(&mut self) -> Outcome<()> {
        Err(Failure::Fatal(
            "This aggregate does not support sliding frames. Start the frame at UNBOUNDED \
             PRECEDING."
                .to_owned(),
        ))
    }

    /// Returns the result so far. More rows may follow.
    fn result(&mut self) -> Outcome;

    /// Estimates memory usage. Must run in constant time.
    fn bytes(&self) -> usize;
}

pub(super) type AccumulatorFactory = Arc<dyn Fn() -> Box<dyn Accumulator> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Aggregate {
    /// The function's name, and the constants that it has captured.
    pub(crate) name: Arc<str>,
    pub(crate) ty: Type,
    /// Whether the result depends on the order of the rows.
    pub(crate) follows_order: bool,
    /// Whether the caller must add each distinct value only once.
    pub(crate) is_distinct: bool,
    start: AccumulatorFactory,
    /// An incremental accumulator for sliding frames. Without one, each frame is recomputed.
    start_sliding: Option<AccumulatorFactory>,
}

impl Aggregate {
    /// Creates an unnamed aggregate. `resolve` sets the name later.
    pub(super) fn new<A: Accumulator + 'static>(
        ty: Type,
        start: impl Fn() -> A + Send + Sync + 'static,
    ) -> Aggregate {
        Aggregate {
            name: "".into(),
            ty,
            follows_order: false,
            is_distinct: false,
            start: boxed_factory(start),
            start_sliding: None,
        }
    }

    pub(super) fn sliding<A: Accumulator + 'static>(
        self,
        start: impl Fn() -> A + Send + Sync + 'static,
    ) -> Aggregate {
        Aggregate {
            start_sliding: Some(boxed_factory(start)),
            ..self
        }
    }

    pub(super) fn with_order_sensitivity(self, follows_order: bool) -> Aggregate {
        Aggregate {
            follows_order,
            ..self
        }
    }

    /// Wraps this aggregate so that rows are first sorted by an extra argument.
    pub(super) fn sorted(self, is_descending: bool) -> Aggregate {
        let start = self.start;
        Aggregate::new(self.ty, move || {
            BufferingAccumulator::new(&start, Some(is_descending))
        })
        .with_order_sensitivity(true)
    }

    pub(crate) fn start(&self) -> Box<dyn Accumulator> {
        (self.start)()
    }

    pub(crate) fn start_sliding(&self) -> Box<dyn Accumulator> {
        match &self.start_sliding {
            Some(start) => start(),
            None => Box::new(BufferingAccumulator::new(&self.start, None)),
        }
    }
}

impl PartialEq for Aggregate {
    fn eq(&self, other: &Aggregate) -> bool {
        self.name == other.name && self.ty == other.ty
    }
}

impl fmt::Debug for Aggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

fn boxed_factory<A: Accumulator + 'static>(
    start: impl Fn() -> A + Send + Sync + 'static,
) -> AccumulatorFactory {
    Arc::new(move || -> Box<dyn Accumulator> { Box::new(start()) })
}

pub(super) fn argument(arguments: &[Value], index: usize) -> &Value {
    arguments.get(index).unwrap_or(&Value::Null)
}

pub(super) fn check_size(bytes: usize) -> Outcome<()> {
    if bytes <= MAX_STATE_BYTES {
        return Ok(());
    }
    let limit = MAX_STATE_BYTES >> 20;
    Err(Failure::Fatal(format!(
        "An aggregate would hold more than {limit} MiB for one group or frame. Give it fewer rows, \
         with WHERE, GROUP BY or a shorter frame."
    )))
}

/// Buffers rows, and replays them into another accumulator on demand.
struct BufferingAccumulator {
    start: AccumulatorFactory,
    /// If set, rows are sorted by their last argument: `true` means descending.
    sorting: Option<bool>,
    rows: VecDeque<Box<[Value]>>,
    row_bytes: usize,
    /// The wrapped accumulator, which has consumed the first `replayed` rows.
    inner: Box<dyn Accumulator>,
    replayed: usize,
}

impl BufferingAccumulator {
    fn new(start: &AccumulatorFactory, sorting: Option<bool>) -> BufferingAccumulator {
        BufferingAccumulator {
            start: start.clone(),
            sorting,
            rows: VecDeque::new(),
            row_bytes: 0,
            inner: start(),
            replayed: 0,
        }
    }

    fn restart(&mut self) {
        if self.replayed > 0 {
            self.inner = (self.start)();
            self.replayed = 0;
        }
    }

    fn bytes_of_row(row: &[Value]) -> usize {
        size_of::<Box<[Value]>>() + row.iter().map(bytes_of).sum::<usize>()
    }

    /// The sort is stable, so equal rows stay in the order of their arrival.
    fn sort(&mut self, is_descending: bool) {
        // Keys are prefix-free, so inverting their bytes reverses the order.
        let mask = if is_descending { u8::MAX } else { 0 };
        self.rows.make_contiguous().sort_by_cached_key(|row| {
            let mut key = row.last().map(encode_key).unwrap_or_default();
            key.iter_mut().for_each(|byte| *byte ^= mask);
            key
        });
    }
}

impl Accumulator for BufferingAccumulator {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        self.row_bytes += BufferingAccumulator::bytes_of_row(arguments);
        self.rows.push_back(arguments.into());
        check_size(self.row_bytes)
    }

    fn remove_oldest(&mut self) -> Outcome<()> {
        self.row_bytes -= self
            .rows
            .pop_front()
            .map_or(0, |row| BufferingAccumulator::bytes_of_row(&row));
        self.restart();
        Ok(())
    }

    fn result(&mut self) -> Outcome {
        if let Some(is_descending) = self.sorting.filter(|_| self.replayed < self.rows.len()) {
            self.sort(is_descending);
            self.restart();
        }
        while let Some(row) = self.rows.get(self.replayed) {
            self.inner
                .add(&row[..row.len() - usize::from(self.sorting.is_some())])?;
            self.replayed += 1;
        }
        self.inner.result()
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.row_bytes + self.inner.bytes()
    }
}
