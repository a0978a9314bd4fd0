//! Finds out whether a group member can expect more partitions.
//!
//! A member's own assignment does not show that. With a cooperative assignor or the consumer
//! protocol, it is empty or partial until other members have given up their partitions, so only the
//! coordinator knows when a rebalance is complete.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, GroupState};
use ottla_client_core::consumer::{Consumer, RebalanceEvent};
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::Instant;

/// The shortest time between two descriptions of the group.
const DESCRIBE_INTERVAL: Duration = Duration::from_millis(500);

/// The assignment of a stable group that includes this member.
pub(super) struct StableGroup {
    pub(super) members: usize,
    pub(super) own: BTreeSet<TopicPartition>,
    pub(super) of_others: BTreeSet<TopicPartition>,
    /// The time since this member first found the group stable in the current generation.
    pub(super) age: Duration,
}

pub(super) struct AssignmentWatcher<'a> {
    consumer: &'a Consumer,
    pub(super) group: &'a str,
    /// Whether the member has received an assignment, which may be empty or partial.
    has_assignment: Arc<AtomicBool>,
    next_describe: Instant,
    /// The last generation in which the group was stable, and when that was first seen.
    stable_since: Option<(i32, Instant)>,
}

impl<'a> AssignmentWatcher<'a> {
    /// Must be called before the consumer subscribes.
    pub(super) fn new(consumer: &'a Consumer, group: &'a str) -> AssignmentWatcher<'a> {
        let has_assignment = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_assignment);
        consumer.set_rebalance_listener(Box::new(move |event| {
            let is_assigned = matches!(event, RebalanceEvent::Assigned(_));
            flag.store(is_assigned, Ordering::SeqCst);
        }));

        AssignmentWatcher {
            consumer,
            group,
            has_assignment,
            next_describe: Instant::now(),
            stable_since: None,
        }
    }

    pub(super) fn has_assignment(&self) -> bool {
        self.has_assignment.load(Ordering::SeqCst)
    }

    /// Returns whether the member has received an assignment that has none of these partitions.
    pub(super) fn excludes(&self, partitions: &BTreeSet<TopicPartition>) -> bool {
        self.has_assignment()
            && !self
                .consumer
                .assignment()
                .iter()
                .any(|partition| partitions.contains(partition))
    }

    /// Describes the group. Returns `None` during a rebalance, or if it was just described.
    pub(super) async fn stable_group(&mut self) -> Result<Option<StableGroup>, ClientError> {
        let is_due = self.has_assignment() && Instant::now() >= self.next_describe;
        let Some((member_id, generation)) = self.consumer.group_member().filter(|_| is_due) else {
            return Ok(None);
        };

        let admin = Admin::new(self.consumer.cluster().clone());
        let described = admin
            .describe_consumer_groups(&[self.group.to_owned()])
            .await
            .remove(self.group);
        self.next_describe = Instant::now() + DESCRIBE_INTERVAL;

        let Some(mut group) = described
            .transpose()?
            .filter(|group| group.state == GroupState::Stable)
        else {
            return Ok(None);
        };
        let Some(index) = group
            .members
            .iter()
            .position(|member| member.member_id == member_id)
        else {
            return Ok(None);
        };

        let members = group.members.len();
        let own = group.members.swap_remove(index).assignment;
        let of_others = group
            .members
            .into_iter()
            .flat_map(|member| member.assignment)
            .collect::<BTreeSet<_>>();

        // The age counts from when this generation was first seen to be stable.
        self.stable_since
            .take_if(|(stable_generation, _)| *stable_generation != generation);
        let (_, since) = self
            .stable_since
            .get_or_insert((generation, Instant::now()));
        Ok(Some(StableGroup {
            members,
            own,
            of_others,
            age: since.elapsed(),
        }))
    }
}
