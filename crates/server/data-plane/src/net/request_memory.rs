//! Limits the memory that all large requests use together: `queued.max.request.bytes`. Source:
//! `SimpleMemoryPool`, as `SocketServer` uses it.
//!
//! A connection reserves memory after reading the start of a request, then reads the rest.
//! Reservations are granted in FIFO order, so small requests cannot starve a large one. Each
//! request reserves all its memory at once, which prevents deadlock.
//!
//! Invariant: an upload is given up only if it has stalled and another request waits for its pool.
//!
//! Differs: Kafka has no limit by default, and a stalled upload keeps its memory. Here small
//! requests are exempt, and replication never waits for producers.

use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use ottla_control_plane::config::BrokerConfig;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, timeout};

const BYTES_PER_PERMIT: usize = 1024;
/// The permits of a pool must fit in a `u32`.
const MAX_POOL_BYTES: usize = 1 << 40;
/// An upload has stalled if it takes this long for a 64th of its size, and for [`MAX_STEP_BYTES`].
/// At that pace it would outlast a producer's default `delivery.timeout.ms`.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_STEP_BYTES: usize = 64 << 10;
/// A shorter wait for memory is ordinary load, and no reason to close a connection.
const LONG_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct RequestMemory {
    clients: Pool,
    /// The part of `clients` that very large requests may take, so that they cannot block the rest.
    very_large: Pool,
    /// For the requests that nodes send. It has a limit too, because clients can send the same.
    nodes: Pool,
}

#[derive(Debug)]
struct Pool {
    bytes: usize,
    free: Arc<Semaphore>,
    /// Each request that has waited for [`LONG_WAIT`] holds a clone.
    waiters: Arc<()>,
}

#[derive(Debug)]
struct Permit {
    _permit: OwnedSemaphorePermit,
    waiters: Weak<()>,
}

/// Memory reserved for one request, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    permits: [Option<Permit>; 2],
    step_bytes: usize,
    /// The received bytes at which `stall_timer` restarts.
    next_step: usize,
    /// `None` until a read has to wait, which most never do.
    stall_timer: Option<Pin<Box<Sleep>>>,
}

struct ReservedFrame {
    frame: Bytes,
    _permits: [Option<Permit>; 2],
}

impl AsRef<[u8]> for ReservedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl Pool {
    fn new(bytes: usize) -> Pool {
        Pool {
            bytes,
            free: Arc::new(Semaphore::new(permits_for(bytes) as usize)),
            waiters: Arc::default(),
        }
    }

    /// Waits for `bytes`, or for the whole pool if it is smaller.
    async fn acquire(&self, bytes: usize) -> Option<Permit> {
        let permits = permits_for(bytes.min(self.bytes));
        let mut acquired = Arc::clone(&self.free).try_acquire_many_owned(permits).ok();
        if acquired.is_none() {
            let mut acquiring = pin!(Arc::clone(&self.free).acquire_many_owned(permits));
            acquired = match timeout(LONG_WAIT, &mut acquiring).await {
                Ok(acquired) => acquired.ok(),
                Err(_) => {
                    // Holding this clone asks stalled uploads to give up their memory.
                    let _waiter = Arc::clone(&self.waiters);
                    acquiring.await.ok()
                }
            };
        }

        // Acquiring cannot fail, because the semaphore is never closed.
        Some(Permit {
            _permit: acquired?,
            waiters: Arc::downgrade(&self.waiters),
        })
    }
}

fn permits_for(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX)
}

impl RequestMemory {
    /// Takes a quarter of the process's `memory_limit`, unless the properties set the size.
    /// Returns `None` if they turn the limit off.
    pub fn from_config(config: &BrokerConfig, memory_limit: usize) -> Option<Arc<RequestMemory>> {
        let bytes = if config.originals().contains_key("queued.max.request.bytes") {
            usize::try_from(config.queued_max_request_bytes).ok()?
        } else {
            memory_limit / 4
        };
        (bytes > 0).then(|| Arc::new(RequestMemory::new(bytes.min(MAX_POOL_BYTES))))
    }

    fn new(bytes: usize) -> RequestMemory {
        RequestMemory {
            clients: Pool::new(bytes),
            very_large: Pool::new(bytes / 2),
            nodes: Pool::new(bytes / 4),
        }
    }

    /// Returns the available and the used bytes of the clients' pool.
    pub fn usage(&self) -> (usize, usize) {
        let Pool { bytes, free, .. } = &self.clients;
        let available = (free.available_permits() * BYTES_PER_PERMIT).min(*bytes);
        (available, bytes - available)
    }

    /// Waits to reserve `bytes` for a request.
    pub(crate) async fn reserve(&self, bytes: usize, may_be_from_node: bool) -> Reservation {
        let permits = if may_be_from_node {
            [None, self.nodes.acquire(bytes).await]
        } else if bytes > self.clients.bytes / 16 {
            // A very large request takes from both pools, so that such requests leave room.
            let capped = bytes.min(self.very_large.bytes);
            [
                self.very_large.acquire(capped).await,
                self.clients.acquire(capped).await,
            ]
        } else {
            [None, self.clients.acquire(bytes).await]
        };

        Reservation {
            permits,
            step_bytes: (bytes / 64).min(MAX_STEP_BYTES),
            next_step: 0,
            stall_timer: None,
        }
    }
}

impl Reservation {
    /// Returns once the upload has stalled at `received` bytes and another request needs its
    /// memory. Cancellation safe.
    pub(crate) async fn stalled(&mut self, received: usize) {
        let timer = self
            .stall_timer
            .get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
        // The timer restarts only after a whole step, so a trickle of bytes counts as a stall.
        if received >= self.next_step {
            self.next_step = received + self.step_bytes;
            timer.as_mut().reset(Instant::now() + STALL_TIMEOUT);
        }

        loop {
            timer.as_mut().await;
            let mut permits = self.permits.iter().flatten();
            // The pool holds one reference, and each request that has waited long holds another.
            if permits.any(|permit| permit.waiters.strong_count() > 1) {
                return;
            }
            timer.as_mut().reset(Instant::now() + LONG_WAIT);
        }
    }

    /// Attaches the reservation to `frame`, so that it is released when the last slice is dropped.
    pub(crate) fn with(self, frame: Bytes) -> Bytes {
        Bytes::from_owner(ReservedFrame {
            frame,
            _permits: self.permits,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    const KIB: usize = 1024;

    fn is_ready(future: impl Future) -> bool {
        let context = &mut Context::from_waker(Waker::noop());
        pin!(future).poll(context).is_ready()
    }

    /// Lets the stall timer expire, and returns whether the upload is given up.
    async fn is_given_up(upload: &mut Reservation, received: usize) -> bool {
        let timer = upload.stall_timer.as_mut().expect("a read has waited");
        timer.as_mut().reset(Instant::now());
        timer.await;
        is_ready(upload.stalled(received))
    }

    #[test]
    fn the_size_follows_the_memory_limit_unless_it_is_set() {
        let size = |setting: Option<&str>| {
            let property = |value: &str| ("queued.max.request.bytes".to_owned(), value.to_owned());
            let properties = setting.map(property).into_iter().collect();
            let config = BrokerConfig::from_properties(&properties).expect("valid");
            RequestMemory::from_config(&config, 512 << 20).map(|memory| memory.usage())
        };
        assert_eq!(size(None), Some((128 << 20, 0)));
        assert_eq!(size(Some("999999999")), Some((999_999_999, 0)));
        assert_eq!((size(Some("-1")), size(Some("0"))), (None, None));
    }

    #[tokio::test]
    async fn memory_is_taken_until_the_last_part_of_a_request_is_dropped() {
        let memory = RequestMemory::new(100 * KIB);
        let reserved = memory.reserve(3 * KIB + 1, false).await;
        let frame = reserved.with(Bytes::from(vec![7; 3 * KIB + 1]));
        let records = frame.slice(100..200);
        drop(frame);
        assert_eq!((records[0], memory.usage()), (7, (96 * KIB, 4 * KIB)));
        drop(records);
        assert_eq!(memory.usage(), (100 * KIB, 0));
    }

    #[tokio::test]
    async fn very_large_requests_wait_only_for_each_other() {
        let memory = RequestMemory::new(64 * KIB);
        let _first = memory.reserve(usize::MAX, false).await;
        let mut second = pin!(memory.reserve(5 * KIB, false));
        assert!(!is_ready(&mut second));
        assert!(is_ready(memory.reserve(4 * KIB, false)));
    }

    #[tokio::test]
    async fn an_upload_is_given_up_only_if_it_stalls_while_its_pool_is_needed() {
        let memory = RequestMemory::new(1024 * KIB);
        let mut upload = memory.reserve(64 * KIB, false).await;
        assert!(!is_ready(upload.stalled(20 * KIB)));
        assert!(!is_given_up(&mut upload, 20 * KIB).await, "nobody waits");

        let _others = [&memory.nodes, &memory.very_large].map(|pool| Arc::clone(&pool.waiters));
        assert!(!is_given_up(&mut upload, 20 * KIB).await, "other pools");

        let _waiter = Arc::clone(&memory.clients.waiters);
        assert!(!is_given_up(&mut upload, 21 * KIB).await, "it is only slow");
        assert!(is_given_up(&mut upload, 21 * KIB + 10).await);
    }
}
