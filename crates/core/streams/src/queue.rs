//! The record queue of one task input.
//!
//! It is double-buffered: records are pushed to the back buffer and popped from the immutable front
//! one, which error handlers share. They swap when the front is drained.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_wire::protocol::batch::RecordHeader;

use crate::extent::{Extent, Pair};
use crate::record::Headers;

/// An empty queue frees buffers above this size.
const MAX_IDLE_BUFFER_BYTES: usize = 4 << 10;

#[derive(Clone, Copy)]
pub(crate) struct QueuedRecord {
    pub offset: i64,
    pub timestamp: i64,
    pub extent: Extent,
    has_headers: bool,
}

#[derive(Default)]
pub(crate) struct Queue {
    records: VecDeque<QueuedRecord>,
    /// The headers of the queued records that have any.
    headers: VecDeque<Arc<[RecordHeader]>>,
    front: Arc<Vec<u8>>,
    /// How many of the records have their bytes in `front`.
    in_front: usize,
    back: Vec<u8>,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the size of the keys and values in the back buffer.
    pub(crate) fn back_bytes(&self) -> usize {
        self.back.len()
    }

    #[inline]
    pub(crate) fn push(&mut self, offset: i64, timestamp: i64, pair: Pair<'_>, headers: Headers) {
        let extent = Extent::append(&mut self.back, pair);
        self.records.push_back(QueuedRecord {
            offset,
            timestamp,
            extent,
            has_headers: headers.is_some(),
        });
        if let Some(headers) = headers {
            self.headers.push_back(headers);
        }
    }

    pub(crate) fn first(&self) -> Option<(&QueuedRecord, Pair<'_>)> {
        let record = self.records.front()?;
        let buffer = if self.in_front > 0 {
            &*self.front
        } else {
            &self.back
        };
        Some((record, record.extent.of(buffer)))
    }

    pub(crate) fn first_headers(&self) -> Headers {
        self.headers
            .front()
            .filter(|_| {
                self.records
                    .front()
                    .is_some_and(|record| record.has_headers)
            })
            .cloned()
    }

    /// Takes the first record, whose bytes stay in [`Queue::front`] until the next call or `trim`.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<(QueuedRecord, Headers)> {
        let record = self.records.pop_front()?;
        if self.in_front > 0 {
            self.in_front -= 1;
        } else {
            self.swap_buffers();
        }
        Some((
            record,
            if record.has_headers {
                self.headers.pop_front()
            } else {
                None
            },
        ))
    }

    fn swap_buffers(&mut self) {
        match Arc::get_mut(&mut self.front) {
            Some(front) => std::mem::swap(front, &mut self.back),
            None => self.front = Arc::new(std::mem::take(&mut self.back)),
        }
        self.back.clear();
        self.in_front = self.records.len();
    }

    pub(crate) fn front(&self) -> &Arc<Vec<u8>> {
        &self.front
    }

    pub(crate) fn is_front_used_up(&self) -> bool {
        self.in_front == 0
    }

    /// Frees the large buffers of an empty queue, whose task may stay idle for long.
    pub(crate) fn trim(&mut self) {
        if self.is_empty()
            && self.front.capacity().max(self.back.capacity()) > MAX_IDLE_BUFFER_BYTES
        {
            self.front = Arc::default();
            self.back = Vec::new();
        }
    }
}

/// The current record's raw key and value, kept for error handlers.
#[derive(Clone, Default)]
pub(crate) struct SourceBytes {
    buffer: Option<Arc<Vec<u8>>>,
    extent: Extent,
}

impl SourceBytes {
    pub(crate) fn copy_of(pair: Pair<'_>) -> SourceBytes {
        let mut buffer = Vec::new();
        let extent = Extent::append(&mut buffer, pair);
        SourceBytes {
            buffer: Some(Arc::new(buffer)),
            extent,
        }
    }

    /// Avoids a reference count update if the buffer is unchanged, as it usually is.
    #[inline]
    pub(crate) fn set(&mut self, buffer: &Arc<Vec<u8>>, extent: Extent) {
        if !self
            .buffer
            .as_ref()
            .is_some_and(|own| Arc::ptr_eq(own, buffer))
        {
            self.buffer = Some(Arc::clone(buffer));
        }
        self.extent = extent;
    }

    /// Clears the record, but keeps the buffer for the next one.
    pub(crate) fn unset(&mut self) {
        self.extent = Extent::default();
    }

    pub(crate) fn pair(&self) -> Pair<'_> {
        self.buffer
            .as_ref()
            .map_or((None, None), |buffer| self.extent.of(buffer))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn headers_of(offset: i64) -> Headers {
        (offset % 3 == 0).then(|| {
            [RecordHeader {
                key: offset.to_string().into(),
                value: None,
            }]
            .into()
        })
    }

    proptest! {
        #[test]
        fn queue_is_fifo_and_shared_records_stay_intact(
            turns in vec((0..5, option::of(vec(any::<u8>(), 0..3)), option::of(vec(any::<u8>(), 0..3))), 0..60)
        ) {
            let (mut queue, mut model, mut shared) = (Queue::default(), VecDeque::new(), Vec::new());
            for (offset, (action, key, value)) in (0..).zip(turns) {
                if action < 2 {
                    let value = value.map(|value| value.repeat(if action == 0 { 1 } else { MAX_IDLE_BUFFER_BYTES }));
                    queue.push(offset, 0, (key.as_deref(), value.as_deref()), headers_of(offset));
                    model.push_back((offset, key, value));
                } else if let Some((offset, key, value)) = model.pop_front() {
                    let pair = (key.as_deref(), value.as_deref());
                    prop_assert_eq!(queue.first().map(|(record, pair)| (record.offset, pair)), Some((offset, pair)));
                    prop_assert_eq!(queue.first_headers(), headers_of(offset));
                    let ((record, headers), mut source) = (queue.pop().unwrap(), SourceBytes::default());
                    prop_assert_eq!(headers, headers_of(offset));
                    source.set(queue.front(), record.extent);
                    prop_assert_eq!(source.pair(), pair);
                    shared.extend((action == 2).then_some((source, key, value)));
                    queue.trim();
                    prop_assert!(!queue.is_empty() || queue.front.capacity() + queue.back.capacity() <= 2 * MAX_IDLE_BUFFER_BYTES);
                }
                prop_assert_eq!(queue.len(), model.len());
            }
            for (source, key, value) in shared {
                prop_assert_eq!(source.pair(), (key.as_deref(), value.as_deref()));
            }
        }
    }
}
