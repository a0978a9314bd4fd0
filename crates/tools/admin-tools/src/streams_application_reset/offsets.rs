//! Computes the new offsets for a Streams application reset.
//!
//! Source: `StreamsResetter.maybeReset`, `checkOffsetRange`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_operations::groups::offsets::{NewOffsets, fetch_committed, log_offsets};
use ottla_operations::groups::target::{Adjustment, ResetTarget, since};
use ottla_wire::common::topic_partition::TopicPartition;

use crate::group_tools::behavior::Behavior;
use crate::group_tools::errors::worded;

async fn list(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    spec: OffsetSpec,
) -> anyhow::Result<NewOffsets> {
    let listed = log_offsets(admin, partitions, spec).await;
    Ok(listed.map_err(|(_, error)| error)?)
}

pub(super) async fn end_offsets(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<NewOffsets> {
    list(admin, partitions, OffsetSpec::Latest).await
}

pub(super) async fn new_offsets(
    session: &mut Session,
    admin: &Admin,
    application: &str,
    partitions: &BTreeSet<TopicPartition>,
    target: &ResetTarget,
) -> anyhow::Result<NewOffsets> {
    let wanted: NewOffsets = match target {
        ResetTarget::Earliest => return list(admin, partitions, OffsetSpec::Earliest).await,
        ResetTarget::Latest => return end_offsets(admin, partitions).await,
        ResetTarget::Since(moment) => {
            return offsets_for_time(session, admin, partitions, *moment).await;
        }
        ResetTarget::Offset(offset) => partitions
            .iter()
            .map(|partition| (partition.clone(), *offset))
            .collect::<BTreeMap<_, _>>(),
        ResetTarget::Current | ResetTarget::ShiftBy(_) => {
            let by = if let ResetTarget::ShiftBy(by) = target {
                *by
            } else {
                0
            };
            let committed = fetch_committed(admin, application)
                .await
                .map_err(|error| worded(Behavior::of(session), error))?;

            // Partitions without a committed offset default to the log end offset.
            let ends = end_offsets(admin, partitions).await?;
            let position = |(partition, end): (TopicPartition, i64)| {
                let offset = committed
                    .get(&partition)
                    .and_then(Option::as_ref)
                    .map_or(end, |offset| offset.offset);
                (partition, offset.saturating_add(by))
            };
            ends.into_iter().map(position).collect::<BTreeMap<_, _>>()
        }
        ResetTarget::File(plan) => {
            let plan = plan.get(application).cloned().unwrap_or_default();
            if let Some(missing) = partitions
                .iter()
                .find(|partition| !plan.contains_key(partition))
            {
                return Err(
                    Failure::new(format!("the file has no offset for {missing}"))
                        .advise("the file must have an offset for each partition")
                        .into(),
                );
            }

            if let Some(foreign) = plan
                .keys()
                .find(|partition| !partitions.contains(partition))
            {
                return Err(Failure::new(format!(
                    "the file has an offset for {foreign}, which is not in --input-topics"
                ))
                .into());
            }

            plan
        }
    };

    clamp_to_log(session, admin, partitions, wanted).await
}

/// Returns the offset of the first record at or after a time, or else the log end offset.
async fn offsets_for_time(
    session: &mut Session,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    timestamp_ms: i64,
) -> anyhow::Result<NewOffsets> {
    let (offsets, adjustments) = since(admin, partitions, timestamp_ms)
        .await
        .map_err(|error| worded(Behavior::of(session), error))?;

    for adjustment in adjustments {
        if let Adjustment::NoRecordSince(TopicPartition { topic, partition }) = adjustment {
            let text = format!(
                "Partition {partition} from topic {topic} is empty, without a committed record. \
                 Falling back to latest known offset."
            );
            print_line(session, &text)?;
        }
    }
    Ok(offsets)
}

/// Clamps offsets to the log's range. Kafka's tool also reports an offset equal to the log end.
async fn clamp_to_log(
    session: &mut Session,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    wanted: NewOffsets,
) -> anyhow::Result<NewOffsets> {
    let starts = list(admin, partitions, OffsetSpec::Earliest).await?;
    let ends = end_offsets(admin, partitions).await?;
    let mut offsets = BTreeMap::new();
    for (partition, offset) in wanted {
        let start = starts.get(&partition).copied().unwrap_or(0);
        let end = ends.get(&partition).copied().unwrap_or(i64::MAX);
        let adjusted = if offset >= end {
            print_line(
                session,
                &format!(
                    "New offset ({offset}) is higher than latest offset. Value will be set to {end}"
                ),
            )?;
            end
        } else if offset <= start {
            print_line(
                session,
                &format!(
                    "New offset ({offset}) is lower than earliest offset. Value will be set to \
                     {start}"
                ),
            )?;
            start
        } else {
            offset
        };
        offsets.insert(partition, adjusted);
    }

    Ok(offsets)
}

/// Prints a Kafka-compatible status line: to stdout for plain output, otherwise to stderr.
fn print_line(session: &mut Session, text: &str) -> anyhow::Result<()> {
    if super::is_plain(session) {
        writeln!(session.out, "{text}")?;
    } else {
        session.warn(text);
    }
    Ok(())
}
