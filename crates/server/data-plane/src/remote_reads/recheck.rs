//! Repeats a failed remote read until it succeeds or its failure expires. Otherwise `ottla health`
//! would report a store that works again, if the client has given up meanwhile.

use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_replication::partition::Partition;
use ottla_server_common::tasks::boxed;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{sleep, timeout};

use super::stats::FailureId;
use super::tiers::ReadFailure;
use super::{READ_TIMEOUT, RecordsRead, RemoteReads};

/// Longer than a consumer takes to retry, so that no read is added while one waits.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

/// A read or search that can be repeated.
#[derive(Clone, Copy)]
pub(super) enum Lookup {
    Records(RecordsRead),
    Timestamp(i64),
}

impl RemoteReads {
    /// Returns the error code for a failed lookup. A store failure is also recorded and rechecked.
    pub(super) fn failed(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        lookup: Lookup,
        failure: ReadFailure,
    ) -> ErrorCode {
        let cause = match failure {
            ReadFailure::Replica(code) => return code,
            ReadFailure::Store(cause) => cause,
        };
        let offset = match lookup {
            Lookup::Records(read) => Some(read.offset),
            Lookup::Timestamp(_) => None,
        };

        let id = self.account.failed(partition, offset, &cause);
        let rechecking = recheck(Arc::downgrade(self), Arc::downgrade(partition), lookup, id);
        tokio::spawn(boxed(rechecking));
        ErrorCode::KafkaStorageError
    }
}

/// The references are weak, so that this keeps no stopped broker or deleted partition in memory.
async fn recheck(
    reads: Weak<RemoteReads>,
    partition: Weak<Partition>,
    lookup: Lookup,
    id: FailureId,
) {
    loop {
        sleep(RECHECK_INTERVAL).await;
        let Some((reads, partition)) = reads.upgrade().zip(partition.upgrade()) else {
            return;
        };
        if !reads.account.is_current(&partition, id) {
            return;
        }

        // Boxed, because most of these tasks end before their first attempt.
        let has_succeeded = match lookup {
            Lookup::Records(read) => Box::pin(reads.read_store(&partition, read)).await.is_ok(),
            Lookup::Timestamp(timestamp) => {
                let search = Box::pin(reads.search(&partition, timestamp));
                matches!(timeout(READ_TIMEOUT, search).await, Ok(Ok(_)))
            }
        };
        if has_succeeded {
            return reads.account.end_failure(&partition, id);
        }
    }
}
