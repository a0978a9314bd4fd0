//! One member of a consumer group. Source: `ConsumerGroupMember`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions as RecordTopicPartitions;
use ottla_wire::protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_wire::protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue,
};

use crate::group::modern::{MemberState, ModernMember, TopicPartitions};

/// Partitions by topic, each with the assignment epoch in which the member got it. From that epoch
/// on it may commit offsets for the partition (KIP-1251).
pub type PartitionEpochs = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// One member of a consumer group, with either protocol.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerGroupMember {
    pub member_id: String,
    pub member_epoch: i32,
    pub previous_member_epoch: i32,
    pub state: MemberState,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// -1 if the member has never sent a rebalance timeout.
    pub rebalance_timeout_ms: i32,
    pub subscribed_topic_names: BTreeSet<String>,
    /// Empty or `None` if the member has no regular expression.
    pub subscribed_topic_regex: Option<String>,
    pub server_assignor: Option<String>,
    pub assigned_partitions: PartitionEpochs,
    pub partitions_pending_revocation: PartitionEpochs,
    /// The classic protocol's data, if the member uses it.
    pub classic: Option<ClassicMemberMetadata>,
}

impl ConsumerGroupMember {
    pub fn new(member_id: &str) -> ConsumerGroupMember {
        ConsumerGroupMember {
            member_id: member_id.to_owned(),
            member_epoch: 0,
            previous_member_epoch: -1,
            state: MemberState::Stable,
            instance_id: None,
            rack_id: None,
            client_id: String::new(),
            client_host: String::new(),
            rebalance_timeout_ms: -1,
            subscribed_topic_names: BTreeSet::new(),
            subscribed_topic_regex: Some(String::new()),
            server_assignor: None,
            assigned_partitions: PartitionEpochs::new(),
            partitions_pending_revocation: PartitionEpochs::new(),
            classic: None,
        }
    }

    pub fn uses_classic_protocol(&self) -> bool {
        self.classic.is_some()
    }

    pub fn regex(&self) -> Option<&str> {
        self.subscribed_topic_regex
            .as_deref()
            .filter(|regex| !regex.is_empty())
    }

    /// Returns the protocol name for a classic member, which is the first one that it supports.
    pub(super) fn classic_protocol(&self) -> Option<&ClassicProtocol> {
        self.classic.as_ref()?.supported_protocols.first()
    }

    /// Returns a classic member's own session timeout, or 0 for a member of the consumer protocol.
    pub(super) fn classic_session_timeout_ms(&self) -> i32 {
        self.classic
            .as_ref()
            .map_or(0, |classic| classic.session_timeout_ms)
    }

    pub(super) fn set_epoch(&mut self, member_epoch: i32) {
        self.previous_member_epoch = self.member_epoch;
        self.member_epoch = member_epoch;
    }

    /// Returns the partitions that are assigned or pending revocation, by topic.
    pub(super) fn owned_partitions(&self) -> impl Iterator<Item = (&Uuid, &BTreeMap<i32, i32>)> {
        self.assigned_partitions
            .iter()
            .chain(&self.partitions_pending_revocation)
    }

    /// Returns the assignment epoch of a partition that is assigned or pending revocation.
    pub(super) fn partition_epoch(&self, topic: Uuid, partition: i32) -> Option<i32> {
        let epoch = |partitions: &PartitionEpochs| partitions.get(&topic)?.get(&partition).copied();
        epoch(&self.assigned_partitions).or_else(|| epoch(&self.partitions_pending_revocation))
    }

    pub(super) fn update_metadata(&mut self, value: ConsumerGroupMemberMetadataValue) {
        self.instance_id = value.instance_id;
        self.rack_id = value.rack_id;
        self.client_id = value.client_id;
        self.client_host = value.client_host;
        self.subscribed_topic_names = value.subscribed_topic_names.into_iter().collect();
        self.subscribed_topic_regex = value.subscribed_topic_regex;
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.server_assignor = value.server_assignor;
        self.classic = value.classic_member_metadata;
    }

    pub(super) fn update_assignment(&mut self, value: ConsumerGroupCurrentMemberAssignmentValue) {
        self.member_epoch = value.member_epoch;
        self.previous_member_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        self.assigned_partitions = from_record(value.assigned_partitions, value.member_epoch);
        self.partitions_pending_revocation =
            from_record(value.partitions_pending_revocation, value.member_epoch);
    }
}

impl ModernMember for ConsumerGroupMember {
    fn member_id(&self) -> &str {
        &self.member_id
    }

    fn instance_id(&self) -> Option<&str> {
        self.instance_id.as_deref()
    }

    fn rack_id(&self) -> Option<&str> {
        self.rack_id.as_deref()
    }

    fn subscribed_topic_names(&self) -> &BTreeSet<String> {
        &self.subscribed_topic_names
    }

    fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.member_epoch == assignment_epoch
    }
}

/// Converts a record's partitions. Pre-4.3 records lack epochs and default to `member_epoch`.
fn from_record(topics: Vec<RecordTopicPartitions>, member_epoch: i32) -> PartitionEpochs {
    let default_epoch = member_epoch.max(0);
    let topic = |topic: RecordTopicPartitions| {
        let epochs = topic
            .assignment_epochs
            .filter(|epochs| epochs.len() == topic.partitions.len());
        let epochs = epochs.unwrap_or_else(|| vec![default_epoch; topic.partitions.len()]);
        let partitions = topic.partitions.into_iter().zip(epochs).collect();
        (topic.topic_id, partitions)
    };
    topics.into_iter().map(topic).collect()
}

pub(super) fn to_record(partitions: &PartitionEpochs) -> Vec<RecordTopicPartitions> {
    let topic = |(&topic_id, epochs): (&Uuid, &BTreeMap<i32, i32>)| RecordTopicPartitions {
        topic_id,
        partitions: epochs.keys().copied().collect(),
        assignment_epochs: Some(epochs.values().copied().collect()),
        ..RecordTopicPartitions::default()
    };
    partitions.iter().map(topic).collect()
}

/// Tags every partition with the assignment epoch `epoch`.
pub(super) fn with_epoch(partitions: &TopicPartitions, epoch: i32) -> PartitionEpochs {
    partitions
        .iter()
        .map(|(&topic, partitions)| {
            let epochs = partitions.iter().map(|&partition| (partition, epoch));
            (topic, epochs.collect())
        })
        .collect()
}

pub(super) fn without_epochs(partitions: &PartitionEpochs) -> TopicPartitions {
    partitions
        .iter()
        .map(|(&topic, epochs)| (topic, epochs.keys().copied().collect()))
        .collect()
}
