//! Limits the memory that all large requests use together: `queued.max.request.bytes`. Source:
//! `SimpleMemoryPool`, as `SocketServer` uses it.
//!
//! A connection reserves memory after reading the request's length, then reads the rest.
//! Reservations are granted in FIFO order, so small requests cannot starve a large one. Each
//! request reserves all its memory at once, which prevents deadlock.
//!
//! Differs: the first few KiB of each request are exempt, so small admin requests proceed while
//! large ones wait. Kafka lets the last request exceed the limit; here the limit is strict.

use std::sync::Arc;

use bytes::Bytes;
use ottla_control_plane::config::BrokerConfig;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BYTES_PER_PERMIT: usize = 1024;

#[derive(Clone, Debug)]
pub struct RequestMemory {
    free: Arc<Semaphore>,
    pieces: u32,
}

/// Memory reserved for one request, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    _permit: OwnedSemaphorePermit,
}

struct ReservedFrame {
    frame: Bytes,
    _reserved: Reservation,
}

impl AsRef<[u8]> for ReservedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl RequestMemory {
    /// Returns `None` if the config sets no limit.
    pub fn from_config(config: &BrokerConfig) -> Option<RequestMemory> {
        let limit = usize::try_from(config.long("queued.max.request.bytes"))
            .ok()
            .filter(|&bytes| bytes > 0)?;
        Some(RequestMemory::new(limit))
    }

    fn new(limit_bytes: usize) -> RequestMemory {
        let pieces = u32::try_from(limit_bytes.div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX);
        RequestMemory {
            free: Arc::new(Semaphore::new(pieces as usize)),
            pieces,
        }
    }

    /// Waits to reserve `bytes`. A request above the limit reserves the whole pool.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let pieces = u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT))
            .unwrap_or(u32::MAX)
            .min(self.pieces);
        // Acquiring cannot fail, because the semaphore is never closed.
        Arc::clone(&self.free)
            .acquire_many_owned(pieces)
            .await
            .ok()
            .map(|permit| Reservation { _permit: permit })
    }
}

impl Reservation {
    /// Attaches the reservation to `frame`, so that it is released when the last slice is dropped.
    pub(crate) fn with(self, frame: Bytes) -> Bytes {
        Bytes::from_owner(ReservedFrame {
            frame,
            _reserved: self,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free_bytes(memory: &RequestMemory) -> usize {
        memory.free.available_permits() * BYTES_PER_PERMIT
    }

    #[tokio::test]
    async fn memory_is_taken_until_the_last_part_of_a_request_is_dropped() {
        let memory = RequestMemory::new(10 * BYTES_PER_PERMIT);
        let reserved = memory
            .reserve(3 * BYTES_PER_PERMIT + 1)
            .await
            .expect("memory");
        let frame = reserved.with(Bytes::from(vec![7; 3 * BYTES_PER_PERMIT + 1]));
        assert_eq!(free_bytes(&memory), 6 * BYTES_PER_PERMIT);
        let records = frame.slice(100..200);
        drop(frame);
        assert_eq!((records[0], free_bytes(&memory)), (7, 6 * BYTES_PER_PERMIT));
        drop(records);
        assert_eq!(free_bytes(&memory), 10 * BYTES_PER_PERMIT);
    }

    #[tokio::test]
    async fn a_request_above_the_limit_reserves_the_whole_pool() {
        let memory = RequestMemory::new(4 * BYTES_PER_PERMIT);
        let reserved = memory.reserve(usize::MAX).await.expect("memory");
        assert_eq!(free_bytes(&memory), 0);
        drop(reserved);
        assert_eq!(free_bytes(&memory), 4 * BYTES_PER_PERMIT);
    }
}
