//! Applies the changes that the balancer planned on an earlier metadata image.
//!
//! Each change is revalidated atomically, so the balancer never overwrites an operator's
//! reassignment or throttle, or starts a move after a pause. It writes Kafka's usual records.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::PartitionName;
use ottla_balance::throttle_markers::{self, CONTROLLER_MARK};
use ottla_log::metadata::image::{ConfigResource, MetadataImage, PartitionRegistration};
use ottla_log::metadata::record::VersionedRecord;

use super::api_error::ApiError;
use super::config_names::BALANCER_CONFIGS;
use super::configs::{MAX_VALUE_LENGTH, config_record};
use super::directories::is_cordoned;
use super::partition_change::{Election, PartitionChange};
use super::{Controller, ControllerResult};

/// The values of [`BALANCER_CONFIGS`] that are set for the whole cluster.
pub type StoredSettings = [Option<String>; BALANCER_CONFIGS.len()];

pub fn stored_settings(image: &MetadataImage) -> StoredSettings {
    let set = image.configs.resource(&ConfigResource::broker_default());
    BALANCER_CONFIGS.map(|name| set?.get(name).cloned())
}

/// Returns a partition's replicas before and after its reassignment.
pub fn original_and_target_replicas(partition: &PartitionRegistration) -> (Vec<i32>, Vec<i32>) {
    let without = |left_out: &[i32]| {
        partition
            .replicas
            .iter()
            .copied()
            .filter(|id| !left_out.contains(id))
            .collect()
    };
    (
        without(&partition.adding_replicas),
        without(&partition.removing_replicas),
    )
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Throttles {
    /// The balancer's desired entries in the throttled replica lists, by topic and config.
    pub lists: BTreeMap<(String, &'static str), BTreeSet<String>>,
    /// The throttle rates by (broker id, config name). `None` removes a rate.
    pub rates: BTreeMap<(i32, &'static str), Option<String>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Reassignment {
    pub name: PartitionName,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum BalancerStep {
    Throttle(Throttles),
    /// Reassigns partitions, each at most once. `settings` are the settings at planning time.
    Move {
        cancel: Vec<Reassignment>,
        begin: Vec<Reassignment>,
        elect: Vec<PartitionName>,
        settings: Box<StoredSettings>,
    },
}

/// The parts of a balancer step that were not applied.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct BalancerOutcome {
    /// The topics whose throttles could not be set, with the reasons.
    pub unthrottled: BTreeMap<String, String>,
    pub refused: BTreeMap<PartitionName, String>,
    /// The moves whose partitions or settings have changed since the plan.
    pub outdated: BTreeSet<PartitionName>,
}

impl Controller {
    /// Applies one step of the balancer. If its settings have changed since the step was planned,
    /// new moves are reported as outdated.
    pub(super) fn balance(&self, step: &BalancerStep) -> ControllerResult<BalancerOutcome> {
        let (cancel, begin, elect, settings) = match step {
            BalancerStep::Throttle(throttles) => return self.throttle(throttles),
            BalancerStep::Move {
                cancel,
                begin,
                elect,
                settings,
            } => (cancel, begin, elect, settings),
        };

        let mut records: Vec<VersionedRecord> = cancel
            .iter()
            .filter_map(|planned| self.cancel_balancer_move(planned))
            .collect();

        let mut outcome = BalancerOutcome::default();
        let has_same_settings = stored_settings(&self.image) == **settings;
        for planned in begin {
            let started = if has_same_settings {
                self.start_balancer_move(planned)
            } else {
                None
            };
            match started {
                Some(Ok(record)) => records.extend(record),
                Some(Err(error)) => {
                    let reason = error.message.unwrap_or_default();
                    outcome.refused.insert(planned.name.clone(), reason);
                }
                None => {
                    outcome.outdated.insert(planned.name.clone());
                }
            }
        }

        // Ignore failed elections, which the balancer retries.
        for name in elect {
            self.elect_leader(
                &name.topic,
                name.partition,
                Election::Preferred,
                &mut records,
            );
        }

        ControllerResult {
            records,
            response: outcome,
        }
    }

    /// Starts a reassignment, or returns `None` if the plan is stale. Unlike a client request, the
    /// target may keep a replica on an unregistered broker until there is a replacement.
    fn start_balancer_move(
        &self,
        Reassignment { name, from, to }: &Reassignment,
    ) -> Option<Result<Option<VersionedRecord>, ApiError>> {
        let topic = self.image.topics.topic(&name.topic)?;
        let partition = topic.partition(name.partition)?;
        if partition.replicas != *from || partition.is_reassigning() || !partition.has_leader() {
            return None;
        }

        let accepts_replicas = |id: i32| {
            self.image
                .cluster
                .broker(id)
                .is_some_and(|broker| broker.is_active() && !is_cordoned(broker))
        };
        for (position, id) in to.iter().enumerate() {
            let is_duplicate = to[..position].contains(id);
            let is_new = !from.contains(id);
            if is_duplicate || (is_new && !accepts_replicas(*id)) {
                return None;
            }
        }

        let acceptable = |id: i32| self.can_lead(partition, id);
        let default_directory = |id: i32| self.default_directory(id);
        let change = self.partition_change_builder(
            topic,
            name.partition,
            partition,
            &acceptable,
            &default_directory,
            self.min_isr(topic),
        );
        Some(self.change_replicas(&name.topic, to, false, change))
    }

    /// Cancels a move, but keeps an in-sync new replica that replaces a lost replica. Kafka's
    /// cancellation drops all new replicas, which could block writes, and loses the preferred
    /// leader.
    fn cancel_balancer_move(&self, planned: &Reassignment) -> Option<VersionedRecord> {
        let topic = self.image.topics.topic(&planned.name.topic)?;
        let partition = topic
            .partition(planned.name.partition)
            .filter(|partition| partition.is_reassigning())?;

        // Restore the original order, and with it the preferred leader.
        let (mut replicas, target) = original_and_target_replicas(partition);
        replicas.sort_by_key(|id| planned.from.iter().position(|other| other == id));

        let acceptable = |id: i32| self.can_lead(partition, id);
        for &new in partition
            .adding_replicas
            .iter()
            .filter(|id| partition.isr.contains(id))
        {
            let is_dispensable = |id: i32| {
                !partition.isr.contains(&id) && (!target.contains(&id) || !acceptable(id))
            };
            // Replace a replica that is down before one that is merely out of sync.
            let worst = replicas
                .iter_mut()
                .filter(|id| is_dispensable(**id))
                .min_by_key(|id| (acceptable(**id), target.contains(id)));
            if let Some(worst) = worst {
                *worst = new;
            }
        }

        let isr: Vec<i32> = partition
            .isr
            .iter()
            .copied()
            .filter(|id| replicas.contains(id))
            .collect();
        if target != planned.to || !isr.iter().any(|id| acceptable(*id)) {
            return None;
        }

        let default_directory = |id: i32| self.default_directory(id);
        let change = self.partition_change_builder(
            topic,
            planned.name.partition,
            partition,
            &acceptable,
            &default_directory,
            self.min_isr(topic),
        );

        PartitionChange {
            election: Election::Online,
            target_isr: isr,
            target_replicas: replicas,
            target_removing: Vec::new(),
            target_adding: Vec::new(),
            ..change
        }
        .build()
    }

    /// Sets throttles without revalidating a topic's other configs: none depends on them, and an
    /// invalid one must not block re-replication.
    fn throttle(&self, throttles: &Throttles) -> ControllerResult<BalancerOutcome> {
        let mut records = Vec::new();
        let mut outcome = BalancerOutcome::default();
        for ((name, list), own) in &throttles.lists {
            if self.image.topics.topic(name).is_none() {
                continue;
            }

            // Keep the entries that are not the balancer's.
            let topic = ConfigResource::topic(name);
            let present = self.image.configs.value(&topic, list).unwrap_or_default();
            let foreign = throttle_markers::entries(present)
                .filter(|entry| !throttle_markers::has_marker(CONTROLLER_MARK, entry));
            let entries: Vec<&str> = foreign.chain(own.iter().map(String::as_str)).collect();
            let value = entries.join(",");

            if throttle_markers::is_wildcard(present) {
                outcome
                    .unthrottled
                    .insert(name.clone(), format!("its {list} is *"));
            } else if value.len() > MAX_VALUE_LENGTH {
                outcome
                    .unthrottled
                    .insert(name.clone(), format!("its {list} is too long"));
            } else {
                let value = (!value.is_empty()).then_some(value);
                records.push(config_record(&topic, list, value));
            }
        }

        // Never overwrite a rate that is not the balancer's.
        for ((id, name), rate) in &throttles.rates {
            let broker = ConfigResource::broker(*id);
            let present = self.image.configs.value(&broker, name);
            if present.is_none_or(|rate| throttle_markers::owner_marker(rate) == CONTROLLER_MARK) {
                records.push(config_record(&broker, name, rate.clone()));
            }
        }

        ControllerResult {
            records,
            response: outcome,
        }
    }
}
