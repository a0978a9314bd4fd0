//! Periodically translates the committed offsets of a task's consumer groups.
//!
//! Source: `MirrorCheckpointTask`, `OffsetSyncStore`, `CheckpointStore`.
//!
//! Differs: Java gives a group no checkpoint in a partition until a record of it is copied. After a
//! failover, a consumer with `auto.offset.reset=latest` then misses the first records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::OffsetAndMetadata;
use ottla_client_core::{Admin, ConsumerRecord};
use ottla_connect_api::{Context, Result, TopicPartition};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::commits::commit;
use super::comparison::LogComparer;
use super::progress::Progress;
use super::reader::Reader;
use crate::extents::{OffsetRanges, fetch_offset_ranges};
use crate::flow::{Flow, Side, cluster_id};
use crate::formats::{
    Checkpoint, TaskStart, has_other_target, is_from_zombie, read_sync, target_header,
};
use crate::runs::{OffsetPair, OffsetRuns, Translation};

/// The maximum number of offset runs across all partitions, at 32 bytes each.
const MAX_RUNS: usize = 500_000;
/// The time budget for log comparisons in one round. The rest wait for the next round.
const COMPARISON_BUDGET: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
struct ComparisonState {
    start: OffsetPair,
    reached: OffsetPair,
    is_over: bool,
}

type CommittedOffsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

#[derive(Default)]
struct GroupResult {
    checkpoints: Vec<Checkpoint>,
    /// The number of partitions in which the group's offset has no checkpoint at all.
    untranslated: usize,
    has_error: bool,
}

pub(super) struct CheckpointLoop {
    flow: Flow,
    context: Context,
    groups: BTreeSet<String>,
    source: Admin,
    target: Admin,
    syncs: Reader,
    runs: HashMap<TopicPartition, OffsetRuns>,
    /// Per partition, the start marker of the newest task that has written a sync.
    starts: HashMap<TopicPartition, TaskStart>,
    /// The last checkpoint of each group for each partition of the target.
    written: HashMap<(String, TopicPartition), OffsetPair>,
    /// The log comparison states of the current and the previous round.
    searches: [HashMap<(TopicPartition, i64), ComparisonState>; 2],
    /// Kept for one round only.
    comparison: Option<LogComparer>,
    comparing_time: Duration,
}

impl CheckpointLoop {
    pub(super) async fn start(
        flow: Flow,
        groups: BTreeSet<String>,
        context: Context,
    ) -> Result<CheckpointLoop> {
        let source = flow.admin(Side::Source).await?;
        let target = flow.admin(Side::Target).await?;
        let (side, topic) = flow.offset_syncs();
        let syncs = open(&flow, side, &topic).await?;
        let (runs, starts, written, searches) = Default::default();
        Ok(CheckpointLoop {
            flow,
            context,
            groups,
            source,
            target,
            syncs,
            runs,
            starts,
            written,
            searches,
            comparison: None,
            comparing_time: Duration::ZERO,
        })
    }

    /// Runs until the task stops, or reading the offset syncs fails.
    pub(super) async fn run(
        mut self,
        sender: mpsc::Sender<Vec<Checkpoint>>,
        progress: Arc<Progress>,
    ) -> Result<()> {
        let Some(interval) = self.flow.interval("emit.checkpoints") else {
            return Ok(());
        };

        if let Err(error) = self.read_checkpoints().await {
            self.context
                .warn(&format!("{error}; checkpoints may move backwards"));
        }

        let commit_interval = self.flow.interval("sync.group.offsets");
        let mut next_checkpoints = Instant::now();
        let mut next_commits = commit_interval.map(|_| Instant::now());
        loop {
            sleep_until(next_commits.map_or(next_checkpoints, |next| next.min(next_checkpoints)))
                .await;

            let now = Instant::now();
            let emits = now >= next_checkpoints;
            let commits = next_commits.is_some_and(|next| now >= next);
            for (
                group,
                GroupResult {
                    mut checkpoints,
                    untranslated,
                    mut has_error,
                },
            ) in self.round().await?
            {
                if commits
                    && !checkpoints.is_empty()
                    && let Err(error) = commit(&self.target, &group, &checkpoints).await
                {
                    self.context.warn(
                        &self
                            .flow
                            .failure(
                                Side::Target,
                                &format!("commit for the group {group}"),
                                &error,
                            )
                            .to_string(),
                    );
                    has_error = true;
                }

                // A round that only emits checkpoints does not show that offset commits work.
                if !has_error && (commits || commit_interval.is_none()) {
                    progress.record_round(&group, now, untranslated);
                }

                // Emit only the checkpoints that have changed, and remember them as written.
                checkpoints.retain(|checkpoint| {
                    emits
                        && self.written.insert(
                            (group.clone(), checkpoint.partition.clone()),
                            checkpoint.offsets,
                        ) != Some(checkpoint.offsets)
                });

                if !checkpoints.is_empty() && sender.send(checkpoints).await.is_err() {
                    return Ok(());
                }
            }

            if emits {
                next_checkpoints = now + interval;
            }
            if commits {
                next_commits = commit_interval.map(|interval| now + interval);
            }
        }
    }

    /// Loads the checkpoints that were written earlier for this task's groups.
    async fn read_checkpoints(&mut self) -> Result<()> {
        let topic = self.flow.checkpoints_topic();
        let mut reader = open(&self.flow, Side::Target, &topic).await?;
        read_to_end(
            &self.flow,
            Side::Target,
            &topic,
            &mut reader,
            &mut |key, value, _| {
                if let Some(checkpoint) = Checkpoint::read(key, value)
                    .filter(|checkpoint| self.groups.contains(&checkpoint.group))
                {
                    self.written
                        .insert((checkpoint.group, checkpoint.partition), checkpoint.offsets);
                }
            },
        )
        .await
    }

    /// Reads the new offset syncs for this target into `runs`.
    async fn read_syncs(&mut self) -> Result<()> {
        let (side, topic) = self.flow.offset_syncs();
        let target = target_header(cluster_id(&self.target));
        read_to_end(
            &self.flow,
            side,
            &topic,
            &mut self.syncs,
            &mut |key, value, record| {
                if has_other_target(&record.headers, &target) {
                    return;
                }
                let Some((partition, new)) = read_sync(key, value, &record.headers) else {
                    return;
                };

                // Ignore a zombie task's syncs. They point at late duplicates, so translating with
                // them would skip records that the new task has already mirrored.
                if is_from_zombie(
                    &record.headers,
                    record.offset,
                    self.starts.entry(partition.clone()).or_default(),
                ) {
                    return;
                }

                // The partitions share `MAX_RUNS`. Trim all of them each time their number doubles.
                if !self.runs.contains_key(&partition) && (self.runs.len() + 1).is_power_of_two() {
                    let limit = MAX_RUNS / (self.runs.len() + 1);
                    self.runs.values_mut().for_each(|runs| runs.limit(limit));
                }

                let limit = MAX_RUNS / (self.runs.len() + 1);
                let runs = self.runs.entry(partition).or_default();
                new.into_iter().for_each(|run| runs.add(run, limit));
            },
        )
        .await
    }

    /// Runs one translation round, skipping groups whose offsets cannot be read.
    async fn round(&mut self) -> Result<Vec<(String, GroupResult)>> {
        let positions = self.positions().await;

        // The syncs are read after the offsets, so that they cover as many of them as possible.
        self.read_syncs().await?;
        let committed = || positions.iter().flat_map(|(_, offsets)| offsets);
        let of_target: BTreeSet<_> = committed()
            .map(|(partition, _)| self.flow.remote_partition(partition))
            .collect();

        // Query as few source partitions as possible: a leaderless one would stall the round.
        let uncovered = committed()
            .filter(|(partition, committed)| !self.has_sync_before(partition, committed.offset));
        let of_source: BTreeSet<_> = uncovered.map(|(partition, _)| partition.clone()).collect();
        let target_ranges = fetch_offset_ranges(&self.target, of_target).await;
        let source_ranges = fetch_offset_ranges(&self.source, of_source).await;
        self.searches = [HashMap::new(), std::mem::take(&mut self.searches[0])];
        self.comparing_time = Duration::ZERO;

        let mut all = Vec::new();
        for (group, offsets) in positions {
            let outcome = self
                .translate_group(&group, offsets, &source_ranges, &target_ranges)
                .await;
            all.push((group, outcome));
        }

        self.comparison = None;
        Ok(all)
    }

    fn has_sync_before(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.runs.get(partition).is_some_and(|runs| {
            !matches!(
                runs.translate(offset),
                Translation::Between { before: None, .. }
            )
        })
    }

    /// Computes a group's checkpoints. `originals` and `copies` are the offset ranges of the source
    /// and the target partitions.
    async fn translate_group(
        &mut self,
        group: &str,
        offsets: CommittedOffsets,
        originals: &OffsetRanges,
        copies: &OffsetRanges,
    ) -> GroupResult {
        let mut outcome = GroupResult::default();
        for (
            original,
            OffsetAndMetadata {
                offset, metadata, ..
            },
        ) in offsets
        {
            let partition = self.flow.remote_partition(&original);
            let copy = match copies.get(&partition) {
                Some(Ok(copy)) => copy,
                Some(Err(error)) => {
                    self.context.warn(
                        &self
                            .flow
                            .failure(Side::Target, &format!("find the end of {partition}"), error)
                            .to_string(),
                    );
                    outcome.has_error = true;
                    continue;
                }
                None => continue,
            };

            let last = self
                .written
                .get(&(group.to_owned(), partition.clone()))
                .copied();

            // An offset past the log end refers to a remote topic that has since been deleted.
            let translated = self
                .translate(group, [&original, &partition], offset)
                .await
                .filter(|translated| *translated <= copy.end);
            let source_start = originals
                .get(&original)
                .and_then(|extent| Some(extent.as_ref().ok()?.start));

            match target_offset(translated, offset, source_start, copy, last) {
                Some(downstream) => {
                    let offsets = OffsetPair {
                        upstream: offset,
                        downstream,
                    };
                    outcome.checkpoints.push(Checkpoint {
                        group: group.to_owned(),
                        partition,
                        offsets,
                        metadata,
                    });
                }
                None => {
                    outcome.untranslated +=
                        usize::from(last.is_none_or(|last| last.upstream != offset))
                }
            }
        }

        outcome
    }

    /// Returns the offsets that the groups have committed in the selected topics of the source.
    async fn positions(&self) -> Vec<(String, CommittedOffsets)> {
        let mut all = Vec::new();
        for group in &self.groups {
            match self.source.list_group_offsets(group, None, false).await {
                Ok(mut offsets) => {
                    offsets.retain(|partition, _| {
                        self.flow.selects_topic(&partition.topic)
                            && self.flow.copies(&partition.topic)
                    });
                    all.push((
                        group.clone(),
                        offsets
                            .into_iter()
                            .filter_map(|(partition, committed)| {
                                Some((partition, committed.ok()??))
                            })
                            .collect(),
                    ));
                }
                Err(error) => {
                    self.context.warn(
                        &self
                            .flow
                            .failure(
                                Side::Source,
                                &format!("read the offsets of the group {group}"),
                                &error,
                            )
                            .to_string(),
                    );
                }
            }
        }

        all
    }

    /// Translates a source offset with the offset syncs, and between syncs by comparing the logs.
    /// `partitions` are the source and the target partition.
    async fn translate(
        &mut self,
        group: &str,
        partitions: [&TopicPartition; 2],
        offset: i64,
    ) -> Option<i64> {
        let [original, copy] = partitions;
        let (before, after) = match self.runs.get(original)?.translate(offset) {
            Translation::Exact(downstream) => return Some(downstream),
            Translation::Between { before, after } => (before, after),
        };

        // The last checkpoint remains usable after compaction has removed its syncs.
        let last = self.written.get(&(group.to_owned(), copy.clone())).copied();
        let last = last.filter(|last| {
            last.upstream <= offset && after.is_some_and(|after| last.downstream <= after)
        });
        let start = before.or(last)?;
        let key = (original.clone(), offset);
        let known = self
            .searches
            .iter()
            .find_map(|searches| searches.get(&key))
            .filter(|search| search.start == start)
            .copied();
        let mut search = known.unwrap_or(ComparisonState {
            start,
            reached: start,
            is_over: start.upstream == offset,
        });

        // A busy group is usually a little ahead of the last sync, and the next one will cover it.
        if (after.is_some() || known.is_some())
            && !search.is_over
            && self.comparing_time < COMPARISON_BUDGET
        {
            let began = Instant::now();
            let result = self.compare(partitions, &mut search.reached, offset).await;
            self.comparing_time += began.elapsed();
            let warn = |error: &_| {
                self.context.warn(&format!(
                    "{error}; the group {group} may read some records of {copy} again"
                ))
            };
            let ran_out_of_time = result.inspect_err(warn).unwrap_or(false);
            search.is_over = !ran_out_of_time;
        }

        self.searches[0].insert(key, search);
        Some(
            search
                .reached
                .downstream
                .max(last.map_or(0, |last| last.downstream)),
        )
    }

    /// Calls `LogComparer::advance`, connecting first if needed.
    async fn compare(
        &mut self,
        partitions: [&TopicPartition; 2],
        pair: &mut OffsetPair,
        offset: i64,
    ) -> Result<bool> {
        let mut comparison = match self.comparison.take() {
            Some(comparison) => comparison,
            None => LogComparer::connect(&self.flow).await?,
        };
        let result = comparison.advance(partitions, pair, offset).await;
        // Discard the comparer on error, as a pending consumer error could hit the next partition.
        self.comparison = result.is_ok().then_some(comparison);
        result.map_err(|error| {
            self.flow.failure(
                Side::Target,
                &format!("compare {} with its original", partitions[1]),
                &error,
            )
        })
    }
}

/// Returns a group's target offset, given the target's range `copy` and its `last` checkpoint.
///
/// Without a translation, the target's log start is safe but may cause many duplicates. It is used
/// only if it causes none, or if the group has consumed none of the source's current records.
fn target_offset(
    translated: Option<i64>,
    offset: i64,
    source_start: Option<i64>,
    copy: &Range<i64>,
    last: Option<OffsetPair>,
) -> Option<i64> {
    if let Some(downstream) = translated {
        // Clamp to the log start, because an out-of-range offset resets to the end by default.
        return Some(downstream.max(copy.start));
    }
    let is_last_better = last.is_some_and(|last| {
        last.upstream <= offset && copy.start < last.downstream && last.downstream <= copy.end
    });
    let has_read_nothing = source_start.is_some_and(|start| offset <= start);
    (!is_last_better && (copy.is_empty() || has_read_nothing)).then_some(copy.start)
}

/// Returns a reader at the start of partition 0 of an internal topic.
async fn open(flow: &Flow, side: Side, topic: &str) -> Result<Reader> {
    let mut reader = Reader::connect(
        flow,
        side,
        &[
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
        ],
    )
    .await?;
    reader
        .seek(&TopicPartition::new(topic, 0), None)
        .map_err(|error| flow.failure(side, &format!("read {topic}"), &error))?;
    Ok(reader)
}

type RecordVisitor<'a> = dyn FnMut(&[u8], &[u8], &ConsumerRecord) + Send + 'a;

/// Visits each record that has a key and a value, up to the current last stable offset.
async fn read_to_end(
    flow: &Flow,
    side: Side,
    topic: &str,
    reader: &mut Reader,
    visit: &mut RecordVisitor<'_>,
) -> Result<()> {
    let doing = format!("read {topic}");
    let limit = flow.config.millis("admin.timeout.ms");
    let end = reader
        .last_stable_offset()
        .await
        .map_err(|error| flow.failure(side, &doing, &error))?;
    loop {
        let next = timeout(limit, reader.next(end)).await.map_err(|_| {
            flow.failure(side, &doing, &"no record received within admin.timeout.ms")
        })?;
        let Some(record) = next.map_err(|error| flow.failure(side, &doing, &error))? else {
            return Ok(());
        };
        if let (Some(key), Some(value)) = (&record.key, &record.value) {
            visit(key, value, &record);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untranslated_offsets_fall_back_to_the_log_start_unless_much_is_reread() {
        let last = |upstream, downstream| {
            Some(OffsetPair {
                upstream,
                downstream,
            })
        };

        // The remote topic is empty: it is new, expired by retention, or re-created.
        assert_eq!(target_offset(None, 0, Some(0), &(0..0), None), Some(0));
        assert_eq!(target_offset(None, 50, None, &(7..7), None), Some(7));
        assert_eq!(
            target_offset(None, 50, Some(0), &(0..0), last(50, 50)),
            Some(0)
        );

        // The first records have no sync, or the source has only records that the group has not
        // read.
        assert_eq!(target_offset(None, 0, Some(0), &(0..3), None), Some(0));
        assert_eq!(
            target_offset(None, 50, Some(50), &(0..3), last(50, 0)),
            Some(0)
        );
        assert_eq!(
            target_offset(None, 50, Some(50), &(0..50), last(50, 50)),
            None
        );
        assert_eq!(target_offset(None, 50, Some(0), &(0..60), None), None);
        assert_eq!(
            [5, 20].map(|translated| target_offset(Some(translated), 50, Some(0), &(10..60), None)),
            [Some(10), Some(20)]
        );
    }
}
