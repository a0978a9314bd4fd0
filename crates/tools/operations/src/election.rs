//! Predicts the result of a leader election.

use ottla_client_core::admin::{ElectionType, TopicPartitionInfo};

/// Returns what an election of this type would do to a partition, or `None` if it needs none.
pub fn predict_outcome(election_type: ElectionType, info: &TopicPartitionInfo) -> Option<String> {
    let preferred = info.replicas.first().copied();
    match election_type {
        ElectionType::Preferred if info.leader == preferred => None,
        ElectionType::Preferred => Some(
            match preferred.filter(|replica| info.isr.contains(replica)) {
                Some(replica) => format!("{replica} would lead"),
                None => "the preferred replica is not in sync".to_owned(),
            },
        ),
        ElectionType::Unclean if info.leader.is_some() => None,
        ElectionType::Unclean => Some(
            match info
                .replicas
                .iter()
                .find(|replica| !info.offline_replicas.contains(replica))
            {
                Some(replica) => format!("{replica} would lead, and records may be lost"),
                None => "no replica is alive".to_owned(),
            },
        ),
    }
}
