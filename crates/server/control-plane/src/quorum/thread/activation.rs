//! Activates and deactivates the controller. Source: Kafka's `QuorumController.claim`, `renounce`.
//!
//! The controller normally starts from the publisher thread's image, which has all committed
//! records. If that thread hangs, for example on a data disk, the image is rebuilt from the log so
//! that the cluster still gets a controller.

use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_log::raft::log::RaftLogError;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::watch;

use super::{QuorumThread, report_fatal_error};
use crate::quorum::QuorumError;
use crate::quorum::active::{ControllerState, Leadership};
use crate::quorum::feed::{CommitNotification, MetadataFeed};
use crate::quorum::recovery::RecoveredMetadata;

/// How long a new leader waits for the publisher thread's image.
const IMAGE_TIMEOUT_MS: u64 = 1000;

impl QuorumThread {
    /// Starts the timeout for receiving the image from the publisher thread.
    pub(super) fn await_image(&mut self) {
        self.image_deadline_ms = Some(self.clock.monotonic_ms() + IMAGE_TIMEOUT_MS);
    }

    /// Rebuilds the image in the background if the publisher thread has not sent it in time.
    pub(super) fn load_image_on_timeout(&mut self, now_ms: u64) -> Result<(), QuorumError> {
        let is_late = self
            .image_deadline_ms
            .take_if(|deadline_ms| now_ms >= *deadline_ms)
            .is_some();
        let (true, &ControllerState::Elected { epoch, .. }, Some(high_watermark)) =
            (is_late, &self.controlling, self.engine.high_watermark())
        else {
            return Ok(());
        };

        tracing::warn!(
            "this node is slow to apply the metadata, so its controller reads the log itself; \
             check its log directories"
        );

        let mut feed = MetadataFeed {
            metadata: RecoveredMetadata::new(),
            log: self.log.reader(),
            publishers: Vec::new(),
            snapshots: self.snapshots.clone(),
            policy: self.policy,
            clock: Arc::clone(&self.clock),
            thread: self.own_sender.clone(),
            published_offset: watch::Sender::new(-1),
            bytes_since_snapshot: 0,
            last_snapshot_ms: now_ms,
            next_snapshot_ms: now_ms,
        };

        let committed = CommitNotification {
            high_watermark,
            batches: Vec::new(),
            responses: Vec::new(),
            awaited_in: Some(epoch),
        };
        let failure = self.failure.clone();
        let load = move || {
            feed.publish(committed)
                .unwrap_or_else(|error| report_fatal_error(&failure, &error))
        };
        let spawned = std::thread::Builder::new()
            .name("metadata-load".to_owned())
            .spawn(load);
        spawned.map_err(|error| {
            RaftLogError::Failed(format!(
                "cannot start the thread that loads the metadata: {error}"
            ))
        })?;
        Ok(())
    }

    /// Starts the controller of this leader's epoch from the committed image.
    pub(super) fn activate(
        &mut self,
        epoch: i32,
        image: Arc<MetadataImage>,
        in_transaction: bool,
    ) -> Result<(), QuorumError> {
        self.image_deadline_ms = None;
        let leadership = Leadership {
            epoch,
            kraft_version: self.engine.voters().kraft_version(),
        };
        let random = Random::new(self.random.next_u64());
        let active = self.controller.start(
            leadership,
            image,
            in_transaction,
            random,
            Arc::clone(&self.clock),
            &mut self.log,
        )?;
        self.controlling = ControllerState::Active(Box::new(active));
        self.appended()
    }

    /// Stops the controller, and fails its pending operations with `error`.
    pub(super) fn deactivate_controller(&mut self, error: ErrorCode) {
        self.image_deadline_ms = None;
        if let ControllerState::Active(active) =
            std::mem::replace(&mut self.controlling, ControllerState::No)
        {
            active.end(error);
        }
    }
}
