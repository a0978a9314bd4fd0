//! Makes the changes that the balancer (`broker/balancing`) has planned on an earlier image.
//!
//! Each change is checked again here, where nothing can come between. So the balancer never overwrites
//! a person's reassignment or throttle, and begins no move after a pause has been answered. The records
//! are those of Kafka's requests.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::Name;
use ottla_balance::marks::{self, OF_CONTROLLER};

use super::config_names::BALANCER_CONFIGS;
use super::partition_change::{Election, PartitionChange};
use super::{Controller, ControllerResult};
use crate::metadata::image::{ConfigResource, MetadataImage, PartitionRegistration};
use crate::metadata::record::VersionedRecord;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::IncrementalAlterConfigsRequest;
use crate::protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use crate::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

/// The values of [`BALANCER_CONFIGS`] that are set for the whole cluster.
pub(crate) type StoredSettings = [Option<String>; BALANCER_CONFIGS.len()];

pub(crate) fn stored_settings(image: &MetadataImage) -> StoredSettings {
    let set = image.configs.resource(&ConfigResource::broker_default());
    BALANCER_CONFIGS.map(|name| set?.get(name).cloned())
}

/// Returns the replicas from before a partition's reassignment, and those after it.
pub(crate) fn before_and_after(partition: &PartitionRegistration) -> (Vec<i32>, Vec<i32>) {
    let without = |left_out: &[i32]| partition.replicas.iter().copied().filter(|id| !left_out.contains(id)).collect();
    (without(&partition.adding_replicas), without(&partition.removing_replicas))
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Throttles {
    /// The entries that the balancer is to have in each of these lists, by topic and config.
    pub(crate) lists: BTreeMap<(String, &'static str), BTreeSet<String>>,
    /// By broker and config. `None` removes a rate.
    pub(crate) rates: BTreeMap<(i32, &'static str), Option<String>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Reassignment {
    pub(crate) name: Name,
    pub(crate) from: Vec<i32>,
    pub(crate) to: Vec<i32>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum BalancerStep {
    Throttle(Throttles),
    /// Names each partition at most once. `settings` are those under which the moves were planned.
    Move {
        cancel: Vec<Reassignment>,
        begin: Vec<Reassignment>,
        elect: Vec<Name>,
        settings: Box<StoredSettings>,
    },
}

/// What a step has left undone.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct BalancerOutcome {
    /// The topics and brokers that have not taken their throttles, and why.
    pub(crate) unthrottled: BTreeMap<ConfigResource, String>,
    pub(crate) refused: BTreeMap<Name, String>,
    /// The moves whose partitions or settings have changed since the plan.
    pub(crate) outdated: BTreeSet<Name>,
}

impl Controller {
    pub(super) fn balance(&mut self, step: &BalancerStep) -> ControllerResult<BalancerOutcome> {
        let (cancel, begin, elect, settings) = match step {
            BalancerStep::Throttle(throttles) => return self.throttle(throttles),
            BalancerStep::Move { cancel, begin, elect, settings } => (cancel, begin, elect, settings),
        };
        let mut records: Vec<VersionedRecord> = cancel.iter().filter_map(|one| self.cancel_own(one)).collect();
        let (mut outcome, is_allowed) = (BalancerOutcome::default(), stored_settings(&self.image) == **settings);
        for Reassignment { name, from, to } in begin {
            let partition = self.image.topics.partition(&name.topic, name.partition);
            if !is_allowed || !partition.is_some_and(|it| it.replicas == *from && !it.is_reassigning() && it.has_leader()) {
                outcome.outdated.insert(name.clone());
                continue;
            }
            let wanted = ReassignablePartition { partition_index: name.partition, replicas: Some(to.clone()), ..Default::default() };
            match self.reassign(&name.topic, &wanted, false) {
                Ok(record) => records.extend(record),
                Err(error) => _ = outcome.refused.insert(name.clone(), error.message.unwrap_or_else(|| error.code.name().to_owned())),
            }
        }
        // The balancer asks again for an election that has had no effect.
        elect.iter().for_each(|name| drop(self.elect_leader(&name.topic, name.partition, Election::Preferred, &mut records)));
        ControllerResult { records, response: outcome }
    }

    /// Ends a move without dropping a replica that is in sync for one that is not. Kafka's cancellation
    /// drops every new replica, which could refuse writes until the next copy has arrived.
    fn cancel_own(&self, one: &Reassignment) -> Option<VersionedRecord> {
        let topic = self.image.topics.topic(&one.name.topic)?;
        let partition = topic.partition(one.name.partition).filter(|it| it.is_reassigning())?;
        let (mut replicas, target) = before_and_after(partition);
        let acceptable = |id: i32| self.image.cluster.is_active(id) && self.has_online_replica(partition, id);
        for &new in partition.adding_replicas.iter().filter(|id| partition.isr.contains(id)) {
            let dispensable = replicas.iter_mut().filter(|id| partition.removing_replicas.contains(id) && !partition.isr.contains(id));
            dispensable.min_by_key(|id| acceptable(**id)).into_iter().for_each(|id| *id = new);
        }
        let isr: Vec<i32> = partition.isr.iter().copied().filter(|id| replicas.contains(id)).collect();
        if target != one.to || !isr.iter().any(|id| acceptable(*id)) {
            return None;
        }
        let default_directory = |id: i32| self.default_directory(id);
        let change = self.change_of(topic, one.name.partition, partition, &acceptable, &default_directory, self.min_isr(topic));
        let (target_removing, target_adding) = (Vec::new(), Vec::new());
        PartitionChange { election: Election::Online, target_isr: isr, target_replicas: replicas, target_removing, target_adding, ..change }
            .build()
    }

    fn throttle(&mut self, throttles: &Throttles) -> ControllerResult<BalancerOutcome> {
        let (mut changes, mut outcome) = (BTreeMap::<ConfigResource, Vec<AlterableConfig>>::new(), BalancerOutcome::default());
        let mut change = |resource: ConfigResource, name: &str, value: Option<String>| {
            let config =
                AlterableConfig { name: name.to_owned(), config_operation: i8::from(value.is_none()), value, ..Default::default() };
            changes.entry(resource).or_default().push(config);
        };
        for ((topic, list), own) in &throttles.lists {
            let topic = ConfigResource::topic(topic);
            let present = self.image.configs.value(&topic, list).unwrap_or_default();
            if marks::is_all(present) {
                outcome.unthrottled.insert(topic, format!("the topic has {list}=*"));
                continue;
            }
            let foreign = marks::entries(present).filter(|entry| !marks::is_own(OF_CONTROLLER, entry));
            let all: Vec<&str> = foreign.chain(own.iter().map(String::as_str)).collect();
            change(topic, list, (!all.is_empty()).then(|| all.join(",")));
        }
        for ((id, name), rate) in &throttles.rates {
            let broker = ConfigResource::broker(*id);
            if self.image.configs.value(&broker, name).is_none_or(|present| marks::mark(present) == OF_CONTROLLER) {
                change(broker, name, rate.clone());
            }
        }
        let resources = changes.iter().map(|(resource, configs)| AlterConfigsResource {
            resource_type: resource.type_.code(),
            resource_name: resource.name.clone(),
            configs: configs.clone(),
            ..Default::default()
        });
        let request = IncrementalAlterConfigsRequest { resources: resources.collect(), ..Default::default() };
        self.incremental_alter_configs(&request).map(|response| {
            for (resource, result) in changes.into_keys().zip(response.responses).filter(|(_, it)| it.error_code != ErrorCode::None.code())
            {
                outcome.unthrottled.insert(resource, result.error_message.unwrap_or_default());
            }
            outcome
        })
    }
}
