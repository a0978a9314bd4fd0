//! Reads from another replica of a partition for a repair. It fetches as Kafka's debugging replica,
//! which leaders and followers both serve, and which does not count for the ISR.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use ottla_data_plane::context::Broker;
use ottla_log::storage::Source;
use ottla_replication::partition::Partition;
use ottla_replication::peer_offsets::PeerOffsets;
use ottla_replication::replicas::peers::fetched;
use ottla_server_common::tasks::is_stopping;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::runtime::Handle;

const FETCH_BYTES: i32 = 1 << 20;
/// The timeout after which the next replica is tried.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// A blocking client for a partition's replica on another broker.
pub(super) struct Peer<'a> {
    broker: &'a Broker,
    partition: &'a Partition,
    pub(super) id: i32,
    /// The peer's log start offset as of the last successful read.
    pub(super) log_start_offset: Cell<i64>,
    /// The error code in the peer's last response, if it has responded.
    last_answer: Cell<Option<ErrorCode>>,
}

impl<'a> Peer<'a> {
    /// Returns the partition's other replicas, with ISR members first.
    pub(super) fn all(broker: &'a Broker, partition: &'a Partition) -> Vec<Peer<'a>> {
        let registration = partition.registration();
        let others = registration
            .replicas
            .iter()
            .filter(|&&id| id != broker.node_id());
        let mut peers: Vec<Peer<'a>> = others
            .map(|&id| Peer {
                broker,
                partition,
                id,
                log_start_offset: Cell::new(-1),
                last_answer: Cell::new(None),
            })
            .collect();
        peers.sort_by_key(|peer| !peer.is_in_sync());
        peers
    }

    pub(super) fn is_running(&self) -> bool {
        self.broker
            .image()
            .cluster
            .broker(self.id)
            .is_some_and(|broker| !broker.fenced)
    }

    pub(super) fn has_answered(&self) -> bool {
        self.last_answer.get().is_some()
    }

    /// Returns whether the last response had all that the peer has at the requested offset.
    pub(super) fn has_read(&self) -> bool {
        self.last_answer.get() == Some(ErrorCode::None) || self.is_out_of_range()
    }

    pub(super) fn is_out_of_range(&self) -> bool {
        self.last_answer.get() == Some(ErrorCode::OffsetOutOfRange)
    }

    pub(super) fn has_denied(&self) -> bool {
        self.last_answer.get() == Some(ErrorCode::TopicAuthorizationFailed)
    }

    /// Queries the replica's offsets. The error names the broker.
    pub(super) fn offsets(&self) -> Result<PeerOffsets, String> {
        let asked = unless_stopping(
            self.broker,
            self.broker
                .replicas
                .fetch_peer_offsets(self.id, self.partition.topic_partition()),
        );
        asked.unwrap_or_else(|| Err("the broker stops".to_owned()))
    }
}

/// Blocks on `work`. Returns `None` if the broker stops first.
pub(super) fn unless_stopping<T>(broker: &Broker, work: impl Future<Output = T>) -> Option<T> {
    let mut shutdown = broker.shutdown_signal();
    Handle::current().block_on(async {
        tokio::select! {
            // Check for shutdown first: after a disk stall, the runtime's timers may already be
            // gone.
            biased;
            _ = shutdown.wait_for(is_stopping) => None,
            done = work => Some(done),
        }
    })
}

impl std::fmt::Display for Peer<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "broker {}", self.id)
    }
}

impl Source for Peer<'_> {
    fn read(&self, offset: i64) -> Result<Bytes, String> {
        self.last_answer.set(None);
        let fetchers = self
            .broker
            .replicas
            .fetchers()
            .filter(|_| self.is_running())
            .ok_or("is down")?;
        let request = self.broker.replicas.debug_replica_request(
            self.partition.topic_id(),
            self.partition.topic_partition().partition,
            offset,
            FETCH_BYTES,
        );
        let response = unless_stopping(self.broker, async {
            tokio::time::timeout(FETCH_TIMEOUT, fetchers.fetch_once(self.id, &request)).await
        });
        let response = response
            .and_then(|in_time| in_time.ok()?.ok())
            .ok_or("does not answer")?;
        let (code, log_start_offset, records) = fetched(response);
        self.last_answer.set(Some(code));

        match code {
            ErrorCode::None => {
                self.log_start_offset.set(log_start_offset);
                Ok(records)
            }
            ErrorCode::TopicAuthorizationFailed => {
                Err("denies this broker Read on the topic".to_owned())
            }
            ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage => {
                Err(format!("cannot read offset {offset} either"))
            }
            error => Err(format!("answers {}", error.name())),
        }
    }

    fn is_damaged(&self) -> bool {
        matches!(
            self.last_answer.get(),
            Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage)
        )
    }

    fn is_in_sync(&self) -> bool {
        self.partition.registration().isr.contains(&self.id)
    }
}
