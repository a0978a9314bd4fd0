//! API routes for record scans, the live view, the latest-by-key table, record details and exports.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{ConsumerRecord, TopicPartition};
use serde_json::{Value, json};

use crate::call::{ApiCall, Download, EventStream};
use crate::fields::{Fields, invalid_field, long_as_string};
use crate::list::{DEFAULT_ROWS, MAX_ROWS};
use crate::problem::{Cause, Result};
use crate::records::csv;
use crate::records::fetch::{self, FetchSpec, OffsetBounds, TxnOutcome};
use crate::records::matcher::{ExportFormat, Matcher};
use crate::records::scan::{Row, Scan};

const EVENT_INTERVAL: Duration = Duration::from_millis(200);
/// The scan time limit. On expiry, a scan returns a resume cursor, and a table or export fails.
const SCAN_TIME_LIMIT: Duration = Duration::from_secs(120);
/// The maximum number of records that the live view sends per second and per event.
const LIVE_ROWS_PER_SEC: f64 = 100.0;
const MAX_EXPORTED_RECORDS: usize = 100_000;
/// The maximum size of an export, which equals the import limit.
const MAX_EXPORTED_BYTES: usize = 16_000_000;
/// The memory limit for the keys of the table view, each counted with [`KEY_OVERHEAD`].
const MAX_TABLE_BYTES: usize = 48 << 20;
const KEY_OVERHEAD: usize = 96;

fn to_json(rows: impl IntoIterator<Item = String>) -> Value {
    rows.into_iter()
        .map(|row| serde_json::from_str(&row).unwrap_or(Value::Null))
        .collect()
}

/// Opens the requested scan. With `is_committed` it stops at the last stable offset.
async fn open_scan<'a>(
    call: &'a ApiCall,
    topic: &'a TopicMetadata,
    limit: usize,
    is_committed: bool,
) -> Result<Scan<'a>> {
    let admin = call.admin().await?;
    let from = call.choice("from", &["newest", "oldest", "offset", "time"])?;
    let (mut bounds, note) = fetch::bounds(admin, topic, call.maybe_int("partition")?).await?;
    let mut offsets_at_time = BTreeMap::new();
    if from == "time" {
        let spec = OffsetSpec::Timestamp(call.offset("time")?);
        let specs = bounds
            .keys()
            .map(|partition| (TopicPartition::new(&topic.name, *partition), spec))
            .collect();
        for (partition, listed) in admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await
        {
            offsets_at_time.insert(partition.partition, listed?.offset);
        }
    }

    for (partition, OffsetBounds { offsets, stable }) in &mut bounds {
        if is_committed {
            offsets.end = *stable;
        }
        let start = match from {
            "offset" => call.offset("offset")?,
            "time" => offsets_at_time
                .get(partition)
                .copied()
                .filter(|offset| *offset >= 0)
                .unwrap_or(offsets.end),
            _ => offsets.start,
        };
        offsets.start = start.clamp(offsets.start, offsets.end);
    }

    let mut scan = Scan::new(admin, topic, from == "newest", bounds, limit);
    scan.notes.extend(note);
    if let Some(cursor) = call.maybe_text("cursor")? {
        scan.resume(cursor)?;
    }

    Ok(scan)
}

/// Streams the matching records and the progress of the scan, until a row or time limit.
pub(crate) async fn scan(call: &ApiCall, events: &EventStream) -> Result<()> {
    let (mut matcher, limit) = (
        Matcher::read(call, call.name("topic")?).await?,
        call.count("limit", DEFAULT_ROWS, MAX_ROWS)?,
    );
    let topic = call.topic(call.name("topic")?).await?;
    if call.maybe_text("from")? == Some("live") {
        return tail_topic(call, events, &topic, matcher).await;
    }

    let mut scan = open_scan(call, &topic, limit, false).await?;
    let began = Instant::now();
    let mut last_event_at = Instant::now();
    let mut rows = Vec::new();
    let mut taken = 0;

    loop {
        while taken < limit
            && let Some(row) = scan.take(!matcher.filters())
        {
            rows.push(row.text);
            taken += 1;
        }

        let is_last = taken == limit || scan.is_over() || began.elapsed() > SCAN_TIME_LIMIT;
        if is_last || last_event_at.elapsed() > EVENT_INTERVAL {
            let notes = [
                scan.notes.clone(),
                if is_last {
                    matcher.remarks()
                } else {
                    Vec::new()
                },
            ]
            .concat();
            let mut event = json!({
                "scanned": long_as_string(scan.scanned),
                "left": long_as_string(scan.left()),
                "skipped": "0",
                "cursor": scan.cursor(),
            });
            event["records"] = to_json(rows.drain(..));
            event["covered"] = scan.covered();
            event["notes"] = notes.into();
            event["isLast"] = is_last.into();
            events.send(event).await?;
            last_event_at = Instant::now();
        }

        if is_last {
            return Ok(());
        }
        scan.read(&mut matcher, None).await?;
    }
}

struct RowRateLimit {
    rows: f64,
    at: Instant,
}

impl RowRateLimit {
    /// Deducts `sent` rows and returns how many may still be sent.
    fn after(&mut self, sent: usize) -> usize {
        let earned = std::mem::replace(&mut self.at, Instant::now())
            .elapsed()
            .as_secs_f64()
            * LIVE_ROWS_PER_SEC;
        self.rows = (self.rows - sent as f64 + earned).clamp(1.0, LIVE_ROWS_PER_SEC);
        self.rows as usize
    }
}

/// Tails the topic. Without a filter, it skips to the newest records if there are too many.
async fn tail_topic(
    call: &ApiCall,
    events: &EventStream,
    initial: &TopicMetadata,
    mut matcher: Matcher,
) -> Result<()> {
    let admin = call.admin().await?;
    let chosen = call.maybe_int("partition")?;

    // The scanned offset range of each partition.
    let mut covered: BTreeMap<i32, std::ops::Range<i64>> = BTreeMap::new();
    let mut scanned = 0;
    let mut skipped = 0;
    let mut last_event_at = None::<Instant>;
    let mut allowance = RowRateLimit {
        rows: LIVE_ROWS_PER_SEC,
        at: Instant::now(),
    };

    for round in 1_u64.. {
        let began = Instant::now();
        // Refresh the metadata now and then, to notice new partitions and a recreated topic.
        if round % 10 == 0 {
            admin.cluster().expire_topic(&initial.name);
        }

        let topic = admin
            .cluster()
            .topic(&initial.name, AutoCreate::Never)
            .await?;
        if topic.id != initial.id {
            return Err(Cause::NotFound
                .because("the topic was deleted and created again")
                .advise("start the live view again"));
        }

        let (mut bounds, note) = fetch::bounds(admin, &topic, chosen).await?;
        for (partition, OffsetBounds { offsets, .. }) in &mut bounds {
            // Partitions that were added after the view began are read from their start.
            let start = if initial.partition(*partition).is_some() {
                offsets.end
            } else {
                offsets.start
            };
            let covered = covered.entry(*partition).or_insert(start..start);
            // This round scans from where the previous one ended.
            offsets.start =
                std::mem::replace(&mut covered.end, offsets.end).clamp(offsets.start, offsets.end);
        }

        let is_backward = !matcher.filters();
        let mut rows = VecDeque::<Row>::new();

        let mut room = allowance.after(0);
        let mut scan = Scan::new(
            admin,
            &topic,
            is_backward,
            bounds,
            if is_backward {
                room
            } else {
                MAX_EXPORTED_RECORDS
            },
        );
        scan.notes.extend(note);

        loop {
            while !(is_backward && rows.len() == room)
                && let Some(row) = scan.take(is_backward)
            {
                if is_backward {
                    rows.push_front(row)
                } else {
                    rows.push_back(row)
                }
                if rows.len() > room {
                    rows.pop_front();
                    skipped += 1;
                }
            }

            let is_over = scan.is_over() || (is_backward && rows.len() == room);
            skipped += if is_over { scan.left() } else { 0 };

            // Send occasional keep-alive events for an idle topic, so proxies do not close the
            // stream.
            let event_gap = if rows.is_empty() && scan.scanned == 0 {
                25 * EVENT_INTERVAL
            } else {
                EVENT_INTERVAL / 2
            };

            if (is_over && !rows.is_empty())
                || ((is_over || !is_backward)
                    && last_event_at
                        .is_none_or(|last_event_at| last_event_at.elapsed() > event_gap))
            {
                let range = |(partition, offsets): (&i32, &std::ops::Range<i64>)| {
                    json!({
                        "partition": partition,
                        "from": long_as_string(offsets.start),
                        "to": long_as_string(offsets.end),
                    })
                };
                let mut event = json!({
                    "scanned": long_as_string(scanned + scan.scanned),
                    "skipped": long_as_string(skipped),
                    "cursor": null,
                    "isLast": false,
                });
                event["left"] = long_as_string(if is_over { 0 } else { scan.left() });
                event["notes"] = scan.notes.clone().into();
                room = allowance.after(rows.len());
                event["records"] = to_json(rows.drain(..).map(|row| row.text));
                event["covered"] = covered.iter().map(range).collect();
                events.send(event).await?;
                last_event_at = Some(Instant::now());
            }

            if is_over {
                break;
            }
            scan.read(&mut matcher, None).await?;
        }

        scanned += scan.scanned;
        tokio::time::sleep(EVENT_INTERVAL.saturating_sub(began.elapsed())).await;
    }

    Ok(())
}

/// Streams the latest record per key and partition, since compaction works per partition.
pub(crate) async fn latest_by_key(call: &ApiCall, events: &EventStream) -> Result<()> {
    let rows_to_skip = call.count("offset", 0, usize::MAX)?;
    let limit = call.count("limit", DEFAULT_ROWS, MAX_ROWS)?;
    let (mut matcher, topic, admin) = (
        Matcher::read(call, call.name("topic")?).await?,
        call.topic(call.name("topic")?).await?,
        call.admin().await?,
    );
    let (mut bounds, note) = fetch::bounds(admin, &topic, None).await?;
    bounds
        .values_mut()
        .for_each(|bounds| bounds.offsets.end = bounds.stable);

    let mut scan = Scan::new(admin, &topic, false, bounds, limit);
    scan.notes.extend(note);
    // The offset of the latest record, by key and partition. `bytes` estimates its memory.
    let mut latest = BTreeMap::<(Box<[u8]>, i32), i64>::new();
    let mut bytes = 0;
    let mut has_keyless = false;
    let event = |scan: &Scan<'_>, keys: usize| {
        json!({
            "records": [],
            "keys": keys,
            "scanned": long_as_string(scan.scanned),
            "left": long_as_string(scan.left()),
            "notes": scan.notes,
            "isLast": false,
        })
    };
    let began = Instant::now();
    let mut last_event_at = Instant::now();

    while !scan.is_over() {
        let mut observe = |record: &ConsumerRecord, outcome: TxnOutcome, is_hit: bool| {
            has_keyless |= record.key.is_none();
            let Some(key) = record
                .key
                .as_deref()
                .filter(|_| outcome != TxnOutcome::Aborted && bytes <= MAX_TABLE_BYTES)
            else {
                return;
            };

            let entry = (Box::from(key), record.partition);
            let size = key.len() + KEY_OVERHEAD;
            if is_hit && record.value.is_some() {
                bytes += if latest.insert(entry, record.offset).is_none() {
                    size
                } else {
                    0
                };
            } else if latest.remove(&entry).is_some() {
                bytes -= size;
            }
        };
        scan.read(&mut matcher, Some(&mut observe)).await?;

        if bytes > MAX_TABLE_BYTES || began.elapsed() > SCAN_TIME_LIMIT {
            let problem = Cause::Limit.because(format!(
                "the topic is too large for a table: it has {} keys so far",
                latest.len()
            ));
            return Err(
                problem.advise("add a filter, or search for one key among the newest records")
            );
        }

        if last_event_at.elapsed() > EVENT_INTERVAL {
            events.send(event(&scan, latest.len())).await?;
            last_event_at = Instant::now();
        }
    }

    let mut rows = Vec::new();
    for (&(_, partition), &offset) in latest.iter().skip(rows_to_skip).take(limit) {
        let (found, _) = fetch::first_record(
            admin.cluster(),
            &topic.name,
            FetchSpec {
                partition,
                offset,
                max_bytes: 1,
                is_stable: true,
            },
        )
        .await?;

        // The record may have been compacted away since the scan.
        if let Some((record, outcome)) = found.filter(|(record, _)| record.offset == offset) {
            rows.push(matcher.row(&record, outcome).await);
        }
    }

    matcher.check()?;
    scan.notes.extend(matcher.remarks());
    scan.notes
        .extend(has_keyless.then(|| "Records without a key are left out.".to_owned()));
    let mut last = event(&scan, latest.len());
    last["records"] = to_json(rows);
    last["isLast"] = true.into();
    events.send(last).await
}

pub(crate) async fn details(call: &ApiCall) -> Result<Value> {
    let (mut judge, topic) = (
        Matcher::read(call, call.name("topic")?).await?,
        call.topic(call.name("topic")?).await?,
    );
    let (record, outcome) = fetch::record_at(
        call.admin().await?,
        &topic,
        call.int("partition")?,
        call.offset("offset")?,
    )
    .await?;
    Ok(judge.detail(&record, outcome).await)
}

/// Exports records. Fails instead of returning a silently incomplete file.
pub(crate) async fn export(call: &ApiCall) -> Result<Download> {
    let (mut matcher, limit) = (
        Matcher::read(call, call.name("topic")?).await?,
        call.count("limit", MAX_EXPORTED_RECORDS, MAX_EXPORTED_RECORDS)?,
    );

    if call.maybe_text("from")? == Some("live") {
        return Err(invalid_field(
            "from",
            "newest, oldest, offset or time in an export",
        ));
    }

    let (export, extension, heading) = match call.choice("as", &["stored", "decoded", "csv"])? {
        "stored" => (ExportFormat::Stored, "jsonl", String::new()),
        "decoded" => (ExportFormat::Decoded, "decoded.jsonl", String::new()),
        _ => (
            ExportFormat::Csv,
            "csv",
            csv::header_row(matcher.columns.as_ref()),
        ),
    };
    if export == ExportFormat::Stored && matcher.columns.is_some() {
        return Err(invalid_field(
            "as",
            "decoded or csv in an export with columns",
        ));
    }
    matcher.export = Some(export);

    let topic = call.topic(call.name("topic")?).await?;
    let mut scan = open_scan(call, &topic, limit, true).await?;
    let began = Instant::now();
    let mut rows = Vec::new();
    let mut bytes = 0;

    while rows.len() < limit
        && bytes <= MAX_EXPORTED_BYTES
        && !scan.is_over()
        && began.elapsed() < SCAN_TIME_LIMIT
    {
        match scan.take(!matcher.filters()) {
            Some(row) => {
                bytes += row.text.len();
                rows.push(row);
            }
            None => scan.read(&mut matcher, None).await?,
        }
    }

    if let Some(note) = scan.notes.first() {
        return Err(Cause::Failed
            .because(note)
            .of("the file would be incomplete"));
    }

    let is_too_large = bytes > MAX_EXPORTED_BYTES && rows.len() > 1;
    // Drop the row that exceeded the size limit, unless it is the only one.
    rows.truncate(rows.len() - usize::from(is_too_large));

    // Sort by offset, so that importing the file preserves the order of each key's records.
    rows.sort_by_key(|row| (row.partition, row.offset));
    crate::records::order::merge_by_timestamp(&mut rows, |row| {
        (Some(row.partition), Some(row.time))
    });

    let content = [heading.as_str()]
        .into_iter()
        .chain(rows.iter().map(|row| row.text.as_str()))
        .collect::<String>()
        .into_bytes();
    let undecoded = rows
        .iter()
        .filter(|row| matcher.undecoded.contains(&(row.partition, row.offset)))
        .count();
    Ok(Download {
        name: format!("{}.{extension}", topic.name),
        content,
        records: rows.len(),
        undecoded,
        is_cut: is_too_large || scan.left() > 0,
    })
}
