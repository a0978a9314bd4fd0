//! Calculates the new offsets of a group.
//!
//! Source: `OffsetsUtils`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{java_exception, time};
use ottla_client_core::ApiError;
use ottla_client_core::admin::{
    Admin, IsolationLevel, ListGroupsFilter, OffsetAndMetadata, OffsetSpec,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::suggest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use super::included;
use super::partitions::check_partitions;
use super::plan_file::{self, Plan};
use super::resets::NewOffsets;

pub type CommittedOffsets = BTreeMap<TopicPartition, Option<OffsetAndMetadata>>;

/// Returns a group's committed offsets. Partitions whose offset cannot be read are left out.
pub async fn fetch_committed(admin: &Admin, group: &str) -> anyhow::Result<CommittedOffsets> {
    let results = admin
        .list_group_offsets(group, None, false)
        .await
        .map_err(java_exception::wrap_rethrown)?;

    Ok(results
        .into_iter()
        .filter_map(|(partition, result)| Some((partition, result.ok()?)))
        .collect::<BTreeMap<_, _>>())
}

/// Commits a group's new offsets.
pub(crate) async fn commit(admin: &Admin, group: &str, offsets: &NewOffsets) -> anyhow::Result<()> {
    let offsets = offsets
        .iter()
        .map(|(partition, &offset)| (partition.clone(), offset.into()))
        .collect::<BTreeMap<_, _>>();
    java_exception::check_offsets_altered(admin.alter_group_offsets(group, &offsets).await)
}

/// The position to which offsets are reset.
#[derive(Clone, Debug)]
pub enum ResetTarget {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Since(i64),
    /// Explicit offsets read from a file.
    Plan(Plan),
}

impl ResetTarget {
    /// Parses the reset target from the flags, if one was given.
    pub(crate) fn read(
        session: &mut Session,
        behavior: Behavior,
        options: &Options,
    ) -> anyhow::Result<Option<ResetTarget>> {
        let now_ms = SystemClock::new().now_ms();

        if let Some(offset) = options.parsed("to-offset")? {
            return Ok(Some(ResetTarget::Offset(offset)));
        }
        if options.has("to-earliest") {
            return Ok(Some(ResetTarget::Earliest));
        }
        if options.has("to-latest") {
            return Ok(Some(ResetTarget::Latest));
        }
        if let Some(shift) = options.parsed("shift-by")? {
            return Ok(Some(ResetTarget::ShiftBy(shift)));
        }
        if let Some(text) = options.value("to-datetime")? {
            return Ok(Some(ResetTarget::from_time(session, behavior, text)?));
        }
        if let Some(text) = options.value("by-duration")? {
            let moment = if behavior.uses_kafka_syntax {
                time::kafka_duration_ms(text).map(|length| now_ms.saturating_sub(length))
            } else {
                time::parse_time_ago(text, now_ms)
            };
            return Ok(Some(ResetTarget::Since(moment.map_err(Failure::new)?)));
        }
        if let Some(path) = options.value("from-file")? {
            let groups = options.values("group");
            return Ok(Some(ResetTarget::from_file(
                path,
                &groups,
                behavior.uses_kafka_syntax,
            )?));
        }
        Ok(options.has("to-current").then_some(ResetTarget::Current))
    }

    /// Reads the offsets from a CSV file. `like_kafka` applies the rules of Kafka's
    /// `kafka-consumer-groups`, which reads missing numbers as 0.
    pub(crate) fn from_file(
        path: &str,
        groups: &[&str],
        like_kafka: bool,
    ) -> Result<ResetTarget, Failure> {
        plan_file::read(path, groups, like_kafka).map(ResetTarget::Plan)
    }

    /// Parses a time, and prints the resolved timestamp.
    pub(crate) fn from_time(
        session: &mut Session,
        behavior: Behavior,
        text: &str,
    ) -> anyhow::Result<ResetTarget> {
        if behavior.uses_kafka_syntax {
            let moment = time::kafka_datetime(text).map_err(Failure::new)?;
            return Ok(ResetTarget::Since(moment));
        }

        let moment = time::parse_past_time(text, SystemClock::new().now_ms(), "--to-latest")
            .map_err(Failure::new)?;
        if !session.quiet() {
            session.warn(format_args!(
                "resetting to {}",
                time::utc_and_local_text(moment)
            ));
        }
        Ok(ResetTarget::Since(moment))
    }

    /// Returns the file's offsets if they are to be checked, which Kafka's tools do not do.
    fn plan_to_check(&self, behavior: Behavior) -> Option<&Plan> {
        match self {
            ResetTarget::Plan(plan) if behavior.checks_reset_file => Some(plan),
            _ => None,
        }
    }

    /// Reports the number of rows for groups not in `groups`. Rejects the file if such a group is
    /// not in `existing` and looks like a typo of a selected group.
    pub(crate) fn check_groups(
        &self,
        session: &mut Session,
        behavior: Behavior,
        groups: &[String],
        existing: &[String],
    ) -> Result<(), Failure> {
        let Some(plan) = self.plan_to_check(behavior) else {
            return Ok(());
        };
        check_typos(plan, groups, existing)?;

        let (selected, others): (Vec<_>, Vec<_>) =
            plan.iter().partition(|(group, _)| groups.contains(group));
        if !selected.is_empty()
            && let Some((first_other, _)) = others.first()
        {
            let count: usize = others.iter().map(|(_, rows)| rows.len()).sum();
            let rows = if count == 1 {
                "1 row of the file is".to_owned()
            } else {
                format!("{count} rows of the file are")
            };
            session.warn(format_args!(
                "{rows} for other groups, such as '{first_other}', and not used"
            ));
        }
        Ok(())
    }

    /// Returns the groups to reset. With a file, `--all-groups` means all groups in the file, also
    /// those that do not exist yet, but not those of another type.
    pub(crate) async fn groups(
        &self,
        session: &mut Session,
        behavior: Behavior,
        options: &Options,
        admin: &Admin,
        mut groups: Vec<String>,
    ) -> anyhow::Result<Vec<String>> {
        let Some(plan) = self.plan_to_check(behavior) else {
            return Ok(groups);
        };
        let takes_all = options.has("all-groups");

        // A name that looks like a typo may be a real group.
        let mut existing = Vec::new();
        if takes_all || check_typos(plan, &groups, &[]).is_err() {
            let listed = admin.list_groups(&ListGroupsFilter::default()).await?;
            existing.extend(listed.groups.into_iter().map(|group| group.group_id));
        }

        if takes_all {
            check_typos(plan, &groups, &existing)?;

            let new = plan.keys().filter(|group| !existing.contains(group));
            groups.retain(|group| plan.contains_key(group));
            groups.extend(included(options, new.cloned().collect(), |id| id)?);
            groups.sort();
            groups.dedup();
            if groups.is_empty() {
                let failure = Failure::new("the file has no offsets for the selected groups");
                return Err(failure.advise(groups_in(plan)).into());
            }
        }

        self.check_groups(session, behavior, &groups, &existing)?;
        Ok(groups)
    }

    /// Rejects a file with partitions outside the flags' selection. Kafka's tools ignore the flags.
    pub(crate) fn check_file_partitions(
        &self,
        behavior: Behavior,
        group: &str,
        named: &BTreeSet<TopicPartition>,
    ) -> Result<(), Failure> {
        let Some(offsets) = self
            .plan_to_check(behavior)
            .and_then(|plan| plan.get(group))
        else {
            return Ok(());
        };
        let Some(unnamed) = offsets.keys().find(|partition| !named.contains(partition)) else {
            return Ok(());
        };

        let failure = Failure::new(format!(
            "the file has an offset for {unnamed}, which the command line does not name"
        ));
        Err(failure.advise("a file is applied as a whole: remove that row, or name no topic"))
    }

    /// Returns whether the new offsets depend on the committed ones.
    pub(crate) fn needs_committed(&self) -> bool {
        matches!(self, ResetTarget::Current | ResetTarget::ShiftBy(_))
    }
}

/// Rejects a file with a group that is neither in `groups` nor in `existing`, and looks like a typo
/// of one in `groups`.
fn check_typos(plan: &Plan, groups: &[String], existing: &[String]) -> Result<(), Failure> {
    let (selected, others): (Vec<_>, Vec<_>) =
        plan.iter().partition(|(group, _)| groups.contains(group));

    for (other, rows) in others.iter().filter(|(other, _)| !existing.contains(other)) {
        let intended = selected
            .iter()
            .find(|(group, offsets)| is_typo_of((other, rows), (group, offsets)));
        if let Some((group, _)) = intended {
            let failure = Failure::new(format!(
                "the file has rows for group '{other}' that group '{group}' lacks"
            ));
            return Err(failure.advise(format!(
                "did you mean '{group}'? Correct these rows, or remove them"
            )));
        }
    }
    Ok(())
}

/// Returns whether the rows of a file for the group `other` were probably meant for `group`.
fn is_typo_of((other, rows): (&str, &NewOffsets), (group, offsets): (&str, &NewOffsets)) -> bool {
    // Overlapping partitions indicate two distinct groups rather than a typo.
    if rows.keys().any(|row| offsets.contains_key(row)) {
        return false;
    }
    if other.to_lowercase() == group.to_lowercase() {
        return true;
    }

    // Ignore digits: `worker-1` and `worker-2` are usually distinct groups, not typos.
    let without_digits =
        |name: &str| name.replace(|character: char| character.is_ascii_digit(), "");
    let has_topic = |topic: &str| offsets.keys().any(|partition| partition.topic == topic);
    suggest::closest(other, [group]).is_some()
        && without_digits(other) != without_digits(group)
        && rows.keys().any(|row| has_topic(&row.topic))
}

/// Aborts a reset from a file if any group failed, because files are applied all-or-nothing.
/// `prepared` is the number of groups that did not fail.
pub(crate) fn check_all_or_none(
    options: &Options,
    exit: Exit,
    prepared: usize,
) -> Result<(), Failure> {
    if options.has("from-file") && exit != Exit::SUCCESS && prepared > 0 {
        return Err(Failure::new("no offsets were changed")
            .advise("to reset only some groups of the file, name them with --group"));
    }
    Ok(())
}

/// Calculates a group's new offsets. `committed` is used only if [`ResetTarget::needs_committed`].
pub async fn new_offsets(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    target: &ResetTarget,
    committed: &CommittedOffsets,
) -> anyhow::Result<NewOffsets> {
    let wanted: NewOffsets = match target {
        ResetTarget::Earliest => {
            return list_offsets(admin, partitions, OffsetSpec::Earliest).await;
        }
        ResetTarget::Latest => return list_offsets(admin, partitions, OffsetSpec::Latest).await,
        ResetTarget::Since(moment) => {
            return since(session, behavior, admin, partitions, *moment).await;
        }
        ResetTarget::Current => return committed_or_end(admin, committed, partitions).await,
        ResetTarget::Offset(offset) => partitions
            .iter()
            .map(|partition| (partition.clone(), *offset))
            .collect::<BTreeMap<_, _>>(),
        ResetTarget::ShiftBy(by) => {
            let mut shifted = NewOffsets::new();
            for partition in partitions {
                let Some(Some(offset)) = committed.get(partition) else {
                    let text = format!(
                        "Cannot shift offset for partition {partition} since there is no current \
                 committed offset"
                    );
                    if !behavior.explains_problems {
                        return Err(Usage(text).into());
                    }
                    let advice = "set one with --to-earliest, --to-latest or --to-offset";
                    return Err(Failure::new(text).advise(advice).into());
                };
                shifted.insert(partition.clone(), offset.offset.saturating_add(*by));
            }

            shifted
        }
        ResetTarget::Plan(plan) if !behavior.checks_reset_file => {
            // Kafka's tools continue with the other groups if the file lacks this one.
            if !plan.contains_key(group) {
                writeln!(
                    session.out,
                    "\nError: No reset plan for group {group} found"
                )?;
            }
            plan.get(group).cloned().unwrap_or_default()
        }
        ResetTarget::Plan(plan) => planned(behavior, admin, plan, group).await?,
    };

    // These offsets come from the user, so they may be outside the log.
    clamp_to_log(session, admin, wanted).await
}

/// Returns a group's offsets from a file, after checking that their partitions exist.
async fn planned(
    behavior: Behavior,
    admin: &Admin,
    plan: &Plan,
    group: &str,
) -> anyhow::Result<NewOffsets> {
    if let Some(offsets) = plan.get(group) {
        check_partitions(behavior, admin, &offsets.keys().cloned().collect()).await?;
        return Ok(offsets.clone());
    }

    let failure = Failure::new(format!("the file has no offsets for group '{group}'"));
    Err(failure.advise(groups_in(plan)).into())
}

/// Says which groups a file has offsets for.
fn groups_in(plan: &Plan) -> String {
    if plan.is_empty() {
        return "it is empty".to_owned();
    }

    let names: Vec<String> = plan
        .keys()
        .take(5)
        .map(|name| format!("'{name}'"))
        .collect();
    format!("it has some for {}", names.join(", "))
}

async fn list_offsets(
    admin: &Admin,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> anyhow::Result<NewOffsets> {
    let specs: BTreeMap<TopicPartition, OffsetSpec> = partitions
        .into_iter()
        .map(|partition| (partition.clone(), spec))
        .collect();

    let results = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;

    let mut offsets = BTreeMap::new();
    for (partition, listed) in results {
        match listed {
            Ok(listed) => {
                offsets.insert(partition, listed.offset);
            }
            Err(error) if error.is(ErrorCode::InvalidTopicException) => {
                let topic = &partition.topic;
                let text = format!(
                    "Failed to fetch metadata for partition {partition} due to invalid topic \
                     `{topic}`"
                );
                let error = ApiError::new(ErrorCode::InvalidTopicException, Some(text));
                return Err(java_exception::wrap_rethrown(error.into()));
            }
            Err(error) => {
                return Err(java_exception::wrap_rethrown(error)
                    .context(format!("cannot find the offset of {partition}")));
            }
        }
    }
    Ok(offsets)
}

/// Returns the offset of the first record at or after a time, or else the log end offset.
async fn since(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    timestamp_ms: i64,
) -> anyhow::Result<NewOffsets> {
    let found = list_offsets(admin, partitions, OffsetSpec::Timestamp(timestamp_ms)).await?;
    // The broker returns offset -1 if no record is at or after the time.
    let (mut offsets, without_record): (NewOffsets, NewOffsets) =
        found.into_iter().partition(|(_, offset)| *offset >= 0);

    for partition in without_record.keys() {
        if behavior.prints_problems_to_stdout {
            writeln!(
                session.out,
                "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
                partition.partition, partition.topic
            )?;
        } else {
            session.warn(format_args!(
                "{partition} has no record at or after that time; resetting it to its end"
            ));
        }
    }

    if !without_record.is_empty() {
        offsets.extend(list_offsets(admin, without_record.keys(), OffsetSpec::Latest).await?);
    }
    Ok(offsets)
}

/// Returns the committed offsets, falling back to the log end offset.
async fn committed_or_end(
    admin: &Admin,
    committed: &CommittedOffsets,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<NewOffsets> {
    let mut offsets = NewOffsets::new();
    let mut uncommitted = BTreeSet::new();
    for partition in partitions {
        if let Some(Some(offset)) = committed.get(partition) {
            offsets.insert(partition.clone(), offset.offset);
        } else {
            uncommitted.insert(partition.clone());
        }
    }

    if !uncommitted.is_empty() {
        offsets.extend(list_offsets(admin, &uncommitted, OffsetSpec::Latest).await?);
    }
    Ok(offsets)
}

/// Clamps offsets to the range between the log start and log end offsets.
async fn clamp_to_log(
    session: &mut Session,
    admin: &Admin,
    wanted: NewOffsets,
) -> anyhow::Result<NewOffsets> {
    if wanted.is_empty() {
        return Ok(wanted);
    }

    let starts = list_offsets(admin, wanted.keys(), OffsetSpec::Earliest).await?;
    let ends = list_offsets(admin, wanted.keys(), OffsetSpec::Latest).await?;

    let mut offsets = NewOffsets::new();
    for (partition, offset) in wanted {
        let start = starts.get(&partition).copied().unwrap_or(0);
        let end = ends.get(&partition).copied().unwrap_or(i64::MAX);

        let adjusted = offset.min(end).max(start.min(end));
        if adjusted != offset {
            let (direction, bound) = if offset > end {
                ("higher", "latest")
            } else {
                ("lower", "earliest")
            };
            session.warn(format_args!(
                "New offset ({offset}) is {direction} than {bound} offset for topic partition \
                 {partition}. Value will be set to {adjusted}"
            ));
        }
        offsets.insert(partition, adjusted);
    }
    Ok(offsets)
}
