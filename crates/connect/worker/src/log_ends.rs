//! Polls a sink's log end offsets, so that its lag grows even while it is not fetching.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{Admin, Consumer};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::counts::Counts;

const INTERVAL: Duration = Duration::from_secs(5);
/// The poll interval until the task has partitions with known end offsets.
const INITIAL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A background task that polls the log end offsets until dropped.
pub(super) struct LogEndPoller(JoinHandle<()>);

impl LogEndPoller {
    pub(super) fn watch(consumer: Arc<Consumer>, counts: Arc<Counts>) -> LogEndPoller {
        LogEndPoller(tokio::spawn(async move {
            loop {
                let are_known = refresh_end_offsets(&consumer, &counts).await;
                sleep(if are_known {
                    INTERVAL
                } else {
                    INITIAL_POLL_INTERVAL
                })
                .await;
            }
        }))
    }
}

impl Drop for LogEndPoller {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Updates the end offsets of the assigned partitions. Returns whether any lookup succeeded.
async fn refresh_end_offsets(consumer: &Consumer, counts: &Counts) -> bool {
    let specs: BTreeMap<_, _> = counts
        .progress
        .lock()
        .partitions
        .keys()
        .map(|partition| (partition.clone(), OffsetSpec::Latest))
        .collect();
    if specs.is_empty() {
        return false;
    }

    let admin = Admin::new(consumer.cluster().until(Instant::now() + INTERVAL));

    // Use `read_uncommitted`, so that records blocked by an open transaction count as lag.
    let ends = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;
    for (partition, extent) in &mut counts.progress.lock().partitions {
        extent.end = ends
            .get(partition)
            .and_then(|end| end.as_ref().ok())
            .map(|end| end.offset);
    }

    ends.values().any(Result::is_ok)
}
