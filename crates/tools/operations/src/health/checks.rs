//! The health checks: finds problems in a cluster snapshot, and recommends fixes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use indicatif::HumanBytes;
use ottla_client_core::UnreachableListeners;
use ottla_log::storage::log_dirs::quarantined::QuarantineEntry;
use ottla_wire::common::errors::excerpt;
use ottla_wire::protocol::notices::{
    CONFIG_OVERRIDDEN, COPY_FAILED, LISTENER_EXPIRED, MIN_ISR_IGNORED, UNCLEAN_ELECTION,
};

use super::facts::{Broker, DAY_MS, DataGap, Quorum, Snapshot, Unreachable};
use super::report::utc_text;
use super::report::{AffectedItems, Check, Report, SHARE_GROUPS_CHECK, Status, format_brokers};
use super::services;
use ottla_wire::common::errors::pluralize;

/// The disk usage threshold for a warning.
const NEARLY_FULL_PERCENT: i128 = 90;
/// The free space (one default-size segment) below which a nearly full disk is a problem.
const FULL_BELOW_BYTES: i64 = 1 << 30;
/// The quarantine is a warning if it takes this share of a disk that is also at least
/// [`QUARANTINE_DISK_PERCENT`] full.
const QUARANTINE_PERCENT: i128 = 10;
const QUARANTINE_DISK_PERCENT: i128 = 70;
const EXPIRES_SOON_DAYS: i64 = 30;

const RENEW_HINT: &str = "renew each; for those that ottla generated, see 'ottla cluster init \
                          --help', or for one node 'ottla certificates --help'. If the files are \
                          new already, the node's log says why it keeps the old ones";

const ELECTION: &str = "'ottla leader-election --election-type unclean --all-topic-partitions'";
const ELECT_RUNNING: &str = "elect running replicas, which loses the records that they lack, or \
                             all if their disks are new";

pub fn check_cluster(facts: &Snapshot) -> Report {
    let (internal_topics, redundancy) = super::redundancy::evaluate(facts);
    let mut checks = vec![
        check_nodes(facts),
        check_quorum(facts),
        check_partitions(facts),
        check_disks(facts),
        check_certificates(facts),
        check_transactions(facts),
        internal_topics,
    ];

    if !facts.tiers.is_empty() || !facts.uploads.is_empty() || facts.unlisted_uploads.is_some() {
        checks.push(super::bucket::evaluate(facts));
    }

    checks.extend(services::check_services(facts));

    // Append these checks last, to keep the other checks' JSON positions stable.
    checks.extend(super::balance::evaluate(facts));
    checks.extend(check_quarantine(facts));
    checks.extend(check_share_groups(facts));
    checks.extend(redundancy);
    checks.extend(check_configs(facts));
    checks.extend(services::check_connectors(facts));
    checks.extend(services::check_queries(facts));
    add_gaps(&mut checks, facts);
    add_effects_to_cause(&mut checks);
    Report {
        cluster_id: facts.cluster_id.clone(),
        node: None,
        checks,
    }
}

/// Keeps a check from being ok while a broker or a partition that it is about is unavailable.
fn add_gaps(checks: &mut [Check], facts: &Snapshot) {
    let offline = |is_relevant: &dyn Fn(&str) -> bool| {
        let count = facts
            .topics
            .iter()
            .filter(|topic| is_relevant(&topic.name))
            .flat_map(|topic| &topic.partitions)
            .filter(|partition| !facts.is_responding(partition.leader_id))
            .count();
        (count > 0)
            .then(|| DataGap::transient(format!("of {}", pluralize(count, "offline partition"))))
    };
    let any_offline = offline(&|_| true);
    let internal_offline = offline(&super::redundancy::internal_topics(facts));
    let missing_broker = missing_broker_gap(facts);

    for check in checks {
        let gap = match check.name {
            "internal topics" => internal_offline.as_ref(),
            "services" | "queries" => internal_offline.as_ref().or(missing_broker.as_ref()),
            "transactions" | "bucket" => missing_broker.as_ref().or(any_offline.as_ref()),
            "disks" | "certificates" | "quarantine" | "configs" => missing_broker.as_ref(),
            _ => None,
        };
        // Without TLS there is no certificate to miss.
        if check.applies || check.name != "certificates" {
            check.skip(gap);
        }
        check.excuse_unserved();
    }
}

/// Tells in the finding about brokers that are down what follows from that.
fn add_effects_to_cause(checks: &mut [Check]) {
    // The first check is the one about nodes.
    let (nodes, others) = checks.split_at_mut(1);
    let Some(cause) = nodes[0].findings.first_mut() else {
        return;
    };

    for finding in others
        .iter()
        .flat_map(|check| &check.findings)
        .filter(|finding| finding.is_effect)
    {
        // A message has the form "2 partitions offline: a-0, a-1".
        let (effect, names) = finding.message.split_once(": ").unwrap_or_default();
        let subject = finding.items.counted();
        let verb = if finding.items.count == 1 {
            "is"
        } else {
            "are"
        };
        cause.message += &format!(". {subject} {verb}{}", effect.trim_start_matches(&subject));
        if finding.kind == "offline" {
            cause.message += &format!(": {names}");
        }
        if finding.advice.contains(ELECT_RUNNING) {
            cause.advice += &format!(". As a last resort, {ELECT_RUNNING}: {ELECTION}");
        }
    }
}

/// Returns the advice for unreachable advertised addresses, which depends on the interface.
pub type ExplainListeners = fn(&UnreachableListeners) -> String;

/// Builds the report for a cluster with no reachable broker.
pub fn unreachable(cause: &Unreachable, node: Option<i32>, explain: ExplainListeners) -> Report {
    let mut nodes = Check::new("nodes");
    let advice = if cause.has_expired {
        RENEW_HINT
    } else {
        "check the address and advertised.listeners, and start the brokers"
    };
    nodes.fail(
        "clusterUnreachable",
        format!("no broker answers: {}", excerpt(&cause.reason)),
        cause
            .listeners
            .as_ref()
            .map(explain)
            .as_deref()
            .unwrap_or(advice),
    );

    let mut checks = vec![nodes];
    let others = [
        "quorum",
        "partitions",
        "disks",
        "certificates",
        "transactions",
        "internal topics",
    ];

    // `--can-stop` checks only the quorum and the partitions.
    let check_count = if node.is_some() { 2 } else { others.len() };
    for name in others.into_iter().take(check_count) {
        checks.push(Check {
            gaps: vec![DataGap::transient("no broker answers")],
            ..Check::new(name)
        });
    }

    Report {
        cluster_id: None,
        node,
        checks,
    }
}

fn check_nodes(facts: &Snapshot) -> Check {
    let mut check = Check::new("nodes");
    let mut fenced = AffectedItems::new("broker");
    let mut silent = AffectedItems::new("broker");
    for (id, broker) in &facts.brokers {
        match broker {
            Broker::Running { .. } => {}
            Broker::Unreachable(cause) => silent.add(format_args!("{id} ({})", cause.reason)),
            Broker::Fenced => fenced.add(format_args!("{id}")),
        }
    }

    let advice = "check the process, the network and advertised.listeners, and stop no other node";
    check.name_brokers("brokerUnreachable", silent, "unreachable", advice);

    if let Some((id, _)) = facts
        .brokers
        .iter()
        .find(|(_, broker)| matches!(broker, Broker::Fenced))
    {
        // Decommissioning needs enough other brokers for all replicas.
        let others = facts.brokers.len() - fenced.count;
        let is_needed = facts.partitions().any(|(_, partition)| {
            partition.replica_nodes.contains(id) && partition.replica_nodes.len() > others
        });
        let mut advice = format!(
            "start broker {id} or read its log, and stop no other node. If its machine is lost, \
             start a new one with the same node.id"
        );
        if !is_needed {
            advice += &format!(", or run 'ottla cluster decommission --id {id}'");
        }
        check.name_brokers("brokerFenced", fenced, "down", &advice);
    }

    check.skip(facts.unlisted_brokers.as_ref());
    check.summary = format!("{} running", pluralize(facts.brokers.len(), "broker"));
    if facts.unlisted_brokers.is_none() {
        check.summary += ", none fenced";
    }
    check
}

/// Returns `None` unless a stored config overrides a properties file.
fn check_configs(facts: &Snapshot) -> Option<Check> {
    let mut check = Check::new("configs");
    check.add_notices(facts, MIN_ISR_IGNORED, Status::Warning, false);
    // An administrator has stored the others, probably on purpose.
    check.add_notices(facts, CONFIG_OVERRIDDEN, Status::Ok, true);
    check.summary = "some settings in the properties files are overridden".to_owned();
    (!check.findings.is_empty()).then_some(check)
}

/// Returns `None` unless a share group cannot write to its dead letter queue.
fn check_share_groups(facts: &Snapshot) -> Option<Check> {
    let blocked: BTreeMap<&String, &String> = facts
        .damage
        .values()
        .flat_map(|report| &report.blocked_groups)
        .collect();
    let mut check = Check::new(SHARE_GROUPS_CHECK);
    let mut groups = AffectedItems::new("group");
    blocked
        .keys()
        .for_each(|group| groups.add(format_args!("{group}")));

    let (group, reason) = blocked.first_key_value()?;
    let advice = format!(
        "repair each queue, or its group stops consuming; for {}, {reason}",
        excerpt(group)
    );
    check.list(
        Status::Problem,
        "deadLettersBlocked",
        groups,
        "unable to write dead letters",
        &advice,
    );

    Some(check)
}

fn check_quorum(facts: &Snapshot) -> Check {
    let mut check = Check::new("quorum");
    check.require_leader(&facts.quorum);
    let Quorum::Led(leader) = &facts.quorum else {
        return check;
    };

    let mut silent = AffectedItems::new("voter");
    let mut lagging = AffectedItems::new("voter");
    let mut are_silent_voters_down = true;
    for voter in &leader.log.current_voters {
        let id = voter.replica_id;
        // A node with a new metadata disk fetches as an observer, and its old voter stays silent.
        let mut observers = leader.log.observers.iter();
        if leader.is_silent(voter)
            && observers.any(|observer| observer.replica_id == id && !leader.is_silent(observer))
        {
            let message =
                format!("node {id} runs but cannot vote, because its metadata disk is new");
            let advice = "restart it with controller.quorum.auto.join.enable=true, or remove the \
                          old voter and add the new one; see 'ottla metadata-quorum --help'";
            check.fail("voterReplaced", message, advice);
            continue;
        }

        are_silent_voters_down &= !leader.is_silent(voter) || facts.is_down(id);
        if voter.last_fetch_timestamp < 0 {
            silent.add(format_args!("{id} (since the election)"));
        } else if leader.is_silent(voter) {
            silent.add(format_args!(
                "{id} (for {} s)",
                (leader.now_ms - voter.last_fetch_timestamp) / 1000
            ));
        } else if leader.lags(voter) {
            lagging.add(format_args!(
                "{id} (by {} records)",
                leader
                    .log
                    .high_watermark
                    .saturating_sub(voter.log_end_offset.max(0))
            ));
        }
    }

    let voters = leader.log.current_voters.len();
    let advice = format!(
        "start {}, and stop no other: the quorum needs {} of {voters}",
        if silent.count == 1 { "it" } else { "them" },
        leader.majority()
    );
    check.list(Status::Problem, "voterSilent", silent, "silent", &advice);
    check.mark_effect("voterSilent", are_silent_voters_down);
    check.list(
        Status::Problem,
        "voterLagging",
        lagging,
        "behind",
        "wait; if the lag stays, check the voter's disk and network",
    );

    check.summary = format!(
        "node {} leads, {} up to date",
        leader.log.leader_id,
        pluralize(voters, "voter")
    );
    check
}

/// Checks the partitions. Each is counted once, under its most severe problem.
fn check_partitions(facts: &Snapshot) -> Check {
    let mut check = Check::new("partitions");
    check.skip(facts.unlisted_topics.as_ref());
    let [mut offline, mut below, mut under] = ["partition"; 3].map(AffectedItems::new);

    // The brokers with out-of-sync replicas, for each of the three problem categories.
    let mut missing: [BTreeSet<i32>; 3] = Default::default();
    let mut total = 0;
    let mut moving = 0;
    for (topic, partition) in facts.partitions() {
        let adding = facts
            .adding
            .as_ref()
            .ok()
            .and_then(|adding| adding.get(&topic.name)?.get(&partition.partition_index));
        let is_missing = |id: &i32| {
            !facts.in_sync(partition).any(|replica| replica == *id)
                && !adding.is_some_and(|adding| adding.contains(id))
        };
        let effective_min_isr = topic.effective_min_isr(partition);
        total += 1;
        moving += usize::from(adding.is_some());

        let (items, brokers) = if !facts.is_responding(partition.leader_id) {
            (&mut offline, &mut missing[0])
        } else if effective_min_isr
            .is_ok_and(|effective_min_isr| facts.in_sync(partition).count() < effective_min_isr)
        {
            (&mut below, &mut missing[1])
        } else if partition.replica_nodes.iter().any(is_missing) {
            check.skip(effective_min_isr.err());
            check.skip(facts.adding.as_ref().err());
            (&mut under, &mut missing[2])
        } else {
            continue;
        };
        items.add(format_args!("{}-{}", topic.name, partition.partition_index));
        brokers.extend(partition.replica_nodes.iter().copied().filter(is_missing));
    }

    let advice = offline_advice(facts, &missing[0]);
    // A problem is only an effect of the node failures if all the brokers it lacks are down.
    let are_down = missing
        .each_ref()
        .map(|ids| !ids.is_empty() && ids.iter().all(|id| facts.is_down(*id)));
    let [_, of_below, of_under] = missing.map(|ids| format_brokers(&ids));
    check.list(Status::Problem, "offline", offline, "offline", &advice);

    let advice = format!("writes with acks=all fail until replicas on {of_below} catch up");
    check.list(
        Status::Problem,
        "underMinIsr",
        below,
        "below min.insync.replicas",
        &advice,
    );

    let advice = format!("stop no other broker until the replicas on {of_under} catch up");
    check.list(
        Status::Problem,
        "underReplicated",
        under,
        "under-replicated",
        &advice,
    );

    for (kind, is_effect) in ["offline", "underMinIsr", "underReplicated"]
        .into_iter()
        .zip(are_down)
    {
        check.mark_effect(kind, is_effect);
    }

    check.add_notices(facts, COPY_FAILED, Status::Problem, false);
    check.add_notices(facts, UNCLEAN_ELECTION, Status::Warning, false);

    let moves = if moving > 0 {
        format!(", {moving} being moved")
    } else {
        String::new()
    };
    check.summary = format!("{} in sync{moves}", pluralize(total, "partition"));
    check
}

/// Returns the advice for the offline partitions, whose replicas on `missing` are out of sync.
fn offline_advice(facts: &Snapshot, missing: &BTreeSet<i32>) -> String {
    let mut down = missing.clone();
    down.retain(|&id| !facts.is_responding(id));
    if down.is_empty() && !missing.is_empty() {
        return format!(
            "nobody can read or write them; check the disks of {}. If those are healthy, no \
             replica is eligible, and only an unclean election helps, which can lose records: \
             {ELECTION}",
            format_brokers(missing)
        );
    }

    let advice = format!(
        "nobody can read or write them; bring back {}",
        format_brokers(&down)
    );
    let mut leaderless = facts
        .partitions()
        .filter(|(_, partition)| partition.leader_id < 0);
    if leaderless.any(|(_, partition)| {
        partition
            .replica_nodes
            .iter()
            .any(|&id| facts.is_responding(id))
    }) {
        format!("{advice}. If that is impossible, {ELECT_RUNNING}: {ELECTION}")
    } else {
        advice
    }
}

/// Returns why a check that needs every broker is incomplete, if one did not respond.
fn missing_broker_gap(facts: &Snapshot) -> Option<DataGap> {
    let mut ids = BTreeSet::new();
    ids.extend(
        facts
            .brokers
            .keys()
            .copied()
            .filter(|id| !facts.is_responding(*id)),
    );
    (!ids.is_empty())
        .then(|| DataGap::transient(format!("{} cannot be asked", format_brokers(&ids))))
}

fn check_disks(facts: &Snapshot) -> Check {
    let mut check = Check::new("disks");
    let [mut offline, mut stalled, mut full, mut nearly_full] = ["disk"; 4].map(AffectedItems::new);
    let mut total = 0;
    let mut fullest = 0;
    for (id, broker) in &facts.brokers {
        let Broker::Running { disks, .. } = broker else {
            continue;
        };
        check.skip(disks.as_ref().err());

        for disk in disks.iter().flatten() {
            total += 1;
            if disk.is_offline {
                offline.add(format_args!("{} of broker {id}", disk.path));
            } else if facts
                .damage
                .get(id)
                .is_some_and(|report| report.stalled.contains(&disk.path))
            {
                stalled.add(format_args!("{} of broker {id}", disk.path));
            } else if disk.total_bytes <= 0 || disk.usable_bytes < 0 {
                check.skip(Some(&DataGap::unserved(
                    "a broker does not tell its free space, as in Kafka before 3.3",
                )));
            } else {
                let percent = i128::from(disk.total_bytes - disk.usable_bytes) * 100
                    / i128::from(disk.total_bytes);
                fullest = percent.max(fullest);

                if percent >= NEARLY_FULL_PERCENT {
                    let items = if disk.usable_bytes < FULL_BELOW_BYTES {
                        &mut full
                    } else {
                        &mut nearly_full
                    };
                    let free = HumanBytes(disk.usable_bytes.unsigned_abs());
                    items.add(format_args!(
                        "{} of broker {id} ({percent} %, {free} free)",
                        disk.path
                    ));
                }
            }
        }
    }

    check.list(
        Status::Problem,
        "diskOffline",
        offline,
        "offline",
        "repair or replace each, and restart its broker",
    );

    check.list(
        Status::Problem,
        "diskStalled",
        stalled,
        "not answering",
        "look at each disk; its replicas resume when it responds",
    );

    for (id, damage) in &facts.damage {
        for log_damage in damage.damaged.chunk_by(|a, b| a.partition == b.partition) {
            let first = &log_damage[0];
            let more = log_damage.len() - 1;
            let more = if more > 0 {
                format!(", and {} more in this log", pluralize(more, "range"))
            } else {
                String::new()
            };
            let advice = first
                .advice
                .as_deref()
                .unwrap_or("wait: the broker is repairing it from another replica");

            check.fail(
                "logDamaged",
                format!(
                    "{} on broker {id}: {}{more}",
                    first.partition, first.description
                ),
                advice,
            );
        }
    }

    for (id, damage) in facts
        .damage
        .iter()
        .filter(|(_, damage)| damage.damaged.is_empty())
    {
        if let Some(latest) = &damage.latest {
            let counts = format!(
                "{} found and {} repaired since its start",
                damage.found, damage.repaired
            );
            let advice = "test that disk; 'ottla cluster scrub' looks for more damage";
            check.warn(
                "damageFound",
                format!(
                    "broker {id} has found corrupt data within the last day ({counts}): {latest}"
                ),
                advice,
            );
        }
    }

    let advice = "add space, lower retention or move replicas; 'ottla log-dirs --describe' shows \
                  what takes the space";

    let mut blocked = AffectedItems::new("replica");
    for (id, report) in &facts.damage {
        for partition in &report.blocked_compactions {
            blocked.add(format_args!("{partition} on broker {id}"));
        }
    }

    check.list(
        Status::Warning,
        "compactionBlocked",
        blocked,
        "without space for compaction",
        advice,
    );

    check.list(Status::Problem, "diskFull", full, "full", advice);
    check.list(
        Status::Warning,
        "diskNearlyFull",
        nearly_full,
        "nearly full",
        advice,
    );

    check.summary = format!(
        "{} online, the fullest at {fullest} %",
        pluralize(total, "disk")
    );
    check
}

/// Returns `None` if the quarantine is empty. Entries are normal, unless their space is needed or
/// they have committed records that a follower has truncated.
fn check_quarantine(facts: &Snapshot) -> Option<Check> {
    let mut check = Check::new("quarantine");
    let mut large = AffectedItems::new("disk");
    for (id, entries) in &facts.quarantine {
        let Some(Broker::Running { disks, .. }) = facts.brokers.get(id) else {
            continue;
        };
        for disk in disks
            .iter()
            .flatten()
            .filter(|disk| disk.total_bytes > 0 && disk.usable_bytes >= 0)
        {
            let on_disk = entries
                .iter()
                .filter(|entry| Path::new(&entry.path).parent() == Some(Path::new(&disk.path)));
            let bytes = on_disk
                .map(|entry| entry.bytes)
                .fold(0, u64::saturating_add);
            let [share, used] = [
                i128::from(bytes),
                i128::from(disk.total_bytes - disk.usable_bytes),
            ]
            .map(|amount| amount * 100 / i128::from(disk.total_bytes));
            if share >= QUARANTINE_PERCENT && used >= QUARANTINE_DISK_PERCENT {
                large.add(format_args!(
                    "{} of broker {id} ({}, {share} % of the disk)",
                    disk.path,
                    HumanBytes(bytes)
                ));
            }
        }
    }

    let mut names = BTreeSet::new();
    let mut truncated = AffectedItems::new("partition");
    for entry in facts
        .quarantine
        .values()
        .flatten()
        .filter(|entry| entry.kind == QuarantineEntry::TRUNCATED)
    {
        if names.insert((&entry.topic, entry.partition)) {
            truncated.add(format_args!("{}-{}", entry.topic, entry.partition));
        }
    }
    let advice = "the leaders may lack them; find the saved records with 'ottla cluster quarantine \
                  list', and either restore them (see 'ottla check --help') or purge them";
    check.list(
        Status::Warning,
        "committedRecordsTruncated",
        truncated,
        "had committed records truncated",
        advice,
    );

    let advice = "review them with 'ottla cluster quarantine list', and free the space with 'ottla \
                  cluster quarantine purge'";
    check.list(
        Status::Warning,
        "quarantineLarge",
        large,
        "filling up with quarantined logs",
        advice,
    );
    let sizes = facts.quarantine.values().flatten().map(|entry| entry.bytes);
    let count = sizes.clone().count();
    let bytes = HumanBytes(sizes.fold(0, u64::saturating_add));
    check.summary = format!(
        "{bytes} in {}; see 'ottla cluster quarantine'",
        pluralize(count, "log")
    );
    (count > 0).then_some(check)
}

fn check_certificates(facts: &Snapshot) -> Check {
    let mut check = Check::new("certificates");
    let [mut expired, mut expiring] = ["certificate"; 2].map(AffectedItems::new);

    // Certificate owners by (expiry, subject). Brokers may share a certificate or a CA.
    let mut owners: BTreeMap<(i64, &str), String> = BTreeMap::new();
    let mut has_tls = false;
    for (id, broker) in &facts.brokers {
        match broker {
            Broker::Unreachable(cause) if cause.has_expired => {
                expired.add(format_args!("at broker {id} ({})", cause.reason))
            }
            Broker::Running {
                certificates: Some(certificates),
                ..
            } => {
                has_tls = true;
                check.skip(certificates.as_ref().err());
                for certificate in certificates.iter().flatten() {
                    let owner = if certificate.store == "peer" {
                        format!("of broker {id}")
                    } else {
                        format!("in this client's {}", certificate.store)
                    };
                    owners
                        .entry((certificate.not_after_ms, certificate.subject.as_str()))
                        .or_insert(owner);
                }
            }
            _ => {}
        }
    }

    // The brokers report their other listeners, which this client does not connect to.
    for [_, message, _] in facts
        .notices
        .iter()
        .filter(|[kind, ..]| kind == LISTENER_EXPIRED)
    {
        expired.add(format_args!("{message}"));
    }

    if !has_tls && expired.count == 0 {
        return Check {
            applies: false,
            summary: "not checked, because this listener has no TLS".to_owned(),
            ..check
        };
    }

    for ((end_ms, subject), owner) in &owners {
        if *end_ms < facts.now_ms + EXPIRES_SOON_DAYS * DAY_MS {
            let items = if *end_ms < facts.now_ms {
                &mut expired
            } else {
                &mut expiring
            };
            items.add(format_args!("{subject} {owner} ({})", utc_text(*end_ms)));
        }
    }

    check.list(
        Status::Problem,
        "certificateExpired",
        expired,
        "expired",
        RENEW_HINT,
    );

    check.list(
        Status::Warning,
        "certificateExpiring",
        expiring,
        &format!("expiring within {EXPIRES_SOON_DAYS} days"),
        RENEW_HINT,
    );

    if let Some((end_ms, _)) = owners.keys().next() {
        check.summary = format!(
            "the first on this listener expires in {} days",
            end_ms.saturating_sub(facts.now_ms) / DAY_MS
        );
    }

    check
}

fn check_transactions(facts: &Snapshot) -> Check {
    let mut check = Check::new("transactions");
    let mut hanging = AffectedItems::new("transaction");
    for partition in &facts.hanging {
        hanging.add(format_args!("{partition}"));
    }
    let advice = "read_committed consumers are stuck there. ottla's brokers abort them \
                  within a minute; otherwise list the old ones with 'ottla transactions \
                  find-hanging', and abort each";
    check.list(
        Status::Problem,
        "transactionHanging",
        hanging,
        "hanging",
        advice,
    );

    let mut incomplete = AffectedItems::new("transaction");
    for transactional_id in &facts.incomplete {
        incomplete.add(format_args!("{transactional_id}"));
    }
    let advice = "their producers wait until every partition has the marker; find the coordinator \
                  with 'ottla transactions list', and read its log";
    check.list(
        Status::Problem,
        "transactionIncomplete",
        incomplete,
        "not completing",
        advice,
    );

    check.skip(facts.unlisted_topics.as_ref());
    check.skip(facts.unlisted_hanging.as_ref());
    check.summary = "none hangs".to_owned();
    check
}
