//! Lets a request wait for stalled disks, without a thread and within its timeout.

use std::sync::OnceLock;
use std::time::Duration;

use ottla_log::storage::is_any_stalled;
use ottla_replication::partition::Partition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{Instant, timeout_at};

use crate::context::Broker;

/// The clients' default `request.timeout.ms`.
const DEFAULT_TIMEOUT_MS: u32 = 30_000;

/// The time that one request may wait for all its partitions. The default suits requests that name
/// no timeout.
#[derive(Default)]
pub struct DiskWait {
    timeout_ms: i32,
    deadline: OnceLock<Instant>,
}

impl DiskWait {
    pub fn new(timeout_ms: i32) -> DiskWait {
        DiskWait {
            timeout_ms,
            deadline: OnceLock::new(),
        }
    }

    /// Waits until the disk responds. Fails at the timeout, or once another broker leads.
    pub(crate) async fn wait(&self, partition: &Partition) -> Result<(), ErrorCode> {
        let timeout_ms = if self.timeout_ms > 0 {
            self.timeout_ms.unsigned_abs()
        } else {
            DEFAULT_TIMEOUT_MS
        };
        let deadline = *self
            .deadline
            .get_or_init(|| Instant::now() + Duration::from_millis(timeout_ms.into()));
        Box::pin(timeout_at(deadline, partition.await_disk()))
            .await
            .unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// Waits before an operation that fails by itself if the partition's disk is still stalled.
    pub async fn before(&self, broker: &Broker, topic: &str, partition: i32) {
        if is_any_stalled()
            && let Ok(partition) = broker.replicas.partition(topic, partition)
        {
            let _ = self.wait(&partition).await;
        }
    }
}
