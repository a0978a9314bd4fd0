//! Safety checks: no tool may remove the last replica of a partition, or leave too few brokers for
//! its replication factor. The table lists every such action and its check:
//!
//! | Action | Check |
//! |---|---|
//! | Every plan that a tool makes | [`too_few_brokers`] |
//! | `kafka-reassign-partitions --execute` | [`check_targets`] |
//! | `kafka-reassign-partitions --cancel` | [`check_cancel`] |
//! | Every plan without named target brokers | `check_brokers_listed`, in the tools |
//! | `kafka-cluster drain`, `decommission` | [`check_has_leader`] |
//! | `kafka-cluster decommission` | [`check_empty`] |
//! | `kafka-cluster unregister` | [`Placement::is_last_in_sync`] |
//!
//! Topic deletion and unclean election discard records on purpose, so they prompt instead.

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::format_ids;
use crate::brokers::RegisteredBrokers;
use ottla_wire::common::errors::pluralize;

/// A partition's leader, replicas and ISR.
#[derive(Clone, Debug)]
pub struct Placement {
    pub partition: TopicPartition,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

impl Placement {
    /// Returns whether the broker has a replica and no other replica is in sync. An empty ISR
    /// counts, because any replica could then be the only complete one.
    pub fn is_last_in_sync(&self, id: i32) -> bool {
        self.replicas.contains(&id) && self.isr.iter().all(|member| *member == id)
    }
}

/// Returns all partitions that the user may describe.
pub async fn placements(admin: &Admin) -> Result<Vec<Placement>, ClientError> {
    let listings = admin.list_topics().await?;
    let metadata = admin.cluster().metadata();
    let mut placements = Vec::new();
    for topic in listings
        .iter()
        .filter_map(|listing| metadata.topic(&listing.name))
    {
        placements.extend(topic.partitions.iter().map(|info| Placement {
            partition: TopicPartition::new(topic.name.clone(), info.partition),
            leader: info.leader,
            replicas: info.replicas.clone(),
            isr: info.isr.clone(),
        }));
    }
    Ok(placements)
}

/// Returns whether ACLs may hide topics from [`placements`]. Listing silently omits unauthorized
/// topics, but describing one by name is denied even if it does not exist.
pub async fn may_have_hidden_topics(admin: &Admin) -> bool {
    let names = ["ottla-cluster-unused-name".to_owned()];
    let described = admin.describe_topics(&names).await;
    described.values().any(|result| {
        result
            .as_ref()
            .is_err_and(|error| error.is(ErrorCode::TopicAuthorizationFailed))
    })
}

/// Builds the error for a partition with only `usable` eligible brokers. `obstacle` explains why
/// another broker is ineligible.
pub fn too_few_brokers(
    partition: &TopicPartition,
    count: usize,
    usable: usize,
    obstacle: Option<String>,
) -> Failure {
    Failure {
        message: format!(
            "{partition} cannot have {count} replicas: not enough brokers ({usable} available)"
        ),
        advice: obstacle,
        exception: None,
    }
}

/// Fails if a move needs an offline broker. An offline broker may keep an existing replica, unless
/// the partition would depend on that replica alone.
pub fn check_targets(
    registered: &RegisteredBrokers,
    now: &[i32],
    targets: &[i32],
) -> Result<(), Failure> {
    let are_all_down = targets != now && targets.iter().all(|id| registered.is_down(*id));
    targets
        .iter()
        .filter(|id| are_all_down || !now.contains(id))
        .try_for_each(|id| registered.check(*id))
}

/// Fails if a partition has no leader to replicate from.
pub fn check_has_leader(placement: &Placement) -> Result<(), Failure> {
    if placement.leader.is_some() {
        return Ok(());
    }
    let failure = Failure::new(format!(
        "{} has no leader, so its records cannot be copied",
        placement.partition
    ));
    Err(failure.advise(format!(
        "start a broker that has a replica ({}); if none can return, copy the topic's other \
         partitions before you delete it",
        format_ids(&placement.replicas)
    )))
}

/// Rejects a cancellation if only the adding replicas are in sync. With unclean leader election
/// enabled, the controller would delete them anyway.
pub fn check_cancel(placement: &Placement, adding: &[i32]) -> Result<(), Failure> {
    if placement.isr.is_empty() || !placement.isr.iter().all(|id| adding.contains(id)) {
        return Ok(());
    }
    let failure = Failure::new(format!(
        "cancelling the move of {} would delete its last in-sync replica",
        placement.partition
    ));
    Err(failure
        .advise("let the move finish, or wait until one of the original replicas is in sync"))
}

/// Fails if the broker still hosts replicas. The caller adds advice to the error.
pub fn check_empty(placements: &[Placement], id: i32) -> Result<(), Failure> {
    let held: Vec<&Placement> = placements
        .iter()
        .filter(|placement| placement.replicas.contains(&id))
        .collect();
    let Some(first) = held.first() else {
        return Ok(());
    };

    let holds = format!(
        "broker {id} still holds {}",
        pluralize(held.len(), "replica")
    );
    let last_in_sync: Vec<&Placement> = held
        .iter()
        .copied()
        .filter(|placement| placement.is_last_in_sync(id))
        .collect();

    Err(Failure::new(match last_in_sync.as_slice() {
        [] => format!("{holds}, such as {}", first.partition),
        [one] => format!(
            "{holds}, and no other broker is in sync for {}",
            one.partition
        ),
        [one, more @ ..] => format!(
            "{holds}, and no other broker is in sync for {} and {} more",
            one.partition,
            more.len()
        ),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(number: i32, replicas: &[i32], isr: &[i32]) -> Placement {
        Placement {
            partition: TopicPartition::new("t", number),
            leader: isr.first().copied(),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
        }
    }

    #[test]
    fn a_broker_with_replicas_is_not_empty() {
        let all = [
            placement(0, &[1, 2], &[1, 2]),
            placement(1, &[2, 3], &[2]),
            placement(2, &[2, 4], &[]),
        ];
        let said = |id| check_empty(&all, id).unwrap_err().message;
        assert_eq!(said(1), "broker 1 still holds 1 replica, such as t-0");
        assert_eq!(
            said(2),
            "broker 2 still holds 3 replicas, and no other broker is in sync for t-1 and 1 more"
        );
        assert_eq!(
            said(4),
            "broker 4 still holds 1 replica, and no other broker is in sync for t-2"
        );
        assert_eq!(check_empty(&all, 5), Ok(()));
    }

    #[test]
    fn a_move_is_not_cancelled_if_only_its_new_replicas_are_in_sync() {
        assert!(check_cancel(&placement(0, &[2, 3, 1], &[2]), &[2, 3]).is_err());
        assert_eq!(
            check_cancel(&placement(0, &[2, 3, 1], &[1, 2]), &[2, 3]),
            Ok(())
        );
    }
}
