//! Calculates the new offsets of a group.
//!
//! Source: `OffsetsUtils`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{java_exception, time};
use ottla_client::ApiError;
use ottla_client::admin::{
    Admin, IsolationLevel, ListGroupsFilter, ListedOffset, OffsetAndMetadata, OffsetSpec,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::suggest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;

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
        .collect_map())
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
        if let Some(offsets) = options.parsed("shift-by")? {
            return Ok(Some(ResetTarget::ShiftBy(offsets)));
        }
        if let Some(text) = options.value("to-datetime")? {
            return Ok(Some(ResetTarget::from_time(session, text)?));
        }
        if let Some(text) = options.value("by-duration")? {
            let moment = match session.compat() {
                true => time::kafka_duration_ms(text).map(|length| now_ms.saturating_sub(length)),
                false => time::parse_time_ago(text, now_ms),
            };
            return Ok(Some(ResetTarget::Since(moment.map_err(Failure::new)?)));
        }
        if let Some(path) = options.value("from-file")? {
            return Ok(Some(ResetTarget::from_file(
                path,
                &options.values("group"),
                session.compat(),
            )?));
        }
        Ok(options.has("to-current").then_some(ResetTarget::Current))
    }

    /// Reads the offsets from a CSV file. `kafkas_way` applies the rules of
    /// `kafka-consumer-groups`, which reads missing numbers as 0.
    pub(crate) fn from_file(
        path: &str,
        groups: &[&str],
        kafkas_way: bool,
    ) -> Result<ResetTarget, Failure> {
        plan_file::read(path, groups, kafkas_way).map(ResetTarget::Plan)
    }

    /// Parses a time, and prints the resolved timestamp.
    pub(crate) fn from_time(session: &mut Session, text: &str) -> anyhow::Result<ResetTarget> {
        if session.compat() {
            return Ok(ResetTarget::Since(
                time::kafka_datetime(text).map_err(Failure::new)?,
            ));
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

    /// Reports the number of rows for groups not in `groups`. Rejects the file if such a group is
    /// not in `existing` and looks like a typo of a selected group.
    pub(crate) fn check_groups(
        &self,
        session: &mut Session,
        groups: &[String],
        existing: &[String],
    ) -> Result<(), Failure> {
        let (ResetTarget::Plan(plan), false) = (self, session.compat()) else {
            return Ok(());
        };
        let (own, others): (Vec<_>, Vec<_>) =
            plan.iter().partition(|(group, _)| groups.contains(group));
        // Ignore digits: `worker-1` and `worker-2` are usually distinct groups, not typos.
        let unnumbered =
            |name: &str| name.replace(|character: char| character.is_ascii_digit(), "");
        for (other, rows) in others.iter().filter(|(other, _)| !existing.contains(other)) {
            let is_meant = |(group, offsets): &&(&String, &NewOffsets)| {
                let shares_topic = || {
                    rows.keys()
                        .any(|row| offsets.keys().any(|partition| partition.topic == row.topic))
                };
                let is_near = || {
                    suggest::closest(other, [group.as_str()]).is_some()
                        && unnumbered(other) != unnumbered(group)
                        && shares_topic()
                };
                // Overlapping partitions indicate two distinct groups rather than a typo.
                !rows.keys().any(|row| offsets.contains_key(row))
                    && (other.to_lowercase() == group.to_lowercase() || is_near())
            };
            if let Some((group, _)) = own.iter().find(is_meant) {
                let failure = Failure::new(format!(
                    "the file has rows for group '{other}' that group '{group}' lacks"
                ));
                return Err(failure.advise(format!(
                    "did you mean '{group}'? Correct these rows, or remove them"
                )));
            }
        }
        if let Some((first, _)) = others.first().filter(|_| !own.is_empty()) {
            let count: usize = others.iter().map(|(_, rows)| rows.len()).sum();
            let rows = if count == 1 {
                "1 row of the file is".to_owned()
            } else {
                format!("{count} rows of the file are")
            };
            session.warn(format_args!(
                "{rows} for other groups, such as '{first}', and not used"
            ));
        }
        Ok(())
    }

    /// Returns the groups to reset. With a file, `--all-groups` means all groups in the file.
    pub(crate) async fn groups(
        &self,
        session: &mut Session,
        options: &Options,
        admin: &Admin,
        mut groups: Vec<String>,
    ) -> Result<Vec<String>, Failure> {
        if self.check_groups(session, &groups, &[]).is_err() {
            let listed = admin
                .list_groups(&ListGroupsFilter::default())
                .await
                .unwrap_or_default();
            let existing: Vec<String> = listed
                .groups
                .into_iter()
                .map(|group| group.group_id)
                .collect();
            self.check_groups(session, &groups, &existing)?;
        }
        if let ResetTarget::Plan(plan) = self
            && options.has("all-groups")
            && !session.compat()
            && groups.iter().any(|group| plan.contains_key(group))
        {
            groups.retain(|group| plan.contains_key(group));
        }
        Ok(groups)
    }

    /// Rejects a file with partitions outside the flags' selection. Kafka's tools ignore the flags.
    pub(crate) fn check_file_partitions(
        &self,
        session: &Session,
        group: &str,
        named: &BTreeSet<TopicPartition>,
    ) -> Result<(), Failure> {
        let (ResetTarget::Plan(plan), false) = (self, session.compat()) else {
            return Ok(());
        };
        match plan
            .get(group)
            .and_then(|offsets| offsets.keys().find(|partition| !named.contains(partition)))
        {
            Some(other) => Err(Failure::new(format!(
                "the file has an offset for {other}, which the command line does not name"
            ))
            .advise("a file is applied as a whole: remove that row, or name no topic")),
            None => Ok(()),
        }
    }

    /// Returns whether the new offsets depend on the committed ones.
    pub(crate) fn needs_committed(&self) -> bool {
        matches!(self, ResetTarget::Current | ResetTarget::ShiftBy(_))
    }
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
    admin: &Admin,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    target: &ResetTarget,
    committed: &CommittedOffsets,
) -> anyhow::Result<NewOffsets> {
    let wanted: NewOffsets = match target {
        ResetTarget::Earliest => {
            return fetch_offsets(admin, partitions, OffsetSpec::Earliest).await;
        }
        ResetTarget::Latest => return fetch_offsets(admin, partitions, OffsetSpec::Latest).await,
        ResetTarget::Since(moment) => return since(session, admin, partitions, *moment).await,
        ResetTarget::Current => return committed_or_end(admin, committed, partitions).await,
        ResetTarget::Offset(offset) => partitions
            .iter()
            .map(|partition| (partition.clone(), *offset))
            .collect_map(),
        ResetTarget::ShiftBy(by) => {
            let mut shifted = NewOffsets::new();
            for partition in partitions {
                let Some(Some(offset)) = committed.get(partition) else {
                    let text = format!(
                        "Cannot shift offset for partition {partition} since there is no current \
                         committed offset"
                    );
                    return Err(match session.compat() {
                        true => Usage(text).into(),
                        false => Failure::new(text)
                            .advise("set one with --to-earliest, --to-latest or --to-offset")
                            .into(),
                    });
                };
                shifted.insert(partition.clone(), offset.offset.saturating_add(*by));
            }
            shifted
        }
        ResetTarget::Plan(plan) => match plan.get(group) {
            Some(offsets) => {
                if !session.compat() {
                    check_partitions(session, admin, &offsets.keys().cloned().collect()).await?;
                }
                offsets.clone()
            }
            None if session.compat() => {
                writeln!(
                    session.out,
                    "\nError: No reset plan for group {group} found"
                )?;
                return Ok(NewOffsets::new());
            }
            None => {
                let failure = Failure::new(format!("the file has no offsets for group '{group}'"));
                let others: Vec<String> = plan
                    .keys()
                    .take(5)
                    .map(|group| format!("'{group}'"))
                    .collect();
                return Err(match others[..] {
                    [] => failure.advise("it is empty"),
                    _ => failure.advise(format!("it has some for {}", others.join(", "))),
                }
                .into());
            }
        },
    };
    clamp_to_log(session, admin, wanted).await
}

async fn list_offsets(
    admin: &Admin,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> anyhow::Result<BTreeMap<TopicPartition, ListedOffset>> {
    let specs: BTreeMap<TopicPartition, OffsetSpec> = partitions
        .into_iter()
        .map(|partition| (partition.clone(), spec))
        .collect_map();
    let mut offsets = BTreeMap::new();
    for (partition, listed) in admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
    {
        match listed {
            Ok(listed) => {
                offsets.insert(partition, listed);
            }
            Err(error) if error.is(ErrorCode::InvalidTopicException) => {
                let topic = &partition.topic;
                let text = format!(
                    "Failed to fetch metadata for partition {partition} due to invalid topic \
                     `{topic}`"
                );
                return Err(java_exception::wrap_rethrown(
                    ApiError::new(ErrorCode::InvalidTopicException, Some(text)).into(),
                ));
            }
            Err(error) => {
                return Err(java_exception::wrap_rethrown(error)
                    .context(format!("cannot find the offset of {partition}")));
            }
        }
    }
    Ok(offsets)
}

async fn fetch_offsets(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    spec: OffsetSpec,
) -> anyhow::Result<NewOffsets> {
    let offsets = list_offsets(admin, partitions, spec).await?;
    Ok(offsets
        .into_iter()
        .map(|(partition, listed)| (partition, listed.offset))
        .collect_map())
}

/// Returns the offset of the first record at or after a time, or else the log end offset.
async fn since(
    session: &mut Session,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    moment: i64,
) -> anyhow::Result<NewOffsets> {
    let found = list_offsets(admin, partitions, OffsetSpec::Timestamp(moment)).await?;
    let (found, empty): (BTreeMap<_, _>, BTreeMap<_, _>) = found
        .into_iter()
        .partition(|(_, listed)| listed.offset >= 0);
    for partition in empty.keys() {
        let text = format!(
            "Partition {} from topic {} is empty. Falling back to latest known offset.",
            partition.partition, partition.topic
        );
        if session.compat() {
            writeln!(session.out, "\nWarn: {text}")?;
        } else {
            session.warn(format_args!(
                "{partition} has no record at or after that time; resetting it to its end"
            ));
        }
    }
    let mut offsets: NewOffsets = found
        .into_iter()
        .map(|(partition, listed)| (partition, listed.offset))
        .collect_map();
    if !empty.is_empty() {
        offsets
            .extend(fetch_offsets(admin, &empty.into_keys().collect(), OffsetSpec::Latest).await?);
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
        match committed.get(partition) {
            Some(Some(offset)) => {
                offsets.insert(partition.clone(), offset.offset);
            }
            _ => {
                uncommitted.insert(partition.clone());
            }
        }
    }
    if !uncommitted.is_empty() {
        offsets.extend(fetch_offsets(admin, &uncommitted, OffsetSpec::Latest).await?);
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
        let start = starts.get(&partition).map_or(0, |listed| listed.offset);
        let end = ends
            .get(&partition)
            .map_or(i64::MAX, |listed| listed.offset);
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
