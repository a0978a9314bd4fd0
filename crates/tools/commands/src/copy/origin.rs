//! Describes the source of a copy, a topic or a file, and determines the end offsets of the copy.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_admin_tools::group_tools::behavior::Behavior;
use ottla_admin_tools::group_tools::errors::worded;
use ottla_cli::exit::{Failure, one_line};
use ottla_cli::session::Session;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_operations::groups::{GroupError, partitions};
use ottla_record_tools::relay::archive::Archive;
use ottla_record_tools::relay::{
    Description, PartitionRange, Period, Source, Topic, deleted_offsets_error,
};
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::configs;
use super::groups::SourceGroups;
use super::plan::Plan;
use super::request::{CopyRequest, GroupChoice};
use super::sides::ClusterConnection;

pub(super) struct CopySource {
    pub(super) description: Description,
    pub(super) source: Source,
    /// `None` for a file.
    pub(super) topic: Option<Topic>,
    /// The source's name as text and as JSON.
    name: (String, Value),
    /// The partitions where an open transaction limits the copy to the last stable offset.
    open_transactions: Vec<i32>,
    /// Whether group offsets were omitted because no flag requested them.
    awaits_groups: bool,
    period: Period,
    /// Each partition's full offset range in the source, ignoring the time range.
    whole: Vec<PartitionRange>,
    /// The number of records known to be in the time range but after the copy's end offset.
    late: u64,
}

impl CopySource {
    /// Reads a topic's configs, group offsets and offset ranges. `groups_by_default` is whether to
    /// copy group offsets if no flag decides it.
    pub(super) async fn from_topic(
        session: &Session,
        request: &CopyRequest,
        side: &ClusterConnection,
        name: &str,
        groups_by_default: bool,
        groups: &mut SourceGroups,
    ) -> anyhow::Result<CopySource> {
        let Some((topic, mut description)) = side.find(name).await? else {
            let unknown = ErrorCode::UnknownTopicOrPartition.into();
            let error = partitions::diagnose(&side.admin, name, unknown).await;
            return Err(worded(Behavior::of(session), GroupError::Topic(error)));
        };

        if request.copies_configs {
            let entries = side.configs(name).await.map_err(|error| {
                Failure::new(one_line(&error))
                    .advise("add --no-configs to copy without the topic's configs")
            })?;
            configs::describe(&entries, &mut description);
        }

        // Read group offsets first, so that none is beyond the end of the copy.
        if request.groups.wants_any(groups_by_default) {
            description.groups = session
                .with_progress(
                    "Reading offsets",
                    groups.take(&topic, &request.groups.named()),
                )
                .await?;
        }

        let ranges = topic.ranges(IsolationLevel::ReadCommitted).await?;
        let ends = topic
            .list(OffsetSpec::Latest, IsolationLevel::ReadUncommitted)
            .await?;
        let stable = topic
            .list(OffsetSpec::Latest, IsolationLevel::ReadCommitted)
            .await?;

        // Records that arrive between these calls must not look like an open transaction.
        let open_transactions = (0..)
            .zip(ends.iter().zip(&stable))
            .filter(|(_, (end, stable))| stable.offset < end.offset)
            .map(|(partition, _)| partition);
        let open_transactions = open_transactions.collect();

        description.partitions = ranges
            .iter()
            .map(|range| PartitionRange {
                start: range.start,
                end: range.end,
                bytes: None,
            })
            .collect();

        add_sizes_and_times(&topic, &mut description).await?;
        let mut origin = CopySource {
            source: Source::from_topic(topic.clone(), &description, request.allows_gaps),
            name: (
                format!("topic '{name}' at {}", side.label),
                json!({"topic": name, "clusterId": description.cluster_id}),
            ),
            whole: description.partitions.clone(),
            description,
            topic: Some(topic),
            open_transactions,
            awaits_groups: false,
            period: Period::default(),
            late: 0,
        };
        origin.choose_groups(request, groups_by_default);
        Ok(origin)
    }

    pub(super) fn from_file(request: &CopyRequest, path: &Path) -> anyhow::Result<CopySource> {
        let (archive, mut description) = Archive::open(path)?;
        let path = path.display().to_string();
        let topic = &description.topic;
        if topic_name::validate(topic).is_err() || topic_name::is_internal(topic) {
            return Err(Failure::new(format!(
                "{path} names the topic '{topic}', which cannot be copied"
            ))
            .into());
        }

        let name = (
            format!("file {path}, a copy of topic '{topic}'"),
            json!({"file": path, "topic": topic}),
        );

        if !request.copies_configs {
            description.configs.clear();
            description.inherited_configs.clear();
        }

        let source = Source::from_file(archive, &description, request.allows_gaps);
        let whole = description.partitions.clone();
        let period = Period::default();
        Ok(CopySource {
            description,
            source,
            topic: None,
            name,
            open_transactions: Vec::new(),
            awaits_groups: false,
            period,
            whole,
            late: 0,
        })
    }

    pub(super) fn choose_groups(&mut self, request: &CopyRequest, by_default: bool) {
        let named = request.groups.named();
        let wanted = request.groups.wants_any(by_default);
        self.description
            .groups
            .retain(|group, _| wanted && (named.is_empty() || named.contains(&group.as_str())));
        self.awaits_groups = !wanted && request.groups == GroupChoice::Default;
    }

    /// Restricts the copy to a time range.
    pub(super) async fn narrow(&mut self, period: Period) -> anyhow::Result<()> {
        if period != Period::default() {
            self.late = period
                .narrow(&mut self.source, &mut self.description)
                .await?;
            self.period = period;
            let end = |extents: &[PartitionRange], partition: i32| extents[partition as usize].end;
            self.open_transactions.retain(|partition| {
                end(&self.description.partitions, *partition) == end(&self.whole, *partition)
            });
        }
        Ok(())
    }

    /// Builds the initial plan. For a partition that an earlier run started, `copied` returns the
    /// resume offset and the offset after the last record sent.
    pub(super) fn plan(
        &self,
        request: &CopyRequest,
        copied: &dyn Fn(i32) -> Option<(i64, i64)>,
    ) -> Result<Plan, Failure> {
        let mut plan = Plan::new(self.name.0.clone(), self.name.1.clone());
        plan.awaits_groups = self.awaits_groups;
        plan.period = self.period;

        let mut begins_early = false;
        let mut cut_partitions = 0;
        // `extent` is limited to the time range, and `whole` is not.
        for (partition, (extent, whole)) in
            (0..).zip(self.description.partitions.iter().zip(&self.whole))
        {
            let (position, sent_until) = copied(partition).unwrap_or((extent.start, extent.start));
            plan.resumes |= copied(partition).is_some();
            cut_partitions +=
                usize::from(copied(partition).is_none() && whole.start < extent.start);

            if sent_until > whole.end {
                let text = format!(
                    "partition {partition} of the source ends at offset {}, but was copied up to \
                     {sent_until}",
                    whole.end
                );
                return Err(Failure::new(text).advise(
                    "the source is older than the target, or has lost records; choose a new target",
                ));
            }

            if sent_until > extent.end {
                let text = format!(
                    "--to ends partition {partition} at offset {}, but it was copied up to \
                     {sent_until}",
                    extent.end
                );
                return Err(Failure::new(text).advise("choose a later time, or a new target"));
            }

            if position < whole.start {
                if !request.allows_gaps {
                    return Err(deleted_offsets_error(partition, &(position..whole.start)));
                }
                plan.gaps.push((partition, position..whole.start));
            }

            // Detect a gap caused by a relative time (`-2h`) passing the resume offset.
            begins_early |= position.max(whole.start) < extent.start;

            // These gaps were already accepted when the file was written.
            let accepted = self
                .description
                .gaps
                .get(&partition)
                .into_iter()
                .flatten()
                .filter(|lost| position < lost.end);

            plan.gaps
                .extend(accepted.map(|lost| (partition, lost.start.max(position)..lost.end)));
            let left = extent.end - position.max(whole.start);
            let fraction_left = left as f64 / (extent.end - extent.start).max(1) as f64;
            plan.offsets = plan.offsets.saturating_add(left.unsigned_abs());
            plan.bytes = plan
                .bytes
                .zip(extent.bytes)
                .map(|(sum, bytes)| sum + (bytes as f64 * fraction_left) as u64);
        }

        if begins_early {
            plan.warnings.push(
                "the copy goes on where an earlier run has ended, which is before --from"
                    .to_owned(),
            );
        }

        if plan.resumes && cut_partitions > 0 {
            let partitions = pluralize(cut_partitions, "partition");
            plan.warnings.push(format!(
                "--from leaves out the first records of {partitions} that the earlier run did not \
                 have"
            ));
        }

        if self.late > 0 {
            plan.warnings.push(format!(
                "the timestamps are out of order, so the copy ends before at least {} of its range \
                 of time; a later --to includes them",
                pluralize_with_commas(self.late, "record")
            ));
        }

        if let Some(first) = self.open_transactions.first() {
            plan.warnings.push(format!(
                "the copy ends before an open transaction in {} (such as {first}); run it again \
                 later for the rest",
                pluralize(self.open_transactions.len(), "partition")
            ));
        }

        Ok(plan)
    }
}

/// Adds sizes and timestamps for the plan. Sizes need a cluster permission and the latest timestamp
/// needs Kafka 3.0, so both may be missing.
async fn add_sizes_and_times(topic: &Topic, description: &mut Description) -> anyhow::Result<()> {
    let first = topic
        .list(OffsetSpec::Timestamp(0), IsolationLevel::ReadUncommitted)
        .await?;
    description.oldest_ms = first
        .iter()
        .map(|listed| listed.timestamp)
        .filter(|time| *time >= 0)
        .min();

    let latest = topic
        .list(OffsetSpec::MaxTimestamp, IsolationLevel::ReadUncommitted)
        .await
        .unwrap_or_default();
    description.newest_ms = latest.iter().map(|listed| listed.timestamp).max();

    let partitions: Vec<_> = (0..topic.partitions)
        .map(|partition| topic.partition(partition))
        .collect();
    let mut leaders: Vec<i32> = (0..topic.partitions)
        .filter_map(|partition| Some(topic.leader(partition).ok()?.0))
        .collect();
    leaders.sort_unstable();
    leaders.dedup();

    let described = topic
        .admin
        .describe_log_dirs(&leaders, Some(&partitions))
        .await;
    let mut sizes = BTreeMap::<_, i64>::new();

    for (partition, replica) in described
        .into_values()
        .flatten()
        .flat_map(|dirs| dirs.into_values())
        .flat_map(|dir| dir.replicas)
    {
        let largest = sizes.entry(partition).or_default();
        *largest = replica.size.max(*largest);
    }

    ottla_operations::topics::tiered::add_remote_bytes(&topic.admin, &mut sizes).await;
    for (partition, size) in sizes {
        if let Some(extent) = description
            .partitions
            .get_mut(partition.partition as usize)
            .filter(|_| partition.topic == topic.name)
        {
            extent.bytes = size.try_into().ok();
        }
    }

    Ok(())
}

/// Rejects a `--group` that has no committed offsets for any copied topic.
pub(super) fn check_named_groups(
    request: &CopyRequest,
    origins: &[CopySource],
) -> Result<(), Failure> {
    let has_offsets = |group: &str| {
        origins
            .iter()
            .any(|origin| origin.description.groups.contains_key(group))
    };

    let Some(lacking) = request
        .groups
        .named()
        .into_iter()
        .find(|group| !has_offsets(group))
    else {
        return Ok(());
    };

    let topics = if let [only] = origins {
        format!("topic '{}'", only.description.topic)
    } else {
        "these topics".to_owned()
    };
    Err(Failure::new(format!(
        "group '{lacking}' has no offsets for {topics}"
    )))
}
