//! A bytes-to-bytes fast path for SQL, which bypasses a stream's operators.

use super::outlet::Sink;
use crate::context::Cx;
use crate::error::BoxError;
use crate::record::RecordContext;
use crate::topology::Topology;

/// The context that a fast path gets for one record.
pub struct FastPathContext<'a> {
    cx: &'a mut Cx,
    sink: &'a Sink,
}

impl FastPathContext<'_> {
    /// Returns the record's source position, timestamp and headers.
    #[inline]
    pub fn record(&self) -> &RecordContext {
        &self.cx.record
    }

    /// Sets the record's extracted timestamp. Fails if it is negative.
    #[inline]
    pub fn arrive(&mut self, timestamp: i64) -> Result<(), BoxError> {
        self.cx.arrive(timestamp)
    }

    /// Emits a record whose value `write` serializes. If `write` returns false, nothing is emitted
    /// and the result is false.
    #[inline]
    pub fn write(&mut self, key: Option<&[u8]>, write: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
        self.sink.send_in_place(self.cx, key, write)
    }
}

/// Installs `take` as the fast path from the last stream on `source` to the last sink. It must
/// either match that stream's output, or write nothing and return false to fall back.
pub fn shortcut<F>(app: &Topology, source: &str, take: F)
where
    F: Fn(&mut FastPathContext<'_>, Option<&[u8]>, Option<&[u8]>) -> Result<bool, BoxError>
        + Send
        + Sync
        + 'static,
{
    let mut builder = app.builder();
    let Some(sink) = Sink::last(&builder) else {
        return;
    };

    let Some(input) = builder
        .inputs
        .iter_mut()
        .find(|input| input.topic.name == source)
    else {
        return;
    };

    let Some(slow_path) = input.source.readers.pop() else {
        return;
    };
    input.source.readers.push(Box::new(move |cx, key, value| {
        let timestamp = cx.record.timestamp;
        let written = cx.outputs.len();
        if !take(&mut FastPathContext { cx, sink: &sink }, key, value)? {
            cx.record.timestamp = timestamp;
            return slow_path(cx, key, value);
        }
        if cx.outputs.len() > written {
            cx.check_memory()?;
        }
        Ok(())
    }));
}
