//! A compiled topology: its description, and the closures that tasks call.

use std::sync::Arc;

use crate::context::{Cx, Flow};
use crate::description::{Description, Register, StreamClock};
use crate::record::{FramingHeaders, RecordContext};

/// Processes a source record's raw key and value.
pub(crate) type Reader = Box<dyn Fn(&mut Cx, Option<&[u8]>, Option<&[u8]>) -> Flow + Send + Sync>;
/// Extracts a source record's timestamp.
pub(crate) type TimeReader =
    Box<dyn Fn(&RecordContext, Option<&[u8]>, Option<&[u8]>) -> Flow<i64> + Send + Sync>;
/// Forwards a cached change, given its serialized key, old value and new value.
pub(crate) type Forwarder =
    Box<dyn Fn(&mut Cx, &[u8], Option<&[u8]>, Option<&[u8]>) -> Flow + Send + Sync>;
/// Converts a source record to a store row. Returns `None` for records that the table skips.
pub(crate) type RowReader =
    Box<dyn Fn(&[u8], Option<&[u8]>) -> Flow<Option<(Vec<u8>, Option<Vec<u8>>)>> + Send + Sync>;
pub(crate) type TimeHook = Box<dyn Fn(&mut Cx, i64) -> Flow + Send + Sync>;

#[derive(Default)]
pub(crate) struct Source {
    pub readers: Vec<Reader>,
    pub time: Option<TimeReader>,
    pub framing: FramingHeaders,
}

pub(crate) struct Timer {
    pub by_clock: bool,
    pub interval_ms: i64,
    pub next: Register,
    /// Used only while the task holds back stream time.
    pub clock: StreamClock,
    /// Called with the stream time or the wall-clock time.
    pub fire: TimeHook,
}

/// An operator, store or timer that waits for stream time.
pub(crate) struct BufferingHook {
    pub clock: StreamClock,
    /// The stores below this index may be upstream, with cached changes that it has yet to see.
    pub first_store: usize,
    /// How long the task must be idle before wall-clock time advances the operator.
    pub idle_ms: Option<i64>,
    /// Advances time by the given ms and emits what is due. Called with 0 when a task starts,
    /// and after a barrier has raised the clock.
    pub advance: TimeHook,
}

#[derive(Default)]
pub(crate) struct EntryPoints {
    /// In the order of `Subtopology::inputs`.
    pub sources: Vec<Source>,
    pub timers: Vec<Timer>,
    pub waiting: Vec<BufferingHook>,
    /// The operators that flush at the end of input, each with its topology-wide order.
    pub endings: Vec<(usize, TimeHook)>,
}

#[derive(Default)]
pub(crate) struct StoreHooks {
    pub forward: Option<Forwarder>,
    pub read_source: Option<RowReader>,
}

pub(crate) struct Plan {
    pub description: Arc<Description>,
    pub entries: Vec<EntryPoints>,
    pub stores: Vec<StoreHooks>,
    /// How many operators hold rows until the input ends.
    pub endings: usize,
}
