//! The registry of brokers' long polls, which wait until the balancer has a command.
//!
//! Invariant: a command is kept until its report arrives, as a poll may outlive its connection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_balance::Name;
use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::watch;
use tokio::time::timeout;

use super::poll::{Answer, Order, Poll, Report};

/// The maximum duration of a poll, well below the broker's connection timeout.
const HOLD: Duration = Duration::from_secs(20);
/// How long a round waits for a broker's report.
const REPORT_WITHIN: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Papers {
    number: i64,
    orders: BTreeMap<i32, Order>,
    reports: BTreeMap<i32, Report>,
    /// Brokers that missed a command and have not polled since (e.g. Kafka's). Not waited for.
    silent: BTreeSet<i32>,
}

#[derive(Default)]
pub struct Desk(watch::Sender<Papers>);

impl Desk {
    /// Stores a broker's report, and waits for its next command.
    pub async fn answer(&self, poll: Poll, image: &MetadataImage) -> Answer {
        let id = poll.broker_id;
        if image.cluster.broker(id).is_none_or(|broker| broker.epoch != poll.broker_epoch) {
            return Answer(Err(ErrorCode::StaleBrokerEpoch));
        }
        self.0.send_if_modified(|papers| {
            papers.silent.remove(&id);
            let Some(report) = poll.report.filter(|report| report.number == papers.number) else { return false };
            papers.orders.remove(&id);
            papers.reports.insert(id, report);
            papers.orders.keys().all(|id| papers.silent.contains(id))
        });
        let mut papers = self.0.subscribe();
        let order = async { papers.wait_for(|papers| papers.orders.contains_key(&id)).await.ok()?.orders.get(&id).cloned() };
        Answer(Ok(timeout(HOLD, order).await.ok().flatten()))
    }

    /// Starts a new quorum epoch, which invalidates earlier reports.
    pub fn open(&self, epoch: i32) {
        self.0.send_replace(Papers { number: i64::from(epoch) << 32, ..Papers::default() });
    }

    /// Sends directory moves to brokers, and returns the reports that arrive in time.
    pub async fn ask(
        &self,
        orders: BTreeMap<i32, Vec<(Name, String)>>,
        deletes_strays: Option<i32>,
        metadata_offset: i64,
    ) -> BTreeMap<i32, Report> {
        self.0.send_modify(|papers| {
            papers.number += 1;
            papers.orders = orders
                .into_iter()
                .map(|(id, directories)| (id, Order { number: papers.number, directories, deletes_strays, metadata_offset }))
                .collect();
            papers.reports.clear();
        });
        let mut papers = self.0.subscribe();
        let reported = async { drop(papers.wait_for(|papers| papers.orders.keys().all(|id| papers.silent.contains(id))).await) };
        let _ = timeout(REPORT_WITHIN, reported).await;
        let mut reports = BTreeMap::new();
        self.0.send_if_modified(|papers| {
            let missed = std::mem::take(&mut papers.orders);
            papers.silent.extend(missed.into_keys());
            reports = std::mem::take(&mut papers.reports);
            false
        });
        reports
    }
}
