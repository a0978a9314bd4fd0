//! The registry of brokers' long polls, which wait until the balancer has a command.
//!
//! Invariant: a command is kept until its report arrives, as a poll may outlive its connection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_balance::PartitionName;
use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::watch;
use tokio::time::timeout;

use super::poll::{BrokerCommand, BrokerReport, Poll, PollResponse};

/// The maximum duration of a poll, well below the broker's connection timeout.
const MAX_POLL_WAIT: Duration = Duration::from_secs(20);
/// How long a round waits for a broker's report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct RegistryState {
    number: i64,
    orders: BTreeMap<i32, BrokerCommand>,
    reports: BTreeMap<i32, BrokerReport>,
    /// Rounds do not wait for these brokers (e.g. Kafka's), which missed a command and do not poll.
    silent: BTreeSet<i32>,
}

#[derive(Default)]
pub struct PollRegistry(watch::Sender<RegistryState>);

impl PollRegistry {
    /// Stores a broker's report, and waits for its next command.
    pub async fn answer(&self, poll: Poll, image: &MetadataImage) -> PollResponse {
        let id = poll.broker_id;
        if image
            .cluster
            .broker(id)
            .is_none_or(|broker| broker.epoch != poll.broker_epoch)
        {
            return PollResponse(Err(ErrorCode::StaleBrokerEpoch));
        }

        self.0.send_if_modified(|state| {
            state.silent.remove(&id);
            let Some(report) = poll.report.filter(|report| report.number == state.number) else {
                return false;
            };
            state.orders.remove(&id);
            state.reports.insert(id, report);
            // Notify the waiters only once every broker that is not silent has reported.
            state.orders.keys().all(|id| state.silent.contains(id))
        });

        let mut state = self.0.subscribe();
        let order = async {
            state
                .wait_for(|state| state.orders.contains_key(&id))
                .await
                .ok()?
                .orders
                .get(&id)
                .cloned()
        };
        PollResponse(Ok(timeout(MAX_POLL_WAIT, order).await.ok().flatten()))
    }

    /// Starts a new quorum epoch, which invalidates earlier reports.
    pub fn open(&self, epoch: i32) {
        self.0.send_replace(RegistryState {
            number: i64::from(epoch) << 32,
            ..RegistryState::default()
        });
    }

    /// Sends directory moves to brokers, and returns the reports that arrive in time.
    pub async fn ask(
        &self,
        orders: BTreeMap<i32, Vec<(PartitionName, String)>>,
        deletes_strays: Option<i32>,
        metadata_offset: i64,
    ) -> BTreeMap<i32, BrokerReport> {
        self.0.send_modify(|state| {
            state.number += 1;
            state.orders = orders
                .into_iter()
                .map(|(id, directories)| {
                    (
                        id,
                        BrokerCommand {
                            number: state.number,
                            directories,
                            deletes_strays,
                            metadata_offset,
                        },
                    )
                })
                .collect();

            state.reports.clear();
        });

        let mut state = self.0.subscribe();
        // A report removes its order, so wait until only those of silent brokers remain.
        let reported = async {
            drop(
                state
                    .wait_for(|state| state.orders.keys().all(|id| state.silent.contains(id)))
                    .await,
            )
        };

        let _ = timeout(REPORT_TIMEOUT, reported).await;
        let mut reports = BTreeMap::new();
        self.0.send_if_modified(|state| {
            let missed = std::mem::take(&mut state.orders);
            state.silent.extend(missed.into_keys());
            reports = std::mem::take(&mut state.reports);
            false
        });
        reports
    }
}
