//! Turns committed records into published images and into snapshots, on a thread of its own.
//!
//! Publishers create and delete logs, and a large snapshot takes seconds. Neither may block the
//! quorum thread, or the other voters would consider an unresponsive leader dead.
//!
//! Each publisher gets a new image in turn. The cache that handlers read is updated last, so a
//! client that has its response can find a new topic. Responses to other nodes, such as heartbeat
//! responses, do not go through the feed, because a publisher can block on a hung disk. They are
//! sent when their records are committed.
//!
//! Invariant: a response handed to the feed is sent after its records are published.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_controller::operation::OperationResponse;
use ottla_log::metadata::loader::CommittedBatch;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::raft::control::read_batches;
use ottla_log::raft::log::RaftLogError;
use ottla_log::raft::snapshot::SnapshotPolicy;
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{oneshot, watch};

use super::QuorumError;
use super::handle::Message;
use super::messages::RaftMessage;
use super::metadata_log::MetadataLogReader;
use super::recovery::RecoveredMetadata;
use super::snapshot_files::SnapshotFiles;

/// The snapshot retry backoff after a disk-full error.
const SNAPSHOT_RETRY_MS: u64 = 60_000;
/// How often to check for a due time-based snapshot while the log is idle.
const SNAPSHOT_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const READ_CHUNK_BYTES: usize = 1 << 20;

/// A batch of the metadata log that the controller has replayed.
pub(super) struct ReplayedBatch {
    pub(super) base_offset: i64,
    pub(super) epoch: i32,
    pub(super) timestamp_ms: i64,
    pub(super) size_bytes: u64,
    pub(super) records: Vec<MetadataRecord>,
}

/// A response that waits for the preceding records to be committed.
pub(super) struct WaitingResponse {
    pub(super) response: OperationResponse,
    /// Whether the response also waits for the records to be published.
    pub(super) awaits_publication: bool,
    pub(super) reply: oneshot::Sender<Result<OperationResponse, ErrorCode>>,
}

impl WaitingResponse {
    pub(super) fn send(self) {
        // The send fails harmlessly if the client has disconnected.
        let _ = self.reply.send(Ok(self.response));
    }
}

/// A commit notification from the quorum thread to the feed.
pub(super) struct CommitNotification {
    /// Everything before this offset is committed.
    pub(super) high_watermark: i64,
    /// Batches that this node has written itself. The feed reads all others from the log.
    pub(super) batches: Vec<ReplayedBatch>,
    pub(super) responses: Vec<WaitingResponse>,
    /// The epoch of this node's controller if it waits for the image.
    pub(super) awaited_in: Option<i32>,
}

/// Publishes committed metadata as images, and writes snapshots.
pub(super) struct MetadataFeed {
    pub(super) metadata: RecoveredMetadata,
    pub(super) log: MetadataLogReader,
    pub(super) publishers: Vec<Arc<dyn Publisher>>,
    pub(super) snapshots: SnapshotFiles,
    pub(super) policy: SnapshotPolicy,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) thread: Weak<Sender<Message>>,
    /// The offset of the last published record. The broker's heartbeats report it.
    pub(super) published_offset: watch::Sender<i64>,
    pub(super) bytes_since_snapshot: u64,
    pub(super) last_snapshot_ms: u64,
    pub(super) next_snapshot_ms: u64,
}

impl MetadataFeed {
    /// Publishes committed records until the channel closes.
    pub(super) fn run(
        &mut self,
        committed: &Receiver<CommitNotification>,
    ) -> Result<(), QuorumError> {
        loop {
            self.take_snapshot_if_due()?;
            match committed.recv_timeout(SNAPSHOT_CHECK_INTERVAL) {
                Ok(committed) => self.publish(committed)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }

    /// Passes committed records to the publishers, and then sends the responses.
    pub(super) fn publish(&mut self, committed: CommitNotification) -> Result<(), QuorumError> {
        for ReplayedBatch {
            base_offset,
            epoch,
            timestamp_ms,
            size_bytes,
            records,
        } in committed.batches
        {
            self.read_log(base_offset)?;
            if base_offset < self.metadata.next_offset() {
                // A snapshot that covers this batch was loaded while it was queued.
                continue;
            }

            let batch = CommittedBatch {
                base_offset,
                epoch,
                timestamp_ms,
                records: &records,
            };
            self.metadata
                .loader
                .load(&batch)
                .map_err(|source| QuorumError::Replay {
                    offset: base_offset,
                    source,
                })?;
            self.bytes_since_snapshot += size_bytes;
        }

        self.read_log(committed.high_watermark)?;
        if let Some((delta, image)) = self.metadata.loader.take() {
            for publisher in &self.publishers {
                publisher.publish(&delta, &image);
            }
            self.published_offset.send_replace(image.provenance.offset);
        }

        committed
            .responses
            .into_iter()
            .for_each(WaitingResponse::send);

        if let Some(epoch) = committed.awaited_in {
            let image = Arc::clone(self.metadata.loader.image());
            let in_transaction = self.metadata.loader.in_transaction();
            self.send_to_quorum(RaftMessage::ImagePublished {
                epoch,
                image,
                in_transaction,
            });
        }

        Ok(())
    }

    /// Loads the records before `end_offset` that are not loaded yet. A snapshot may have replaced
    /// the beginning of the log.
    fn read_log(&mut self, end_offset: i64) -> Result<(), QuorumError> {
        while self.metadata.next_offset() < end_offset {
            let offset = self.metadata.next_offset();
            let start_offset = self.log.start_offset();
            if offset < start_offset {
                let newest = self
                    .snapshots
                    .range()?
                    .latest
                    .filter(|id| id.end_offset >= start_offset);
                let newest = newest.ok_or(QuorumError::NoSnapshot { start_offset })?;
                match self.metadata.load_snapshot(&self.snapshots, newest) {
                    // A newer snapshot has replaced this one meanwhile.
                    Err(_) if self.snapshots.range()?.latest != Some(newest) => {}
                    loaded => loaded?,
                }
                self.bytes_since_snapshot = 0;
                continue;
            }

            let bytes = match self.log.read(offset, READ_CHUNK_BYTES) {
                // A snapshot replaced the log concurrently, so retry.
                Err(_) if offset < self.log.start_offset() => continue,
                read => read?,
            };

            for batch in read_batches(&bytes) {
                let batch = batch?;
                if batch.base_offset >= end_offset {
                    break;
                }
                self.bytes_since_snapshot += batch.size_bytes as u64;
                self.metadata.load_batch(batch)?;
            }

            if self.metadata.next_offset() == offset {
                return Err(RaftLogError::Failed(format!(
                    "metadata log: no record at offset {offset}"
                ))
                .into());
            }
        }

        Ok(())
    }

    fn send_to_quorum(&self, message: RaftMessage) {
        if let Some(thread) = self.thread.upgrade() {
            let _ = thread.send(Message::Raft(message));
        }
    }

    fn take_snapshot_if_due(&mut self) -> Result<(), QuorumError> {
        let now_ms = self.clock.monotonic_ms();
        let is_due = self.policy.is_due(
            self.bytes_since_snapshot,
            now_ms.saturating_sub(self.last_snapshot_ms),
        ) || self
            .snapshots
            .awaits_replacement(self.metadata.next_offset());
        if now_ms >= self.next_snapshot_ms && is_due {
            self.take_snapshot()
        } else {
            Ok(())
        }
    }

    /// Writes a snapshot of the last published image.
    fn take_snapshot(&mut self) -> Result<(), QuorumError> {
        let Some((id, snapshot)) = self.metadata.snapshot()? else {
            return Ok(());
        };
        let content = snapshot.to_bytes(id.epoch, self.clock.now_ms())?;
        match self.snapshots.write(id, &content) {
            Err(error) if error.is_full() => {
                tracing::warn!(%error, "no space for a metadata snapshot, trying again later");
                self.next_snapshot_ms = self.clock.monotonic_ms() + SNAPSHOT_RETRY_MS;
                return Ok(());
            }
            written => written?,
        }

        tracing::info!(
            end_offset = id.end_offset,
            epoch = id.epoch,
            bytes = content.len(),
            "wrote a metadata snapshot"
        );
        self.bytes_since_snapshot = 0;
        self.last_snapshot_ms = self.clock.monotonic_ms();
        self.send_to_quorum(RaftMessage::SnapshotWritten);
        Ok(())
    }
}
