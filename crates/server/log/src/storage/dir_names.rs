//! Names for deleted, stray and other inactive log directories. Source:
//! `LocalLog.logDirNameWithSuffix`.

use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;

pub(super) const STRAY_DIR_SUFFIX: &str = "-stray";

pub(super) fn stray_dir_name(topic_partition: &TopicPartition) -> String {
    unique_dir_name(topic_partition, STRAY_DIR_SUFFIX)
}

/// Returns the deterministic name of a partition's quarantine directory.
pub(super) fn quarantine_dir_name(topic_partition: &TopicPartition) -> String {
    format_dir_name(topic_partition, &"0".repeat(32), STRAY_DIR_SUFFIX)
}

/// Returns `<topic>-<partition>.<32 hex digits><suffix>`, with the topic shortened to fit a file
/// name.
pub(super) fn unique_dir_name(topic_partition: &TopicPartition, suffix: &str) -> String {
    let mut random = Random::from_entropy();
    format_dir_name(topic_partition, &format!("{:016x}{:016x}", random.next_u64(), random.next_u64()), suffix)
}

fn format_dir_name(topic_partition: &TopicPartition, unique: &str, suffix: &str) -> String {
    let rest = format!("-{}.{unique}{suffix}", topic_partition.partition);
    let topic = &topic_partition.topic;
    // Topic names are ASCII, but truncate other names at a character boundary.
    let cut = (0..=topic.len().min(255 - rest.len())).rev().find(|&at| topic.is_char_boundary(at)).unwrap_or(0);
    format!("{}{rest}", &topic[..cut])
}
