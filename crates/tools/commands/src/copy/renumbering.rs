//! Warns if records get different offsets in the target. Group offsets are translated, but an
//! application that stores offsets externally would silently skip records.

use std::collections::BTreeSet;

use ottla_cli::args::join_names;
use ottla_client_core::lag::{LogOffsets, NextRecord, Position, Scanner};
use ottla_operations::groups::status::GroupStatus;
use ottla_record_tools::relay::TopicSink;

use super::origin::CopySource;

const MAX_GROUPS_LISTED: usize = 5;
const MAX_LOOKUP_BYTES: usize = 16 << 20;

/// Returns whether the target's offsets already differ from the source's.
pub(super) fn offsets_differ(sink: &TopicSink) -> bool {
    (0..sink.topic.partitions).any(|partition| {
        sink.position(partition)
            .is_some_and(|offset| offset != sink.target_position(partition))
    })
}

/// Returns a warning if offsets will change. `target_ends` are an existing target's end offsets
/// before the first run. Gaps inside a partition are detected only during the copy.
pub(super) async fn predict_offset_change(
    origin: &CopySource,
    sink: Option<&TopicSink>,
    target_ends: &[i64],
) -> Option<String> {
    let mut unstarted = (0..)
        .zip(&origin.description.partitions)
        .filter(|(partition, _)| sink.is_none_or(|sink| sink.position(*partition).is_none()));
    let starts_differ = unstarted.any(|(partition, extent)| {
        extent.start != target_ends.get(partition as usize).copied().unwrap_or(0)
    });
    if starts_differ || sink.is_some_and(offsets_differ) || ends_with_marker(origin).await {
        return Some(warning(origin, "will differ from the source's").await);
    }

    let is_compacted = origin
        .description
        .config("cleanup.policy")
        .is_some_and(|policy| policy.contains("compact"));
    if is_compacted {
        Some(
            warning(
                origin,
                "will differ wherever compaction has removed records",
            )
            .await,
        )
    } else {
        None
    }
}

/// Returns whether the last offset of any source partition has no readable record, as with a
/// transaction marker.
async fn ends_with_marker(origin: &CopySource) -> bool {
    let Some(topic) = &origin.topic else {
        return false;
    };

    let mut last_offsets = Vec::new();
    for (partition, extent) in (0..)
        .zip(&origin.description.partitions)
        .filter(|(_, extent)| extent.start < extent.end)
    {
        // Pose as a group that has only the last offset left to read.
        let log = LogOffsets {
            start: Some(extent.start),
            stable: Some(extent.end),
            end: Some(extent.end),
        };
        last_offsets.push((
            topic.partition(partition),
            Position {
                committed: Some(extent.end - 1),
                log,
                ..Position::default()
            },
        ));
    }

    let mut positions: Vec<_> = last_offsets
        .iter_mut()
        .map(|(partition, position)| (&*partition, position))
        .collect();
    let cluster = topic.admin.cluster();

    Scanner::new(
        cluster,
        cluster.call_timeout(),
        MAX_LOOKUP_BYTES,
        &mut BTreeSet::new(),
    )
    .find_next_records(&mut positions)
    .await;

    positions
        .iter()
        .any(|(_, position)| position.next == NextRecord::Nothing)
}

/// Returns the warning about changed offsets. `differ` completes "the offsets in the target".
pub(super) async fn warning(origin: &CopySource, differ: &str) -> String {
    let mut text = format!(
        "the offsets in the target {differ}; start an application that stores its own offsets, \
         such as Flink or Spark, from its group's offsets or from a time, not from its checkpoint"
    );
    let Some(topic) = &origin.topic else {
        return text;
    };

    let described = topic
        .admin
        .describe_consumer_groups(
            &origin
                .description
                .groups
                .keys()
                .cloned()
                .collect::<Vec<_>>(),
        )
        .await;

    let groups = described
        .into_values()
        .flatten()
        .map(GroupStatus::from)
        .filter(GroupStatus::commits_without_members);
    let mut names: Vec<String> = groups.map(|group| format!("'{}'", group.name)).collect();

    if names.len() > MAX_GROUPS_LISTED {
        let more = names.split_off(MAX_GROUPS_LISTED).len();
        names.push(format!("{more} more"));
    }

    if !names.is_empty() {
        text += &format!(
            " (groups that commit without members, as Flink does: {})",
            join_names(names, "and")
        );
    }

    text
}
