//! The jobs that read a page of rows, follow a topic, and read one whole record.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::row::Row;
use ottla_admin_tools::rate_meter::Meter;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::{ErrorCode, PeekRequest, TopicPartition};
use ottla_operations::scan::Direction;
use ottla_wire::common::uuid::Uuid;

use super::scan::{MAX_PAGE_ROWS, PageReader};
use super::source::{Offsets, Ranges, Scope, Source};
use crate::browse::job::{Context, Reporter};

/// The interval between progress reports of a long scan, and between polls of a growing topic.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often follow mode checks for new partitions.
const PARTITIONS_TTL: Duration = Duration::from_secs(10);
/// Without a search, a page that has read this many bytes ends after a screenful of rows.
const LARGE_PAGE_BYTES: usize = 16 << 20;
const ROWS_PER_SCREEN: usize = 25;

pub(in crate::browse) enum Origin {
    Newest,
    Oldest,
    Time(i64),
    Offset(i64),
    /// The offsets at which the previous page ended.
    Edge(Offsets),
}

/// The size of the topic or partition being browsed.
#[derive(Clone, Copy)]
pub(in crate::browse) struct Extent {
    pub(in crate::browse) topic_id: Uuid,
    pub(in crate::browse) partitions: usize,
    pub(in crate::browse) records: i64,
    /// Only the page of the newest records finds this out.
    pub(in crate::browse) has_open_transaction: bool,
}

fn extent(topic_id: Uuid, bounds: &Ranges) -> Extent {
    Extent {
        topic_id,
        partitions: bounds.len(),
        records: bounds.values().map(|range| range.end - range.start).sum(),
        has_open_transaction: false,
    }
}

/// A page job's progress report, with newly read rows.
pub(in crate::browse) struct Progress {
    /// The new rows, in scan order.
    pub(in crate::browse) rows: Vec<Row>,
    pub(in crate::browse) boundary_offsets: Offsets,
    pub(in crate::browse) extent: Extent,
    /// The number of offsets that remain to be scanned.
    pub(in crate::browse) left: i64,
    pub(in crate::browse) is_last: bool,
    pub(in crate::browse) incomplete_reason: Option<String>,
    /// Hints on why a search condition matched nothing.
    pub(in crate::browse) remarks: Vec<String>,
}

/// Reads one page. The first report has no rows, only the starting offsets.
pub(in crate::browse) async fn page(
    context: Context,
    scope: Scope,
    origin: Origin,
    direction: Direction,
    reporter: Reporter<Progress>,
) {
    let mut source = Source::new(context, scope);
    let (mut reader, extent) = loop {
        match start_scan(&source, &origin, direction).await {
            Ok(begun) => break begun,
            Err(problem) => reporter.report_and_wait(problem).await,
        }
    };
    let mut rows = Vec::new();
    let mut taken = 0;
    let mut reported = None::<Instant>;

    loop {
        let is_last = is_full(&reader, &source, taken);
        if is_last || reported.is_none_or(|at| at.elapsed() >= UPDATE_INTERVAL) {
            let rows = std::mem::take(&mut rows);
            let incomplete_reason = source.incomplete_reason();
            let remarks = source.lens.remarks();
            reporter.report(Progress {
                rows,
                boundary_offsets: reader.scan.boundaries(),
                extent,
                left: reader.scan.left(),
                is_last,
                incomplete_reason,
                remarks,
            });
            reported = Some(Instant::now());
        }

        if is_last {
            return;
        }

        while let Err(problem) = reader.read(&mut source).await {
            reporter.report_and_wait(problem).await;
            // Refresh the offset bounds, because retention may have deleted the requested offsets.
            if let Ok(bounds) = source.bounds().await {
                for partition in reader.scan.boundaries().into_keys() {
                    let existing = bounds.get(&partition).cloned().unwrap_or(0..0);
                    reader.scan.confine(partition, existing);
                }
            }
        }

        if let Some(failure) = source.lens.failure() {
            return reporter.give_up(failure);
        }

        let before = rows.len();
        rows.extend(reader.take(MAX_PAGE_ROWS - taken));
        taken += rows.len() - before;
    }
}

fn is_full(reader: &PageReader, source: &Source, rows: usize) -> bool {
    reader.scan.left() == 0
        || rows >= MAX_PAGE_ROWS
        || (rows >= ROWS_PER_SCREEN
            && source.scope.search.is_none()
            && reader.bytes_read > LARGE_PAGE_BYTES)
}

/// Resolves `origin` to an offset in each partition, and starts a scan from there in `direction`.
async fn start_scan(
    source: &Source,
    origin: &Origin,
    direction: Direction,
) -> Result<(PageReader, Extent), String> {
    source.forget_partitions();
    // These are listed first, so that a record that arrives meanwhile does not look uncommitted.
    let uncommitted_ends = match origin {
        Origin::Newest => source.uncommitted_ends().await?,
        _ => Offsets::new(),
    };
    let bounds = source.bounds().await?;
    let has_open_transaction = uncommitted_ends.iter().any(|(partition, end)| {
        bounds
            .get(partition)
            .is_some_and(|stable| stable.end < *end)
    });
    let topic_id = source.topic_id().await?;

    let by_time = match origin {
        Origin::Time(ms) => source.offsets(OffsetSpec::Timestamp(*ms.max(&0))).await?,
        _ => Offsets::new(),
    };
    let ranges = bounds.iter().map(|(partition, bounds)| {
        let at = match origin {
            Origin::Newest => bounds.end,
            Origin::Oldest => bounds.start,
            Origin::Time(_) => by_time
                .get(partition)
                .copied()
                .filter(|offset| *offset >= 0)
                .unwrap_or(bounds.end),
            Origin::Offset(offset) => *offset,
            // Partitions added since the previous page start at their log start offset.
            Origin::Edge(boundary_offsets) => boundary_offsets
                .get(partition)
                .copied()
                .unwrap_or(bounds.start),
        };

        let at = at.clamp(bounds.start, bounds.end);
        (
            *partition,
            if direction == Direction::Older {
                bounds.start..at
            } else {
                at..bounds.end
            },
        )
    });

    Ok((
        PageReader::new(source, direction, ranges.collect()),
        Extent {
            has_open_transaction,
            ..extent(topic_id, &bounds)
        },
    ))
}

/// The records written since the last poll.
pub(in crate::browse) struct NewRows {
    pub(in crate::browse) topic_id: Uuid,
    /// Up to one page of rows, newest first.
    pub(in crate::browse) rows: Vec<Row>,
    pub(in crate::browse) ends: Offsets,
    /// The offsets just below these rows, if records since the last poll were skipped.
    pub(in crate::browse) gap: Option<Offsets>,
    /// `None` if nothing has changed.
    pub(in crate::browse) extent: Option<Extent>,
    pub(in crate::browse) per_second: Option<f64>,
    pub(in crate::browse) incomplete_reason: Option<String>,
}

/// Reports the records after `seen` as they arrive. Each poll reads at most a page backward from
/// the end, so a fast topic costs no more than a slow one and the screen never falls behind.
/// Skipped records are read like any older page if the user scrolls there.
pub(in crate::browse) async fn follow(
    context: Context,
    scope: Scope,
    mut seen: Offsets,
    reporter: Reporter<NewRows>,
) {
    let mut source = Source::new(context, scope);
    let mut meter = Meter::default();
    let began = Instant::now();
    let mut next_sample_at = began;
    let mut next_refresh_at = began + PARTITIONS_TTL;

    loop {
        let now = Instant::now();
        if now >= next_refresh_at {
            source.forget_partitions();
            next_refresh_at = now + PARTITIONS_TTL;
        }

        let mut fresh = match poll_new(&mut source, &seen, &reporter).await {
            Ok(fresh) => fresh,
            Err(problem) => {
                reporter.report_and_wait(problem).await;
                continue;
            }
        };

        if let Some(failure) = source.lens.failure() {
            return reporter.give_up(failure);
        }

        if now >= next_sample_at {
            let ends = fresh
                .ends
                .iter()
                .map(|(partition, end)| (TopicPartition::new("", *partition), *end));
            meter.add(
                (now - began).as_millis() as u64,
                ends.collect::<BTreeMap<_, _>>(),
            );
            next_sample_at = now + IDLE_POLL_INTERVAL;
        }

        fresh.per_second = meter.per_second();
        let pause = if fresh.ends == seen {
            IDLE_POLL_INTERVAL
        } else {
            UPDATE_INTERVAL
        };
        seen.clone_from(&fresh.ends);
        reporter.report(fresh);
        sleep(pause).await;
    }
}

/// Reads up to one page of the newest records at or after the `seen` end offsets.
async fn poll_new(
    source: &mut Source,
    seen: &Offsets,
    reporter: &Reporter<NewRows>,
) -> Result<NewRows, String> {
    let ends = reporter
        .await_response(source.offsets(OffsetSpec::Latest))
        .await?;
    let topic_id = source.topic_id().await?;
    let mut fresh = NewRows {
        topic_id,
        rows: Vec::new(),
        ends,
        gap: None,
        extent: None,
        per_second: None,
        incomplete_reason: None,
    };
    if fresh.ends == *seen {
        return Ok(fresh);
    }

    let mut ranges = source.bounds_up_to(&fresh.ends).await?;
    fresh.extent = Some(extent(topic_id, &ranges));

    // After a log truncation, new rows are not contiguous with those on the screen.
    let has_shrunk = seen
        .iter()
        .any(|(partition, offset)| fresh.ends.get(partition).is_none_or(|end| end < offset));
    for (partition, range) in ranges.iter_mut().filter(|_| !has_shrunk) {
        range.start = range.start.max(seen.get(partition).copied().unwrap_or(0));
    }

    let mut reader = PageReader::new(source, Direction::Older, ranges);
    while !is_full(&reader, source, fresh.rows.len()) {
        reader.read(source).await?;
        let room = MAX_PAGE_ROWS - fresh.rows.len();
        fresh.rows.extend(reader.take(room));
    }

    fresh.gap = (has_shrunk || reader.scan.left() > 0).then(|| reader.scan.boundaries());
    fresh.incomplete_reason = source.incomplete_reason();
    Ok(fresh)
}

/// Fetches one untruncated record. Reports `None` if it has been deleted.
pub(in crate::browse) async fn record(
    context: Context,
    topic: String,
    partition: i32,
    offset: i64,
    reporter: Reporter<Option<Row>>,
) {
    let mut source = Source::new(
        context,
        Scope {
            topic,
            partition: Some(partition),
            search: None,
        },
    );

    loop {
        let mut peeked = match source
            .fetch(&[PeekRequest {
                partition,
                offset,
                // The broker returns at least one whole batch.
                max_bytes: 1,
            }])
            .await
        {
            Ok(peeked) => peeked,
            Err(error) if error.is(ErrorCode::OffsetOutOfRange) => Vec::new(),
            Err(error) => {
                reporter.report_and_wait(source.explain(&error)).await;
                continue;
            }
        };

        while let Some(Ok(Some(record))) = peeked.first_mut().map(|peeked| source.next(peeked)) {
            if record.offset == offset && source.matches_search(&record).await {
                return reporter.report(Some(Row::new_full(&record, &source.lens)));
            }
        }
        return reporter.report(None);
    }
}
