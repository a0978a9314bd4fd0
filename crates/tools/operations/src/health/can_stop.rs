//! Checks whether the partitions and the quorum stay available if one node stops.
//!
//! Problems that stopping the node would not worsen are ignored, so a faulty node can be restarted.

use ottla_wire::protocol::messages::metadata_response::MetadataResponsePartition;

use super::facts::{Broker, DataGap, Quorum, Snapshot, Topic};
use super::report::{AffectedItems, Check, Report, Status};
use ottla_wire::common::errors::pluralize;

pub enum Outage {
    Offline,
    BelowMinIsr,
}

/// Returns what happens to a partition that has only `left` replicas in sync.
pub fn outage<'a>(
    topic: &'a Topic,
    partition: &MetadataResponsePartition,
    left: usize,
) -> Result<Option<Outage>, &'a DataGap> {
    if left == 0 {
        return Ok(Some(Outage::Offline));
    }
    Ok((left < topic.effective_min_isr(partition)?).then_some(Outage::BelowMinIsr))
}

pub fn evaluate(facts: &Snapshot, node: i32) -> Report {
    let is_unknown = !facts.brokers.contains_key(&node)
        && matches!(&facts.quorum, Quorum::Led(leader) if leader.log_end_offset(node).is_none());
    let checks = if is_unknown {
        let mut check = Check::new("nodes");
        let advice = "'ottla metadata-quorum describe --replication' lists the ids";
        check.fail(
            "unknownNode",
            format!("the cluster has no node {node}"),
            advice,
        );
        check.mark_permanent();
        vec![check]
    } else {
        vec![check_quorum(facts, node), check_partitions(facts, node)]
    };

    Report {
        cluster_id: facts.cluster_id.clone(),
        node: Some(node),
        checks,
    }
}

fn check_quorum(facts: &Snapshot, node: i32) -> Check {
    let mut check = Check::new("quorum");

    // Even a broker-only node needs the quorum to move its partitions' leadership.
    check.require_leader(&facts.quorum);
    let Quorum::Led(leader) = &facts.quorum else {
        return check;
    };

    let voters = &leader.log.current_voters;
    let majority = leader.majority();
    let is_unreachable = |id: i32| matches!(facts.brokers.get(&id), Some(Broker::Unreachable(_)));
    let others = voters.iter().filter(|voter| voter.replica_id != node);
    let left = others
        .filter(|voter| {
            !leader.is_silent(voter) && !leader.lags(voter) && !is_unreachable(voter.replica_id)
        })
        .count();
    let outcome = format!(
        "{left} of {} would be left, and it needs {majority}",
        pluralize(voters.len(), "voter")
    );

    if left >= majority {
        check.summary = outcome;
    } else {
        let is_lasting =
            !leader.has_spare_voter() && voters.iter().any(|voter| voter.replica_id == node);
        let advice = if is_lasting {
            "waiting does not help; add controllers until there are three, or stop the node anyway \
             if the cluster may pause"
        } else {
            "start the other voters, and wait until they have caught up"
        };
        check.fail(
            "wouldLoseMajority",
            format!("it would lose its majority: {outcome}"),
            advice,
        );
        if is_lasting {
            check.mark_permanent();
        }
    }

    check
}

fn check_partitions(facts: &Snapshot, node: i32) -> Check {
    let mut check = Check::new("partitions");
    if matches!(facts.brokers.get(&node), None | Some(Broker::Fenced)) {
        check.summary = format!("node {node} serves none");
        return check;
    }

    check.skip(facts.unlisted_topics.as_ref());
    let [
        mut offline,
        mut below,
        mut offline_anyway,
        mut below_anyway,
        mut damaged,
    ] = ["partition"; 5].map(AffectedItems::new);

    let mut total = 0;
    for (topic, partition) in facts
        .partitions()
        .filter(|(_, partition)| partition.isr_nodes.contains(&node))
    {
        total += 1;
        let in_sync_left = facts.in_sync(partition).filter(|id| *id != node).count();

        for id in facts.in_sync(partition).filter(|id| *id != node) {
            // A broker may accept connections but never respond, for example if its disk hangs.
            if let Some(Broker::Running {
                disks: Err(gap), ..
            }) = facts.brokers.get(&id)
            {
                check.skip(gap.may_pass.then_some(gap));
            }
        }

        let name = format!("{}-{}", topic.name, partition.partition_index);
        let has_only_intact_replica = in_sync_left > 0
            && !facts.is_damaged(node, &name)
            && facts
                .in_sync(partition)
                .all(|id| id == node || facts.is_damaged(id, &name));
        if has_only_intact_replica {
            damaged.add(format_args!("{name}"));
        }

        // If all other replicas are already in sync, waiting will not help.
        let is_fully_in_sync = in_sync_left + 1 == partition.replica_nodes.len();
        let items = match outage(topic, partition, in_sync_left) {
            Ok(Some(Outage::Offline)) if is_fully_in_sync => &mut offline_anyway,
            Ok(Some(Outage::Offline)) => &mut offline,
            Ok(Some(Outage::BelowMinIsr)) if is_fully_in_sync => &mut below_anyway,
            Ok(Some(Outage::BelowMinIsr)) => &mut below,
            Ok(None) => continue,
            Err(gap) => {
                check.skip(Some(gap));
                continue;
            }
        };
        items.add(format_args!("{name}"));
    }

    let advice = "waiting does not help; add replicas with kafka-reassign-partitions, or stop the \
                  node anyway if they may pause and no other line objects";
    check.list(
        Status::Problem,
        "wouldGoOffline",
        offline_anyway,
        "with no replica to spare would go offline",
        advice,
    );

    let state = "with no replica to spare would fall below min.insync.replicas";
    check.list(
        Status::Problem,
        "wouldFallBelowMinIsr",
        below_anyway,
        state,
        advice,
    );

    // This applies only to the findings so far. Waiting may resolve those below.
    check.mark_permanent();
    let advice = "start the other brokers, and wait until their replicas have caught up";
    check.list(
        Status::Problem,
        "wouldGoOffline",
        offline,
        "would go offline",
        advice,
    );

    check.list(
        Status::Problem,
        "wouldFallBelowMinIsr",
        below,
        "would fall below min.insync.replicas",
        advice,
    );

    let advice = "wait until the other brokers have repaired them from this one; 'ottla health' \
                  says how that goes";
    check.list(
        Status::Problem,
        "wouldLeaveDamagedReplicas",
        damaged,
        "would have only damaged replicas",
        advice,
    );

    check.summary = format!(
        "{} would keep enough replicas in sync",
        pluralize(total, "partition")
    );

    // A reassignment removes a replica only after its replacement is in sync, so it is safe.
    let is_moving = |topic: &str, index: &i32| {
        facts.adding.as_ref().is_ok_and(|all| {
            all.get(topic)
                .is_some_and(|adding| adding.contains_key(index))
        })
    };
    let moves = facts
        .partitions()
        .filter(|(topic, partition)| {
            partition.replica_nodes.contains(&node)
                && is_moving(&topic.name, &partition.partition_index)
        })
        .count();

    if moves > 0 {
        check.summary += &format!(
            "; it takes part in {}, which may be delayed or begun again",
            pluralize(moves, "move")
        );
    }

    check
}
