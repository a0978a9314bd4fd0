//! Tells the user if `read_committed` stops before existing records, at an open transaction.
//!
//! Invariant: the last stable offset is looked up after the high watermark that it is compared
//! with, so that new records cannot cause the notice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, IsolationLevel, OffsetSpec};
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::timeout;

use super::{EndReason, ReadLoop};
use crate::console_consumer::partitions::{self, Offsets};

#[derive(Default)]
pub(super) struct OpenTransactions {
    /// Set when a fetch response has a last stable offset below its high watermark.
    pub(super) is_suspected: Arc<AtomicBool>,
    /// The high watermarks of the partitions that an open transaction may hold back.
    watermarks: BTreeMap<TopicPartition, i64>,
    is_reported: bool,
}

impl OpenTransactions {
    pub(super) fn exist(&self) -> bool {
        self.is_reported || !self.watermarks.is_empty()
    }
}

impl ReadLoop<'_> {
    /// Fetches the offsets at which reading ends, and notes which of them have records after them.
    pub(super) async fn fetch_end_offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Offsets, EndReason> {
        let (ends, mut watermarks) = tokio::join!(
            partitions::fetch_end_offsets(self.consumer, partitions, self.request.end_offset),
            self.high_watermarks(partitions),
        );
        let ends = ends?;

        watermarks
            .retain(|partition, high| ends.known.get(partition).is_some_and(|end| *end < *high));
        self.open_transactions.watermarks.extend(watermarks);
        Ok(ends)
    }

    /// Looks for open transactions while the consumer waits for new records.
    pub(super) async fn check_open_transactions(&mut self, session: &mut Session) {
        if self
            .open_transactions
            .is_suspected
            .swap(false, Ordering::Relaxed)
        {
            let assigned = BTreeSet::from_iter(self.consumer.assignment());
            self.open_transactions.watermarks = self.high_watermarks(&assigned).await;
            self.report_open_transactions(session).await;
        }
    }

    /// Prints the notice once, for the noted partitions that are still held back.
    pub(super) async fn report_open_transactions(&mut self, session: &mut Session) {
        let watermarks = std::mem::take(&mut self.open_transactions.watermarks);
        if watermarks.is_empty() {
            return;
        }

        let lookup = partitions::list_offsets(self.consumer, watermarks.keys(), OffsetSpec::Latest);
        let Ok(Ok(stable)) = timeout(self.lookup_timeout(), lookup).await else {
            return;
        };
        let held_back = stable
            .known
            .into_iter()
            .filter(|(partition, end)| watermarks.get(partition).is_some_and(|high| end < high))
            .map(|(partition, _)| partition)
            .collect::<BTreeSet<_>>();

        if !held_back.is_empty() {
            self.open_transactions.is_reported = true;
            let notice = format!(
                "an open transaction holds back the last records of {}; --isolation-level \
                 read_uncommitted prints them, and aborted ones too",
                partitions::format_partitions(&held_back)
            );
            self.printer.warn(session, notice);
        }
    }

    /// Returns the high watermarks, capped at the requested end, or none if no notice is wanted.
    async fn high_watermarks(
        &self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> BTreeMap<TopicPartition, i64> {
        let request = self.request;
        let is_wanted = request.reports_resets
            && (request.wants_notices || request.latest.is_some())
            && request.config.string("isolation.level") == Some("read_committed");
        if !is_wanted || self.open_transactions.is_reported {
            return BTreeMap::new();
        }

        let cluster = self.consumer.cluster();
        let specs = partitions
            .iter()
            .filter(|partition| cluster.metadata().leader(partition).is_some())
            .map(|partition| (partition.clone(), OffsetSpec::Latest))
            .collect::<BTreeMap<_, _>>();
        let admin = Admin::new(cluster.clone());
        let lookup = admin.list_offsets(&specs, IsolationLevel::ReadUncommitted);
        let listed = timeout(self.lookup_timeout(), lookup)
            .await
            .unwrap_or_default();

        let limit = request.end_offset.unwrap_or(i64::MAX);
        listed
            .into_iter()
            .filter_map(|(partition, listed)| Some((partition, listed.ok()?.offset.min(limit))))
            .collect()
    }
}
