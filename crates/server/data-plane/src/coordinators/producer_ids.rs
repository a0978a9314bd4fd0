//! Hands out producer ids, which this broker gets from the controller in blocks. The next block is
//! fetched in the background before the current one is used up. Source: `RPCProducerIdManager`.
//!
//! Invariant: ids are unique for the life of a cluster. Unused ids are discarded on exit.
//!
//! Differs: a request that finds no id waits briefly for the block if the controller is healthy.
//! Kafka makes the client retry.

use std::ops::Range;
use std::sync::Arc;

use ottla_control_plane::quorum::ControllerHandle;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::AllocateProducerIdsRequest;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The next block is prefetched when fewer ids than this are left (a tenth of a block).
const PREFETCH_THRESHOLD: i64 = 100;

/// The unused producer ids. `next` is non-empty only while `current` is non-empty.
#[derive(Debug, Default)]
struct IdBlocks {
    current: Range<i64>,
    next: Range<i64>,
}

impl IdBlocks {
    fn take(&mut self) -> Option<i64> {
        let id = self.current.next();
        if self.current.is_empty() {
            self.current = std::mem::take(&mut self.next);
        }
        id
    }

    fn add(&mut self, block: Range<i64>) {
        if self.current.is_empty() {
            self.current = block
        } else {
            self.next = block
        }
    }

    fn is_low(&self) -> bool {
        self.next.is_empty() && self.current.end - self.current.start < PREFETCH_THRESHOLD
    }
}

#[derive(Debug)]
pub struct ProducerIds {
    broker_id: i32,
    blocks: Mutex<IdBlocks>,
    /// Notified when another block is needed.
    wanted: Notify,
    /// Notified after each attempt to fetch a block.
    attempted: Notify,
}

impl ProducerIds {
    pub fn new(broker_id: i32) -> ProducerIds {
        ProducerIds {
            broker_id,
            blocks: Mutex::default(),
            wanted: Notify::new(),
            attempted: Notify::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.lock().current.is_empty()
    }

    /// Returns a new id without waiting, or COORDINATOR_LOAD_IN_PROGRESS, after which clients
    /// retry.
    pub fn take(&self) -> Result<i64, ErrorCode> {
        let mut blocks = self.blocks.lock();
        let id = blocks.take();
        if blocks.is_low() {
            self.wanted.notify_one();
        }
        id.ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Waits briefly for a block if no id is left.
    pub async fn wait_for_block(&self, controller: &ControllerHandle) {
        let attempted = self.attempted.notified();
        if self.is_empty() {
            self.wanted.notify_one();
            controller.wait_briefly(attempted).await;
        }
    }

    /// Requests the next block of ids from the controller. A failure is only logged.
    async fn fetch(&self, controller: &ControllerHandle) {
        let broker_id = self.broker_id;
        let broker_epoch = controller.broker_epoch();
        let response = controller
            .allocate_producer_ids(AllocateProducerIdsRequest {
                broker_id,
                broker_epoch,
                ..Default::default()
            })
            .await;
        if response.error_code != ErrorCode::None.code() || response.producer_id_len <= 0 {
            return tracing::warn!(
                "the controller returned no producer ids: {}",
                ErrorCode::from_code(response.error_code).name()
            );
        }
        let start = response.producer_id_start;
        self.blocks
            .lock()
            .add(start..start.saturating_add(i64::from(response.producer_id_len)));
    }

    /// Fetches a block of producer ids whenever one is needed. Never returns.
    pub async fn run_prefetch_loop(self: Arc<Self>, controller: ControllerHandle) {
        loop {
            self.wanted.notified().await;
            // If this fails, the next request that needs an id causes another attempt.
            if self.blocks.lock().is_low() {
                self.fetch(&controller).await;
            }
            self.attempted.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_block_is_prefetched_and_used_without_a_gap() {
        let mut blocks = IdBlocks::default();
        assert_eq!((blocks.take(), blocks.is_low()), (None, true));
        blocks.add(0..PREFETCH_THRESHOLD);
        assert!(!blocks.is_low());
        assert_eq!((blocks.take(), blocks.is_low()), (Some(0), true));
        blocks.add(5000..5001);
        assert!(!blocks.is_low());
        assert_eq!(
            Vec::from_iter(std::iter::from_fn(|| blocks.take())),
            Vec::from_iter((1..PREFETCH_THRESHOLD).chain([5000]))
        );
    }
}
