//! Reads committed group offsets from the source, translates them, and commits them to the target.
//!
//! Invariant: an existing target offset is overwritten only if this copy committed it or the user
//! requested it. The broker rejects commits for active groups.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::{Failure, one_line};
use ottla_client_core::admin::{Admin, GroupType, ListGroupsFilter, OffsetAndMetadata};
use ottla_client_core::offsets_of_groups;
use ottla_operations::groups::offsets::{Offsets, require_all_offsets};
use ottla_operations::groups::stop_members_hint;
use ottla_record_tools::relay::{GroupOffset, GroupOffsets, JournalMeta, Topic, TopicSink};

/// The groups whose offsets are not copied, each with the reason.
pub(super) type SkippedGroups = BTreeMap<String, String>;

/// Fetches the groups' committed offsets, by topic. Groups without offsets are omitted.
async fn read(
    admin: &Admin,
    groups: &[String],
    is_wanted: &dyn Fn(&str) -> bool,
) -> anyhow::Result<BTreeMap<String, GroupOffsets>> {
    let mut found: BTreeMap<String, GroupOffsets> = BTreeMap::new();
    for (group, listed) in offsets_of_groups(admin, groups).await {
        for (partition, committed) in require_all_offsets(&group, listed)?
            .into_iter()
            .filter(|(partition, _)| is_wanted(&partition.topic))
        {
            let offset = GroupOffset {
                offset: committed.offset,
                metadata: committed.metadata,
            };
            found
                .entry(partition.topic)
                .or_default()
                .entry(group.clone())
                .or_default()
                .insert(partition.partition, offset);
        }
    }
    Ok(found)
}

/// The source cluster's group offsets, fetched once for all topics.
pub(super) struct SourceGroups {
    topics: BTreeSet<String>,
    read: Option<BTreeMap<String, GroupOffsets>>,
}

impl SourceGroups {
    pub(super) fn new(topics: &[String]) -> SourceGroups {
        SourceGroups {
            topics: topics.iter().cloned().collect(),
            read: None,
        }
    }

    /// Removes and returns a topic's offsets for the named groups, or for all if none is named.
    pub(super) async fn take(
        &mut self,
        topic: &Topic,
        named: &[&str],
    ) -> anyhow::Result<GroupOffsets> {
        if self.read.is_none() {
            self.read = Some(self.read_all(&topic.admin, named).await?);
        }
        let mut found = self
            .read
            .as_mut()
            .and_then(|read| read.remove(&topic.name))
            .unwrap_or_default();
        // Ignore partitions that were added after the topic was described.
        found
            .values_mut()
            .for_each(|offsets| offsets.retain(|partition, _| *partition < topic.partitions));
        Ok(found)
    }

    async fn read_all(
        &self,
        admin: &Admin,
        named: &[&str],
    ) -> anyhow::Result<BTreeMap<String, GroupOffsets>> {
        let advised =
            |text: String| Failure::new(text).advise("add --no-groups to copy without offsets");
        let mut groups: Vec<String> = named.iter().map(ToString::to_string).collect();
        if groups.is_empty() {
            let listed = admin.list_groups(&ListGroupsFilter::default()).await?;
            if let Some((broker, error)) = listed.errors.first() {
                return Err(advised(format!(
                    "cannot list the groups of broker {broker}: {error}"
                ))
                .into());
            }

            groups.extend(
                listed
                    .groups
                    .into_iter()
                    .filter(|group| group.type_ != Some(GroupType::Share))
                    .map(|group| group.group_id),
            );
        }

        Ok(read(admin, &groups, &|topic| self.topics.contains(topic))
            .await
            .map_err(|error| advised(one_line(&error)))?)
    }
}

/// Returns the groups whose offsets cannot be changed because they have members.
pub(super) async fn find_active(admin: &Admin, groups: &[String]) -> SkippedGroups {
    // Ignore describe errors: the commit will fail with the broker's error.
    let described = admin
        .describe_consumer_groups(groups)
        .await
        .into_values()
        .flatten();
    let active = described.filter(|group| !group.members.is_empty());
    active
        .map(|group| {
            (
                group.group_id,
                format!(
                    "it is active in the target; {}",
                    stop_members_hint(group.members.len())
                ),
            )
        })
        .collect()
}

/// Returns the groups whose offsets for topic `name` must not be copied.
pub(super) async fn find_skipped(
    admin: &Admin,
    name: &str,
    groups: &GroupOffsets,
    journal_meta: &JournalMeta,
    overwrites: bool,
) -> anyhow::Result<SkippedGroups> {
    let names: Vec<String> = groups.keys().cloned().collect();
    let mut skipped = find_active(admin, &names).await;
    if overwrites {
        return Ok(skipped);
    }

    for (group, offsets) in read(admin, &names, &|topic| topic == name)
        .await?
        .remove(name)
        .unwrap_or_default()
    {
        let committed_by_copy = |partition| {
            journal_meta
                .committed
                .get(&group)
                .and_then(|by_partition| by_partition.get(partition))
        };

        let are_all_from_copy = offsets.iter().all(|(partition, found)| {
            committed_by_copy(partition).is_some_and(|ours| ours.contains(&found.offset))
        });
        if !are_all_from_copy {
            skipped.entry(group).or_insert_with(|| {
                "it has offsets of its own in the target; --overwrite-offsets replaces them"
                    .to_owned()
            });
        }
    }

    Ok(skipped)
}

/// Translates and commits the offsets. Returns the skipped groups and those that the broker
/// rejected, and removes both from `groups`.
pub(super) async fn commit(
    sink: &mut TopicSink,
    groups: &mut GroupOffsets,
    overwrites: bool,
) -> anyhow::Result<(SkippedGroups, SkippedGroups)> {
    let topic = &sink.topic;
    let mut refused = SkippedGroups::new();
    if groups.is_empty() {
        return Ok((SkippedGroups::new(), refused));
    }

    // Check again, because a group may have become active since planning.
    let skipped = find_skipped(
        &topic.admin,
        &topic.name,
        groups,
        sink.journal.notes(),
        overwrites,
    )
    .await?;
    groups.retain(|group, _| !skipped.contains_key(group));
    sink.journal.translate(groups)?;

    // Journal both the old and new offsets, because a crash may leave either in the target.
    let mut before = sink.journal.notes().clone();
    let mut after = sink.journal.notes().clone();

    for (group, offsets) in &*groups {
        for (partition, new) in offsets {
            let known = before
                .committed
                .entry(group.clone())
                .or_default()
                .entry(*partition)
                .or_default();
            if !known.contains(&new.offset) {
                known.push(new.offset);
            }
        }
    }

    sink.journal.write_meta(before.clone())?;
    for (group, offsets) in &*groups {
        let entry = |(partition, new): (&i32, &GroupOffset)| {
            (
                topic.partition(*partition),
                OffsetAndMetadata {
                    offset: new.offset,
                    leader_epoch: None,
                    metadata: new.metadata.clone(),
                },
            )
        };

        let known = after.committed.entry(group.clone()).or_default();
        match set_offsets(
            &topic.admin,
            group,
            &offsets.iter().map(entry).collect::<BTreeMap<_, _>>(),
        )
        .await
        {
            Ok(()) => known.extend(
                offsets
                    .iter()
                    .map(|(partition, new)| (*partition, vec![new.offset])),
            ),
            Err(reason) => {
                *known = before.committed.remove(group).unwrap_or_default();
                refused.insert(group.clone(), reason);
            }
        }
    }

    sink.journal.write_meta(after)?;
    groups.retain(|group, _| !refused.contains_key(group));
    Ok((skipped, refused))
}

/// Commits a group's offsets. Returns the broker's error message on failure.
pub(super) async fn set_offsets(
    admin: &Admin,
    group: &str,
    offsets: &Offsets,
) -> Result<(), String> {
    admin
        .alter_group_offsets(group, offsets)
        .await
        .into_values()
        .try_for_each(|result| result.map_err(|error| error.to_string()))
}
