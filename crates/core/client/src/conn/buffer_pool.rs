//! A per-connection buffer pool for large responses.
//!
//! The allocator soon returns freed large buffers to the OS, so allocating a buffer per fetch would
//! cause page faults every time.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::Instant;

/// The maximum pool size; a consumer may hold one response per partition. The pool grows only while
/// all its buffers are in use.
const MAX_BUFFERS: usize = 16;
/// The pool is freed after this long without a large response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct BufferPool {
    /// Each is the empty tail of a response's buffer, and shares its allocation.
    buffers: VecDeque<BytesMut>,
    expiry: Option<Instant>,
}

impl BufferPool {
    /// Returns an empty buffer for at least `size` bytes.
    pub(super) fn take(&mut self, size: usize) -> BytesMut {
        // The allocation can be reclaimed only after its response has been dropped.
        let free = self
            .buffers
            .iter_mut()
            .position(|buffer| buffer.try_reclaim(buffer.capacity() + 1));
        let spare = free
            .and_then(|at| self.buffers.remove(at))
            .filter(|spare| spare.capacity() >= size);
        // Add 25 % headroom, because later responses are often slightly larger.
        spare.unwrap_or_else(|| BytesMut::with_capacity(size + size / 4))
    }

    /// Keeps the memory of a buffer whose response has been split off.
    pub(super) fn keep(&mut self, mut rest: BytesMut) {
        rest.clear();
        if self.buffers.len() == MAX_BUFFERS {
            self.buffers.pop_front();
        }
        self.buffers.push_back(rest);
        self.expiry = Some(Instant::now() + IDLE_TIMEOUT);
    }

    /// Returns when the pool expires, or `None` if it was never used.
    pub(super) fn expiry(&self) -> Option<Instant> {
        self.expiry
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn receive(pool: &mut BufferPool, byte: u8) -> Bytes {
        let mut buffer = pool.take(1000);
        buffer.resize(1000, byte);
        let response = buffer.split_to(1000).freeze();
        pool.keep(buffer);
        response
    }

    #[test]
    fn a_buffer_is_used_again_only_when_nothing_points_into_it() {
        let mut pool = BufferPool::default();
        let first = receive(&mut pool, 1);
        let address = first.as_ptr();
        let record = first.slice(10..20);
        drop(first);
        let second = receive(&mut pool, 2);
        assert_eq!(record, [1; 10][..]);
        drop(record);
        assert_eq!(receive(&mut pool, 3).as_ptr(), address);
        assert_eq!(second, [2; 1000][..]);
    }

    #[test]
    fn held_responses_do_not_grow_the_pool() {
        let mut pool = BufferPool::default();
        let held: Vec<Bytes> = (0..40).map(|byte| receive(&mut pool, byte)).collect();
        assert_eq!(pool.buffers.len(), MAX_BUFFERS);
        assert!(
            (0..)
                .zip(&held)
                .all(|(byte, response)| *response == [byte; 1000][..])
        );
    }
}
