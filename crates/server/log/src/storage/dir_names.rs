//! Names for deleted, stray and other inactive log directories. Source:
//! `LocalLog.logDirNameWithSuffix`.

use std::path::Path;

use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

pub(super) const STRAY_DIR_SUFFIX: &str = "-stray";

pub(super) fn stray_dir_name(topic_partition: &TopicPartition) -> String {
    unique_dir_name(topic_partition, STRAY_DIR_SUFFIX)
}

/// Returns the name of the directory for a partition's damaged data. Earlier releases used the zero
/// id for every topic.
pub(super) fn quarantine_dir_name(topic_partition: &TopicPartition, topic_id: Uuid) -> String {
    format_dir_name(
        topic_partition,
        &format!("{:032x}", u128::from_be_bytes(topic_id.0)),
        STRAY_DIR_SUFFIX,
    )
}

/// Returns the partition in the name of a `-stray` directory.
pub(super) fn parse_stray_name(path: &Path) -> Option<TopicPartition> {
    let name = path.file_name()?.to_str()?.strip_suffix(STRAY_DIR_SUFFIX)?;
    let (log_name, _unique) = name.rsplit_once('.')?;
    let (topic, partition) = log_name.rsplit_once('-')?;
    Some(TopicPartition::new(topic, partition.parse().ok()?))
}

/// Returns `<topic>-<partition>.<32 hex digits><suffix>`, with the topic shortened to fit a file
/// name.
pub(super) fn unique_dir_name(topic_partition: &TopicPartition, suffix: &str) -> String {
    let mut random = Random::from_entropy();
    format_dir_name(
        topic_partition,
        &format!("{:016x}{:016x}", random.next_u64(), random.next_u64()),
        suffix,
    )
}

fn format_dir_name(topic_partition: &TopicPartition, unique: &str, suffix: &str) -> String {
    let rest = format!("-{}.{unique}{suffix}", topic_partition.partition);
    let topic = &topic_partition.topic;
    // Topic names are ASCII, but truncate other names at a character boundary.
    let cut = (0..=topic.len().min(255 - rest.len()))
        .rev()
        .find(|&at| topic.is_char_boundary(at))
        .unwrap_or(0);
    format!("{}{rest}", &topic[..cut])
}
