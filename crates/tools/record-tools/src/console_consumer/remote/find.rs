//! Finds the requested partitions in a bucket and reports missing ones.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::partition::RestoredPartition;
use ottla_tiered_storage::backup::topic::find_compacted;
use ottla_tiered_storage::{History, ListedSegment, RemoteStorage};
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;

use crate::console_consumer::partitions::{PartitionChoice, PartitionFinder, Source};
use crate::console_consumer::request::ConsumerRequest;
use crate::remote_options::{no_segments_error, to_user_error};

/// Returns the tiered partitions, and the backups of the compacted ones. Adds omissions to `holes`.
pub(super) async fn load_partitions(
    session: &mut Session,
    request: &ConsumerRequest,
    wanted_id: Option<Uuid>,
    storage: &RemoteStorage,
    holes: &mut usize,
) -> anyhow::Result<(Vec<History>, Vec<RestoredPartition>)> {
    let finder = PartitionFinder::new(&request.source, PartitionChoice::All, false, false)?;
    let searches: Vec<(Option<&str>, String)> = match &request.source {
        Source::Topics(topics) => topics
            .iter()
            .map(|topic| (Some(topic.as_str()), format!("the topic '{topic}'")))
            .collect(),
        Source::Include(pattern) => vec![(None, format!("a topic that matches '{pattern}'"))],
    };

    let mut chosen = Vec::new();
    let mut backups: Vec<RestoredPartition> = Vec::new();
    for (topic, name) in searches {
        let mut listed = session
            .with_progress("Listing the segments", storage.list(topic))
            .await
            .map_err(to_user_error)?;
        listed.retain(|segment| {
            finder.matches(&segment.topic) && wanted_id.is_none_or(|id| id == segment.topic_id)
        });
        let tiered: BTreeSet<&str> = listed
            .iter()
            .filter(|segment| segment.is_whole)
            .map(|segment| segment.topic.as_str())
            .collect();

        // Compacted topics have no tiered segments, so look for them in the backup.
        let count_before = backups.len();
        if topic.is_none() || tiered.is_empty() {
            let is_wanted = |name: &str, id: Uuid| {
                let is_named = topic.map_or_else(
                    || finder.matches(name) && !topic_name::is_internal(name),
                    |topic| topic == name,
                );
                is_named && !tiered.contains(name) && wanted_id.is_none_or(|wanted| wanted == id)
            };

            let store = Store::new(storage.clone());
            let lookup = find_compacted(&store, &is_wanted);
            match session.with_progress("Reading the backup", lookup).await {
                Err(error) if !tiered.is_empty() => {
                    session.warn(format_args!("compacted topics are left out: {error}"));
                    *holes += 1;
                }
                found => backups.extend(found?),
            }
        }

        if tiered.is_empty() && backups.len() == count_before {
            let id = wanted_id
                .map(|id| format!(" with the id {id}"))
                .unwrap_or_default();
            return Err(no_segments_error(storage, &format!(" of {name}{id}")));
        }

        for topic_segments in listed.chunk_by(|one, other| one.topic == other.topic) {
            require_unique_topic_id(topic_segments)?;
            chosen.extend(choose_partitions(
                session,
                &request.partitions,
                topic_segments,
            ));
        }
    }

    if let PartitionChoice::Listed(ranges) = &request.partitions {
        backups.retain(|backup| ranges.iter().any(|range| range.contains(&backup.partition)));
    }
    if chosen.is_empty() && backups.is_empty() {
        return Err(no_segments_error(storage, " of these partitions"));
    }

    // Drop the incomplete segments at the end of each partition. A lagging replica of a bucket can
    // have the newest manifests without their other objects.
    for all in std::mem::take(&mut chosen).chunk_by(is_same_partition) {
        let last_complete = all.iter().rposition(|segment| segment.missing_objects == 0);
        let (complete, lagging) = all.split_at(last_complete.map_or(0, |last| last + 1));
        chosen.extend_from_slice(complete);

        if let Some(first) = lagging.first()
            && request
                .end_offset
                .is_none_or(|end| end > first.start_offset)
        {
            session.warn(format_args!(
                "the segments of {}-{} from offset {} on lack objects, and are left out",
                first.topic, first.partition, first.start_offset
            ));
            *holes += 1;
        }
    }

    // Even `--tail` needs every manifest, because only their leader epochs show which segments are
    // last.
    let mut histories = load_histories(session, storage, &chosen).await?;
    histories.sort_by_cached_key(|history| (history.topic.clone(), history.partition));
    Ok((histories, backups))
}

fn is_same_partition(one: &ListedSegment, other: &ListedSegment) -> bool {
    (one.topic_id, one.partition) == (other.topic_id, other.partition)
}

async fn load_histories(
    session: &mut Session,
    storage: &RemoteStorage,
    listed: &[ListedSegment],
) -> anyhow::Result<Vec<History>> {
    if listed.is_empty() {
        return Ok(Vec::new());
    }

    let histories = session
        .with_progress("Reading the manifests", storage.histories(listed))
        .await
        .map_err(to_user_error)?;
    session
        .with_progress(
            "Reading the log starts",
            storage.without_deleted_records(histories),
        )
        .await
        .map_err(to_user_error)
}

/// Fails if several topic ids share the name, because the user may want the deleted topic.
fn require_unique_topic_id(topic_segments: &[ListedSegment]) -> Result<(), Failure> {
    let mut last_upload_ms: BTreeMap<Uuid, i64> = BTreeMap::new();
    for segment in topic_segments {
        let latest = last_upload_ms.entry(segment.topic_id).or_default();
        *latest = segment.modified_ms.max(*latest);
    }
    if last_upload_ms.len() == 1 {
        return Ok(());
    }

    let ids: Vec<String> = last_upload_ms
        .iter()
        .map(|(id, latest)| format!("{id} (last upload {})", time::local_text(*latest)))
        .collect();
    let message = format!(
        "the topic '{}' was created {} times, with the ids {}",
        topic_segments[0].topic,
        ids.len(),
        ids.join(", ")
    );
    Err(Failure::new(message).advise("choose one with --topic-id"))
}

/// Returns the segments of the chosen partitions, and warns of chosen partitions that have none.
fn choose_partitions(
    session: &mut Session,
    choice: &PartitionChoice,
    topic_segments: &[ListedSegment],
) -> Vec<ListedSegment> {
    const MAX_NAMES_SHOWN: usize = 10;
    let present: BTreeSet<i32> = topic_segments
        .iter()
        .filter(|segment| segment.is_whole)
        .map(|segment| segment.partition)
        .collect();
    // The partition count is unknown here, so search all partitions for the key.
    let wanted = match choice {
        PartitionChoice::Listed(ranges) => ranges.clone(),
        PartitionChoice::All | PartitionChoice::OfKey(..) => {
            let all = 0..=present.last().copied().unwrap_or(0);
            vec![all]
        }
    };

    let mut absent = wanted
        .iter()
        .cloned()
        .flatten()
        .filter(|partition| !present.contains(partition));
    let names: Vec<String> = absent
        .by_ref()
        .take(MAX_NAMES_SHOWN)
        .map(|partition| format!("{}-{partition}", topic_segments[0].topic))
        .collect();
    if !names.is_empty() {
        let more = if absent.next().is_some() {
            " and others"
        } else {
            ""
        };
        session.warn(format_args!(
            "the bucket has no segment of {}{more}",
            names.join(", ")
        ));
    }

    let is_wanted = |partition: i32| wanted.iter().any(|range| range.contains(&partition));
    topic_segments
        .iter()
        .filter(|segment| segment.is_whole && is_wanted(segment.partition))
        .cloned()
        .collect()
}
