//! Decides from the facts whether the partitions and the quorum can do without one node.
//!
//! Trouble that the stop would not make worse is not a reason against it. Otherwise nobody could
//! restart the node that causes the trouble.

use super::facts::{Broker, Facts, Quorum};
use super::judge::require_leader;
use super::report::{Check, Items, Report, Status, counted};

pub(super) fn judge(facts: &Facts, node: i32) -> Report {
    let is_unknown = !facts.brokers.contains_key(&node) && matches!(&facts.quorum, Quorum::Led(it) if it.log_end_offset(node).is_none());
    let checks = if is_unknown {
        let mut check = Check::new("nodes");
        let advice = "'kafka-metadata-quorum describe --replication' lists the ids";
        check.fail("unknownNode", format!("the cluster has no node {node}"), advice);
        vec![check]
    } else {
        vec![quorum(facts, node), partitions(facts, node)]
    };
    Report { cluster_id: facts.cluster_id.clone(), node: Some(node), checks }
}

fn quorum(facts: &Facts, node: i32) -> Check {
    let mut check = Check::new("quorum");
    // Even a plain broker needs the quorum, which hands its partitions over.
    require_leader(&mut check, &facts.quorum);
    let Quorum::Led(leader) = &facts.quorum else { return check };
    let (voters, majority) = (&leader.log.current_voters, leader.majority());
    let is_unreachable = |id: i32| matches!(facts.brokers.get(&id), Some(Broker::Unreachable(_)));
    let others = voters.iter().filter(|voter| voter.replica_id != node);
    let left = others.filter(|voter| !leader.is_silent(voter) && !leader.lags(voter) && !is_unreachable(voter.replica_id)).count();
    let outcome = format!("{left} of {} would be left, and it needs {majority}", counted(voters.len(), "voter"));
    if left >= majority {
        check.summary = outcome;
    } else {
        let advice = if voters.len() < 3 {
            "only a quorum of three or more voters can spare one"
        } else {
            "start the other voters, and wait until they have caught up"
        };
        check.fail("wouldLoseMajority", format!("it would lose its majority: {outcome}"), advice);
    }
    check
}

fn partitions(facts: &Facts, node: i32) -> Check {
    let mut check = Check::new("partitions");
    if matches!(facts.brokers.get(&node), None | Some(Broker::Fenced)) {
        check.summary = format!("node {node} serves none");
        return check;
    }
    check.skip(facts.unlisted_topics.as_ref());
    let [mut offline, mut below] = ["partition"; 2].map(Items::of);
    // Whether a partition of that list has too few replicas even when all are in sync.
    let (mut offline_anyway, mut below_anyway) = (false, false);
    let mut total = 0;
    for (topic, partition) in facts.partitions().filter(|(_, partition)| partition.isr_nodes.contains(&node)) {
        total += 1;
        let left = facts.in_sync(partition).filter(|id| *id != node).count();
        let replicas = partition.replica_nodes.len();
        match topic.needed(partition) {
            _ if left == 0 => {
                offline.add(format_args!("{}-{}", topic.name, partition.partition_index));
                offline_anyway |= replicas == 1;
            }
            Ok(needed) if left < needed => {
                below.add(format_args!("{}-{}", topic.name, partition.partition_index));
                below_anyway |= replicas == needed;
            }
            Ok(_) => {}
            Err(gap) => check.skip(Some(gap)),
        }
    }
    let advice = |anyway: bool| {
        if anyway {
            "some have no replica to spare, so waiting does not help; add replicas with kafka-reassign-partitions"
        } else {
            "start the other brokers, and wait until their replicas have caught up"
        }
    };
    check.list(Status::Problem, "wouldGoOffline", offline, "would go offline", advice(offline_anyway));
    check.list(Status::Problem, "wouldFallBelowMinIsr", below, "would fall below min.insync.replicas", advice(below_anyway));
    check.summary = format!("{} would keep enough replicas in sync", counted(total, "partition"));
    check
}
