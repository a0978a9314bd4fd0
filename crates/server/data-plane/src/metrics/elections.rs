//! Counts unclean elections, ELR elections and ISR changes from metadata deltas. Sources:
//! `ControllerMetricsChanges`, `TopicDelta`, `AlterPartitionListener`.
//!
//! Differs: Kafka counts only the ISR changes requested by the leader. This also counts changes
//! made by the controller when a broker is fenced or shuts down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{LeaderRecoveryState, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::notices::{Notice, UNCLEAN_ELECTION};
use parking_lot::Mutex;

/// How long `ottla health` reports an unclean election.
const REPORT_UNCLEAN_FOR_MS: i64 = 24 * 3_600_000;
const REPORTED_NAMES: usize = 3;

/// Election and ISR counters since the node started.
#[derive(Debug, Default)]
pub struct ElectionCounters {
    node_id: i32,
    unclean: AtomicU64,
    from_eligible: AtomicU64,
    isr_shrinks: AtomicU64,
    isr_expands: AtomicU64,
    /// When this broker last won an unclean election, for partitions with other replicas. A single
    /// replica has such an election after every crash.
    elected_uncleanly_ms: Mutex<BTreeMap<TopicPartition, i64>>,
}

impl ElectionCounters {
    pub fn new(node_id: i32) -> ElectionCounters {
        ElectionCounters {
            node_id,
            ..ElectionCounters::default()
        }
    }

    /// Returns the number of ISR shrinks and expansions, in replicas, for locally led partitions.
    pub fn isr_changes(&self) -> (u64, u64) {
        (
            self.isr_shrinks.load(Ordering::Relaxed),
            self.isr_expands.load(Ordering::Relaxed),
        )
    }

    /// Returns the number of elections in which the new leader was not in sync.
    pub fn unclean(&self) -> u64 {
        self.unclean.load(Ordering::Relaxed)
    }

    /// Returns the number of elections of an eligible leader replica (KIP-966).
    pub fn elr_elections(&self) -> u64 {
        self.from_eligible.load(Ordering::Relaxed)
    }

    /// Tells `ottla health` of the unclean elections that this broker has won in the last day.
    pub fn unclean_notice(&self, now_ms: i64) -> Option<Notice> {
        let mut elected = self.elected_uncleanly_ms.lock();
        elected.retain(|_, at_ms| now_ms - *at_ms < REPORT_UNCLEAN_FOR_MS);
        let minutes_ago = (now_ms - elected.values().max()?).max(0) / 60_000;

        let shown = elected.keys().take(REPORTED_NAMES);
        let mut names = shown
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        if elected.len() > REPORTED_NAMES {
            names += &format!(" and {} more", elected.len() - REPORTED_NAMES);
        }

        let message = format!(
            "broker {} was elected {minutes_ago} min ago although no replica was known to have \
             all records: {names}",
            self.node_id
        );
        let advice = "nothing is lost if all replicas merely crashed. After a power failure or an \
                      unclean election, the last records may be. This warning ends after a day";
        Some([UNCLEAN_ELECTION.to_owned(), message, advice.to_owned()])
    }
}

impl Publisher for ElectionCounters {
    fn name(&self) -> &str {
        "ElectionMetrics"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        for topic in delta.deleted_topics() {
            let mut elected = self.elected_uncleanly_ms.lock();
            elected.retain(|name, _| name.topic != topic.name);
        }

        for (topic, changes) in delta.changed_topics() {
            // The first leader of a new partition does not count as an election.
            let Some(before) = delta.image().topics.topic_by_id(topic.id) else {
                continue;
            };

            for &index in &changes.partitions {
                let after = image.topics.partition(&topic.name, index);
                let (Some(before), Some(after)) = (before.partition(index), after) else {
                    continue;
                };

                if after.leader == self.node_id {
                    // A replica removed by a reassignment does not count as an ISR shrink.
                    let left = before
                        .isr
                        .iter()
                        .filter(|&id| !after.isr.contains(id) && after.replicas.contains(id))
                        .count();
                    let joined = after
                        .isr
                        .iter()
                        .filter(|&id| !before.isr.contains(id))
                        .count();
                    self.isr_shrinks.fetch_add(left as u64, Ordering::Relaxed);
                    self.isr_expands.fetch_add(joined as u64, Ordering::Relaxed);
                }

                if after.leader == before.leader || !after.has_leader() {
                    continue;
                }

                if after.leader_recovery_state == LeaderRecoveryState::Recovering {
                    self.unclean.fetch_add(1, Ordering::Relaxed);
                    if after.leader == self.node_id && after.replicas.len() > 1 {
                        let name = TopicPartition::new(topic.name.clone(), index);
                        let at_ms = image.provenance.timestamp_ms;
                        self.elected_uncleanly_ms.lock().insert(name, at_ms);
                    }
                }

                if before.elr.contains(&after.leader) {
                    self.from_eligible.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::{PartitionChangeRecord, PartitionRecord, TopicRecord};

    #[test]
    fn the_initial_leader_does_not_count_as_an_election() {
        let elections = ElectionCounters::new(2);
        let mut image = Arc::new(MetadataImage::default());
        let mut publish = |records: Vec<MetadataRecord>| {
            let mut delta = MetadataDelta::new(Arc::clone(&image));
            records
                .iter()
                .for_each(|record| delta.replay(record).expect("replayed"));
            image = Arc::new(delta.apply(Provenance::default()));
            elections.publish(&delta, &image);
            (elections.unclean(), elections.elr_elections())
        };

        let topic_id = Uuid::from_u128(1000);
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id,
            ..Default::default()
        };
        let partition = PartitionRecord {
            topic_id,
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader: 1,
            ..Default::default()
        };
        assert_eq!(publish(vec![topic.into(), partition.into()]), (0, 0));

        let elect = |leader, isr: &[i32]| PartitionChangeRecord {
            topic_id,
            leader,
            isr: Some(isr.to_vec()),
            ..Default::default()
        };
        assert_eq!(publish(vec![elect(2, &[2]).into()]), (0, 0));
        assert_eq!(elections.isr_changes(), (1, 0));

        let eligible = PartitionChangeRecord {
            eligible_leader_replicas: Some(vec![2]),
            ..elect(-1, &[])
        };
        assert_eq!(publish(vec![eligible.into()]), (0, 0));
        assert_eq!(publish(vec![elect(2, &[2]).into()]), (0, 1));

        let unclean = PartitionChangeRecord {
            leader_recovery_state: 1,
            ..elect(1, &[1])
        };
        assert_eq!(publish(vec![unclean.into()]), (1, 1));
        assert_eq!(
            elections.isr_changes(),
            (1, 1),
            "the last change is of another leader"
        );
    }
}
