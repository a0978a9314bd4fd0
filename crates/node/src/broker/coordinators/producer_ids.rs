//! Hands out producer ids, which this broker gets from the controller in blocks. Source:
//! `RPCProducerIdManager`.
//!
//! Invariant: every id is used only once in the life of a cluster. The unused ids of a block are
//! lost when the process ends.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{Notify, watch};

use crate::broker::quorum::ControllerHandle;
use crate::broker::tasks::is_stopping;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::AllocateProducerIdsRequest;

/// Hands out the ids of the current block.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    broker_id: i32,
    block: Mutex<Range<i64>>,
    /// A request holds this lock while it fetches the next block, so that only one request fetches
    /// it and the others wait.
    fetching: tokio::sync::Mutex<()>,
    /// Notified when [`ProducerIds::take`] has found no id.
    wanted: Notify,
}

impl ProducerIds {
    pub(crate) fn new(broker_id: i32) -> ProducerIds {
        ProducerIds { broker_id, block: Mutex::default(), fetching: tokio::sync::Mutex::default(), wanted: Notify::new() }
    }

    fn try_next(&self) -> Option<i64> {
        self.block.lock().unwrap_or_else(PoisonError::into_inner).next()
    }

    /// Returns a new id without waiting. If the block is used up, the function returns
    /// COORDINATOR_LOAD_IN_PROGRESS, after which clients retry, and has the next block fetched.
    pub(crate) fn take(&self) -> Result<i64, ErrorCode> {
        self.try_next().ok_or_else(|| {
            self.wanted.notify_one();
            ErrorCode::CoordinatorLoadInProgress
        })
    }

    /// Returns a new id, or COORDINATOR_LOAD_IN_PROGRESS if the controller cannot supply a block
    /// now.
    pub(crate) async fn next(&self, controller: &ControllerHandle) -> Result<i64, ErrorCode> {
        loop {
            if let Some(id) = self.try_next() {
                return Ok(id);
            }
            self.fetch(controller).await?;
        }
    }

    /// Fetches the next block if the current one is used up.
    pub(crate) async fn fetch(&self, controller: &ControllerHandle) -> Result<(), ErrorCode> {
        let is_empty = || self.block.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        if !is_empty() {
            return Ok(());
        }
        let _turn = self.fetching.lock().await;
        if !is_empty() {
            return Ok(());
        }
        let (broker_id, broker_epoch) = (self.broker_id, controller.broker_epoch());
        let response = controller.allocate_producer_ids(AllocateProducerIdsRequest { broker_id, broker_epoch, ..Default::default() }).await;
        if response.error_code != ErrorCode::None.code() || response.producer_id_len <= 0 {
            tracing::warn!("the controller returned no producer ids: {}", ErrorCode::from_code(response.error_code).name());
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let start = response.producer_id_start;
        let block = start..start.saturating_add(i64::from(response.producer_id_len));
        *self.block.lock().unwrap_or_else(PoisonError::into_inner) = block;
        Ok(())
    }

    /// Fetches a block whenever [`ProducerIds::take`] has found no id, until `shutdown` becomes
    /// true.
    pub(crate) async fn keep_filled(self: Arc<Self>, controller: ControllerHandle, mut shutdown: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                biased;
                () = async { drop(shutdown.wait_for(is_stopping).await) } => return,
                () = self.wanted.notified() => {}
            }
            // If this fails, the next request that needs an id causes another attempt.
            let _ = self.fetch(&controller).await;
        }
    }
}
