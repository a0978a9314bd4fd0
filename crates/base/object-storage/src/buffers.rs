//! A buffer pool for upload parts and blocks.
//!
//! The allocator returns a large buffer to the OS within milliseconds, and faulting in the next one
//! costs more than all checksums. And if another thread frees the buffers, the allocating thread
//! may retain a hundred of them.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

/// Capacities are rounded to multiples of this, so that similar sizes share buffers.
const CAPACITY_STEP_BYTES: usize = 64 << 10;
/// The pool's size limit: enough for one upload's parts and a few blocks.
const MAX_POOL_BYTES: usize = 40 << 20;
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

static POOL: Mutex<BufferPool> = Mutex::new(BufferPool::new());

/// A vector that returns to the pool on drop.
#[derive(Default)]
pub struct Buffer(Vec<u8>);

impl Buffer {
    pub fn with_capacity(capacity: usize) -> Buffer {
        if !is_poolable(capacity) {
            return Buffer(Vec::with_capacity(capacity));
        }
        let capacity = capacity.next_multiple_of(CAPACITY_STEP_BYTES);
        let spare = POOL.lock().take(capacity);
        Buffer(spare.unwrap_or_else(|| Vec::with_capacity(capacity)))
    }

    pub fn freeze(mut self) -> Bytes {
        if is_poolable(self.0.capacity()) {
            Bytes::from_owner(self)
        } else {
            Bytes::from(std::mem::take(&mut self.0))
        }
    }
}

fn is_poolable(capacity: usize) -> bool {
    (2 * CAPACITY_STEP_BYTES..=MAX_POOL_BYTES).contains(&capacity)
}

impl Deref for Buffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if is_poolable(self.0.capacity()) {
            let mut spare = POOL.lock();
            spare.keep(std::mem::take(&mut self.0), Instant::now());
            spare.has_thread = spare.has_thread
                || std::thread::Builder::new()
                    .name("spare-buffers".to_owned())
                    .spawn(expire)
                    .is_ok();
        }
    }
}

/// Frees idle buffers, and exits once the pool is empty so that an idle process has no timer.
fn expire() {
    loop {
        std::thread::sleep(IDLE_TIMEOUT);
        let mut spare = POOL.lock();
        spare.trim(Instant::now());
        if spare.buffers.is_empty() {
            spare.has_thread = false;
            return;
        }
    }
}

struct BufferPool {
    /// The free buffers with their last use time, oldest first.
    buffers: VecDeque<(Vec<u8>, Instant)>,
    bytes: usize,
    has_thread: bool,
}

impl BufferPool {
    const fn new() -> BufferPool {
        BufferPool {
            buffers: VecDeque::new(),
            bytes: 0,
            has_thread: false,
        }
    }

    fn take(&mut self, capacity: usize) -> Option<Vec<u8>> {
        let at = self
            .buffers
            .iter()
            .rposition(|(buffer, _)| buffer.capacity() == capacity)?;
        self.bytes -= capacity;
        self.buffers.remove(at).map(|(buffer, _)| buffer)
    }

    fn keep(&mut self, mut buffer: Vec<u8>, now: Instant) {
        buffer.clear();
        self.bytes += buffer.capacity();
        self.buffers.push_back((buffer, now));
        self.trim(now);
    }

    fn trim(&mut self, now: Instant) {
        while let Some((oldest, used)) = self.buffers.front()
            && (self.bytes > MAX_POOL_BYTES || now.duration_since(*used) >= IDLE_TIMEOUT)
        {
            self.bytes -= oldest.capacity();
            self.buffers.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pooled_buffers_are_cleared_bounded_and_expire() {
        let mut spare = BufferPool::new();
        let now = Instant::now();
        let size = 8 << 20;
        (0..9).for_each(|_| spare.keep(vec![0; size], now));
        assert_eq!((spare.bytes, spare.buffers.len()), (MAX_POOL_BYTES, 5));
        assert_eq!(spare.take(size - CAPACITY_STEP_BYTES), None);
        assert_eq!(
            spare
                .take(size)
                .map(|buffer| (buffer.len(), buffer.capacity())),
            Some((0, size))
        );
        spare.trim(now + IDLE_TIMEOUT);
        assert_eq!((spare.bytes, spare.buffers.len()), (0, 0));
    }
}
