//! Finds replica moves that would block producers.
//!
//! An `acks=all` write needs min(`min.insync.replicas`, replica count) in-sync replicas. An adding
//! replica raises the replica count before it joins the ISR, which can put the partition under min
//! ISR. Source: `Partition.effectiveMinIsr`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{Admin, ConfigResource};
use ottla_wire::common::topic_partition::TopicPartition;

pub const MIN_ISR: &str = "min.insync.replicas";

/// A partition, its replicas before a move, and those after it.
pub type ReplicaChange<'a> = (&'a TopicPartition, &'a [i32], &'a [i32]);

/// Returns a warning if a move would block `acks=all` writes. Skips topics with unreadable configs.
pub async fn warning(admin: &Admin, moves: &[ReplicaChange<'_>]) -> Option<String> {
    let copied: Vec<&ReplicaChange<'_>> = moves
        .iter()
        .filter(|(_, from, to)| to.iter().any(|id| !from.contains(id)))
        .collect();
    if copied.is_empty() {
        return None;
    }

    let topics: BTreeSet<&str> = copied
        .iter()
        .map(|(partition, ..)| partition.topic.as_str())
        .collect();
    let topics: Vec<ConfigResource> = topics.into_iter().map(ConfigResource::topic).collect();
    let names = [MIN_ISR.to_owned()];
    let mut min_isrs: BTreeMap<String, usize> = BTreeMap::new();

    for (topic, configs) in admin
        .describe_configs(&topics, Some(names.as_slice()), false, false)
        .await
    {
        let Ok(configs) = configs else { continue };
        let value = configs
            .iter()
            .find(|config| config.name == MIN_ISR)
            .and_then(|config| config.value.as_deref());
        min_isrs.insert(
            topic.name.clone(),
            value.and_then(|text| text.parse().ok()).unwrap_or(0),
        );
    }

    let mut stalled = copied.iter().filter(|(partition, from, _)| {
        min_isrs
            .get(partition.topic.as_str())
            .is_some_and(|min_isr| from.len() < *min_isr)
    });
    let (first, ..) = stalled.next()?;
    let others = match stalled.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "{first}{others} will reject acks=all until the copy is complete; to avoid that, first lower \
         {MIN_ISR} to the replication factor"
    ))
}
