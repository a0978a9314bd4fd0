//! Checks whether any one node can fail, by the rules of `can_stop`.
//!
//! It assumes that all replicas are in sync, because other checks report those that are not. Then
//! it makes no difference which replica stops, so one pass over the partitions covers all nodes.

use std::collections::BTreeSet;

use ottla_wire::common::topic_owner::TopicOwner;

use super::can_stop::outage;
use super::facts::{Quorum, Snapshot, Topic};
use super::report::{AffectedItems, Check, Status, format_brokers};
use ottla_wire::common::errors::pluralize;

/// Kafka's default replication factor for internal topics.
const USUAL_REPLICAS: usize = 3;
const MAX_TOPICS_IN_COMMAND: usize = 20;
const NOT_CONFIRMED: &str = "not confirmed; see the other checks";

/// Returns the check of the brokers' and services' topics, and unless the cluster is a single
/// node, the check of the quorum and all other topics.
pub fn evaluate(facts: &Snapshot) -> (Check, Option<Check>) {
    let is_internal = internal_topics(facts);
    let mut internal = check_topics(facts, "internal topics", &|topic, is_due_to_default| {
        !is_due_to_default && is_internal(topic)
    });
    let own_topics = || facts.topics.iter().filter(|topic| is_internal(&topic.name));
    let is_in_doubt = |topic: &Topic| {
        let mut partitions = topic.partitions.iter();
        topic.min_isr.is_err()
            || partitions
                .any(|partition| facts.in_sync(partition).count() < partition.replica_nodes.len())
    };
    internal.summary = match own_topics().count() {
        0 => "none exists yet".to_owned(),
        count if facts.brokers.len() < 2 => {
            format!("{} with at least 1 replica", pluralize(count, "topic"))
        }
        _ if own_topics().any(is_in_doubt) => {
            internal.applies = false;
            NOT_CONFIRMED.to_owned()
        }
        count => format!("{} with a replica to spare", pluralize(count, "topic")),
    };

    let mut check = check_topics(facts, "redundancy", &|topic, is_due_to_default| {
        is_due_to_default || !is_internal(topic)
    });
    if is_default_too_high(facts)
        && check
            .findings
            .iter()
            .any(|finding| finding.kind == "minIsrTooHigh")
    {
        internal.applies = false;
        internal.summary = "see redundancy".to_owned();
    }
    check.summary = "any one node can fail".to_owned();
    let mut nodes: BTreeSet<i32> = facts.brokers.keys().copied().collect();
    if let Quorum::Led(leader) = &facts.quorum {
        let voters = &leader.log.current_voters;
        nodes.extend(voters.iter().map(|voter| voter.replica_id));
        if !leader.has_spare_voter() {
            let message = format!(
                "the quorum stops if a controller fails, because it has only {}",
                pluralize(voters.len(), "voter")
            );
            check.warn(
                "tooFewVoters",
                message,
                "add controllers until there are three",
            );
        }
    }
    if facts.brokers.len() < 2 {
        let message = "all topics go offline if the only broker fails".to_owned();
        check.warn("singleBroker", message, "add brokers until there are three");
    }

    // Such a broker could be in any rack, so two replicas may fail together.
    let has_rack = |id: &i32| facts.racks.get(id).is_some_and(|rack| !rack.is_empty());
    let mut without_rack: BTreeSet<i32> = facts.brokers.keys().copied().collect();
    without_rack.retain(|id| facts.is_responding(*id) && !has_rack(id));
    if facts.racks.keys().any(has_rack) && !without_rack.is_empty() {
        let message = format!(
            "broker.rack is not set on {}, but on the others",
            format_brokers(&without_rack)
        );
        check.warn("rackMissing", message, "set it, and restart each");
    }

    // What other checks report, or cannot know, must not be contradicted here.
    let is_unknown = facts.topics.iter().any(|topic| topic.min_isr.is_err());
    let has_all_voters = matches!(
        &facts.quorum,
        Quorum::Led(leader)
            if !leader.log.current_voters.iter().any(|voter| leader.is_silent(voter))
    );
    if facts.topics.iter().any(is_in_doubt) || !has_all_voters || !internal.findings.is_empty() {
        check.applies = false;
        check.summary = NOT_CONFIRMED.to_owned();
    }
    if is_unknown {
        check.summary = "not checked, because min.insync.replicas is unknown".to_owned();
    }
    (internal, (nodes.len() > 1).then_some(check))
}

/// Returns a test for whether a topic belongs to the brokers or a service.
pub fn internal_topics(facts: &Snapshot) -> impl Fn(&str) -> bool {
    let names: BTreeSet<&str> = facts.topics.iter().map(|topic| &*topic.name).collect();
    move |topic: &str| TopicOwner::from_name(topic, &|name| names.contains(name)).is_some()
}

/// Returns whether the cluster's `min.insync.replicas` needs all of the usual replicas.
fn is_default_too_high(facts: &Snapshot) -> bool {
    facts.default_min_isr >= facts.brokers.len().min(USUAL_REPLICAS)
}

/// `includes` gets a topic's name, and whether the cluster's default is what makes it fragile.
fn check_topics(
    facts: &Snapshot,
    name: &'static str,
    includes: &dyn Fn(&str, bool) -> bool,
) -> Check {
    let mut check = Check::new(name);
    let wanted_replicas = facts.brokers.len().min(USUAL_REPLICAS);
    let [mut too_few_replicas, mut min_isr_too_high] = ["topic"; 2].map(AffectedItems::new);
    let mut topic_flags = String::new();

    for topic in facts.topics.iter().filter(|_| wanted_replicas > 1) {
        // The replica counts of the partitions that cannot lose one replica.
        let fragile = topic.partitions.iter().filter_map(|partition| {
            let replicas = partition.replica_nodes.len();
            outage(topic, partition, replicas.checked_sub(1)?)
                .ok()?
                .map(|_| replicas)
        });
        let Some(replicas) = fragile.min() else {
            continue;
        };
        if !includes(
            &topic.name,
            replicas >= wanted_replicas && is_default_too_high(facts),
        ) {
            continue;
        }
        if replicas < wanted_replicas && too_few_replicas.count < MAX_TOPICS_IN_COMMAND {
            topic_flags += &format!(" --topic {}", topic.name);
        }
        let items = if replicas < wanted_replicas {
            &mut too_few_replicas
        } else {
            &mut min_isr_too_high
        };
        items.add(format_args!(
            "{} ({})",
            topic.name,
            pluralize(replicas, "replica")
        ));
    }

    let advice = format!(
        "add replicas with 'ottla reassign-partitions{topic_flags} --replication-factor \
         {wanted_replicas} --execute'"
    );
    let state = "would be unavailable if one broker failed";
    check.list(
        Status::Warning,
        "tooFewReplicas",
        too_few_replicas,
        state,
        &advice,
    );
    let advice = if is_default_too_high(facts) {
        format!(
            "add brokers and replicas, or lower min.insync.replicas in the properties files and \
             with 'ottla configs --alter --broker-defaults --add-config min.insync.replicas={}'",
            wanted_replicas.saturating_sub(1)
        )
    } else {
        "set min.insync.replicas below the number of replicas, or add brokers and replicas"
            .to_owned()
    };
    let state = "would reject writes with acks=all if one broker failed";
    check.list(
        Status::Warning,
        "minIsrTooHigh",
        min_isr_too_high,
        state,
        &advice,
    );
    check.skip(facts.unlisted_topics.as_ref());
    check
}
