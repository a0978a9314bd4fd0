//! The balance check. It uses the rebalance planner, so it reports only skew that moves can fix.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indicatif::HumanBytes;
use ottla_balance::{
    Cluster, Directory, LoadMetric, Partition, PartitionName, Plan, PlanScope, Reason,
    StoredReplica,
};
use serde_json::Value;

use super::facts::{Broker, Disk, Snapshot};
use super::report::{AffectedItems, BALANCE_CHECK, Check, Status};
use crate::reassignment::clamp_size;

const REBALANCE_HINT: &str =
    "run 'ottla cluster rebalance'; with --dry-run it only shows the moves";
const BALANCER_HINT: &str =
    "'ottla cluster balancer status' says when the balancer will fix that, or why not";
const LEADERS_ONLY_HINT: &str =
    "run 'ottla cluster rebalance --leaders-only', which copies nothing";
/// A smaller imbalance of bytes is not worth an operator's attention.
const MIN_SKEW_BYTES: u64 = 100 << 20;

/// Returns `None` for one broker with one directory, which has nothing to balance.
pub(super) fn evaluate(facts: &Snapshot) -> Option<Check> {
    let has_directories = |broker: &Broker| match broker {
        Broker::Running {
            disks: Ok(disks), ..
        } => disks.len() > 1,
        _ => false,
    };
    if facts.brokers.len() < 2 && !facts.brokers.values().any(has_directories) {
        return None;
    }

    let mut check = Check::new(BALANCE_CHECK);
    add_balancer(&mut check, &facts.balancer);

    if let Some(reason) = skip_reason(facts) {
        return Some(Check {
            applies: false,
            summary: format!("not checked while {reason}"),
            ..check
        });
    }

    // Other checks report this missing data too, so it does not change the exit code.
    check.skip(facts.unlisted_topics.as_ref());

    for broker in facts.brokers.values() {
        if let Broker::Running {
            disks: Err(gap), ..
        } = broker
        {
            check.skip(Some(gap));
        }
    }

    if check.gaps.is_empty() {
        let first_skew_finding = check.findings.len();
        add_findings(
            &mut check,
            &ottla_balance::plan(&planner_input(facts), &PlanScope::skew_detection_only()),
        );
        // Do not suggest `rebalance`, which would move topics that the balancer excludes.
        if facts.balancer["mode"] == "balance" {
            check.findings[first_skew_finding..]
                .iter_mut()
                .for_each(|finding| BALANCER_HINT.clone_into(&mut finding.advice));
        }
    }

    check.summary = "the load is spread evenly enough".to_owned();
    Some(check)
}

/// Warns if the controller's balancer is replacing lost replicas or not working as expected.
fn add_balancer(check: &mut Check, status: &Value) {
    let mut healing = AffectedItems::new("partition");
    for moving in status["moving"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|moving| moving["reason"] == "brokerDown" || moving["reason"] == "diskFailed")
    {
        healing.add(format_args!(
            "{}-{}",
            moving["topic"].as_str().unwrap_or_default(),
            moving["partition"]
        ));
    }

    let advice = "'ottla cluster balancer status' shows the progress";
    check.list(
        Status::Warning,
        "balancerHealing",
        healing,
        "being copied to replace lost replicas",
        advice,
    );

    // The state names one problem at most, and none while other partitions are moving.
    for problem in status["unmended"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|problem| problem["cause"] == "diskLimit" && status["mode"] != "advise")
    {
        let [message, advice, shown] =
            [&problem["message"], &problem["advice"], &status["message"]]
                .map(|text| text.as_str().unwrap_or_default());
        if !shown.contains(message) {
            check.warn("balancerBlocked", message.to_owned(), advice);
        }
    }

    let kind = match status["state"].as_str() {
        Some("misconfigured") => "balancerMisconfigured",
        Some("stalled") => "balancerStalled",
        Some("blocked") => "balancerBlocked",
        Some("paused") => "balancerPaused",
        _ => return,
    };

    let message = status["message"]
        .as_str()
        .unwrap_or_default()
        .trim_end_matches('.')
        .replacen("The ", "the ", 1);
    check.warn(
        kind,
        message,
        status["advice"]
            .as_str()
            .unwrap_or("'ottla cluster balancer status' says more"),
    );
}

/// Returns why the current load is not representative. Other checks report these conditions.
fn skip_reason(facts: &Snapshot) -> Option<&'static str> {
    let disks = facts.brokers.values().filter_map(|broker| {
        if let Broker::Running { disks, .. } = broker {
            disks.as_ref().ok()
        } else {
            None
        }
    });

    let has_log_dir_move = disks
        .flatten()
        .flat_map(|disk| &disk.topics)
        .flat_map(|topic| &topic.partitions)
        .any(|partition| partition.is_future_key);

    let has_replica_down = facts.partitions().any(|(_, partition)| {
        partition
            .replica_nodes
            .iter()
            .any(|id| !facts.is_responding(*id))
    });

    if has_replica_down {
        Some("a broker is down")
    } else if has_log_dir_move || facts.adding.as_ref().is_ok_and(|adding| !adding.is_empty()) {
        Some("partitions are being moved")
    } else {
        facts
            .partitions()
            .any(|(_, partition)| facts.in_sync(partition).count() < partition.replica_nodes.len())
            .then_some("replicas are out of sync")
    }
}

/// Builds the planner's input. It omits `min.insync.replicas`, so that a skew is reported even if
/// the move needs a lower value, which `rebalance` then explains.
fn planner_input(facts: &Snapshot) -> Cluster {
    let mut partitions = Vec::new();
    for topic in &facts.topics {
        let name: Arc<str> = topic.name.as_str().into();
        partitions.extend(topic.partitions.iter().map(|info| Partition {
            name: PartitionName {
                topic: Arc::clone(&name),
                partition: info.partition_index,
            },
            replicas: info.replica_nodes.clone(),
            leader: Some(info.leader_id).filter(|id| *id >= 0),
            isr: info.isr_nodes.clone(),
            ..Partition::default()
        }));
    }

    let mut cluster = Cluster::new(partitions);
    for (id, broker) in &facts.brokers {
        let Broker::Running {
            disks: Ok(disks), ..
        } = broker
        else {
            continue;
        };

        let directories = Some(disks.iter().map(|disk| directory(&cluster, disk)).collect());
        cluster.add(
            *id,
            ottla_balance::Broker {
                rack: facts.racks.get(id).cloned(),
                is_running: true,
                is_cordoned: false,
                directories,
            },
        );
    }

    cluster
}

fn directory(cluster: &Cluster, disk: &Disk) -> Directory {
    let mut replicas = Vec::new();
    for (topic, replica) in disk
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |replica| (topic, replica)))
    {
        let stored = |partition| StoredReplica {
            partition,
            size: clamp_size(replica.partition_size),
            is_future: false,
        };
        replicas.extend(
            cluster
                .position(&topic.name, replica.partition_index)
                .map(stored),
        );
    }

    let space = u64::try_from(disk.total_bytes)
        .ok()
        .zip(u64::try_from(disk.usable_bytes).ok());
    Directory {
        path: disk.path.clone(),
        space,
        is_offline: disk.is_offline,
        is_cordoned: disk.is_cordoned,
        replicas,
    }
}

/// Adds a warning for each kind of skew that the planner's moves would fix.
fn add_findings(check: &mut Check, plan: &Plan) {
    let mut racks = AffectedItems::new("partition");
    let mut full = BTreeSet::new();
    let mut lopsided = BTreeMap::<i32, u64>::new();
    for planned_move in &plan.moves {
        match planned_move.reason {
            Reason::Racks => racks.add(format_args!("{}", planned_move.name)),
            Reason::VolumeFull(id) => _ = full.insert(id),
            Reason::Skew(LoadMetric::Directories) => planned_move
                .copies
                .iter()
                .for_each(|copy| *lopsided.entry(copy.broker).or_default() += planned_move.size),
            _ => {}
        }
    }

    check.list(
        Status::Warning,
        "rackSkew",
        racks,
        "unevenly spread over the racks",
        REBALANCE_HINT,
    );

    let copies_nothing = plan.moves.iter().all(|planned| planned.copies.is_empty());
    for (measure, kind) in [
        (LoadMetric::Leaders, "leaderSkew"),
        (LoadMetric::Bytes, "byteSkew"),
        (LoadMetric::Replicas, "replicaSkew"),
    ] {
        // Omit replica skew if byte skew was reported: they usually coincide and have the same fix.
        if measure == LoadMetric::Replicas
            && check
                .findings
                .iter()
                .any(|finding| finding.kind == "byteSkew")
        {
            continue;
        }

        let (mean, brokers) = plan.skewed(measure);
        let mut items = AffectedItems::new("broker");
        for share in brokers {
            let [load, _] = share.load(measure);
            if measure == LoadMetric::Bytes && load.abs_diff(mean as u64) < MIN_SKEW_BYTES {
                continue;
            }
            items.add(format_args!(
                "{} (has {})",
                share.broker,
                if measure == LoadMetric::Bytes {
                    HumanBytes(load).to_string()
                } else {
                    load.to_string()
                }
            ));
        }

        let mean = if measure == LoadMetric::Bytes {
            HumanBytes(mean as u64).to_string()
        } else {
            let count = ((mean * 10.0).round() / 10.0).to_string();
            let noun = measure.to_string();
            format!(
                "{count} {}",
                if count == "1" {
                    noun.trim_end_matches('s')
                } else {
                    &noun
                }
            )
        };

        check.list(
            Status::Warning,
            kind,
            items,
            &format!("with much more or less than the average of {mean}"),
            if copies_nothing {
                LEADERS_ONLY_HINT
            } else {
                REBALANCE_HINT
            },
        );
    }

    let lopsided = lopsided
        .into_iter()
        .filter(|(_, bytes)| *bytes >= MIN_SKEW_BYTES)
        .map(|(id, _)| id)
        .collect();

    for (kind, brokers, state) in [
        (
            "volumeSkew",
            full,
            "with a volume over 80 % full while others have room",
        ),
        (
            "directorySkew",
            lopsided,
            "with one log directory much fuller than another",
        ),
    ] {
        let mut items = AffectedItems::new("broker");
        brokers
            .into_iter()
            .for_each(|id| items.add(format_args!("{id}")));
        check.list(Status::Warning, kind, items, state, REBALANCE_HINT);
    }
}
