//! Logs each controller decision: what its records change, and why.
//!
//! The log line is derived from the records, so it covers every operation and shows the actual
//! effect rather than the request. It is logged when the records are committed.
//!
//! Invariant: a decision is one line of bounded length, however many partitions it changes.

mod change_summary;

#[cfg(test)]
pub(super) use self::change_summary::WORDS;
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};

use self::change_summary::{ChangeKind, ChangeSummary};
use super::Controller;
use super::operation::{Operation, PeriodicTask};

/// Begins the cause of a decision that a client or an operator asked for.
const REQUEST_CAUSE: &str = "the request ";

/// The log line of a controller decision, written once its records are committed.
#[derive(Debug)]
pub struct Decision {
    pub(super) text: String,
    pub(super) cause: String,
    /// The number of partitions that the decision creates, changes or deletes.
    pub(super) partitions: usize,
    pub(super) is_warning: bool,
}

impl Decision {
    /// Describes the records of an operation, which `controller` has not replayed yet. Returns
    /// `None` for bookkeeping, such as a block of producer ids.
    pub fn of(
        controller: &Controller,
        operation: &Operation,
        records: &[VersionedRecord],
    ) -> Option<Decision> {
        let is_from_leader = matches!(operation, Operation::AlterPartition(_));
        let summary = ChangeSummary::from_records(&controller.image, records, is_from_leader)?;

        let is_stopping =
            matches!(operation, Operation::BrokerHeartbeat(request) if request.want_shut_down);
        let is_offline_or_unclean =
            summary.has(ChangeKind::Offline) || summary.has(ChangeKind::ElectedUnclean);
        // Leaderless partitions are expected when a single-broker cluster stops.
        let has_others = controller.image.cluster.brokers.len() > 1;
        let is_warning = summary.has(ChangeKind::FailedDirectory)
            || (summary.has(ChangeKind::Fenced) && !is_stopping)
            || (has_others && is_offline_or_unclean);

        Some(Decision {
            text: summary.text(),
            cause: describe_cause(controller, operation, &summary),
            partitions: summary.partitions,
            is_warning,
        })
    }

    /// Describes the [first records](Controller::activation_records) of a controller.
    pub fn from_activation(
        controller: &Controller,
        records: &[VersionedRecord],
    ) -> Option<Decision> {
        let summary = ChangeSummary::from_records(&controller.image, records, false)?;
        let cause = "bootstrapping the cluster from its formatted metadata".to_owned();
        Some(Decision {
            text: summary.text(),
            cause,
            partitions: summary.partitions,
            is_warning: false,
        })
    }

    /// Describes the elections that the previous controller missed.
    pub fn from_missed_elections(
        controller: &Controller,
        records: &[VersionedRecord],
    ) -> Option<Decision> {
        let cause = "the previous controller stopped before electing these leaders".to_owned();
        Decision::from_activation(controller, records)
            .map(|decision| Decision { cause, ..decision })
    }

    /// Describes the configs that a new controller [restores](Controller::reconcile_backups).
    pub fn from_restored_configs(
        controller: &Controller,
        records: &[VersionedRecord],
    ) -> Option<Decision> {
        let cause = "restored from backup, because Apache Kafka or an older ottla dropped or \
                     deleted these configs"
            .to_owned();
        Decision::from_activation(controller, records)
            .map(|decision| Decision { cause, ..decision })
    }

    /// Describes the configs that [tier existing topics](Controller::tier_existing_topics).
    pub fn from_tiered_topics(
        controller: &Controller,
        records: &[VersionedRecord],
    ) -> Option<Decision> {
        let cause = "log.remote.storage.enable=true, and their brokers have the bucket".to_owned();
        Decision::from_activation(controller, records)
            .map(|decision| Decision { cause, ..decision })
    }

    /// Names the client in the cause, unless the request is one of the nodes' routine ones.
    pub fn set_requester(&mut self, requester: &str) {
        if self.cause.starts_with(REQUEST_CAUSE) {
            self.cause = format!("{} by {requester}", self.cause);
        }
    }

    /// Logs the decision. `offset` is the metadata log offset of its first record.
    pub fn log(&self, offset: i64) {
        let cause = self.cause.as_str();
        let partitions = self.partitions;
        if self.is_warning {
            tracing::warn!(cause, partitions, offset, "{}", self.text);
        } else {
            tracing::info!(cause, partitions, offset, "{}", self.text);
        }
    }
}

fn describe_cause(
    controller: &Controller,
    operation: &Operation,
    summary: &ChangeSummary,
) -> String {
    let cause = match operation {
        Operation::AlterPartition(request) => {
            return format!(
                "the leader, broker {}, requested an ISR change",
                request.broker_id
            );
        }
        Operation::AssignReplicasToDirs(_) if summary.has(ChangeKind::ElectedUnclean) => {
            "no replica is known to be complete, and the brokers reported their logs"
        }
        Operation::AssignReplicasToDirs(request) => {
            return format!(
                "broker {} reported its replicas' log directories",
                request.broker_id
            );
        }
        Operation::Balance(_) => "the balancer (balancer.mode)",
        Operation::BrokerHeartbeat(request) => describe_heartbeat_cause(request, summary),
        Operation::BrokerRegistration(request) => describe_registration_cause(controller, request),
        Operation::ControllerRegistration(_) => "the controller has started or taken over",
        Operation::EndSession(ended)
            if ended.broker_id == controller.node_id && ended.broker_epoch.is_some() =>
        {
            "the broker's request threads are stuck"
        }
        Operation::EndSession(_) => "the broker's process has ended",
        Operation::Periodic(PeriodicTask::FenceStaleBroker) => {
            return format!(
                "no heartbeat for {} ms (broker.session.timeout.ms)",
                controller.sessions.timeout_ms()
            );
        }
        Operation::Periodic(PeriodicTask::BalanceLeaders) => {
            "the preferred replicas are in sync (auto.leader.rebalance.enable)"
        }
        Operation::Periodic(PeriodicTask::ElectUncleanLeaders) => {
            "no replica in sync is alive (unclean.leader.election.enable), or none is left"
        }
        Operation::SweepTokens(_) => "the tokens have expired",
        requested => return format!("{REQUEST_CAUSE}{}", requested.name()),
    };

    cause.to_owned()
}

fn describe_heartbeat_cause(
    request: &BrokerHeartbeatRequest,
    summary: &ChangeSummary,
) -> &'static str {
    if request.want_shut_down {
        "the broker is stopping"
    } else if summary.has(ChangeKind::Fenced) {
        "the broker asked to be fenced"
    } else if summary.has(ChangeKind::Unfenced) {
        "the broker sends heartbeats and has read the metadata"
    } else if summary.has(ChangeKind::Cordoned) || summary.has(ChangeKind::Uncordoned) {
        "the broker reported its cordoned.log.dirs"
    } else {
        "the broker reported a failed log directory"
    }
}

fn describe_registration_cause(
    controller: &Controller,
    request: &BrokerRegistrationRequest,
) -> &'static str {
    match controller.image.cluster.broker(request.broker_id) {
        None => "the broker is new",
        Some(known) if known.incarnation_id == request.incarnation_id => {
            "the same process registered again"
        }
        Some(known) if known.epoch == request.previous_broker_epoch => {
            "the broker has started after a clean stop"
        }
        Some(_) => "the broker has started after an unclean stop",
    }
}
