//! `ottla check --remote URL` downloads and verifies the segments in a tiered storage bucket.
//!
//! Brokers may be using the bucket, so unfinished uploads are not errors, and segments deleted
//! during the check are ignored.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;

use indicatif::ProgressBar;
use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_record_tools::remote_options::{RemoteOptions, no_segments_error, to_user_error};
use ottla_tiered_storage::{History, ListedSegment, RemoteError, RemoteStorage, SegmentMetadata};
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::escape;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

const CONCURRENT_SEGMENTS: usize = 8;

struct PartitionCheck<'a> {
    /// The partition's segments in the bucket. Never empty.
    listed: &'a [ListedSegment],
    history: Option<History>,
    findings: Vec<String>,
    notes: Vec<String>,
}

pub(super) async fn check(
    session: &mut Session,
    remote: &RemoteOptions,
    topic: Option<&str>,
) -> anyhow::Result<Exit> {
    let storage = remote.open(session).await?;
    let listed = session
        .with_progress("Listing the segments", storage.list(topic))
        .await
        .map_err(to_user_error)?;

    if listed.is_empty() {
        return Err(no_segments_error(
            &storage,
            &topic
                .map(|topic| format!(" of the topic '{topic}'"))
                .unwrap_or_default(),
        ));
    }

    let bar = super::bytes_bar(session, || {
        listed.iter().map(|segment| segment.stored_bytes).sum()
    });
    let mut partitions = Vec::new();
    for of_partition in listed
        .chunk_by(|one, other| (one.topic_id, one.partition) == (other.topic_id, other.partition))
    {
        partitions.push(
            check_partition(&storage, of_partition, &bar)
                .await
                .map_err(to_user_error)?,
        );
    }

    bar.finish_and_clear();
    print(
        session,
        &partitions,
        listed.iter().filter(|segment| segment.is_whole).count(),
    )?;
    Ok(
        if partitions.iter().all(|checked| checked.findings.is_empty()) {
            Exit::SUCCESS
        } else {
            Exit::FAILURE
        },
    )
}

/// Checks a partition's segments. An unresponsive store is an error, not a finding.
async fn check_partition<'a>(
    storage: &RemoteStorage,
    listed: &'a [ListedSegment],
    bar: &ProgressBar,
) -> Result<PartitionCheck<'a>, RemoteError> {
    let mut checked = PartitionCheck {
        listed,
        history: None,
        findings: Vec::new(),
        notes: Vec::new(),
    };
    let permits = Arc::new(Semaphore::new(CONCURRENT_SEGMENTS));
    let mut tasks = Vec::new();

    for segment in listed {
        if segment.is_whole {
            tasks.push((
                segment,
                tokio::spawn(check_segment(
                    storage.clone(),
                    segment.clone(),
                    Arc::clone(&permits),
                )),
            ));
        } else {
            let id = segment.id;
            let offset = segment.start_offset;
            checked.notes.push(format!(
                "the segment {id} at offset {offset} lacks objects, as during an upload or a \
                 deletion"
            ));
        }
    }

    let mut described = Vec::new();
    let mut failures = Vec::new();
    for (segment, task) in tasks {
        let (metadata, result) = task.await.expect("the check of a segment does not panic");
        described.extend(metadata);
        match result {
            Ok(()) => {}
            Err(error @ RemoteError::Unavailable(_)) => return Err(error),
            Err(error) => failures.push((segment.id, error)),
        }
        bar.inc(segment.stored_bytes);
    }

    // A missing object is not a finding if its segment was deleted since the listing.
    if failures
        .iter()
        .any(|(_, error)| matches!(error, RemoteError::Missing { .. }))
    {
        let relisted = storage
            .list_partition(&listed[0].topic, listed[0].topic_id, listed[0].partition)
            .await?;
        let still_listed: BTreeSet<_> = relisted
            .iter()
            .filter(|segment| segment.is_whole)
            .map(|segment| segment.id)
            .collect();
        failures.retain(|(id, _)| still_listed.contains(id));
        described.retain(|segment: &SegmentMetadata| still_listed.contains(&segment.id));
    }

    checked
        .findings
        .extend(failures.iter().map(|(_, error)| error.to_string()));

    match check_history(storage, described, &mut checked).await {
        Err(error @ RemoteError::Unavailable(_)) => return Err(error),
        Err(error) if !checked.findings.contains(&error.to_string()) => {
            checked.findings.push(error.to_string())
        }
        _ => {}
    }

    Ok(checked)
}

/// Returns a segment's metadata, if it can be read, and the result of verifying the segment.
async fn check_segment(
    storage: RemoteStorage,
    listed: ListedSegment,
    permits: Arc<Semaphore>,
) -> (Option<SegmentMetadata>, Result<(), RemoteError>) {
    let _permit = permits.acquire().await;
    // Boxing keeps tasks small while they wait for a permit.
    match Box::pin(storage.describe(&listed)).await {
        Ok(segment) => {
            let result = Box::pin(storage.verify(&segment)).await;
            (Some(segment), result)
        }
        Err(error) => (None, Err(error)),
    }
}

/// Records offsets that no segment covers as findings, and unneeded segments or an undecided
/// transaction as notes.
async fn check_history(
    storage: &RemoteStorage,
    segments: Vec<SegmentMetadata>,
    checked: &mut PartitionCheck<'_>,
) -> Result<(), RemoteError> {
    checked.history = storage.history(segments).await?;
    let Some(history) = &checked.history else {
        return Ok(());
    };

    checked.findings.extend(history.holes().iter().map(|hole| {
        format!(
            "no segment has the offsets {} to {}",
            hole.start,
            hole.end - 1
        )
    }));

    if !history.others.is_empty() {
        let others = pluralize(history.others.len(), "segment");
        checked.notes.push(format!(
            "the log does not need {others} (uploaded twice, expired, or from before an unclean \
             election)"
        ));
    }

    if let Some(txn) = storage
        .open_txns(history)
        .await?
        .iter()
        .find(|txn| txn.is_aborted.is_none())
    {
        checked.notes.push(format!(
            "the bucket does not say yet how the transaction at offset {} ended",
            txn.first_offset
        ));
    }

    Ok(())
}

fn print(
    session: &mut Session,
    partitions: &[PartitionCheck<'_>],
    segments: usize,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        let partitions: Vec<Value> = partitions.iter().map(partition_json).collect();
        return print_json(
            session,
            &json!({"segments": segments, "partitions": partitions}),
        );
    }

    for checked in partitions {
        let ListedSegment {
            topic,
            topic_id,
            partition,
            ..
        } = &checked.listed[0];
        let offsets = checked
            .history
            .as_ref()
            .map(|history| format!("{} to {}", history.start_offset(), history.end_offset() - 1));
        writeln!(
            session.out,
            "{topic}-{partition} (topic id {topic_id}): offsets {}",
            offsets.as_deref().unwrap_or("unknown")
        )?;

        for (kind, lines) in [("problem", &checked.findings), ("note", &checked.notes)] {
            for line in lines {
                writeln!(session.out, "  {kind}: {}", escape::line(line))?;
            }
        }
    }

    let findings: usize = partitions
        .iter()
        .map(|checked| checked.findings.len())
        .sum();
    let verdict = if findings == 0 {
        "nothing is wrong".to_owned()
    } else {
        pluralize(findings, "finding")
    };
    Ok(writeln!(
        session.out,
        "{}, {}: {verdict}",
        pluralize(partitions.len(), "partition"),
        pluralize(segments, "segment")
    )?)
}

fn partition_json(checked: &PartitionCheck<'_>) -> Value {
    let first = &checked.listed[0];
    let history = checked.history.as_ref();
    let bytes: u64 = checked
        .listed
        .iter()
        .map(|segment| segment.stored_bytes)
        .sum();
    json!({
        "topic": first.topic,
        "topicId": first.topic_id.to_string(),
        "partition": first.partition,
        "bytes": bytes,
        "startOffset": history.map(History::start_offset),
        "endOffset": history.map(History::end_offset),
        "findings": checked.findings,
        "notes": checked.notes,
    })
}
